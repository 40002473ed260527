"""The page's connections to the partitions, and the queries that go to all of them."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final, NamedTuple, cast

from replicated_exchange.cluster.client import ClusterClient, ConnectionState
from replicated_exchange.cluster.errors import ClientRefused, NoQuorum
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.settings import Address
from replicated_exchange.cluster.tools import admin
from replicated_exchange.gateway.all_partitions import answers
from replicated_exchange.gateway.all_partitions.nodes import AWAY, Partitions
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.operations.compliance import AskAlerts
from replicated_exchange.gateway.operations.facts import Facts
from replicated_exchange.gateway.operations.overview import Overview
from replicated_exchange.gateway.operations.sampler import Sampler
from replicated_exchange.gateway.operations.settings import Watched
from replicated_exchange.gateway.records.log_search import Readers
from replicated_exchange.gateway.records.store_search import AskStore
from replicated_exchange.gateway.web.page.status import Questions
from replicated_exchange.oms.queries.query import Answer, Query, Values

MISSING: Final = "missing_partitions"
"""The key of an answer that lists the partitions which it lacks."""
_TIMEOUT_S: Final = 2.0
_AGAIN_S: Final = 2.0

logger = system.logger(__name__)


class Records(NamedTuple):
    """How the page asks a post-trade process; see OperationsSite."""

    store: AskStore | None
    ledger: AskStore | None
    alerts: AskAlerts | None


@dataclass(frozen=True, kw_only=True)
class FurtherPartition:
    """What OperationsSettings has for home. `connect` takes the options of ClusterClient."""

    nodes: dict[int, Address]
    processes: tuple[Watched, ...]
    marketdata: tuple[Address, ...]
    company_names: Mapping[str, str]
    connect: Callable[..., ClusterClient]
    records: Records


class Partitioned(NamedTuple):
    """The partitions from 1 on. `merged` answers for all partitions, and has no store."""

    further: Sequence[FurtherPartition]
    merged: Records


class Source(NamedTuple):
    """All ways to one partition."""

    nodes: dict[int, Address]
    cluster: Questions
    overview: Overview
    sampler: Sampler
    readers: Readers
    records: Records


class Link:
    """The client of a further partition. A restored partition refuses it, and gets a new one."""

    def __init__(self, connect: Callable[..., ClusterClient]) -> None:
        self._connect = connect
        self._refused = asyncio.Event()
        self._client = self._new_client()

    def _new_client(self) -> ClusterClient:
        self._refused.clear()
        return self._connect(on_batch=lambda _: None, on_state=self._on_state, from_event_seq=0)

    def _on_state(self, state: ConnectionState) -> None:
        if state is ConnectionState.REFUSED:
            self._refused.set()

    @property
    def leader_id(self) -> int | None:
        return self._client.leader_id

    async def query(self, sink: str, request: Any, **options: Any) -> Any:
        return await self._client.query(sink, request, **options)

    async def run(self) -> None:
        """Stay connected until canceled."""
        while True:
            try:
                with suppress(ClientRefused):
                    await self._client.start()
                    await self._refused.wait()
            finally:
                await self._client.close()
            logger.warning("a partition refuses this page: %s", self._client.refusal)
            await asyncio.tasks.sleep(_AGAIN_S)
            self._client = self._new_client()


class Connected(Partitions):
    """Asks over the connections that the page has, and not over a new one for each query."""

    def __init__(self, sources: Sequence[Source], tls: admin.Tls) -> None:
        super().__init__({number: each.nodes for number, each in enumerate(sources)}, tls)
        self._sources = sources

    async def ask(self, number: int, query: Query[Answer, *Values], *values: *Values) -> Answer:
        cluster = self._sources[number].cluster

        async def ask(nodes: admin.Addresses, tls: admin.Tls) -> Answer:
            with suppress(OSError, ValueError):
                if cluster.leader_id is not None:  # a follower may have old values
                    return await query.query(cluster.query, *values, timeout_s=_TIMEOUT_S)
            raise NoQuorum("no leader has answered")

        return await self.at(number, ask)


class PartitionedFacts(Facts):
    """The same routes with the answers of all partitions."""

    def __init__(
        self,
        sources: Sequence[Source],
        tls: admin.Tls,
        connections: Callable[[str], Awaitable[list[Any]]],
    ) -> None:
        super().__init__(sources[0].cluster, connections, len(sources))
        self._sources, self._tls = sources, tls

    async def ask(self, query: Query[Answer, *Values], *values: *Values) -> Answer:
        """An answer that cannot name the partitions which it lacks is not given."""
        partitions = Connected(self._sources, self._tls)
        try:
            found = await answers.ask(partitions, query, *values)
        except AWAY as error:
            raise ApiError(Code.EXCHANGE_AWAY, f"{error}: ask again") from error
        if not partitions.lacking or found is None:
            return found
        if not isinstance(found, dict):
            raise ApiError(Code.EXCHANGE_AWAY, f"{partitions.lack_text()}: ask again")
        return cast("Answer", found | {MISSING: sorted(partitions.lacking)})

    async def partition_of(self, symbol: str) -> int:
        """Home for an unknown instrument."""
        try:
            return await Connected(self._sources, self._tls).of_symbol(symbol)
        except AWAY as error:
            raise ApiError(Code.EXCHANGE_AWAY, str(error)) from error
