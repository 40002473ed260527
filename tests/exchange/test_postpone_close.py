"""An operator postpones the close of a trading day that is running."""

from __future__ import annotations

from datetime import datetime, timedelta
from pathlib import Path

import pytest
from support.embedded import embedded_exchange

from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.commands import payments
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.oms.commands import CommandKind


@pytest.mark.embedded
async def test_the_closing_auction_and_the_close_move_together(tmp_path: Path) -> None:
    async with embedded_exchange(tmp_path, {"trading_day.enabled": "true"}) as exchange:

        async def phases() -> list[tuple[str, datetime]]:
            facts = await admin.ask_leader(node_addresses(exchange.config), "market")
            zone = exchange.config.trading_day.time_zone
            return [
                (name, datetime.fromtimestamp(begins_ns // 1_000_000_000, zone))
                for _, begins_ns, name in facts["to_come"]
            ]

        before = await phases()
        _, closes = before[-1]
        later = closes + timedelta(minutes=90)
        done = await exchange.command("market", "postpone-close", f"{later:%H:%M:%S}")
        assert done.returncode == 0, done.stderr
        assert f"postponed from {closes.isoformat()}" in done.stdout + done.stderr
        moves = {"CLOSING_AUCTION": timedelta(minutes=90), "CLOSED": timedelta(minutes=90)}
        expected = [(name, at + moves.get(name, timedelta())) for name, at in before]
        assert await phases() == expected
        said = await exchange.refusal("market", "postpone-close", f"{closes:%H:%M}")
        assert "can only be postponed" in said


@pytest.mark.embedded(start="2027-03-01T09:28:05-05:00")
async def test_a_person_is_asked_before_a_postponed_auction_trades(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(payments, "is_terminal", lambda: True)
    async with embedded_exchange(tmp_path, {"trading_day.enabled": "true"}) as exchange:
        nodes = node_addresses(exchange.config)
        for session, side in (("CLIENT1", 1), ("CLIENT2", 2)):
            order = session, 0, "", "A", "AAPL", side, 2, 0, 10, 100_0000
            await admin.submit(nodes, (CommandKind.ENTER_ORDER, *order))
        facts = await admin.ask_leader(nodes, "market")
        later = tuple((number, at_ns + 60 * 10**9) for number, at_ns, _ in facts["to_come"])
        await admin.submit(nodes, (CommandKind.POSTPONE_PHASES, facts["date"], later, False))
        refused = await exchange.command("market", "open", stdin="n\n")
        assert (refused.returncode, "auction of AAPL is postponed" in refused.stderr) == (1, True)
        assert (await exchange.verb("market", "open", "MSFT"))["changed"] == ["MSFT"]
        assert (await exchange.verb("market", "open", "AAPL", "--yes"))["changed"] == ["AAPL"]
