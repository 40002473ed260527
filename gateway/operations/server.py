"""The process of the operations page: a page, its login, what it shows and what it can do.

It holds the users, who come from the events of the exchange, and the history of its charts. It can
be stopped and started at any time, and runs for some minutes without a leader (gateway/cut_off.py).
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import ssl
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Annotated, Any, Final, Literal

from msgspec import Meta, Struct

from cluster import process_metrics, system
from cluster.client import ClientRefused, ClusterClient, ConnectionState
from cluster.codec import Refusal
from cluster.reader import EventReader
from cluster.server.admission.password_checks import CheckThreads, PasswordChecks
from cluster.server.admission.tls import client_listener
from cluster.server.failures import handle_failures, report_failure
from cluster.server.http_library import web
from cluster.server.http_server import HttpServer
from gateway.cut_off import CutOffMonitor
from gateway.dates import Dates
from gateway.http.access_log import AccessLog
from gateway.http.authentication import Authentication, Identity
from gateway.http.counters import Counters
from gateway.http.decoding import BODY_BYTES_MAX
from gateway.http.endpoint import (
    JSON,
    Access,
    Call,
    Endpoints,
    Route,
    add_public,
    error_as_problem,
    problem_response,
)
from gateway.http.errors import ApiError, Code
from gateway.http.rate_limit import RateLimit
from gateway.http.site import Site
from gateway.http.tokens import Tokens, read_or_make_key
from gateway.http.user_directory import UserDirectory
from gateway.login.codes import Codes
from gateway.login.logins import Logins
from gateway.login.routes import routes_of
from gateway.operations.actions import Actions
from gateway.operations.busts import Busts
from gateway.operations.cases import Cases
from gateway.operations.clearing import Clearing
from gateway.operations.compliance import AskAlerts, Compliance
from gateway.operations.facts import Facts
from gateway.operations.health import overall_state
from gateway.operations.lookup import Lookup
from gateway.operations.notifications import notification_routes
from gateway.operations.overview import Overview
from gateway.operations.sampler import OF_THE_EXCHANGE, Sampler, figures_of
from gateway.operations.settings import OperationsSettings
from gateway.records.store_search import AskStore
from gateway.web.page import PAGE
from oms.events.users import TO_OPERATIONS_PAGES, UserRole

COOKIE: Final = "exchange_operations"
_HANDSHAKE_S: Final = 10.0
_NODES_S: Final = 3.0
"""How long a search waits while no node serves it."""
_TICK_S: Final = 0.1
_REQUESTS_PER_MINUTE: Final = 6_000
_BURST: Final = 300
"""Each window of a browser asks once a second, and must not keep an operator from acting."""
_READS: Final = ("GET", "HEAD")
_PAGES: Final = {"/": Path(__file__).parent / "page", "/web/page/": PAGE}

logger = logging.getLogger(__name__)
_Words = Annotated[str, Meta(max_length=200)]
_Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


class OverviewQuery(Struct, forbid_unknown_fields=True):
    """The start of the symbols that are listed, and words of the sessions and of the actions."""

    find: _Words = ""
    session: _Words = ""
    action: _Words = ""


class HistoryQuery(Struct, forbid_unknown_fields=True):
    """The figures of one node, or with 0 those of the exchange."""

    range: Literal["5m", "1h", "24h"] = "5m"
    node: Annotated[int, Meta(ge=0, le=1_000)] = 0


class Person(Struct, omit_defaults=True):
    """The user who is logged in. A login that lacks its second factor has `pending`."""

    user: str
    role: str
    pending: str = ""


def _person(identity: Identity) -> Person:
    user = identity.user
    return Person(user.name, UserRole(user.role).name.lower(), identity.pending.value)


class OperationsSite:
    """One operations page. start() returns when it listens."""

    def __init__(
        self,
        settings: OperationsSettings,
        *,
        cluster: Callable[..., ClusterClient] = ClusterClient,
        tls: ssl.SSLContext | None = None,
        store: AskStore | None = None,
        ledger: AskStore | None = None,
        alerts: AskAlerts | None = None,
        notifications: AskAlerts | None = None,
    ) -> None:
        """`tls`: the certificate with which commands are given. `ledger` asks the same store as
        `store`, and waits longer."""
        self._settings = settings
        self._tls = tls
        self._store, self._ledger, self._alerts = store, ledger, alerts
        self._notifications = notifications
        self._users = UserDirectory(TO_OPERATIONS_PAGES)
        self._knows_users = False
        self._counters = Counters()
        self._log = None
        if settings.access_log.enabled:
            folder = settings.access_folder
            self._log = AccessLog(folder, settings.access_log, settings.proxy, self._counters)
        self._cluster = cluster(
            settings.client_id,
            settings.nodes,
            on_batch=self._users.on_batch,
            on_state=self._on_state,
            owners=[self._users.owner],
            from_event_seq=0,
        )
        self._users.attach(self._cluster)
        self._dates = Dates(partial(self._cluster.query, "node"), settings.time_zone)
        self._overview = Overview(
            self._cluster,
            settings.nodes,
            settings.processes,
            settings.processes_now,
            settings.marketdata,
            self._dates,
            settings.company_names,
        )
        self._readers = partial(
            EventReader, settings.client_id, settings.nodes, tls=tls, patience_s=_NODES_S
        )
        self._sampler = Sampler(self._cluster, settings.nodes, self._readers)
        self._threads = CheckThreads()
        self._tasks: list[asyncio.Task[None]] = []
        self._stopped: asyncio.Future[None] | None = None
        self._http: HttpServer | None = None
        self._listener = client_listener(
            "operations port", lambda names: self._connection(), settings.tls, _HANDSHAKE_S
        )

    async def start(self) -> None:
        """Listen. Raises OSError for a port that is taken, or a key that cannot be read."""
        loop = asyncio.get_running_loop()
        self._stopped = loop.create_future()
        handle_failures(loop, self._fail)
        passwords = PasswordChecks(system.monotonic_ns, self._threads.run_aside)
        authentication = Authentication(
            self._users,
            Tokens(read_or_make_key(self._settings.token_key)),
            passwords,
            cookie=COOKIE,
            proxy=self._settings.proxy,
            needs_factor=self._settings.login.role_needs_factor,
            key_problem=self._settings.login.key_problem,
        )
        self._http = HttpServer(
            self._application(authentication),
            self._settings.http_names,
            error_page=error_as_problem,
            observer=self._log.on_answer if self._log else None,
        )
        if self._log is not None:
            self._log.start()
        await self._http.set_up()
        await self._overview.start()
        await self._listener.start(self._settings.bind)
        watching = (self._overview.watch(), self._sampler.run(), self._dates.follow())
        for work in (self._connect(), *watching, self._on_time(authentication)):
            task = asyncio.create_task(work)
            task.add_done_callback(report_failure)
            self._tasks.append(task)
        logger.info("the operations page is at %s", self._listener.address)

    async def run(self) -> None:
        """Wait until close(), or until something went wrong, which is raised."""
        assert self._stopped is not None, "start() comes first"
        await self._stopped

    async def close(self) -> None:
        """End all connections."""
        self._listener.close()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await self._cluster.close()
        await self._overview.close()
        if self._http is not None:
            await self._http.close()
        if self._log is not None:
            await self._log.close()
        self._threads.close()
        if self._stopped is not None and not self._stopped.done():
            self._stopped.set_result(None)

    def _connection(self) -> asyncio.Protocol:
        assert self._http is not None, "start() comes first"
        return self._http.connection()

    # --- the exchange ---

    async def _connect(self) -> None:
        """Ask who the users are. The answer comes with the first leader."""
        with contextlib.suppress(ClientRefused):  # _on_state ends the process
            await self._cluster.start()
            await self._users.load()
            self._knows_users = True

    async def _on_time(self, authentication: Authentication) -> None:
        monitor = CutOffMonitor(self._settings.cut_off_after_s)
        while True:
            await asyncio.sleep(_TICK_S)
            monitor.tick(self._cluster)
            self._users.distrust = monitor.reason
            authentication.on_time()

    def _on_state(self, state: ConnectionState) -> None:
        logger.info("cluster: %s", state)
        if state is ConnectionState.REFUSED and self._cluster.refusal_code is Refusal.NOT_KEPT:
            assert self._stopped is not None, "start() comes first"
            self._stopped.set_result(None)  # a new one asks for all users again
        elif state is ConnectionState.REFUSED:
            self._fail(RuntimeError(f"the cluster refuses this page: {self._cluster.refusal}"))

    def _fail(self, error: BaseException) -> None:
        if self._stopped is not None and not self._stopped.done():
            self._stopped.set_exception(error)

    # --- HTTP ---

    def _application(self, authentication: Authentication) -> web.Application:
        application = web.Application(client_max_size=BODY_BYTES_MAX, middlewares=[self._guard])
        limit, settings = RateLimit(_REQUESTS_PER_MINUTE, _BURST), self._settings
        endpoints = Endpoints(
            authentication,
            lambda user: limit,
            self._counters,
            lambda: self._cluster.last_event_seq,
            how_to_log_in="nobody is logged in, or the login has ended: log in with name and "
            "password. `exchange users add NAME --role operator` creates a user",
            log=self._log,
        )
        codes, has_tls = Codes(settings.factor_key), settings.tls is not None
        logins = Logins(authentication, settings.login, codes, _person, has_tls=has_tls)
        endpoints.register(application, [*routes_of(logins, Person), *self._routes()])
        add_public(application, "/healthz", _healthz)
        add_public(application, "/metrics", _metrics)
        add_public(application, "/readyz", self._readyz)
        Site(_PAGES).register(application)
        return application

    def _routes(self) -> list[Route]:
        actions = Actions(self._settings.nodes, self._tls, self._overview)
        lookup = Lookup(self._readers, self._store)
        facts = Facts(self._cluster, self._overview.connections)
        compliance = Compliance(lookup, self._readers, self._alerts, self._ledger)
        return [
            Route(
                *("GET", "/v1/overview", self._show_overview, "Show the state of the exchange"),
                Access.VIEWER,
                query=OverviewQuery,
            ),
            Route(
                "GET",
                "/v1/names",
                self._show_names,
                "List the possible targets of an action",
                Access.VIEWER,
            ),
            Route(
                *("GET", "/v1/history", self._show_history, "Show figures", Access.VIEWER),
                query=HistoryQuery,
            ),
            Route(
                "GET",
                "/v1/nodes/{number}",
                self._show_node,
                "Show the status of a node",
                Access.VIEWER,
            ),
            *facts.routes(),
            *lookup.routes(),
            *actions.routes(),
            *Busts(actions, lookup, self._readers).routes(),
            *Clearing(actions, lookup, self._readers, self._ledger).routes(),
            *compliance.routes(),
            *Cases(actions, compliance, facts, self._users, self._dates).routes(),
            *notification_routes(self._notifications, actions),
        ]

    @web.middleware
    async def _guard(self, request: web.Request, handler: _Handler) -> web.StreamResponse:
        """Only pages from here change anything, and a form of another site cannot send JSON."""
        if request.method not in _READS:
            try:
                self._settings.proxy.check_origin(request)
                if request.content_type != JSON:
                    raise ApiError(Code.WRONG_TYPE)
                if not self._knows_users and not self._users.distrust:
                    why = self._cluster.refusal or "no leader has answered yet"
                    raise ApiError(Code.EXCHANGE_AWAY, f"the users are not known yet: {why}")
            except ApiError as error:
                return problem_response(error)
        return await handler(request)

    async def _show_overview(self, call: Call) -> dict[str, Any]:
        asked, user = call.query, call.identity.user
        found = await self._overview.read(asked.find, asked.session, asked.action, user.role)
        if self._log is not None and self._log.problem:
            found["state"] = overall_state(found, self._log.problem)
        return found | {"user": user.name}

    async def _show_history(self, call: Call) -> dict[str, Any]:
        node_id = call.query.node and self._node_id(str(call.query.node))
        names = figures_of(node_id) if node_id else OF_THE_EXCHANGE
        return self._sampler.history.read(call.query.range, names)

    async def _show_node(self, call: Call) -> dict[str, Any]:
        node_id = self._node_id(call.path("number"))
        status = await self._overview.node(node_id)
        if status is None:
            raise ApiError(Code.EXCHANGE_AWAY, f"node {node_id} does not answer: see its log")
        return status

    def _node_id(self, text: str) -> int:
        known = list(map(str, self._settings.nodes))
        if text not in known:
            detail = f"there is no node {text[:20]}: the nodes are {', '.join(known)}"
            raise ApiError(Code.NOT_FOUND, detail)
        return int(text)

    async def _show_names(self, _: Call) -> dict[str, list[str]]:
        return await self._overview.names()

    async def _readyz(self, _: web.Request) -> web.Response:
        if self._users.distrust:
            return web.Response(status=503, text=f"cut off: {self._users.distrust}\n")
        if self._knows_users:
            return web.Response(text="ready\n")
        return web.Response(status=503, text=f"cluster {self._cluster.state}\n")


async def _healthz(_: web.Request) -> web.Response:
    return web.Response(text="ok\n")


async def _metrics(_: web.Request) -> web.Response:
    """`exchange cluster upgrade` reads the build here. It needs no login, so it has no trading
    figures."""
    return web.Response(body=process_metrics.page(), content_type="text/plain")
