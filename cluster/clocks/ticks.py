"""Periodic work at the multiples of its period.

Waking up costs an idle process more than the work that it then does. Timers that end at the same
multiples share one wake-up, and so do the messages that they send to a process of the same machine.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from typing import Final

EARLY_S: Final = 0.002
"""A timer may fire this much before its time, because uvloop counts in milliseconds."""


def until_tick_s(now_s: float, period_s: float) -> float:
    """Return the time until the next multiple of the period."""
    return period_s - (now_s + EARLY_S) % period_s + EARLY_S


def next_tick(period_s: float) -> Awaitable[None]:
    """Sleep until the next multiple of the period."""
    return asyncio.tasks.sleep(until_tick_s(asyncio.get_running_loop().time(), period_s))
