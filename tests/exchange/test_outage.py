"""Auction calls after an outage: a leader that ticks each second, and gateways that come and go."""

from __future__ import annotations

from datetime import UTC, datetime, time

import pytest

from replicated_exchange.cluster.codec import TOOL_PREFIX
from replicated_exchange.exchange.service.outage import CallsAfterOutage
from replicated_exchange.exchange.service.trading_day import Phase, TradingDays
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.state_machine import ExchangeStateMachine

SECOND_NS = 1_000_000_000
PHASES = (
    Phase(time(7), TradingState.PRE_OPEN),
    Phase(time(9, 28), TradingState.OPENING_AUCTION),
    Phase(time(9, 30), TradingState.TRADING),
    Phase(time(12), TradingState.AUCTION_CALL),
    Phase(time(12, 2), TradingState.TRADING),
    Phase(time(15, 50), TradingState.CLOSING_AUCTION),
    Phase(time(16), TradingState.CLOSED),
)
LOAD = (
    CommandKind.LOAD_REFERENCE_DATA,
    (("AAPL", 1, 100, 1, 100_0000, 1_000, 1_000),),
    (("ACC", "FIRM", 10_000, 10**15),),
    (("S1", "ACC"), ("S2", "ACC")),
)
READERS = ("marketdata", "drop-copy")
MONDAY = "2026-03-02"


def ns(now: str) -> int:
    """A time, of Monday if it says no day, in ns since the epoch."""
    now = now if "-" in now else f"{MONDAY} {now}"
    return int(datetime.fromisoformat(now).replace(tzinfo=UTC).timestamp()) * SECOND_NS


class Exchange:
    """A state machine whose leader ticks like cluster/leader/leadership.py; 2 March 2026 is a
    Monday."""

    def __init__(self, call_s: int = 120) -> None:
        self.machine = ExchangeStateMachine()
        self.machine.apply(LOAD, 1)
        calls = CallsAfterOutage(call_s * SECOND_NS, 6 * SECOND_NS, READERS)
        self.days = TradingDays(PHASES, UTC, frozenset(range(5)), frozenset(), {}, calls)
        self.now_ns = 0
        self.postponed = 0
        """How often phases were."""

    def down_until(self, now: str, *clients: str) -> str:
        """The first tick after an outage; returns the trading state after it."""
        self.now_ns = ns(now)
        return self._tick(clients)

    def until(self, now: str) -> str:
        """The leader's ticks until a time, as far as anything is due, with a gateway there."""
        while self.now_ns < ns(now):
            phase = self.machine.state.trading_day.next_phase
            next_ns = self.now_ns + SECOND_NS
            if phase is not None and self.trading_state in ("CLOSED", "PRE_OPEN", "TRADING"):
                next_ns = max(phase[0], next_ns)
            self.now_ns = min(next_ns, ns(now))
            self._tick(("fix-1",))
        return self.trading_state

    def wait(self, seconds: int, *clients: str) -> str:
        """The leader's ticks of some seconds; returns the trading state after them."""
        for _ in range(seconds):
            self.now_ns += SECOND_NS
            self._tick(clients)
        return self.trading_state

    def _tick(self, clients: tuple[str, ...]) -> str:
        state = self.machine.state
        for command in (*self.days.scheduled_commands(state, self.now_ns, clients), (20,)):
            self.postponed += command[0] == CommandKind.POSTPONE_PHASES
            self.machine.apply(command, self.now_ns)
        return self.trading_state

    def open_session(self, session: str, gateway: str) -> None:
        self.machine.apply((CommandKind.OPEN_SESSION, session, gateway, False, False), self.now_ns)

    @property
    def trading_state(self) -> str:
        return TradingState(self.machine.state.listings["AAPL"].trading_state).name

    @property
    def date(self) -> int:
        return self.machine.state.trading_day.date


def in_pre_open(call_s: int = 120) -> Exchange:
    """An exchange on its second day, Monday, at 8:00."""
    exchange = Exchange(call_s)
    exchange.down_until("2026-02-27 15:00:00")
    assert exchange.trading_state == "TRADING", "before its first day it cannot have missed any"
    exchange.until("2026-02-27 16:00:00")
    assert exchange.until("08:00:00") == "PRE_OPEN"
    assert exchange.postponed == 0
    return exchange


@pytest.fixture
def exchange() -> Exchange:
    return in_pre_open()


def test_the_opening_waits_for_two_minutes_after_an_outage(exchange):
    assert exchange.down_until("09:45:00", "fix-1") == "OPENING_AUCTION"
    assert exchange.wait(119, "fix-1") == "OPENING_AUCTION"
    assert exchange.wait(1, "fix-1") == "TRADING"
    assert exchange.until("15:59:59") == "CLOSING_AUCTION"
    assert exchange.until("16:00:00") == "CLOSED"
    assert exchange.postponed == 1


def test_a_failover_postpones_nothing(exchange):
    exchange.until("09:27:59")
    assert exchange.down_until("09:28:02") == "OPENING_AUCTION"
    exchange.until("09:29:59")
    assert exchange.down_until("09:30:02") == "TRADING"
    assert exchange.postponed == 0


def test_the_call_lasts_as_long_as_gateways_are_away_and_its_whole_length_from_then_on(exchange):
    exchange.down_until("09:45:00")
    assert exchange.wait(600, "marketdata", TOOL_PREFIX + "1") == "OPENING_AUCTION"
    assert exchange.postponed == 1 + 10, "an entry a minute"
    assert exchange.wait(120, "ouch-1") == "OPENING_AUCTION"
    assert exchange.wait(1, "ouch-1") == "TRADING"
    assert exchange.postponed == 1 + 10 + 1


def test_the_call_waits_for_the_gateway_of_each_open_session(exchange):
    exchange.open_session("S1", "fix-1")
    exchange.open_session("S2", "ouch-1")
    exchange.down_until("09:45:00")
    assert exchange.wait(130, "ouch-1") == "OPENING_AUCTION"
    exchange.machine.apply((CommandKind.GATEWAY_LOST, "fix-1"), exchange.now_ns)  # GatewayLost
    assert exchange.wait(120, "ouch-1") == "OPENING_AUCTION"
    assert exchange.wait(1, "ouch-1") == "TRADING"


def test_a_failover_during_a_call_that_goes_on_does_not_prolong_it_again(exchange):
    exchange.down_until("09:45:00", "fix-1")
    exchange.wait(114, "fix-1")
    assert exchange.wait(5) == "OPENING_AUCTION"
    assert exchange.wait(1) == "TRADING"
    assert exchange.postponed == 1


def test_an_auction_does_not_trade_while_all_gateways_are_down(exchange):
    exchange.until("09:29:50")
    assert exchange.wait(60) == "OPENING_AUCTION"
    assert exchange.wait(120, "fix-1") == "OPENING_AUCTION"
    assert exchange.wait(1, "fix-1") == "TRADING"


def test_gateways_that_are_down_long_before_the_end_of_a_call_do_not_prolong_it(exchange):
    exchange.until("15:51:00")
    exchange.wait(60)
    assert exchange.until("15:59:59") == "CLOSING_AUCTION"
    assert exchange.until("16:00:00") == "CLOSED"


def test_a_call_that_was_interrupted_shortly_before_its_end_goes_on(exchange):
    exchange.until("09:29:00")
    assert exchange.down_until("09:29:58", "fix-1") == "OPENING_AUCTION"
    assert exchange.wait(119, "fix-1") == "OPENING_AUCTION"
    assert exchange.wait(1, "fix-1") == "TRADING"


def test_a_call_that_was_interrupted_long_before_its_end_ends_in_time(exchange):
    exchange.until("15:51:00")
    exchange.down_until("15:52:00")
    assert exchange.until("15:59:59") == "CLOSING_AUCTION"
    assert exchange.until("16:00:00") == "CLOSED"


def test_a_call_waits_for_gateways_though_its_end_was_far_away(exchange):
    exchange.until("15:51:00")
    exchange.down_until("15:52:00")
    assert exchange.wait(600) == "CLOSING_AUCTION"
    assert exchange.wait(120, "fix-1") == "CLOSING_AUCTION"
    assert exchange.wait(1, "fix-1") == "CLOSED"


def test_a_closing_call_that_was_missed_takes_place_before_the_next_day_begins(exchange):
    exchange.until("15:00:00")
    assert exchange.down_until("2026-03-03 08:00:00", "fix-1") == "CLOSING_AUCTION"
    assert exchange.wait(119, "fix-1") == "CLOSING_AUCTION"
    assert exchange.date == 20260302
    assert exchange.wait(1, "fix-1") == "PRE_OPEN"
    assert exchange.date == 20260303


def test_opening_and_close_have_a_call_each_when_both_were_missed(exchange):
    assert exchange.down_until("17:00:00", "fix-1") == "OPENING_AUCTION"
    assert exchange.wait(119, "fix-1") == "OPENING_AUCTION"
    assert exchange.wait(1, "fix-1") == "CLOSING_AUCTION"
    assert exchange.wait(119, "fix-1") == "CLOSING_AUCTION"
    assert exchange.wait(1, "fix-1") == "CLOSED"
    assert exchange.postponed == 1


def test_the_opening_of_the_next_day_has_its_call_when_it_was_missed_too(exchange):
    exchange.until("15:55:00")
    exchange.down_until("2026-03-03 11:00:00", "fix-1")
    assert exchange.wait(119, "fix-1") == "CLOSING_AUCTION"
    assert exchange.wait(1, "fix-1") == "OPENING_AUCTION"
    assert exchange.date == 20260303
    assert exchange.wait(119, "fix-1") == "OPENING_AUCTION"
    assert exchange.wait(1, "fix-1") == "TRADING"


def test_a_call_in_the_middle_of_the_day_is_made_up_for(exchange):
    exchange.until("11:00:00")
    assert exchange.down_until("12:30:00", "fix-1") == "AUCTION_CALL"
    assert exchange.wait(119, "fix-1") == "AUCTION_CALL"
    assert exchange.wait(1, "fix-1") == "TRADING"


def test_operators_win_over_a_call_that_goes_on(exchange):
    exchange.down_until("09:45:00")
    exchange.machine.apply((CommandKind.SET_TRADING_STATE, "AAPL", 2, ""), exchange.now_ns)
    assert exchange.wait(300) == "TRADING"
    exchange.machine.apply((CommandKind.END_DAY,), exchange.now_ns)
    postponed = exchange.postponed
    assert exchange.wait(300) == "CLOSED"
    assert exchange.postponed == postponed


def test_without_calls_after_outages_the_auction_trades_at_once():
    assert in_pre_open(call_s=0).down_until("09:45:00", "fix-1") == "TRADING"
