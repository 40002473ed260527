"""A cash account buys only with money that arrives in time, and a debt call does what it says."""

from __future__ import annotations

import pytest
from clearing_lab import CASH_ACCOUNT, HOUSE, MARGIN, money
from payout_lab import MONDAY, PayoutLab, refusal

from replicated_exchange import CommandFailed, Exchange, Rejected
from replicated_exchange.matching.types import BUY, TimeInForce
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.accounts.margin_call_texts import call_text
from replicated_exchange.oms.commands import CommandKind, SetClearingRules
from replicated_exchange.oms.events import AccountCalled, EventKind, RejectReason
from replicated_exchange.oms.queries.accounts import account_row
from replicated_exchange.oms.queries.margin import payout_facts
from replicated_exchange.oms.trading.margin_calls import call_facts
from replicated_exchange.oms.version import RULES
from replicated_exchange.posttrade.clearing.inputs import AnnounceDividend, SetCycle

TUESDAY, WEDNESDAY, THURSDAY, FRIDAY = range(MONDAY + 1, MONDAY + 5)


def opened(kind=CASH_ACCOUNT, cash=0, **rules):
    """A has 1,000 ACME, and S has 1,000 BOLT. Both cost 100.00. BAD pays for nothing."""
    accounts = {"A": (kind, cash), "S": (CASH_ACCOUNT, 0), "K": (CASH_ACCOUNT, 10**6)}
    lab = PayoutLab(accounts | {"BAD": (HOUSE, 0)}, dict.fromkeys(("ACME", "BOLT"), 100), **rules)
    lab.open(MONDAY)
    lab.give("A", 1_000)
    lab.give("S", 1_000, "BOLT")
    return lab


def end(lab, date, is_confirmed=True):
    """Close a day and settle its date."""
    lab.close()
    lab.settle(date)
    if is_confirmed:
        lab.confirm()


def with_dividend(payment_date=FRIDAY, **options):
    """On Tuesday, A has a dividend of 2,000.00 that the ledger has yet to confirm."""
    lab = opened(**options)
    lab.close()
    lab.must(AnnounceDividend("ACME", TUESDAY, payment_date))
    assert lab.action(ActionKind.DIVIDEND, cash="2")
    lab.open(TUESDAY)
    return lab


def power(lab):
    state = lab.machine.state
    found = payout_facts(state, state.ledger.accounts["A"])["buying_power"]
    assert account_row(state, state.accounts["A"])["available"] == found
    return found


def rejection(lab, shares, symbol="BOLT", lasts=TimeInForce.DAY):
    """Let A bid 100.00, and return its OrderRejected or None."""
    events = lab.order("A", symbol, BUY, shares, money(100), lasts)
    return next((each for each in events if each.kind == EventKind.ORDER_REJECTED), None)


@pytest.mark.parametrize("step", [PayoutLab.confirm, PayoutLab.restart, PayoutLab.check])
def test_a_dividend_pays_for_nothing_before_its_payment_date(step):
    lab = with_dividend(cash=500)
    lab.trade("S", "A", 1, "100", "BOLT")  # with a position, the compiled core checks the next ones
    step(lab)
    assert power(lab) == money(400)
    rejected = rejection(lab, 5)
    assert rejected.reason == RejectReason.BUYING_POWER
    assert "2,000.00 of the cash will not have settled in time" in str(rejected)
    assert "400.00" in rejected
    lab.trade("S", "A", 4, "100", "BOLT")
    end(lab, WEDNESDAY)
    assert (lab.machine.state.arrears.debts, lab.withdrawable("S")) == ({}, money(500))
    lab.open(FRIDAY)
    assert power(lab) == 0
    end(lab, FRIDAY)
    assert power(lab) == money(2_000)


def test_a_replace_cannot_use_the_dividend_either():
    lab = with_dividend(cash=500)
    [accepted, *_] = lab.order("A", "BOLT", BUY, 5, money(100))
    order = "BOLT", BUY, accepted.order_type, accepted.time_in_force, 6, money(100)
    events = lab.do(CommandKind.REPLACE_ORDER, "A", 999, "R", accepted.cl_ord_id, *order)
    assert [each.reason for each in events] == [RejectReason.BUYING_POWER]


def test_a_withdrawal_leaves_open_purchases_their_cash():
    lab = with_dividend(cash=500)
    assert rejection(lab, 3) is None
    assert lab.withdrawable("A") == money(200)
    assert "cannot be withdrawn" in lab.pay("A", -201)


def test_the_rule_ends_with_settled_cash():
    lab = with_dividend(cycles=(("ACME", 0, 2),))
    lab.do(*SetClearingRules(CommandKind.SET_CLEARING_RULES, settled_cash=False))
    assert power(lab) == money(2_000)
    lab.restart()
    assert rejection(lab, 20) is None


@pytest.mark.parametrize(("of_acme", "of_bolt"), [(2, 1), (1, 0), (2, 0)])
def test_proceeds_of_a_longer_cycle_pay_only_when_they_are_in_time(of_acme, of_bolt):
    lab = opened(cash=100, cycles=(("ACME", 0, of_acme), ("BOLT", 0, of_bolt)))
    lab.trade("S", "A", 1, "100", "BOLT")
    lab.trade("A", "K", 100, "100")
    for date in range(MONDAY, MONDAY + of_acme - of_bolt):
        lab.restart()
        assert power(lab) == 0
        assert "10,000.00 of the cash" in str(rejection(lab, 1))
        end(lab, date)
        lab.open(date + 1)
    assert power(lab) == money(10_000)
    lab.trade("S", "A", 100, "100", "BOLT")
    end(lab, MONDAY + of_acme)
    assert (lab.machine.state.arrears.debts, lab.withdrawable("S")) == ({}, money(10_100))


def test_a_purchase_of_the_longer_cycle_takes_the_later_money_first():
    lab = opened(cash=500, cycles=(("ACME", 0, 2),))
    lab.trade("A", "K", 100, "100")
    assert rejection(lab, 100, "ACME") is None
    assert power(lab) == money(500)
    assert rejection(lab, 6) is not None
    assert rejection(lab, 5) is None


def test_a_shorter_cycle_slows_purchases_only_while_old_trades_are_due():
    lab = opened(cycles=(("", 0, 2),))
    assert not lab.machine.state.ledger.has_cycles
    lab.trade("A", "K", 100, "100")
    end(lab, MONDAY)
    lab.open(TUESDAY)
    lab.must(SetCycle("", TUESDAY, 0))
    assert (power(lab), rejection(lab, 1).reason) == (0, RejectReason.BUYING_POWER)
    end(lab, TUESDAY)
    lab.open(WEDNESDAY)
    end(lab, WEDNESDAY)
    assert (power(lab), lab.machine.state.ledger.has_cycles) == (money(10_000), False)


@pytest.mark.parametrize("close", ["100", "80"])
def test_in_rules_6_failed_proceeds_and_unpaid_claims_cancel_the_purchases_that_needed_them(close):
    lab = opened(version=6)
    lab.trade("A", "BAD", 100, "100")
    lab.trade("A", "K", 500, close)
    lab.trade("K", "A", 500, close)
    assert rejection(lab, 100, lasts=TimeInForce.GTC) is None
    end(lab, TUESDAY)
    account = lab.machine.state.ledger.accounts["A"]
    assert (power(lab), account.held_buys, account.is_called) == (0, 0, False)
    lab.open(WEDNESDAY)
    assert rejection(lab, 1).reason == RejectReason.BUYING_POWER
    lab.pay("BAD", 10_000)
    end(lab, WEDNESDAY)
    assert power(lab) == money(10_000)


def test_the_proceeds_of_a_sale_to_a_defaulter_pay_for_purchases():
    lab = opened()
    lab.trade("A", "BAD", 100, "100")
    end(lab, TUESDAY)
    assert power(lab) == money(10_000)


def test_without_settled_cash_a_purchase_with_a_later_dividend_settles():
    lab = with_dividend(settled_cash=False)
    lab.trade("S", "A", 20, "100", "BOLT")
    end(lab, WEDNESDAY)
    assert (lab.held("A", "BOLT"), lab.machine.state.arrears.debts) == (20, {})


# --- the call of a debtor -------------------------------------------------------------------------


def text_of_call(lab):
    state = lab.machine.state
    return call_text(AccountCalled(0, "", "A", *call_facts(state, state.ledger.accounts["A"])))


@pytest.mark.parametrize(("kind", "settled_cash"), [(HOUSE, True), (HOUSE, False)])
def test_a_debtor_is_sold_out_although_a_later_dividend_would_cover_it(kind, settled_cash):
    lab = with_dividend(FRIDAY + 7, kind=kind, settled_cash=settled_cash, restrict_fails=True)
    lab.do(CommandKind.SET_MARGIN_RULES, *[None] * 5, True, 0, None)
    lab.trade("S", "A", 20, "100", "BOLT")
    end(lab, WEDNESDAY)
    assert lab.as_traded("A")[""] == 0
    assert "Deposit 2,000.00 by the opening of 2027-01-07." in text_of_call(lab)
    assert text_of_call(lab).endswith("the exchange sells positions.")
    lab.open(THURSDAY)
    lab.order("K", "BOLT", BUY, 100, money(100))
    lab.order("K", "ACME", BUY, 100, money(98))
    for _ in range(2):
        lab.now_ns += 10**9
        lab.do(CommandKind.CLOCK_TICK)
    assert lab.as_traded("A") == {"": money(2_000), "ACME": 1_000}
    assert "covers it is under way" in text_of_call(lab)
    assert "sells positions" not in text_of_call(lab)
    end(lab, FRIDAY)
    assert (lab.machine.state.ledger.accounts["A"].is_called, lab.held("S")) == (0, money(2_000))


# --- imports of short positions -------------------------------------------------------------------


@pytest.mark.parametrize(("kind", "most"), [(HOUSE, 30), (MARGIN, 24)])
def test_an_import_adds_to_a_short_position_only_what_could_be_withdrawn(kind, most):
    lab = opened(kind, 3_000)
    lab.trade("S", "K", 1, "100", "BOLT")
    assert lab.take_out("A", 1_000) == ""
    assert "add --force" in lab.take_out("A", most + 1, "BOLT")
    halves = (("A", "BOLT", -most, 0), ("A", "ACME", -1, 0))
    assert "add --force" in refusal(lab.do(CommandKind.ADJUST_POSITIONS, halves))
    assert lab.take_out("A", most, "BOLT") == ""
    assert "add --force" in lab.take_out("A", 1, "BOLT")
    assert refusal(lab.do(CommandKind.ADJUST_POSITIONS, halves, "", 0, "", True)) == ""


def test_a_new_exchange_and_rules_5_import_any_short_position():
    lab = opened(HOUSE, settled_cash=False, has_ledger=False)
    assert lab.take_out("A", 500, "BOLT") == ""
    lab.trade("S", "K", 1, "100", "BOLT")
    assert "add --force" in lab.take_out("A", 500, "BOLT")
    lab.machine.state.rules = RULES[5]
    assert lab.take_out("A", 500, "BOLT") == ""


@pytest.mark.embedded
def test_members_and_operators_see_these_rules(tmp_path):
    accounts = {name: {"type": "cash", "cash": 0} for name in ("A", "S")}
    accounts["H"] = {"type": "house", "cash": 20_000}
    shares = {"A": {"ACME": 100}, "S": {"BOLT": 100}}
    prices = dict.fromkeys(("ACME", "BOLT"), "100.00")
    start = "2027-03-01T10:00"
    with Exchange(start=start, accounts=accounts, positions=shares, instruments=prices) as exchange:
        exchange.run("clearing cycle T+2 --symbol ACME")
        trader = exchange.trader("A")
        trader.sell("ACME", 100, "100.00")
        exchange.trader("H").buy("ACME", 100, "100.00")
        assert (trader.portfolio().cash, trader.portfolio().buying_power) == (10_000, 0)
        with pytest.raises(Rejected, match="will not have settled in time"):
            trader.buy("BOLT", 1, "100.00")
        (file := tmp_path / "short.csv").write_text("account,symbol,quantity,price\nH,BOLT,-900,1")
        with pytest.raises(CommandFailed, match="add --force"):
            exchange.run(f"accounts import-positions {file}")
        assert exchange.run(f"accounts import-positions {file} --force") == {"positions": 1}
