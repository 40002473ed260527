"""Money that a debtor has not covered: claims, debts, their calls, sell-outs and loans. The real
state machine runs beside the ledger."""

from __future__ import annotations

import pytest
from clearing_lab import CASH_ACCOUNT, HOUSE, MARGIN, Lab, command_of, money, write_ledger

from replicated_exchange.matching.types import BUY
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.accounts.margin_calls import CallReason
from replicated_exchange.oms.commands import CommandKind, SetClearingRules, SetMarginRules
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.operators.table import DECLARED
from replicated_exchange.posttrade.clearing import debts, fails, inputs
from replicated_exchange.posttrade.clearing.house import ClearingHouse
from replicated_exchange.posttrade.clearing.ledger import CASH, Kind
from replicated_exchange.posttrade.ledger import debt_statements, questions
from replicated_exchange.posttrade.ledger.debt_statements import Findings
from replicated_exchange.posttrade.ledger.fail_statements import commands_for
from replicated_exchange.posttrade.store.connect import connect, read_store
from replicated_exchange.posttrade.store.database import Location

MONDAY, TUESDAY, WEDNESDAY, THURSDAY, FRIDAY = range(2027_01_04, 2027_01_09)
RICH, POOR = (HOUSE, 1_000_000), (HOUSE, 0)


def a_lab(settled_cash=False, **changes) -> Lab:
    """S sells and B buys. ACME costs 100.00."""
    accounts = {"S": POOR, "B": POOR, "L": POOR, "X": RICH, "Y": RICH} | changes
    lab = Lab(accounts, {"ACME": 100, "BOLT": 100})
    rules = {"restrict_fails": True, "settled_cash": settled_cash}
    lab.do(*SetClearingRules(CommandKind.SET_CLEARING_RULES, **rules))
    lab.open(MONDAY)
    return lab


def close_at(lab: Lab, price: str) -> None:
    """Two other accounts trade there and back, which nets to nothing."""
    for _ in range(5):
        lab.trade("X", "Y", 1_000, price)
        lab.trade("Y", "X", 1_000, price)
    lab.close()
    assert lab.house.state.price("ACME") == money(price)


def settle(lab: Lab, date: int) -> None:
    lab.settle(date)
    lab.state_debts()


def cash(lab: Lab, kind=Kind.HELD) -> dict:
    return {name: n / 10_000 for name, n in lab.book(kind, CASH).items() if name not in "XY"}


def owed(lab: Lab) -> dict:
    return {each.account: each.amount / 10_000 for each in debts.open_debts(lab.house.state)}


def calls(lab: Lab) -> dict:
    found = lab.machine.state.ledger.calls.open.items()
    return {name: CallReason(call.reason).name for name, call in found}


def deposit(lab: Lab, name: str, amount) -> str:
    events = lab.do(CommandKind.ADJUST_CASH, name, money(amount))
    lab.state_debts()
    return "".join(each.problem for each in events if each.kind == EventKind.COMMAND_REFUSED)


def fail_of(lab: Lab, name: str):
    (found,) = fails.open_fails(lab.house.state, ("ACME", name))
    return found


@pytest.fixture
def unpaid() -> Lab:
    """B has no cash for the 100 shares that it has bought at 100.00. They close at 80.00."""
    lab = a_lab(S=(CASH_ACCOUNT, 0))
    lab.give("S", 100)
    lab.trade("S", "B", 100, "100")
    close_at(lab, "80")
    settle(lab, TUESDAY)
    return lab


# --- claims ---------------------------------------------------------------------------------------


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
    lab = a_lab(H=POOR, G=(HOUSE, 1_000))
    lab.trade("S", "B", 100, "100")
    lab.trade("H", "G", 10, "100")
    lab.trade("G", "H", 10, "80")
    close_at(lab, "80")
    settle(lab, TUESDAY)
    assert (cash(lab), cash(lab, Kind.CLAIM)) == ({"G": 800}, {"S": 2_000, "B": -2_000, "H": 200})


@pytest.mark.parametrize(("waits", "false_price"), [("buyer", "80"), ("seller", "120")])
def test_an_account_that_waits_pays_no_mark_to_the_partner_of_the_one_at_fault(waits, false_price):
    lab = a_lab(W=(HOUSE, 10_000), P=(HOUSE, 12_000))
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
    lab = a_lab(W=(HOUSE, 10_000), P=(HOUSE, 10_000))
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
    lab = a_lab(W=(HOUSE, 10_000), P=POOR)
    lab.trade("S", "P", 100, "80")
    lab.trade("P", "W", 100, "100")
    lab.close()
    assert lab.action(ActionKind.MERGER, 1, 1, "BOLT")
    settle(lab, TUESDAY)
    assert (cash(lab), cash(lab, Kind.CLAIM)) == ({"W": 10_000}, {"S": -2_000, "P": 2_000})


def test_the_cash_that_a_bust_moves_waits_for_the_run_of_its_trade():
    lab = a_lab(W=(HOUSE, 10_000), P=POOR)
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
    lab = a_lab(B=(CASH_ACCOUNT, 100))
    lab.give("S", 1)
    lab.trade("S", "B", 1, "100")
    close_at(lab, "110")
    settle(lab, TUESDAY)
    assert (cash(lab), lab.book(Kind.HELD), owed(lab)) == ({"S": 100}, {"B": 1}, {})


def test_an_unpaid_claim_does_not_pay_another_seller():
    lab = a_lab()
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
    lab = a_lab(B=(CASH_ACCOUNT, 10_100), L=POOR)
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
    lab = a_lab(B=(CASH_ACCOUNT, 10_000))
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
    lab = a_lab(B=(CASH_ACCOUNT, 10_000))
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
    lab = a_lab(B=(MARGIN, 10_000))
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
    assert (cash(unpaid), calls(unpaid)) == ({"S": 2_000, "B": -2_000}, {})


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
    lab = a_lab()
    lab.give("S", 30)
    lab.trade("S", "B", 100, "100")
    lab.close()
    settle(lab, TUESDAY)
    asked = inputs.SellOut("B", "ACME", 31, money(100))
    assert "can deliver only 30" in inputs.objection_to(lab.house.state, asked, force=True)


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
        command = command_of(given, "")
        assert len([*DECLARED[command[0]].rows(lab.machine.state, command)]) == count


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


# --- with settled cash ----------------------------------------------------------------------------


@pytest.mark.parametrize(("ending", "free"), [("mark", 0), ("sell-out", 7_500), ("loan", 0)])
def test_a_seller_withdraws_only_what_is_paid_and_is_not_collateral(ending, free):
    lab = a_lab(settled_cash=True, B=RICH if ending == "loan" else POOR)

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
