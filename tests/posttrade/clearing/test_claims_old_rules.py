"""Under rules 6, creditors wait for their debtors. What these rules leave open carries over."""

from __future__ import annotations

import pytest
from clearing_lab import CASH_ACCOUNT, HOUSE, MARGIN, Lab, money
from debt_lab import (
    MONDAY,
    POOR,
    RICH,
    THURSDAY,
    TUESDAY,
    WEDNESDAY,
    a_lab,
    calls,
    cash,
    close_at,
    deposit,
    fail_of,
    owed,
    settle,
    unpaid_purchase,
)

from replicated_exchange.matching.types import BUY
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.posttrade.clearing import inputs
from replicated_exchange.posttrade.clearing.house import ClearingHouse
from replicated_exchange.posttrade.clearing.ledger import CASH, Kind
from replicated_exchange.posttrade.ledger.fail_statements import commands_for


@pytest.fixture
def unpaid() -> Lab:
    return unpaid_purchase(version=6)


def test_a_mark_is_paid_as_far_as_its_debtor_pays_and_the_debt_ends_with_that(unpaid):
    lab = unpaid
    assert (cash(lab), cash(lab, Kind.CLAIM)) == ({}, {"S": 2_000, "B": -2_000})
    assert (owed(lab), calls(lab)) == ({"B": 10_000}, {"B": "DEBT"})
    assert (fail_of(lab, "B").close_out_date, fail_of(lab, "S").close_out_date) == (WEDNESDAY, 0)
    lab.open(WEDNESDAY)
    assert lab.order("B", "BOLT", BUY, 1, money(100))[0].kind == EventKind.ORDER_REJECTED
    deposit(lab, "B", 500)
    assert (cash(lab), owed(lab)) == ({"S": 500}, {"B": 9_500})
    deposit(lab, "B", 9_500)
    assert (cash(lab), owed(lab), calls(lab)) == ({"S": 2_000, "B": 8_000}, {}, {})
    settle(lab, WEDNESDAY)
    assert (cash(lab), lab.book(Kind.HELD)) == ({"S": 10_000}, {"B": 100})


def test_a_creditor_does_not_get_what_another_debtor_has_paid_in_its_place():
    lab = a_lab(version=6, H=POOR, G=(HOUSE, 1_000))
    lab.trade("S", "B", 100, "100")
    lab.trade("H", "G", 10, "100")
    lab.trade("G", "H", 10, "80")
    close_at(lab, "80")
    settle(lab, TUESDAY)
    assert (cash(lab), cash(lab, Kind.CLAIM)) == ({"G": 800}, {"S": 2_000, "B": -2_000, "H": 200})


@pytest.mark.parametrize(("waits", "false_price"), [("buyer", "80"), ("seller", "120")])
def test_an_account_that_waits_pays_no_mark_to_the_partner_of_the_one_at_fault(waits, false_price):
    lab = a_lab(version=6, W=(HOUSE, 10_000), P=(HOUSE, 12_000))
    if waits == "buyer":
        lab.trade("S", "P", 100, false_price)
        lab.trade("P", "W", 100, "100")
    else:
        lab.give("W", 100)
        lab.trade("W", "P", 100, "100")
        lab.trade("P", "B", 100, false_price)
    close_at(lab, false_price)
    settle(lab, TUESDAY)
    assert cash(lab) == {"W": 10_000, "P": 12_000}
    assert cash(lab, Kind.CLAIM) == {"W": -2_000, "P": 2_000}


@pytest.mark.parametrize(("waits", "false_price"), [("buyer", "120"), ("seller", "80")])
@pytest.mark.parametrize(("shares", "delivered"), [(51, 0), (50, 50)])
def test_an_account_with_a_gain_waits_while_the_loss_is_not_covered(
    waits, false_price, shares, delivered
):
    """B trades with W at 100.00, and loses 20.00 a share to its partner P."""
    lab = a_lab(version=6, W=(HOUSE, 10_000), P=(HOUSE, 10_000))
    seller, buyer = ("P", "W") if waits == "buyer" else ("W", "P")
    lab.give(seller, shares)
    lab.trade(seller, "B", shares, false_price if seller == "P" else "100")
    lab.trade("B", buyer, shares, false_price if buyer == "P" else "100")
    close_at(lab, false_price)
    settle(lab, TUESDAY)
    assert (lab.book(Kind.HELD).get(buyer, 0), owed(lab)) == (delivered, {"B": 20 * shares})
    deposit(lab, "B", 20 * shares)
    settle(lab, WEDNESDAY)
    assert (lab.book(Kind.HELD), cash(lab, Kind.CLAIM)) == ({buyer: shares}, {})


def test_the_money_of_a_due_trade_follows_its_shares_through_a_merger():
    lab = a_lab(version=6, W=(HOUSE, 10_000), P=POOR)
    lab.trade("S", "P", 100, "80")
    lab.trade("P", "W", 100, "100")
    lab.close()
    assert lab.action(ActionKind.MERGER, 1, 1, "BOLT")
    settle(lab, TUESDAY)
    assert (cash(lab), cash(lab, Kind.CLAIM)) == ({"W": 10_000}, {"S": -2_000, "P": 2_000})


def test_the_cash_that_a_bust_moves_waits_for_the_run_of_its_trade():
    lab = a_lab(version=6, W=(HOUSE, 10_000), P=POOR)
    lab.must(inputs.SetCycle("", MONDAY, 2))
    lab.trade("S", "P", 100, "80")
    sale = lab.trade("P", "W", 100, "100")
    lab.close()
    assert lab.action(ActionKind.EXPIRY, cash="100")
    assert lab.bust(sale)
    for date in (TUESDAY, WEDNESDAY):
        settle(lab, date)
        assert cash(lab) == {"W": 10_000}
    assert cash(lab, Kind.CLAIM) == {"S": -2_000, "P": 2_000}


def test_a_seller_pays_its_mark_from_the_proceeds_for_which_the_buyer_needs_that_mark():
    lab = a_lab(version=6, B=(CASH_ACCOUNT, 100))
    lab.give("S", 1)
    lab.trade("S", "B", 1, "100")
    close_at(lab, "110")
    settle(lab, TUESDAY)
    assert (cash(lab), lab.book(Kind.HELD), owed(lab)) == ({"S": 100}, {"B": 1}, {})


def test_an_unpaid_claim_does_not_pay_another_seller():
    lab = a_lab(version=6)
    lab.give("L", 10)
    lab.trade("S", "B", 100, "100")
    lab.trade("L", "X", 10, "140")
    close_at(lab, "140")
    settle(lab, TUESDAY)
    assert (lab.book(Kind.HELD), cash(lab)) == ({"X": 10}, {"L": 1_400})


@pytest.mark.parametrize(
    ("terms", "claim"),
    [
        ((ActionKind.EXPIRY, 0, 1, "", "150"), 5_050),
        ((ActionKind.MERGER, 1, 1, "BOLT", "20"), 2_020),
        ((ActionKind.DIVIDEND, 0, 1, "", "2"), 0),
        ((ActionKind.SPLIT, 3, 2), None),
    ],
)
@pytest.mark.parametrize("has_failed", [True, False])
def test_the_cash_of_an_action_on_undelivered_shares_is_not_settled(terms, claim, has_failed):
    lab = a_lab(version=6, B=(CASH_ACCOUNT, 10_100), L=POOR)
    lab.give("L", 2)
    lab.trade("S", "B", 101, "100")
    lab.close()
    if has_failed:
        settle(lab, TUESDAY)
    assert lab.action(*terms)
    for_the_holder = 2 * int(terms[4]) if terms[4:] else 0
    assert (cash(lab)["B"], cash(lab).get("S"), cash(lab).get("L", 0)) == (
        *(10_100, None, for_the_holder),
    )
    settle(lab, WEDNESDAY)
    assert (cash(lab)["B"] <= 10_100.01, cash(lab).get("S", 0) >= 0) == (True, True)
    if claim:
        assert (cash(lab, Kind.CLAIM), owed(lab)) == ({"B": claim, "S": -claim}, {"S": claim})


def test_a_market_claim_and_a_penalty_wait_for_the_failing_seller():
    lab = a_lab(version=6, B=(CASH_ACCOUNT, 10_000))
    lab.trade("S", "B", 100, "100")
    lab.close()
    settle(lab, TUESDAY)
    lab.must(inputs.AnnounceDividend("ACME", TUESDAY, WEDNESDAY))
    assert lab.action(ActionKind.DIVIDEND, cash="2")
    lab.open(WEDNESDAY)
    close_at(lab, "100")
    settle(lab, WEDNESDAY)
    assert (cash(lab), owed(lab)) == ({"B": 10_000}, {"S": 200})
    for name, amount in (("B", 2), ("S", -2)):
        lab.must(inputs.CollectPenalty(name, money(amount)))
        assert cash(lab) == {"B": 10_000}
    deposit(lab, "S", 202)
    assert (cash(lab), owed(lab), calls(lab)) == ({"B": 10_202}, {}, {})


def test_the_refund_of_a_bust_waits_for_a_seller_that_has_withdrawn_it():
    lab = a_lab(version=6, B=(CASH_ACCOUNT, 10_000))
    lab.give("S", 100)
    match_number = lab.trade("S", "B", 100, "100")
    close_at(lab, "80")
    settle(lab, TUESDAY)
    assert deposit(lab, "S", -10_000) == ""
    assert lab.bust(match_number)
    settle(lab, TUESDAY)
    assert (cash(lab), owed(lab), calls(lab)) == ({}, {"S": 10_000}, {"S": "DEBT"})


@pytest.mark.parametrize(("close", "paid"), [("90", 20_000), ("55", 10_000)])
def test_a_margin_account_borrows_only_within_its_margin(close, paid):
    lab = a_lab(version=6, B=(MARGIN, 10_000))
    lab.give("S", 200)
    lab.trade("S", "B", 200, "100")
    close_at(lab, close)
    settle(lab, TUESDAY)
    assert cash(lab)["S"] == pytest.approx(paid, abs=54)
    deposit(lab, "B", 5_000)
    settle(lab, TUESDAY)
    assert (cash(lab), calls(lab)) == ({"S": 20_000, "B": -5_000}, {})


def test_the_events_of_a_release_give_the_rows_that_they_gave(unpaid):
    house = ClearingHouse()
    for number, event in enumerate(unpaid.log, 1):
        house.take(number, event[:6] if event[0] == EventKind.STATEMENT_ENDED else event)
        while house.is_settling:
            house.step()
    unpaid.house = house
    assert (cash(unpaid), owed(unpaid)) == ({"S": 2_000, "B": -2_000}, {})
    assert house.take_changes().tables["progress"].saved[0][0] == 1


def test_a_sell_out_pays_the_seller_the_proceeds_and_the_buyer_owes_the_loss(unpaid):
    lab = unpaid
    assert "cannot pay for 100 ACME" in lab.apply(inputs.SellOut("B", "ACME", 101, money(75)))
    assert "needs no sell-out" in lab.apply(inputs.SellOut("S", "ACME", 1, money(75)))
    lab.must(inputs.SellOut("B", "ACME", 100, money(75)))
    assert "needs no sell-out" in lab.apply(inputs.SellOut("B", "ACME", 1, money(75)))
    lab.check()
    assert (cash(lab), owed(lab), lab.book(Kind.OPEN)) == ({"S": 7_500}, {"B": 2_500}, {})
    assert lab.as_traded("B") == {CASH: money(-2_500)}


def test_a_sell_out_needs_a_seller_that_has_the_shares():
    lab = a_lab(version=6)
    lab.give("S", 30)
    lab.trade("S", "B", 100, "100")
    lab.close()
    settle(lab, TUESDAY)
    asked = inputs.SellOut("B", "ACME", 31, money(100))
    assert "can deliver only 30" in inputs.objection_to(lab.house.state, asked, force=True)


@pytest.mark.parametrize(("ending", "free"), [("mark", 0), ("sell-out", 7_500), ("loan", 0)])
def test_a_seller_withdraws_only_what_is_paid_and_is_not_collateral(ending, free):
    lab = a_lab(version=6, settled_cash=True, B=RICH if ending == "loan" else POOR)

    def confirm() -> None:
        for command in commands_for(lab.house.state, len(lab.log)):
            lab.do(*command)

    lab.give("L" if ending == "loan" else "S", 100)
    lab.trade("S", "B", 100, "100")
    close_at(lab, "100" if ending == "loan" else "80")
    if ending == "loan":
        lab.must(inputs.Lend("L", "S", "ACME", 100))
    lab.settle(TUESDAY)
    confirm()
    if ending == "sell-out":
        lab.must(inputs.SellOut("B", "ACME", 100, money(75)))
        confirm()
    assert "cannot be withdrawn" in deposit(lab, "S", -free - 1)
    assert not free or deposit(lab, "S", -free) == ""


def test_after_the_upgrade_the_seller_delivers_and_its_claim_still_waits_for_the_debtor(unpaid):
    lab = unpaid
    lab.upgrade()
    settle(lab, WEDNESDAY)
    assert (cash(lab), owed(lab), fail_of(lab, "B").since) == ({"S": 8_000}, {"B": 10_000}, TUESDAY)
    deposit(lab, "B", 10_000)
    settle(lab, THURSDAY)
    assert (cash(lab), lab.book(Kind.HELD), calls(lab)) == ({"S": 10_000}, {"B": 100}, {})


def test_after_the_upgrade_a_called_account_gets_the_loan_for_its_fail():
    lab = a_lab(version=6, B=(MARGIN, 10_000))
    lab.give("S", 200)
    lab.trade("S", "B", 200, "100")
    close_at(lab, "55")
    assert lab.settle(TUESDAY).fails == 2
    lab.upgrade()
    assert lab.settle(WEDNESDAY).fails == 0
    assert (cash(lab), owed(lab)) == ({"S": 20_000, "B": -10_000}, {})
