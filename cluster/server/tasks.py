"""The background tasks of one part of a process."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from typing import Any

from replicated_exchange.cluster.server.failures import report_failure


class Tasks:
    """Keeps each task until it ends, and reports its exception at once (failures.py)."""

    def __init__(self) -> None:
        self.has_started = False
        """Whether there has been a task."""
        # A set would cancel them in an order that differs between two runs of a seed.
        self._running: dict[asyncio.Task[None], None] = {}

    def spawn(self, work: Coroutine[Any, Any, None], name: str | None = None) -> None:
        task = asyncio.create_task(work, name=name)
        self.has_started, self._running[task] = True, None
        task.add_done_callback(self._running.pop)
        task.add_done_callback(report_failure)

    def cancel(self) -> None:
        for task in self._running:
            task.cancel()

    async def close(self) -> None:
        """Cancel the tasks, and wait for their end."""
        self.cancel()
        await asyncio.gather(*self._running, return_exceptions=True)
