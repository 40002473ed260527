"""Running large tasks in pieces between other commands. See docs/state-machine.md, "Long work".

A kind of job has one step, which performs a piece:

    @step_of(JobKind.REVALUE)
    def _revalue_some(state, subject, cursor, room):
        ...                                 # about `room` units, and at least one item
        spend(state, units)
        return events, following            # the next cursor, or None when the job is done

The result of a step must follow from the replicated state alone. In particular, it must not count
or follow anything that a snapshot leaves out, such as empty positions.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Final, TypeAlias

from oms.events import Event
from oms.state import work
from oms.state.exchange_state import ExchangeState
from oms.state.work import OF_AN_INSTRUMENT, Cursor, JobKind

Piece: TypeAlias = tuple[list[Event], Cursor | None]
Step: TypeAlias = Callable[[ExchangeState, str, Cursor, int], Piece]

CANCEL_UNITS: Final = 10
"""The cost of canceling one order."""

STEPS: Final[dict[int, Step]] = {}


def step_of(kind: JobKind) -> Callable[[Step], Step]:
    """Declare the step of a kind of job."""

    def declare(step: Step) -> Step:
        assert kind not in STEPS, f"{kind.name} has two steps"
        STEPS[int(kind)] = step
        return step

    return declare


def spend(state: ExchangeState, units: int) -> None:
    """Count work against the budget of the current entry."""
    state.work.spend(state.last_time_ns, units)


def room_left(state: ExchangeState) -> int:
    """The units that jobs may still use in the current entry."""
    return work.UNITS_TOGETHER - state.work.spent(state.last_time_ns)


def start_job(
    state: ExchangeState, kind: JobKind, subject: str = "", cursor: Cursor = ()
) -> list[Event]:
    """Perform the first piece of a job if the entry has room; for a small job it is the only one.
    A waiting job of the same kind and subject is replaced."""
    job = int(kind), subject
    if kind in OF_AN_INSTRUMENT and job not in state.work.waiting:
        state.listings[subject].busy_jobs += 1
    state.work.waiting[job] = cursor
    room = room_left(state)
    return _take_turn(state, job, room) if room > 0 else []


def continue_jobs(state: ExchangeState) -> list[Event]:
    """Give the waiting jobs their turns, round robin, until the entry's budget is used."""
    events: list[Event] = []
    waiting = state.work.waiting
    while waiting and (room := room_left(state)) > 0:
        events += _take_turn(state, next(iter(waiting)), room)
    return events


def finish_job(state: ExchangeState, kind: JobKind, subject: str = "") -> list[Event]:
    """Complete a waiting job now, for a command that must not find it half done."""
    events: list[Event] = []
    while state.work.has(kind, subject):
        events += _take_turn(state, (int(kind), subject), sys.maxsize)
    return events


def finish_instrument(state: ExchangeState, symbol: str) -> list[Event]:
    """Complete the jobs that keep an instrument busy now, however long they take."""
    events: list[Event] = []
    while kinds := [kind for kind in sorted(OF_AN_INSTRUMENT) if state.work.has(kind, symbol)]:
        events += finish_job(state, kinds[0], symbol)
    return events


def _take_turn(state: ExchangeState, job: tuple[int, str], room: int) -> list[Event]:
    kind, subject = job
    cursor = state.work.waiting.pop(job)
    spend(state, 1)  # a turn that finds nothing to do takes time, too
    events, following = STEPS[kind](state, subject, cursor, room)
    if following is not None and job not in state.work.waiting:
        state.work.waiting[job] = following
    elif kind in OF_AN_INSTRUMENT:
        state.listings[subject].busy_jobs -= 1
    return events
