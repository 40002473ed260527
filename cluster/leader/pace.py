"""Under load, the leader spreads the service's routine work, such as that of a clock tick.

All nodes do a piece of it at the same time. If large pieces follow each other, the orders wait for
all of them. So the pieces are small, and a rest follows each.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from replicated_exchange.cluster.runtime import Runtime, Timer
from replicated_exchange.cluster.service import Command, Service

_BUSY_ENTRIES: Final = 100
"""A leader is under load after so many entries from one clock tick to the next."""
_REST_FACTOR: Final = 3
"""A rest takes at least this many times the CPU time of the entry before it."""
_RESTS_S: Final = 0.3
_EVEN_REST_MAX_S: Final = 0.025
"""The rests of a tick share this time, if they are as many as those of the tick before. The queues
of all processes then drain between two pieces."""
_PIECES_OF_A_WHOLE: Final = 10
"""A piece at full speed counts as so many small ones."""
_SPREAD_S: Final = 0.5
"""Work that is left so long after its tick continues at full speed."""


class Pace:
    """`submit(commands)` queues commands of the leader, and `go_on()` follows a rest."""

    def __init__(
        self,
        service: Service,
        runtime: Runtime,
        submit: Callable[..., None],
        go_on: Callable[[], None],
    ) -> None:
        self._service = service
        self._runtime = runtime
        self._submit = submit
        self._go_on = go_on
        self._entries_at_tick = 0
        self._spreads_until_s = self._even_rest_s = 0.0
        self._pieces = 0
        self._rest: Timer | None = None

    def stop(self) -> None:
        if self._rest is not None:
            self._rest.cancel()
        self._rest, self._spreads_until_s = None, 0.0

    def ticked(self, entries: int, commands: Sequence[Command]) -> None:
        """Submit the commands that are due at a tick. The leader has proposed so many `entries`."""
        is_busy, self._entries_at_tick = entries - self._entries_at_tick >= _BUSY_ENTRIES, entries
        self._spreads_until_s = self._runtime.time() + _SPREAD_S if is_busy else 0.0
        self._even_rest_s = min(_RESTS_S / self._pieces, _EVEN_REST_MAX_S) if self._pieces else 0.0
        self._pieces = 0
        if commands:
            self._submit(*(map(self._service.in_small_piece, commands) if is_busy else commands))

    def continued(self, command: Command, took_ns: int) -> None:
        """Submit the service's continuation after an entry that took so much CPU time, unless a
        rest comes first."""
        is_spread = self._runtime.time() < self._spreads_until_s
        if not (is_spread and self._service.has_only_routine_work()):
            self._pieces += _PIECES_OF_A_WHOLE
            self._submit(command)
        elif self._rest is None and took_ns:
            self._pieces += 1
            rest_s = max(_REST_FACTOR * took_ns / 1e9, self._even_rest_s)
            self._rest = self._runtime.call_later(rest_s, self._end_rest)
        elif self._rest is None:
            self._submit(self._service.in_small_piece(command))

    def _end_rest(self) -> None:
        self._rest = None
        self._go_on()
