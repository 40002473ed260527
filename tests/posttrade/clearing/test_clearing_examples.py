"""The worked examples of docs/rules/clearing.md, through the real state machine."""

from __future__ import annotations

from collections import Counter

import pytest
from clearing_lab import CASH_ACCOUNT, HOUSE, MARGIN, Lab, money

from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import Liquidity
from replicated_exchange.oms.version import RULES_VERSION
from replicated_exchange.posttrade.clearing import fails, inputs, views
from replicated_exchange.posttrade.clearing.house import ClearingHouse
from replicated_exchange.posttrade.clearing.ledger import CASH, Code, Kind, Transfer

MONDAY, TUESDAY, WEDNESDAY, THURSDAY, FRIDAY = range(2027_01_04, 2027_01_09)
RICH = HOUSE, 10_000


def a_lab(version=RULES_VERSION, **changes) -> Lab:
    accounts = dict.fromkeys(("A", "B", "C", "X", "Y"), RICH) | changes
    return Lab(
        accounts, {"ACME": 10, "BOLT": 10}, firms=dict.fromkeys("BC", "ONE"), version=version
    )


def close_at(lab: Lab, price: str) -> None:
    """Two other accounts trade enough for a mark there and back, which nets to nothing."""
    lab.trade("X", "Y", 1_000, price)
    lab.trade("Y", "X", 1_000, price)
    lab.close()


def booked(lab: Lab, code: Code, kind=Kind.HELD, asset=CASH) -> dict:
    """What the transfers with this reason have added to a book, since the last call."""
    sums: Counter = Counter()
    for each in map(Transfer._make, lab.house.take_changes().transfers):
        if (each.code, each.asset) == (code, asset):
            sign = (each.credit_kind == kind) - (each.debit_kind == kind)
            sums[each.account] += sign * each.amount
    return {name: amount for name, amount in sums.items() if amount}


def cash(lab: Lab) -> dict:
    """The change of each account's settled cash since the start."""
    held = lab.book(Kind.HELD, CASH)
    changes = {name: held.get(name, 0) - first for name, _, first in lab.funds}
    return {name: amount for name, amount in changes.items() if amount}


def amounts(**texts) -> dict:
    return {name: money(text) for name, text in texts.items()}


def open_fails(lab: Lab) -> dict:
    return {each.account: each for each in fails.open_fails(lab.house.state)}


@pytest.fixture
def chain() -> Lab:
    """A has 60 shares, and sells 100 to B, who sells them to C. The day closes at 10.05."""
    lab = a_lab()
    lab.give("A", 60)
    lab.open(MONDAY)
    lab.trade("A", "B", 100, "10.00")
    lab.trade("B", "C", 100, "10.10")
    close_at(lab, "10.05")
    return lab


def test_netting_leaves_one_obligation_for_each_account(chain):
    assert views.obligations(chain.house.state, TUESDAY) == [
        (TUESDAY, "ACME", "A", -100, money(1_000)),
        (TUESDAY, "ACME", "B", 0, money(10)),
        (TUESDAY, "ACME", "C", 100, money(-1_010)),
    ]
    assert chain.settle(MONDAY).trades == 0
    run = chain.settle(TUESDAY)
    assert (run.trades, run.netted, run.delivered, run.failed) == (4, 2, 100, 40)


def test_a_part_is_delivered_and_only_the_seller_has_a_fail(chain):
    chain.settle(TUESDAY)
    assert cash(chain) == amounts(A=-5 + 603, B=10, C=-5 - 1_005)
    assert (chain.book(Kind.HELD), chain.book(Kind.OPEN)) == ({"C": 100}, {"A": -40})
    chain.open(TUESDAY)
    close_at(chain, "10.20")
    chain.settle(WEDNESDAY)
    assert cash(chain) == amounts(A=-5 + 603 - 6, B=10, C=-1_010)


def test_a_fail_costs_a_basis_point_for_each_settlement_day(chain):
    chain.settle(TUESDAY)
    assert chain.book(Kind.PENALTY, CASH) == amounts(A="-0.0402")
    chain.settle(TUESDAY)
    assert chain.book(Kind.PENALTY, CASH) == amounts(A="-0.0402")
    chain.must(inputs.SetHolidays((THURSDAY,)))
    chain.settle(FRIDAY)
    assert chain.book(Kind.PENALTY, CASH) == amounts(A="-0.1206")
    chain.must(inputs.CollectPenalty("A", money("-0.1206")))
    chain.check()
    assert chain.book(Kind.PENALTY, CASH) == {}


def test_a_buy_in_delivers_at_once_and_the_seller_bears_the_difference(chain):
    chain.settle(TUESDAY)
    state = chain.house.state
    assert "lacks 40 ACME" in inputs.objection_to(state, inputs.BuyIn("A", "ACME", 41, money(11)))
    chain.must(inputs.BuyIn("A", "ACME", 40, money("10.50")))
    chain.check()
    assert (chain.book(Kind.HELD), open_fails(chain)) == ({"C": 100}, {})
    assert cash(chain) == amounts(A=1_000 - 420, B=10, C=-1_010)


def test_a_loan_ends_a_fail_and_changes_no_position(chain):
    chain.settle(TUESDAY)
    chain.give("X", 50)
    assert "cannot lend 51" in chain.apply(inputs.Lend("X", "A", "ACME", 51))
    chain.must(inputs.Lend("X", "A", "ACME", 40))
    chain.settle(WEDNESDAY)
    assert chain.book(Kind.HELD) == {"C": 100, "X": 10}
    assert chain.book(Kind.LOAN) == {"A": -40, "X": 40}


@pytest.mark.parametrize(
    ("case", "date"), [("short", WEDNESDAY), ("maker", FRIDAY), ("long", FRIDAY)]
)
def test_the_close_out_date(case, date):
    lab = a_lab()
    lab.must(inputs.SetMarketMaker("A", case == "maker"))
    lab.open(MONDAY)
    lab.trade("A", "B", 10, "10.00")
    lab.close()
    lab.open(TUESDAY)
    if case == "long":
        lab.trade("C", "A", 10, "10.00")
    lab.close()
    lab.settle(TUESDAY)
    assert {name: each.close_out_date for name, each in open_fails(lab).items()} == {"A": date}
    assert fails.restrictions(lab.house.state, date - 1) == []
    assert fails.restrictions(lab.house.state, date) == [("A", "ACME")]


@pytest.mark.parametrize(
    ("cycles", "holidays", "dates"),
    [
        pytest.param(
            {2024_01_01: 2, 2024_05_28: 1},
            (2024_05_27,),
            {2024_05_23: 2024_05_28, 2024_05_24: 2024_05_29, 2024_05_28: 2024_05_29},
            id="the US move to T+1",
        ),
        pytest.param(
            {2027_01_01: 2, 2027_10_11: 1},
            (),
            {2027_10_07: 2027_10_11, 2027_10_08: 2027_10_12, 2027_10_11: 2027_10_12},
            id="the EU moves to T+1",
        ),
        pytest.param(
            {},
            (2024_10_14,),
            {2024_10_11: 2024_10_15, 2024_10_14: 2024_10_15, 2024_10_15: 2024_10_16},
            id="Columbus Day has trades and no settlement",
        ),
        pytest.param(
            {2024_01_01: 0},
            (2024_11_11,),
            {2024_11_08: 2024_11_08, 2024_11_11: 2024_11_12},
            id="T+0, and Veterans Day",
        ),
    ],
)
def test_settlement_dates(cycles, holidays, dates):
    lab = a_lab()
    lab.must(inputs.SetHolidays(holidays))
    for first_date, days in cycles.items():
        lab.must(inputs.SetCycle("", first_date, days))
    for trade_date in dates:
        lab.open(trade_date)
        lab.trade("A", "B", 1, "10.00")
        lab.close()
    assert [batch.date for batch in lab.house.state.batches] == [*dates.values()]
    for date, trades in Counter(dates.values()).items():
        assert lab.settle(date).trades == trades


def test_an_instrument_may_have_its_own_cycle_and_t0_waits_for_the_close():
    lab = a_lab()
    lab.must(inputs.SetCycle("BOLT", MONDAY, 0))
    for date in (MONDAY, TUESDAY):
        lab.open(date)
        lab.trade("A", "B", 1, "10.00")
        lab.trade("A", "B", 1, "10.00", "BOLT")
        if date == MONDAY:
            lab.close()
    found = views.settlement_dates(lab.house.state, TUESDAY)
    assert [*found.values()] == [TUESDAY, MONDAY, WEDNESDAY, TUESDAY]
    assert lab.settle(TUESDAY).trades == 2


def test_in_rules_6_the_oldest_fail_is_served_first_and_then_the_first_name():
    lab = a_lab(version=6)
    for date, buyers in ((MONDAY, "Y"), (TUESDAY, "CB")):
        lab.open(date)
        for buyer in buyers:
            lab.trade("A", buyer, 10, "10.00")
        lab.close()
    lab.settle(TUESDAY)
    lab.give("A", 25)
    lab.settle(WEDNESDAY)
    assert lab.book(Kind.HELD) == {"Y": 10, "B": 10, "C": 5}


def test_in_rules_6_proceeds_pay_for_purchases_and_a_circle_needs_credit():
    lab = a_lab(A=(HOUSE, 0), B=(HOUSE, 0), version=6)
    lab.give("A", 10, "BOLT")
    lab.give("B", 10)
    lab.open(MONDAY)
    lab.trade("B", "A", 10, "10.00")
    lab.trade("A", "B", 10, "10.00", "BOLT")
    lab.close()
    assert lab.settle(TUESDAY).delivered == 0
    lab.must(inputs.SetCredit("B", money(100)))
    assert lab.settle(TUESDAY).delivered == 20
    assert (lab.book(Kind.HELD), lab.book(Kind.HELD, "BOLT")) == ({"A": 10}, {"B": 10})
    assert cash(lab) == {}


def test_a_margin_account_borrows_and_never_fails():
    lab = a_lab(A=(MARGIN, 10_000), B=(CASH_ACCOUNT, 10_000))
    lab.open(MONDAY)
    lab.trade("A", "B", 10, "10.00")
    lab.close()
    assert lab.settle(TUESDAY).fails == 0
    assert (lab.book(Kind.HELD), lab.book(Kind.BORROWED)) == ({"B": 10}, {"A": -10})


@pytest.mark.parametrize("is_settled", [False, True])
def test_a_bust_returns_shares_money_and_fees(is_settled):
    lab = a_lab()
    rate = "standard", Liquidity.REMOVED, False, 3_000, 0
    lab.do(CommandKind.SET_FEES, ("standard",), (rate,), (), True)
    lab.give("A", 100)
    lab.open(MONDAY)
    match_number = lab.trade("A", "B", 100, "10.00")
    lab.close()
    assert cash(lab) == amounts(B="-0.30")
    lab.open(TUESDAY)
    if is_settled:
        lab.settle(TUESDAY)
        assert lab.book(Kind.HELD) == {"B": 100}
    assert lab.bust(match_number)
    assert lab.book(Kind.DUE) == ({"A": 100, "B": -100} if is_settled else {})
    lab.settle(TUESDAY)
    assert (lab.book(Kind.HELD), cash(lab), lab.book(Kind.FEES, CASH)) == ({"A": 100}, {}, {})


def test_a_split_rounds_the_sum_of_held_and_due():
    lab = a_lab()
    lab.give("A", 1)
    lab.give("B", 1)
    lab.open(MONDAY)
    lab.trade("A", "B", 1, "10.00")
    lab.close()
    assert lab.action(ActionKind.SPLIT, 3, 2)
    lab.settle(TUESDAY)
    assert (lab.book(Kind.HELD), open_fails(lab)) == ({"B": 3}, {})


def test_a_fail_keeps_its_age_in_a_split_and_a_merger(chain):
    chain.settle(TUESDAY)
    assert chain.action(ActionKind.SPLIT, 2, 1)
    assert open_fails(chain)["A"][:6] == ("ACME", "A", -80, money("5.03"), 80, TUESDAY)
    assert chain.action(ActionKind.MERGER, 1, 2, "BOLT")
    chain.settle(WEDNESDAY)
    assert open_fails(chain)["A"][:6] == ("BOLT", "A", -40, money(10), 40, TUESDAY)


def test_a_dividend_follows_undelivered_shares_and_waits_for_its_payment_date(chain):
    chain.must(inputs.AnnounceDividend("ACME", TUESDAY, FRIDAY))
    assert chain.action(ActionKind.DIVIDEND, cash="0.50")
    chain.settle(TUESDAY)
    assert chain.book(Kind.DIVIDEND_OF_RECORD, CASH) == amounts(C=50)
    assert chain.book(Kind.DIVIDEND_CLAIM, CASH) == amounts(A=-20)
    chain.settle(THURSDAY)
    before = cash(chain)
    chain.settle(FRIDAY)
    assert {name: cash(chain)[name] - before[name] for name in "AC"} == amounts(A=-20, C=50)


@pytest.mark.parametrize("when", ["by day", "after the close", "after settlement"])
def test_allocated_shares_are_delivered_to_their_account(when):
    lab = a_lab()
    lab.give("A", 100)
    lab.open(MONDAY)
    lab.trade("A", "B", 100, "10.00")
    (order_id,) = (each.order_id for each in lab.fills() if each.account == "B")
    if when != "by day":
        lab.close()
    if when == "after settlement":
        lab.settle(TUESDAY)
    assert lab.allocate("B", order_id, (("B", 70), ("C", 30))) == ""
    if when == "by day":
        lab.close()
    lab.settle(TUESDAY)
    assert lab.book(Kind.HELD) == {"B": 70, "C": 30}
    assert cash(lab) == amounts(A=1_000, B=-700, C=-300)


def test_a_trade_with_one_side_is_not_booked(chain):
    house, fills = ClearingHouse(), chain.fills(999)
    events = [each for each in chain.log if tuple(each) != tuple(fills[1])[: len(each)]]
    with pytest.raises(ValueError, match="trade 1 has only one side"):
        [house.take(number, event) for number, event in enumerate(events, 1)]
    assert house.state.ledger.books(Kind.DUE) == []


@pytest.mark.parametrize(("sold", "left"), [(7, 0), (17, 1)])
@pytest.mark.parametrize("has_failed", [False, True])
def test_a_fraction_of_an_obligation_is_settled_in_cash(sold, left, has_failed):
    lab = a_lab()
    lab.open(MONDAY)
    lab.trade("A", "B", sold, "10.00")
    lab.close()
    if has_failed:
        lab.settle(TUESDAY)
    assert lab.action(ActionKind.SPLIT, 1, 10)
    held = {"B": left} if has_failed and left else {}
    assert (lab.book(Kind.HELD), lab.book(Kind.BORROWED)) == (held, {})
    run = lab.settle(WEDNESDAY)
    assert (run.delivered, run.failed) == (0 if has_failed else left, left)
    assert lab.book(Kind.OPEN, CASH) == (amounts(A=100) if left else {})


@pytest.mark.parametrize("trades", [0, 1])
def test_corrections_do_not_count_in_what_netting_saves(trades):
    lab = a_lab()
    lab.give("A", 100)
    lab.open(MONDAY)
    match_number = lab.trade("A", "B", 10, "10.00")
    lab.close()
    lab.settle(TUESDAY)
    lab.open(TUESDAY)
    assert lab.bust(match_number)
    if trades:
        lab.trade("A", "C", 10, "10.00")
    lab.close()
    run = lab.settle(WEDNESDAY)
    assert (run.trades, run.netted) == (trades, 2 * trades)


@pytest.mark.parametrize(
    ("price", "is_doubted"), [("5.02", True), ("5.025", False), ("20.10", False), ("20.11", True)]
)
def test_a_buy_in_far_from_the_mark_needs_force(chain, price, is_doubted):
    chain.settle(TUESDAY)
    state, buy_in = chain.house.state, inputs.BuyIn("A", "ACME", 1, money(price))
    assert ("--force" in inputs.objection_to(state, buy_in)) == is_doubted
    assert inputs.objection_to(state, buy_in, force=True) == ""
    of_the_buyer = inputs.BuyIn("C", "ACME", 1, money(price))
    assert "C lacks no ACME" in inputs.objection_to(state, of_the_buyer, force=True)


def test_a_loan_of_sold_shares_needs_force(chain):
    chain.give("A", 50)
    state, loan = chain.house.state, inputs.Lend("A", "B", "ACME", 11)
    assert inputs.objection_to(state, inputs.Lend("A", "B", "ACME", 10)) == ""
    assert "holds 110 ACME and must deliver 100" in inputs.objection_to(state, loan)
    assert inputs.objection_to(state, loan, force=True) == ""


def test_a_record_date_is_not_before_the_last_close_or_run(chain):
    assert "has passed" in chain.apply(inputs.AnnounceDividend("ACME", 2020_12_29, FRIDAY))
    chain.settle(WEDNESDAY)
    assert "choose 2027-01-06" in chain.apply(inputs.AnnounceDividend("ACME", TUESDAY, FRIDAY))
    chain.must(inputs.AnnounceDividend("ACME", WEDNESDAY, FRIDAY))


@pytest.mark.parametrize(("seller", "buyer", "shares"), [("X", "Y", 1), ("B", "C", 1_000)])
def test_a_run_marks_at_the_price_at_which_the_accounts_have_closed(seller, buyer, shares):
    """Neither single shares nor a trade within a firm set that price."""
    lab = a_lab()
    lab.open(MONDAY)
    lab.trade("A", "X", 100, "11")
    lab.trade(seller, buyer, shares, "6")
    lab.close()
    assert lab.house.state.price("ACME") == lab.machine.state.ledger.securities["ACME"].close
    assert lab.settle(TUESDAY)
    assert lab.house.state.price("ACME") == money(11)
