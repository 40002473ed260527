"""Finds the commands of operators and risk users that have taken effect."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from replicated_exchange.exchange.lost_events.items import Found, IsLost, Item
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import (
    Command,
    CommandKind,
    FullBookAgain,
    RevokeUser,
    RevokeUserKey,
    as_tuples,
)
from replicated_exchange.oms.events import (
    ChangeEnded,
    ChangeEnding,
    ChangeProposed,
    CommandRefused,
    EventKind,
    OperatorActed,
)
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.events.tasks import TaskProgressed, TaskStage
from replicated_exchange.oms.handlers.users import no_such_key, no_such_user
from replicated_exchange.oms.operators.lost_payments import Standing


class Decision(NamedTuple):
    """A command, and the event with which it has taken effect. The log's record of a command has
    only the length of a table with several rows."""

    found: Found
    command: Command


def record_of(command: Command) -> wire.Record | None:
    """The fields of a command by name. Return None for an item's empty command, and for one that
    this program does not declare, such as the cluster's command for a role."""
    try:
        return wire.read_command(command) if command else None
    except ValueError:
        return None


def carried_out(events: Iterable[Found], is_lost: IsLost) -> list[Decision]:
    """The commands that have taken effect, at once or after an approval.

    OperatorActed only shows that a command was given. The events after it show whether it was
    refused, had to wait, or became a proposal for a second operator.
    """
    given: dict[int, Decision] = {}  # by the event of the decision
    tasks: dict[int, int] = {}  # for each command that has had to wait, its key in `given`
    proposals: dict[int, Command] = {}
    current = 0  # the key of the command that has caused the events being read, or 0
    entry_ns = 0
    for found in events:
        if found.time_ns != entry_ns:  # the events of a command end with its log entry
            entry_ns = found.time_ns
            current = 0
        match event := decode(found.event):
            case OperatorActed():
                current = found.event_seq
                given[current] = Decision(found, as_tuples(event.command))
            case TaskProgressed(number=number, stage=TaskStage.CONTINUES):
                tasks[number] = current
                current = 0
            case TaskProgressed(number=number, stage=TaskStage.STARTS):
                current = tasks.get(number, 0)
            case TaskProgressed():
                current = 0
            case CommandRefused() if current in given:
                # A user or a key that the present history lacks gives no access either. So an
                # operator's attempt to repeat its lost revocation counts, although it is refused.
                if is_lost(current) or not _revokes_unknown(given[current].command, event):
                    del given[current]
            case ChangeProposed() if current in given:
                proposals[event.number] = given.pop(current).command
            case ChangeEnded():
                if event.ending == ChangeEnding.APPROVED and event.number in proposals:
                    given[found.event_seq] = Decision(found, proposals[event.number])
    # The record of SetKycStates may lack its accounts, so its events are read instead.
    return [each for each in given.values() if each.command[0] != CommandKind.SET_KYC_STATES]


class LeftOut(NamedTuple):
    """The decision of a confirmation, and the event with which its history has started, or 0."""

    found: Found
    history: int


def left_out_in(events: Sequence[Found], is_lost: IsLost) -> dict[int, LeftOut]:
    """Each event that a confirmation has left out, with the last such decision."""
    starts = [each.event_seq for each in events if each.event[0] == EventKind.EXCHANGE_RESTORED]
    left_out: dict[int, LeftOut] = {}
    for found, command in carried_out(events, is_lost):
        if command[0] != CommandKind.BOOK_AGAIN:
            continue
        numbers = wire.read(FullBookAgain, command).left_out
        if isinstance(numbers, tuple):  # of a long list, the record has only the length
            history = max((each for each in starts if each < found.event_seq), default=0)
            left_out |= dict.fromkeys(numbers, LeftOut(found, history))
    return left_out


def unless_left_out(item: Item, left_out: Mapping[int, LeftOut]) -> Item:
    """The decision holds, unless its own history or a later one has booked the item. A released
    partition uses numbers again, so the decision must also be younger than the event."""
    if item.event_seq not in left_out or item.standing == Standing.DONE:
        return item
    found, history = left_out[item.event_seq]
    since = history if history > item.event_seq else found.event_seq
    holds = item.last_booked_seq < since and item.time_ns <= found.time_ns
    return item.with_standing(Standing.LEFT_OUT) if holds else item


def _revokes_unknown(command: Command, refusal: CommandRefused) -> bool:
    """Whether the command is a revocation that was refused because its user or key does not exist.

    CommandRefused has no code. But its sentence is a stored format (oms/refusals.py), so the
    function that has worded it gives the same value again.
    """
    match record_of(command):
        case RevokeUser(name=name):
            return refusal.problem == no_such_user(name)
        case RevokeUserKey(key_id=key_id):
            return refusal.problem == no_such_key(key_id)
    return False
