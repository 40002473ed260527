"""Running large tasks in pieces between other commands. See docs/internals/state-machine.md, "Long
work".

A kind of job has one step, which performs a piece:

    @step_of(JobKind.REVALUE)
    def _revalue_some(state, subject, cursor, room):
        ...                                 # about `room` units, and at least one item
        spend(state, units)
        return events, following            # the next cursor, or None when the job is done

A step that has to wait for a busy instrument spends nothing, and returns its cursor unchanged.

The result of a step must follow from the replicated state alone. In particular, it must not count
or follow anything that a snapshot leaves out, such as empty positions.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable
from typing import Final, TypeAlias

from replicated_exchange.oms.events import Event
from replicated_exchange.oms.state import work
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.operator_tasks import LedgerUse, Needs
from replicated_exchange.oms.state.trading_state import Listing
from replicated_exchange.oms.state.work import OF_AN_INSTRUMENT, Cursor, JobKind

Piece: TypeAlias = tuple[list[Event], Cursor | None]
Step: TypeAlias = Callable[[ExchangeState, str, Cursor, int], Piece]

CANCEL_UNITS: Final = 10
"""The cost of canceling one order."""

SWEEPS: Final = (JobKind.REVALUE, JobKind.CLOSE_ACCOUNTS)
MARKET_CHANGES: Final = (
    *(JobKind.FOLLOW_OPERATORS, JobKind.END_DAY, JobKind.START_DAY, JobKind.CHANGE_DATE),
)
STEPS: Final[dict[int, Step]] = {}


def step_of(kind: JobKind) -> Callable[[Step], Step]:
    """Declare the step of a kind of job."""

    def declare(step: Step) -> Step:
        assert kind not in STEPS, f"{kind.name} has two steps"
        STEPS[int(kind)] = step
        return step

    return declare


def has_needs(state: ExchangeState, needs: Needs) -> bool:
    """Whether no long work uses what a command must have to itself."""
    if needs.changes_market or not (needs.ledger or needs.symbols):
        return True
    if any(map(state.work.has, MARKET_CHANGES)):
        return False
    if needs.ledger == LedgerUse.ALL_ACCOUNTS and any(map(state.work.has, SWEEPS)):
        return False
    if "" in needs.symbols:
        return not state.work.busy
    listings = (state.listings.get(symbol) for symbol in needs.symbols)
    return not any(listing is not None and listing.is_busy for listing in listings)


class NotNow(Exception):
    """Long work uses what a message needs. The relay brings the message again."""


def require(state: ExchangeState, needs: Needs) -> None:
    """Raise NotNow unless a message may do what a command with these needs does. It passes the
    commands of operators that only wait, because a payout waits for messages."""
    ahead = (each for each in state.tasks.open.values() if not each.command)
    if not has_needs(state, needs) or any(needs.meets(each.needs) for each in ahead):
        raise NotNow


def spend(state: ExchangeState, units: int) -> None:
    """Count work against the budget of the current entry."""
    state.work.spend(state.last_time_ns, units)


def room_left(state: ExchangeState) -> int:
    """The units that jobs may still use in the current entry."""
    return work.UNITS_TOGETHER - state.work.spent(state.last_time_ns)


def room_of_a_command(state: ExchangeState) -> int:
    """The units for the first piece of an operator's command. A small command ends at once, also
    if jobs have used the budget of the entry."""
    return max(room_left(state), work.UNITS_TOGETHER // 4, 1)


def begin_job(state: ExchangeState, kind: JobKind, subject: str, cursor: Cursor) -> list[Event]:
    """Like `start_job` for an operator's command, which always gets a first piece."""
    queue_job(state, kind, subject, cursor)
    return take_turn(state, kind, subject, room_of_a_command(state))


def take_turn(state: ExchangeState, kind: JobKind, subject: str, room: int) -> list[Event]:
    """Perform a piece of a job, if it waits. A step that must follow another job gives it its own
    room in this way."""
    return _take_turn(state, (int(kind), subject), room) if state.work.has(kind, subject) else []


def start_job(
    state: ExchangeState, kind: JobKind, subject: str = "", cursor: Cursor = ()
) -> list[Event]:
    """Perform the first piece of a job if the entry has room; for a small job it is the only one.
    A waiting job of the same kind and subject is replaced."""
    queue_job(state, kind, subject, cursor)
    room = room_left(state)
    return _take_turn(state, (int(kind), subject), room) if room > 0 else []


def queue_job(state: ExchangeState, kind: JobKind, subject: str, cursor: Cursor) -> None:
    """Leave a job to later turns."""
    job = int(kind), subject
    if kind in OF_AN_INSTRUMENT and job not in state.work.waiting:
        for listing in state.listings_of(subject):
            listing.busy_jobs += 1
        state.work.busy += 1
    state.work.waiting[job] = cursor


def queue_jobs(
    state: ExchangeState, kind: JobKind, listings: Iterable[Listing], cursor: Cursor
) -> None:
    """Keep many instruments busy with a job each. The cursor extends that of a waiting job."""
    waiting, number, count = state.work.waiting, int(kind), len(state.work.waiting)
    for listing in listings:
        job = number, listing.symbol
        if listing.busy_jobs and job in waiting:
            waiting[job] += cursor
        else:
            waiting[job] = cursor
            listing.busy_jobs += 1
    state.work.busy += len(waiting) - count


def continue_jobs(state: ExchangeState) -> list[Event]:
    """Give the waiting jobs their turns, round robin, until the entry's budget is used or all wait
    for something else."""
    events: list[Event] = []
    waiting, now_ns, idle_turns = state.work.waiting, state.last_time_ns, 0
    end = state.work.spent(now_ns) + max(room_left(state), state.work.owed(now_ns))
    while idle_turns < len(waiting) and (room := end - state.work.spent(now_ns)) > 0:
        made, is_idle = _try_turn(state, next(iter(waiting)), room)
        idle_turns = idle_turns + 1 if is_idle else 0
        events += made
    return events


def finish_job(state: ExchangeState, kind: JobKind, subject: str = "") -> list[Event]:
    """Complete a waiting job now, for a command that must not find it half done."""
    events: list[Event] = []
    while state.work.has(kind, subject):
        made, is_idle = _try_turn(state, (int(kind), subject), sys.maxsize)
        events += made
        if is_idle:
            others = [job for job in state.work.of_instruments() if job != (kind, subject)]
            assert others, f"{kind.name} {subject} cannot go on, and no instrument is busy"
            for job in others:
                events += _take_turn(state, job, sys.maxsize) if job in state.work.waiting else []
    return events


def finish_instrument(state: ExchangeState, symbol: str) -> list[Event]:
    """Complete the jobs that keep an instrument busy now, however long they take."""
    events: list[Event] = []
    while kinds := [kind for kind in sorted(OF_AN_INSTRUMENT) if state.work.has(kind, symbol)]:
        events += finish_job(state, kinds[0], symbol)
    return events


def _try_turn(state: ExchangeState, job: tuple[int, str], room: int) -> tuple[list[Event], bool]:
    """Give a job a turn. Return its events, and whether it has done nothing at all."""
    before = state.work.waiting[job], state.work.spent(state.last_time_ns) + 1
    events = _take_turn(state, job, room)
    after = state.work.waiting.get(job), state.work.spent(state.last_time_ns)
    return events, not events and after == before


def _take_turn(state: ExchangeState, job: tuple[int, str], room: int) -> list[Event]:
    kind, subject = job
    cursor = state.work.waiting.pop(job)
    before = state.work.spent(state.last_time_ns)
    spend(state, 1)  # a turn that finds nothing to do takes time, too
    events, following = STEPS[kind](state, subject, cursor, room)
    state.work.note_job(state.work.spent(state.last_time_ns) - before)
    if following is not None and job not in state.work.waiting:
        state.work.waiting[job] = following
    elif kind in OF_AN_INSTRUMENT:
        state.work.busy -= 1
        for listing in state.listings_of(subject):
            listing.busy_jobs -= 1
            state.waiting.release(listing.symbol)
    return events
