"""An account moves the shares of its orders to other accounts of its firm."""

from __future__ import annotations

from decimal import Decimal

import pytest
from settlement_lab import MARGIN, MON, TUE, Settlement, money
from support.driver import of_kind

from replicated_exchange.matching.types import BUY, Side, TimeInForce
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events.clearing import AllocationRefusal as Why


@pytest.fixture
def market():
    made = Settlement()
    for name in ("A", "M"):
        made.do(Kind.SET_CLEARING_MEMBER, name, None, None, True)
    made.open(MON)
    return made


def bought(market, *fills):
    return [market.trade("X", "M", quantity, price)[1] for quantity, price in fills]


def test_all_get_the_average_price_and_the_last_row_takes_the_rounding(market):
    orders = bought(market, (10, "10.00"), (20, "10.01"))
    claims = {"symbol": "ACME", "side": BUY, "quantity": 30, "trade_date": MON}
    answer = market.allocate("M", "J1", orders, {"A": 10, "M": 10, "B": 10}, **claims)
    assert (answer.refusal, answer.avg_price, answer.trade_date) == (0, money("10.0067"), MON)
    assert [value for _, _, value in answer.shares] == [100_0666, 100_0666, 100_0668]
    assert market.has("B") == (Decimal("899.9332"), 10)
    assert market.has("M") == (Decimal("899.9334"), 10)
    (moved,) = of_kind(market.log, "SHARES_ALLOCATED")
    assert moved.shares == (("A", 10, -100_0666), ("B", 10, -100_0668))
    market.restart()


def test_the_same_request_again_books_nothing_and_another_cannot_take_its_id_or_orders(market):
    orders = bought(market, (30, 10))
    first = market.allocate("M", "J1", orders, {"B": 30})
    market.restart()
    assert market.allocate("M", "J1", orders, {"B": 30}) == first._replace(is_repeated=True)
    assert market.allocate("M", "J1", orders, {"A": 30}).refusal == Why.DUPLICATE_ID
    assert "allocated already by J1" in market.allocate("M", "J2", orders, {"A": 30}).text
    assert market.has("B") == (700, 30)


def test_a_replace_moves_the_difference_and_a_cancel_all_of_it(market):
    orders = bought(market, (90, 10))
    market.allocate("M", "J1", orders, {"B": 90})
    assert not market.allocate("M", "J2", orders, {"B": 80, "A": 10}, replaces="J1").refusal
    assert (market.has("B"), market.has("A")) == ((200, 80), (900, 110))
    assert market.allocate("M", "J3", [], {}, replaces="J1").refusal == Why.UNKNOWN_ALLOCATION
    market.restart()
    assert not market.allocate("M", "J3", [], {}, replaces="J2").refusal
    assert (market.has("B"), market.has("M")) == ((1_000, 0), (100, 90))
    assert not market.allocate("M", "J4", orders, {"A": 90}).refusal


@pytest.mark.parametrize(
    ("shares", "claims", "why"),
    [
        ({"X": 120}, {}, Why.UNKNOWN_ACCOUNT),
        ({"NOBODY": 120}, {}, Why.UNKNOWN_ACCOUNT),
        ({"A": 60, "B": 61}, {}, Why.WRONG_QUANTITY),
        ({"A": 121, "B": -1}, {}, Why.WRONG_QUANTITY),
        ({"A": 60, "B": 60}, {"quantity": 100}, Why.WRONG_QUANTITY),
        ({"A": 60, "B": 60}, {"avg_price": money("10.01"), "tolerance": 99}, Why.WRONG_PRICE),
        ({"A": 60, "B": 60}, {"symbol": "BOLT"}, Why.MISMATCH),
        ({"A": 60, "B": 60}, {"side": Side.SELL}, Why.MISMATCH),
        ({"A": 60, "B": 60}, {"trade_date": TUE}, Why.MISMATCH),
        ({"A": 19, "B": 101}, {}, Why.NOT_COVERED),
    ],
)
def test_a_wrong_row_or_claim_books_nothing(market, shares, claims, why):
    orders = bought(market, (120, 10))
    assert market.allocate("M", "J1", orders, shares, **claims).refusal == why
    assert (market.has("A"), market.has("M")) == ((1_000, 100), (-200, 120))


def test_an_account_needs_the_permission_and_its_own_finished_order(market):
    (order,) = bought(market, (10, 10))
    own = market.trade("X", "B", 10)[1]
    assert market.allocate("B", "J1", [own], {"A": 10}).refusal == Why.NOT_PERMITTED
    assert market.allocate("A", "J1", [order], {"B": 10}).refusal == Why.UNKNOWN_ORDER
    resting = market.order("M", BUY, 10, 9, lasts=TimeInForce.GTC)
    market.order("X", Side.SELL, 5, 9)
    assert "still open" in market.allocate("M", "J1", [resting], {"B": 5}).text
    market.close()
    market.open(TUE)
    market.order("X", Side.SELL, 5, 9)
    assert market.allocate("M", "J1", [resting], {"B": 10}).refusal == Why.TOO_LATE


@pytest.mark.parametrize(
    ("command", "why"),
    [
        ((Kind.SET_STATUS, Scope.ACCOUNT, "B", "", Status.SUSPENDED), Why.NOT_COVERED),
        ((Kind.BLOCK_PAYOUTS, "M", True, ""), Why.NOT_PERMITTED),
        ((Kind.APPLY_CORPORATE_ACTION, "ACME", ActionKind.SPLIT, "", 2, 1, 0, True), Why.TOO_LATE),
    ],
)
def test_an_allocation_evades_no_status_block_or_action(market, command, why):
    orders = bought(market, (10, 10))
    market.close()
    market.do(*command)
    assert market.allocate("M", "J1", orders, {"B": 10}).refusal == why


def test_a_cash_account_neither_gives_nor_sells_shares_that_it_lacks(market):
    sale = market.trade("A", "X", 10)[0]
    assert market.allocate("A", "J1", [sale], {"B": 10}).refusal == Why.NOT_COVERED
    purchase = market.trade("X", "A", 20)[1]
    market.trade("A", "X", 100)
    assert market.allocate("A", "J1", [purchase], {"B": 20}).refusal == Why.NOT_COVERED


@pytest.mark.parametrize("is_after_the_close", [False, True])
def test_allocated_proceeds_are_unsettled_in_the_account_that_gets_them(market, is_after_the_close):
    sale = market.trade("M", "X", 30, side=Side.SELL_SHORT)[0]
    if is_after_the_close:
        market.close()
    assert not market.allocate("M", "J1", [sale], {"A": 30}).refusal
    for _ in range(2):
        assert (market.unsettled("A"), market.unsettled("M")) == (300, 0)
        market.close()
        market.open(TUE)
    market.settle(TUE)
    assert (market.has("A"), market.unsettled("A")) == ((1_300, 70), 0)


def test_after_a_bust_a_replace_gives_the_accounts_what_is_left(market):
    orders = bought(market, (10, 10), (20, 10))
    market.allocate("M", "J1", orders, {"B": 30})
    market.do(Kind.BUST_TRADE, orders[0].match_number, "")
    assert (market.has("M"), market.has("B")) == ((1_000, 0), (800, 20))
    market.restart()
    assert not market.allocate("M", "J2", orders, {"A": 5, "B": 15}, replaces="J1").refusal
    assert [market.has(name) for name in "MAB"] == [(1_000, 0), (950, 105), (850, 15)]


@pytest.mark.parametrize("is_settled", [False, True])
def test_the_refund_of_a_busted_allocation_is_unsettled_only_if_it_was_paid(market, is_settled):
    orders = bought(market, (30, 10))
    market.allocate("M", "J1", orders, {"B": 30})
    market.close()
    if is_settled:
        market.settle()
    market.do(Kind.BUST_TRADE, orders[0].match_number, "")
    assert (market.has("B"), market.unsettled("M")) == ((1_000, 0), 0)
    assert market.unsettled("B") == 300 * is_settled


@pytest.mark.parametrize(("shares", "word"), [({"A": 30}, "replaced"), ({}, "canceled")])
def test_a_copy_of_a_reversed_allocation_is_accepted_and_books_nothing(market, shares, word):
    orders = bought(market, (30, 10))
    first = market.allocate("M", "J1", orders, {"B": 30})
    market.allocate("M", "J2", orders, shares, replaces="J1")
    market.restart()
    assert market.allocate("M", "J1", orders, {"B": 30}) == first._replace(is_repeated=True)
    assert market.has("B") == (1_000, 0)
    notes = [each.note for each in of_kind(market.log, "ACCOUNT_BOOKED") if each.account == "B"]
    assert notes[-2:] == ["J1", "J1 reversed by J2"]
    assert f"J1 was {word} by J2" in market.allocate("M", "J3", [], {}, replaces="J1").text


def test_only_a_marked_sale_makes_another_account_short(market):
    market.do(Kind.SET_ACCOUNT_TYPES, (("B", MARGIN),))
    long_sale = market.trade("A", "X", 10)[0]
    assert "marked short" in market.allocate("A", "J1", [long_sale], {"B": 10}).text
    market.do(Kind.ADJUST_POSITIONS, (("M", "ACME", 5, money(50)),))
    sides = Side.SELL, Side.SELL_SHORT
    unmarked, marked = (market.trade("M", "X", 5, side=side)[0] for side in sides)
    assert "marked short" in market.allocate("M", "J1", [marked, unmarked], {"B": 10}).text
    assert not market.allocate("M", "J1", [marked], {"B": 5}).refusal
    assert market.has("B") == (1_050, -5)


def test_a_refusal_says_what_the_account_lacks(market):
    orders = bought(market, (120, 10))
    text = market.allocate("M", "J1", orders, {"B": 120}).text
    assert "B has 1,000.00 that no open order holds, and must pay 1,200.00" in text
    market.allocate("M", "J1", orders, {"B": 30, "M": 90})
    market.order("B", Side.SELL, 30, 11)
    assert "open sales hold 30: cancel" in market.allocate("M", "J2", [], {}, replaces="J1").text
