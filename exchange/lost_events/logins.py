"""Finds the lost users, API keys and passwords. The confirmation only lists them, because the
records of their commands have no secrets."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, TypeAlias

from replicated_exchange.exchange.lost_events.decisions import Decision, record_of
from replicated_exchange.exchange.lost_events.items import Found, IsLost, Item, Obstacle, Subject
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import (
    AddUser,
    AddUserKey,
    LinkUser,
    ResetFactor,
    RevokeUser,
    SetPassword,
    SetUserRole,
)
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.users import UsersReported
from replicated_exchange.oms.operators.lost_payments import Standing
from replicated_exchange.oms.operators.table import command_text
from replicated_exchange.oms.state.users import User

Grant: TypeAlias = AddUser | AddUserKey | SetPassword | LinkUser | ResetFactor | SetUserRole
"""The commands that give a user access."""
_GIVE_AGAIN: Final = "the user has lost this access: give the command again"


def grant_of(item: Item) -> Grant | None:
    """The command that has issued the login or key of an item."""
    record = record_of(item.grant)
    return record if isinstance(record, Grant) else None


def grants_in(decisions: Iterable[Decision], is_lost: IsLost) -> list[Item]:
    """The last lost command of each kind that has given a user access."""
    users: dict[str, dict[int, Item]] = {}  # by name, and by the kind of the command
    for found, command in decisions:
        record = record_of(command)
        if isinstance(record, RevokeUser) and is_lost(found.event_seq):
            users.pop(record.name, None)
        if not isinstance(record, Grant):
            continue
        items = users.setdefault(record.name, {})
        if is_lost(found.event_seq):
            item = Item.of(found, Subject.ACCESS, command_text(command), grant=command)
            items[record.kind] = item.with_standing(_GIVE_AGAIN, Obstacle.LOST_SECRET)
            continue
        for kind, item in items.items():
            # A user who is added again gets new credentials, which replace all the lost ones.
            if kind == record.kind or isinstance(record, AddUser):
                items[kind] = item.with_standing(Standing.DONE)
    return [item for items in users.values() for item in items.values()]


def reported_users(events: Iterable[Found]) -> Iterator[tuple[Found, User]]:
    """The state of a user after each of its changes. The events must have passed `matters`."""
    for found in events:
        if found.event[0] == EventKind.USERS_REPORTED:
            row = wire.read(UsersReported, found.event).users[0]
            yield found, User(*row)


def own_changes(
    lost: Iterable[Found], present: Iterable[User], others: Iterable[Item]
) -> Iterable[Item]:
    """The users who may have changed their passwords themselves. No operator can compare the
    hashes, but such a change ends all logins, which raises the user's generation. A generation from
    after the loss is higher than all lost ones, so a new password takes the user off the list."""
    generations = {user.name: user.generation for user in present}
    by_operators = {(item.time_ns, grant.name) for item in others if (grant := grant_of(item))}
    items: dict[str, Item] = {}
    for found, user in reported_users(lost):
        if not user.password:  # the user was revoked, or logs in through an identity provider
            items.pop(user.name, None)
            continue
        if user.name not in generations or user.generation <= generations[user.name]:
            continue
        generations[user.name] = user.generation
        if (found.time_ns, user.name) in by_operators:
            continue  # the list has that command already
        text = f"{user.name} has changed the password, a second factor or the address"
        remedy = f"the earlier one is valid again: run `exchange users password {user.name}`"
        items[user.name] = Item.of(found, Subject.ACCESS, text).with_standing(remedy)
    return items.values()
