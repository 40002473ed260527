"""The facts that monitor.py collects and panels.py shows. `exchange top --json` prints them.

The key `partition` exists only on an exchange with partitions.
"""

from __future__ import annotations

from typing import NotRequired, TypeAlias, TypedDict

from replicated_exchange.cluster.tools.topology import Topology
from replicated_exchange.marketdata.answers import BookJson, TradeJson

Rates: TypeAlias = dict[str, float | None]
"""By the names of monitor.RATES. None was not measured."""


class NodeRow(TypedDict):
    """A node that is not reachable has no further keys."""

    partition: NotRequired[int]
    node_id: int
    reachable: bool
    role: NotRequired[str]
    term: NotRequired[int]
    commit_index: NotRequired[int]
    event_seq: NotRequired[int]
    disk_free_bytes: NotRequired[int | None]
    uptime_s: NotRequired[float]
    lag: NotRequired[int]
    commands_per_s: NotRequired[float | None]
    fsync_p99_us: NotRequired[float | None]


class ProcessRow(TypedDict):
    name: str
    ready: bool
    problem: str | None
    waits: NotRequired[bool]
    """It is a spare that is ready to take over."""
    silent: NotRequired[bool]
    """It does not answer."""


class Durations(TypedDict):
    count: int
    p50_us: float | None
    p99_us: float | None


class LatencyRow(Durations):
    partition: NotRequired[int]
    stage: str


class PartitionRow(TypedDict):
    partition: int
    leader: int | None
    quorum: bool
    rates_per_s: Rates


class ClusterFacts(TypedDict):
    time: str
    cluster_id: str | None
    leader: int | None
    quorum: bool
    topology: Topology
    nodes: list[NodeRow]
    processes: list[ProcessRow]
    rates_per_s: Rates
    rates_are_estimates: bool
    latency: list[LatencyRow]
    """The gateways, and then commit, apply and fsync."""
    warnings: list[str]
    partitions: NotRequired[list[PartitionRow]]


class InstrumentRow(TypedDict):
    """The shown part of a row of /symbols of market data."""

    symbol: str
    trading_state: str
    last_price: str | None
    volume: int
    partition: NotRequired[int]


class MarketFacts(TypedDict):
    instruments: list[InstrumentRow] | None
    book: BookJson | None
    trades: list[TradeJson] | None
    partition: NotRequired[int]
    """That of the book."""
    missing_partitions: NotRequired[list[int]]
