"""Idle virtual time: while nothing is in flight, the loop runs only the timers that are due.

The services mark their heartbeats and polls (cluster/clocks/routine.py). This module decides when
the loop rests, and where each timer stands in the queue meanwhile. The rule is explained in
docs/internals/embedded.md, "Idle virtual time".
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from enum import Enum, auto
from heapq import heapify
from typing import Any, Final, NamedTuple, Protocol

from replicated_exchange.cluster.clocks.routine import AT_END_OF_REST, UntilDue
from replicated_exchange.embedded.clock import VirtualClock


class _Waking(NamedTuple):
    """How long the services stay awake after an activity."""

    quiet_s: float
    """A rest starts at the first timer after this time."""
    step_s: float
    """A rest that a timer of the user ends is a multiple of this, so the heartbeats continue in
    step with the clock as before. The services are awake for one step of the user's wait."""


_IN_TRADING: Final = _Waking(quiet_s=0.3, step_s=0.5)
"""Idle nodes and their clients send a heartbeat each half second."""
_AFTER_DISTURBANCE: Final = _Waking(quiet_s=0.8, step_s=1.0)
"""The services learn of a fault or its end from heartbeats, so these run before the rest."""
_DISTURBED_S: Final = 5.0
"""An activity within this time after a disturbance may be a consequence of it."""
_FOLLOWING_S: Final = 1.25
"""A poll that was planned within this time after an activity still runs on time, so that it also
sees what the polls of other services have made of that activity."""
_LEAD_S: Final = 0.05
"""A rest ends at least this long before the user's code continues, so that the status is fresh."""
_SHORTEST_S: Final = 3.0
"""A shorter rest would save little."""
LONGEST_S: Final = 300.0
"""The polls run at least this often, for changes that come from outside, such as a full disk."""
_FAR_S: Final = 3_600.0
"""A poll whose deadline is further away need not run at the end of a rest."""
_ASK_AGAIN_S: Final = 1.0


class Purpose(Enum):
    """What a timer is for, which decides what a rest does with it."""

    DUE = auto()
    """It fires on time, and the rest continues."""
    USER = auto()
    """It continues the user's code, which may look at anything. The rest ends before it."""
    WORK = auto()
    """A step of a node's work in progress. There is no rest before it has fired."""
    HEARTBEAT = auto()
    """It is later by the length of the rest."""
    POLL = auto()
    """Once it has seen the last activity, it is later like a heartbeat. If it has a near deadline,
    it fires at that time or at the end of the rest. See also AT_END_OF_REST."""


class Timer(asyncio.TimerHandle):
    """A timer of the embedded loop. `planned_s` is the time at which it was made."""

    __slots__ = ("planned_s", "purpose", "until_due")

    purpose: Purpose
    planned_s: float
    until_due: UntilDue | None
    _when: float
    _scheduled: bool
    _cancelled: bool


class Loop(Protocol):
    """loop.EmbeddedLoop, as far as rests need it."""

    clock: VirtualClock | None
    next_mark: tuple[Purpose, UntilDue | None] | None

    def call_later(self, delay: float, callback: Any, *args: Any) -> Any: ...
    def is_disturbed(self) -> bool: ...


class Rest:
    """The rests of one loop in virtual time. `queue` is its heap of timers."""

    def __init__(
        self, loop: Loop, clock: VirtualClock, queue: list[tuple[float, int, Any]]
    ) -> None:
        self._loop, self._clock, self._queue = loop, clock, queue
        self.idle_checks: list[Callable[[], bool]] = []
        """One for each exchange on the loop. Without any, the loop does not rest."""
        self.active_s = clock.monotonic()
        """The time of the last activity."""
        self._disturbed_s = self.active_s
        self._waking = _AFTER_DISTURBANCE
        self.try_s = self.active_s + self._waking.quiet_s
        """When `try_to_begin` should be called next."""
        self.is_possible = True
        """False after a refusal. The loop then saves the search for the user's requests, so the
        next rest needs two attempts."""
        self.began_s: float | None = None
        """None while the loop is awake."""
        self._end: asyncio.TimerHandle | None = None

    def try_to_begin(self) -> None:
        """Rest if nothing is in flight, and the user's code will not continue soon."""
        now_s = self._clock.monotonic()
        self.try_s = now_s + _ASK_AGAIN_S
        for when_s, _, timer in self._queue:
            is_soon = timer.purpose is Purpose.USER and when_s < now_s + _SHORTEST_S
            if (is_soon or timer.purpose is Purpose.WORK) and not timer._cancelled:
                return
        has_seen_requests = self.is_possible
        is_idle = bool(self.idle_checks) and all(check() for check in self.idle_checks)
        self.is_possible = is_idle and not self._loop.is_disturbed()
        if not (self.is_possible and has_seen_requests):
            self._disturbed_s = now_s
            self._waking = _AFTER_DISTURBANCE
            return
        self._end = MarkedTimers(self._loop, Purpose.USER).call_later(LONGEST_S, int)
        self.began_s, self.try_s = now_s, math.inf
        self._clock.stop_awake_time()
        self._sort(self.place_s)

    def note_disturbance(self) -> None:
        """Note an activity beyond trading: a fault, its end, or a new service or command."""
        self._disturbed_s = self._clock.monotonic()
        self.note_activity()

    def note_activity(self) -> None:
        """End the rest, if there is one, and stay awake for a moment."""
        self.active_s = now_s = self._clock.monotonic()
        is_disturbed = now_s < self._disturbed_s + _DISTURBED_S
        self._waking = _AFTER_DISTURBANCE if is_disturbed else _IN_TRADING
        self.try_s = now_s + self._waking.quiet_s
        if (began_s := self.began_s) is None:
            return
        assert self._end is not None, "a rest has an end"
        self._end.cancel()
        self.began_s = None
        self._clock.continue_awake_time()
        for place_s, _, timer in self._queue:
            if place_s == math.inf:
                timer._when += now_s - max(began_s, timer.planned_s)
        self._sort(Timer.when)

    def place_s(self, timer: Timer) -> float:
        """Return the time at which the loop turns to a timer during the rest."""
        assert self.began_s is not None, "the loop rests"
        when_s = timer.when()
        if timer.purpose is Purpose.HEARTBEAT:
            return math.inf
        if timer.purpose is Purpose.USER:
            length_s = min(when_s - _LEAD_S - self.began_s, LONGEST_S)
            return self.began_s + length_s - length_s % self._waking.step_s
        if timer.purpose is Purpose.POLL:
            return self._place_of_poll_s(timer)
        return when_s

    def _place_of_poll_s(self, timer: Timer) -> float:
        follows_activity = timer.planned_s <= self.active_s + _FOLLOWING_S
        is_trading = self._waking is _IN_TRADING
        if follows_activity and not is_trading:
            return timer.when()
        left_s = math.inf if timer.until_due is None else _ask(timer, timer.until_due)
        if is_trading and left_s != AT_END_OF_REST:
            if follows_activity:
                return timer.when()
            if left_s > _FAR_S:
                return math.inf
        return max(timer.when(), self._clock.monotonic() + left_s)

    def _sort(self, place_s: Callable[[Timer], float]) -> None:
        self._queue[:] = [
            (when_s if timer._cancelled else place_s(timer), number, timer)
            for when_s, number, timer in self._queue
        ]
        heapify(self._queue)


def _ask(timer: Any, until_due: UntilDue) -> float:
    """A poll reads the clocks of its own host. Its context may be entered, so this uses a copy."""
    left_s: float = timer._context.copy().run(until_due)
    return left_s


class MarkedTimers:
    """The timers of a loop for one purpose, with the clock that belongs to them."""

    def __init__(self, loop: Loop, purpose: Purpose, until_due: UntilDue | None = None) -> None:
        assert loop.clock is not None, "only virtual time has rests"
        self._loop, self._mark = loop, (purpose, until_due)
        is_awake_time = purpose in (Purpose.HEARTBEAT, Purpose.WORK)
        self.time = loop.clock.awake if is_awake_time else loop.clock.monotonic

    def call_later(self, delay_s: float, callback: Any, *args: Any) -> asyncio.TimerHandle:
        loop = self._loop
        loop.next_mark = self._mark
        timer: asyncio.TimerHandle = loop.call_later(delay_s, callback, *args)
        return timer

    async def sleep(self, seconds: float) -> None:
        if seconds > 0:  # asyncio makes no timer otherwise
            self._loop.next_mark = self._mark
        await asyncio.tasks.sleep(seconds)

    @asynccontextmanager
    async def timeout(self, seconds: float) -> AsyncIterator[asyncio.Timeout]:
        self._loop.next_mark = self._mark
        async with asyncio.timeout(seconds) as limit:
            self._loop.next_mark = None  # asyncio makes no timer for a time that has passed
            yield limit


class LoopRoutine:
    """The Routine of cluster/clocks/routine.py for a loop in virtual time."""

    def __init__(self, loop: Loop, rest: Rest) -> None:
        self._loop = loop
        self.heartbeats = MarkedTimers(loop, Purpose.HEARTBEAT)
        self.work = MarkedTimers(loop, Purpose.WORK)
        self.exact = MarkedTimers(loop, Purpose.DUE)
        self.note_activity = rest.note_activity

    def polls(self, until_due: UntilDue | None) -> MarkedTimers:
        return MarkedTimers(self._loop, Purpose.POLL, until_due)
