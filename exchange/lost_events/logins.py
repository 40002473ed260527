"""Finds the lost users, API keys and passwords. The confirmation only lists them, because the
records of their commands have no secrets. credentials.py ends those that they have replaced."""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator
from typing import Final, TypeAlias

from replicated_exchange.exchange.lost_events.decisions import Decision, record_of
from replicated_exchange.exchange.lost_events.items import IsLost, Item, Obstacle, Subject
from replicated_exchange.oms.commands import (
    AddUser,
    AddUserKey,
    LinkUser,
    ResetFactor,
    RevokeUser,
    SetPassword,
    SetUserRole,
)
from replicated_exchange.oms.operators.lost_payments import Standing
from replicated_exchange.oms.operators.table import command_text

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


def with_locks(items: Iterable[Item], locked: Container[str]) -> Iterator[Item]:
    """The `locked` users have no password. The confirmation has taken it with the command that also
    gives one, so that command has not made up for a lost password."""
    for item in items:
        grant = grant_of(item)
        is_lacking = isinstance(grant, SetPassword) and grant.name in locked
        if is_lacking and item.standing == Standing.DONE:
            yield item.with_standing(_GIVE_AGAIN, Obstacle.LOST_SECRET)
        else:
            yield item
