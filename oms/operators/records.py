"""The record of an operator command that the nodes keep for the audit list."""

from __future__ import annotations

import re
from collections.abc import Sequence
from itertools import islice
from typing import Final, NamedTuple

from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import ApproveChange, Command, CommandKind
from replicated_exchange.oms.events import Event, EventKind
from replicated_exchange.oms.operators import persons
from replicated_exchange.oms.operators.changes import detail_lines
from replicated_exchange.oms.operators.outcomes import Outcome, Result, result_of, task_in
from replicated_exchange.oms.operators.table import DECLARED, command_text
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.quarantine import group_of

AND_MORE: Final = "and more"
"""The last of the details, if not all of them are kept."""
_LINES_KEPT: Final = 10
_LINE_LENGTH: Final = 300
_LOAN: Final = re.compile(r"clearing lend (\S+) (\S+) (\S+) (\d+)")
_LOANS_JUDGED_SINCE: Final = 6
"""The nodes of earlier rules, which may run beside this one, record a loan as carried out."""


class Record(NamedTuple):
    """Empty for a command that a release without records has applied."""

    text: str = ""
    details: tuple[str, ...] = ()
    """The first values and rows; for an approval or rejection, those of its proposal."""
    added_by: str = ""
    """For a user of the page, the operator who has seen the password."""
    outcome: str = ""
    problem: str = ""
    change: int = 0
    proposed_by: str = ""
    notes: tuple[str, ...] = ()
    has_ended: bool = False
    """Whether the command has ended proposal `change`."""
    task: int = 0
    """The number of the task that the command has become, if it did not end in its log entry."""

    def with_result(self, events: Sequence[Event]) -> Record:
        return self._with(result_of(events))._replace(task=task_in(events))

    def up_to_date(self, state: ExchangeState, time_ns: int) -> Record:
        """Return the record of this time with the present outcome of its task or its loan."""
        if self.task in state.tasks.open:
            return self._replace(outcome=str(Outcome.UNDER_WAY))
        if result := state.tasks.results.get(self.task):
            return self._with(Result(*result))
        if not (loan := self._loan()):
            return self
        if problem := state.arrears.refused_loans.get((time_ns, *loan)):
            return self.refused(problem)
        is_booked = self.outcome == Outcome.UNDER_WAY and time_ns <= state.arrears.judged_ns
        return self._replace(outcome=str(Outcome.CARRIED_OUT)) if is_booked else self

    def refused(self, problem: str) -> Record:
        """The record of a command that the ledger has refused after the nodes took it."""
        return self._replace(outcome=str(Outcome.REFUSED), problem=problem[:_LINE_LENGTH])

    def _loan(self) -> tuple[str, str, str, int] | None:
        """The loan that the command has passed to the ledger."""
        text = self.details[0] if self.has_ended and self.details else self.text
        is_taken = self.outcome in (Outcome.CARRIED_OUT, Outcome.UNDER_WAY)
        found = _LOAN.match(text) if is_taken else None
        return found and (found[1], found[2], found[3], int(found[4]))

    def _with(self, result: Result) -> Record:
        return self._replace(
            outcome=str(result.outcome),
            problem=result.problem[:_LINE_LENGTH],
            change=result.change or self.change,
            proposed_by=result.proposed_by or self.proposed_by,
            notes=_first(result.notes),
            has_ended=result.change > 0 and result.outcome != Outcome.PROPOSED,
        )


def begin_record(state: ExchangeState, command: Command, now_ns: int) -> Record:
    """Describe the current command before it is applied, while the old values are in force."""
    holder = persons.holder_of(state)
    if state.quarantine.rejection_of(command):  # the fault may be in its text
        return Record(group_of(command).describe(), added_by=holder)
    record = Record(command_text(command)[:_LINE_LENGTH], added_by=holder)
    if command[0] != CommandKind.APPROVE_CHANGE:
        return record._replace(details=_first(_lines(state, command)))
    number = wire.read(ApproveChange, command).number
    proposal = state.proposals.find(number, now_ns)
    if proposal is None:
        return record
    details = _first([command_text(proposal.command), *_lines(state, proposal.command)])
    return record._replace(details=details, change=number, proposed_by=proposal.operator)


def end_record(state: ExchangeState, record: Record, events: Sequence[Event]) -> Record:
    """A loan is under way until the ledger has judged it."""
    record = record.with_result(events)
    is_loan = any(each[0] == EventKind.SHARES_LENT for each in events)
    if is_loan and state.rules.version >= _LOANS_JUDGED_SINCE:
        return record._replace(outcome=str(Outcome.UNDER_WAY))
    return record


def _lines(state: ExchangeState, command: Command) -> list[str]:
    return list(islice(detail_lines(DECLARED[command[0]], state, command), _LINES_KEPT + 1))


def _first(lines: Sequence[str]) -> tuple[str, ...]:
    kept = tuple(line[:_LINE_LENGTH] for line in lines[:_LINES_KEPT])
    return (*kept, AND_MORE) if len(lines) > _LINES_KEPT else kept
