"""Certificates open what their roles need: a whole exchange as `exchange init --tls` makes it."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.edited_files import with_key
from support.embedded import (
    EmbeddedExchange,
    new_embedded_exchange,
    started,
    verb,
)

from replicated_exchange.clients.fix_client import FixClient


def as_somebody_else(exchange: EmbeddedExchange, name: str) -> str:
    """A configuration with which the verbs show another certificate."""
    path = exchange.config.source.with_name(f"{name}.toml")
    path.write_text(with_key(exchange.config.source.read_text(), "tls.operator", f'"{name}"'))
    return str(path)


def states(config: str) -> dict[str, str]:
    """How each instrument trades."""
    status = verb("market", "status", "--json", "--config", config).json()
    return {one["symbol"]: one["trading_state"] for one in status["instruments"]}


@pytest.mark.quick
@pytest.mark.embedded
async def test_each_certificate_opens_what_its_role_needs(tmp_path: Path) -> None:
    exchange = new_embedded_exchange(tmp_path, tls=True)
    mine = str(exchange.config.source)
    async with started(exchange):
        client = FixClient(exchange.config.addresses.fix[0], "CLIENT1", lambda *_: None)
        await client.start()  # the gateway's certificate is good for its sessions

        # That of market data reads, and changes nothing.
        reader = as_somebody_else(exchange, "md-1")
        for words in (
            ("market", "halt", "AAPL"),
            ("transfer",),
            ("access", "revoke", "fix-1"),
            ("audit", "list"),
        ):
            refused = verb(*words, "--config", reader)
            assert refused.returncode != 0, words
            assert "Traceback" not in refused.stderr
        assert states(reader)["AAPL"] == "trading"
        seen = verb("status", "--json", "--config", reader)
        assert seen.returncode == 0, seen.stderr
        assert "not an operator's" in seen.json()["problem"]

        # One command adds a person, one takes everything from her.
        added = verb(
            *("access", "grant", "alice", "--role", "operator", "--certificate"),
            *("--config", mine),
        )
        assert added.returncode == 0, added.stderr
        alice = as_somebody_else(exchange, "alice")
        halt = ("market", "halt", "AAPL", "--reason", "news pending")
        assert verb(*halt, "--config", alice).returncode == 0
        assert states(mine)["AAPL"] == "halted"
        revoked = verb("access", "revoke", "alice", "--config", mine)
        assert revoked.returncode == 0, revoked.stderr
        for words in (("resume", "AAPL"), ("status",)):
            refused = verb("market", *words, "--config", alice)
            assert refused.returncode != 0, words
            assert "Traceback" not in refused.stderr
        assert states(mine)["AAPL"] == "halted"

        # It holds after a change of leaders, and the last operator stays one.
        assert verb("transfer", "--config", mine).returncode == 0
        listed = verb("audit", "list", "--json", "--config", mine).json()
        assert [(one["operator"], one["action"], one["reason"]) for one in listed] == [
            ("operator", "access grant alice operator", ""),
            ("alice", "market halt AAPL", "news pending"),
            ("operator", "access revoke alice", ""),
        ]
        grants = verb("access", "list", "--json", "--config", mine).json()
        assert grants["alice"]["role"] == "nobody"
        assert grants["fix-1"]["role"] == "gateway"
        assert verb("access", "revoke", "operator", "--config", mine).returncode == 1

        # The machine of a gateway has no operator's certificate, and is still looked after.
        elsewhere = ("--config", as_somebody_else(exchange, "elsewhere"))
        seen = verb("status", "--json", *elsewhere)
        assert seen.json()["quorum"] is True
        rows = verb("sessions", "--json", *elsewhere).json()
        assert {row["comp_id"]: row["state"] for row in rows}["CLIENT1"] == "active"
        cut = verb("sessions", "--disconnect", "CLIENT1", *elsewhere)
        assert cut.returncode == 0, cut.stderr
        part = verb("backup", str(tmp_path / "part"), "--no-node", *elsewhere)
        assert part.returncode == 0, part.stderr
        whole = verb("backup", str(tmp_path / "whole"), *elsewhere)
        assert (whole.returncode, "client-elsewhere" in whole.stderr) == (2, True)
        assert "still running" in verb("reset", "--yes", *elsewhere).stderr
        whole = verb("backup", str(tmp_path / "whole"), "--config", mine)
        assert whole.returncode == 0, whole.stderr
        await client.stop()
    restore = ("restore", str(tmp_path / "whole"), "--process", "gateway-fix")
    for words in (("reset", "--for-restore"), restore):
        done = verb(*words, "--yes", *elsewhere)
        assert done.returncode == 0, done.stderr
