"""Collects what `exchange top` shows. A part that no process answers for is None, never old."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter, deque
from collections.abc import Mapping
from datetime import UTC, datetime
from functools import partial
from typing import Any, Final
from urllib.parse import quote

from prometheus_client.parser import text_string_to_metric_families

from replicated_exchange.cluster.client import ClusterClient, ConnectionState
from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.timings import percentile_us
from replicated_exchange.cluster.node_status import NodeStatus
from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.cluster.tools import admin
from replicated_exchange.cluster.tools.topology import problems, topology
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import NODE, Process
from replicated_exchange.exchange.config.settings import has_https
from replicated_exchange.exchange.connections.http_client import (
    CONNECT_ERRORS,
    get_json,
    get_text,
    one_ready,
    readiness,
)
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.connections.pairs import absent_among
from replicated_exchange.exchange.folders.exchange_ids import configured_exchange
from replicated_exchange.exchange.top.facts import (
    ClusterFacts,
    Durations,
    InstrumentRow,
    LatencyRow,
    MarketFacts,
    NodeRow,
    ProcessRow,
    Rates,
)
from replicated_exchange.gateway.operations.health import leader_of
from replicated_exchange.gateway.operations.history import Measurement
from replicated_exchange.gateway.operations.sampler import Reading, Sampler

LATENCY_WINDOW_S: Final = 10
RATES: Final = {
    "orders": ("orders",),
    "replaces": ("replaces",),
    "cancels": ("cancels",),
    "trades": ("trades",),
    "rejections": ("rejectedOrders", "rejectedChanges"),
}
"""The figures of gateway/operations/sampler.py that each rate adds up."""
_TIMEOUT_S: Final = 1.0
_FEW_INSTRUMENTS: Final = 500
_MANY_INSTRUMENTS_S: Final = 10.0
"""A longer list is read only this often."""
_ANSWER_BUCKET: Final = "_answer_seconds_bucket"


class Monitor:
    """An operator's connection to all nodes, within `async with`. Raises ConfigError if the
    operator's certificate cannot be used."""

    def __init__(self, config: Config) -> None:
        self._config = config
        nodes = Nodes(config)
        self._nodes = nodes.addresses
        self._tls = nodes.tls
        self._cluster_id = configured_exchange(config)
        self._others = [each for each in config.processes() if each.kind is not NODE]
        self._before = Reading(0.0, {})
        self._measured: deque[Measurement] = deque()
        self._answers: dict[str, deque[tuple[float, dict[float, float]]]] = {}
        """Recent readings of each gateway's histogram: the time, and the counts by upper edge."""
        self._instruments: list[InstrumentRow] | None = None
        self._instruments_s = 0.0

    async def __aenter__(self) -> Monitor:
        self._connect()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._disconnect()

    def _connect(self) -> None:
        name = admin.tool_name()
        self._client = ClusterClient(
            name,
            self._nodes,
            on_batch=lambda _: None,
            from_event_seq=0,
            tls=self._tls,
            cluster_id=self._cluster_id,
        )
        readers = partial(
            EventReader, name, self._nodes, tls=self._tls, cluster_id=self._cluster_id
        )
        self._sampler = Sampler(self._client, self._nodes, readers)
        self._starting = asyncio.create_task(self._client.start())  # nodes answer without a leader

    async def _disconnect(self) -> None:
        self._starting.cancel()
        with contextlib.suppress(asyncio.CancelledError, ClientRefused):
            await self._starting
        await self._client.close()

    # --- the cluster ---

    async def cluster(self) -> ClusterFacts:
        """Nodes, processes, rates since the last call, and recent latency."""
        now, processes, _ = await asyncio.gather(
            self._sampler.read(),
            asyncio.gather(*map(self._process, self._others)),
            asyncio.gather(*(self._read_answers(p) for p in self._others if p.kind.takes_orders)),
        )
        self._sampler.note_viewer()
        measured = await self._sampler.take(self._before, now)
        self._before = now
        self._measured.append(measured)
        while self._measured[0].end_s <= now.time_s - LATENCY_WINDOW_S:
            self._measured.popleft()
        leader = leader_of(now.nodes)
        followers = len(leader["peers_connected"]) if leader and leader["ready"] else -1
        members = topology(now.nodes.values(), self._nodes, self._config.observer_ids)
        of_members = [f"{title}. {text}" for title, text in problems(members)]
        return {
            "time": datetime.fromtimestamp(now.time_s, UTC).isoformat(timespec="seconds"),
            "cluster_id": next((each["cluster_id"] for each in now.nodes.values()), None),
            "leader": leader["node_id"] if leader else None,
            "quorum": 2 * (followers + 1) > len(members["voters"]),
            "topology": members,
            "nodes": [self._node(each, now.nodes, measured) for each in self._nodes],
            "processes": [*filter(None, processes)],
            "rates_per_s": _rates(measured),
            "rates_are_estimates": measured.is_estimate,
            "latency": self._latency(leader["node_id"] if leader else None),
            "warnings": [*await self._refusal(now), *of_members, *_warnings(now.nodes, leader)],
        }

    async def _refusal(self, now: Reading) -> list[str]:
        """A client that is refused for good, as after a restore, is replaced."""
        refusal = self._client.refusal if self._client.refusal_code is not None else ""
        if self._client.state is ConnectionState.REFUSED:
            await self._disconnect()
            self._connect()
        if refusal or now.nodes:
            return [refusal] if refusal else []
        answers = await admin.ask_each(self._nodes, "ping", _TIMEOUT_S, self._tls)
        return [str(each) for each in answers.values() if isinstance(each, Exception)]

    def _node(
        self, node_id: int, nodes: Mapping[int, NodeStatus], measured: Measurement
    ) -> NodeRow:
        if (status := nodes.get(node_id)) is None:
            return {"node_id": node_id, "reachable": False}
        commit_index = max(each["commit_index"] for each in nodes.values())
        return {
            "node_id": node_id,
            "reachable": True,
            "role": status["role"],
            "term": status["term"],
            "commit_index": status["commit_index"],
            "event_seq": status["event_seq"],
            "disk_free_bytes": status["disk_free_bytes"],
            "uptime_s": status["uptime_s"],
            "lag": max(commit_index - status["applied_index"], 0),
            "commands_per_s": _per_s(measured, f"commands.{node_id}"),
            "fsync_p99_us": self._durations(f"fsync.{node_id}")["p99_us"],
        }

    async def _process(self, process: Process) -> ProcessRow | None:
        is_secure = has_https(self._config, process)
        answer = await readiness(process.http, _TIMEOUT_S, has_https=is_secure)
        if not answer.serves and await absent_among([process]):
            return None
        if answer.can_take_over:
            return {"name": process.name, "ready": True, "problem": None, "waits": True}
        if answer.is_silent:
            return {"name": process.name, "ready": False, "problem": answer.reason, "silent": True}
        return {"name": process.name, "ready": answer.serves, "problem": answer.reason or None}

    # --- latency ---

    def _latency(self, leader_id: int | None) -> list[LatencyRow]:
        answers = [
            _stage(name, _between(readings[0][1], readings[-1][1]))
            for name, readings in self._answers.items()
            if readings and any(readings[-1][1].values())
        ]
        stages = {"commit": "commit", "apply": "apply", "fsync": f"fsync.{leader_id}"}
        return answers + [_stage(name, self._durations(key)) for name, key in stages.items()]

    def _durations(self, name: str) -> Durations:
        buckets: Counter[int] = Counter()
        for measured in self._measured:
            buckets.update(measured.durations.get(name, {}))
        counts = [buckets[place] for place in range(max(buckets, default=0) + 1)]
        if not any(counts):
            return {"count": 0, "p50_us": None, "p99_us": None}
        return {
            "count": sum(counts),
            "p50_us": percentile_us(counts, 50),
            "p99_us": percentile_us(counts, 99),
        }

    async def _read_answers(self, gateway: Process) -> None:
        readings, now_s = self._answers.setdefault(gateway.name, deque()), system.monotonic()
        try:
            lines = (await get_text(gateway.http, "/metrics", _TIMEOUT_S)).splitlines()
            wanted = "\n".join(line for line in lines if _ANSWER_BUCKET + "{" in line)
            counts = {
                float(sample.labels["le"]): sample.value
                for family in text_string_to_metric_families(wanted)
                for sample in family.samples
            }
        except (*CONNECT_ERRORS, ValueError, KeyError):
            readings.clear()
            return
        if readings and any(counts.get(edge, -1) < old for edge, old in readings[-1][1].items()):
            readings.clear()  # the gateway has restarted
        readings.append((now_s, counts))
        while len(readings) > 2 and readings[0][0] < now_s - LATENCY_WINDOW_S:
            readings.popleft()

    # --- the market ---

    async def market(self, symbol: str | None, depth: int, trades: int) -> MarketFacts:
        """The instruments, with the book and the newest trades of one; by default of the first."""
        facts: MarketFacts = {"instruments": None, "book": None, "trades": None}
        try:
            facts["instruments"] = instruments = await self._read_instruments()
            symbols = [each["symbol"] for each in instruments]
            symbol = symbol or next(iter(symbols), None)
            if symbol is not None and symbol in symbols:
                name = quote(symbol, safe="")
                facts["book"] = await self._get(f"/v1/book/{name}?depth={depth}")
                facts["trades"] = (await self._get(f"/v1/trades/{name}?limit={trades}"))["trades"]
        except (*CONNECT_ERRORS, ValueError):
            self._instruments = None
        return facts

    async def _read_instruments(self) -> list[InstrumentRow]:
        known, now_s = self._instruments, system.monotonic()
        is_due = now_s - self._instruments_s > _MANY_INSTRUMENTS_S
        if known is None or len(known) <= _FEW_INSTRUMENTS or is_due:
            known = self._instruments = list((await self._get("/symbols"))["symbols"])
            self._instruments_s = now_s
        return known

    async def _get(self, path: str) -> Any:
        address = await one_ready(self._config.addresses.marketdata_http, _TIMEOUT_S)
        return await get_json(address, path, 2 * _TIMEOUT_S)


def _per_s(measured: Measurement, *names: str) -> float | None:
    if any(name not in measured.counts for name in names):
        return None
    count = sum(measured.counts[name] for name in names)
    return round(count / (measured.end_s - measured.start_s), 1)


def _rates(measured: Measurement) -> Rates:
    return {rate: _per_s(measured, *names) for rate, names in RATES.items()}


def _stage(name: str, durations: Durations) -> LatencyRow:
    return {
        "stage": name,
        "count": durations["count"],
        "p50_us": durations["p50_us"],
        "p99_us": durations["p99_us"],
    }


def _between(first: Mapping[float, float], last: Mapping[float, float]) -> Durations:
    """Percentiles between two readings of a cumulative histogram, as the upper edges of their
    buckets. A value beyond all edges counts as the highest one."""
    added = {edge: count - first.get(edge, 0) for edge, count in sorted(last.items())}
    total = max(added.values())
    edges = [edge for edge in added if edge < float("inf")]

    def percentile(rank: int) -> float | None:
        edge = next((each for each in edges if 100 * added[each] >= rank * total), edges[-1])
        return round(edge * 1e6, 1) if total else None

    return {"count": int(total), "p50_us": percentile(50), "p99_us": percentile(99)}


def _warnings(nodes: Mapping[int, NodeStatus], leader: NodeStatus | None) -> list[str]:
    """The leader knows most about the other nodes."""
    of_each = [
        f"node {node_id}: {sentence}"
        for node_id, status in nodes.items()
        for sentence in (
            status.get("clock_warning"),
            status.get("disk_warning"),
            status.get("snapshot_problem"),
        )
        if sentence
    ]
    best = leader or next(iter(nodes.values()), None)
    return [*of_each, *(best.get("warnings", ()) if best else ())]
