"""The clocks of an exchange that has a time of its own: virtual, or at the real pace."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from replicated_exchange.cluster.machine import system

TURN_NS: Final = 5_000
"""What one turn of the loop takes. A service that spins until a deadline therefore reaches it."""
HURRY: Final = 8
"""During a jump at the real pace, idle time passes so much faster. An OUCH client has the least
room: it sends a heartbeat each second, and the gateway waits for 15."""
_BOOTED_NS: Final = 1_000 * 10**9


class VirtualClock:
    """The clocks of all services of one loop. They move only when the loop says so."""

    def __init__(self, start_ns: int) -> None:
        self._monotonic_ns = _BOOTED_NS
        self._slept_ns = self._busy_ns = 0
        self._boot_ns = start_ns - _BOOTED_NS
        self.boot_id = str(start_ns)
        self._rested_ns = 0
        self._stopped_at_ns: int | None = None
        """The awake time during a rest (rest.py)."""

    def monotonic_ns(self) -> int:
        return self._monotonic_ns

    def monotonic(self) -> float:
        return self._monotonic_ns / 1e9

    def steady_ns(self) -> int:
        return self._monotonic_ns + self._slept_ns

    def time_ns(self) -> int:
        return self._boot_ns + self._monotonic_ns + self._slept_ns

    def thread_time_ns(self) -> int:
        return self._busy_ns

    def awake_ns(self) -> int:
        """The monotonic clock without the rests."""
        return self._stopped_at_ns or self._monotonic_ns - self._rested_ns

    def awake(self) -> float:
        return (self._stopped_at_ns or self._monotonic_ns - self._rested_ns) / 1e9

    def stop_awake_time(self) -> None:
        self._stopped_at_ns = self.awake_ns()

    def continue_awake_time(self) -> None:
        self._rested_ns = self._monotonic_ns - self.awake_ns()
        self._stopped_at_ns = None

    def turn(self) -> None:
        """Count one turn of the loop."""
        self._monotonic_ns += TURN_NS
        self._busy_ns += TURN_NS

    def wait(self, seconds: float) -> None:
        """Let time pass for all clocks and timers."""
        self._monotonic_ns += round(seconds * 1e9)

    def step(self, by_ns: int) -> None:
        """Set the wall clock alone, as a time service does."""
        self._boot_ns += by_ns

    def suspend(self, duration_ns: int) -> None:
        """Let time pass as it does while all machines sleep: no timer notices it."""
        self._slept_ns += duration_ns


class PacedClock:
    """The clocks of all services of one loop. They run as the machine's do, and can skip ahead."""

    def __init__(self) -> None:
        self._waited_ns = _BOOTED_NS - system.real.monotonic_ns()
        self._slept_ns = 0
        self._boot_ns = system.real_time_ns() - _BOOTED_NS
        self.boot_id = str(self._boot_ns)
        self.thread_time_ns = system.real.thread_time_ns
        self.jumps = 0
        """The number of jumps that are under way."""

    def start_at(self, time_ns: int) -> None:
        """Set the wall clock, before any service reads it."""
        self._boot_ns = time_ns - self.steady_ns()

    def monotonic_ns(self) -> int:
        return system.real.monotonic_ns() + self._waited_ns

    def monotonic(self) -> float:
        return (system.real.monotonic_ns() + self._waited_ns) / 1e9

    def steady_ns(self) -> int:
        return self.monotonic_ns() + self._slept_ns

    def time_ns(self) -> int:
        return self._boot_ns + self.steady_ns()

    def wait(self, seconds: float) -> None:
        """Skip time for all clocks and timers."""
        self._waited_ns += round(seconds * 1e9)

    def suspend(self, duration_ns: int) -> None:
        """Skip time as it passes while all machines sleep: no timer notices it."""
        self._slept_ns += duration_ns

    @contextmanager
    def jumping(self) -> Iterator[None]:
        """Let the loop shorten its idle time by HURRY meanwhile."""
        self.jumps += 1
        try:
            yield
        finally:
            self.jumps -= 1
