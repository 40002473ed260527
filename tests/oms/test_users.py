"""Users of the web interfaces: who may be one, whose a key is, and that all survives a snapshot."""

from __future__ import annotations

from typing import Any

import pytest
from user_lab import DIGEST, add, machine, refusal

from replicated_exchange.oms.commands import (
    AddUserKey,
    ChangePassword,
    CommandKind,
    EndLogin,
    QueryUsers,
    RevokeUser,
    RevokeUserKey,
)
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.users import TO_OPERATIONS_PAGES, TO_WEB_GATEWAYS, UserRole
from replicated_exchange.oms.handlers.users import USERS_PER_EVENT
from replicated_exchange.oms.queries.standing import active_users
from replicated_exchange.oms.state.users import ENDED_LOGINS_MAX, KEYS_PER_USER_MAX
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.version import RULES


def test_the_first_user_of_an_account_can_trade_at_once() -> None:
    exchange = machine()
    assert add(exchange, "ann", key_id="K1") == (
        EventKind.USERS_REPORTED,
        TO_WEB_GATEWAYS,
        "",
        0,
        (("ann", "ACC1", 2, 1, "hash", (("K1", DIGEST),)),),
    )
    order = (CommandKind.ENTER_ORDER, "web-ACC1", 0, "", "first", "AAPL", 1, 2, 0, 10, 1_000_000)
    (accepted, added) = exchange.apply(order, 4)
    assert accepted[:3] == (EventKind.ORDER_ACCEPTED, "web-ACC1", "first")
    assert added[0] == EventKind.BOOK_ADDED
    add(exchange, "bob")
    assert "web-ACC1" in exchange.state.sessions
    exchange.check_invariants()


def test_who_cannot_be_a_user_is_refused_with_what_to_do() -> None:
    exchange = machine()
    assert "exchange config apply" in refusal(add(exchange, "ann", account="NOPE"))
    assert "3 an operator" in refusal(add(exchange, "ann", role=6))
    assert "compliance officer, who has no account" in refusal(add(exchange, "ann", role=5))
    assert "needs an account" in refusal(add(exchange, "ann", account=""))
    assert "has no account" in refusal(add(exchange, "ann", role=3))
    assert "1 to 64 printable" in refusal(add(exchange, "a\nn"))
    assert not exchange.state.users
    assert "web-ACC1" not in exchange.state.sessions
    add(exchange, "ann", key_id="K1")
    assert "already" in refusal(add(exchange, "ann"))
    assert "K1 exists already" in refusal(add(exchange, "bob", key_id="K1"))


def test_a_revoked_user_has_no_keys_and_may_return_as_another_generation() -> None:
    exchange = machine()
    add(exchange, "ann", key_id="K1")
    assert active_users(exchange.state, "*", "ann", "bob") == [("ann", "ACC1", 1)]
    event, revoked = exchange.apply(RevokeUser(CommandKind.REVOKE_USER, "ann"), 4)
    assert revoked == (EventKind.USER_REVOKED, "", "ann", "ACC1")
    assert active_users(exchange.state, "*", "ann") == []
    assert event[4] == (("ann", "ACC1", UserRole.NOBODY, 2, "", ()),)
    assert exchange.state.users.owner_of("K1") is None
    (event,) = exchange.apply(RevokeUser(CommandKind.REVOKE_USER, "ann"), 5)
    assert "no user ann" in refusal(event)
    (row,) = add(exchange, "ann", account="ACC2", key_id="K1")[4]
    assert row[1:4] == ("ACC2", UserRole.TRADER, 3)


def test_keys_come_and_go_up_to_a_number() -> None:
    exchange = machine()
    add(exchange, "ann")
    for number in range(KEYS_PER_USER_MAX):
        key = (f"K{number}", DIGEST)
        (event,) = exchange.apply(AddUserKey(CommandKind.ADD_USER_KEY, "ann", key), 4)
        assert event[4][0][5][-1] == key
    one_more = AddUserKey(CommandKind.ADD_USER_KEY, "ann", ("K", DIGEST))
    assert "revoke one first" in refusal(exchange.apply(one_more, 5)[0])
    (event,) = exchange.apply(RevokeUserKey(CommandKind.REVOKE_USER_KEY, "K3"), 6)
    assert "K3" not in dict(event[4][0][5])
    assert exchange.apply(one_more, 7)[0][0] == EventKind.USERS_REPORTED
    short = AddUserKey(CommandKind.ADD_USER_KEY, "ann", ("S", b"short"))
    exchange.apply(RevokeUserKey(CommandKind.REVOKE_USER_KEY, "K4"), 8)
    assert "SHA-256" in refusal(exchange.apply(short, 9)[0])


@pytest.mark.parametrize("count", [0, 1, USERS_PER_EVENT, USERS_PER_EVENT + 1])
def test_a_query_reports_every_user_once(count: int) -> None:
    exchange = machine()
    for number in range(count):
        add(exchange, f"user{number}")
    events = exchange.apply(QueryUsers(CommandKind.QUERY_USERS, "", "R1"), 4)
    names = [row[0] for event in events for row in event[4]]
    assert names == [f"user{number}" for number in range(count)]
    assert [event[3] for event in events] == [1, 0][-len(events) :] if count > 100 else [0]


def test_users_survive_a_snapshot_and_cost_nothing_without_any() -> None:
    exchange = machine()
    assert next(iter(exchange.snapshot_parts()))[9] == ()
    before = exchange.state_hash()
    add(exchange, "ann", key_id="K1")
    assert exchange.state_hash() != before
    again = ExchangeStateMachine.restore(exchange.snapshot_parts())
    assert again.state_hash() == exchange.state_hash()
    assert again.state.users.rows() == exchange.state.users.rows()
    owner = again.state.users.owner_of("K1")
    assert owner is not None
    assert owner.name == "ann"


def test_users_of_the_operations_page_have_no_account_and_no_session() -> None:
    exchange = machine()
    for name, role in (("olga", 3), ("vera", 1)):
        told = add(exchange, name, account="", role=role)
        assert told[4][0][:3] == (name, "", role)
    assert not any(session.startswith("web-") for session in exchange.state.sessions)
    exchange.check_invariants()


def reported(exchange: ExchangeStateMachine, owner: str) -> list[tuple[Any, ...]]:
    """(owner of the event, name, password, keys) of each user in the answer to a query."""
    events = exchange.apply(QueryUsers(CommandKind.QUERY_USERS, owner, "R1"), 4)
    return [(event[1], row[0], row[4], row[5]) for event in events for row in event[4]]


def test_a_hash_goes_only_to_the_kind_of_process_that_checks_it() -> None:
    exchange = machine()
    assert add(exchange, "ann", key_id="K1")[1] == TO_WEB_GATEWAYS
    assert add(exchange, "olga", account="", role=3)[1] == TO_OPERATIONS_PAGES
    assert reported(exchange, TO_WEB_GATEWAYS) == [
        (TO_WEB_GATEWAYS, "ann", "hash", (("K1", DIGEST),))
    ]
    assert reported(exchange, TO_OPERATIONS_PAGES) == [(TO_OPERATIONS_PAGES, "olga", "hash", ())]
    assert reported(exchange, "") == [("", "ann", "", (("K1", b""),)), ("", "olga", "", ())]
    assert reported(exchange, "S1") == []


def test_entries_of_rules_4_report_all_users_to_one_owner() -> None:
    exchange = machine()
    exchange.state.rules = RULES[4]
    assert add(exchange, "olga", account="", role=3)[1] == TO_WEB_GATEWAYS
    assert reported(exchange, "") == [(TO_WEB_GATEWAYS, "olga", "hash", ())]


def test_ended_logins_are_bounded_and_none_comes_back() -> None:
    exchange = machine()
    add(exchange, "ann")
    logins = [(7 * number) % 101 * 2 + 2 for number in range(101)]  # even numbers, in no order
    for count, login in enumerate(logins, 1):
        exchange.apply(EndLogin(CommandKind.END_LOGIN, TO_WEB_GATEWAYS, "ann", 1, login), 4)
        ann = exchange.state.users.get("ann")
        assert all(map(ann.has_ended, logins[:count]))
        assert len(ann.ended_logins) == min(count, ENDED_LOGINS_MAX)
        assert ann.has_ended(1) is (count >= ENDED_LOGINS_MAX)
        assert not ann.has_ended(ann.ended_logins[0] + 1)
    again = ExchangeStateMachine.restore(exchange.snapshot_parts())
    assert (again.state.users.get("ann"), again.state_hash()) == (ann, exchange.state_hash())


def test_a_new_password_starts_a_generation_and_keeps_the_keys() -> None:
    exchange = machine()
    add(exchange, "ann", key_id="K1")
    exchange.apply(EndLogin(CommandKind.END_LOGIN, TO_WEB_GATEWAYS, "ann", 1, 5), 4)
    change = ChangePassword(CommandKind.CHANGE_PASSWORD, TO_WEB_GATEWAYS, "ann", 1, "new")
    (event,) = exchange.apply(change, 5)
    assert event[4] == (("ann", "ACC1", 2, 2, "new", (("K1", DIGEST),)),)
    assert exchange.apply(change._replace(password="of a second request"), 6) == []


@pytest.mark.parametrize(
    ("owner", "name", "generation"),
    [
        (TO_WEB_GATEWAYS, "olga", 1),
        (TO_OPERATIONS_PAGES, "ann", 1),
        ("S1", "ann", 1),
        ("", "olga", 1),
        (TO_WEB_GATEWAYS, "ann", 2),
        (TO_WEB_GATEWAYS, "revoked", 2),
        (TO_WEB_GATEWAYS, "nobody", 1),
    ],
)
def test_only_the_process_of_a_current_user_changes_its_login(owner, name, generation) -> None:
    exchange = machine()
    add(exchange, "ann")
    add(exchange, "olga", account="", role=3)
    add(exchange, "revoked")
    exchange.apply(RevokeUser(CommandKind.REVOKE_USER, "revoked"), 4)
    before = exchange.state.users.rows()
    assert exchange.apply((CommandKind.END_LOGIN, owner, name, generation, 5), 5) == []
    assert exchange.apply((CommandKind.CHANGE_PASSWORD, owner, name, generation, "new"), 5) == []
    assert exchange.state.users.rows() == before
