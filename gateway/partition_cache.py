"""The partition of each instrument, for a gateway that serves all partitions."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from replicated_exchange.cluster.client import ClusterClient, ConnectionState
from replicated_exchange.oms.commands import HOME
from replicated_exchange.oms.queries import catalog

REFRESH_S: Final = 0.5


class Placement:
    """An instrument never moves, so `partitions` only grows. Every partition knows the instruments
    of the others, so one leader is enough to fill it."""

    def __init__(self, clients: Mapping[int, ClusterClient]) -> None:
        self._clients = clients
        self.partitions: dict[str, int] = {}
        """By symbol."""
        self._totals: dict[int, int] = {}

    def of(self, symbol: str) -> int:
        """Home rejects the requests for an unknown symbol."""
        return self.partitions.get(symbol, HOME)

    async def follow(self) -> None:
        """Refresh until canceled."""
        while True:
            await asyncio.tasks.sleep(REFRESH_S)
            await self.refresh()

    async def refresh(self) -> bool:
        """Ask all leaders for instruments that are new. Return whether one has answered."""
        ready = (n for n, each in self._clients.items() if each.state is ConnectionState.READY)
        return any(await asyncio.gather(*map(self._read, ready)))

    async def _read(self, number: int) -> bool:
        ask, rows = self._clients[number].query, list[tuple[str, int]]()
        with suppress(TimeoutError, ValueError):
            known = self._totals.get(number, 0)
            total = (await catalog.PLACED.query(ask, known))["total"]
            while total != known and len(rows) < total:
                page = await catalog.PLACED.query(ask, len(rows))
                if page["total"] != total:  # an addition has shifted the rows
                    total, rows = page["total"], []
                else:
                    rows += page["placed"]
            for symbol, partition in dict(rows).items():
                self.partitions[symbol] = min(partition, self.partitions.get(symbol, partition))
            self._totals[number] = total
            return True
        return False
