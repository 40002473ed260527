"""While the records lack CPU time, the leader leaves a pause between its log entries.

A busy leader proposes an entry as soon as the last one is committed. Each entry has a fixed cost in
all nodes and gateways, so these processes use up any CPU time that is free. If they share their
cores with the post-trade process, fewer and larger entries leave that time to the records.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.cores import CoreTimes
from replicated_exchange.cluster.runtime import Runtime, Timer

SPACE_S: Final = 0.006
"""The time from one entry to the next."""
LASTS_S: Final = 30.0
"""The spacing ends so long after the last report. The records catch up as soon as it starts, so a
short time would only make their lag oscillate."""
_SHORTEST_WAIT_S: Final = 0.001
"""The resolution of the loop's timers."""
_CROWDED: Final = 0.25
"""The cores are crowded if the leader waits for one for this share of the time that it runs."""

logger = system.logger(__name__)


class Spacing:
    """`switch(is_on)` follows each start and end of the spacing, and `go_on()` each pause."""

    def __init__(
        self,
        runtime: Runtime,
        switch: Callable[[bool], None],
        go_on: Callable[[], None],
        times: Callable[[], CoreTimes],
    ) -> None:
        self._runtime, self._switch, self._go_on, self._times = runtime, switch, go_on, times
        self._last_times = CoreTimes(0, 0)
        self._next_entry_s = 0.0
        self._end: Timer | None = None
        self._pause: Timer | None = None

    def records_lag(self) -> None:
        """A pause would not help records that have cores of their own, or wait for a disk."""
        before, now = self._last_times, self._times()
        self._last_times = now
        if now.waited_ns - before.waited_ns <= _CROWDED * (now.ran_ns - before.ran_ns):
            return
        if self._end is None:
            logger.info("the records lack CPU time: spacing the log entries by %g s", SPACE_S)
            self._switch(True)
        else:
            self._end.cancel()
        self._end = self._runtime.call_later(LASTS_S, self.stop)

    def proposed(self, *, has_backlog: bool) -> None:
        """Note an entry. Commands for which it had no room follow it at once."""
        self._next_entry_s = 0.0 if has_backlog else self._runtime.time() + SPACE_S

    def delays_entry(self) -> bool:
        """Whether the next entry must wait for `go_on`."""
        left_s = self._next_entry_s - self._runtime.time()
        if self._pause is None and left_s >= _SHORTEST_WAIT_S:
            self._pause = self._runtime.call_later(left_s, self._end_pause)
        return self._pause is not None

    def _end_pause(self) -> None:
        self._pause, self._next_entry_s = None, 0.0
        self._go_on()

    def stop(self) -> None:
        """A pause that is under way still ends with `go_on`."""
        if self._end is not None:
            self._end.cancel()
            self._end = None
            self._switch(False)
