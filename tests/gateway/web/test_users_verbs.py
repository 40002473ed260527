"""`exchange users` against a running exchange."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from support.embedded import embedded_exchange

pytestmark = pytest.mark.embedded


async def exchange(running, *arguments: str, stdin: str = "") -> tuple[int, Any]:
    """Exit code of a verb, and what it prints with --json, or its complaint."""
    done = await running.command(*arguments, stdin=stdin, as_json=True)
    return done.returncode, json.loads(done.stdout) if done.returncode == 0 else done.stderr


async def test_a_user_is_added_gets_keys_and_is_revoked(tmp_path: Path) -> None:
    async with embedded_exchange(tmp_path / "x", tls=True) as running:
        assert await exchange(running, "users", "list") == (0, [])
        _, ann = await exchange(running, "users", "add", "ann", "--account", "ACC1")
        assert len(ann["secret"]) == 43
        code, refusal = await exchange(running, "users", "add", "ann", "--account", "ACC2")
        assert code == 1
        assert "exchange users revoke ann" in refusal
        words = ("users", "add", "bob", "--account", "ACC1", "--role", "viewer")
        _, bob = await exchange(running, *words, "--ask-password", stdin="hunter2\n")
        assert "password" not in bob
        _, more = await exchange(running, "users", "key", "ann", "--reason", "a second program")
        _, found = await exchange(running, "users", "list")
        assert found == [
            {
                "name": "ann",
                "account": "ACC1",
                "role": "trader",
                "keys": [ann["key_id"], more["key_id"]],
            },
            {"name": "bob", "account": "ACC1", "role": "viewer", "keys": [bob["key_id"]]},
        ]
        await exchange(running, "users", "revoke", "--key", ann["key_id"])
        await exchange(running, "users", "revoke", "bob")
        _, found = await exchange(running, "users", "list")
        assert [(row["role"], row["keys"]) for row in found] == [
            ("trader", [more["key_id"]]),
            ("nobody", []),
        ]
        _, done = await exchange(running, "audit", "list")
        actions = [row["action"] for row in done]
        assert "users key ann" in actions
        assert f"users revoke --key {ann['key_id']}" in actions
        for secret in (ann["secret"], ann["password"], "scrypt"):
            assert secret not in json.dumps(done)
