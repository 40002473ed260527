"""When the market-data process has applied recent messages, for `exchange cluster trace`.

The feed does not show which orders are sampled, so every delivery is noted, in 16 bytes.
"""

from __future__ import annotations

from array import array
from bisect import bisect_right
from collections.abc import Callable
from typing import Final

from replicated_exchange import native

ARRIVALS_MAX: Final = 200
"""Messages in one request."""
DELIVERIES_KEPT: Final = 1 << 17
"""At least so many, and at most twice as many."""


class Arrivals:
    """The times of recent deliveries, each of which has some consecutive messages."""

    def __init__(self, clock_ns: Callable[[], int]) -> None:
        self._clock_ns = clock_ns
        self._firsts, self._times_ns = array("q"), array("q")
        self._end = 0

    @native.twin
    def note(self, first: int, count: int) -> None:
        """The messages from number `first` on are in the books now."""
        firsts = self._firsts
        if first != self._end:  # the start, or numbers that a restore has skipped
            del firsts[:], self._times_ns[:]
        elif len(firsts) >= 2 * DELIVERIES_KEPT:
            del firsts[:DELIVERIES_KEPT], self._times_ns[:DELIVERIES_KEPT]
        firsts.append(first)
        self._times_ns.append(self._clock_ns())
        self._end = first + count

    def time_ns(self, number: int) -> int | None:
        """When a message was applied, in ns since 1970; None: not yet, or too long ago."""
        place = bisect_right(self._firsts, number)
        return self._times_ns[place - 1] if place and number < self._end else None
