"""The process around every gateway: cluster client, listening port, HTTP server and metrics.

Each protocol supplies its order entry and its connections.
"""

from __future__ import annotations

import asyncio
import logging
import resource
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import fields
from pathlib import Path
from typing import Any, Final, NamedTuple, Protocol, cast

from prometheus_client import CollectorRegistry, Histogram, generate_latest
from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    Metric,
    SummaryMetricFamily,
)
from prometheus_client.registry import Collector

from cluster.admission.password_checks import CheckThreads
from cluster.admission.tls import ListenerTls, client_listener
from cluster.client import ClusterClient, ConnectionState, EventBatch
from cluster.codec import NOT_KEPT, NOT_YET
from cluster.failures import handle_failures
from cluster.http_library import web
from cluster.http_server import HttpServer, in_turn
from cluster.metrics import CONTENT_TYPE
from cluster.reader_share import ReaderShare
from cluster.settings import Address
from cluster.timings import Timings
from cluster.tls import Listener
from gateway.control import FILE_NAME as CONTROL_SOCKET
from gateway.control import Control
from gateway.outage import TICKS_PER_S
from gateway.reload import Follower, Reloadable, Reloader
from oms.commands import Command

logger = logging.getLogger(__name__)

_TICK_S = 1 / TICKS_PER_S
_CLOSE_TIMEOUT_S = 2.0
_PROGRESS_S = 5.0
_PAGES_SHARE = 0.05
"""Largest share of the gateway's time spent on /metrics and /sessions."""
_LATENCY_BUCKETS: Final = (
    0.0005, 0.001, 0.002, 0.003, 0.005, 0.0075, 0.01, 0.02, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 10,
)  # fmt: skip


class Gauge(NamedTuple):
    """A value that is read at each scrape."""

    help: str
    value: Callable[[], int]


class _Collector(Collector):
    """Reads plain integer counters at each scrape, which keeps counting cheap."""

    def __init__(
        self, prefix: str, counters: Any, helps: Mapping[str, str], gauges: Mapping[str, Gauge]
    ) -> None:
        self._prefix = prefix
        self._counters = counters
        self._helps = helps
        self._gauges = gauges

    def collect(self) -> Iterator[Metric]:
        """Every counter and gauge."""
        for counter in fields(self._counters):
            yield CounterMetricFamily(
                f"{self._prefix}_{counter.name}",
                self._helps[counter.name],
                value=getattr(self._counters, counter.name),
            )
        for name, gauge in self._gauges.items():
            yield GaugeMetricFamily(f"{self._prefix}_{name}", gauge.help, value=gauge.value())


class StageCollector(Collector):
    """Sums and counts of the stages of an order in a gateway."""

    def __init__(self, stages: Mapping[str, tuple[str, Timings]]) -> None:
        """Name of a metric -> its help, its timings."""
        self._stages = stages

    def collect(self) -> Iterator[Metric]:
        """Every stage."""
        for name, (text, timings) in self._stages.items():
            yield SummaryMetricFamily(
                name, text, count_value=timings.count, sum_value=timings.total_s
            )


class GatewayMetrics:
    """The metrics registry of one gateway. `prefix` starts every name, for example exchange_fix."""

    def __init__(self, prefix: str) -> None:
        self.registry = CollectorRegistry()
        self._prefix = prefix
        self._latency = Histogram(
            f"{prefix}_answer_seconds",
            "From the bytes of a message to its answer: the slowest of a session and batch",
            registry=self.registry,
            buckets=_LATENCY_BUCKETS,
        )

    def observe_latency_ns(self, latency_ns: int) -> None:
        """Count one answer."""
        self._latency.observe(latency_ns / 1e9)

    def register(
        self, counters: Any, helps: Mapping[str, str], gauges: Mapping[str, Gauge]
    ) -> None:
        """Export these. `counters` is a dataclass of integers; `helps` has a help text for each."""
        self.registry.register(_Collector(self._prefix, counters, helps, gauges))


class CommandQueue(Protocol):
    """The part of ClusterClient that an order entry needs."""

    @property
    def pending(self) -> int:
        """Number of commands without an answer."""

    @property
    def state(self) -> ConnectionState:
        """The state of the connection to the leader."""

    def change_pending(self, change: Callable[[Command], Command]) -> None:
        """Replace each unanswered command with `change(command)`."""

    def submit(self, command: Command) -> int:
        """Send a command; returns its number. Raises QueueFull."""

    def submit_all(self, commands: Sequence[Command]) -> int:
        """Send commands in this order; returns the number of the last one. Raises QueueFull."""


class Cluster(CommandQueue, Protocol):
    """The part of ClusterClient that a gateway needs."""

    refusal: str
    round_trips: Timings
    """From a frame of commands to the batch that answers its last one."""

    async def start(self) -> None:
        """Connect; returns when the first leader has answered."""

    async def close(self) -> None:
        """Disconnect."""


class ClusterFactory(Protocol):
    """Makes a Cluster; ClusterClient itself is one."""

    def __call__(
        self,
        client_id: str,
        nodes: dict[int, Address],
        *,
        on_batch: Callable[[EventBatch], None],
        on_state: Callable[[ConnectionState], None] | None,
        owners: Sequence[str] | None,
        from_event_seq: int,
        max_pending: int,
        keeps_packed: bool = False,
    ) -> Cluster: ...


class OrderEntry(Protocol):
    """All sessions of one gateway, without sockets. Everything runs on the event loop."""

    @property
    def from_event_seq(self) -> int:
        """The first event that it has not seen."""

    @property
    def queue_capacity(self) -> int:
        """The required size of the command queue."""

    def attach(self, queue: CommandQueue) -> None:
        """Set the command queue; called once, before anything else."""

    def close_left_open(self) -> None:
        """Close sessions that an earlier process left open; called before clients connect."""

    def on_batch(self, batch: EventBatch) -> None:
        """Take events from the cluster."""

    def on_time(self) -> None:
        """Heartbeats and time limits; called about ten times a second."""

    def log_out_all(self, text: str) -> None:
        """Before the gateway stops: end every session."""

    def abandon(self) -> None:
        """Behave like a killed process after a failure."""

    def close(self) -> None:
        """Close all files and connections."""

    def disconnect(self, name: str) -> None:
        """Disconnect a session for the operator. Raises Refused."""

    def reset(self, name: str) -> None:
        """Restart the numbers of a session for the operator. Raises Refused."""

    def session_facts(self) -> list[dict[str, Any]]:
        """The content of /sessions: one JSON object per session."""


class ProcessSettings(Protocol):
    """The settings common to all gateways."""

    @property
    def bind(self) -> Address:
        """Where clients connect."""

    @property
    def http_bind(self) -> Address:
        """Where HTTP is served."""

    @property
    def tls(self) -> ListenerTls | None:
        """TLS for clients; None: plain TCP."""

    @property
    def http_names(self) -> tuple[str, ...]:
        """Host names that the HTTP server accepts: see cluster/known_hosts.py."""

    @property
    def nodes(self) -> dict[int, Address]:
        """Client protocol addresses of all nodes."""

    @property
    def data_dir(self) -> Path:
        """The folder of this gateway."""

    @property
    def gateway_id(self) -> str:
        """The gateway's client ID in the cluster."""


class GatewayProcess(ABC):
    """One gateway. start() returns when orders are accepted; run() when the gateway has stopped.

    A full disk or a bug in a callback stops the gateway (cluster/failures.py): run() raises it, and
    nothing is sent any more.
    """

    protocol: str
    """The protocol's name in log lines."""
    if_events_are_gone: str
    """Advice for the operator when the nodes have dropped events that this gateway has not seen."""

    def __init__(
        self,
        settings: ProcessSettings,
        cluster: ClusterFactory = ClusterClient,
        reread: Callable[[], ProcessSettings] | None = None,
    ) -> None:
        """`reread` is for a gateway whose order entry is Reloadable: see gateway/reload.py."""
        self._reread = reread
        self._process_settings = settings
        self._make_cluster = cluster
        self._cluster: Cluster | None = None
        self._order_entry: OrderEntry | None = None
        self._listener: Listener | None = None
        self._http: HttpServer | None = None
        self._control: Control | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._stopped: asyncio.Future[None] | None = None
        self._is_closing = False
        self._all_answered = asyncio.Event()
        self._batch_timings = Timings()
        self._threads = CheckThreads()

    # ---- supplied by each protocol ----

    @abstractmethod
    def _open_order_entry(self, loop: asyncio.AbstractEventLoop) -> OrderEntry:
        """Make the order entry; metrics are registered in `_registry` by then."""

    @property
    @abstractmethod
    def _owners(self) -> list[str]:
        """Sessions whose events are wanted."""

    @property
    @abstractmethod
    def _registry(self) -> CollectorRegistry:
        """The content of /metrics."""

    @abstractmethod
    def _connection(self) -> asyncio.Protocol:
        """The protocol of a new connection."""

    @property
    @abstractmethod
    def _handshake_timeout_s(self) -> float:
        """How long the TLS handshake of a client may take."""

    def _make_listener(self) -> Listener:
        """Create the listener for clients. Raises TlsError if its certificate is unusable."""
        return client_listener(
            f"{self.protocol} port",
            lambda names: self._connection(),
            self._process_settings.tls,
            self._handshake_timeout_s,
        )

    # ---- life cycle ----

    @property
    def address(self) -> Address:
        """Where clients connect (the real port when the settings say 0). After start()."""
        assert self._listener is not None, "start() comes first"
        return self._listener.address

    @property
    def http_address(self) -> Address:
        """Where HTTP is served. After start()."""
        assert self._http is not None, "start() comes first"
        return self._http.address

    async def start(self) -> None:
        """Open the order entry, serve HTTP, wait for the cluster, then listen for clients.

        Raises OSError for a port in use or an unusable certificate, and the order entry's file
        errors.
        """
        settings = self._process_settings
        _allow_open_files()
        loop = asyncio.get_running_loop()
        handle_failures(loop, self._fail)
        self._stopped = loop.create_future()
        listener = self._make_listener()
        self._order_entry = order_entry = self._open_order_entry(loop)
        await self._start_http()
        self._cluster = self._make_cluster(
            settings.gateway_id,
            settings.nodes,
            on_batch=self._on_batch,
            on_state=self._on_cluster_state,
            owners=self._owners,
            from_event_seq=order_entry.from_event_seq,
            max_pending=order_entry.queue_capacity,
        )
        self._registry.register(self._stages(self._cluster))
        order_entry.attach(self._cluster)
        await self._cluster.start()
        self._raise_failure()
        order_entry.close_left_open()
        await self._catch_up(self._cluster)
        await listener.start(settings.bind)
        self._listener = listener
        orders = {"disconnect": order_entry.disconnect, "reset": order_entry.reset}
        reload = None
        if self._reread is not None:
            parts = cast(Reloadable, order_entry), cast(Follower, self._cluster)
            reload = Reloader(*parts, self._reread, self._fail).reload
        self._control = Control(settings.data_dir / CONTROL_SOCKET, orders, reload)
        await self._control.start()
        self._tick()
        logger.info("%s gateway %s listens on %s", self.protocol, settings.gateway_id, self.address)

    async def run(self) -> None:
        """Wait until close(), or raise the failure that stopped the gateway."""
        assert self._stopped is not None, "start() comes first"
        await self._stopped

    async def close(self) -> None:
        """Log out every client, close its session in the cluster and close the files.
        Idempotent."""
        if self._is_closing:
            return
        self._is_closing = True
        if self._control is not None:
            await self._control.close()
        if self._listener is not None:
            self._listener.close()
        if self._timer is not None:
            self._timer.cancel()
        if self._order_entry is not None and self._cluster is not None:
            if self._listener is not None:
                self._order_entry.log_out_all("The gateway is shutting down")
            await self._wait_for_answers(self._cluster)
            await self._cluster.close()
        if self._order_entry is not None:
            self._order_entry.close()
        if self._http is not None:
            await self._http.close()
        self._threads.close()
        if self._stopped is not None and not self._stopped.done():
            self._stopped.set_result(None)

    def _on_batch(self, batch: EventBatch) -> None:
        assert self._order_entry is not None, "start() comes first"
        begun_s = time.perf_counter()
        self._order_entry.on_batch(batch)
        self._batch_timings.add(time.perf_counter() - begun_s)
        if self._cluster is not None and not self._cluster.pending:
            self._all_answered.set()

    def _stages(self, cluster: Cluster) -> StageCollector:
        return StageCollector(
            {
                "exchange_gateway_cluster_seconds": (
                    "From a frame of commands to the batch that answers its last one",
                    cluster.round_trips,
                ),
                "exchange_gateway_out_seconds": (
                    "From a batch of events to its messages on the sockets",
                    self._batch_timings,
                ),
            }
        )

    async def _catch_up(self, cluster: Cluster) -> None:
        """Wait until all earlier events are read: the answers to the first commands follow them.
        Raises a failure that stopped the gateway meanwhile."""
        assert self._stopped is not None, "start() comes first"
        while cluster.pending and not self._stopped.done():
            self._all_answered.clear()
            answered = asyncio.ensure_future(self._all_answered.wait())
            either: set[asyncio.Future[Any]] = {answered, self._stopped}
            done, _ = await asyncio.wait(
                either, timeout=_PROGRESS_S, return_when=asyncio.FIRST_COMPLETED
            )
            answered.cancel()
            if not done:
                logger.info("reading earlier events; clients are accepted afterwards")
        self._raise_failure()

    def _raise_failure(self) -> None:
        """Raise the failure that stopped the gateway, if any."""
        if self._stopped is not None and self._stopped.done():
            self._stopped.result()

    async def _wait_for_answers(self, cluster: Cluster) -> None:
        """Wait briefly for the last answers. Commands that stay unanswered have an unknown outcome,
        and their clients resend them."""
        if cluster.pending:
            self._all_answered.clear()
            try:
                await asyncio.wait_for(self._all_answered.wait(), _CLOSE_TIMEOUT_S)
            except TimeoutError:
                logger.warning("%d commands remain unanswered", cluster.pending)

    def _tick(self) -> None:
        assert self._order_entry is not None, "start() comes first"
        self._timer = asyncio.get_running_loop().call_later(_TICK_S, self._tick)
        self._order_entry.on_time()

    def _on_cluster_state(self, state: ConnectionState) -> None:
        logger.info("cluster: %s", state)
        if state is ConnectionState.REFUSED:
            assert self._cluster is not None, "start() comes first"
            gateway_id, refusal = self._process_settings.gateway_id, self._cluster.refusal
            advice = "Each gateway needs its own id"
            if NOT_KEPT in refusal:
                advice = self.if_events_are_gone
            elif NOT_YET in refusal:
                advice = (
                    f"{self._process_settings.data_dir} is newer than the data of the nodes, as "
                    "after a backup was restored, or belongs to another exchange: move it away and "
                    "start this gateway again; FIX clients log on with ResetSeqNumFlag(141)=Y"
                )
            self._fail(
                RuntimeError(
                    f"the cluster refuses gateway {gateway_id}: {refusal}. This process stops. "
                    f"{advice}"
                )
            )

    def _fail(self, error: BaseException) -> None:
        if self._order_entry is not None:
            self._order_entry.abandon()
        if self._stopped is not None and not self._stopped.done():
            self._stopped.set_exception(error)

    # ---- HTTP ----

    async def _start_http(self) -> None:
        application, share = web.Application(), ReaderShare(share=_PAGES_SHARE)
        application.router.add_get("/", self._index)
        application.router.add_get("/healthz", self._healthz)
        application.router.add_get("/readyz", self._readyz)
        application.router.add_get("/metrics", in_turn(share, self._serve_metrics))
        application.router.add_get("/sessions", in_turn(share, self._sessions))
        self._http = HttpServer(application, self._process_settings.http_names)
        await self._http.start(self._process_settings.http_bind)

    async def _index(self, request: web.Request) -> web.Response:
        return web.Response(text="routes: /healthz /readyz /metrics /sessions\n")

    async def _healthz(self, request: web.Request) -> web.Response:
        return web.Response(text="ok\n")

    async def _readyz(self, request: web.Request) -> web.Response:
        state = self._cluster.state if self._cluster is not None else ConnectionState.SEARCHING
        is_ready = state is ConnectionState.READY and self._listener is not None
        return web.Response(
            text="ready\n" if is_ready else f"cluster {state}\n", status=200 if is_ready else 503
        )

    async def _serve_metrics(self, request: web.Request) -> web.Response:
        return web.Response(
            body=generate_latest(self._registry), headers={"Content-Type": CONTENT_TYPE}
        )

    async def _sessions(self, request: web.Request) -> web.Response:
        assert self._order_entry is not None, "start() comes first"
        return web.json_response(self._order_entry.session_facts())


def _allow_open_files() -> None:
    """Raise the limit on open files to the system's maximum. Unauthenticated connections could
    exhaust the usual 1,024, and a store that cannot be opened stops the gateway."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
