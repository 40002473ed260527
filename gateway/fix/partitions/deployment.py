"""A FIX gateway or drop copy for common sessions."""

from __future__ import annotations

import asyncio
from collections import ChainMap
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, cast, final

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.gateway.fix.deployment import Deployment, Process
from replicated_exchange.gateway.fix.partitions.links import Link, Links
from replicated_exchange.gateway.fix.partitions.merging import PartitionedDropCopy
from replicated_exchange.gateway.fix.partitions.trading import PartitionedTrading
from replicated_exchange.gateway.metrics import Gauge
from replicated_exchange.oms.commands import HOME
from replicated_exchange.oms.queries.catalog import ValuesOfInstruments
from replicated_exchange.oms.queries.instrument_names import InstrumentNames


class _AllNames:
    """InstrumentNames of all partitions."""

    def __init__(self, links: list[Link], query: ValuesOfInstruments) -> None:
        self._names = {link: InstrumentNames(partial(self._ask, link), {}, query) for link in links}
        self.by_symbol = ChainMap(*(each.by_symbol for each in self._names.values()))

    @staticmethod
    async def _ask(link: Link, request: tuple[Any, ...]) -> Any:
        return await link.client.query("node", request)

    async def read(self) -> None:
        await asyncio.gather(*(each.read() for link, each in self._names.items() if link.is_ready))


@final
class AllPartitions(Deployment):
    """A gateway of home with a client of each partition. See Links for the arguments."""

    counts_ticks = True  # for the outage of each partition

    def __init__(
        self,
        process: Process,
        connectors: Mapping[int, Callable[..., ClusterClient]],
        partition_of: Callable[[str], int],
    ) -> None:
        entry = process.open_entry(
            PartitionedDropCopy if process.is_drop_copy else PartitionedTrading
        )
        backend = entry.backend
        assert isinstance(backend, PartitionedDropCopy | PartitionedTrading), backend
        self._each = backend.merger.links
        connectors = {**connectors, HOME: process.connect}
        self._links = Links(backend.merger, connectors, partition_of, process.on_state)
        super().__init__(process, entry, cast(ClusterClient, self._links))

    def gauges(self, usual: dict[str, Gauge]) -> dict[str, Gauge]:
        text = "Partitions that a gateway for common sessions cannot reach"
        own = {"missing_partitions": Gauge(text, lambda: sum(link.is_down for link in self._each))}
        backend = self.entry.backend
        if isinstance(backend, PartitionedTrading):
            own["commands_pending"] = usual["commands_pending"]._replace(
                value=lambda: sum(session.pending for session in backend.common_sessions)
            )
        return usual | own

    def instrument_values(self, query: ValuesOfInstruments) -> InstrumentNames:
        return cast(InstrumentNames, _AllNames(self._each, query))

    def has_first_answers(self) -> bool:
        """Those of the partitions that have a leader."""
        ready = [link.client for link in self._each if link.is_ready]
        return bool(ready) and all(map(self.is_caught_up, ready))

    async def after_events(self) -> None:
        """A resent message must go where the original went, whatever the file says."""
        if not self.process.is_drop_copy:
            while not await self._links.placement.refresh():
                await asyncio.tasks.sleep(0.1)
