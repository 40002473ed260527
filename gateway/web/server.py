"""The web gateway process: REST and WebSocket on one port."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from datetime import UTC
from functools import partial
from typing import Any, Final

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.codec import Refusal, refusal_of
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.monitoring.database_damage import DamageGauge
from replicated_exchange.cluster.server.admission.password_checks import (
    CheckThreads,
    PasswordChecks,
)
from replicated_exchange.cluster.server.failures import report_failure
from replicated_exchange.cluster.server.http_library import aiohttp, web
from replicated_exchange.cluster.server.http_server import HttpServer, spare_files
from replicated_exchange.cluster.server.websockets import Pacer
from replicated_exchange.cluster.storage.slow_reading import read_slowly
from replicated_exchange.gateway import grants
from replicated_exchange.gateway.currency import Currency
from replicated_exchange.gateway.dates import Dates
from replicated_exchange.gateway.http.access_log import AccessLog
from replicated_exchange.gateway.http.authentication import Authentication
from replicated_exchange.gateway.http.decoding import BODY_BYTES_MAX
from replicated_exchange.gateway.http.endpoint import (
    Access,
    Call,
    Endpoints,
    Route,
    error_as_problem,
)
from replicated_exchange.gateway.http.errors import ApiError
from replicated_exchange.gateway.http.openapi import definition
from replicated_exchange.gateway.http.proxy import Proxy
from replicated_exchange.gateway.http.readers import StreamLimit
from replicated_exchange.gateway.http.site import Site
from replicated_exchange.gateway.http.tokens import Tokens, read_or_make_key
from replicated_exchange.gateway.http.user_directory import UserDirectory
from replicated_exchange.gateway.login.codes import Codes
from replicated_exchange.gateway.login.logins import Logins
from replicated_exchange.gateway.metrics import GatewayMetrics, Gauge
from replicated_exchange.gateway.process import ClusterFactory, GatewayProcess, OrderEntry
from replicated_exchange.gateway.session_facts import WebSessionFacts
from replicated_exchange.gateway.web import key_check
from replicated_exchange.gateway.web.accounts import Accounts
from replicated_exchange.gateway.web.alpaca import account as alpaca_account
from replicated_exchange.gateway.web.alpaca import market as alpaca_market
from replicated_exchange.gateway.web.alpaca import orders as alpaca_orders
from replicated_exchange.gateway.web.alpaca.activities import ActivityHandlers
from replicated_exchange.gateway.web.alpaca.assets import AssetHandlers
from replicated_exchange.gateway.web.alpaca.facts import Facts
from replicated_exchange.gateway.web.alpaca.hours import HoursHandlers
from replicated_exchange.gateway.web.alpaca.portfolio_history import PortfolioHistoryHandlers
from replicated_exchange.gateway.web.alpaca.positions import PositionHandlers
from replicated_exchange.gateway.web.alpaca.streams import DataStream, TradeUpdates
from replicated_exchange.gateway.web.alpaca.ticks import TickHandlers
from replicated_exchange.gateway.web.alpaca.watchlists import WatchlistHandlers
from replicated_exchange.gateway.web.faults import WebFaults
from replicated_exchange.gateway.web.instruments import Instruments
from replicated_exchange.gateway.web.journal import Journal
from replicated_exchange.gateway.web.lookup import Lookup
from replicated_exchange.gateway.web.market_data import MarketData
from replicated_exchange.gateway.web.old_lists import OldLists
from replicated_exchange.gateway.web.order_entry import WebOrderEntry
from replicated_exchange.gateway.web.page import FOLDERS
from replicated_exchange.gateway.web.page.app import app_files
from replicated_exchange.gateway.web.page.limits import limits_module
from replicated_exchange.gateway.web.page.status import (
    ExchangeStatus,
    MarketDataStatus,
    StatusAnswer,
)
from replicated_exchange.gateway.web.page.trading_status import TradingStatusHandlers
from replicated_exchange.gateway.web.post_trade import PostTrade
from replicated_exchange.gateway.web.rate_classes import RateClasses
from replicated_exchange.gateway.web.settings import WebGatewaySettings
from replicated_exchange.gateway.web.signup.customer_routes import CustomerHandlers
from replicated_exchange.gateway.web.signup.links import Links
from replicated_exchange.gateway.web.signup.mailboxes import Mailboxes
from replicated_exchange.gateway.web.signup.registry import Registry
from replicated_exchange.gateway.web.signup.reset_routes import ResetHandlers
from replicated_exchange.gateway.web.signup.signup_routes import SignupHandlers
from replicated_exchange.gateway.web.sources import OrderSources
from replicated_exchange.gateway.web.trading import Trading
from replicated_exchange.gateway.web.v1.account import AccountHandlers
from replicated_exchange.gateway.web.v1.allocations import AllocationHandlers
from replicated_exchange.gateway.web.v1.confirmations import ConfirmationHandlers
from replicated_exchange.gateway.web.v1.days import DayHandlers
from replicated_exchange.gateway.web.v1.fees import FeeHandlers
from replicated_exchange.gateway.web.v1.firm import FirmHandlers
from replicated_exchange.gateway.web.v1.indices import index_routes
from replicated_exchange.gateway.web.v1.kyc import KycWebhook
from replicated_exchange.gateway.web.v1.logins import login_routes, user_of
from replicated_exchange.gateway.web.v1.market import MarketHandlers
from replicated_exchange.gateway.web.v1.notifications import NotificationHandlers
from replicated_exchange.gateway.web.v1.orders import OrderHandlers
from replicated_exchange.gateway.web.v1.ranking import RankingHandlers
from replicated_exchange.gateway.web.v1.statement import StatementHandlers
from replicated_exchange.gateway.web.v1.stream import Stream
from replicated_exchange.gateway.web.v1.stream_orders import StreamOrders
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.oms.queries.instrument_names import InstrumentNames
from replicated_exchange.oms.state.users import web_session

_IDLE_S: Final = 75.0
"""Longer than clients keep connections that they use again: one that is closed while an order is on
its way leaves its client in doubt."""
_HANDSHAKE_S: Final = 10.0
_FURTHER_HANDSHAKES: Final = 768
"""A browser opens six connections, and a whole room may load the page at once."""
_TYPOS: Final = 200
"""Wrong passwords of a room of people with one IP address, which must not delay the others."""
_IN_FLIGHT_S: Final = 3.0
"""How long a gateway that stops waits for the requests that it has. It outlasts an election."""

logger = system.logger(__name__)


class WebGateway(GatewayProcess[WebGatewaySettings]):
    """One web gateway. It is made on the event loop, and raises OSError for a folder that cannot be
    used."""

    protocol = "web"
    metrics_prefix = "exchange_web"
    if_events_are_gone = (
        "Start it again: it then continues with the events that the nodes still have"
    )

    def __init__(
        self, settings: WebGatewaySettings, *, cluster: ClusterFactory = ClusterClient
    ) -> None:
        super().__init__(settings, cluster)
        make_folder(settings.data_dir)
        self._key_files = settings.token_key, settings.factor_key
        self._site = self._new_site()
        self.instruments = self._site.instruments
        entry, pacer = self._site.entry, self._site.pacer
        gauges = {
            "event_seq": Gauge("Number of the last event", lambda: entry.last_seq),
            "tick_round_ms": Gauge(
                "Duration of the last round of ticks", lambda: round(1_000 * pacer.round_s)
            ),
        }
        self._metrics.register(entry.counters, gauges | self._site.gauges())

    def _new_site(self) -> WebSite:
        return WebSite(self.settings, self._new_cluster, self._threads, self._metrics)

    @property
    def handshake_timeout_s(self) -> float:
        return _HANDSHAKE_S

    def further_handshakes(self) -> int:
        return spare_files(self.settings.max_connections, _FURTHER_HANDSHAKES)

    def new_connection(self) -> asyncio.Protocol:
        return self._site.server.connection()

    def needs_every_tick(self) -> bool:
        return self._site.server.has_connections

    def until_deadline_s(self) -> float:
        return self._site.until_deadline_s()

    def refused_connection(self) -> asyncio.Protocol:
        return self.new_connection()  # its requests get 503

    def on_cut_off(self, reason: str) -> None:
        self._site.users.distrust = reason

    def open(self, loop: asyncio.AbstractEventLoop) -> tuple[OrderEntry, ClusterClient]:
        return self._site, self._site.entry.cluster

    async def prepare(self, cluster: ClusterClient) -> None:
        if not self._site.entry.journal.last_seq:
            await key_check.check_keys(self.settings.others, *self._key_files)
        self._site.users.attach(cluster)
        await self._catch_up_with_role()
        await self._site.start()

    async def _catch_up_with_role(self) -> None:
        """A new gateway may start before `exchange config apply` has given it its role."""
        denial = ""
        while True:
            try:
                return await self._site.accounts.catch_up()
            except ValueError as error:
                if refusal_of(str(error)) is not Refusal.DENIED:
                    raise
                if denial != str(error):
                    logger.warning("the nodes refuse this gateway: %s", denial := str(error))
            await asyncio.tasks.sleep(grants.AGAIN_S)

    def send_first_commands(self) -> None:
        self._site.load_users()

    def has_first_answers(self, cluster: ClusterClient) -> bool:
        return self._site.has_users and cluster.is_level

    async def on_caught_up(self) -> None:
        await self._site.dates.refresh()

    async def on_listening(self, cluster: ClusterClient) -> None:
        with contextlib.suppress(ApiError):  # subscriptions then work while no node leads
            await self._site.instruments.all()

    async def end_clients(self) -> None:
        await self._site.server.drain(_IN_FLIGHT_S)
        await self._site.end_streams()

    async def before_closing(self) -> None:
        await asyncio.tasks.sleep(self.settings.drain_s)

    def further_pages(self) -> dict[str, Callable[[web.Request], Awaitable[web.Response]]]:
        async def keys(request: web.Request) -> web.Response:
            files = () if self._listener is None else self._key_files
            return web.json_response(key_check.fingerprints(*files))

        async def faults(request: web.Request) -> web.Response:
            return web.json_response(self._site.faults and self._site.faults.facts())

        return {key_check.PATH: keys, "/faults": faults}

    async def close(self) -> None:
        """End all connections, and write the journal."""
        await super().close()
        await self._site.server.close()
        if self._site.access_log is not None:
            await self._site.access_log.close()


class WebSite:
    """All parts of a web gateway, and the routes that they serve."""

    _stream_type: type[Stream] = Stream
    _journal_type: type[Journal] = Journal
    _has_seen: Callable[[str], bool] | None = None

    def __init__(
        self,
        settings: WebGatewaySettings,
        connect: Callable[..., ClusterClient],
        threads: CheckThreads,
        metrics: GatewayMetrics,
    ) -> None:
        """`connect` makes the client of the cluster from keyword arguments."""
        self.settings = settings
        tokens = Tokens(read_or_make_key(settings.token_key))
        journal = self._journal_type(settings.data_dir / "events.db", settings.kept_days)
        metrics.registry.register(DamageGauge([journal.path]))
        self.entry = entry = self._new_entry(
            journal, partial(connect, max_pending=settings.max_pending)
        )
        entry.observe_latency_s = metrics.observe_latency_s
        self.users = UserDirectory(TO_WEB_GATEWAYS)
        entry.on_batches.append(self.users.on_batch)
        self._kyc = KycWebhook(entry.cluster, settings.kyc_secret_file)
        entry.on_batches.append(self._kyc.on_batch)
        self.has_users = False
        self.accounts = Accounts(entry, self.users)
        passwords = PasswordChecks(system.monotonic_ns, threads.run_aside, free_per_address=_TYPOS)
        self._authentication = Authentication(
            *(self.users, tokens, passwords),
            proxy=Proxy("web", settings.public_url, settings.trusted_proxies),
            needs_factor=settings.login.role_needs_factor,
            key_problem=settings.login.key_problem,
        )
        self.access_log = None
        if settings.access_log.enabled:
            folder, proxy = settings.access_folder, self._authentication.proxy
            self.access_log = AccessLog(folder, settings.access_log, proxy, entry.counters)
        self._post_trade = PostTrade(settings.post_trade, tokens.post_trade_key)
        self._old_lists = OldLists(journal, self._post_trade)
        self._trading, self._market_data, self.instruments, self._facts = self._new_sources()
        self._status = ExchangeStatus(entry.cluster, settings.nodes, self._feed)
        lookup = self._trading.lookup
        self._watching: list[asyncio.Task[None]] = []
        self.dates = Dates(self._ask_node, settings.time_zone)
        self._stream_limit = limit = StreamLimit(settings.max_streams_per_key)
        self.pacer = pacer = Pacer()
        self._endpoints = Endpoints(
            *(self._authentication, RateClasses(settings).limit_of, entry.counters),
            lookup.position,
            has_seen=self._has_seen,
            observe_read_s=metrics.timer("read", "From a GET request for JSON to its answer"),
            on_admission=self._use,
            log=self.access_log,
        )
        self._sources = OrderSources(settings.gateway_id, self._authentication.proxy)
        self.faults = None
        if settings.test_exchange:
            self.faults = WebFaults(lookup.entries, self._authentication, settings.earlier)
        self._order_routes = OrderHandlers(self._trading, self._sources).routes()
        self._stream = self._stream_type(
            *(lookup, self._authentication, self._market_data, self.instruments, limit, pacer),
            StreamOrders(self._endpoints, self._with_faults(self._order_routes), lookup),
        )
        self._trade_updates = TradeUpdates(
            lookup.entries, self._use, self._authentication, limit, pacer
        )
        self._data_stream = DataStream(
            *(self._market_data, self._authentication, entry, self.instruments, limit, pacer),
            self.dates,
        )
        self.server = self._new_server()

    def _new_entry(self, journal: Journal, connect: Callable[..., ClusterClient]) -> WebOrderEntry:
        return WebOrderEntry(journal, connect)

    def _new_sources(self) -> tuple[Trading, MarketData, Instruments, Facts]:
        """The layer below the handlers."""
        names = InstrumentNames(self._ask_node, self.settings.company_names)
        instruments = Instruments(lambda *request: self._ask_node(request), names)
        trading = Trading(self.entry, Lookup(self.entry, self.accounts, self._old_lists))
        facts = Facts(self._ask_node, instruments)
        return trading, MarketData(self.settings.marketdata), instruments, facts

    def _use(self, account: str) -> None:
        self.accounts.use(account)

    def gauges(self) -> dict[str, Gauge]:
        """Further metrics."""
        return {}

    async def start(self) -> None:
        """Get ready for connections."""
        if self.access_log is not None:
            self.access_log.start()
        await self.server.set_up()
        await self._market_data.start()
        jobs = self._status.watch(), self.dates.follow(), self._mailboxes.send_waiting()
        self._watching = [*map(asyncio.create_task, jobs)]
        self._watching.append(asyncio.create_task(read_slowly(self.entry.journal.path)))
        for task in self._watching:
            task.add_done_callback(report_failure)

    def load_users(self) -> None:
        """Start to read the users, and set `has_users` afterwards."""

        async def load() -> None:
            await self.users.load()
            self.has_users = True

        self._watching.append(task := asyncio.create_task(load()))
        task.add_done_callback(report_failure)

    def _new_server(self) -> HttpServer:
        application = web.Application(client_max_size=BODY_BYTES_MAX)
        endpoints, routes = self._endpoints, self._routes()
        endpoints.register(application, self._with_faults(routes))
        for version, title in (("v1", "Exchange"), ("v2", "Exchange: Alpaca's interface")):
            of_version = [route for route in routes if route.is_of(version)]
            endpoints.register(application, [definition(version, title, of_version)])
        made = app_files(self.settings.app_name) | {"/limits.js": limits_module()}
        Site(FOLDERS, made).register(application)
        return HttpServer(
            application,
            self.settings.http_names,
            self.settings.max_connections,
            _IDLE_S,
            error_page=error_as_problem,
            observer=self.access_log.on_answer if self.access_log else None,
        )

    def _with_faults(self, routes: list[Route]) -> list[Route]:
        return routes if self.faults is None else self.faults.losing_answers(routes)

    def _routes(self) -> list[Route]:
        trading, sources = self._trading, self._sources
        instruments = self.instruments
        facts, dates, lookup = self._facts, self.dates, trading.lookup
        currency = Currency(self._ask_node, dates, UTC)
        signup, post_trade = self.settings.signup, self._post_trade
        registry = Registry(self._ask_home, self.settings.factor_key, post_trade)
        links = Links(signup, self._authentication, post_trade, self.entry.counters, registry)
        self._mailboxes = Mailboxes(links, registry, post_trade)
        logins = Logins(
            *(self._authentication, self.settings.login, Codes(self.settings.factor_key), user_of),
            has_tls=self.settings.tls is not None,
            equity_of=self._equity,
            name_of=registry.user_name if signup.is_enabled else None,
            mail=self._mailboxes if signup.is_enabled else None,
        )
        return [
            *self._order_routes,
            *login_routes(logins),
            *SignupHandlers(links, registry, logins).routes(),
            *ResetHandlers(links, registry, logins).routes(),
            *CustomerHandlers(links, registry, logins, post_trade, self._ask_home).routes(),
            *AccountHandlers(lookup).routes(),
            *StatementHandlers(lookup, self._post_trade, dates).routes(),
            *AllocationHandlers(self.entry).routes(),
            *ConfirmationHandlers(self.entry, self._post_trade).routes(),
            *FeeHandlers(self.entry).routes(),
            *RankingHandlers(self.entry).routes(),
            *NotificationHandlers(self._post_trade, instruments, self._market_data).routes(),
            *FirmHandlers(self.entry).routes(),
            *self._kyc.routes(),
            *MarketHandlers(self._market_data, instruments, dates).routes(),
            *index_routes(self._market_data),
            *DayHandlers(self._post_trade, self.settings.download_bytes_per_s).routes(),
            *self._stream.routes(),
            *TradingStatusHandlers(self.entry.cluster, self._market_data).routes(),
            Route(
                *("GET", "/v1/status", self._show_status, "Show the state of the exchange"),
                Access.VIEWER,
                answer=dict[str, Any],
            ),
            *alpaca_orders.OrderHandlers(trading, sources, facts, dates).routes(),
            *alpaca_account.AccountHandlers(lookup, instruments, self._ask_node, currency).routes(),
            *PortfolioHistoryHandlers(lookup, facts, [self._post_trade], dates).routes(),
            *PositionHandlers(trading, sources, facts).routes(),
            *ActivityHandlers(trading.lookup, dates).routes(),
            *alpaca_market.MarketHandlers(self._market_data, dates, currency).routes(),
            *TickHandlers(self._post_trade, dates, currency).routes(),
            *AssetHandlers(facts).routes(),
            *HoursHandlers(facts, dates).routes(),
            *WatchlistHandlers(self.entry, facts).routes(),
            *self._trade_updates.routes(),
            *self._data_stream.routes(),
        ]

    async def end_streams(self) -> None:
        """End all WebSockets, and the connections to other processes."""
        await self._stream.close()
        self._authentication.close_streams(
            aiohttp.WSCloseCode.GOING_AWAY, "the gateway is stopping"
        )
        await self._data_stream.close()
        await self._market_data.close()
        self._old_lists.close()
        await self._post_trade.close()

    # --- the OrderEntry protocol of gateway/process.py ---

    def on_time(self) -> None:
        """Time limits and heartbeats."""
        self.entry.on_time()
        self.entry.journal.forget_idle(self._stream_limit.of_account)
        self._authentication.on_time()
        self._stream.on_time()

    def until_deadline_s(self) -> float:
        """The time until `on_time` has work, unless a request or an event arrives."""
        if self.entry.has_waits:
            return 0.0
        return min(self._authentication.until_deadline_s(), self._stream.until_heartbeat_s())

    def abandon(self) -> None:
        """After a failure: write and answer nothing more."""
        self.entry.abandon()

    def close(self) -> None:
        """Write the rest of the journal."""
        for task in self._watching:
            task.cancel()
        if self.faults is not None:
            self.faults.close()
        self.accounts.close()
        self.entry.journal.close()

    def session_facts(self) -> list[WebSessionFacts]:
        """The rows of /sessions: the web session of each account that has open orders or was used
        recently. It has no connection of its own, so its `peer` is the number of its streams."""
        rows: list[WebSessionFacts] = []
        for name, account in self.entry.journal.orders.accounts.items():
            streams = self._stream_limit.of_account[name]
            peer = f"{streams} stream{'s' * (streams > 1)}" if streams else None
            orders = len(account.open_orders)
            rows.append(
                {"session": web_session(name), "account": name, "orders": orders, "peer": peer}
            )
        return rows

    # --- questions to the nodes and to market data ---

    async def _equity(self, account: str) -> int:
        return (await self._trading.lookup.report(account)).equity

    async def _feed(self) -> MarketDataStatus:
        found: MarketDataStatus = await self._market_data.read("/status", {})
        return found

    async def _show_status(self, call: Call) -> StatusAnswer:
        """GET /v1/status."""
        return await self._status.read()

    async def _ask_node(self, request: tuple[Any, ...]) -> Any:
        """A question that the nodes of any partition can answer."""
        return await self._ask_home(request)

    async def _ask_home(self, request: tuple[Any, ...]) -> Any:
        return await self.entry.cluster.query("node", request)
