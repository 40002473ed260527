"""The feed of more than one day: phases, auctions, nights. All who read it must agree with it."""

from __future__ import annotations

import hashlib

import pytest
from order_flow import START_NS, assert_same_books
from random_commands import commands, stored_commands
from support.seeds import seeds

from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.marketdata.depth import MarketDepth
from replicated_exchange.marketdata.feed import ItchFeed
from replicated_exchange.marketdata.glimpse import snapshot_messages
from replicated_exchange.marketdata.tools.validator import StreamValidator
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.version import RULES, RULES_VERSION
from replicated_exchange.protocols import itch50
from replicated_exchange.protocols.itch50_messages import (
    NetOrderImbalance,
    StockTradingAction,
    SystemEvent,
)

SECOND_NS = 1_000_000_000
DAY_NS = 86_400 * SECOND_NS
HOUR_NS = 3_600 * SECOND_NS
INSTRUMENTS = (
    ("AAPL", 1, 100, 1, 100_0000, 1_000, 999_999),
    ("MSFT", 2, 100, 1, 50_0000, 1_000, 999_999),
)
SESSIONS = (("CLIENT1", "ACC1"), ("CLIENT2", "ACC1"))
LOAD = (30, INSTRUMENTS, (("ACC1", "FIRM1", 999_999, 10**15),), SESSIONS)
PHASES = (
    (TradingState.PRE_OPEN, 0),
    (TradingState.OPENING_AUCTION, 1),
    (TradingState.TRADING, 2),
    (TradingState.AUCTION_CALL, 3),
    (TradingState.TRADING, 4),
    (TradingState.CLOSING_AUCTION, 5),
    (TradingState.CLOSED, 6),
)


class Stream:
    """A state machine and everybody who reads its feed."""

    def __init__(self) -> None:
        self.machine = ExchangeStateMachine()
        self.feed = ItchFeed()
        self.depth = MarketDepth()
        self.validator = StreamValidator()
        self.rules = RULES_VERSION
        self.messages: list[bytes] = []
        self.findings: list[object] = []

    def apply(self, command: tuple, now_ns: int) -> None:
        self.machine.state.rules = RULES[self.rules]
        events = self.machine.apply(command, now_ns)
        for message in self.feed.messages(AppliedBatch(1, 1, now_ns, 1, events, self.rules)):
            self.messages.append(message)
            self.depth.apply([message])
            self.findings += self.validator.receive(len(self.messages), message)

    def finish(self) -> list[object]:
        return [*self.findings, *self.validator.finish()]

    def decoded(self, kind: type) -> list:
        messages = [itch50.decode(message) for message in self.messages]
        return [message for message in messages if isinstance(message, kind)]


def enter(name: str, side: int, quantity: int, price: int, tif: int = 0) -> tuple:
    kind = 2 if price else 1
    return (
        CommandKind.ENTER_ORDER,
        "CLIENT1",
        1,
        "",
        name,
        "AAPL",
        side,
        kind,
        tif,
        quantity,
        price,
    )


def a_day(stream: Stream, number: int, *, halt: bool = False) -> None:
    """All phases of a day an hour each, with orders for and in each of them."""
    start_ns = START_NS + number * DAY_NS
    phases = tuple((start_ns + hour * HOUR_NS, int(state)) for state, hour in PHASES)
    stream.apply((CommandKind.SCHEDULE_TRADING_DAY, 20260105 + number, phases), start_ns - HOUR_NS)
    for hour in range(7):
        now_ns = start_ns + hour * HOUR_NS
        for second in range(3):
            stream.apply((CommandKind.CLOCK_TICK,), now_ns + second * SECOND_NS)
        orders = [
            enter(f"{number}.{hour}.1", 1, 30, 100_0000),
            enter(f"{number}.{hour}.2", 2, 20, 99_9000),
            enter(f"{number}.{hour}.3", 2, 10, 101_0000, tif=1),
            enter(f"{number}.{hour}.4", 1, 5, 0, tif=7 if hour < 5 else 0),
        ]
        for place, order in enumerate(orders, 4):
            stream.apply(order, now_ns + place * SECOND_NS)
        if halt and hour == 2:
            stream.apply((CommandKind.SET_TRADING_STATE, "AAPL", 1, "T1"), now_ns + 10 * SECOND_NS)
            stream.apply((CommandKind.CLOCK_TICK,), now_ns + 11 * SECOND_NS)
            stream.apply((CommandKind.SET_TRADING_STATE, "AAPL", 6, ""), now_ns + 12 * SECOND_NS)
            stream.apply((CommandKind.CLOCK_TICK,), now_ns + 13 * SECOND_NS)
            stream.apply((CommandKind.RESUME_TRADING, "AAPL", ""), now_ns + 14 * SECOND_NS)


def test_three_days_on_one_stream_contradict_nothing():
    stream = Stream()
    stream.apply(LOAD, START_NS - 2 * HOUR_NS)
    for number in range(3):
        a_day(stream, number, halt=number == 1)
        assert_same_books(stream.depth, stream.machine)
    assert stream.finish() == []
    events = "".join(event.event_code for event in stream.decoded(SystemEvent))
    assert events == "OSQMECOSQMECOSQMEC"
    summary = stream.validator.summary()
    assert summary["trades"] > 15
    assert summary["orders_in_books"] > 0, "what is good till cancel stays over night"
    assert len(stream.decoded(NetOrderImbalance)) > 15


def test_orders_can_be_canceled_and_expire_in_the_night():
    stream = Stream()
    stream.apply(LOAD, START_NS - 2 * HOUR_NS)
    a_day(stream, 0)
    night_ns = START_NS + 10 * HOUR_NS
    before = stream.depth.order_count
    resting = next(iter(stream.machine.state.sessions["CLIENT1"].open_orders.values()))
    stream.apply(
        (CommandKind.CANCEL_ORDER, "CLIENT1", 9, "C1", resting.cl_ord_id, "AAPL", resting.side),
        night_ns,
    )
    assert stream.depth.order_count == before - 1
    a_day(stream, 1)
    assert stream.finish() == []


def test_who_comes_on_the_second_day_gets_the_books_of_the_night_and_its_system_events():
    stream = Stream()
    stream.apply(LOAD, START_NS - 2 * HOUR_NS)
    a_day(stream, 0)
    night = [itch50.decode(message) for message in snapshot_messages(stream.depth)[:-1]]
    assert [m.event_code for m in night if isinstance(m, SystemEvent)] == list("OSQMEC")
    a_day(stream, 1)
    newcomer = MarketDepth()
    newcomer.apply(snapshot_messages(stream.depth)[:-1])
    assert_same_orders(newcomer, stream)
    today = [event.event_code for event in newcomer.system_events]
    assert today == list("OSQMEC")


def assert_same_orders(depth: MarketDepth, stream: Stream) -> None:
    for symbol in stream.depth.symbols:
        ours, theirs = depth.book(symbol), stream.depth.book(symbol)
        assert ours is not None
        assert theirs is not None
        assert (ours.bids(), ours.asks()) == (theirs.bids(), theirs.asks())
        assert ours.trading_state == theirs.trading_state


def test_each_day_names_the_instruments_again_and_says_that_they_do_not_trade_yet():
    stream = Stream()
    stream.apply(LOAD, START_NS - 2 * HOUR_NS)
    a_day(stream, 0)
    count = len(stream.messages)
    stream.apply((CommandKind.SET_TRADING_STATE, "MSFT", 3, ""), START_NS + 20 * HOUR_NS)
    kinds = b"".join(message[:1] for message in stream.messages[count:])
    orders = stream.depth.order_count
    assert orders > 3
    assert kinds == b"SSRHRH" + b"A" * orders + b"H"
    states = [action.trading_state for action in stream.decoded(StockTradingAction)[-3:]]
    assert states == ["H", "H", "Q"]


def test_a_day_read_alone_has_all_books():
    """As a recorder that starts in the morning, or a file of the day, has it."""
    stream = Stream()
    stream.apply(LOAD, START_NS - 2 * HOUR_NS)
    begins_at = 0
    for number in range(3):
        a_day(stream, number, halt=number == 1)
        of_the_day = stream.messages[begins_at:]
        begins_at = len(stream.messages)
        alone, validator = MarketDepth(), StreamValidator()
        alone.apply(of_the_day)
        assert_same_books(alone, stream.machine)
        assert [found for one in of_the_day for found in validator.receive(None, one)] == []
        first, last = (itch50.decode(of_the_day[place]) for place in (0, -1))
        assert isinstance(first, SystemEvent)
        assert isinstance(last, SystemEvent)
        assert (first.event_code, last.event_code) == ("O", "C")


def test_who_comes_while_a_day_names_its_orders_gets_each_of_them_once():
    """A snapshot after any of the first messages of the day, and then the feed."""
    stream = Stream()
    stream.apply(LOAD, START_NS - 2 * HOUR_NS)
    a_day(stream, 0)
    night = len(stream.messages)
    stream.apply((CommandKind.SET_TRADING_STATE, "", 3, ""), START_NS + 20 * HOUR_NS)
    assert stream.depth.order_count > 3
    for count in range(night, len(stream.messages)):
        before, newcomer = MarketDepth(), MarketDepth()
        before.apply(stream.messages[:count])
        newcomer.apply(snapshot_messages(before)[:-1])
        newcomer.apply(stream.messages[count:])
        assert_same_orders(newcomer, stream)


def test_a_day_that_ended_under_rules_3_gets_its_last_message_in_the_morning():
    stream = Stream()
    stream.rules = 3
    stream.apply(LOAD, START_NS - 2 * HOUR_NS)
    a_day(stream, 0)
    stream.rules = RULES_VERSION
    a_day(stream, 1)
    assert stream.finish() == []
    events = "".join(event.event_code for event in stream.decoded(SystemEvent))
    assert events == "OSQMECOSQMEC"
    assert_same_books(stream.depth, stream.machine)


def test_batches_of_rules_3_lead_to_the_very_bytes_that_their_release_made():
    """The digest is that of the release (4fe7170), for the same commands."""
    stream = Stream()
    stream.rules = 3
    for now_s, command in enumerate(stored_commands()):
        stream.apply(command, now_s * SECOND_NS)
    assert stream.finish() == []
    digest = hashlib.sha256(b"".join(stream.messages)).hexdigest()
    assert (len(stream.messages), digest) == (
        560,
        "8a420d44a7371a0424ad99110cd3f4c1a1c7a22397a6b9241591e63e420d5b5f",
    )


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(range(6), in_ci=2))
def test_whatever_happens_the_feed_contradicts_nothing(seed):
    stream = Stream()
    script = commands(seed, 6_000, special=(0.4, 0.9)[seed % 2])
    for now_ns, command in enumerate(script, START_NS):
        stream.apply(command, now_ns)
    assert stream.finish() == []
    assert stream.validator.summary()["trades"] > 30
