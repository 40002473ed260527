"""Virtual time: a clock that moves only when its event loop says so."""

from __future__ import annotations

from typing import Final

TURN_NS: Final = 5_000
"""What one turn of the loop takes. A service that spins until a deadline therefore reaches it."""
_BOOTED_NS: Final = 1_000 * 10**9


class VirtualClock:
    """The clocks of all services of one loop."""

    def __init__(self, start_ns: int) -> None:
        self._monotonic_ns = _BOOTED_NS
        self._slept_ns = self._busy_ns = 0
        self._boot_ns = start_ns - _BOOTED_NS
        self.boot_id = str(start_ns)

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
