"""Reads the samples of gateways, nodes and market data, and joins them into traces."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from itertools import islice
from typing import Final, NamedTuple, TypeAlias

from replicated_exchange.cluster.errors import NO_NODE_ANSWERS, Unreachable, are_all_down
from replicated_exchange.cluster.replication.traces import (
    NODE_PAGE,
    SAMPLES_KEPT,
    TRACES_QUERY,
    ClientSample,
    NodeSample,
)
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import (
    MARKET_DATA,
    NODE,
    Process,
    ProcessKind,
)
from replicated_exchange.exchange.connections.http_client import CONNECT_ERRORS, get_json, one_ready
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.connections.pairs import absent_among
from replicated_exchange.exchange.tracing.spans import Trace, joined
from replicated_exchange.marketdata.arrivals import ARRIVALS_MAX

_TIMEOUT_S: Final = 3.0
_SETTLE_S: Final = 0.1
"""Followers and market data may see an entry after the gateway has answered it."""
_KEPT: Final = 4 * SAMPLES_KEPT


class _Named(NamedTuple):
    """A process with its name among those of all partitions."""

    name: str
    partition: int
    process: Process


_Samples: TypeAlias = tuple[_Named, ClientSample, dict[str, NodeSample]]
"""Those of one request: of its gateway, and of the nodes by their names."""


def _named(config: Config, *kinds: ProcessKind) -> list[_Named]:
    processes = config.processes(*kinds)
    return [_Named(config.full_name(each.name), config.partition, each) for each in processes]


class Collector:
    """Each call of `read` returns the traces that no earlier call has returned. Raises ConfigError
    if the operator's certificate cannot be used."""

    def __init__(self, partitions: Sequence[Config]) -> None:
        self.problems: dict[str, str] = {}
        """Why a process has given no samples at the last `read`, by its name."""
        self.unmatched_ns: list[int] = []
        """The times of the gateways' samples for which that `read` has found none at a node."""
        self._tls = Nodes(partitions[0]).tls
        # The common gateways, which are home's, also have the requests of each other partition.
        with_home = {0: partitions[0].of_partition(0)} | {one.partition: one for one in partitions}
        self._gateways = [
            each
            for config in with_home.values()
            for each in _named(config)
            if each.process.kind.takes_orders
        ]
        self._nodes = [each for config in partitions for each in _named(config, NODE)]
        self._market_data = {config.partition: _named(config, MARKET_DATA) for config in partitions}
        self._has_partitions = bool(partitions[0].partitions)
        self._last_ids: dict[str, str] = {}
        self._of_nodes: dict[str, dict[str, NodeSample]] = {each.name: {} for each in self._nodes}

    async def read(self) -> list[Trace]:
        """The oldest trace comes first. Raises Unreachable if no node gives its samples."""
        self.problems, self.unmatched_ns = {}, []
        of_gateways = await asyncio.gather(*map(self._read_gateway, self._gateways))
        answering = {e.process.client_id for e in self._gateways if e.name not in self.problems}
        absent = await absent_among(e.process for e in self._gateways if e.name in self.problems)
        for gateway in self._gateways:
            # The other one of a pair has no requests, and an optional one may be scaled down.
            if gateway.process.client_id in answering or gateway.name in absent:
                self.problems.pop(gateway.name, None)
        await asyncio.tasks.sleep(_SETTLE_S)
        errors = await asyncio.gather(*map(self._read_node, self._nodes))
        if are_all_down(errors):
            raise Unreachable(NO_NODE_ANSWERS)
        if all(errors):
            raise Unreachable("; ".join(self.problems[node.name] for node in self._nodes))
        found: dict[int, list[_Samples]] = {number: [] for number in self._market_data}
        partition_of = {node.name: node.partition for node in self._nodes}
        for gateway, samples in zip(self._gateways, of_gateways, strict=True):
            for sample in samples:
                self._last_ids[gateway.name] = name = sample.trace_id
                nodes = {node: kept[name] for node, kept in self._of_nodes.items() if name in kept}
                if nodes:
                    found[partition_of[min(nodes)]].append((gateway, sample, nodes))
                else:
                    self.unmatched_ns.append(sample.received_ns)
        traces = [trace for item in found.items() for trace in await self._joined(*item)]
        return sorted(traces, key=lambda trace: trace.root.start_ns)

    async def _joined(self, partition: int, found: Sequence[_Samples]) -> list[Trace]:
        last_messages = [_last_message(next(iter(nodes.values()))) for _, _, nodes in found]
        applied = await self._read_market_data(partition, sorted(set(last_messages) - {0}))
        traces = [
            joined(name, gateway.kind.verb.split()[-1], sample, nodes, applied.get(last))
            for ((name, _, gateway), sample, nodes), last in zip(found, last_messages, strict=True)
        ]
        return [replace(e, partition=partition) for e in traces] if self._has_partitions else traces

    async def _read_gateway(self, gateway: _Named) -> list[ClientSample]:
        http, path = gateway.process.http, f"/traces?after={self._last_ids.get(gateway.name, '')}"
        try:
            return [ClientSample(*row) for row in await get_json(http, path, _TIMEOUT_S)]
        except (*CONNECT_ERRORS, ValueError, TypeError):
            self.problems[gateway.name] = f"{gateway.name} returns no trace samples at {http}"
            return []

    async def _read_node(self, node: _Named) -> Exception | None:
        """Continue with the last known sample. If the node has another one under that serial
        number, or none, it has restarted or has dropped it. Returns the error if it fails."""
        failure = None
        kept = self._of_nodes[node.name]
        last = next(reversed(kept.values()), None)
        try:
            page = await self._page(node.process, last.serial - 1 if last else 0)
            if last and page[:1] != [last]:
                page = await self._page(node.process, 0)
            for _ in range(2 * SAMPLES_KEPT // NODE_PAGE):
                for sample in page:
                    kept.pop(sample.trace_id, None)
                    kept[sample.trace_id] = sample
                if len(page) < NODE_PAGE:
                    break
                page = await self._page(node.process, page[-1].serial)
        except (Unreachable, ValueError) as error:
            self.problems[node.name] = f"{node.name} returns no trace samples: {error}"
            failure = error
        for name in list(islice(kept, max(len(kept) - _KEPT, 0))):
            del kept[name]
        return failure

    async def _page(self, node: Process, after: int) -> list[NodeSample]:
        rows = await admin.query(
            *(node.addresses["node_client"], "node", (TRACES_QUERY, after)),
            timeout_s=_TIMEOUT_S,
            node_id=node.number,
            tls=self._tls,
        )
        if rows is None:
            raise ValueError("it was started with trace.one_in = 0")
        return [NodeSample(*row) for row in rows]

    async def _read_market_data(
        self, partition: int, numbers: Sequence[int]
    ) -> dict[int, tuple[str, int]]:
        by_address = {each.process.http: each for each in self._market_data[partition]}
        name, _, process = by_address[await one_ready(list(by_address))]
        applied: dict[int, tuple[str, int]] = {}
        for start in range(0, len(numbers), ARRIVALS_MAX):
            asked = numbers[start : start + ARRIVALS_MAX]
            path = f"/arrivals?messages={','.join(map(str, asked))}"
            try:
                times_ns = (await get_json(process.http, path, _TIMEOUT_S))["applied_ns"]
            except (*CONNECT_ERRORS, ValueError):
                self.problems[name] = f"{name} returns no trace times at {process.http}"
                break
            pairs = zip(asked, times_ns, strict=True)
            applied |= {number: (name, time_ns) for number, time_ns in pairs if time_ns}
        return applied


def _last_message(sample: NodeSample) -> int:
    """0 for an entry without messages."""
    return sample.next_message - 1 if sample.next_message > sample.first_message else 0
