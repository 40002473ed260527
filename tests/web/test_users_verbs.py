"""`exchange users` against a running exchange."""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from harness.deadlines import scaled
from harness.local import local_exchange


async def exchange(source: Path, *arguments: str, stdin: str = "") -> tuple[int, Any]:
    """Exit code of a verb, and what it prints with --json, or its complaint."""
    command = [sys.executable, "-m", "exchange", *arguments, "--config", str(source), "--json"]
    done = await asyncio.to_thread(
        subprocess.run, command, capture_output=True, text=True, timeout=scaled(60), input=stdin
    )
    return done.returncode, json.loads(done.stdout) if done.returncode == 0 else done.stderr


@pytest.mark.processes
@pytest.mark.long
def test_a_user_is_added_gets_keys_and_is_revoked(tmp_path: Path) -> None:
    async def run() -> None:
        async with local_exchange(tmp_path / "x", tls=True) as local:
            source = local.config.source
            assert source is not None
            assert await exchange(source, "users", "list") == (0, [])
            _, ann = await exchange(source, "users", "add", "ann", "--account", "ACC1")
            assert len(ann["secret"]) == 43
            code, refusal = await exchange(source, "users", "add", "ann", "--account", "ACC2")
            assert code == 1
            assert "exchange users revoke ann" in refusal
            words = ("users", "add", "bob", "--account", "ACC1", "--role", "viewer")
            _, bob = await exchange(source, *words, "--ask-password", stdin="hunter2\n")
            assert "password" not in bob
            _, more = await exchange(source, "users", "key", "ann", "--reason", "a second program")
            _, found = await exchange(source, "users", "list")
            assert found == [
                {
                    "name": "ann",
                    "account": "ACC1",
                    "role": "trader",
                    "keys": [ann["key_id"], more["key_id"]],
                },
                {"name": "bob", "account": "ACC1", "role": "viewer", "keys": [bob["key_id"]]},
            ]
            await exchange(source, "users", "revoke", "--key", ann["key_id"])
            await exchange(source, "users", "revoke", "bob")
            _, found = await exchange(source, "users", "list")
            assert [(row["role"], row["keys"]) for row in found] == [
                ("trader", [more["key_id"]]),
                ("nobody", []),
            ]
            _, done = await exchange(source, "audit", "list")
            actions = [row["action"] for row in done]
            assert "users key ann" in actions
            assert f"users revoke --key {ann['key_id']}" in actions
            for secret in (ann["secret"], ann["password"], "scrypt"):
                assert secret not in json.dumps(done)

    asyncio.run(run())
