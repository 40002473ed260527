"""Money that a debtor has not covered: debts, their calls, sell-outs and loans. The real
state machine runs beside the ledger."""

from __future__ import annotations

import pytest
from clearing_lab import Lab, command_of, money, write_ledger
from debt_lab import (
    FRIDAY,
    POOR,
    RICH,
    THURSDAY,
    TUESDAY,
    WEDNESDAY,
    a_lab,
    calls,
    cash,
    close_at,
    fail_of,
    owed,
    settle,
    unpaid_purchase,
)

from replicated_exchange.matching.types import BUY
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import CommandKind, SetClearingRules, SetMarginRules
from replicated_exchange.oms.operators.table import DECLARED
from replicated_exchange.posttrade.clearing import fails, inputs
from replicated_exchange.posttrade.clearing.ledger import CASH, Kind
from replicated_exchange.posttrade.ledger import debt_statements, questions
from replicated_exchange.posttrade.ledger.debt_statements import Findings
from replicated_exchange.posttrade.store.connect import connect, read_store
from replicated_exchange.posttrade.store.database import Location


@pytest.fixture
def unpaid() -> Lab:
    return unpaid_purchase()


def test_the_ledger_of_a_release_gets_the_new_tables_and_is_read_without_them(tmp_path, unpaid):
    location, lab = Location(tmp_path / "store.db"), unpaid
    log, times = lab.log, lab.times
    lab.log, lab.times = log[:3], times[:3]
    write_ledger(location, lab)
    database = connect(location, writes=True)
    database.begin()
    for name in ("called", "debtors"):
        database.execute(f"DROP TABLE clearing_{name}")
    database.commit()
    database.close()
    with read_store(location) as reader:
        assert next(questions.status(reader))["debtors"] == 0
    lab.log, lab.times = log, times
    write_ledger(location, lab)
    with read_store(location) as reader:
        _, debt = questions.debts(reader)
    assert list(debt.values()) == ["B", money(10_000), TUESDAY, WEDNESDAY]


# --- debts ----------------------------------------------------------------------------------------


def test_nothing_leaves_a_debtor_until_operators_lift_the_restriction(unpaid):
    lab = unpaid
    lab.give("B", 5, "BOLT")
    assert "B has a debt of 10,000.00" in lab.give("B", -5, "BOLT")[-1].problem
    lab.do(*SetClearingRules(CommandKind.SET_CLEARING_RULES, restrict_fails=False))
    assert (owed(lab), calls(lab)) == ({"B": 10_000}, {})


def test_a_credit_covers_a_debt(unpaid):
    unpaid.must(inputs.SetCredit("B", money(10_000)))
    unpaid.state_debts()
    assert (cash(unpaid), calls(unpaid)) == ({"S": 10_000, "B": -2_000}, {})


def test_a_buyer_that_waits_for_the_proceeds_of_its_own_delivery_has_no_debt():
    lab = a_lab()
    lab.give("S", 10)
    lab.give("X", 10, "BOLT")
    lab.trade("S", "B", 10, "100")
    lab.trade("X", "S", 10, "100", "BOLT")
    lab.close()
    settle(lab, TUESDAY)
    assert calls(lab) == {"B": "DEBT"}


@pytest.mark.parametrize("has_gap", [False, True])
def test_statements_in_parts_end_debts_and_a_ledger_with_a_gap_ends_only_its_own(
    monkeypatch, unpaid, has_gap
):
    monkeypatch.setattr(debt_statements, "DEBTS_TOGETHER", 1)
    lab, before = unpaid, debt_statements.NOTHING
    for names in ("LSX", "S", ""):
        rows = [(name, 1, WEDNESDAY, ()) for name in names]
        found = Findings(len(lab.log), (1, TUESDAY), rows, ())
        for command in debt_statements.debt_statements(found, before, has_gap=has_gap):
            lab.do(*command)
        before = found
        assert "".join(sorted(calls(lab))) == "B" * has_gap + names
    lab.do(*debt_statements.debt_statements(Findings(1, (1, 1), [("X", 1, FRIDAY, ())], ()))[0])
    assert "X" not in calls(lab), "an older statement has had an effect"


# --- sell-outs and buy-ins ------------------------------------------------------------------------


def test_a_sell_out_leaves_the_buyer_the_loss_as_its_debt(unpaid):
    lab = unpaid
    assert "cannot pay for 100 ACME" in lab.apply(inputs.SellOut("B", "ACME", 101, money(75)))
    assert "needs no sell-out" in lab.apply(inputs.SellOut("S", "ACME", 1, money(75)))
    lab.must(inputs.SellOut("B", "ACME", 100, money(75)))
    assert "needs no sell-out" in lab.apply(inputs.SellOut("B", "ACME", 1, money(75)))
    lab.check()
    assert (cash(lab), owed(lab), lab.book(Kind.OPEN)) == (
        {"S": 10_000, "B": -2_500},
        {"B": 2_500},
        {},
    )
    assert lab.as_traded("B") == {CASH: money(-2_500)}


def test_the_exchange_sells_out_a_buyer_from_its_close_out_date_on():
    lab = a_lab()
    lab.do(*SetMarginRules(CommandKind.SET_MARGIN_RULES, liquidates=1, call_deadline_s=0))
    lab.give("S", 100)
    lab.give("B", 500, "BOLT")
    lab.trade("S", "B", 100, "100")
    lab.close()
    lab.open(TUESDAY)
    for symbol in ("ACME", "BOLT"):
        lab.order("X", symbol, BUY, 500, money(100))

    def tick() -> dict:
        lab.now_ns += 2 * 10**9
        lab.do(CommandKind.CLOCK_TICK)
        return lab.as_traded("B")

    settle(lab, TUESDAY)
    assert tick()["ACME"] == 100
    lab.close()
    lab.open(WEDNESDAY)
    for symbol in ("ACME", "BOLT"):
        lab.order("X", symbol, BUY, 500, money(100))
    assert tick() == tick() == {CASH: 0, "BOLT": 500}
    lab.close()
    settle(lab, THURSDAY)
    assert (cash(lab), calls(lab), lab.book(Kind.OPEN)) == ({"S": 10_000}, {}, {})


@pytest.mark.parametrize("close_out", [inputs.BuyIn, inputs.SellOut])
def test_a_close_out_counts_the_trades_under_way(close_out):
    is_buy_in = close_out is inputs.BuyIn
    lab, name = a_lab(B=RICH if is_buy_in else POOR), "S" if is_buy_in else "B"
    lab.give("S", 0 if is_buy_in else 151)
    lab.trade("S", "B", 151, "100")
    lab.close()
    settle(lab, TUESDAY)
    lab.open(WEDNESDAY)
    lab.trade(*(("X", "S") if is_buy_in else ("B", "X")), 100, "100")
    state = lab.house.state
    assert fails.under_way(state, fail_of(lab, name)) == 100
    rest, more = (close_out(name, "ACME", quantity, money(100)) for quantity in (51, 52))
    assert inputs.objection_to(state, rest) == inputs.objection_to(state, more, force=True) == ""
    assert "of more than 51 needs" in inputs.objection_to(state, more)
    for given, count in ((rest, 0), (more, 1)):  # the second operator gets a warning
        command = wire.read_command(command_of(given, ""))
        assert len([*DECLARED[command.kind].rows(lab.machine.state, command)]) == count


# --- loans ----------------------------------------------------------------------------------------


@pytest.fixture
def lent() -> Lab:
    """S has delivered to X the 100 shares that it has borrowed from L."""
    lab = a_lab()
    lab.give("L", 100)
    lab.trade("S", "X", 100, "100")
    lab.close()
    lab.must(inputs.Lend("L", "S", "ACME", 100))
    settle(lab, TUESDAY)
    lab.open(TUESDAY)
    return lab


def test_the_proceeds_of_borrowed_shares_are_collateral_until_the_shares_are_back(lent):
    lab = lent
    assert (cash(lab), cash(lab, Kind.COLLATERAL), owed(lab)) == ({}, {"S": 10_000}, {})
    close_at(lab, "101")
    settle(lab, WEDNESDAY)
    assert (owed(lab), calls(lab)) == ({"S": 100}, {"S": "DEBT"})
    lab.open(WEDNESDAY)
    lab.trade("X", "S", 100, "90")
    close_at(lab, "90")
    settle(lab, THURSDAY)
    lab.must(inputs.Lend("S", "L", "ACME", 100))
    assert (cash(lab), lab.book(Kind.HELD), calls(lab)) == ({"S": 1_000}, {"L": 100}, {})


def test_a_lenders_sale_recalls_the_loan_and_the_borrower_is_at_fault(lent):
    lab = lent
    lab.trade("L", "Y", 60, "100")
    lab.close()
    settle(lab, WEDNESDAY)
    assert (cash(lab), cash(lab, Kind.COLLATERAL)) == ({"L": 6_000}, {"S": 4_000})
    assert (fail_of(lab, "S").lacking, cash(lab, Kind.PENALTY)) == (60, {"S": -0.6})
    buy_in = inputs.BuyIn("S", "ACME", 60, money(100))
    assert inputs.objection_to(lab.house.state, buy_in) == ""
    lab.must(buy_in)
    lab.check()
    assert (lab.book(Kind.OPEN), lab.book(Kind.LOAN)) == ({}, {"L": 40, "S": -40})
