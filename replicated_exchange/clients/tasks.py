"""The background task of a client."""

from __future__ import annotations

import asyncio


async def wait_until_set(event: asyncio.Event, task: asyncio.Task[None], timeout_s: float) -> bool:
    """Wait for an event that `task` sets; False if the task or the time ends first. Raises the
    error of the task."""
    waiter = asyncio.create_task(event.wait())
    await asyncio.wait({waiter, task}, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
    waiter.cancel()
    if task.done():
        task.result()
    return event.is_set()


async def cancel(task: asyncio.Task[None] | None) -> Exception | None:
    """Cancel a task and wait for its end; returns the error that had ended it before, if any."""
    if task is None:
        return None
    task.cancel()
    (result,) = await asyncio.gather(task, return_exceptions=True)
    return result if isinstance(result, Exception) else None
