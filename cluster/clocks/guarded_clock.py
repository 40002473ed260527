"""The wall clock of one process, without the jumps of its machine's clock.

Expiries, the end of a day and the deletion of old data cannot be taken back, and nodes that share a
machine cannot correct each other (clock.py). So the time of a process is the steady clock plus an
offset, and the offset follows a jump only once the jump has lasted.

A sleep that the steady clock counts is no jump. A paused virtual machine counts nothing, so its
night looks exactly like a wrong clock, and only the duration tells the two apart.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from replicated_exchange.cluster.machine.system import System, current

WAIT_NS: Final = 300 * 10**9
"""A jump is followed after this time for each day, or part of a day, that it spans."""
DAYS_MAX: Final = 7
"""A larger jump needs an operator."""
_DAY_NS: Final = 86_400 * 10**9
_ANSWER_NS: Final = 10 * 10**9
"""A leader's report is at most so old."""
_BOOTING_NS: Final = 600 * 10**9
"""So soon after the start of a machine, its time service may set the clock for the first time."""


GUARDS: Final[dict[System, GuardedClock]] = {}
"""The clock of each System whose service is running."""


class ClockState(NamedTuple):
    """What a later process of the same boot needs to continue."""

    offset_ns: int
    """How far the time is ahead of the steady clock."""
    jump_ns: int = 0
    """How far the machine's clock is ahead of the time; 0 if they agree."""
    due_ns: int | None = None
    """When the jump is followed, by the monotonic clock; None if it needs an operator."""


class GuardedClock:
    """Call `look` regularly from one thread. Any thread may read the time."""

    def __init__(self, machine: System, limit_ms: int, earlier: ClockState | None = None) -> None:
        """Steps of up to `limit_ms` are followed at once."""
        self._machine, self._limit_ns = machine, limit_ms * 1_000_000
        self._steady_ns = machine.steady_ns
        self.state = earlier or ClockState(self._offset_near(0))
        # If no process saw the jump, the exchange may have been down for that long.
        self.look(is_expected=True)

    def time_ns(self) -> int:
        """The time."""
        return self._steady_ns() + self.state.offset_ns

    def look(self, *, is_expected: bool = False) -> None:
        """Compare the time with the machine's clock. A jump that `is_expected` has the shortest
        wait, whatever its size."""
        offset_ns, known_ns, due_ns = self.state
        jump_ns = self._offset_near(offset_ns + known_ns) - offset_ns
        now_ns = self._machine.monotonic_ns()
        if abs(jump_ns) <= self._limit_ns:
            self.state = ClockState(offset_ns + jump_ns)
        elif abs(jump_ns - known_ns) > self._limit_ns:
            is_expected = is_expected or self._steady_ns() < _BOOTING_NS
            days = 1 if is_expected else -(-(abs(jump_ns) - self._limit_ns) // _DAY_NS)
            due_ns = now_ns + days * WAIT_NS if days <= DAYS_MAX else None
            self.state = ClockState(offset_ns, jump_ns, due_ns)
        elif due_ns is not None and now_ns >= due_ns:
            self.accept()

    def accept(self) -> int:
        """Follow the jump that the last `look` has found, and return it."""
        offset_ns, jump_ns, _ = self.state
        self.state = ClockState(offset_ns + jump_ns)
        return jump_ns

    def report(self) -> tuple[int, int | None]:
        """The jump, and the time until it is followed."""
        _, jump_ns, due_ns = self.state
        return jump_ns, None if due_ns is None else due_ns - self._machine.monotonic_ns()

    def hear(self, cluster_time_ns: int, jump_ns: int, wait_ns: int | None) -> None:
        """Take the leader's `report`. If its machine has made the same jump, wait as long as the
        leader does. Follow an own jump that leads to the cluster's time."""
        ahead_ns = self._machine.machine_time_ns() - cluster_time_ns
        if abs(ahead_ns - jump_ns) < min(abs(jump_ns) // 2, _ANSWER_NS):
            due_ns = None if wait_ns is None else self._machine.monotonic_ns() + wait_ns
            if not self.state.jump_ns:
                self.state = ClockState(self._offset_near(0) - jump_ns, jump_ns)
            self.state = self.state._replace(due_ns=due_ns)
        elif abs(ahead_ns) < min(abs(self.state.jump_ns) // 2, _ANSWER_NS):
            self.look()
            self.accept()

    def _offset_near(self, expected_ns: int) -> int:
        """The offset of the machine's clock. A pause between the readings only widens the range of
        possible values, so it cannot look like a jump."""
        before_ns = self._steady_ns()
        wall_ns = self._machine.machine_time_ns()
        return min(max(expected_ns, wall_ns - self._steady_ns()), wall_ns - before_ns)

    @property
    def warning(self) -> str:
        """What has happened and what to do; empty without a jump."""
        jump_ns, wait_ns = self.report()
        if not jump_ns:
            return ""
        remedy = "run `exchange cluster accept-clock`"
        if wait_ns is not None:
            minutes = max(1, -(-wait_ns // (60 * 10**9)))
            remedy = f"the exchange follows it within {minutes} min, or when you {remedy}"
        return (
            f"the machine's clock has jumped {jump_text(jump_ns)}, and the exchange keeps its own "
            f"time. If the clock is wrong, correct it now. If it is right, {remedy}"
        )


def current_guard() -> GuardedClock | None:
    """The clock of the service in this context, if there is one."""
    return GUARDS.get(current())


def duration_text(ns: int) -> str:
    """A length of time in the unit that suits it."""
    seconds = abs(ns) / 1e9
    for unit, length_s in (("days", 86_400), ("hours", 3_600)):
        if seconds >= 1.5 * length_s:
            return f"{seconds / length_s:.1f} {unit}"
    return f"{seconds:.3f} s"


def jump_text(jump_ns: int) -> str:
    """The size and the direction of a jump."""
    return f"{duration_text(jump_ns)} {'back' if jump_ns < 0 else 'ahead'}"
