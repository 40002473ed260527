"""The process: a web gateway of home that also has a link to each further partition."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Sequence
from datetime import UTC
from functools import cache, partial
from typing import Annotated, Any, Final

import msgspec
from msgspec import Meta

from replicated_exchange.cluster.client import ClientRefused, ClusterClient, ConnectionState
from replicated_exchange.cluster.codec import Refusal
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.server.admission.password_checks import CheckThreads
from replicated_exchange.cluster.server.failures import report_failure
from replicated_exchange.cluster.storage.segment import JournalError
from replicated_exchange.gateway.currency import Currency
from replicated_exchange.gateway.http.endpoint import Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.http.tokens import Tokens, read_or_make_key
from replicated_exchange.gateway.http.user_directory import UserDirectory
from replicated_exchange.gateway.metrics import GatewayMetrics, Gauge
from replicated_exchange.gateway.process import ClusterFactory
from replicated_exchange.gateway.session_facts import WebSessionFacts
from replicated_exchange.gateway.web.accounts import Accounts
from replicated_exchange.gateway.web.alpaca.portfolio_history import PortfolioHistoryHandlers
from replicated_exchange.gateway.web.journal import Journal
from replicated_exchange.gateway.web.market_data import MarketData
from replicated_exchange.gateway.web.old_lists import OldLists
from replicated_exchange.gateway.web.partitions import account_routes as of_account
from replicated_exchange.gateway.web.partitions import market_routes as of_market
from replicated_exchange.gateway.web.partitions.firm_routes import PartitionedFirmHandlers
from replicated_exchange.gateway.web.partitions.journal import PartitionJournal
from replicated_exchange.gateway.web.partitions.links import Link, Links, PartitionEntry
from replicated_exchange.gateway.web.partitions.lookup import PartitionedLookup
from replicated_exchange.gateway.web.partitions.market import (
    PartitionedFacts,
    PartitionedInstruments,
    PartitionedMarketData,
)
from replicated_exchange.gateway.web.partitions.stream import PartitionedStream
from replicated_exchange.gateway.web.partitions.trading import PartitionedTrading
from replicated_exchange.gateway.web.post_trade import PostTrade
from replicated_exchange.gateway.web.server import WebGateway, WebSite
from replicated_exchange.gateway.web.settings import PartitionSettings, WebGatewaySettings
from replicated_exchange.gateway.web.v1.market import MarketHandlers
from replicated_exchange.oms.commands import HOME
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.protocols.event_positions import PATTERN, numbers_in

_START_S: Final = 3.0
"""How long a gateway that starts waits for the further partitions, before it serves without."""
_WITH_POSITIONS: Final = (
    "/v1/orders",
    "/v1/portfolio/history",
    "/v1/statement",
    "/v1/confirmations",
)
"""The lists whose cursor has a position for each partition."""

logger = system.logger(__name__)


class PartitionedWebGateway(WebGateway):
    """Users, logins and the end of access (gateway/cut_off.py) depend on home alone."""

    _site: PartitionedWebSite

    def __init__(
        self,
        settings: WebGatewaySettings,
        further: Sequence[Callable[..., ClusterClient]],
        *,
        cluster: ClusterFactory = ClusterClient,
    ) -> None:
        """`further` make the clients of the partitions from 1 on."""
        self._further = [
            partial(connect, on_state=partial(self._on_partition_state, number))
            for number, connect in enumerate(further, 1)
        ]
        self._opening: list[asyncio.Task[None]] = []
        super().__init__(settings, cluster=cluster)

    def needs_every_tick(self) -> bool:
        return True  # the outage of each partition counts ticks

    def _new_site(self) -> PartitionedWebSite:
        return PartitionedWebSite(
            self.settings, self._new_cluster, self._threads, self._metrics, self._further
        )

    async def prepare(self, cluster: ClusterClient) -> None:
        self._opening = [asyncio.create_task(self._open_link(x)) for x in self._site.further]
        for task in self._opening:
            task.add_done_callback(report_failure)
        await super().prepare(cluster)

    async def _open_link(self, link: Link) -> None:
        try:
            await link.accounts.catch_up()
            await link.entry.cluster.start()
        except ClientRefused as refused:
            if link.entry.cluster.state is not ConnectionState.REFUSED:
                self._on_refusal(link.number, refused.code, str(refused))
            return
        link.entry.is_open = True

    async def on_caught_up(self) -> None:
        await asyncio.wait(self._opening, timeout=_START_S)
        await self._site.follow_partitions()
        await super().on_caught_up()

    def _on_partition_state(self, number: int, state: ConnectionState) -> None:
        logger.info("partition %d: %s", number, state)
        entry = self._site.links[number].entry
        if state is ConnectionState.REFUSED:
            self._on_refusal(number, entry.cluster.refusal_code, entry.cluster.refusal)
        elif state is ConnectionState.READY and entry.is_journal_replaced():
            self._start_again(number, f"{entry.journal.path} has been replaced")

    def _start_again(self, number: int, cause: str) -> None:
        """After the restore of a partition, its journal and the positions of all streams are void.
        A process makes a new gateway when `run` returns."""
        logger.warning("this gateway starts again, as after a restore of a partition: %s", cause)
        entry = self._site.links[number].entry
        entry.abandon()
        entry.is_open, self._has_failed = False, True
        if self._stopped is not None and not self._stopped.done():
            self._stopped.set_result(None)

    def _on_refusal(self, number: int, code: Refusal | None, text: str) -> None:
        """A new start cures most refusals. One that lasts must not keep the gateway from serving
        the other partitions."""
        problem = f"partition {number} refuses gateway {self.settings.gateway_id}: {text}"
        entry = self._site.links[number].entry
        if code is Refusal.TAKEN_OVER and not entry.is_journal_replaced():
            self._fail(JournalError(f"{problem}. Each gateway needs its own id"))
            return
        if entry.is_open:
            self._start_again(number, problem)
            return
        remedy = "Remove the cause, and start this gateway again"
        if code is Refusal.OTHER_HISTORY:
            folder = self.settings.partitions[number - 1].data_dir
            remedy = (
                f"{folder} has events that a restore has undone: stop this gateway, run `exchange "
                f"recovery set-aside {folder.name} --partition {number}`, and start it again"
            )
        logger.error("%s. It serves only the other partitions. %s", problem, remedy)

    def _obstacle_in(self, state: ConnectionState) -> str:
        """A load balancer must keep a gateway through which any partition can trade."""
        serves = self._listener is not None and any(x.entry.is_current for x in self._site.further)
        return "" if serves and state is ConnectionState.SEARCHING else super()._obstacle_in(state)

    def awaits_answers(self, cluster: ClusterClient) -> bool:
        return any(x.entry.cluster.pending for x in self._site.links if x.entry.is_open)

    async def close(self) -> None:
        if self._is_closing:
            return
        try:
            await super().close()
        finally:
            for task in self._opening:
                task.cancel()
            await asyncio.gather(*self._opening, return_exceptions=True)
            await self._site.close_links()


class PartitionedWebSite(WebSite):
    """The handlers of one partition, above a layer that routes and merges."""

    entry: PartitionEntry
    instruments: PartitionedInstruments
    _stream_type = PartitionedStream
    _journal_type = PartitionJournal

    def __init__(
        self,
        settings: WebGatewaySettings,
        connect: Callable[..., ClusterClient],
        threads: CheckThreads,
        metrics: GatewayMetrics,
        further: Sequence[Callable[..., ClusterClient]],
    ) -> None:
        self._connectors = further
        super().__init__(settings, connect, threads, metrics)

    def _new_entry(self, journal: Journal, connect: Callable[..., ClusterClient]) -> PartitionEntry:
        return PartitionEntry(HOME, journal, connect)

    def _new_sources(
        self,
    ) -> tuple[PartitionedTrading, MarketData, PartitionedInstruments, PartitionedFacts]:
        settings, feed = self.settings, MarketData(self.settings.marketdata)
        home = Link(self.entry, self.accounts, self._old_lists, self._post_trade, feed)
        self.further = [self._new_link(n, own) for n, own in enumerate(settings.partitions, 1)]
        self.links = links = Links([home, *self.further])
        self._lookup = PartitionedLookup(links)
        nodes = [settings.nodes, *(each.nodes for each in settings.partitions)]
        self._statuses = of_market.PartitionedStatusHandlers(links, nodes)
        instruments = PartitionedInstruments(links, settings.company_names)
        trading = PartitionedTrading(links, self._lookup)
        return (
            trading,
            PartitionedMarketData(links),
            instruments,
            PartitionedFacts(links, instruments),
        )

    def _new_link(self, number: int, own: PartitionSettings) -> Link:
        make_folder(own.data_dir)
        journal = PartitionJournal(own.data_dir / "events.db", self.settings.kept_days)
        connect = partial(self._connectors[number - 1], max_pending=self.settings.max_pending)
        entry = PartitionEntry(number, journal, connect)
        entry.counters = self.entry.counters
        entry.observe_latency_s = self.entry.observe_latency_s
        entry.cluster.trace.samples = self.entry.cluster.trace.samples  # for /traces
        needs_key = own.post_trade is not None and own.post_trade.tls is None
        key = Tokens(read_or_make_key(own.token_key)).post_trade_key if needs_key else ""
        post_trade = PostTrade(own.post_trade, key)
        accounts = Accounts(entry, UserDirectory(TO_WEB_GATEWAYS))
        old_lists = OldLists(journal, post_trade)
        return Link(entry, accounts, old_lists, post_trade, MarketData(own.marketdata))

    async def follow_partitions(self) -> None:
        """Learn the partition of each instrument and what it may take, now and from now on."""
        await self.links.placement.refresh()
        await self.links.ask_for_unaware()
        of_links = self.links.placement.follow, self.links.follow_unaware
        for work in (*of_links, *(x.watch for x in self._statuses.states)):
            self._watching.append(task := asyncio.create_task(work()))
            task.add_done_callback(report_failure)

    def _routes(self) -> list[Route]:
        links, lookup, dates = self.links, self._lookup, self.dates
        post_trades = [each.post_trade for each in links]
        handlers = (
            of_account.PartitionedStatementHandlers(links, lookup, dates),
            of_account.PartitionedActivityHandlers(lookup, dates),
            of_account.PartitionedConfirmationHandlers(links),
            of_account.PartitionedFeeHandlers(links),
            of_account.PartitionedAllocationHandlers(links),
            of_market.PartitionedTickHandlers(links, dates, Currency(self._ask_node, dates, UTC)),
            of_market.PartitionedDayHandlers(links, self.settings.download_bytes_per_s),
            PortfolioHistoryHandlers(lookup, self._facts, post_trades, dates),
            PartitionedFirmHandlers(links),
            self._statuses,
        )
        every = (*super()._routes(), *(route for each in handlers for route in each.routes()))
        routes = {(route.method, route.path): route for route in every}
        market = MarketHandlers(self._market_data, self.instruments, dates)
        changes: dict[str, dict[str, Any]] = {
            "/v1/portfolio": {
                "handler": partial(of_account.show_portfolio, links, lookup),
                "query": of_account.PortfolioQuery,
                "answer": of_account.SummedPortfolio,
            },
            "/v1/instruments": {
                "handler": partial(of_market.list_instruments, links, market, self.instruments),
                "answer": of_market.PlacedInstrumentList,
            },
            "/v1/confirmations": {"answer": of_account.JoinedConfirmationList},
            "/v1/status": {"handler": self._statuses.state},
            "/v1/trading-status": {"answer": of_market.PartitionedStatus},
            "/v1/quotes": {"answer": of_market.JoinedQuoteList},
            "/v1/book": {"answer": of_market.JoinedBookList},
            "/v1/history": {"answer": of_market.JoinedHistoryList},
        }
        for path in _WITH_POSITIONS:
            changes.setdefault(path, {})["query"] = _with_position(routes["GET", path].query)
        for path, fields in changes.items():
            routes["GET", path] = routes["GET", path]._replace(**fields)
        return [*routes.values()]

    def _use(self, account: str) -> None:
        for each in self.links:
            each.accounts.use(account)

    def _has_seen(self, text: str) -> bool:
        """A partition that is away is not waited for: each answer that lacks it says so."""
        if not re.match(PATTERN, text) or max(ends := numbers_in(text)) >= len(self.links):
            detail = "Exchange-Sequence must be the value of that header in an earlier answer"
            raise ApiError(Code.INVALID_FIELD, detail)
        entries = ((self.links[number].entry, seq) for number, seq in ends.items())
        return all(entry.last_seq >= seq or not entry.is_current for entry, seq in entries)

    def gauges(self) -> dict[str, Gauge]:
        about = "Partitions that the gateway cannot reach"
        return {"missing_partitions": Gauge(about, lambda: len(self.links.missing()))}

    async def _ask_node(self, request: tuple[Any, ...]) -> Any:
        return await self.links.any().query("node", request)

    def on_time(self) -> None:
        super().on_time()
        for link in self.further:
            if link.entry.is_open:
                link.entry.on_time()
                link.entry.journal.forget_idle(self._stream_limit.of_account)

    def abandon(self) -> None:
        for each in self.links:
            each.entry.abandon()

    def session_facts(self) -> list[WebSessionFacts]:
        rows = super().session_facts()
        for row in rows:
            parts = (x.entry.journal.orders.accounts.get(row["account"]) for x in self.further)
            row["orders"] += sum(len(each.open_orders) for each in parts if each is not None)
        return rows

    async def close_links(self) -> None:
        """Close the further partitions."""
        for link in self.further:
            link.accounts.close()
            link.old_lists.close()
            await link.entry.cluster.close()
            await link.post_trade.close()
            link.entry.journal.close()


@cache
def _with_position(query: Any) -> Any:
    """The type of a query whose cursor is a position."""
    about = Meta(pattern=PATTERN, description="The nextCursor of the previous page.")
    return msgspec.defstruct(
        query.__name__,
        [("cursor", Annotated[str, about] | None, None)],
        bases=(query,),
        kw_only=True,
        namespace={"__doc__": query.__doc__},
    )
