"""Limits the share of a process's time that its pages use.

Gateways and market data build their pages on the event loop that also handles orders or the feed,
and a long page takes milliseconds. So one page is built at a time, the loop runs in between, and
the time used is paid for with a pause before the next page. No number of readers can stop orders or
the feed.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

from replicated_exchange.cluster.machine import system

SHARE = 0.25
"""Default for the largest share of the time."""
MAX_WAITING = 200
"""Further readers are asked to try again later."""
_SHORTEST_PAUSE_S = 0.002
"""A debt below this is carried over: a timer has no finer steps, and short pages are many."""


class TooManyReaders(Exception):
    """There is no room in the queue."""


class ReaderShare:
    """Build a page inside `async with share.turn():`, without any await."""

    def __init__(
        self, clock: Callable[[], float] = system.monotonic, *, share: float = SHARE
    ) -> None:
        self.waiting = 0
        """Readers that wait or are being served."""
        self.refused = 0
        self._clock = clock
        self._share = share
        self._lock = asyncio.Lock()
        self._paid_at_s = 0.0
        """When the time used so far is paid for."""

    @asynccontextmanager
    async def turn(self) -> AsyncIterator[None]:
        """First come, first served. Raises TooManyReaders."""
        if self.waiting >= MAX_WAITING:
            self.refused += 1
            raise TooManyReaders
        self.waiting += 1
        try:
            async with self._lock:
                debt_s = self._paid_at_s - self._clock()
                await asyncio.tasks.sleep(debt_s if debt_s >= _SHORTEST_PAUSE_S else 0.0)
                begun_s = self._clock()
                try:
                    yield
                finally:
                    used_s = self._clock() - begun_s
                    self._paid_at_s = max(self._paid_at_s, begun_s) + used_s / self._share
        finally:
            self.waiting -= 1
