"""An account at a limit can close its position, and short sales use up their locate."""

from __future__ import annotations

import pytest
from holds_lab import BUY, GTC, SELL, SHORT, STOP, Holds, money

from replicated_exchange.oms.accounts.limits import AccountType, Scope
from replicated_exchange.oms.commands import WHOLE_POSITION
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import TradingState

LIMITS = {
    "GROSS_VALUE_LIMIT": {"max_gross_value": money(10_000)},
    "ORDER_COUNT_LIMIT": {"max_orders": 1},
    "VOLUME_LIMIT": {"max_volume_bps": 1_000},
}


@pytest.fixture(params=[*LIMITS, "GROSS_VALUE_LIMIT of the firm", "ORDER_COUNT_LIMIT of the firm"])
def at_a_limit(request):
    """Makes (lab, reason): A has used up a limit by trading 100 shares on a side."""

    def make(side=BUY):
        lab, (reason, *of_firm) = Holds(), request.param.split()
        lab.do(Kind.SET_SECURITIES, (("AAPL", "", 2_500, 1_000, False),))
        lab.limit(Scope.FIRM if of_firm else Scope.ACCOUNT, **LIMITS[reason])
        lab.trade(*(("A", "X") if side == BUY else ("X", "A")), 100, 100)
        assert lab.order("A", side, 1, 100) == reason
        return lab, reason

    return make


@pytest.mark.parametrize(("opening", "closing"), [(BUY, SELL), (SELL, BUY)])
def test_an_account_at_a_limit_closes_and_does_no_more(at_a_limit, opening, closing):
    lab, reason = at_a_limit(opening)
    assert lab.order("A", closing, 101, 100) == reason
    assert lab.order("A", closing, 60, 100) == ""
    assert lab.order("A", closing, 41, 100) == reason
    assert lab.order("A", closing, 40, 100) == ""
    lab.order("X", opening, 100, 100)
    assert lab.account.positions["AAPL"].quantity == 0
    assert [lab.order("A", side, 1, 100) for side in (BUY, SELL)] == [reason] * 2


def test_a_replace_cannot_turn_a_closing_order_into_one_that_opens(at_a_limit):
    lab, reason = at_a_limit()
    assert lab.order("A", SELL, 50, 1_000) == ""
    assert lab.replace(100, 2_000) == ""
    assert lab.replace(101, 100) == reason, "it is worth less than before"


def test_a_stop_closes_a_position_at_a_limit_whatever_the_price(at_a_limit):
    lab, _ = at_a_limit(SELL)
    assert lab.order("A", BUY, 100, kind=STOP, stop_price=money(110)) == ""
    lab.order("X", SELL, 100, 121)
    lab.trade("Y", "X", 100, 110)
    assert lab.fills()[1:] == [(100, 121)]


def test_a_closing_sale_at_a_limit_trades_in_an_auction(at_a_limit):
    lab, _ = at_a_limit()
    lab.put(TradingState.AUCTION_CALL)
    lab.order("A", SELL, 100)
    lab.order("X", BUY, 101, 150)
    lab.put(TradingState.TRADING)
    assert lab.fills()[1:] == [(100, 150)]


def test_the_web_closes_a_position_at_a_limit(at_a_limit):
    lab, _ = at_a_limit()
    lab.order("X", BUY, 100, 100)
    lab.do(Kind.CLOSE_POSITION, "A", 1, "C1", "AAPL", 0, 0, 0, WHOLE_POSITION, 0)
    assert lab.account.positions["AAPL"].quantity == 0


def hard_to_borrow(position=0, located=100):
    lab = Holds(AccountType.MARGIN, 1_000_000)
    lab.do(Kind.SET_SECURITIES, (("AAPL", "", 2_500, 0, True),))
    if position:
        lab.give(position)
    lab.do(Kind.LOCATE_SHARES, "A", "AAPL", located)
    return lab


def may_sell(lab, most):
    """Whether so many shares can be sold short, and no more."""
    if lab.order("A", SHORT, most + 1, 109, tif=3) != "SHARES_NOT_LOCATED":
        return False
    return most == 0 or lab.order("A", SHORT, most, 109, tif=3) == ""


@pytest.mark.parametrize("sold", [100, 30])
def test_a_purchase_does_not_give_a_locate_back(sold):
    lab = hard_to_borrow()
    lab.trade("X", "A", sold, 100, SHORT)
    lab.trade("A", "X", sold, 100)
    assert may_sell(lab, 100 - sold)


def test_a_sale_in_an_auction_uses_a_locate():
    lab = hard_to_borrow()
    lab.put(TradingState.AUCTION_CALL)
    lab.order("A", SHORT, 70, 100)
    lab.order("X", BUY, 70, 100)
    lab.put(TradingState.TRADING)
    lab.trade("A", "X", 70, 100)
    assert may_sell(lab, 30)


def test_a_short_position_of_yesterday_uses_no_locate_of_today():
    lab = hard_to_borrow()
    lab.trade("X", "A", 100, 100, SHORT)
    lab.next_day()
    assert may_sell(lab, 0)
    lab.do(Kind.LOCATE_SHARES, "A", "AAPL", 50)
    assert may_sell(lab, 50)


def test_shares_at_hand_need_no_locate():
    lab = hard_to_borrow(position=40)
    assert may_sell(lab, 140)
    lab.trade("X", "A", 60, 100, SHORT)
    assert may_sell(lab, 80)


def test_an_open_sale_holds_a_locate_until_it_ends():
    lab = hard_to_borrow()
    lab.order("A", SHORT, 80, 105, tif=GTC)
    assert may_sell(lab, 20)
    lab.do(Kind.CANCEL_ORDERS, "A", 1, "C1", "", 0)
    assert may_sell(lab, 100)


def test_a_locate_is_the_total_of_the_day():
    lab = hard_to_borrow()
    lab.trade("X", "A", 100, 100, SHORT)
    for total, left in ((100, 0), (60, 0), (130, 30)):
        lab.do(Kind.LOCATE_SHARES, "A", "AAPL", total)
        assert may_sell(lab, left)
