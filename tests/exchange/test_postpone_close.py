"""An operator postpones the close of a trading day that is running."""

from __future__ import annotations

from datetime import datetime, timedelta
from pathlib import Path

import pytest
from support.embedded import embedded_exchange

from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.settings import node_addresses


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
