"""Instruments, accounts and sessions that come while others trade; shares that are split."""

from __future__ import annotations

import pytest

from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import EventKind, RejectReason, TradingState
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.version import RULES

LOAD = (
    CommandKind.LOAD_REFERENCE_DATA,
    (("AAPL", 1, 100, 1, 100_0000, 1_000, 1_000),),
    (("ACC1", "FIRM", 1_000, 10**12),),
    (("S1", "ACC1"),),
)
OPEN = (CommandKind.SET_TRADING_STATE, "", int(TradingState.TRADING), "")
NEWCO = ("NEWCO", 100, 10, 25_0000, 1_000, 1_000)
ADD = (
    CommandKind.ADD_REFERENCE_DATA,
    (NEWCO,),
    (("ACC2", "OTHER", 1_000, 10**12),),
    (("S2", "ACC2"),),
)

DEFINED = [
    (EventKind.ACCOUNTS_DEFINED, "", (("ACC2", "OTHER", 0, 1_000, 10**12),)),
    (EventKind.SESSIONS_DEFINED, "", (("S2", "ACC2"),)),
]


def open_exchange() -> ExchangeStateMachine:
    machine = ExchangeStateMachine()
    machine.apply(LOAD, 1)
    machine.apply(OPEN, 2)
    return machine


def enter(name, session="S2", symbol="NEWCO", side=1, quantity=20, price=25_0000):
    return (1, session, 1, "", name, symbol, side, 2, 0, quantity, price)


def test_a_new_instrument_is_closed_until_somebody_opens_it():
    machine = open_exchange()
    machine.apply(enter("A", "S1", "AAPL", price=100_0000), 3)
    assert machine.apply(ADD, 4) == [(20, "", "NEWCO", 2, 10, 100, 25_0000), *DEFINED]
    (refused,) = machine.apply(enter("B1"), 5)
    assert refused[16] == RejectReason.MARKET_CLOSED
    machine.apply((CommandKind.SET_TRADING_STATE, "NEWCO", int(TradingState.TRADING), ""), 6)
    machine.apply(enter("B2"), 7)
    events = machine.apply(enter("A2", "S1", side=2), 8)
    assert [event[0] for event in events].count(EventKind.ORDER_EXECUTED) == 2
    machine.check_invariants()


def test_what_is_there_already_stays_as_it_is():
    machine = open_exchange()
    machine.apply(ADD, 3)
    before = machine.state_hash()
    other = (
        CommandKind.ADD_REFERENCE_DATA,
        (("NEWCO", 1, 1, 1, 1, 1),),
        (("ACC1", "X", 1, 1),),
        (("S1", "ACC2"),),
    )
    (refused,) = machine.apply(other, 3)
    assert "has instrument NEWCO already" in refused[2]
    assert machine.apply(ADD, 3) == []
    assert machine.state_hash() == before


def test_what_no_configuration_may_say_is_refused():
    machine = open_exchange()
    before = machine.state_hash()
    wrong = (
        CommandKind.ADD_REFERENCE_DATA,
        (("A B", *NEWCO[1:]), ("", *NEWCO[1:]), ("ZERO", 0, *NEWCO[2:])),
        (("", "X", 1, 1), ("ACC3", "X", 0, 1)),
        (("S3", "ACC3"), ("", "ACC1")),
    )
    assert [event[0] for event in machine.apply(wrong, 2)] == [EventKind.COMMAND_REFUSED]
    assert machine.state_hash() == before


def test_after_the_day_the_feed_hears_of_it_with_the_next_one():
    machine = open_exchange()
    machine.apply((CommandKind.END_DAY,), 3)
    assert machine.apply(ADD, 4) == DEFINED
    events = machine.apply(OPEN, 5)
    assert [event[2] for event in events if event[0] == EventKind.INSTRUMENT_ADDED] == [
        "AAPL",
        "NEWCO",
    ]


def test_a_snapshot_has_what_was_added():
    machine = open_exchange()
    machine.apply(ADD, 3)
    machine.apply(OPEN, 4)
    machine.apply(enter("B1"), 5)
    restored = ExchangeStateMachine.restore(iter(list(machine.snapshot_parts())))
    assert restored.state_hash() == machine.state_hash()
    assert restored.apply(enter("A1", "S1", side=2), 6) == machine.apply(
        enter("A1", "S1", side=2), 6
    )


SPLIT = (37, "AAPL", 4, 1)


def test_a_split_adjusts_what_is_open_and_the_next_day_begins_without_a_fall():
    machine = open_exchange()
    machine.apply(
        (CommandKind.ENTER_ORDER, "S1", 1, "", "A", "AAPL", 1, 2, 1, 10, 95_0000), 3
    )  # GTC
    for name, side in (("B", 1), ("C", 2)):
        machine.apply(
            (CommandKind.ENTER_ORDER, "S1", 1, "", name, "AAPL", side, 2, 0, 10, 102_0000), 3
        )
    assert "AAPL must be closed" in machine.apply(SPLIT, 4)[0][2]
    machine.apply((CommandKind.END_DAY,), 5)
    events = machine.apply(SPLIT, 6)
    assert [event[0] for event in events] == [
        EventKind.CORPORATE_ACTION_APPLIED,
        EventKind.ORDERS_CANCELED,
        EventKind.ORDER_ADJUSTED,
        EventKind.BOOK_REPLACED,
    ]
    assert events[1][5] == 0
    assert events[2][9:11] == (40, 23_7500)
    listing = machine.state.listings["AAPL"]
    assert (listing.last_price, listing.previous_close) == (25_5000, 25_5000)
    assert listing.instrument.reference_price == 25_0000
    machine.apply(OPEN, 7)
    (accepted, *_) = machine.apply(
        (CommandKind.ENTER_ORDER, "S1", 1, "", "D", "AAPL", 1, 2, 0, 10, 25_5000), 8
    )
    assert accepted[0] == EventKind.ORDER_ACCEPTED, "the band has followed"
    machine.check_invariants()
    restored = ExchangeStateMachine.restore(iter(list(machine.snapshot_parts())))
    assert restored.state_hash() == machine.state_hash()


def test_a_reverse_split_goes_to_the_nearest_tick():
    machine = open_exchange()
    machine.apply((CommandKind.END_DAY,), 3)
    machine.apply((CommandKind.SPLIT_SHARES, "AAPL", 2, 3), 4)
    assert machine.state.listings["AAPL"].instrument.reference_price == 150_0000
    machine.apply((CommandKind.SPLIT_SHARES, "AAPL", 7, 1), 5)
    assert machine.state.listings["AAPL"].instrument.reference_price == 21_4300


@pytest.mark.parametrize("version", [4, 5])
def test_a_trade_from_before_a_split_is_busted_behind_it(version):
    """The price of the trade that is left follows the split, too."""
    machine = open_exchange()
    matches = []
    for number, price in enumerate((100_0000, 108_0000)):
        for side in (2, 1):
            order = (
                CommandKind.ENTER_ORDER,
                "S1",
                1,
                "",
                f"{number}-{side}",
                "AAPL",
                side,
                2,
                0,
                10,
                price,
            )
            matches += [
                event[18]
                for event in machine.apply(order, 3)
                if event[0] == EventKind.ORDER_EXECUTED
            ]
    machine.apply((CommandKind.END_DAY,), 4)
    machine.state.rules = RULES[version]
    machine.apply(SPLIT, 5)
    machine.state.rules = RULES[5]
    listing = machine.state.listings["AAPL"]
    assert (listing.last_price, listing.previous_close) == (27_0000, 27_0000)
    restored = ExchangeStateMachine.restore(iter(list(machine.snapshot_parts())))
    for each in (machine, restored):
        events = each.apply((CommandKind.BUST_TRADE, matches[-1], "by mistake"), 6)
        assert events[0][0] == EventKind.TRADE_BUSTED
        listing = each.state.listings["AAPL"]
        assert (listing.last_price, listing.previous_close) == (25_0000, 25_0000)
        assert listing.day.high_price == 100_0000, "the day that is over was in old shares"
    assert restored.state_hash() == machine.state_hash()
    machine.apply(OPEN, 7)
    assert machine.state.listings["AAPL"].split == (1, 1)


@pytest.mark.parametrize(("version", "answer"), [(4, []), (5, [EventKind.COMMAND_REFUSED])])
def test_a_split_that_is_none_changes_nothing(version, answer):
    machine = open_exchange()
    machine.state.rules = RULES[version]
    machine.apply((CommandKind.END_DAY,), 3)
    before = machine.state_hash()
    for wrong in ((37, "MSFT", 2, 1), (37, "AAPL", 0, 1), (37, "AAPL", 1, 0), (37, "AAPL", -1, 1)):
        assert [event[0] for event in machine.apply(wrong, 3)] == answer
    assert machine.state_hash() == before
