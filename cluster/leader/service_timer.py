"""The leader's part in the timer of a service, whose command opens a log entry.

The clock tick comes once a second and takes its place in the queue. The timer is exact instead: no
command with a later time stamp than its deadline is applied before the timer's command.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Collection
from typing import Final

from replicated_exchange import native
from replicated_exchange.cluster.codec import ClientFrame, pack_commands
from replicated_exchange.cluster.runtime import Runtime, Timer
from replicated_exchange.cluster.service import Service

CLIENTS_AWAITED_S: Final = 1.0
"""The longest time for which a new leader stops the timer, so that the clients can connect and send
again what its predecessor has not logged."""
_LOOK_FOR_CLIENTS_S: Final = 0.005
_SHORTEST_SLEEP_S: Final = 0.000_1
_RANDOM_BYTES: Final = 16


class ServiceTimer:
    """`wake` proposes an entry if the node can. `clients` returns the connected clients."""

    __slots__ = native.slots_of("ServiceTimer")

    def __init__(
        self,
        service: Service,
        runtime: Runtime,
        now_ns: Callable[[], int],
        rng: random.Random,
        clients: Callable[[], Collection[str]],
        wake: Callable[[], None],
    ) -> None:
        self._service = service
        self._runtime = runtime
        self._now_ns = now_ns
        self._rng = rng
        self._clients = clients
        self._wake = wake
        self._timer: Timer | None = None
        self._awaits_until_s: float | None = None
        """Not None while a deadline from an earlier term has not been renewed."""

    def begin(self) -> None:
        """Call at the start of a term."""
        has_deadline = self._service.timer_ns() is not None
        self._awaits_until_s = self._runtime.time() + CLIENTS_AWAITED_S if has_deadline else None
        self.arm()

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def arm(self) -> None:
        """Call after each applied entry."""
        self.stop()
        if (due_ns := self._service.timer_ns()) is None:
            self._awaits_until_s = None
            return
        wait_s = (due_ns - self._now_ns()) / 1e9
        if self._awaits_until_s is not None:
            wait_s = _LOOK_FOR_CLIENTS_S
        self._timer = self._runtime.call_later(max(wait_s, _SHORTEST_SLEEP_S), self._ring)

    def _ring(self) -> None:
        self.arm()  # the loop may be early, or an entry in flight
        self._wake()

    def head(self, now_ns: int, *, has_others: bool, is_behind: bool) -> ClientFrame | None:
        """Return the frame that opens the entry of this time, if it needs one. `has_others` says
        whether commands wait for that entry. With `is_behind` an earlier entry is not applied yet.
        It may set a deadline, so other commands get the timer's command in any case."""
        service = self._service
        is_new_leader = self._awaits_until_s is not None
        if self._awaits_until_s is not None:
            is_complete = set(service.clients_in_use()) <= set(self._clients())
            if not is_complete and self._runtime.time() < self._awaits_until_s:
                return None
            self._awaits_until_s = None
        elif is_behind:
            if not has_others:
                return None
        elif (due_ns := service.timer_ns()) is None or due_ns > now_ns:
            return None
        command = service.timer_command(self._rng.randbytes(_RANDOM_BYTES), is_new_leader)
        return ClientFrame("", 0, 0, pack_commands([command]))
