"""The process of the operations page: a page, its login, what it shows and what it can do.

It holds the users, who come from the events of the exchange, and the history of its charts. It can
be stopped and started at any time, and runs for some minutes without a leader (gateway/cut_off.py).
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Annotated, Final, Literal

from msgspec import Meta, Struct

from replicated_exchange.cluster.client import ClientRefused, ClusterClient, ConnectionState
from replicated_exchange.cluster.codec import Refusal
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.monitoring import process_metrics
from replicated_exchange.cluster.node_status import NodeStatus
from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.cluster.server.admission.password_checks import (
    CheckThreads,
    PasswordChecks,
)
from replicated_exchange.cluster.server.admission.tls import client_listener
from replicated_exchange.cluster.server.failures import handle_failures, report_failure
from replicated_exchange.cluster.server.health import healthz
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.cluster.server.http_server import HttpServer
from replicated_exchange.gateway.cut_off import CutOffMonitor
from replicated_exchange.gateway.dates import Dates
from replicated_exchange.gateway.http.access_log import AccessLog
from replicated_exchange.gateway.http.authentication import Authentication, Identity
from replicated_exchange.gateway.http.counters import Counters
from replicated_exchange.gateway.http.decoding import BODY_BYTES_MAX
from replicated_exchange.gateway.http.endpoint import (
    JSON,
    Access,
    Call,
    Endpoints,
    Route,
    add_public,
    error_as_problem,
    problem_response,
)
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.http.rate_limit import RateLimit
from replicated_exchange.gateway.http.site import Site
from replicated_exchange.gateway.http.tokens import Tokens, read_or_make_key
from replicated_exchange.gateway.http.user_directory import UserDirectory
from replicated_exchange.gateway.login.codes import Codes
from replicated_exchange.gateway.login.logins import Logins
from replicated_exchange.gateway.login.routes import routes_of
from replicated_exchange.gateway.operations.actions import Actions
from replicated_exchange.gateway.operations.busts import Busts
from replicated_exchange.gateway.operations.cases import Cases
from replicated_exchange.gateway.operations.clearing import Clearing
from replicated_exchange.gateway.operations.compliance import AskAlerts, Compliance
from replicated_exchange.gateway.operations.consensus import Consensus
from replicated_exchange.gateway.operations.facts import Facts, PartitionQuery, partition_in
from replicated_exchange.gateway.operations.health import overall_state
from replicated_exchange.gateway.operations.history import HistoryAnswer
from replicated_exchange.gateway.operations.lookup import Lookup
from replicated_exchange.gateway.operations.notifications import notification_routes
from replicated_exchange.gateway.operations.overview import Overview
from replicated_exchange.gateway.operations.overview_parts import OverviewAnswer
from replicated_exchange.gateway.operations.partitions.overview import (
    PartitionedOverview,
    joined_history,
)
from replicated_exchange.gateway.operations.partitions.routes import joint_routes
from replicated_exchange.gateway.operations.partitions.sources import (
    FurtherPartition,
    Link,
    Partitioned,
    Records,
    Source,
)
from replicated_exchange.gateway.operations.sampler import OF_THE_EXCHANGE, Sampler, figures_of
from replicated_exchange.gateway.operations.settings import OperationsSettings, Watched
from replicated_exchange.gateway.operations.signups import Signups, SignupSite
from replicated_exchange.gateway.records.store_search import AskStore
from replicated_exchange.gateway.ticker import Ticker
from replicated_exchange.gateway.web.page import PAGE
from replicated_exchange.gateway.web.page.limits import limits_module
from replicated_exchange.gateway.web.page.status import Questions
from replicated_exchange.oms.events.users import TO_OPERATIONS_PAGES, UserRole

COOKIE: Final = "exchange_operations"
_HANDSHAKE_S: Final = 10.0
_NODES_S: Final = 3.0
"""How long a search waits while no node serves it."""
_REQUESTS_PER_MINUTE: Final = 6_000
_BURST: Final = 300
"""Each window of a browser asks once a second, and must not keep an operator from acting."""
_READS: Final = ("GET", "HEAD")
_PAGES: Final = {"/": Path(__file__).parent / "page", "/web/page/": PAGE}

logger = system.logger(__name__)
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
    partition: int | None = None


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
        partitions: Partitioned | None = None,
        signup: SignupSite | None = None,
    ) -> None:
        """`tls`: the certificate with which commands are given. `ledger` asks the same store as
        `store`, and waits longer. With `partitions`, these and the settings are home's."""
        self._settings = settings
        self._tls, self._signup = tls, signup
        self._notifications, self._partitions = notifications, partitions
        self._users = UserDirectory(TO_OPERATIONS_PAGES)
        self._knows_users = False
        self._ticker = Ticker(self._on_time, self._is_idle, lambda: 0.0)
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
        home = self._source(
            settings, self._cluster, Records(store, ledger, alerts), settings.processes_now
        )
        self._sources, self._links = [home], list[Link]()
        for each in partitions.further if partitions else ():
            self._links.append(link := Link(each.connect))
            self._sources.append(self._source(each, link, each.records, lambda: None))
        self._overview = (
            PartitionedOverview([each.overview for each in self._sources])
            if partitions
            else home.overview
        )
        self._threads = CheckThreads()
        self._tasks: list[asyncio.Task[None]] = []
        self._stopped: asyncio.Future[None] | None = None
        self._http: HttpServer | None = None
        self._listener = client_listener(
            "operations port", lambda names: self._connection(), settings.tls, _HANDSHAKE_S
        )

    def _source(
        self,
        partition: OperationsSettings | FurtherPartition,
        cluster: Questions,
        records: Records,
        processes_now: Callable[[], Sequence[Watched] | None],
    ) -> Source:
        nodes, name = partition.nodes, self._settings.client_id
        overview = Overview(
            cluster,
            nodes,
            partition.processes,
            processes_now,
            partition.marketdata,
            self._dates,
            partition.company_names,
        )
        readers = partial(EventReader, name, nodes, tls=self._tls, patience_s=_NODES_S)
        return Source(nodes, cluster, overview, Sampler(cluster, nodes, readers), readers, records)

    async def start(self) -> None:
        """Listen. Raises OSError for a port that is taken, or a key that cannot be read."""
        loop = asyncio.get_running_loop()
        self._stopped = loop.create_future()
        handle_failures(loop, self._fail)
        passwords = PasswordChecks(system.monotonic_ns, self._threads.run_aside)
        self._authentication = authentication = Authentication(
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
        for source in self._sources:
            await source.overview.start()
        await self._listener.start(self._settings.bind)
        watching = [work for e in self._sources for work in (e.overview.watch(), e.sampler.run())]
        watching += [self._dates.follow(), *(link.run() for link in self._links)]
        self._cut_off = CutOffMonitor(self._settings.cut_off_after_s)
        self._ticker.run()
        for work in (self._connect(), *watching):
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
        self._ticker.stop()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await self._cluster.close()
        for source in self._sources:
            await source.overview.close()
        if self._http is not None:
            await self._http.close()
        if self._log is not None:
            await self._log.close()
        self._threads.close()
        if self._stopped is not None and not self._stopped.done():
            self._stopped.set_result(None)

    def _connection(self) -> asyncio.Protocol:
        assert self._http is not None, "start() comes first"
        self._ticker.wake()
        return self._http.connection()

    # --- the exchange ---

    async def _connect(self) -> None:
        """Ask who the users are. The answer comes with the first leader."""
        with contextlib.suppress(ClientRefused):  # _on_state ends the process
            await self._cluster.start()
            await self._users.load()
            self._knows_users = True

    def _is_idle(self) -> bool:
        return self._cluster.is_level and not (self._http and self._http.has_connections)

    def _on_time(self) -> None:
        self._cut_off.tick(self._cluster)
        self._users.distrust = self._cut_off.reason
        self._authentication.on_time()

    def _on_state(self, state: ConnectionState) -> None:
        logger.info("cluster: %s", state)
        if self._ticker.is_resting:
            self._cut_off.note_level()
        self._ticker.wake()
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
        add_public(application, "/healthz", healthz)
        add_public(application, "/metrics", _metrics)
        add_public(application, "/readyz", self._readyz)
        Site(_PAGES, {"/web/page/limits.js": limits_module()}).register(application)
        return application

    def _routes(self) -> list[Route]:
        actions = Actions([each.nodes for each in self._sources], self._tls, self._overview)
        at_home = Facts(self._cluster, self._overview.connections)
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
                query=PartitionQuery,
            ),
            Route(
                "GET",
                "/v1/consensus",
                self._show_consensus,
                "Show the logs of the nodes, and the recent elections",
                Access.VIEWER,
                query=PartitionQuery,
            ),
            *self._routes_of_views(),
            *Signups(at_home, actions, self._signup).routes(),
        ]

    def _routes_of_views(self) -> list[Route]:
        if self._partitions is not None:
            assert isinstance(self._overview, PartitionedOverview), "the constructor has made it"
            return joint_routes(
                *(self._sources, self._partitions.merged, self._overview, self._tls),
                *(self._users, self._dates, self._notifications),
            )
        nodes, _, _, _, readers, (store, ledger, alerts) = self._sources[0]
        actions, lookup = Actions([nodes], self._tls, self._overview), Lookup(readers, store)
        facts = Facts(self._cluster, self._overview.connections)
        compliance = Compliance(lookup, readers, alerts, ledger)
        return [
            *facts.routes(),
            *lookup.routes(),
            *actions.routes(),
            *Busts(actions, lookup, readers).routes(),
            *Clearing(actions, lookup, readers, ledger).routes(),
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

    def _note_viewer(self) -> None:
        for source in self._sources:
            source.sampler.note_viewer()

    async def _show_overview(self, call: Call) -> OverviewAnswer:
        self._note_viewer()
        asked, user = call.query, call.identity.user
        found = await self._overview.read(asked.find, asked.session, asked.action, user.role)
        if self._log is not None and self._log.problem:
            found["state"] = overall_state(found, self._log.problem)
        return found | {"user": user.name}

    async def _show_history(self, call: Call) -> HistoryAnswer:
        self._note_viewer()
        asked: HistoryQuery = call.query
        if self._partitions and asked.partition is None and not asked.node:
            histories = (each.sampler.history for each in self._sources)
            return joined_history([each.read(asked.range, OF_THE_EXCHANGE) for each in histories])
        source = self._sources[partition_in(call, len(self._sources))]
        names = figures_of(_node_id(source, str(asked.node))) if asked.node else OF_THE_EXCHANGE
        return source.sampler.history.read(asked.range, names)

    async def _show_node(self, call: Call) -> NodeStatus:
        source = self._sources[partition_in(call, len(self._sources))]
        node_id = _node_id(source, call.path("number"))
        status = await source.overview.node(node_id)
        if status is None:
            raise ApiError(Code.EXCHANGE_AWAY, f"node {node_id} does not answer: see its log")
        return status

    async def _show_consensus(self, call: Call) -> Consensus:
        return await self._sources[partition_in(call, len(self._sources))].overview.consensus()

    async def _show_names(self, _: Call) -> dict[str, list[str]]:
        return await self._overview.names()

    async def _readyz(self, _: web.Request) -> web.Response:
        if self._users.distrust:
            return web.Response(status=503, text=f"cut off: {self._users.distrust}\n")
        if self._knows_users:
            return web.Response(text="ready\n")
        return web.Response(status=503, text=f"cluster {self._cluster.state}\n")


def _node_id(source: Source, text: str) -> int:
    known = list(map(str, source.nodes))
    if text not in known:
        detail = f"there is no node {text[:20]}: the nodes are {', '.join(known)}"
        raise ApiError(Code.NOT_FOUND, detail)
    return int(text)


async def _metrics(_: web.Request) -> web.Response:
    """`exchange cluster upgrade` reads the build here. It needs no login, so it has no trading
    figures."""
    return web.Response(body=process_metrics.page(), content_type="text/plain")
