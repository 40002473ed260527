"""Work that continues in later log entries, and the budget of one entry.

No entry may hold matching for long, whatever the size of the state. A large stage is therefore a
job: each entry performs one piece, and the remainder is part of the replicated state. It survives a
snapshot, and a new leader continues it. oms/trading/work.py runs the jobs.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from enum import IntEnum
from typing import Any, Final, TypeAlias

from replicated_exchange.oms.commands.kinds import as_tuples

UNITS_TOGETHER = 3_000
"""The budget of one timestamp, that is, of one log entry. A unit is about a microsecond of work.
Steps count units and never measure time, because every node must stop at the same place."""

FEW_ORDERS = 32
FEW_PEGS = 1_000
FEW_EVENTS = 24
"""A command that meets so many orders and moves so many pegged ones is always done in one piece,
and one with so many events does not count against the budget. Fourteen plain orders count as one.
The compiled core cannot stop within a command, so it leaves the larger ones to Python."""

Cursor: TypeAlias = tuple[Any, ...]
"""Where a job continues: plain values that a snapshot can carry. () is the start."""

ORDERS_PER_PAGE: Final = 500
"""OrderListed events in one answer to QueryOrders: about 30 kB."""


class JobKind(IntEnum):
    """The numbers are part of the snapshot format."""

    REVALUE = 1
    CLOSE_ACCOUNTS = 2
    CONFIRM_CALLS = 3
    CANCEL_ADDING_ORDERS = 4
    LIQUIDATE = 5
    FIT_EXITS = 6
    STATE_OPENING = 10
    STATE_CLOSING = 11
    SETTLE = 20
    CHANGE_INSTRUMENT = 30
    FOLLOW_SCHEDULE = 31
    FOLLOW_OPERATORS = 32
    TICK = 33
    REOPEN = 34
    END_DAY = 35
    START_DAY = 36
    CHANGE_DATE = 37
    INTERRUPT = 39
    OPERATE = 40
    APPLY_ACTION = 41
    RECEIVE_SHARES = 42
    RESTATE = 43
    ASSIGN = 44
    COVER_FEES = 45
    WATCH_LOSSES = 46
    LIST_USERS = 60
    CHANGE_ROUND = 70
    BOOK_REPORTS = 90


OF_A_TASK: Final = (
    JobKind.APPLY_ACTION,
    JobKind.RESTATE,
    JobKind.ASSIGN,
    JobKind.COVER_FEES,
    JobKind.CHANGE_ROUND,
)
"""The jobs that the handler of an operator's command starts, and for which its task waits."""

OF_AN_INSTRUMENT: Final = frozenset(
    {
        JobKind.APPLY_ACTION,
        JobKind.ASSIGN,
        JobKind.RECEIVE_SHARES,
        JobKind.SETTLE,
        JobKind.CHANGE_INSTRUMENT,
        JobKind.START_DAY,
        JobKind.CHANGE_DATE,
    }
)
"""The jobs whose subject is a symbol, and which keep that instrument busy until they are done.
Nothing else changes its orders meanwhile, so the pieces have the result of one command. The subject
of START_DAY and CHANGE_DATE is "", which stands for all instruments."""

OF_THE_MARKET: Final = (
    *(JobKind.FOLLOW_SCHEDULE, JobKind.FOLLOW_OPERATORS, JobKind.TICK, JobKind.REOPEN),
    *(JobKind.END_DAY, JobKind.START_DAY, JobKind.CHANGE_DATE, JobKind.INTERRUPT),
)
"""The jobs that perform the stages of the market as a whole (oms.trading.market_change_stages)."""


class Work:
    """The waiting jobs in the order of their turns, and the units spent at the latest timestamp."""

    __slots__ = ("_of_jobs", "_spent", "_time_ns", "busy", "recent", "unfinished", "waiting")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Restore from the result of `rows`. Lists are accepted for tuples."""
        rest = iter(rows)
        self._time_ns: int
        self._spent: int
        self._of_jobs: int
        self._time_ns, self._spent, self._of_jobs = next(rest, (0, 0, 0))
        self.waiting: OrderedDict[tuple[int, str], Cursor] = OrderedDict(
            ((kind, subject), as_tuples(cursor)) for kind, subject, cursor in rest
        )
        """By JobKind and subject, such as an account or an instrument."""
        self.busy = len(self.of_instruments())
        """The number of jobs that keep an instrument busy."""
        self.recent = 0
        self.unfinished = ""
        """The units that the current command has spent, and the instrument in which it has left
        trading for later. These two are not replicated."""

    def rows(self) -> Iterator[tuple[Any, ...]]:
        """The budget, then the jobs; nothing before the first job."""
        if self._spent or self.waiting:
            yield self._time_ns, self._spent, self._of_jobs
            yield from ((*job, cursor) for job, cursor in self.waiting.items())

    def has(self, kind: JobKind, subject: str = "") -> bool:
        return (kind, subject) in self.waiting

    def of_instruments(self) -> list[tuple[int, str]]:
        """The waiting jobs that keep an instrument busy."""
        return [job for job in self.waiting if job[0] in OF_AN_INSTRUMENT]

    def prefer(self, kind: JobKind, subject: str) -> None:
        """Give a job the next turn, if it is waiting."""
        if (kind, subject) in self.waiting:
            self.waiting.move_to_end((kind, subject), last=False)

    def start_command(self) -> None:
        self.recent, self.unfinished = 0, ""

    def owed(self, now_ns: int) -> int:
        """The units that jobs still get in this entry, whatever else has been spent. Their share is
        a third of the budget."""
        return -(-UNITS_TOGETHER // 3) - (self._of_jobs if now_ns == self._time_ns else 0)

    @contextmanager
    def limited(self, now_ns: int, units: int) -> Iterator[None]:
        """Leave the jobs at most `units` meanwhile. Later commands get the rest of the budget."""
        held = max(UNITS_TOGETHER - self.spent(now_ns) - units, 0)
        of_jobs = max(self.owed(now_ns) - units, 0)
        self.spend(now_ns, held)
        self.note_job(of_jobs)
        try:
            yield
        finally:
            self.spend(now_ns, -held)
            self.note_job(-of_jobs)

    def note_job(self, units: int) -> None:
        """Note that a job has spent the latest `units`."""
        self._of_jobs += units

    def spent(self, now_ns: int) -> int:
        return self._spent if now_ns == self._time_ns else 0

    def spend(self, now_ns: int, units: int) -> None:
        if now_ns != self._time_ns:
            self._of_jobs = 0
        self._spent, self._time_ns = self.spent(now_ns) + units, now_ns
        self.recent += units
