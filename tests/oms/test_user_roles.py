"""A user gets another role and stays the same person. API keys may expire."""

from __future__ import annotations

import pytest
from operator_lab import MILLION, Operators

from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.credentials import command_without_secrets
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.oms.events.users import UserRole as Role

DEPOSIT = (Kind.ADJUST_CASH, "LONG", MILLION)
PAGE = {"certificate": "operations"}


def of_page(name, role):
    return Kind.ADD_USER, name, "", int(role), ("hash", "", b"")


def role(name, new, account="", firm=""):
    return Kind.SET_USER_ROLE, name, int(new), account, firm


@pytest.fixture
def exchange():
    made = Operators()
    made.agree(Kind.ADD_USER, "tom", "LONG", int(Role.TRADER), ("hash", "K1", bytes(32)), "", 99)
    made.do(Kind.SET_FACTOR, TO_WEB_GATEWAYS, "tom", 1, "R", 100, "sealed", (bytes(32),))
    made.agree(*of_page("olga", Role.OPERATOR))
    return made


@pytest.mark.parametrize("is_linked", [False, True])
def test_all_credentials_stay_and_all_logins_end(exchange, is_linked):
    if is_linked:
        exchange.agree(Kind.LINK_USER, "tom", "https://id.example.com", "7")
    before = exchange.state.users.get("tom")
    assert exchange.act("ann", *role("tom", Role.VIEWER), reason="moves").has_effect
    after = before._replace(role=Role.VIEWER, generation=before.generation + 1)
    assert exchange.state.users.get("tom") == after
    row = exchange.audit()[-1]
    assert (row["action"], row["reason"]) == ("users role tom viewer", "moves")
    assert row["details"][0] == "user tom was trader of account LONG"


@pytest.mark.parametrize("rights", [(Role.TRADER, "SHORT", ""), (Role.RISK, "", "FIRM2")])
def test_keys_and_notifications_do_not_follow_to_another_account(exchange, rights):
    number = exchange.act("ann", *role("tom", *rights)).change
    assert "the API keys are revoked: K1" in exchange.shown(number)
    assert exchange.approve("bob", number).has_effect
    tom = exchange.state.users.get("tom")
    assert (tom.rights, tom.secret, tom.keys, tom.key_ends) == (rights, "sealed", (), ())
    assert (EventKind.USER_REVOKED, "", "tom", "LONG") in exchange.events
    assert ("web-SHORT" in exchange.state.sessions) == bool(tom.account)


@pytest.mark.parametrize(
    ("command", "problem"),
    [
        (role("tom", Role.OPERATOR), "would move between"),
        (role("olga", Role.TRADER), "would move between"),
        (role("olga", Role.VIEWER, "LONG"), "would move between"),
        (role("olga", Role.COMPLIANCE, "LONG"), "has no account"),
        (role("tom", Role.TRADER), "has this role already"),
        (role("tom", Role.NOBODY), "is unknown"),
        (role("tom", Role.RISK), "needs a firm"),
        (role("tom", Role.RISK, "", "NONE"), "NONE"),
        (role("tom", Role.TRADER, "NONE"), "account NONE is unknown"),
        (role("eve", Role.VIEWER), "there is no user eve"),
    ],
)
def test_a_wrong_change_does_not_wait(exchange, command, problem):
    assert problem in exchange.act("ann", *command).problem


def test_a_promoted_viewer_counts_as_the_operator_who_added_it(exchange):
    exchange.agree(*of_page("vera", Role.VIEWER))
    promotion = exchange.act("bob", *role("vera", Role.OPERATOR)).change
    assert exchange.approve("ann", promotion).has_effect
    number = exchange.act("ann", *DEPOSIT).change
    assert "ann can act both as ann and as vera" in exchange.approve("vera", number, **PAGE).problem


def test_a_viewer_of_an_earlier_release_or_with_a_colleagues_name_needs_a_password_first():
    exchange = Operators(rules=5)
    exchange.agree(*of_page("vera", Role.VIEWER))
    exchange.rules = 6
    exchange.agree(*of_page("bob", Role.VIEWER))
    for name in ("vera", "bob"):
        promotion = role(name, Role.OPERATOR)
        assert f"exchange users password {name}" in exchange.act("ann", *promotion).problem
        exchange.approve("ann", exchange.act("bob", Kind.SET_PASSWORD, name, ("new",)).change)
        exchange.agree(*promotion)


def test_proposals_by_and_for_the_old_role_are_dropped(exchange):
    exchange.act("olga", *DEPOSIT, **PAGE)
    exchange.act("ann", Kind.ADD_USER_KEY, "olga", ("K2", bytes(32)))
    number = exchange.act("ann", *role("olga", Role.VIEWER)).change
    assert not exchange.act("olga", Kind.APPROVE_CHANGE, number, False, **PAGE).has_effect
    assert exchange.approve("bob", number).has_effect
    assert exchange.waiting() == []


def test_the_end_of_a_key_is_approved_archived_and_revoked_with_it(exchange):
    command = Kind.ADD_USER_KEY, "tom", ("K2", bytes(32)), 86_400
    assert command_without_secrets(command)[3] == 86_400
    number = exchange.act("ann", *command).change
    assert exchange.shown(number)[1].startswith("the API key expires at 1970-01-02")
    exchange.approve("bob", number)
    exchange.act("ann", Kind.REVOKE_USER_KEY, "K1")
    assert exchange.state.users.get("tom").key_ends == (("K2", 86_400),)
