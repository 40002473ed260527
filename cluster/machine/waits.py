"""Waits that never lose a cancellation, so that a loop around them ends when its process stops."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import AbstractAsyncContextManager
from typing import Any


async def wait_at_most(
    event: asyncio.Event,
    seconds: float,
    limit_of: Callable[[float], AbstractAsyncContextManager[asyncio.Timeout]] = asyncio.timeout,
) -> bool:
    """Return whether the event is set. Before Python 3.12, `asyncio.wait_for` drops a cancellation
    that arrives together with the event. A poll passes `routine.poll_limit`."""
    earlier = _caller().cancelling()
    try:
        async with limit_of(seconds) as limit:
            await event.wait()
    except TimeoutError:
        pass
    except asyncio.CancelledError:
        # Python 3.11.2 reports a timeout in this way while a canceled task cleans up.
        if not limit.expired() or _caller().cancelling() > earlier:
            raise
    return event.is_set()


async def attempt(work: Coroutine[Any, Any, None]) -> None:
    """Run work that the caller repeats after an error. A cancellation outranks that error.

    Before Python 3.13, a TaskGroup raises only the error if both arrive together. It may also leave
    its own cancellation counted on its task, so the work gets a task to itself."""
    caller = _caller()
    try:
        await asyncio.create_task(work, name=caller.get_name())
    finally:
        if caller.cancelling():
            raise asyncio.CancelledError


def _caller() -> asyncio.Task[Any]:
    task = asyncio.current_task()
    assert task is not None, "a coroutine runs in a task"
    return task
