"""The values at which payouts count positions follow a favourable close by one step a date."""

from __future__ import annotations

import pytest
from holds_lab import BUY, SELL, SHORT, Holds, money

from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.commands import SetMarginRules
from replicated_exchange.oms.events import EventKind, TradingState
from replicated_exchange.oms.version import RULES

DAY_NS = 86_400 * 10**9


def values(lab) -> tuple[float, float]:
    security = lab.state.ledger.securities["AAPL"]
    return security.long_value / 10_000, security.short_value / 10_000


def next_date(lab) -> None:
    lab.close()
    lab.now_ns += DAY_NS
    lab.open()


def is_paid(lab, amount: float) -> bool:
    return lab.do(Kind.ADJUST_CASH, "A", -money(amount))[0].kind != EventKind.COMMAND_REFUSED


@pytest.mark.parametrize(("side", "false_price"), [(BUY, 790), (SHORT, 13)])
def test_a_false_close_gives_one_step_of_credit(side, false_price):
    """A has 10,000.00, and 100 shares long or short that gain 10.00 each by the step."""
    lab = Holds(AccountType.MARGIN, 10_000)
    lab.trade(*(("A", "X") if side == BUY else ("X", "A")), 100, 100, SHORT)
    lab.walk(false_price)
    next_date(lab)
    assert lab.account.equity == money(10_000 + 100 * abs(false_price - 100))
    assert lab.worth == money(11_000)
    assert not is_paid(lab, 11_000.01)


def test_the_values_fall_at_once_and_rise_by_a_step_on_each_date():
    lab, seen = Holds(), []
    for price in (150, 150, 125, 60, 60, 100):
        lab.walk(price)
        next_date(lab)
        seen.append(values(lab))
    assert seen == [(110, 150), (121, 150), (125, 135), (60, 121.5), (60, 109.35), (66, 100)]


def test_many_closes_on_one_date_give_one_step():
    lab, seen = Holds(), []
    for price in (105, 150, 150, 150):
        lab.walk(price)
        lab.next_day()
        seen.append(values(lab)[0])
    assert seen == [105, 110, 110, 110]


def test_a_purchase_at_a_false_price_costs_credit_at_once_under_rules_6():
    """A share needs 25 % of 200.00, and the 90.00 above its long value."""
    lab = Holds(AccountType.MARGIN, 14_000)
    lab.follow(RULES[6])
    lab.walk(200)
    next_date(lab)
    assert lab.order("A", BUY, 101, 200) == "BUYING_POWER"
    assert lab.order("A", BUY, 100, 200) == ""


@pytest.mark.parametrize(
    ("action", "expected"),
    [
        ((Kind.SPLIT_SHARES, "AAPL", 2, 1), (55, 100)),
        ((Kind.CONVERT_SHARES, "AAPL", "", 0, 1, money(20), True), (90, 180)),
    ],
)
def test_an_action_gives_no_credit_for_a_false_close(action, expected):
    lab = Holds(AccountType.MARGIN, 10_000)
    lab.trade("A", "X", 100, 100)
    lab.walk(200)
    lab.close()
    lab.do(*action)
    assert values(lab) == expected
    assert lab.worth == money(11_000)


@pytest.mark.parametrize(("mark", "expected"), [(50, (80, 90)), (200, (90, 95))])
def test_a_dividend_beside_a_false_mark_improves_no_value(mark, expected):
    lab = Holds()
    lab.walk(mark)
    lab.do(Kind.SET_TRADING_STATE, "AAPL", TradingState.CLOSED, "")
    lab.do(Kind.CONVERT_SHARES, "AAPL", "", 0, 1, money(10), True)
    assert values(lab) == expected


def test_a_bust_of_the_closing_trade_corrects_the_values():
    lab = Holds()
    lab.trade("X", "Y", 100, 104)
    wrong = lab.trade("X", "Y", 100, 114)
    lab.close()
    assert values(lab) == (110, 114)
    lab.do(Kind.BUST_TRADE, wrong, "")
    assert values(lab) == (104, 104)


def listed_at(price: float) -> Holds:
    """A is a margin account with 10,000.00, and the initial rate is 50 %."""
    lab = Holds(AccountType.MARGIN, 10_000)
    lab.do(*SetMarginRules(Kind.SET_MARGIN_RULES, initial_bps=5_000))
    lab.walk(price, quantity=1_000)
    lab.do(Kind.SET_MARK, "AAPL", money(price), False)
    next_date(lab)
    return lab


@pytest.mark.slow
def test_shares_that_are_bought_after_a_fall_in_small_trades_are_worth_their_price():
    lab = listed_at(24)
    lab.walk(3.64, quantity=40)
    lab.order("Y", SELL, 50_000, 3.64)
    for _ in range(3):
        lab.order("A", BUY, 270, 3.64)
    next_date(lab)
    assert (values(lab)[0], lab.account.equity) == (3.64, money(10_000))
    assert not is_paid(lab, 10_000)


@pytest.mark.slow
def test_ten_false_closes_give_ten_steps_and_half_of_them_for_payouts():
    lab = listed_at(10)
    lab.trade("A", "X", 1_400, 10)
    lab.walk(79.16)
    for dates in range(1, 11):
        next_date(lab)
        credit = lab.worth / 10_000
        assert credit == pytest.approx(14_000 * 1.1**dates - 4_000, abs=2)
        assert not is_paid(lab, 7_000 * 1.1**dates - 4_000 + 2)
    assert is_paid(lab, 18_156 - 4_000)
