"""Deferred work for clients, so that no client blocks the event loop."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final

from replicated_exchange.cluster.runtime import Runtime

SLICE_S: Final = 0.002
"""Time that one connection may use per turn. It must stay far below the election timeout
(cluster.suspect_after_ms)."""


class Turns:
    """A FIFO queue of work for all connections of a port. Each turn of the loop runs as many items
    as fit into a time slice, and at least one. The queue is bounded because a connection has at
    most one item of each kind in it."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._waiting: deque[Callable[[], None]] = deque()

    def __bool__(self) -> bool:
        """Whether any work is queued."""
        return bool(self._waiting)

    def add(self, piece: Callable[[], None]) -> None:
        """Run `work` in a later turn of the loop. It should take at most one slice, and may queue
        itself again."""
        if not self._waiting:
            self._runtime.call_soon(self._run)
        self._waiting.append(piece)

    def _run(self) -> None:
        end_s = self._runtime.time() + SLICE_S
        while self._waiting:
            self._waiting[0]()  # stays queued meanwhile, so add() schedules no second run
            self._waiting.popleft()
            if self._runtime.time() >= end_s:
                break
        if self._waiting:
            self._runtime.call_soon(self._run)
