"""The trades of an account that stays within its means settle on their day, whatever others do."""

from __future__ import annotations

from random import Random

import pytest
from clearing_lab import CASH_ACCOUNT, HOUSE, MARGIN, Lab, money
from debt_lab import (
    MONDAY,
    POOR,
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
)

from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import Liquidity
from replicated_exchange.posttrade.clearing import fails, inputs
from replicated_exchange.posttrade.clearing.ledger import Kind
from replicated_exchange.posttrade.clearing.state import COUNTERPARTY


def failing(lab: Lab) -> dict:
    return {each.account: each.quantity for each in fails.open_fails(lab.house.state)}


def test_a_circle_of_payments_settles():
    lab = a_lab(S=(CASH_ACCOUNT, 50), B=(CASH_ACCOUNT, 50))
    for name, symbol in (("S", "ACME"), ("B", "BOLT")):
        lab.give(name, 100, symbol)
        lab.trade(name, "X", 100, "99.95", symbol)
    lab.trade("X", "S", 100, "100.05", "BOLT")
    lab.trade("X", "B", 100, "100.05")
    lab.close()
    assert (lab.settle(TUESDAY).delivered, failing(lab), cash(lab)) == (200, {}, {"S": 40, "B": 40})


def test_accounts_that_switch_among_instruments_never_fail():
    symbols, chance = ["ACME", "BOLT", "CORE", "DUNE"], Random(1)
    held = {name: chance.choice(symbols) for name in "ABCDEF"}
    lab = Lab(dict.fromkeys(held, (CASH_ACCOUNT, 0)) | {"X": POOR}, dict.fromkeys(symbols, 100))
    for name, symbol in held.items():
        lab.give(name, 100, symbol)
    for date in (MONDAY, TUESDAY, WEDNESDAY, THURSDAY):
        lab.open(date)
        for name, symbol in held.items():
            held[name] = chance.choice(symbols)
            lab.trade(name, "X", 100, "100", symbol)
            lab.trade("X", name, 100, "100", held[name])
        lab.close()
        lab.settle(date + 1)
        assert {*failing(lab), *owed(lab)} == {"X"}


@pytest.mark.parametrize("kind", [CASH_ACCOUNT, HOUSE])
def test_the_fee_of_a_later_sale_does_not_fail_a_paid_purchase(kind):
    lab = a_lab(B=(kind, 10_000))
    lab.give("S", 100)
    lab.trade("S", "B", 100, "100")
    lab.close()
    lab.open(TUESDAY)
    rate = "standard", Liquidity.ADDED, False, 10_000, 0
    lab.do(CommandKind.SET_FEES, ("standard",), (rate,), (), True)
    lab.trade("B", "X", 100, "100")
    lab.close()
    settle(lab, TUESDAY)
    assert (failing(lab), owed(lab), cash(lab)["B"]) == ({}, {}, -1)


def test_a_sale_settles_before_its_purchase_after_a_change_of_the_cycle():
    lab = a_lab(B=(CASH_ACCOUNT, 10_000))
    lab.give("S", 100)
    for date, days, pair in ((MONDAY, 2, "SB"), (TUESDAY, 0, "BX")):
        lab.open(date)
        lab.must(inputs.SetCycle("", date, days))
        lab.trade(*pair, 100, "100")
        lab.close()
    assert lab.settle(TUESDAY).fails == lab.settle(WEDNESDAY).fails == 0
    assert (lab.book(Kind.HELD), lab.book(Kind.BORROWED)) == ({"X": 100}, {})


@pytest.mark.parametrize(("pair", "close", "held"), [("SB", "65", -10_000), ("BS", "135", 30_000)])
def test_a_margin_account_gets_its_loan_despite_a_call(pair, close, held):
    lab = a_lab(B=(MARGIN, 10_000), S=(CASH_ACCOUNT, 20_000))
    lab.give("S", 200)
    lab.trade(*pair, 200, "100")
    close_at(lab, close)
    settle(lab, TUESDAY)
    assert (calls(lab), failing(lab), owed(lab), cash(lab)["B"]) == ({"B": "MARGIN"}, {}, {}, held)


def test_a_seller_is_paid_while_the_shares_of_a_defaulter_secure_its_debt():
    lab = a_lab()
    lab.give("S", 100), lab.give("L", 300)
    lab.trade("L", "B", 300, "100")
    lab.trade("S", "X", 100, "100")
    close_at(lab, "95")
    settle(lab, TUESDAY)
    assert cash(lab) == {"S": 10_000, "L": 30_000, "B": -1_500}
    assert (failing(lab), owed(lab), calls(lab)) == ({"B": 300}, {"B": 30_000}, {"B": "DEBT"})
    assert lab.house.state.ledger.book(Kind.HELD, "ACME").of(COUNTERPARTY) == 300
    deposit(lab, "B", 30_000)
    assert calls(lab) == {}
    settle(lab, WEDNESDAY)
    assert lab.book(Kind.HELD) == {"B": 300, "X": 100}
    assert COUNTERPARTY not in {each.account for each in lab.house.state.ledger.balances()}


def test_a_buyer_gets_the_shares_that_a_stranger_lacks_and_sells_them():
    lab = a_lab(B=(CASH_ACCOUNT, 10_000))
    for date, pair in ((MONDAY, "SB"), (TUESDAY, "BX")):
        lab.open(date)
        lab.trade(*pair, 100, "100")
        lab.close()
        settle(lab, date + 1)
        assert (failing(lab), lab.book(Kind.HELD)) == ({"S": -100}, {pair[1]: 100})
    assert (cash(lab), cash(lab, Kind.PENALTY)) == ({"B": 10_000}, {"S": -2})
    lab.must(inputs.CollectPenalty("S", money(-2)))
    assert owed(lab) == {"S": 2}


@pytest.mark.parametrize(("pair", "close"), [("SX", "60"), ("XS", "140")])
def test_a_false_close_brings_nothing_to_an_account_that_fails(pair, close):
    lab = a_lab()
    lab.trade(*pair, 100, "100")
    close_at(lab, close)
    settle(lab, TUESDAY)
    assert (cash(lab), fail_of(lab, "S").lacking) == ({}, 100)


@pytest.mark.parametrize("has_failed", [True, False])
def test_a_takeover_of_undelivered_shares_is_the_debt_of_their_seller(has_failed):
    lab = a_lab(B=(CASH_ACCOUNT, 10_000))
    lab.trade("S", "B", 100, "100")
    lab.close()
    if has_failed:
        settle(lab, TUESDAY)
    assert lab.action(ActionKind.EXPIRY, cash="150")
    settle(lab, WEDNESDAY)
    assert (cash(lab), owed(lab), failing(lab)) == ({"B": 15_000, "S": -5_000}, {"S": 5_000}, {})


def test_a_bust_is_refunded_although_the_seller_has_withdrawn_the_money():
    lab = a_lab(B=(CASH_ACCOUNT, 10_000))
    lab.give("S", 100)
    match_number = lab.trade("S", "B", 100, "100")
    lab.close()
    settle(lab, TUESDAY)
    assert deposit(lab, "S", -10_000) == ""
    assert lab.bust(match_number)
    settle(lab, TUESDAY)
    assert (cash(lab), owed(lab), failing(lab)) == ({"B": 10_000}, {"S": 10_000}, {"S": 100})
