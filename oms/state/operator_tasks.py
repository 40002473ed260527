"""The commands of operators that wait for their turn or continue in later log entries.

oms/operators/turns.py carries them out.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from enum import IntEnum
from typing import Any, Final, NamedTuple, TypeAlias

from replicated_exchange.oms.commands import Command, as_tuples
from replicated_exchange.oms.credentials import Swap, command_without_secrets

TASKS_MAX: Final = 100
RESULTS_KEPT: Final = 1_000
"""As many as the audit list has commands."""

Findings: TypeAlias = tuple[Any, ...]
"""What a survey of the accounts has found so far, as plain values. () is the start."""


class LedgerUse(IntEnum):
    NONE = 0
    SOME_ACCOUNTS = 1
    ALL_ACCOUNTS = 2  # by a sweep, of which there is one at a time


class Needs(NamedTuple):
    """What a command must have to itself. The symbol "" stands for all instruments."""

    ledger: int = int(LedgerUse.NONE)
    symbols: tuple[str, ...] = ()
    changes_market: bool = False
    """It queues behind the work of a busy instrument by itself, and later commands behind it. So
    it needs its instruments only until it is carried out."""

    def meets(self, other: Needs) -> bool:
        if self.ledger and other.ledger:
            return True
        both = {*self.symbols, *other.symbols}
        return bool(self.symbols and other.symbols) and (
            "" in both or not set(self.symbols).isdisjoint(other.symbols)
        )


class Task(NamedTuple):
    operator: str
    certificate: str
    reason: str
    needs: Needs
    command: Command  # () once it is carried out, and only its jobs remain
    findings: Findings = ()


def row_without_secrets(row: Sequence[Any], swap: Swap) -> Sequence[Any]:
    """Return one of Tasks.rows with stand-ins for the credentials in its command."""
    return (*row[:6], command_without_secrets(row[6], swap), *row[7:]) if row[1] is True else row


class Tasks:
    __slots__ = ("adjusted", "last_number", "open", "results")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Restore from the result of `rows`. Lists are accepted for tuples."""
        rest = map(as_tuples, rows)
        self.last_number: int
        self.adjusted: str
        """The instrument of a corporate action, until its last open order is canceled."""
        self.last_number, self.adjusted = next(rest, (0, ""))
        self.open: dict[int, Task] = {}  # by number, the oldest first
        self.results: dict[int, tuple[Any, ...]] = {}
        """By number: the fields of an oms.operators.outcomes.Result, for commands that waited."""
        for number, is_open, *fields in rest:
            if is_open:
                task = Task(*fields)
                self.open[number] = task._replace(needs=Needs(*task.needs))
            else:
                self.results[number] = tuple(fields)

    def rows(self) -> Iterator[tuple[Any, ...]]:
        if self.last_number:
            yield self.last_number, self.adjusted
        for number, task in self.open.items():
            yield number, True, *task[:3], tuple(task.needs), *task[4:]
        yield from ((number, False, *result) for number, result in self.results.items())

    def add(self, task: Task) -> int:
        self.last_number += 1
        self.open[self.last_number] = task
        return self.last_number

    def keep_result(self, number: int, result: tuple[Any, ...]) -> None:
        self.results[number] = result
        if len(self.results) > RESULTS_KEPT:
            del self.results[next(iter(self.results))]

    @property
    def needs_all_accounts(self) -> bool:
        return any(task.needs.ledger == LedgerUse.ALL_ACCOUNTS for task in self.open.values())
