"""A payment with a reference is booked once, and the nodes refuse what the ledger cannot hold."""

from __future__ import annotations

import pytest
from operator_lab import DAY_NS, MILLION, Operators
from support.driver import of_kind

from replicated_exchange.oms.accounts.limits import HIGHEST_VALUE
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.state import payments
from replicated_exchange.oms.trading.payments import NOTHING_NEW, payment_facts
from replicated_exchange.posttrade.reconciliation.notes import break_text


def cash(amount, *guards, account="LONG"):
    return Kind.ADJUST_CASH, account, amount, *guards


def transfer(amount, *guards, symbol=""):
    moved = (0, symbol, amount) if symbol else (amount, "", 0)
    return Kind.TRANSFER_ASSETS, "LONG", "SHORT", *moved, "rent", *guards


def delivery(shares, *guards, account="LONG"):
    return Kind.ADJUST_POSITIONS, ((account, "AAPL", shares, 0),), *guards


def correction(amount, asset="", note="bank charge"):
    text = break_text(("bank", "LONG", asset), "", note)
    return Kind.NOTE_CLEARING, "a break", (text,), "LONG", asset, amount, "0f" * 20


def notes(exchange):
    return [each.note for each in of_kind(exchange.events, "ACCOUNT_BOOKED")]


def warnings(exchange, command):
    return payment_facts(exchange.state, int(command[0]), *command[1:])["warnings"]


@pytest.fixture
def alone():
    exchange = Operators(approvals=1)
    exchange.act("ann", *delivery(100))
    return exchange


@pytest.mark.parametrize(
    ("command", "other", "shown"),
    [
        (cash(5, "007"), cash(6, "007"), ["007"]),
        (cash(-MILLION, "007"), cash(MILLION, "007"), ["007"]),
        (delivery(5, "007"), delivery(5, "007", 0, "another file"), ["007"]),
        (transfer(5, "007"), cash(5, "007"), None),
        (transfer(100, "007", symbol="AAPL"), transfer(100, "007"), None),
    ],
)
def test_a_reference_is_booked_once_also_years_later(alone, command, other, shown):
    assert alone.act("ann", *command).has_effect
    halves = ["to SHORT, reference 007: rent", "from LONG, reference 007: rent"]
    assert notes(alone) == (shown or halves)
    last = alone.state.bookings.last_number
    alone.now_ns += 3_000 * DAY_NS
    assert alone.act("bob", *command).problem.endswith(f"as booking 4: {NOTHING_NEW}")
    assert "has other values in booking 4" in alone.act("bob", *other).problem
    assert alone.state.bookings.last_number == last
    assert "--reference '007'" in str(alone.audit()[-1])


def test_only_a_booked_reference_is_used_and_a_reversal_does_not_free_it(alone):
    assert "no account" in alone.act("ann", *cash(5, "W", account="NONE")).problem
    assert "no blank" in alone.act("ann", *cash(5, "W ")).problem
    assert alone.act("ann", *cash(5, "W")).has_effect
    assert alone.act("ann", Kind.REVERSE_BOOKING, 4, False).has_effect
    assert "which booking 5 has reversed" in alone.act("ann", *cash(5, "W")).problem


def test_the_oldest_references_are_forgotten(alone, monkeypatch):
    monkeypatch.setattr(payments, "REFERENCES_KEPT", 2)
    booked = [alone.act("ann", *cash(5, name)).has_effect for name in "ABACBA"]
    assert booked == [True, True, False, True, False, True]


def test_two_proposals_with_one_reference_book_once():
    exchange = Operators()
    changes = [exchange.act(name, *cash(5, "W")).change for name in ("ann", "ann", "bob")]
    assert changes == [1, 1, 2]
    assert "other values in change 1" in exchange.act("bob", *cash(6, "W")).problem
    assert exchange.approve("bob", 1).has_effect
    assert exchange.waiting() == []
    assert exchange.act("ann", *cash(5, "W")).problem.endswith(NOTHING_NEW)
    assert exchange.state.ledger.accounts["LONG"].cash == MILLION + 5


def test_the_second_operator_sees_the_warnings():
    exchange = Operators()
    exchange.act("ann", *cash(5))
    assert exchange.shown(1)[1:] == []
    exchange.act("ann", *cash(5))
    assert exchange.shown(2)[1:] == [
        "warning: change 1 is an equal payment, and waits for its approval"
    ]
    exchange.approve("bob", 1)
    assert exchange.shown(2)[1:] == ["warning: booking 3 is an equal payment of the last 5 days"]
    exchange.act("ann", *cash(11 * MILLION, "W"))
    assert "more than 10 times the equity of LONG" in exchange.shown(3)[1]


def test_an_equal_payment_is_a_warning_for_five_days_unless_it_is_reversed(alone):
    alone.act("ann", *cash(5, "W"))
    alone.act("ann", *transfer(7))
    assert len(warnings(alone, cash(5, ""))) == len(warnings(alone, transfer(7, ""))) == 1
    for other in (cash(5, "V"), cash(-5, ""), cash(5, "", account="SHORT"), cash(7, "")):
        assert warnings(alone, other) == []
    alone.act("ann", Kind.REVERSE_BOOKING, 6, False)
    assert warnings(alone, transfer(7, "")) == []
    alone.now_ns += 5 * DAY_NS
    alone.do(Kind.CLOCK_TICK)
    assert warnings(alone, cash(5, "")) == []


def test_a_payment_above_the_limit_needs_force(alone):
    alone.act("ann", Kind.SET_PAYMENT_LIMIT, 1_000_0000)
    assert alone.act("ann", *cash(1_000_0000)).has_effect
    large = cash(1_000_0001), cash(-1_000_0001), transfer(1_000_0001), transfer(11, symbol="AAPL")
    for command in large:
        assert "limit of 1,000.00" in alone.act("ann", *command).problem
        assert alone.act("ann", *command, "", True).has_effect


def test_one_operator_can_only_lower_the_limit():
    exchange = Operators()
    outcomes = [exchange.act("ann", Kind.SET_PAYMENT_LIMIT, n).outcome for n in (9, 8, 9, 0)]
    assert outcomes == ["carried out", "carried out", "proposed", "proposed"]


def test_the_cash_of_all_accounts_has_a_bound_also_after_an_upgrade():
    exchange, half = Operators(approvals=1, rules=5), HIGHEST_VALUE // 2
    for account in ("LONG", "SHORT"):
        assert exchange.act("ann", *cash(half, account=account)).has_effect
    exchange.rules = 6
    opening = (), (("NEW", "FIRM1", 1, 1),), (), (("NEW", 1, 5),)
    for command in (cash(5), (Kind.ADD_REFERENCE_DATA, *opening), correction(5)):
        assert "the ledger cannot hold" in exchange.act("ann", *command).problem
    assert exchange.act("ann", *cash(-5)).has_effect
    assert "the ledger cannot hold" in exchange.act("ann", Kind.REVERSE_BOOKING, 5, True).problem
    assert exchange.act("ann", Kind.REVERSE_BOOKING, 3, True).has_effect
    assert exchange.act("ann", *cash(5)).has_effect


def test_the_shares_of_all_accounts_have_a_bound(alone):
    alone.state.payments.totals["AAPL"] = HIGHEST_VALUE - 5
    assert "the ledger cannot hold" in alone.act("ann", *delivery(6, account="SHORT")).problem
    assert alone.act("ann", *delivery(5, account="SHORT")).has_effect


@pytest.mark.parametrize(("asset", "note"), [("", "bank charge"), ("AAPL", 'Gebühr "7" \\')])
def test_a_correction_has_its_note_and_can_be_reversed_and_made_again(alone, asset, note):
    def held():
        account = alone.state.ledger.accounts["LONG"]
        return account.cash, account.positions["AAPL"].quantity, account.positions["AAPL"].cost

    before = held()
    assert alone.act("ann", *correction(-7, asset, note)).has_effect
    assert notes(alone) == [note]
    assert "booked already" in alone.act("ann", *correction(-7, asset)).problem
    assert alone.act("ann", Kind.REVERSE_BOOKING, 4, False).has_effect
    assert held() == before
    assert alone.act("ann", *correction(-7, asset)).has_effect
