"""Stops spread from any partition, and only home ends them (docs/operate/partitions.md)."""

from __future__ import annotations

import pytest
from support.partitioned import BUY, SYMBOLS, Partitioned, names

from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import TradingState

HALTED, TRADING = TradingState.HALTED, TradingState.TRADING


def new_exchange(count=3):
    return Partitioned({"ANN": ("house", 0, "F"), "BOB": ("house", 0, "F")}, count)


def set_status(exchange, number, status, party=(Scope.ACCOUNT, "ANN"), **options):
    return exchange.operate(number, Kind.SET_STATUS, *party, "", status, **options)


def takes_orders(exchange, account="ANN"):
    answers = (
        names(exchange.order(account, symbol, BUY, 1, 90, relays=False))
        for symbol in SYMBOLS[len(exchange.services)]
    )
    return [each == ["OrderAccepted"] for each in answers]


@pytest.mark.parametrize(
    "party",
    [(Scope.ACCOUNT, "ANN"), (Scope.SESSION, "ANN"), (Scope.FIRM, "F"), (Scope.EVERYBODY, "")],
)
def test_a_kill_switch_spreads_while_home_is_down_and_cancels_everywhere(party):
    exchange = new_exchange()
    assert takes_orders(exchange) == [True] * 3
    exchange.down = {0}
    assert set_status(exchange, 1, Status.HALTED, party) == ""
    assert takes_orders(exchange) == [True, False, False]
    assert [exchange.part(number, "ANN").held_buys for number in (1, 2)] == [0, 0]
    assert "ends stops" in set_status(exchange, 1, Status.ACTIVE, party)
    exchange.down = set()
    exchange.relay()
    assert takes_orders(exchange) == [False] * 3
    assert set_status(exchange, 0, Status.ACTIVE, party) == ""
    assert takes_orders(exchange) == [True] * 3
    exchange.check()


def test_a_session_hears_once_of_a_stop_that_the_relay_brings_before_the_sender():
    exchange = new_exchange()
    for number in (0, 1):
        assert set_status(exchange, number, Status.HALTED) == ""
    assert names(each for each in exchange.logs[1] if each.owner == "ANN").count("StatusSet") == 1
    assert takes_orders(exchange) == [False] * 3


def test_a_late_reinstatement_does_not_lift_a_newer_stop():
    exchange = new_exchange()
    set_status(exchange, 0, Status.HALTED)
    set_status(exchange, 0, Status.ACTIVE, relays=False)
    late = exchange.page(0, 1)
    assert set_status(exchange, 1, Status.HALTED, relays=False) == ""
    exchange.apply(1, late)
    assert not takes_orders(exchange)[1]
    exchange.relay()
    assert takes_orders(exchange) == [False] * 3


def test_a_late_stop_does_not_undo_its_reinstatement():
    exchange = new_exchange()
    set_status(exchange, 1, Status.HALTED, relays=False)
    late = exchange.page(1, 2)
    exchange.down = {2}
    exchange.relay()
    set_status(exchange, 0, Status.ACTIVE)
    exchange.carry(0, 2)
    exchange.apply(2, late)
    assert takes_orders(exchange) == [True] * 3


@pytest.mark.parametrize("restored", [0, 1])
def test_a_stop_survives_the_restore_of_one_partition(restored):
    exchange = new_exchange(2)
    backup = exchange.backup(restored)
    set_status(exchange, restored, Status.HALTED)
    exchange.restore(restored, backup)
    exchange.relay()
    for number in (0, 1):
        exchange.operate(number, Kind.RESUME_TRADING, SYMBOLS[2][number], "")
    assert (takes_orders(exchange), takes_orders(exchange, "BOB")) == ([False] * 2, [True] * 2)


def test_a_firm_cannot_lift_the_stop_of_the_exchange_in_any_partition():
    exchange = new_exchange(2)
    set_status(exchange, 1, Status.SUSPENDED)
    for status in (Status.HALTED, Status.ACTIVE):
        assert exchange.operate(0, Kind.SET_STATUS_AS_FIRM, Scope.ACCOUNT, "ANN", "", status) == ""
    assert takes_orders(exchange) == [False] * 2


def trading_states(exchange):
    symbols = SYMBOLS[len(exchange.services)]
    return [exchange.state(n).listings[symbol].trading_state for n, symbol in enumerate(symbols)]


def test_the_market_halts_from_any_partition_and_opens_from_home():
    exchange = new_exchange()
    exchange.down = {0}
    assert exchange.operate(2, Kind.SET_TRADING_STATE, "", HALTED, "") == ""
    assert trading_states(exchange) == [TRADING, HALTED, HALTED]
    assert "ends stops" in exchange.operate(2, Kind.SET_TRADING_STATE, "", TRADING, "")
    exchange.down = set()
    exchange.relay()
    assert trading_states(exchange) == [HALTED] * 3
    assert exchange.operate(0, Kind.SET_TRADING_STATE, "", TRADING, "") == ""
    assert trading_states(exchange) == [TRADING] * 3


def test_a_late_opening_leaves_an_instrument_halted_that_was_halted_after_it():
    exchange = new_exchange()
    exchange.operate(0, Kind.SET_TRADING_STATE, "", HALTED, "")
    exchange.operate(0, Kind.SET_TRADING_STATE, "", TRADING, "", relays=False)
    assert exchange.operate(1, Kind.SET_TRADING_STATE, "NVDA", HALTED, "") == ""
    assert trading_states(exchange) == [TRADING, HALTED, TRADING]


def test_the_approval_of_an_older_opening_leaves_a_newer_halt():
    exchange = new_exchange()
    exchange.operate(0, Kind.SET_TRADING_STATE, "", HALTED, "")
    exchange.operate(0, Kind.SET_APPROVALS, 2)
    assert exchange.operate(0, Kind.RESUME_TRADING, "", "") == ""
    assert exchange.operate(1, Kind.SET_TRADING_STATE, "NVDA", HALTED, "") == ""
    assert trading_states(exchange) == [HALTED] * 3
    assert exchange.operate(0, Kind.APPROVE_CHANGE, 1, True, operator="bob") == ""
    assert trading_states(exchange) == [TRADING, HALTED, TRADING]


def test_the_end_of_a_day_expires_the_orders_of_each_partition_once():
    exchange = new_exchange(2)
    takes_orders(exchange)
    exchange.operate(0, Kind.END_DAY, relays=False)
    page = exchange.page(0, 1)
    assert "OrderCanceled" in names(exchange.apply(1, page))
    exchange.operate(0, Kind.SET_TRADING_STATE, "", TRADING, "")
    assert takes_orders(exchange) == [True] * 2
    exchange.restore(0, exchange.backup(0))
    exchange.apply(1, page)
    exchange.relay()
    assert exchange.part(1, "ANN").held_buys > 0


def test_an_instrument_of_another_partition_is_refused_with_its_place():
    exchange = new_exchange(2)
    assert "NVDA belongs to partition 1" in exchange.operate(0, Kind.SPLIT_SHARES, "NVDA", 2, 1)
    listing = ("AAPL", 100, 1, 25_0000, 1_000, 1_000)
    refusal = exchange.operate(1, Kind.ADD_REFERENCE_DATA, (listing,), (), ())
    assert "AAPL belongs to partition 0" in refusal
