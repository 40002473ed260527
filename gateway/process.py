"""The process around every gateway: cluster client, listening port, HTTP server and metrics.

Each protocol supplies its order entry and its connections.
"""

from __future__ import annotations

import asyncio
import resource
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Mapping, Sequence
from itertools import takewhile
from typing import Any, Final, Protocol, TypeAlias, TypeVar

from replicated_exchange.cluster.client import ClusterClient, ConnectionState
from replicated_exchange.cluster.codec import Refusal
from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.admission.password_checks import CheckThreads
from replicated_exchange.cluster.server.admission.tls import client_listener
from replicated_exchange.cluster.server.disk_reserve import RESERVE
from replicated_exchange.cluster.server.failures import handle_failures
from replicated_exchange.cluster.server.health import healthz, readiness
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.cluster.server.http_server import HttpServer, in_turn
from replicated_exchange.cluster.server.reader_share import ReaderShare
from replicated_exchange.cluster.server.tls import Listener
from replicated_exchange.cluster.settings import Address
from replicated_exchange.gateway.cut_off import CutOffMonitor
from replicated_exchange.gateway.metrics import GatewayMetrics
from replicated_exchange.gateway.settings import ProcessSettings
from replicated_exchange.gateway.ticker import Ticker

_AHEAD: Final = (Refusal.NOT_YET, Refusal.OTHER_HISTORY)

logger = system.logger(__name__)

_CLOSE_TIMEOUT_S = 2.0
_PROGRESS_S = 5.0
_PAGES_SHARE = 0.05
"""Largest share of the gateway's time spent on /metrics, /sessions and /traces."""
_POLL_S = 0.002

ClusterFactory: TypeAlias = Callable[..., ClusterClient]
"""Takes the arguments of ClusterClient."""


class OrderEntry(Protocol):
    """What the process needs of every gateway. Everything runs on the event loop."""

    def on_time(self) -> None:
        """Heartbeats and time limits; called ten times a second unless the gateway is idle."""

    def abandon(self) -> None:
        """Behave like a killed process after a failure."""

    def close(self) -> None:
        """Close all files and connections."""

    def session_facts(self) -> Sequence[Mapping[str, object]]:
        """The content of /sessions: one JSON object per session (session_facts.py)."""


Settings = TypeVar("Settings", bound=ProcessSettings)


class GatewayProcess[Settings: ProcessSettings](ABC):
    """One gateway. start() returns when orders are accepted; run() when the gateway has stopped.

    A failed write, or a bug that belongs to no one message, stops the gateway
    (cluster/server/failures.py): run() raises it, and nothing is sent any more.
    """

    protocol: str
    """The protocol's name in log lines."""
    if_events_are_gone: str
    """Advice for the operator when the nodes have dropped events that this gateway has not seen."""
    metrics_prefix: str
    keeps_packed = False
    """See ClusterClient."""

    def __init__(self, settings: Settings, cluster: ClusterFactory = ClusterClient) -> None:
        self.settings = settings
        self._make_cluster = cluster
        self._metrics = GatewayMetrics(self.metrics_prefix, lambda: not self._not_ready())
        self._cluster: ClusterClient | None = None
        self._order_entry: OrderEntry | None = None
        self._listener: Listener | None = None
        self._http: HttpServer | None = None
        self._ticker = Ticker(self.tick, self._is_idle, self._until_due_s)
        self._ticked_event_seq = 0
        self._stopped: asyncio.Future[None] | None = None
        self._is_closing = self._has_failed = False
        self._cut_off = CutOffMonitor(settings.cut_off_after_s)
        self._threads = CheckThreads()

    # ---- supplied by each protocol ----

    @abstractmethod
    def open(self, loop: asyncio.AbstractEventLoop) -> tuple[OrderEntry, ClusterClient]:
        """Return the order entry and its client of the cluster, which is not started yet."""

    @abstractmethod
    def new_connection(self) -> asyncio.Protocol:
        """The protocol of a new connection."""

    @property
    @abstractmethod
    def handshake_timeout_s(self) -> float:
        """How long the TLS handshake of a client may take."""

    async def prepare(self, cluster: ClusterClient) -> None:
        """Ask the nodes for whatever the order entry needs before its first event."""

    async def on_caught_up(self) -> None:
        """The order entry has all earlier events, and clients are accepted next."""

    def refused_connection(self) -> asyncio.Protocol:
        """The protocol of a new connection while the gateway is cut off (gateway/cut_off.py)."""
        return _ClosedAtOnce()

    @abstractmethod
    def on_cut_off(self, reason: str) -> None:
        """The gateway is cut off for this reason; "": it is back."""

    @abstractmethod
    def send_first_commands(self) -> None:
        """Submit the commands whose answers must arrive before clients are accepted."""

    def has_first_answers(self, cluster: ClusterClient) -> bool:
        return not cluster.pending

    @abstractmethod
    async def on_listening(self, cluster: ClusterClient) -> None:
        """Start whatever else serves while clients are accepted."""

    async def before_closing(self) -> None:
        """The gateway is no longer ready, and still accepts clients."""

    @abstractmethod
    async def end_clients(self) -> None:
        """End the connections of clients before the gateway stops. Their last commands are sent."""

    def further_handshakes(self) -> int:
        """The handshakes of TCP and of TLS that may be in progress beyond the usual limits."""
        return 0

    def needs_every_tick(self) -> bool:
        """Whether a client is connected, or anything else has a time limit or counts ticks."""
        return True

    def until_deadline_s(self) -> float:
        """The time until the next heartbeat or time limit of a client; 0 if it is not known."""
        return 0.0

    def awaits_clients(self) -> bool:
        """Whether a client has yet to confirm the end of its session."""
        return False

    def awaits_answers(self, cluster: ClusterClient) -> bool:
        """Whether a gateway that closes still waits for the nodes or for a client."""
        return bool(cluster.pending) or self.awaits_clients()

    def further_pages(self) -> dict[str, Callable[[web.Request], Awaitable[web.Response]]]:
        """The protocol's own pages for operators, by path."""
        return {}

    def problem(self) -> str:
        """The protocol's own reason why the process is not ready; "" if there is none."""
        return ""

    def _new_cluster(self, **options: Any) -> ClusterClient:
        """A client with this gateway's name, whose refusal stops the process."""
        settings = self.settings
        options |= {"on_state": self._on_cluster_state, "keeps_packed": self.keeps_packed}
        return self._make_cluster(settings.gateway_id, settings.nodes, **options)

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

    @property
    def pending(self) -> int:
        """The number of commands that the nodes have not answered."""
        return 0 if self._cluster is None else self._cluster.pending

    @property
    def denial(self) -> str:
        """Why the leader refuses this gateway's role or one of its sessions; "" if it does not."""
        return "" if self._cluster is None else self._cluster.denial

    async def start(self) -> None:
        """Open the order entry, serve HTTP, wait for the cluster, then listen for clients.

        Raises OSError for a port in use or an unusable certificate, and the order entry's file
        errors.
        """
        settings = self.settings
        if system.owns_process():
            _allow_open_files()
        loop = asyncio.get_running_loop()
        handle_failures(loop, self._fail)
        self._stopped = stopped = loop.create_future()
        listener = client_listener(
            f"{self.protocol} port",
            lambda names: self._accept(),
            settings.tls,
            self.handshake_timeout_s,
            self.further_handshakes(),
        )
        self._order_entry, cluster = self.open(loop)
        self._cluster = cluster
        await self._start_http()
        self._metrics.stages = {
            "exchange_gateway_cluster_seconds": (
                "From a frame of commands to the batch that answers its last one",
                cluster.round_trips,
            ),
            "exchange_gateway_out_seconds": (
                "From a batch of events to its messages on the sockets",
                cluster.batch_timings,
            ),
        }
        try:
            await self.prepare(cluster)
            await cluster.start()
        except ClientRefused as refused:
            if refused.code not in _AHEAD:
                raise
            raise ClientRefused(f"{refused}.{self._advice(refused.code)}", refused.code) from None
        if not stopped.done():
            self.send_first_commands()
        # The answers to these first commands follow all earlier events.
        await self._until_answered(cluster)
        await self.on_caught_up()
        await listener.start(settings.bind)
        self._listener = listener
        await self.on_listening(cluster)
        self._ticker.run()
        logger.info("%s gateway %s listens on %s", self.protocol, settings.gateway_id, self.address)

    async def _until_answered(self, cluster: ClusterClient) -> None:
        stopped = self._stopped
        assert stopped is not None, "start() comes first"
        while not await _until(
            lambda: stopped.done() or self.has_first_answers(cluster), _PROGRESS_S
        ):
            logger.info("reading earlier events; clients are accepted afterwards")
        if stopped.done():
            stopped.result()  # raises a failure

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
        if self._listener is not None:
            if not self._has_failed:
                await self.before_closing()
            self._listener.close()
        self._ticker.stop()
        if self._order_entry is not None and (cluster := self._cluster) is not None:
            if self._listener is not None:
                await self.end_clients()
            # Commands that stay unanswered have an unknown outcome, and their clients resend them.
            await _until(lambda: not self.awaits_answers(cluster), _CLOSE_TIMEOUT_S)
            if cluster.pending:
                logger.warning("%d commands remain unanswered", cluster.pending)
            await cluster.close()
        if self._order_entry is not None:
            self._order_entry.close()
        if self._http is not None:
            await self._http.close()
        self._threads.close()
        if self._stopped is not None and not self._stopped.done():
            self._stopped.set_result(None)

    def _accept(self) -> asyncio.Protocol:
        self._ticker.wake()
        return self.refused_connection() if self._cut_off.reason else self.new_connection()

    def _is_idle(self) -> bool:
        """Whether there is a leader, but no client, no command and no event since the last call."""
        cluster = self._cluster
        if cluster is None or self.needs_every_tick():
            return False
        before, self._ticked_event_seq = self._ticked_event_seq, cluster.last_event_seq
        return before == cluster.last_event_seq and cluster.is_level and not cluster.pending

    def _until_due_s(self) -> float:
        is_level = self._cluster is not None and self._cluster.is_level
        return self.until_deadline_s() if is_level else 0.0

    def tick(self) -> None:
        assert self._order_entry is not None, "start() comes first"
        if self._cluster is not None and self._cut_off.tick(self._cluster):
            self.on_cut_off(self._cut_off.reason)
        self._order_entry.on_time()
        RESERVE.fill(self.settings.data_dir)

    def _on_cluster_state(self, state: ConnectionState) -> None:
        logger.info("cluster: %s", state)
        if self._ticker.is_resting:
            self._cut_off.note_level()
        self._ticker.wake()
        self._metrics.observe_leader(state is ConnectionState.READY, system.monotonic())
        if state is ConnectionState.REFUSED:
            assert self._cluster is not None, "start() comes first"
            code, refusal = self._cluster.refusal_code, self._cluster.refusal
            problem = f"the cluster refuses gateway {self.settings.gateway_id}: {refusal}"
            self._fail(RuntimeError(f"{problem}. This process stops.{self._advice(code)}"))

    def _advice(self, code: Refusal | None) -> str:
        advice = ""
        if code is Refusal.TAKEN_OVER:
            advice = " Each gateway needs its own id"
        elif code is Refusal.NOT_KEPT:
            advice = f" {self.if_events_are_gone}"
        elif code is Refusal.OTHER_HISTORY:
            advice = (
                f" {self.settings.data_dir} is newer than the data of the nodes, and has reports "
                "that a restore, a rescue or a promotion has undone: run `exchange recovery "
                f"set-aside {self.settings.data_dir.name}`, and start this gateway again; FIX "
                "clients log on with ResetSeqNumFlag(141)=Y"
            )
        elif code is Refusal.NOT_YET:
            advice = (
                f" {self.settings.data_dir} is newer than the data of the nodes, which show no "
                "restore, rescue or promotion. Keep it: the NODES may be the wrong ones, and may "
                "have lost their log. See docs/operate/runbooks-outages.md, The voters have "
                "another history"
            )
        return advice

    def _fail(self, error: BaseException) -> None:
        self._has_failed = True
        if self._order_entry is not None:
            self._order_entry.abandon()
        if self._stopped is not None and not self._stopped.done():
            self._stopped.set_exception(error)

    # ---- HTTP ----

    async def _start_http(self) -> None:
        application, share = web.Application(), ReaderShare(share=_PAGES_SHARE)
        application.router.add_get(
            "/", _page("routes: /healthz /readyz /metrics /sessions /traces\n")
        )
        application.router.add_get("/healthz", self._healthz)
        application.router.add_get("/readyz", self._readyz)
        application.router.add_get("/metrics", in_turn(share, self._metrics.serve))
        application.router.add_get("/sessions", in_turn(share, self._sessions))
        application.router.add_get("/traces", in_turn(share, self._traces))
        for path, page in self.further_pages().items():
            application.router.add_get(path, page)
        self._http = HttpServer(application, self.settings.http_names)
        await self._http.start(self.settings.http_bind)

    def _not_ready(self) -> str:
        """The reason why the gateway is not ready; "" if it is."""
        if self._is_closing:
            return "stopping"
        if self._cut_off.reason:
            return f"cut off: {self._cut_off.reason}"
        if problem := self.problem():
            return problem
        state = self._cluster.state if self._cluster is not None else ConnectionState.SEARCHING
        return self._obstacle_in(state)

    def _obstacle_in(self, state: ConnectionState) -> str:
        """As `_not_ready`, when nothing but the connection to the nodes is in question."""
        is_ready = state is ConnectionState.READY and self._listener is not None
        return "" if is_ready else f"cluster {state}"

    async def _healthz(self, request: web.Request) -> web.Response:
        """With `?serving`, a living gateway is not enough: it must accept clients. Unlike /readyz,
        that stays true during an election."""
        if "serving" in request.query and (self._listener is None or self._cut_off.reason):
            return readiness(f"it accepts no clients: {self.denial or self._not_ready()}")
        return await healthz(request)

    async def _readyz(self, request: web.Request) -> web.Response:
        return readiness(self._not_ready())

    async def _sessions(self, request: web.Request) -> web.Response:
        assert self._order_entry is not None, "start() comes first"
        return web.json_response(self._order_entry.session_facts())

    async def _traces(self, request: web.Request) -> web.Response:
        """The newest ClientSamples of cluster/replication/traces.py, without those up to the
        parameter `after`, which is a trace id. They hold no content of an order."""
        assert self._cluster is not None, "start() comes first"
        after, samples = request.query.get("after"), reversed(self._cluster.trace.samples)
        return web.json_response([*takewhile(lambda each: each.trace_id != after, samples)][::-1])


class _ClosedAtOnce(asyncio.Protocol):
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        transport.close()


def _page(text: str) -> Callable[[web.Request], Awaitable[web.Response]]:
    async def serve(request: web.Request) -> web.Response:
        return web.Response(text=text)

    return serve


async def _until(is_done: Callable[[], bool], timeout_s: float) -> bool:
    """Wait for a condition; False after `timeout_s`. Polling keeps the start and the end of the
    process out of the path of events."""
    deadline_s = system.monotonic() + timeout_s
    while system.monotonic() < deadline_s:
        if is_done():
            return True
        await asyncio.tasks.sleep(_POLL_S)
    return is_done()


def _allow_open_files() -> None:
    """Raise the limit on open files to the system's maximum. Unauthenticated connections could
    exhaust the usual 1,024, and a store that cannot be opened stops the gateway."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
