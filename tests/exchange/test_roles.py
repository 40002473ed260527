"""Certificates open what their roles need: a whole exchange as `exchange init --tls` makes it."""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
from pathlib import Path

import pytest
from edited_files import with_key

from harness.deadlines import scaled
from harness.local import LocalExchange, new_local_exchange
from replicated_exchange.clients.fix_client import FixClient


async def verb(*words: str) -> subprocess.CompletedProcess[str]:
    line = [sys.executable, "-m", "exchange", *words]
    return await asyncio.to_thread(
        subprocess.run, line, capture_output=True, text=True, timeout=scaled(60), check=False
    )


def as_somebody_else(exchange: LocalExchange, name: str) -> str:
    """A configuration with which the verbs show another certificate."""
    assert exchange.config.source is not None
    path = exchange.config.source.with_name(f"{name}.toml")
    path.write_text(with_key(exchange.config.source.read_text(), "tls.operator", f'"{name}"'))
    return str(path)


async def states(config: str) -> dict[str, str]:
    """How each instrument trades."""
    status = json.loads((await verb("market", "status", "--json", "--config", config)).stdout)
    return {one["symbol"]: one["trading_state"] for one in status["instruments"]}


@pytest.mark.processes
def test_each_certificate_opens_what_its_role_needs(tmp_path: Path) -> None:
    exchange = new_local_exchange(tmp_path, tls=True)
    mine = str(exchange.config.source)

    async def scenario() -> None:
        await exchange.start()
        try:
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
                refused = await verb(*words, "--config", reader)
                assert refused.returncode != 0, words
                assert "Traceback" not in refused.stderr
            assert (await states(reader))["AAPL"] == "trading"
            seen = await verb("status", "--json", "--config", reader)
            assert seen.returncode == 0, seen.stderr
            assert "not an operator's" in json.loads(seen.stdout)["problem"]

            # One command adds a person, one takes everything from her.
            added = await verb(
                *("access", "grant", "alice", "--role", "operator", "--certificate"),
                *("--config", mine),
            )
            assert added.returncode == 0, added.stderr
            alice = as_somebody_else(exchange, "alice")
            halt = ("market", "halt", "AAPL", "--reason", "news pending")
            assert (await verb(*halt, "--config", alice)).returncode == 0
            assert (await states(mine))["AAPL"] == "halted"
            revoked = await verb("access", "revoke", "alice", "--config", mine)
            assert revoked.returncode == 0, revoked.stderr
            for words in (("resume", "AAPL"), ("status",)):
                refused = await verb("market", *words, "--config", alice)
                assert refused.returncode != 0, words
                assert "Traceback" not in refused.stderr
            assert (await states(mine))["AAPL"] == "halted"

            # It holds after a change of leaders, and the last operator stays one.
            assert (await verb("transfer", "--config", mine)).returncode == 0
            listed = json.loads((await verb("audit", "list", "--json", "--config", mine)).stdout)
            assert [(one["operator"], one["action"], one["reason"]) for one in listed] == [
                ("operator", "access grant alice operator", ""),
                ("alice", "market halt AAPL", "news pending"),
                ("operator", "access revoke alice", ""),
            ]
            grants = json.loads((await verb("access", "list", "--json", "--config", mine)).stdout)
            assert grants["alice"]["role"] == "nobody"
            assert grants["fix-1"]["role"] == "gateway"
            assert (await verb("access", "revoke", "operator", "--config", mine)).returncode == 1

            # The machine of a gateway has no operator's certificate, and is still looked after.
            elsewhere = ("--config", as_somebody_else(exchange, "elsewhere"))
            seen = await verb("status", "--json", *elsewhere)
            assert json.loads(seen.stdout)["quorum"] is True
            rows = json.loads((await verb("sessions", "--json", *elsewhere)).stdout)
            assert {row["comp_id"]: row["state"] for row in rows}["CLIENT1"] == "active"
            cut = await verb("sessions", "--disconnect", "CLIENT1", *elsewhere)
            assert cut.returncode == 0, cut.stderr
            part = await verb("backup", str(tmp_path / "part"), "--no-node", *elsewhere)
            assert part.returncode == 0, part.stderr
            whole = await verb("backup", str(tmp_path / "whole"), *elsewhere)
            assert (whole.returncode, "client-elsewhere" in whole.stderr) == (2, True)
            assert "still running" in (await verb("reset", "--yes", *elsewhere)).stderr
            whole = await verb("backup", str(tmp_path / "whole"), "--config", mine)
            assert whole.returncode == 0, whole.stderr
            await client.stop()
        finally:
            await exchange.stop()
        restore = ("restore", str(tmp_path / "whole"), "--process", "gateway-fix")
        for words in (("reset", "--for-restore"), restore):
            done = await verb(*words, "--yes", *elsewhere)
            assert done.returncode == 0, done.stderr

    asyncio.run(scenario())
