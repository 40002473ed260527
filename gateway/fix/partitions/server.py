"""The processes of the common FIX gateway and the common drop copy."""

from __future__ import annotations

import asyncio
from collections import ChainMap
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final, cast

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.gateway.fix.faults.order_entry import FaultyOrderEntry
from replicated_exchange.gateway.fix.partitions.links import Link, Links
from replicated_exchange.gateway.fix.partitions.merging import Merging, PartitionedDropCopy
from replicated_exchange.gateway.fix.partitions.order_entry import PartitionedOrderEntry
from replicated_exchange.gateway.fix.server import DropCopyGateway, FaultyFixGateway, FixGateway
from replicated_exchange.gateway.metrics import Gauge
from replicated_exchange.gateway.process import OrderEntry
from replicated_exchange.oms.commands import HOME
from replicated_exchange.oms.queries.instrument_names import InstrumentNames


class _AllNames:
    """InstrumentNames of all partitions."""

    def __init__(self, links: list[Link]) -> None:
        self._names = {link: InstrumentNames(partial(self._ask, link), {}) for link in links}
        self.by_symbol = ChainMap(*(each.by_symbol for each in self._names.values()))

    @staticmethod
    async def _ask(link: Link, request: tuple[Any, ...]) -> Any:
        return await link.client.query("node", request)

    async def read(self) -> None:
        await asyncio.gather(*(each.read() for link, each in self._names.items() if link.is_ready))


class _Common(FixGateway):
    """A gateway of home with a client of each partition."""

    def __init__(
        self,
        *arguments: Any,
        connectors: Mapping[int, Callable[..., ClusterClient]],
        partition_of: Callable[[str], int],
        **options: Any,
    ) -> None:
        """`connectors` and `partition_of` are those of Links, and the rest those of FixGateway."""
        super().__init__(*arguments, **options)
        of_home = partial(self._make_cluster, self.settings.gateway_id, self.settings.nodes)
        self._connectors = dict(connectors)
        self._connectors[HOME], self._partition_of = of_home, partition_of

    def _needs_every_tick(self) -> bool:
        return True  # the outage of each partition counts ticks

    @property
    def _each(self) -> list[Link]:
        return cast(Merging, self._fix).links

    def _open(self, loop: asyncio.AbstractEventLoop) -> tuple[OrderEntry, ClusterClient]:
        self._sessions_entry = entry = cast(Merging, self._open_order_entry(loop))
        self._links = Links(entry, self._connectors, self._partition_of, self._on_cluster_state)
        cluster = cast(ClusterClient, self._links)
        entry.attach(cluster)
        return entry, cluster

    def _gauges(self) -> dict[str, Gauge]:
        text = "Partitions that a gateway for common sessions cannot reach"
        missing = Gauge(text, lambda: sum(link.is_down for link in self._each))
        return super()._gauges() | {"missing_partitions": missing}

    async def _prepare(self, cluster: ClusterClient) -> None:
        await super()._prepare(cluster)
        self._names = cast(InstrumentNames, _AllNames(self._each))

    def _has_first_answers(self, cluster: ClusterClient) -> bool:
        """Those of the partitions that have a leader."""
        has_answers = super()._has_first_answers
        ready = [link.client for link in self._each if link.is_ready]
        return bool(ready) and all(map(has_answers, ready))


class PartitionedGateway(_Common):
    """Order entry."""

    _order_entry_class: Callable[..., PartitionedOrderEntry] = PartitionedOrderEntry

    def _gauges(self) -> dict[str, Gauge]:
        gauges, entry = super()._gauges(), cast(PartitionedOrderEntry, self._fix)
        pending = gauges["commands_pending"]._replace(
            value=lambda: sum(session.pending for session in entry.common_sessions)
        )
        return gauges | {"commands_pending": pending}

    async def _on_caught_up(self) -> None:
        """A resent message must go where the original went, whatever the file says."""
        while not await self._links.placement.refresh():
            await asyncio.tasks.sleep(0.1)
        await super()._on_caught_up()


class _FaultyCommonEntry(FaultyOrderEntry, PartitionedOrderEntry):
    """A fault that concerns an order comes from the partition of that order."""


class FaultyCommonGateway(PartitionedGateway, FaultyFixGateway):
    """Order entry of a test exchange."""

    _order_entry_class = _FaultyCommonEntry


class PartitionedDropCopyGateway(_Common, DropCopyGateway):
    """The drop copy."""

    _order_entry_class = PartitionedDropCopy


COMMON: Final[dict[object, Callable[..., FixGateway]]] = {
    FixGateway: PartitionedGateway,
    FaultyFixGateway: FaultyCommonGateway,
    DropCopyGateway: PartitionedDropCopyGateway,
}
"""The gateway for common sessions in the place of each other one."""
