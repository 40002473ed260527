"""Reads the samples of gateways, nodes and market data, and joins them into traces."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from itertools import islice
from typing import Final

from cluster import admin
from cluster.errors import NO_NODE_ANSWERS, NOT_LISTENING, Unreachable
from cluster.traces import NODE_PAGE, SAMPLES_KEPT, TRACES_QUERY, ClientSample, NodeSample
from exchange.config.file import Config
from exchange.config.process_table import MARKET_DATA, NODE, Process
from exchange.config.settings import client_tls
from exchange.http_client import CONNECT_ERRORS, get_json, one_ready
from exchange.tracing.spans import Trace, joined
from marketdata.arrivals import ARRIVALS_MAX

_TIMEOUT_S: Final = 3.0
_SETTLE_S: Final = 0.1
"""Followers and market data may see an entry after the gateway has answered it."""
_KEPT: Final = 4 * SAMPLES_KEPT


class Collector:
    """Each call of `read` returns the traces that no earlier call has returned. Raises ConfigError
    if the operator's certificate cannot be used."""

    def __init__(self, config: Config) -> None:
        self.problems: dict[str, str] = {}
        """Why a process has given no samples at the last `read`, by its name."""
        self._tls = client_tls(config)
        self._gateways = [each for each in config.processes() if each.kind.takes_orders]
        self._nodes = config.processes(NODE)
        self._market_data = {each.http: each for each in config.processes(MARKET_DATA)}
        self._last_ids: dict[str, str] = {}
        self._of_nodes: dict[str, dict[str, NodeSample]] = {each.name: {} for each in self._nodes}

    async def read(self) -> list[Trace]:
        """The oldest trace comes first. Raises Unreachable if no node gives its samples."""
        self.problems = {}
        of_gateways = await asyncio.gather(*map(self._read_gateway, self._gateways))
        answering = {each.client_id for each in self._gateways if each.name not in self.problems}
        for gateway in self._gateways:
            if gateway.client_id in answering:  # the other one of a pair has no requests
                self.problems.pop(gateway.name, None)
        await asyncio.sleep(_SETTLE_S)
        await asyncio.gather(*map(self._read_node, self._nodes))
        if all(node.name in self.problems for node in self._nodes):
            problems = [self.problems[node.name] for node in self._nodes]
            if all(each.endswith(NOT_LISTENING) for each in problems):
                raise Unreachable(NO_NODE_ANSWERS)
            raise Unreachable("; ".join(problems))
        found = []
        for gateway, samples in zip(self._gateways, of_gateways, strict=True):
            for sample in samples:
                self._last_ids[gateway.name] = name = sample.trace_id
                nodes = {node: kept[name] for node, kept in self._of_nodes.items() if name in kept}
                if nodes:  # otherwise it is no order, or older than the nodes' samples
                    found.append((gateway, sample, nodes))
        last_messages = [_last_message(next(iter(nodes.values()))) for _, _, nodes in found]
        applied = await self._read_market_data(sorted(set(last_messages) - {0}))
        traces = [
            joined(gateway.name, gateway.kind.verb.split()[-1], sample, nodes, applied.get(last))
            for (gateway, sample, nodes), last in zip(found, last_messages, strict=True)
        ]
        return sorted(traces, key=lambda trace: trace.root.start_ns)

    async def _read_gateway(self, gateway: Process) -> list[ClientSample]:
        path = f"/traces?after={self._last_ids.get(gateway.name, '')}"
        try:
            return [ClientSample(*row) for row in await get_json(gateway.http, path, _TIMEOUT_S)]
        except (*CONNECT_ERRORS, ValueError, TypeError):
            self.problems[gateway.name] = (
                f"{gateway.name} returns no trace samples at {gateway.http}"
            )
            return []

    async def _read_node(self, node: Process) -> None:
        """Continue with the last known sample. If the node has another one under that serial
        number, or none, it has restarted or has dropped it."""
        kept = self._of_nodes[node.name]
        last = next(reversed(kept.values()), None)
        try:
            page = await self._page(node, last.serial - 1 if last else 0)
            if last and page[:1] != [last]:
                page = await self._page(node, 0)
            for _ in range(2 * SAMPLES_KEPT // NODE_PAGE):
                for sample in page:
                    kept.pop(sample.trace_id, None)
                    kept[sample.trace_id] = sample
                if len(page) < NODE_PAGE:
                    break
                page = await self._page(node, page[-1].serial)
        except (Unreachable, ValueError) as error:
            self.problems[node.name] = f"{node.name} returns no trace samples: {error}"
        for name in list(islice(kept, max(len(kept) - _KEPT, 0))):
            del kept[name]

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

    async def _read_market_data(self, numbers: Sequence[int]) -> dict[int, tuple[str, int]]:
        process = self._market_data[await one_ready(list(self._market_data))]
        applied: dict[int, tuple[str, int]] = {}
        for start in range(0, len(numbers), ARRIVALS_MAX):
            asked = numbers[start : start + ARRIVALS_MAX]
            path = f"/arrivals?messages={','.join(map(str, asked))}"
            try:
                times_ns = (await get_json(process.http, path, _TIMEOUT_S))["applied_ns"]
            except (*CONNECT_ERRORS, ValueError):
                self.problems[process.name] = (
                    f"{process.name} returns no trace times at {process.http}"
                )
                break
            pairs = zip(asked, times_ns, strict=True)
            applied |= {number: (process.name, time_ns) for number, time_ns in pairs if time_ns}
        return applied


def _last_message(sample: NodeSample) -> int:
    """0 for an entry without messages."""
    return sample.next_message - 1 if sample.next_message > sample.first_message else 0
