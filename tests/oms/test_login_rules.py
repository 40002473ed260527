"""Each code is used once, and a provider's subject belongs to one user."""

from __future__ import annotations

import pytest
from user_lab import add, machine, refusal

from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events.users import TO_OPERATIONS_PAGES, TO_WEB_GATEWAYS
from replicated_exchange.oms.state.snapshots.snapshot import snapshot_parts
from replicated_exchange.oms.state.users import User
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.trading.restore_renumbering import renumber

FIRST, SECOND = b"1" * 32, b"2" * 32
ISSUER = "https://id.example.com"


@pytest.fixture
def exchange():
    """ann has a second factor, which the code of step 100 has confirmed."""
    made = machine()
    add(made, "ann")
    made.apply((Kind.SET_FACTOR, TO_WEB_GATEWAYS, "ann", 1, "R", 100, "sealed", (FIRST, SECOND)), 4)
    return made


def uses(exchange, step, digest=b"", generation=2, owner=TO_WEB_GATEWAYS):
    events = exchange.apply((Kind.USE_CODE, owner, "ann", generation, "R1", step, digest), 5)
    return [event[2] for event in events] == ["R1"]


def restored(exchange):
    return ExchangeStateMachine.restore(snapshot_parts(exchange.state))


def test_a_step_and_all_earlier_ones_are_used_once(exchange):
    assert [uses(exchange, step) for step in (100, 102, 102, 101)] == [False, True, False, False]
    assert [uses(restored(exchange), step) for step in (102, 103)] == [False, True]


def test_a_recovery_code_is_used_once_and_an_unknown_one_uses_no_step(exchange):
    assert [uses(exchange, 0, FIRST), uses(exchange, 0, FIRST)] == [True, False]
    assert not uses(exchange, 101, b"3" * 32)
    assert uses(restored(exchange), 0, SECOND)


def test_another_generation_or_kind_of_process_uses_no_code(exchange):
    assert not uses(exchange, 101, generation=1)
    assert not uses(exchange, 101, owner=TO_OPERATIONS_PAGES)
    assert exchange.apply((Kind.SET_FACTOR, TO_WEB_GATEWAYS, "ann", 1, "R", 0, "", ()), 5) == []


@pytest.mark.parametrize("is_rescue", [False, True])
def test_a_restore_uses_up_every_code_that_the_lost_part_may_have_used(exchange, is_rescue):
    renumber(exchange.state, 45_000, (1, 2), is_rescue=is_rescue)
    now = 1_735_689_645 // 30
    assert not uses(exchange, 0, FIRST)
    assert [uses(exchange, now + ahead) for ahead in (0, 1, 2)] == [False, False, True]


def test_a_new_password_keeps_the_factor_and_a_reset_removes_it(exchange):
    exchange.apply((Kind.SET_PASSWORD, "ann", ("new",)), 5)
    assert uses(exchange, 101, generation=3)
    exchange.apply((Kind.RESET_FACTOR, "ann"), 6)
    ann = exchange.state.users.get("ann")
    assert (ann.generation, ann.secret, ann.recovery, ann.password) == (4, "", (), "new")
    assert "no second factor" in refusal(exchange.apply((Kind.RESET_FACTOR, "ann"), 7)[0])


def test_the_list_for_operators_counts_recovery_codes_and_has_no_secret(exchange):
    [(*_, (row,))] = exchange.apply((Kind.QUERY_USERS, "", "R"), 5)
    assert (User(*row).secret, User(*row).recovery) == ("withheld$", (b"", b""))


def test_a_subject_replaces_the_password_of_one_user(exchange):
    add(exchange, "bob")
    add(exchange, "olga", "", role=3)
    for name in ("ann", "olga"):  # one person may trade and operate
        exchange.apply((Kind.LINK_USER, name, ISSUER, "7"), 5)
    assert "as ann already" in refusal(exchange.apply((Kind.LINK_USER, "bob", ISSUER, "7"), 5)[0])
    assert "printable" in refusal(exchange.apply((Kind.LINK_USER, "bob", ISSUER, "7\n"), 5)[0])
    users = restored(exchange).state.users
    assert users.with_subject(TO_WEB_GATEWAYS, ISSUER, "7") == users.get("ann")
    assert users.get("ann").password == ""
    assert users.with_subject(TO_WEB_GATEWAYS, "https://other.example.com", "7") is None

    exchange.apply((Kind.SET_PASSWORD, "ann", ("new",)), 6)
    exchange.apply((Kind.REVOKE_USER, "olga"), 6)
    for owner in (TO_WEB_GATEWAYS, TO_OPERATIONS_PAGES):
        assert exchange.state.users.with_subject(owner, ISSUER, "7") is None
