"""What became of an operator command, as its events show it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from enum import StrEnum
from itertools import islice
from typing import Final, NamedTuple

from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import Command
from replicated_exchange.oms.events import (
    AccountMoved,
    BustRefusal,
    BustRefused,
    CancelPending,
    CancelReason,
    ChangeEnded,
    ChangeEnding,
    ChangeProposed,
    CommandRefused,
    Event,
    EventKind,
    ExecutionBusted,
    OpeningHeld,
    OperatorActed,
    OrderCanceled,
    OrderReduced,
    TaskProgressed,
    TradeBusted,
)
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.events.tasks import TaskStage
from replicated_exchange.oms.linked_orders import Link
from replicated_exchange.oms.trading.limit_change_effects import breach_in, move_lines
from replicated_exchange.oms.trading.payments import NOTHING_NEW

_BUSTS_NAMED: Final = 10
_TASK_PROGRESSED: Final = int(EventKind.TASK_PROGRESSED)
_BOUNDS: Final = frozenset({int(EventKind.OPERATOR_ACTED), _TASK_PROGRESSED})
"""The events that separate those of two commands."""
_LOWERINGS: Final = EventKind.ORDER_REDUCED, EventKind.ORDER_CANCELED, EventKind.CANCEL_PENDING
_VERDICTS: Final = (
    EventKind.COMMAND_REFUSED,
    EventKind.BUST_REFUSED,
    EventKind.CHANGE_PROPOSED,
    EventKind.CHANGE_ENDED,
    EventKind.OPENING_HELD,
)


class Outcome(StrEnum):
    """The word for a command in the audit list."""

    CARRIED_OUT = "carried out"
    IN_PART = "carried out in part"
    REFUSED = "refused"
    PROPOSED = "proposed"
    REJECTED = "rejected"
    WITHDRAWN = "withdrawn"
    UNDER_WAY = "under way"


class Result(NamedTuple):
    """`change` is the number of the proposal that the command made or answered, or 0. `notes` are
    sentences about side effects that the operator must know of."""

    outcome: Outcome
    problem: str
    change: int
    proposed_by: str
    notes: tuple[str, ...]

    @property
    def has_effect(self) -> bool:
        return self.outcome in (Outcome.CARRIED_OUT, Outcome.IN_PART)

    @property
    def is_repetition(self) -> bool:
        """Whether a payment was refused only because it is booked already. CommandRefused is a
        stored format without a code, so the end of its sentence stands for one."""
        return self.problem.endswith(NOTHING_NEW)


def answer_to(command: Command, operator: str, reason: str, events: list[Event]) -> list[Event]:
    """Select a command's own events from those that arrived while its sender waited. Leaves out all
    earlier events, and the verdicts on other commands."""
    start = _start_of(command, operator, reason, events)
    if start is None:
        return events  # the nodes of release 0.1 record no operator
    task = task_in(islice(events, start, None))
    starts = TaskProgressed(EventKind.TASK_PROGRESSED, "", task, TaskStage.STARTS)
    own, is_own = [events[start]], True
    for event in islice(events, start + 1, None):
        if event[0] in _BOUNDS:
            is_own = tuple(event) == starts
        if is_own or event[0] not in _VERDICTS:
            own.append(event)
    return own


def _start_of(command: Command, operator: str, reason: str, events: list[Event]) -> int | None:
    starts = [at for at, event in enumerate(events) if event[0] == EventKind.OPERATOR_ACTED]
    own = [at for at in starts if _records(events[at], command, operator, reason)]
    return own[-1] if own else None


def task_in(events: Iterable[Event]) -> int:
    """The number of the task that a command has become, or 0. `events` start with its own."""
    for place, event in enumerate(events):
        if event[0] == _TASK_PROGRESSED:
            progress = wire.read(TaskProgressed, event)
            return progress.number if progress.stage == TaskStage.CONTINUES else 0
        if place and event[0] == EventKind.OPERATOR_ACTED:
            break
    return 0


class TaskWatch:
    """Follows the commands of one sender, one after the other, to the end of their work."""

    def __init__(self, commands: Iterable[Command], operator: str, reason: str) -> None:
        self._commands, self._author = iter(commands), (operator, reason)
        self._task = self._read = 0

    def is_under_way(self, events: list[Event]) -> bool:
        """Take all events since the current command was submitted, the first time with those of its
        own log entry. After the answer False, the next command is the current one."""
        if not self._task:
            start = _start_of(next(self._commands), *self._author, events)
            self._task = 0 if start is None else task_in(islice(events, start, None))
            self._read = 0
        ended = TaskProgressed(EventKind.TASK_PROGRESSED, "", self._task, TaskStage.ENDED)
        if any(tuple(each) == ended for each in events[self._read :] if each[0] == ended.kind):
            self._task = 0
        self._read = len(events)
        return self._task > 0


def _records(event: Event, command: Command, operator: str, reason: str) -> bool:
    """Whether an OperatorActed is the record of this command."""
    acted = wire.read(OperatorActed, event)
    is_of_author = (acted.operator, acted.reason) == (operator, reason)
    return is_of_author and wire.is_summary_of(acted.command, command)


def result_of(events: Iterable[Event]) -> Result:
    """Read the events of one operator command. The state keeps the result of a task, so its
    sentences may change only together with a switch in oms/version.py."""
    outcome, problem, change, proposed_by = Outcome.CARRIED_OUT, "", 0, ""
    notes: list[str] = []
    not_busted: list[BustRefused] = []
    busted: list[int] = []
    events = list(events)
    for event in events:
        match event[0]:
            case EventKind.COMMAND_REFUSED:
                outcome, problem = Outcome.REFUSED, wire.read(CommandRefused, event).problem
            case EventKind.CHANGE_PROPOSED:
                proposed = wire.read(ChangeProposed, event)
                outcome, change, proposed_by = Outcome.PROPOSED, proposed.number, proposed.operator
            case EventKind.CHANGE_ENDED:
                ended = wire.read(ChangeEnded, event)
                if ended.ending == ChangeEnding.OVERTAKEN:
                    notes.append(_overtaken_text(ended))
                    continue
                change, proposed_by = ended.number, ended.proposed_by
                if ended.ending in (ChangeEnding.REJECTED, ChangeEnding.WITHDRAWN):
                    outcome = Outcome[ChangeEnding(ended.ending).name]
            case EventKind.OPENING_HELD:
                held = wire.read(OpeningHeld, event)
                notes.append(held_text(held.symbol, held.number))
            case EventKind.BUST_REFUSED:
                not_busted.append(wire.read(BustRefused, event))
            case EventKind.TRADE_BUSTED:
                busted.append(wire.read(TradeBusted, event).match_number)
    if not_busted:
        outcome = Outcome.IN_PART if busted else Outcome.REFUSED
        problem = _not_busted_text(not_busted)
    if outcome == Outcome.CARRIED_OUT:
        notes[:0] = _consequences(events, is_approval=change > 0)
    if busted:
        notes += _busted_text(busted), *_exits_texts(events)
    return Result(outcome, problem, change, proposed_by, tuple(notes))


def _consequences(events: Sequence[Event], *, is_approval: bool) -> Iterator[str]:
    """Sentences about the statuses that a command has caused. Without an approval, the verb of a
    move prints them as its result."""
    for place, event in enumerate(events):
        if place and event[0] == EventKind.OPERATOR_ACTED:
            return  # the next command of the same log entry
        if event[0] == EventKind.ACCOUNT_MOVED:
            yield from move_lines(wire.read(AccountMoved, event)) if is_approval else ()
            return
        if event[0] == EventKind.LIMITS_SET:
            if breach := breach_in(events[place:]):
                canceled = f"; open orders canceled: {breach.orders:,}" if breach.orders else ""
                yield breach.describe() + canceled
            return


def held_text(symbol: str, number: int) -> str:
    """Explain why an instrument does not open."""
    return (
        f"{symbol} does not open while its corporate action waits: approve or reject change "
        f"{number}, then type `exchange market resume {symbol}`"
    )


def _overtaken_text(ended: ChangeEnded) -> str:
    return (
        f"change {ended.number} of {ended.proposed_by} no longer waits, because this command has "
        "overtaken it"
    )


def _busted_text(numbers: list[int]) -> str:
    more = f" and {len(numbers) - _BUSTS_NAMED:,} more" if len(numbers) > _BUSTS_NAMED else ""
    return f"busted: {', '.join(f'trade {each}' for each in numbers[:_BUSTS_NAMED])}{more}"


def _exits_texts(events: Sequence[Event]) -> Iterator[str]:
    """A sentence about the exits that have followed their busted entries or their positions."""
    busts = (each for each in events if each[0] == EventKind.EXECUTION_BUSTED)
    busted = {wire.read(ExecutionBusted, each).order_id for each in busts}
    changed = (decode(each) for each in events if each[0] in _LOWERINGS)
    exits = {
        each.order_id
        for each in changed
        if isinstance(each, OrderReduced | OrderCanceled | CancelPending)
        and (
            (each.link and Link(*each.link).first_order_id in busted)
            or each.reason == CancelReason.POSITION_REDUCED
        )
    }
    if numbers := sorted(exits - busted):
        more = f" and {len(numbers) - _BUSTS_NAMED:,} more" if len(numbers) > _BUSTS_NAMED else ""
        named = ", ".join(f"order {each}" for each in numbers[:_BUSTS_NAMED])
        yield f"exits that are reduced or canceled: {named}{more}"


def _not_busted_text(refused: list[BustRefused]) -> str:
    parts = [
        f"trade {each.match_number} ({BustRefusal(each.refusal).name.lower().replace('_', ' ')})"
        for each in refused[:_BUSTS_NAMED]
    ]
    more = f" and {len(refused) - _BUSTS_NAMED:,} more" if len(refused) > _BUSTS_NAMED else ""
    return f"not busted: {', '.join(parts)}{more}"
