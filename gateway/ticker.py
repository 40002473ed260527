"""The timer for the heartbeats and time limits of a process that serves clients."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from replicated_exchange.cluster.clocks.routine import UntilDue, poll_timers
from replicated_exchange.cluster.clocks.ticks import until_tick_s
from replicated_exchange.gateway.outage import TICKS_PER_S

_TICK_S: Final = 1 / TICKS_PER_S
_IDLE_TICK_S: Final = 0.5
"""The process wakes at this interval in any case, to ping the leader."""


class Ticker:
    """Calls `tick` TICKS_PER_S times a second, and twice a second while `is_idle()` holds.

    The ticks are polls (cluster/clocks/routine.py). `until_due` counts while the process is not
    idle."""

    def __init__(
        self, tick: Callable[[], None], is_idle: Callable[[], bool], until_due: UntilDue
    ) -> None:
        self._until_due = until_due
        self.is_resting = False
        self._tick, self._is_idle = tick, is_idle
        self._timer: asyncio.TimerHandle | None = None
        self._is_woken = False

    def run(self) -> None:
        """Tick now, and continue until `stop`."""
        loop = asyncio.get_running_loop()
        self.is_resting, self._is_woken = not self._is_woken and self._is_idle(), False
        pause_s = until_tick_s(loop.time(), _IDLE_TICK_S) if self.is_resting else _TICK_S
        timers = poll_timers(loop, None if self.is_resting else self._until_due)
        self._timer = timers.call_later(pause_s, self.run)
        self._tick()

    def wake(self) -> None:
        """Return to the full rate, because `is_idle()` is about to become false."""
        self._is_woken = True
        if self.is_resting:
            self.stop()
            loop = asyncio.get_running_loop()
            self._timer = loop.call_later(until_tick_s(loop.time(), _TICK_S), self.run)

    def stop(self) -> None:
        self.is_resting = False
        if self._timer is not None:
            self._timer.cancel()
