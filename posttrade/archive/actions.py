"""The commands of operators with their outcomes, read from the events. Pure."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from replicated_exchange.cluster.replication.replica import Action
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import CommandKind, LendShares
from replicated_exchange.oms.events import (
    Event,
    EventKind,
    LoanRefused,
    OperatorActed,
    SharesLent,
    TaskProgressed,
)
from replicated_exchange.oms.events.tasks import TaskStage
from replicated_exchange.oms.operators.records import Record

STARTING_KINDS: Final = frozenset(
    {EventKind.OPERATOR_ACTED, EventKind.TASK_PROGRESSED, EventKind.LOAN_REFUSED}
)
"""Events without one of these kinds among them add nothing."""


class Numbered(NamedTuple):
    """An action and the number of its OperatorActed; 0 for a grant that has no event."""

    event_seq: int
    action: Action


class Actions:
    """Collects the actions in consecutive events."""

    def __init__(self) -> None:
        self.found: list[Numbered] = []
        self._waiting: dict[int, int] = {}
        """The place in `found` of each open task."""
        self._loans: dict[tuple[object, ...], int] = {}
        """That of each loan, by its time and its terms."""

    def add(self, time_ns: int, numbered: Sequence[tuple[int, Event]]) -> None:
        """Take the events of one log entry."""
        events = [event for _, event in numbered]
        for event_seq, event in numbered:
            if event[0] == EventKind.LOAN_REFUSED:
                self._refuse(event_seq, wire.read(LoanRefused, event))
        starts = [at for at, event in enumerate(events) if _starts_command(event)]
        for start, end in zip(starts, [*starts[1:], len(events)], strict=False):
            own = events[start:end]
            if own[0][0] == EventKind.OPERATOR_ACTED:
                acted = wire.read(OperatorActed, own[0])
                record = Record().with_result(own)
                if record.task:
                    self._waiting[record.task] = len(self.found)
                for event in own:
                    if event[0] == EventKind.SHARES_LENT:
                        lent = wire.read(SharesLent, event)
                        self._loans[_loan_key(time_ns, lent)] = len(self.found)
                fields = acted.operator, acted.reason, acted.command, acted.certificate
                action = Action(time_ns, *fields, tuple(record))
                self.found.append(Numbered(numbered[start][0], action))
            elif (place := self._waiting.pop(TaskProgressed(*own[0]).number, None)) is not None:
                event_seq, action = self.found[place]
                result = tuple(Record().with_result(own[1:]))
                self.found[place] = Numbered(event_seq, action._replace(record=result))

    def _refuse(self, event_seq: int, refused: LoanRefused) -> None:
        """The refusal of a loan from before these events gets a row of its own."""
        place = self._loans.pop(_loan_key(refused.lent_ns, refused), len(self.found))
        if place == len(self.found):
            loan = LendShares(
                CommandKind.LEND_SHARES,
                refused.lender,
                refused.borrower,
                refused.symbol,
                refused.quantity,
                reference="",
            )
            command = tuple(loan)  # as in the actions that the events have
            self.found.append(
                Numbered(event_seq, Action(refused.lent_ns, "the ledger", "", command))
            )
        number, action = self.found[place]
        record = tuple(Record(*action.record).refused(refused.problem))
        self.found[place] = Numbered(number, action._replace(record=record))


def _loan_key(time_ns: int, loan: SharesLent | LoanRefused) -> tuple[object, ...]:
    return time_ns, loan.lender, loan.borrower, loan.symbol, loan.quantity


def _starts_command(event: Event) -> bool:
    if event[0] == EventKind.TASK_PROGRESSED:
        return wire.read(TaskProgressed, event).stage == TaskStage.STARTS
    return bool(event[0] == EventKind.OPERATOR_ACTED)


def with_details(found: Iterable[Numbered], of_nodes: Iterable[Action]) -> list[Numbered]:
    """Replace each action by the nodes' own record of it, where they still have one. That also has
    the rows and old values, which no event has. Adds the nodes' other actions."""
    known: defaultdict[tuple[object, ...], deque[Action]] = defaultdict(deque)
    for action in of_nodes:
        known[action[:4]].append(action)
    result = [
        each._replace(action=same.popleft()) if (same := known.get(each.action[:4])) else each
        for each in found
    ]
    result += [Numbered(0, one) for left in known.values() for one in left]
    return sorted(result, key=lambda each: each.action.time_ns)
