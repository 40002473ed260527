"""Trading days with a schedule, in virtual time."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest
from support.embedded import EmbeddedExchange, new_embedded_exchange

from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.tools import admin
from replicated_exchange.cluster.tools.admin import state_hash
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.harness.capture import FeedCapture, capture_of
from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.report import check_stopped
from replicated_exchange.harness.trading.ledger import Ledger, Report
from replicated_exchange.harness.trading.reconcile import check_sessions, check_trades
from replicated_exchange.oms.local_time import local_date, local_time_ns
from replicated_exchange.oms.state.price_protection_rules import SECOND_NS
from replicated_exchange.protocols import itch50
from replicated_exchange.protocols.fix import format_utc_timestamp
from replicated_exchange.protocols.itch50_messages import CrossTrade, SystemEvent

pytestmark = pytest.mark.embedded(start="2027-03-01T09:00:00-05:00")

SCHEDULE = {
    "trading_day.enabled": "true",
    "trading_day.opening_auction": '"09:29:54"',
    "trading_day.closing_auction": '"15:59:54"',
}
"""The calls are short, because a jump within a call would count as an outage."""
AT_THE_OPEN, AT_THE_CLOSE = "2", "7"


class Day:
    """The exchange, two clients, and what the feed says."""

    def __init__(self, exchange: EmbeddedExchange) -> None:
        self.exchange = exchange
        self.capture: FeedCapture = capture_of(exchange.config)
        self.ledgers = [Ledger("CLIENT1"), Ledger("CLIENT2")]
        self.clients: list[FixClient] = []

    async def open(self) -> None:
        await self.exchange.start()
        await self.capture.start()
        for ledger in self.ledgers:
            address = self.exchange.config.fix_address(ledger.comp_id)
            client = FixClient(address, ledger.comp_id, ledger.receive)
            ledger.attach(client)
            self.clients.append(client)
            await client.start()

    async def close(self) -> None:
        for client in self.clients:
            await client.stop()
        await self.capture.close()
        await self.exchange.stop()
        self.exchange.check()

    def start_ns(self, phase: str) -> int:
        """When a phase starts today, by its key in [trading_day]."""
        hours = self.exchange.config.trading_day
        today = local_date(system.time_ns(), hours.time_zone)
        return local_time_ns(today, getattr(hours, phase), hours.time_zone)

    async def jump_to(self, phase: str) -> None:
        """Skip to three seconds before a phase."""
        await self.exchange.jump_to(self.start_ns(phase) - 3 * SECOND_NS)

    async def reached(self, phase: str) -> None:
        async def is_reached() -> bool:
            facts = await admin.ask_leader(node_addresses(self.exchange.config), "market")
            states = {one["trading_state"] for one in facts["instruments"]}
            return facts["phase"] == phase and states == {phase}

        await wait_for(is_reached, f"the phase {phase}", 60.0, poll_s=0.2)

    async def answered(self) -> None:
        await wait_for(lambda: not any(each.unanswered for each in self.ledgers), "answers", 20.0)

    def reports(self, cl_ord_id: str, exec_type: str) -> list[Report]:
        return [
            report
            for ledger in self.ledgers
            for report in ledger.reports
            if report.cl_ord_id == cl_ord_id and report.exec_type == exec_type
        ]

    def fills(self, cl_ord_id: str) -> list[tuple[int, int]]:
        return [(one.last_qty, one.last_price) for one in self.reports(cl_ord_id, "F")]

    def feed(self) -> tuple[list[str], list[tuple[str, int, int]]]:
        """The System Events, and (type, shares, price) of the auctions of AAPL."""
        messages = [itch50.decode(message) for message in self.capture.messages]
        events = [one.event_code for one in messages if isinstance(one, SystemEvent)]
        crosses = [
            (one.cross_type, one.shares, one.cross_price)
            for one in messages
            if isinstance(one, CrossTrade) and one.stock == "AAPL"
        ]
        return events, crosses


@pytest.mark.quick
async def test_a_trading_day_goes_on_when_its_leader_is_killed(tmp_path: Path) -> None:
    exchange = new_embedded_exchange(tmp_path, SCHEDULE)
    day = Day(exchange)
    buyer, seller = day.ledgers
    try:
        await day.open()
        await day.reached("PRE_OPEN")
        buyer.enter("OPEN", "AAPL", "1", 30, None, AT_THE_OPEN)
        buyer.enter("DAY", "AAPL", "1", 50, "100.00")
        seller.enter("SELL", "AAPL", "2", 60, "99.50")
        seller.enter("CLOSE", "AAPL", "2", 10, None, AT_THE_CLOSE)
        await day.answered()
        assert not day.fills("OPEN")

        await day.jump_to("opening_auction")
        await day.reached("TRADING")
        await wait_for(lambda: all(map(day.fills, ("SELL", "OPEN", "DAY"))), "the opening", 20.0)
        assert day.fills("OPEN") == [(30, 100_0000)]
        assert day.fills("DAY") == [(30, 100_0000)]
        buyer.enter("MORE", "AAPL", "1", 7, "99.00")
        await day.answered()

        leader = await exchange.leader()
        await exchange.kill(f"node-{leader}")

        await day.jump_to("closing_auction")
        await day.reached("CLOSING_AUCTION")
        await wait_for(lambda: day.reports("MORE", "C"), "the end of the day", 60.0)
        await wait_for(lambda: day.reports("DAY", "C"), "the other expiry", 20.0)
        await wait_for(lambda: day.fills("CLOSE"), "the trade of the closing auction", 20.0)
        assert day.fills("CLOSE") == [(10, 100_0000)]
        assert day.fills("DAY") == [(30, 100_0000), (10, 100_0000)]
        assert [report.cum_qty for report in day.reports("DAY", "C")] == [40]

        await exchange.restart(f"node-{leader}")
        await exchange.wait_until_caught_up(leader)
        facts = await exchange.verb("market", "status")
        assert facts["trading_day"] == "2027-03-02"
        assert facts["phase"] is None
        assert facts["next_phase"]["phase"] == "pre_open"
        assert {one["trading_state"] for one in facts["instruments"]} == {"closed"}

        assert check_sessions(day.ledgers) == []
        assert check_trades(day.ledgers) == []
        hashes = await state_hash(node_addresses(exchange.config))
        assert None not in hashes.values()
        assert len(set(hashes.values())) == 1
        await wait_for(lambda: day.feed()[0][-1:] == ["C"], "System Event C", 20.0)
        events, crosses = day.feed()
        assert events == ["O", "S", "Q", "M", "E", "C"]
        assert crosses == [("O", 60, 100_0000), ("C", 10, 100_0000)]
        assert day.capture.findings() == []
        assert any(one[:1] == b"I" for one in day.capture.messages), "nothing was indicated"
    finally:
        await day.close()
    problems = check_stopped(exchange, day.ledgers)
    assert not any(problems.values()), problems


CALL_S = 6


async def test_who_comes_back_after_an_outage_over_opening_and_close_can_cancel(
    tmp_path: Path,
) -> None:
    changes = SCHEDULE | {"trading_day.call_after_outage_s": str(CALL_S)}
    exchange = new_embedded_exchange(tmp_path, changes)
    day = Day(exchange)
    buyer, seller = day.ledgers
    try:
        await day.open()
        await day.reached("PRE_OPEN")
        buyer.enter("OPEN", "AAPL", "1", 30, "101.00")
        buyer.enter("CLOSE", "AAPL", "1", 10, None, AT_THE_CLOSE)
        seller.enter("SELL", "AAPL", "2", 40, "99.00")
        await day.answered()
        await asyncio.gather(*(exchange.kill(f"node-{n}") for n in exchange.config.node_ids))
        await day.clients[0].stop()

        exchange.loop.clock.suspend(day.start_ns("close") + 60 * SECOND_NS - system.time_ns())
        await asyncio.gather(*(exchange.restart(f"node-{n}") for n in exchange.config.node_ids))
        await exchange.leader(timeout_s=30.0)
        await day.clients[0].start(timeout_s=30.0)
        buyer.cancel("NO-OPEN", "OPEN", "AAPL", "1")
        await day.answered()
        facts = await exchange.verb("market", "status")
        assert facts["phase"] == "opening_auction"
        assert facts["next_phase"]["begins"] > facts["next_phase"]["scheduled"]

        await day.reached("CLOSING_AUCTION")
        buyer.cancel("NO-CLOSE", "CLOSE", "AAPL", "1")
        await wait_for(lambda: day.reports("SELL", "C"), "the end of the day", 30.0)
        await day.answered()
        assert day.reports("NO-OPEN", "4")
        assert day.reports("NO-CLOSE", "4")
        assert not day.fills("OPEN") + day.fills("CLOSE") + day.fills("SELL")
        await wait_for(lambda: day.feed()[0][-1:] == ["C"], "System Event C", 20.0)
        assert day.feed()[1] == [("O", 0, 0), ("C", 0, 0)]
        assert day.capture.findings() == []
        indicated = [itch50.decode(one) for one in day.capture.messages if one[:1] == b"I"]
        for cross_type in ("O", "C"):
            times = {one.timestamp for one in indicated if one.cross_type == cross_type}
            assert len(times) >= CALL_S - 1, "everyone hears of an auction each second"
    finally:
        await day.close()


async def test_an_order_expires_though_nobody_trades_and_a_quiet_exchange_writes_nothing(
    tmp_path: Path,
) -> None:
    exchange = new_embedded_exchange(tmp_path)
    day = Day(exchange)
    buyer = day.ledgers[0]
    try:
        await day.open()
        quote_s = (await exchange.verb("risk", "marks"))["quote_s"]
        expires_ns = system.time_ns() + (quote_s + 8) * SECOND_NS
        order = [
            *new_order_single("GTD", "AAPL", "1", 10, "99.00", time_in_force="6"),
            (126, format_utc_timestamp(expires_ns)),
        ]
        day.clients[0].send("D", order)
        await wait_for(lambda: day.reports("GTD", "0"), "the order is accepted", 20.0)
        await asyncio.sleep(quote_s + 2)  # one tick notes the new bid, and one that it has lasted
        await exchange.wait_until_level()
        before = await exchange.statuses()
        await asyncio.sleep(1.5)
        assert system.time_ns() < expires_ns
        assert last_entries(await exchange.statuses()) == last_entries(before)
        await wait_for(lambda: day.reports("GTD", "C"), "the order expires", 20.0)
        assert system.time_ns() >= expires_ns
        assert buyer.reports[-1].ord_status == "C"
        await exchange.wait_until_level()
        entries = {
            last - first
            for last, first in zip(
                last_entries(await exchange.statuses()), last_entries(before), strict=True
            )
        }
        assert entries == {1}, "one ClockTick"
    finally:
        await day.close()


def last_entries(statuses: dict[int, dict[str, Any]]) -> list[int]:
    """Index of the last log entry of each node."""
    return [status["last_log_index"] for _, status in sorted(statuses.items())]
