"""Which trades move the price at which positions count."""

from __future__ import annotations

import pytest
from holds_lab import BUY, SELL, Holds, money

from oms.accounts.limits import AccountType
from oms.commands import CommandKind as Kind
from oms.events import EventKind, TradingState
from oms.terms import Instruction
from oms.trading.marks import mark_facts


def mark(lab) -> float:
    """The mark after the next revaluation."""
    lab.do(Kind.CLOCK_TICK)
    return lab.machine.state.ledger.securities["AAPL"].mark / 10_000


def holder() -> Holds:
    """A has paid in 10,000.00, and bought 390 shares at 100.00."""
    lab = Holds(AccountType.MARGIN, 10_000)
    lab.trade("A", "X", 390, 100)
    return lab


@pytest.mark.parametrize(
    ("buyer", "seller", "quantity"),
    [("B", "B", 1), ("B", "B", 10_000), ("X", "Y", 1), ("X", "Y", 9)],
)
def test_a_walk_of_the_price_creates_no_equity(buyer, seller, quantity):
    lab = holder()
    lab.walk(10_000, buyer, seller, quantity)
    assert (mark(lab), lab.account.equity) == (100, money(10_000))
    lab.next_day()
    assert (mark(lab), lab.account.equity) == (100, money(10_000))
    (refused,) = lab.do(Kind.ADJUST_CASH, "A", -money(2_900_000))
    assert refused.kind == EventKind.COMMAND_REFUSED


@pytest.mark.parametrize(("buyer", "seller"), [("A", "A"), ("A", "B"), ("B", "A")])
def test_a_trade_within_a_firm_moves_no_mark(buyer, seller):
    lab = Holds()
    lab.trade("A", "X", 100, 101)
    lab.trade(buyer, seller, 1_000, 109)
    assert mark(lab) == 101


@pytest.mark.parametrize(
    ("quantity", "price", "expected"), [(10, 105, 105), (9, 110, 100), (11, 91, 91), (10, 99, 100)]
)
def test_shares_count_at_the_lower_of_price_and_mark(quantity, price, expected):
    lab = holder()
    lab.trade("X", "Y", quantity, price)
    assert mark(lab) == expected


@pytest.mark.parametrize("terms", [{}, {"instructions": int(Instruction.HIDDEN)}])
def test_the_last_trade_of_a_sweep_that_counts_sets_the_mark(terms):
    lab = holder()
    for seller, quantity, price in (("Y", 50, 101), ("Y", 50, 102), ("X", 50, 103), ("Y", 1, 104)):
        lab.order(seller, SELL, quantity, price, **terms)
    lab.order("X", BUY, 151, 104)
    assert (lab.listing.last_price, mark(lab)) == (money(104), 102)


@pytest.mark.parametrize(("seller", "expected"), [("X", 100), ("Y", 150)])
def test_an_auction_moves_the_mark_only_between_firms(seller, expected):
    lab = holder()
    lab.put(TradingState.AUCTION_CALL)
    lab.order("X", BUY, 100, 150)
    lab.order(seller, SELL, 100, 150)
    lab.put(TradingState.TRADING)
    assert (lab.listing.last_price, mark(lab)) == (money(150), expected)


def test_an_operator_sets_the_minimum():
    lab = holder()
    (event,) = lab.do(Kind.SET_MARK_RULES, money(50_000))
    assert (event.kind, event.min_value) == (EventKind.MARK_RULES_SET, money(50_000))
    lab.trade("X", "Y", 499, 105)
    assert mark(lab) == 100
    row = {"symbol": "AAPL", "last_price": money(105), "mark_price": money(100)}
    assert mark_facts(lab.machine.state)["instruments"] == [row]
    lab.do(Kind.SET_MARK_RULES, 0)
    lab.trade("X", "Y", 1, 106)
    assert (mark(lab), mark_facts(lab.machine.state)["total"]) == (106, 0)


@pytest.mark.parametrize(("value", "is_counted"), [(-1, True), (2**62 + 1, True), (1, False)])
def test_a_wrong_minimum_is_refused(value, is_counted):
    lab = Holds(is_counted=is_counted)
    (refused,) = lab.do(Kind.SET_MARK_RULES, value)
    assert refused.kind == EventKind.COMMAND_REFUSED
    assert lab.machine.state.mark_rules.min_value == money(1_000)


def test_a_bust_returns_the_mark_to_the_last_trade_that_counts():
    lab = holder()
    second = lab.trade("X", "Y", 100, 102)
    lab.trade("B", "B", 100, 108)
    third = lab.trade("X", "Y", 100, 110)
    assert mark(lab) == 110
    lab.do(Kind.BUST_TRADE, third, "")
    assert (lab.listing.last_price, mark(lab)) == (money(108), 102)
    lab.do(Kind.BUST_TRADE, second, "")
    assert mark(lab) == 100


def test_a_bust_of_the_only_trade_returns_to_the_mark_of_the_morning():
    lab = holder()
    lab.trade("B", "B", 100, 108)
    lab.next_day()
    lab.do(Kind.BUST_TRADE, lab.trade("X", "Y", 100, 110), "")
    assert (lab.listing.last_price, mark(lab)) == (money(108), 100)


def test_a_split_does_not_turn_a_last_price_into_a_mark():
    lab = holder()
    lab.trade("B", "B", 100, 108)
    lab.do(Kind.END_DAY)
    lab.do(Kind.SPLIT_SHARES, "AAPL", 2, 1)
    assert (lab.listing.last_price, mark(lab), lab.account.equity) == (money(54), 50, money(10_000))
