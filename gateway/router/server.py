"""The router's process: its connections to the venues and to the nodes, HTTP and metrics."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from itertools import count
from typing import TYPE_CHECKING, Any, Final

from replicated_exchange.cluster.client import ClusterClient, ConnectionState, EventBatch
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.server.failures import (
    handle_failures,
    reports_disk_errors,
)
from replicated_exchange.cluster.server.health import healthz, readiness
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.cluster.server.http_server import HttpServer
from replicated_exchange.cluster.server.tasks import Tasks
from replicated_exchange.cluster.settings import Address
from replicated_exchange.gateway.metrics import GatewayMetrics, Gauge
from replicated_exchange.gateway.router.initiator import Initiator
from replicated_exchange.gateway.router.router import Router, Venue
from replicated_exchange.gateway.router.settings import RouterSettings
from replicated_exchange.oms.events.routing import OF_THE_ROUTER
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.state.lost_history import CONFIRM
from replicated_exchange.oms.version import RULES

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

_TICK_S: Final = 0.1
_CONNECT_S: Final = 5.0
_FIRST_PAUSE_S: Final = 0.25
_LONGEST_PAUSE_S: Final = 5.0
_CONFIRMATION_POLL_S: Final = 1.0
_PENDING_MAX: Final = 50_000
"""With so many unanswered commands the router leaves a venue, which keeps its reports."""
_UNSENT_BYTES_MAX: Final = 8 << 20

logger = system.logger(__name__)


class _Connection(asyncio.Protocol):
    def __init__(self, server: RouterServer, venue: Venue, initiator: Initiator) -> None:
        self.server, self.venue, self.initiator = server, venue, initiator
        self.transport: asyncio.Transport | None = None
        self.closed = asyncio.Event()

    @reports_disk_errors
    def connection_made(self, transport: Any) -> None:
        self.transport = transport
        self.server.connections.append(self)
        self.venue.log_on(self.initiator, system.time_ns())
        self.server.flush()

    @reports_disk_errors
    def data_received(self, data: bytes) -> None:
        if self.server.cluster.pending > _PENDING_MAX:
            self.initiator.end("the exchange is not available", system.time_ns())
        self.initiator.receive(data, system.time_ns())
        self.server.flush()

    def connection_lost(self, exc: Exception | None) -> None:
        if self in self.server.connections:
            self.server.connections.remove(self)
            self.initiator.session.disconnected()
        self.closed.set()

    def flush(self, now_ns: int) -> None:
        assert self.transport is not None, "only open connections are listed"
        if self.transport.is_closing():
            return
        if data := self.venue.data_to_send(self.initiator, now_ns):
            self.transport.write(data)
        if self.transport.get_write_buffer_size() > (
            0 if self.initiator.has_ended else _UNSENT_BYTES_MAX
        ):
            self.transport.abort()
        elif self.initiator.has_ended:
            self.transport.close()


class RouterServer:
    """start() returns when the router knows the open children; run() when it has stopped. A full
    disk or a bug stops it, and nothing is sent any more."""

    def __init__(self, settings: RouterSettings, cluster: Callable[..., ClusterClient]) -> None:
        self.settings = settings
        make_folder(settings.data_dir)
        self.cluster = cluster(
            *(settings.client_id, settings.nodes),
            on_batch=self._on_batch,
            on_state=self._on_state,
            owners=(OF_THE_ROUTER,),
            from_event_seq=0,
            max_pending=20 * _PENDING_MAX,
        )
        self.router = Router(settings, self.cluster.submit)
        self.connections: list[_Connection] = []
        self._tasks = Tasks()
        self._stopped: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._metrics = GatewayMetrics("exchange_router", self._is_ready)
        venues = self.router.venues.values()
        up = Gauge("Venues whose sessions are alive", lambda: sum(each.is_up for each in venues))
        self._metrics.register(self.router.counters, {"venues_up": up})
        application = web.Application()
        application.router.add_get("/healthz", healthz)
        application.router.add_get("/readyz", self._readyz)
        application.router.add_get("/metrics", self._metrics.serve)
        self._http = HttpServer(application, settings.http_names)

    async def start(self) -> None:
        handle_failures(asyncio.get_running_loop(), self._fail)
        await self._http.start(self.settings.http_bind)
        await self.cluster.start()
        self.router.report(system.time_ns())
        # Behind these answers no command of an earlier router can take effect.
        while self.cluster.pending and not self._stopped.done():
            await asyncio.tasks.sleep(_TICK_S / 10)
        rows: list[answers.Child] = []
        while page := await catalog.CHILDREN.ask(
            self._ask, OF_THE_ROUTER, rows[-1]["child_id"] if rows else 0
        ):
            rows += page
        self.router.start(self.cluster.exchange_id, rows)
        self._tasks.spawn(self._tick())
        self._tasks.spawn(self._await_rules_with_depth())
        for venue in self.router.venues.values():
            own = venue.settings
            for initiator, address in (
                (venue.for_orders, own.address),
                (venue.for_prices, own.market_data_address),
            ):
                if address is not None:
                    self._tasks.spawn(self._dial(venue, initiator, address))
        logger.info(
            "the router has %d venues and %d open child orders", len(self.router.venues), len(rows)
        )

    async def _ask(self, *request: Any) -> Any:
        while not self._stopped.done():
            try:
                return await self.cluster.query("node", request)
            except TimeoutError:
                await asyncio.tasks.sleep(_TICK_S)
        return self._stopped.result()

    async def _await_rules_with_depth(self) -> None:
        """During a rolling upgrade, a node of the release before would refuse deeper levels."""
        while (status := await self._ask("status")) is not None:
            rules = RULES.get(status.get("active_rules"))
            if rules is not None and rules.routes_by_depth:
                self.router.report_depth()
                return
            await asyncio.tasks.sleep(_LONGEST_PAUSE_S)

    async def run(self) -> None:
        await self._stopped

    async def close(self) -> None:
        """Log out. The next router asks the venues for the reports that are not booked yet."""
        await self._tasks.close()
        for connection in self.connections:
            connection.initiator.end("the router stops", system.time_ns())
        self.flush()
        has_failed = self._stopped.done()
        self._fail(None)
        await self.cluster.close()
        await self._http.close()
        for venue in self.router.venues.values():
            (venue.children.store.abandon if has_failed else venue.children.store.close)()

    def _fail(self, error: BaseException | None) -> None:
        if self._stopped.done():
            return
        if error is None:
            self._stopped.set_result(None)
            return
        self._stopped.set_exception(error)
        for connection in self.connections:
            assert connection.transport is not None, "only open connections are listed"
            connection.transport.abort()

    def flush(self) -> None:
        """Submit changed prices and reports, and write what the sessions have stored."""
        now_ns = system.time_ns()
        if self._tasks.has_started and not self._stopped.done():
            self.router.report(now_ns)
            for connection in list(self.connections):
                connection.flush(now_ns)

    def _on_batch(self, batch: EventBatch) -> None:
        events = (event for _, event in batch.events)
        self.router.on_events(events, batch.answered, batch.time_ns, system.time_ns())
        self.flush()

    def _on_state(self, state: ConnectionState) -> None:
        logger.info("cluster: %s", state)
        self._metrics.observe_leader(state is ConnectionState.READY, system.monotonic())
        if state is ConnectionState.REFUSED and self._tasks.has_started:
            self._fail(RuntimeError(f"the cluster refuses the router: {self.cluster.refusal}"))

    async def _tick(self) -> None:
        while not self._stopped.done():
            self.router.on_time(system.time_ns())
            self.flush()
            await asyncio.tasks.sleep(_TICK_S)

    async def _await_confirmation(self, initiator: Initiator) -> None:
        """After a loss of history, the open children may have ended long ago, and the original
        exchange may still use the session."""
        for attempt in count():
            status = await self._ask("status")
            if status is not None and not status.get("lost_history", {}).get("unconfirmed"):
                return
            if not attempt and status is not None:
                logger.warning("the logon at %s waits for %s", initiator.name, CONFIRM)
            await asyncio.tasks.sleep(_CONFIRMATION_POLL_S)

    async def _dial(self, venue: Venue, initiator: Initiator, address: Address) -> None:
        """Keep one session connected. A failure is logged when it differs from the last one."""
        loop, tls = asyncio.get_running_loop(), self.settings.tls.get(venue.settings.name)
        pause_s, last_problem = _FIRST_PAUSE_S, ""
        while not self._stopped.done():
            await self._await_confirmation(initiator)
            connection, began_s = _Connection(self, venue, initiator), loop.time()
            try:
                async with asyncio.timeout(_CONNECT_S):
                    await loop.create_connection(lambda: connection, *address, ssl=tls)  # noqa: B023
            except OSError as error:
                connection.connection_lost(None)
                if last_problem != (last_problem := repr(error)):
                    logger.warning("%s at %s cannot be reached: %r", initiator.name, address, error)
            else:
                await connection.closed.wait()
                last_problem = ""
                pause_s = _FIRST_PAUSE_S if loop.time() - began_s > 1 else pause_s
            await asyncio.tasks.sleep(pause_s)
            pause_s = min(1.5 * pause_s, _LONGEST_PAUSE_S)

    # --- HTTP ---

    def _is_ready(self) -> bool:
        """A venue that is away is no fault of this process."""
        return self._tasks.has_started and self.cluster.state is ConnectionState.READY

    async def _readyz(self, request: web.Request) -> web.Response:
        return readiness("" if self._is_ready() else f"cluster {self.cluster.state}")
