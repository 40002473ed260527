"""Rights: their issue, their exercise, and what other actions and busts do to them."""

from __future__ import annotations

from decimal import Decimal

import pytest
from action_lab import DIVIDEND, EXPIRY, MERGER, RIGHTS, SPIN_OFF, SPLIT, Actions, money
from firm_lab import SELL, refusal
from support.driver import of_kind

from replicated_exchange.matching.types import Side
from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import BookingReason, BustRefusal


@pytest.fixture
def exchange():
    """A has bought 100 shares at 100.00 in trade 1. Four rights buy a new share at 80.00."""
    exchange = Actions()
    exchange.buy(100)
    exchange.close()
    exchange.list("AAPLR", "4.00")
    exchange.carry_out(RIGHTS, 1, 4, "AAPLR", "80.00")
    return exchange


def exercise(exchange, quantity, account="A", symbol="AAPLR"):
    return exchange.do(CommandKind.EXERCISE_RIGHTS, account, symbol, quantity)


def test_a_right_takes_its_part_of_the_price_and_of_the_cost(exchange):
    expected = {"AAPL": (100, money("9600"), 0), "AAPLR": (100, money("400"), 0)}
    assert exchange.positions() == expected
    assert exchange.state.listings["AAPL"].previous_close == money("96")


@pytest.mark.parametrize(("quantity", "shares"), [(100, 25), (40, 10)])
def test_new_shares_cost_their_price_and_the_rights(exchange, quantity, shares):
    (done,) = of_kind(exercise(exchange, quantity), "RIGHTS_EXERCISED")
    assert (done.into, done.shares, done.paid) == ("AAPL", shares, shares * money("80"))
    assert exchange.positions()["AAPL"] == (100 + shares, (100 + shares) * money("96"), 0)
    assert exchange.positions().get("AAPLR", (0,))[0] == 100 - quantity
    assert (exchange.cash(), exchange.day_result()) == (money("10000") - done.paid, 0)


def test_rights_that_were_bought_can_be_exercised_while_they_trade(exchange):
    exchange.open()
    exchange.trade("Y1", "A1", 8, "5.00", "AAPLR")
    exercise(exchange, 8, "Y")
    assert exchange.positions("Y") == {"AAPL": (2, money("200"), 0)}


def test_a_wrong_exercise_is_refused_with_its_cause(exchange):
    exchange.open()
    exchange.order("A1", SELL, 20, "5.00", "AAPLR")
    exchange.say("withdraw 9000.00 from A")
    for fields, problem in (
        ((6,), "4 AAPLR buy 1 AAPL: 6 is no multiple of 4"),
        ((-4,), "-4 is no multiple of 4"),
        ((84,), "A has 80 AAPLR beyond its open sales, not 84"),
        ((4, "X"), "X has 0 AAPLR"),
        ((52,), "13 AAPL cost 1,040.00, and A has 1,000.00 available"),
        ((4, "NONE"), "there is no account NONE"),
        ((4, "A", "NONE"), "there is no instrument NONE"),
        ((4, "A", "AAPL"), "AAPL are no rights"),
    ):
        assert problem in refusal(exercise(exchange, *fields))
    assert of_kind(exercise(exchange, 48), "RIGHTS_EXERCISED")


@pytest.mark.parametrize(
    ("split", "rights", "shares"),
    [((2, 1), 100, 50), ((1, 5), 100, 5), ((2, 1, "", "0", "AAPLR"), 200, 25)],
)
def test_the_terms_follow_a_split(exchange, split, rights, shares):
    exchange.carry_out(SPLIT, *split)
    (done,) = of_kind(exercise(exchange, rights), "RIGHTS_EXERCISED")
    assert (done.shares, done.paid) == (shares, money("2000"))


@pytest.mark.parametrize("end", [(EXPIRY, 0, 1, "", "116.00"), (MERGER, 1, 1, "MSFT")])
def test_a_share_ends_only_after_its_rights(exchange, end):
    assert "`exchange instruments expire AAPLR`" in refusal(exchange.action(*end, force=True))
    exchange.carry_out(EXPIRY, symbol="AAPLR")
    exchange.carry_out(*end)
    assert "AAPLR has ended" in refusal(exercise(exchange, 4))


@pytest.mark.parametrize(
    ("action", "price"),
    [
        ((DIVIDEND, 0, 1, "", "0.13125"), "79.86875"),
        ((SPIN_OFF, 1, 10, "MSFT"), "70"),
        ((RIGHTS, 1, 4, "MORE", "76.00"), "76"),
    ],
)
def test_a_payout_lowers_the_subscription_price(exchange, action, price):
    exchange.list("MORE", "4.00")
    exchange.carry_out(*action)
    (done,) = of_kind(exercise(exchange, 32), "RIGHTS_EXERCISED")
    assert (done.shares, done.paid) == (8, Decimal(price) * 8 * 10_000)


@pytest.mark.parametrize(
    ("action", "problem"),
    [
        ((DIVIDEND, 0, 1, "", "81.00"), "their terms cannot follow this action"),
        ((DIVIDEND, 0, 1, "", "0.10", "AAPLR"), "apply the action to AAPL"),
        ((SPIN_OFF, 1, 1, "AAPLR", "0", "MSFT"), "AAPLR are rights to AAPL already"),
        ((MERGER, 25, 1, "AAPLR", "0", "MSFT"), "AAPLR are rights to AAPL already"),
        ((RIGHTS, 1, 4, "AAPLR", "80.00", "MSFT"), "AAPLR are rights to AAPL already"),
        ((RIGHTS, 1, 4, "HELD", "80.00", "MSFT"), "accounts hold HELD already"),
    ],
)
def test_an_action_that_would_void_or_multiply_rights_is_refused(exchange, action, problem):
    exchange.list("HELD", "4.00")
    exchange.give("Y", 10, "40.00", "HELD")
    assert problem in refusal(exchange.action(*action, force=True))


def shares_of(exchange, account):
    return {name: row[0] for name, row in exchange.positions(account).items() if row[0]}


@pytest.mark.parametrize("kind", ["margin", "house"])
@pytest.mark.parametrize("quantity", [400, 40])
def test_a_short_sale_of_rights_makes_neither_money_nor_shares(exchange, kind, quantity):
    exercise(exchange, 100)  # X, who has sold the shares, owes these
    assert shares_of(exchange, "X") == {"AAPL": -125}
    exchange.say("deposit 10000.00 to B")
    exchange.do(CommandKind.SET_ACCOUNT_TYPES, (("B", AccountType[kind.upper()]),))
    exchange.open()
    exchange.order("B1", Side.SELL_SHORT, quantity, "4.00", "AAPLR")
    exchange.order("Y1", Side.BUY, quantity, "4.00", "AAPLR")
    exercise(exchange, quantity, "Y")
    exchange.close()
    exchange.carry_out(EXPIRY, symbol="AAPLR")
    shares = quantity // 4
    assert exchange.positions("B") == {"AAPL": (-shares, -shares * money("96"), 0)}
    assert exchange.positions("Y") == {"AAPL": (shares, shares * money("96"), 0)}
    accounts = exchange.state.ledger.accounts
    assert (accounts["B"].equity, accounts["Y"].equity) == (money("10000"), 0)


@pytest.mark.parametrize(("quantity", "of_m", "of_x"), [(96, 9, 87), (12, 2, 10)])
def test_short_positions_share_an_exercise_and_pay_for_fractions(exchange, quantity, of_m, of_x):
    exchange.open()
    exchange.trade("Y1", "M1", 10, "4.00", "AAPLR")
    accounts = exchange.state.ledger.accounts
    before = {name: account.equity for name, account in accounts.items()}
    exercise(exchange, quantity)
    assert shares_of(exchange, "X") == {"AAPL": -100 - of_x // 4, "AAPLR": of_x - 100}
    assert shares_of(exchange, "M").get("AAPL", 0) == -(of_m // 4)
    assert shares_of(exchange, "M")["AAPLR"] == of_m - 10
    assert {name: account.equity for name, account in accounts.items()} == before


def test_the_issuer_honors_what_no_short_position_owes(exchange):
    exchange.give("Y", 200, "800.00", "AAPLR")
    exercise(exchange, 200, "Y")
    assert (shares_of(exchange, "X"), shares_of(exchange, "Y")) == ({"AAPL": -125}, {"AAPL": 50})


@pytest.mark.parametrize(
    ("action", "reason", "note"),
    [
        ((EXPIRY, 0, 1, "", "0", "AAPLR"), "EXPIRY", "AAPLR ended without a payment"),
        ((EXPIRY, 0, 1, "", "0", "MSFT"), "EXPIRY", "MSFT ended without a payment"),
        ((EXPIRY, 0, 1, "", "99.00", "MSFT"), "MERGER", "99.00 per share"),
        ((RIGHTS, 1, 4, "MORE", "80.00", "MSFT"), "RIGHTS_ISSUE", "1 MORE for 1 MSFT"),
    ],
)
def test_a_booking_names_what_has_happened(exchange, action, reason, note):
    exchange.list("MORE", "4.00")
    exchange.give("A", 10, "1000.00", "MSFT")
    booked = of_kind(exchange.carry_out(*action, force=True), "ACCOUNT_BOOKED")
    assert {(each.reason, each.note) for each in booked} == {(BookingReason[reason], note)}


def test_one_instrument_stands_for_one_issue(exchange):
    again = exchange.action(RIGHTS, 1, 2, "AAPLR", "84.00", force=True)
    assert "AAPLR are rights to AAPL already" in refusal(again)


@pytest.mark.parametrize("have_expired", [False, True])
def test_a_bust_takes_back_rights_that_were_not_exercised(exchange, have_expired):
    if have_expired:
        exchange.carry_out(EXPIRY, symbol="AAPLR")
    exchange.bust(1)
    assert (exchange.cash(), exchange.positions()) == (money("20000"), {})


@pytest.mark.parametrize("of_the_rights", [False, True])
def test_a_bust_is_refused_if_the_buyer_has_exercised_rights_since(exchange, of_the_rights):
    exchange.open()
    exercise(exchange, 4)
    of_rights, of_shares = exchange.buy(8, "4.00", "AAPLR"), exchange.buy(1, "96.00")
    exercise(exchange, 4)
    before = exchange.cash(), exchange.positions()
    (refused,) = exchange.try_to_bust(of_rights if of_the_rights else 1)
    assert refused.refusal == BustRefusal.RIGHTS_EXERCISED
    assert (exchange.cash(), exchange.positions()) == before
    exchange.bust(of_shares)
    assert exchange.positions()["AAPL"] == (102, 102 * money("96"), 0)
