"""The state of the exchange for the page's status view: nodes, failovers, latency, halts, the feed.

It is read from the nodes on request, at most once a second for all requests together. Only the
changes of the leader are noted all the time, which costs the nodes nothing.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from datetime import UTC
from typing import TYPE_CHECKING, Any, Final, NotRequired, Protocol, TypedDict

from replicated_exchange.cluster.clocks.routine import next_poll
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.node_status import NodeStatus
from replicated_exchange.cluster.tools.topology import topology
from replicated_exchange.oms.queries import catalog

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

AGE_S: Final = 1.0
WATCH_S: Final = 0.5
TIMEOUT_S: Final = 1.0
FAILOVERS_KEPT: Final = 100
_CLOSE_ENTRIES: Final = 100
"""A follower that is so few log entries behind is as good as the leader."""
STATES: Final = {
    "TRADING": "TRADING",
    "PRE_OPEN": "AUCTION",
    "OPENING_AUCTION": "AUCTION",
    "CLOSING_AUCTION": "AUCTION",
    "AUCTION_CALL": "AUCTION",
}
"""Of an instrument, as market data names them; all others are HALTED."""


class Placed(TypedDict, total=False):
    """A row of the operations page names its partition if the exchange has several."""

    partition: int


class Failover(Placed):
    """With several partitions, a node is named as in "1/3"."""

    timestamp: str
    fromNode: int | str
    toNode: int | str


class StageLatency(Placed):
    stage: str
    p50Us: float
    p99Us: float


class FeedLine(Placed):
    line: str
    missed: int


class FeedState(TypedDict):
    sequence: int
    missing: int
    problem: str | None
    lines: list[FeedLine]


class _LineStatus(TypedDict):
    missed: int


class MarketDataStatus(TypedDict):
    """The keys that the pages read in /status of a market-data process."""

    sequence: int
    missing: int
    ready: bool
    not_ready: str | None
    lines: dict[str, _LineStatus]


class VoterRow(TypedDict):
    """A node that does not answer has no `role`, and lacks the optional keys."""

    node: int
    role: str | None
    ready: bool
    term: NotRequired[int]
    logIndex: NotRequired[int]
    lagEntries: NotRequired[int]
    uptimeS: NotRequired[int]
    warnings: NotRequired[list[str]]


class InstrumentState(TypedDict):
    symbol: str
    tradingState: str
    reason: str


class StatusAnswer(TypedDict):
    """The JSON of /v1/status. `instruments` and `feed` are None if their source does not answer."""

    timestamp: str
    nodes: list[VoterRow]
    failovers: list[Failover]
    latency: list[StageLatency]
    gateways: list[str]
    instruments: list[InstrumentState] | None
    feed: FeedState | None


class Questions(Protocol):
    """The part of cluster.client.ClusterClient that is needed."""

    @property
    def leader_id(self) -> int | None: ...

    async def query(
        self, sink: str, request: Any, *, timeout_s: float = 2.0, node_id: int | None = None
    ) -> Any: ...


class Failovers:
    """Changes of the leader, the latest last. `watch` runs as long as the process."""

    def __init__(self, cluster: Questions) -> None:
        self._cluster = cluster
        self.rows: deque[Failover] = deque(maxlen=FAILOVERS_KEPT)

    async def watch(self) -> None:
        """Note each change of the leader, until canceled."""
        known = self._cluster.leader_id
        while True:
            await next_poll(WATCH_S)
            leader = self._cluster.leader_id
            if leader is not None and leader != known:
                if known is not None:
                    self.rows.append({"timestamp": now(), "fromNode": known, "toNode": leader})
                known = leader


class ExchangeStatus:
    """`read` answers a request; `watch` runs as long as the gateway."""

    def __init__(
        self,
        cluster: Questions,
        node_ids: Collection[int],
        feed: Callable[[], Awaitable[MarketDataStatus]],
    ) -> None:
        """`feed` gets /status of the market-data process. It may raise."""
        self._cluster = cluster
        self._node_ids = node_ids
        self._voters = sorted(node_ids)
        self._feed = feed
        self._failovers = Failovers(cluster)
        self.watch = self._failovers.watch
        self._newest: StatusAnswer | None = None
        self._follower: int | None = None
        """The node that lists the instruments. With thousands of them, that would delay orders at
        the leader."""
        self._read_s = -AGE_S
        self._reading = asyncio.Lock()

    async def read(self) -> StatusAnswer:
        """The state, at most AGE_S old."""
        async with self._reading:
            if self._newest is None or system.monotonic() - self._read_s >= AGE_S:
                self._newest = await self._ask()
                self._read_s = system.monotonic()
            return self._newest

    async def _ask(self) -> StatusAnswer:
        node_ids = sorted(self._node_ids)
        market, feed, *found = await asyncio.gather(
            catalog.MARKET.query(self._cluster.query, timeout_s=TIMEOUT_S, node_id=self._follower),
            self._feed(),
            *(
                self._cluster.query("node", ("status",), timeout_s=TIMEOUT_S, node_id=node_id)
                for node_id in node_ids
            ),
            return_exceptions=True,
        )
        known = answered(node_ids, found)
        leader = max(
            (status for status in known.values() if status["role"] == "leader"),
            key=lambda status: int(status["term"]),
            default=None,
        )
        self._follower = _close_follower(known, leader)
        if known:  # traders see the nodes on which trading depends
            self._voters = topology(known.values(), node_ids)["voters"]
        return {
            "timestamp": now(),
            "nodes": [_node(node_id, known.get(node_id), leader) for node_id in self._voters],
            "failovers": list(self._failovers.rows),
            "latency": latency_by_stage(leader),
            "gateways": [] if leader is None else sorted(map(str, leader["clients"])),
            "instruments": None if isinstance(market, BaseException) else _instruments(market),
            "feed": None if isinstance(feed, BaseException) else feed_lines(feed),
        }


def answered(node_ids: Iterable[int], results: Iterable[Any]) -> dict[int, NodeStatus]:
    """The statuses among the results of asking these nodes. The others are exceptions."""
    by_node = dict(zip(node_ids, results, strict=True))
    return {each: by_node[each] for each in by_node if isinstance(by_node[each], dict)}


def _close_follower(statuses: Mapping[int, NodeStatus], leader: NodeStatus | None) -> int | None:
    if leader is None:
        return None
    oldest = leader["last_log_index"] - _CLOSE_ENTRIES
    close = (key for key, each in statuses.items() if each["applied_index"] >= oldest)
    return next((node_id for node_id in close if statuses[node_id] is not leader), None)


def _node(node_id: int, status: NodeStatus | None, leader: NodeStatus | None) -> VoterRow:
    if status is None:
        return {"node": node_id, "role": None, "ready": False}
    lag = 0 if leader is None else max(0, leader["last_log_index"] - status["last_log_index"])
    return {
        "node": node_id,
        "role": status["role"],
        "ready": status["may_vote"] and (status["ready"] or status["role"] != "leader"),
        "term": status["term"],
        "logIndex": status["last_log_index"],
        "lagEntries": lag,
        "uptimeS": int(status["uptime_s"]),
        "warnings": [*status["warnings"], *filter(None, [status["disk_warning"]])],
    }


def latency_by_stage(leader: NodeStatus | None) -> list[StageLatency]:
    """Of the stages of a command in the leader, in the order in which it passes them."""
    if leader is None:
        return []
    return [
        {"stage": name, "p50Us": stage["p50_us"], "p99Us": stage["p99_us"]}
        for name, stage in leader["stages_us"].items()
    ]


def _instruments(market: answers.Market) -> list[InstrumentState]:
    return [
        {
            "symbol": each["symbol"],
            "tradingState": STATES.get(each["trading_state"], "HALTED"),
            "reason": each["reason"],
        }
        for each in market["instruments"]
    ]


def feed_lines(feed: MarketDataStatus) -> FeedState:
    """The state of the feed, from /status of the market-data process."""
    return {
        "sequence": feed["sequence"],
        "missing": feed["missing"],
        "problem": feed["not_ready"],
        "lines": [{"line": name, "missed": line["missed"]} for name, line in feed["lines"].items()],
    }


def now() -> str:
    """The time, as RFC 3339 has it."""
    return system.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
