"""Virtual time: a heap of calls that are due, and one source of randomness."""

from __future__ import annotations

import heapq
import random
from collections import Counter, deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any
from zlib import crc32

EPOCH_NS = 1_800_000_000_000_000_000
"""Wall clock at virtual time 0."""
_TRACE_LINES = 2_000


class Violation(BaseException):
    """An invariant was broken. No handler of the code under test may catch it."""


@dataclass(slots=True, eq=False)
class Call:
    """A call that is due at some time; cancel() makes it nothing. With a `life` it is a call of
    that process: not made once it is dead, made later while it is paused."""

    callback: Callable[..., None] | None
    arguments: tuple[Any, ...]
    life: Life | None

    def cancel(self) -> None:
        self.callback = None


class World:
    """The clock and all scheduled calls. One Random serves everything."""

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.rng = random.Random(seed)
        self.now_s = 0.0
        self.busy_s = 0.0
        """How long the current call has kept its process busy so far."""
        self.steps = 0
        self.steady_entries = 0
        """Entries that the nodes have applied in the compiled core."""
        self.statistics: Counter[str] = Counter()
        self._trace: deque[tuple[float, str, tuple[Any, ...]]] = deque(maxlen=_TRACE_LINES)
        self._calls: list[tuple[float, int, Call]] = []
        self._count = 0
        self.fingerprint = 0
        """A checksum of all messages, frames, flushes and events, each with its node and time."""

    def time(self) -> float:
        """Virtual seconds since the start."""
        return self.now_s + self.busy_s

    def after(
        self,
        delay_s: float,
        callback: Callable[..., None],
        *arguments: Any,
        life: Life | None = None,
    ) -> Call:
        """Call after a delay; calls of the same time happen in the order of asking."""
        self._count += 1
        call = Call(callback, arguments, life)
        heapq.heappush(self._calls, (self.now_s + self.busy_s + delay_s, self._count, call))
        return call

    def run_until(self, end_s: float, done: Callable[[], bool] | None = None) -> None:
        """Let everything happen that is due up to a time, or until `done()` after a step."""
        calls, pop = self._calls, heapq.heappop
        while calls and calls[0][0] <= end_s:
            self.now_s, _, call = pop(calls)
            if call.callback is None:
                continue
            self.steps += 1
            self.busy_s = 0.0
            life = call.life
            if life is None or (life.alive and not life.is_paused):
                call.callback(*call.arguments)
            elif life.alive:
                life.deferred.append(call)
            if done is not None and done():
                return
        self.busy_s = 0.0
        self.now_s = max(self.now_s, end_s)

    def note(self, text: str, *values: Any) -> None:
        """One line of the trace that a failing seed prints: text % values, formatted only then."""
        self._trace.append((self.now_s, text, values))

    def record(self, node_id: int, data: bytes) -> None:
        """Add to the fingerprint."""
        self.fingerprint = crc32(data, crc32(f"{node_id} {self.time()}".encode(), self.fingerprint))

    @property
    def trace(self) -> list[str]:
        """The last notes, with their times."""
        return [f"{at_s:9.4f} s  {text % values}" for at_s, text, values in self._trace]

    def count(self, what: str) -> None:
        """Count an event for the statistics, which reveal runs in which nothing happened."""
        self.statistics[what] += 1


class Life:
    """One run of a process, from start to crash. Its calls wait while it is paused and are dropped
    when it ends. Implements the time part of cluster.runtime.Runtime."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.alive = True
        self.is_paused = False
        self._paused_until_s = 0.0
        self.deferred: deque[Call] = deque()
        """Calls that came due during a pause."""
        self.time = world.time

    def end(self) -> None:
        self.alive = False

    def pause(self, seconds: float) -> None:
        """The process does not run for a while (SIGSTOP, a stolen CPU)."""
        self._paused_until_s = max(self._paused_until_s, self._world.now_s + seconds)
        if not self.is_paused:
            self.is_paused = True
            self._world.after(self._paused_until_s - self._world.now_s, self._resume)

    def be_busy(self, seconds: float) -> None:
        """Make the current call take this long: nothing else of the process runs meanwhile, and its
        further effects are delayed."""
        self.pause(self._world.busy_s + seconds)
        self._world.busy_s += seconds

    def run(self, callback: Callable[..., None], *arguments: Any) -> None:
        """Call now, as this process would be called: not at all once dead, later while paused."""
        if self.is_paused:
            self.deferred.append(Call(callback, arguments, self))
        elif self.alive:
            callback(*arguments)

    def _resume(self) -> None:
        """Catch up with everything that was due meanwhile, in its order."""
        world = self._world
        while self.deferred and self.alive and world.now_s >= self._paused_until_s:
            world.steps += 1
            world.busy_s = 0.0
            call = self.deferred.popleft()
            if call.callback is not None:
                call.callback(*call.arguments)
        if self.alive and world.now_s < self._paused_until_s:  # paused again, or a call took long
            world.busy_s = 0.0
            world.after(self._paused_until_s - world.now_s, self._resume)
        else:
            self.is_paused = False

    def call_soon(self, callback: Callable[[], None]) -> Call:
        return self._world.after(0.0, callback, life=self)

    def call_later(self, delay_s: float, callback: Callable[[], None]) -> Call:
        return self._world.after(delay_s, callback, life=self)
