"""A clock is wrong for some seconds: the leader's, in an exchange that clients trade on."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from support.embedded import (
    EmbeddedExchange,
    embedded_exchange,
)

from cluster import admin, system
from cluster.admin import state_hash
from exchange.config.settings import node_addresses
from exchange.http_client import get_text
from harness.local import wait_for
from harness.trading.ledger import Ledger
from protocols.fix import FixMessage, format_utc_timestamp
from replicated_exchange.clients.fix_client import FixClient, new_order_single

HOUR, DAY = 3_600, 86_400


def set_clock(exchange: EmbeddedExchange, node: int, seconds_ahead: int) -> None:
    true_ns = exchange.loop.clock.time_ns
    exchange.service(f"node-{node}").host.time_ns = lambda: true_ns() + seconds_ahead * 10**9


class Trader:
    """A client that notes how far each TransactTime(60) is from the true time."""

    def __init__(self, exchange: EmbeddedExchange) -> None:
        self.ledger = Ledger("CLIENT1")
        self.errors_s: list[float] = []
        address = exchange.config.fix_address("CLIENT1")
        self.client = FixClient(address, "CLIENT1", self._receive)
        self.ledger.attach(self.client)

    def _receive(self, message: FixMessage, received_ns: int) -> None:
        self.ledger.receive(message, received_ns)
        stamp = message.get(60)
        if message.msg_type == "8" and stamp is not None:
            at = datetime.strptime(stamp[:21], "%Y%m%d-%H:%M:%S.%f").replace(tzinfo=UTC)
            self.errors_s.append((at - system.now(UTC)).total_seconds())

    def enter_until(self, cl_ord_id: str, expires: timedelta) -> None:
        """An order that is good till a time."""
        expires_ns = system.time_ns() + int(expires.total_seconds()) * 10**9
        fields = new_order_single(cl_ord_id, "AAPL", "1", 10, "90.00", time_in_force="6")
        self.client.send("D", [*fields, (126, format_utc_timestamp(expires_ns))])

    async def trade(self, seconds: float, name: str) -> None:
        for number in range(round(seconds / 0.02)):
            self.ledger.enter(f"{name} {number}", "MSFT", "1", 1, "90.00")
            await asyncio.sleep(0.02)
        await wait_for(lambda: not self.ledger.unanswered, "answers", 10.0)

    def reports(self, exec_type: str) -> list[str]:
        return [one.cl_ord_id for one in self.ledger.reports if one.exec_type == exec_type]


async def wrong_for_some_seconds(exchange: EmbeddedExchange, trader: Trader, ahead_s: int) -> None:
    """The leader's clock is wrong, and right again: another node leads, and all know why."""
    wrong = await exchange.leader()
    set_clock(exchange, wrong, ahead_s)
    await trader.trade(2.0, f"wrong by {ahead_s}")
    assert await exchange.leader() != wrong
    amount = "2.0 hours" if abs(ahead_s) == 2 * HOUR else "30.0 days"
    sentence = f"the clock of node {wrong} is {amount} {'ahead' if ahead_s > 0 else 'behind'}"
    assert f"WARNING: {sentence}" in await exchange.output("status")
    for node in exchange.node_http:
        log = exchange.config.data_dir / "log" / f"node-{node}.log"
        assert log.read_text().count(sentence) == 1, f"node {node}"
    metrics = await get_text(exchange.node_http[wrong], "/metrics")
    errors = [line for line in metrics.splitlines() if "clock_error_seconds " in line]
    assert float(errors[-1].split()[1]) == pytest.approx(ahead_s, abs=1)
    set_clock(exchange, wrong, 0)
    await trader.trade(1.0, f"right after {ahead_s}")
    await exchange.settle()
    assert "WARNING" not in await exchange.output("status")


@pytest.mark.embedded
async def test_no_order_expires_and_no_time_is_wrong_while_the_clock_of_the_leader_is(
    tmp_path: Path,
):
    async with embedded_exchange(tmp_path, {"trading_day.enabled": "true"}) as exchange:
        trader = Trader(exchange)
        await trader.client.start()
        trader.enter_until("an hour", timedelta(hours=1))
        trader.enter_until("a week", timedelta(days=7))
        trader.ledger.enter("day", "AAPL", "1", 10, "90.00")
        await trader.trade(0.5, "before")
        day = await admin.ask_leader(node_addresses(exchange.config), "market")
        for ahead_s in (2 * HOUR, 30 * DAY, -2 * HOUR, -30 * DAY):
            await wrong_for_some_seconds(exchange, trader, ahead_s)
        assert trader.reports("C") == []
        assert max(map(abs, trader.errors_s)) < 1.0
        after = await admin.ask_leader(node_addresses(exchange.config), "market")
        assert after | {"time_ns": 0} == day | {"time_ns": 0}
        assert len(set((await state_hash(node_addresses(exchange.config))).values())) == 1
        await trader.client.stop()
