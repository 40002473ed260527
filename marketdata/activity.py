"""Lets repeated questions to the leader rest while the log has no new events.

The leader sends a client the log's position each second in which it has moved, and at once when it
moves after a quiet second (cluster/client_port/port.py).
"""

from __future__ import annotations

import asyncio
from typing import Final

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.clocks.routine import poll_limit
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.waits import wait_at_most

QUIET_S: Final = 2.5
"""Without a position for this long, the leader has had a quiet second."""
LONGEST_REST_S: Final = 10.0


class LogActivity:
    """Make one for each client."""

    def __init__(self, cluster: ClusterClient) -> None:
        self._cluster = cluster
        self._moved_s = system.monotonic()
        self._has_moved = asyncio.Event()
        cluster.also_deliver_to(self._on_position)

    def _on_position(self, _: object) -> None:
        self._moved_s = system.monotonic()
        self._has_moved.set()

    async def rest(self) -> None:
        """Return when the leader's answers may have changed. A client that no leader serves, such
        as one at a reading site, gets no positions and does not rest."""
        if self._cluster.is_level and system.monotonic() - self._moved_s > QUIET_S:
            self._has_moved.clear()
            await wait_at_most(self._has_moved, LONGEST_REST_S, poll_limit)
