"""Two names count as two operators only if they are two persons. The audit list shows both."""

from __future__ import annotations

import pytest
from operator_lab import MILLION, Operators

from replicated_exchange.cluster.codec import GRANT
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events.users import UserRole
from replicated_exchange.oms.operators.outcomes import answer_to, result_of

DEPOSIT = (Kind.ADJUST_CASH, "LONG", 1_000_000_0000)
PAGE = {"certificate": "operations"}


def page_user(name):
    return Kind.ADD_USER, name, "", int(UserRole.OPERATOR), ("hash", "", b"")


def role_of(exchange, name):
    return exchange.replica.grants[name].role if name in exchange.replica.grants else None


@pytest.fixture
def exchange():
    """ann has added olga and otto while one operator sufficed, and bob has added himself."""
    exchange = Operators(approvals=1)
    for operator, name in (("ann", "olga"), ("ann", "otto"), ("bob", "bob")):
        exchange.act(operator, *page_user(name))
    exchange.act("ann", Kind.SET_APPROVALS, 2)
    return exchange


@pytest.mark.parametrize(
    ("first", "second", "are_two"),
    [
        (("ann", "ann"), ("olga", "operations"), False),
        (("olga", "operations"), ("ann", "ann"), False),
        (("olga", "operations"), ("otto", "operations"), False),
        (("bob", "bob"), ("bob", "operations"), False),
        (("ann", "ann"), ("bob", "ann"), False),
        (("bob", "ann"), ("ann", "ann"), False),
        (("ann", "ann, cyd"), ("cyd", "ann, cyd"), False),
        (("ann", "ann"), ("bob", "operations"), True),
        (("olga", "operations"), ("bob", "operations"), True),
        (("olga", "operations"), ("bob", "bob"), True),
    ],
)
def test_an_approval_takes_another_person(exchange, first, second, are_two):
    exchange.act(first[0], *DEPOSIT, certificate=first[1])
    result = exchange.approve(second[0], 1, certificate=second[1])
    assert result.has_effect == are_two
    assert ("another operator must approve change 1" in result.problem) != are_two
    assert exchange.waiting() == [1] * (not are_two)


def test_an_approved_user_of_the_page_still_counts_as_the_one_who_saw_the_password(exchange):
    exchange.agree(*page_user("cyd"))
    number = exchange.act("ann", *DEPOSIT).change
    assert "ann can act both as ann and as cyd" in exchange.approve("cyd", number, **PAGE).problem
    assert exchange.audit()[-1]["added_by"] == "ann"


def test_nobody_adds_a_user_under_the_name_of_a_colleague():
    exchange = Operators()
    assert "bob must add this user" in exchange.act("ann", *page_user("bob")).problem
    assert exchange.approve("ann", exchange.act("bob", *page_user("bob")).change).has_effect


def test_the_only_operator_adds_the_second_but_not_a_third():
    exchange = Operators(operators=["ann"])
    for name, role, sessions in (
        ("fix-1", "operator", ()),
        ("bob", "operator", ("*",)),
        ("bob", "page", ()),
    ):
        assert exchange.act("ann", GRANT, name, role, sessions).outcome == "proposed"
    assert "only operator" in exchange.act("ann", GRANT, "ann", "nobody", ()).problem
    assert exchange.act("ann", GRANT, "bob", "operator", ()).outcome == "carried out"
    assert exchange.act("ann", GRANT, "cyd", "operator", ()).outcome == "proposed"
    assert [role_of(exchange, name) for name in ("bob", "cyd")] == ["operator", None]


def test_a_lost_operator_is_replaced_and_leaves_no_proposal():
    exchange = Operators()
    exchange.act("bob", *DEPOSIT)
    number = exchange.act("ann", GRANT, "bob", "nobody", ()).change
    assert "revokes bob" in exchange.act("bob", Kind.APPROVE_CHANGE, number, False).problem
    exchange.do(GRANT, "cyd", "operator", ())  # a new leader has tls.operator = "cyd"
    row = exchange.audit()[-1]
    assert (row["operator"], row["action"]) == ("", "access grant cyd operator")
    assert exchange.approve("cyd", number).has_effect
    assert (role_of(exchange, "bob"), exchange.waiting()) == ("nobody", [])


def test_two_revocations_do_not_remove_the_last_operator():
    exchange = Operators()
    exchange.act("bob", GRANT, "bob", "nobody", ())
    exchange.act("ann", GRANT, "ann", "nobody", ())
    assert exchange.approve("ann", 1).has_effect
    assert "ann is the only operator" in exchange.approve("olga", 2, **PAGE).problem


def test_the_audit_list_has_the_outcome_and_both_persons():
    exchange = Operators(operators=["ann", "bob"])
    exchange.act("ann", *DEPOSIT)
    exchange.approve("ann", 1)
    exchange.approve("bob", 1)
    exchange.act("ann", Kind.ADJUST_CASH, "LONG", -MILLION)
    exchange.do(Kind.BLOCK_PAYOUTS, "LONG", True, "")
    exchange.approve("bob", 2)
    exchange.act("bob", Kind.ADJUST_CASH, "NONE", 1)
    keys = ("operator", "outcome", "change", "proposed_by", "approved_by")
    rows = exchange.audit()[-6:]
    assert [tuple(row[key] for key in keys) for row in rows] == [
        ("ann", "proposed", 1, "ann", None),
        ("ann", "refused", 1, "ann", None),
        ("bob", "carried out", 1, "ann", "bob"),
        ("ann", "proposed", 2, "ann", None),
        ("bob", "refused", 2, "ann", "bob"),
        ("bob", "refused", None, None, None),
    ]
    assert rows[2]["details"] == ["accounts deposit LONG 1000000.00"]
    assert "no account NONE" in rows[5]["problem"]


def test_an_operator_gets_the_answer_to_the_own_command_only():
    exchange = Operators()
    commands = [
        ("bob", (Kind.ADJUST_CASH, "NONE", 1)),
        ("ann", (Kind.SET_STATUS, 1, "FIRM1", "", 3)),
        ("ann", DEPOSIT),
    ]
    events = []
    for operator, command in commands:
        exchange.act(operator, *command)
        events += exchange.events
    outcomes = [result_of(answer_to(each, name, "", events)).outcome for name, each in commands]
    assert outcomes == ["refused", "carried out", "proposed"]


@pytest.mark.parametrize("role", [UserRole.TRADER, UserRole.VIEWER])
def test_the_revocation_of_a_namesake_drops_no_proposal_of_the_operator(exchange, role):
    exchange.agree(Kind.ADD_USER, "ann", "LONG", int(role), ("hash", "", b""))
    numbers = [
        exchange.act("ann", *each).change for each in (DEPOSIT, (GRANT, "bob", "nobody", ()))
    ]
    result = exchange.act("bob", Kind.REVOKE_USER, "ann")
    assert (result.outcome, result.notes) == ("carried out", ())
    assert exchange.waiting() == numbers


def test_the_revocation_of_a_user_of_the_page_drops_what_that_user_has_proposed(exchange):
    by_certificate = exchange.act("bob", *DEPOSIT).change
    assert exchange.act("bob", *DEPOSIT, **PAGE).outcome == "proposed"
    exchange.approve("ann", exchange.act("bob", Kind.REVOKE_USER, "bob").change)
    assert exchange.waiting() == [by_certificate]
