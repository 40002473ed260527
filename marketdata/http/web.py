"""HTTP of the market-data process: books, trades, health and metrics. All but metrics is JSON."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import asdict, dataclass, field
from functools import partial
from typing import Final, TypeAlias

from prometheus_client import generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.metrics_core import Metric

from replicated_exchange.cluster.monitoring import process_metrics
from replicated_exchange.cluster.monitoring.database_damage import DamageGauge
from replicated_exchange.cluster.node.metrics import CONTENT_TYPE
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.cluster.server.http_server import in_turn
from replicated_exchange.cluster.server.reader_share import ReaderShare
from replicated_exchange.marketdata.answers import MarketDataStatus
from replicated_exchange.marketdata.arrivals import ARRIVALS_MAX
from replicated_exchange.marketdata.depth import InstrumentBook
from replicated_exchange.marketdata.glimpse import GlimpseCounters
from replicated_exchange.marketdata.http.bar_pages import BarPages, symbols_of
from replicated_exchange.marketdata.http.index_pages import IndexPages
from replicated_exchange.marketdata.http.quotes import (
    QuotePages,
    known_book,
    levels_as_json,
    positive,
    price_text,
)
from replicated_exchange.marketdata.http.ticks import TickStream
from replicated_exchange.marketdata.live_books import LiveBooks
from replicated_exchange.marketdata.nodes import Nodes
from replicated_exchange.marketdata.rerequest import ReRequestCounters
from replicated_exchange.marketdata.settings import DEFAULT_DEPTH, MAX_DEPTH
from replicated_exchange.marketdata.stream import ItchStream
from replicated_exchange.marketdata.trades import TradePrint
from replicated_exchange.oms.accounts.limits import Status
from replicated_exchange.oms.local_time import time_text
from replicated_exchange.oms.price import format_price
from replicated_exchange.protocols.itch50 import NS_PER_DAY, dated

_Page: TypeAlias = Callable[[web.Request], Awaitable[web.StreamResponse]]

_TRADES_MAX: Final = 1_000
_MESSAGE_NUMBER: Final = re.compile("[0-9]{1,19}")
_PREFIX: Final = "exchange_marketdata_"
_LINE_METRICS: Final = {
    "datagrams": "Datagrams received on a line",
    "heartbeats": "Heartbeats received on a line",
    "malformed": "Malformed datagrams received on a line",
    "other_session": "Datagrams of another session",
    "received": "Messages received on a line",
    "duplicates": "Duplicate messages received on a line",
    "missed": "Message numbers missed on a line",
}


@dataclass
class Pages:
    """The pages outside /v1, and the routes of all."""

    live: LiveBooks
    ticks: TickStream
    rerequests: ReRequestCounters
    glimpse: GlimpseCounters
    stream: ItchStream
    share: ReaderShare = field(default_factory=ReaderShare)

    def app(self) -> web.Application:
        """The application with every page."""
        quotes, share, share_of_history = QuotePages(self.live), self.share, ReaderShare()
        bars, indices = BarPages(self.live), IndexPages(self.live)
        routes: dict[str, _Page] = {
            "/": self.index,
            "/healthz": self.healthz,
            "/readyz": self.readyz,
            "/metrics": self.metrics,
            "/status": self.status,
            "/arrivals": in_turn(share, self.arrivals),
            "/symbols": in_turn(share, self.symbols),
            "/book/{symbol}": in_turn(share, self.book),
            "/v1/quotes": in_turn(share, quotes.quotes),
            "/v1/quotes/{symbol}": in_turn(share, quotes.quote),
            "/v1/book": in_turn(share, quotes.books),
            "/v1/book/{symbol}": in_turn(share, quotes.book),
            "/v1/indices": in_turn(share, indices.indices),
            # These wait for a thread, and must not delay the other routes.
            "/trades/{symbol}": in_turn(ReaderShare(), self.trades),
            "/v1/trades/{symbol}": in_turn(ReaderShare(), self.dated_trades),
            "/v1/history": in_turn(share_of_history, quotes.histories),
            "/v1/history/{symbol}": in_turn(share_of_history, quotes.history),
            "/v1/bars": in_turn(share_of_history, bars.bars),
            "/v1/snapshots": in_turn(ReaderShare(), bars.snapshots),
            "/v1/listings": in_turn(ReaderShare(), partial(listings_page, self.live.nodes)),
            "/v1/indices/{name}": in_turn(ReaderShare(), indices.index),
            "/v1/indices/{name}/history": in_turn(share_of_history, indices.history),
            "/v1/ticks": self.ticks.serve,
        }
        app = web.Application()
        app.add_routes(web.get(path, self._current(page)) for path, page in routes.items())
        return app

    def _current(self, page: _Page) -> _Page:
        """A page has all messages that have arrived before its request."""

        async def after_catching_up(request: web.Request) -> web.StreamResponse:
            self.live.receiver.catch_up()
            return await page(request)

        return after_catching_up

    async def index(self, request: web.Request) -> web.Response:
        paths = [page.canonical for page in request.app.router.resources()]
        return web.json_response({"paths": paths})

    async def healthz(self, _: web.Request) -> web.Response:
        return web.json_response({"status": "ok"})

    async def readyz(self, _: web.Request) -> web.Response:
        reason = self.live.not_ready()
        if reason is None:
            return web.json_response({"status": "ready"})
        return web.json_response({"status": "not ready", "reason": reason}, status=503)

    async def metrics(self, _: web.Request) -> web.Response:
        page = generate_latest(self) + process_metrics.page()
        return web.Response(body=page, headers={"Content-Type": CONTENT_TYPE})

    async def status(self, _: web.Request) -> web.Response:
        live, receiver, counters = self.live, self.live.receiver, self.live.receiver.counters
        lines = {name: asdict(line) for name, line in counters.lines.items()}
        for line in lines.values():
            del line["last_heard_ns"]  # a process-local clock
        silent_ns, not_ready = receiver.silent_ns(), live.not_ready()
        status: MarketDataStatus = {
            "sequence": receiver.next_sequence_number - 1,
            "first_kept": live.first_kept,
            "missing": receiver.missing,
            "ready": not_ready is None,
            "not_ready": not_ready,
            "system_event": live.depth.system_event,
            "ended": receiver.ended,
            "silent_ms": None if silent_ns is None else silent_ns // 1_000_000,
            "orders": live.depth.order_count,
            "gaps": counters.gaps,
            "gaps_filled_messages": counters.filled,
            "lost": counters.lost,
            "requests": counters.requests,
            "query_failures": live.nodes.failures,
            "candles_failed": live.history.failed,
            "lines": lines,
            "rerequests": asdict(self.rerequests),
            "glimpse": asdict(self.glimpse),
            "itch": asdict(self.stream.counters) | {"readers": self.stream.readers()},
        }
        return web.json_response(status)

    async def arrivals(self, request: web.Request) -> web.Response:
        numbers = request.query.get("messages", "").split(",")
        if len(numbers) > ARRIVALS_MAX or not all(map(_MESSAGE_NUMBER.fullmatch, numbers)):
            raise web.HTTPBadRequest(
                text=f"messages must be 1 to {ARRIVALS_MAX} message numbers; example: messages=7,9."
            )
        arrivals = self.live.arrivals
        times_ns = [arrivals and arrivals.time_ns(int(number)) for number in numbers]
        return web.json_response({"applied_ns": times_ns})

    async def symbols(self, _: web.Request) -> web.Response:
        symbols = [
            {
                "symbol": book.symbol,
                "stock_locate": book.stock_locate,
                "trading_state": book.trading_state.value,
                "round_lot_size": book.round_lot_size,
                "last_price": price_text(book.last_price),
                "volume": book.volume,
            }
            for book in self.live.depth.books
        ]
        return web.json_response({"sequence": self.live.sequence, "symbols": symbols})

    async def book(self, request: web.Request) -> web.Response:
        book = known_book(self.live.depth, request.match_info["symbol"])
        depth = positive(request, "depth", DEFAULT_DEPTH, MAX_DEPTH)
        page = {
            "symbol": book.symbol,
            "sequence": self.live.sequence,
            "trading_state": book.trading_state.value,
            "last_price": price_text(book.last_price),
            "bids": levels_as_json(book.bids(depth)),
            "asks": levels_as_json(book.asks(depth)),
        }
        return web.json_response(page)

    async def trades(self, request: web.Request) -> web.Response:
        book = known_book(self.live.depth, request.match_info["symbol"])
        limit = positive(request, "limit", min(100, book.trades_kept), book.trades_kept)
        sequence = self.live.sequence
        trades = [
            {
                "time_ns": at % NS_PER_DAY,
                "price": format_price(price),
                "quantity": shares,
                "match_number": match,
            }
            for at, price, shares, match in await self._recent(book, limit)
        ]
        return web.json_response({"symbol": book.symbol, "sequence": sequence, "trades": trades})

    async def dated_trades(self, request: web.Request) -> web.Response:
        book = known_book(self.live.depth, request.match_info["symbol"])
        limit = positive(request, "limit", 100, _TRADES_MAX)
        sequence = self.live.sequence
        trades = [
            {
                "timestamp": time_text(at if at >= NS_PER_DAY else dated(at, self.live.time_ns)),
                "price": format_price(price),
                "quantity": shares,
                "matchNumber": match,
            }
            for at, price, shares, match in await self._recent(book, limit)
        ]
        return web.json_response({"symbol": book.symbol, "sequence": sequence, "trades": trades})

    async def _recent(self, book: InstrumentBook, limit: int) -> list[TradePrint]:
        recent = await self.live.history.recent(book.symbol, limit)
        return book.trades(limit) if recent is None else recent

    def collect(self) -> Iterable[Metric]:
        """Read the counters when Prometheus scrapes, so that counting does not slow the stream."""
        live, receiver, counters = self.live, self.live.receiver, self.live.receiver.counters
        rerequests, glimpse = asdict(self.rerequests), asdict(self.glimpse)
        del rerequests["messages"]
        for name, text, value in (
            ("next_sequence_number", "Next message number", receiver.next_sequence_number),
            ("missing_messages", "Messages known to be missing", receiver.missing),
            ("ready", "1 when the books are complete and current", int(not live.not_ready())),
            ("orders", "Orders in all books", live.depth.order_count),
            ("waiting_readers", "HTTP requests waiting in the queue", self.share.waiting),
            ("tick_readers", "WebSocket readers", self.ticks.readers),
            ("glimpse_connections", "GLIMPSE connections", glimpse.pop("connections")),
        ):
            yield GaugeMetricFamily(_PREFIX + name, text, value)
        for name, text, value in (
            ("gaps", "Gaps that neither line filled", counters.gaps),
            ("gap_requests", "Requests to the nodes for missing messages", counters.requests),
            ("filled_messages", "Messages received by request", counters.filled),
            (
                "overflowed_messages",
                "Out-of-order messages dropped because the buffer was full",
                counters.overflowed,
            ),
            ("query_failures", "Queries to nodes that got no answer", live.nodes.failures),
            (
                "refused_readers",
                "HTTP requests refused because the queue was full",
                self.share.refused,
            ),
            ("dropped_tick_readers", "WebSocket readers that were too slow", self.ticks.dropped),
        ):
            yield CounterMetricFamily(_PREFIX + name, text, value)
        for name, text in _LINE_METRICS.items():
            values = {line: getattr(each, name) for line, each in counters.lines.items()}
            yield _labeled(f"line_{name}", text, "line", values)
        yield _labeled("rerequests", "Re-requests over UDP", "outcome", rerequests)
        yield _labeled("glimpse", "GLIMPSE connections and snapshots", "outcome", glimpse)
        text = "Instruments by their state in the feed"
        instruments = GaugeMetricFamily(_PREFIX + "instruments", text, labels=["state"])
        for state, count in live.depth.trading_states().items():
            instruments.add_metric([state.name.lower()], count)
        yield instruments
        yield from DamageGauge([live.history.path]).collect()
        yield from self._collect_stream()

    def _collect_stream(self) -> Iterable[Metric]:
        outcomes = asdict(self.stream.counters)
        name, text = _PREFIX + "itch_connections", "Connections of the feed over TCP"
        yield GaugeMetricFamily(name, text, outcomes.pop("connections"))
        name, text = _PREFIX + "itch_readers", "Clients that are logged in to the feed over TCP"
        readers = GaugeMetricFamily(name, text, labels=["state"])
        for state, count in self.stream.readers().items():
            readers.add_metric([state], count)
        yield readers
        sent = {each: outcomes.pop(f"{each}_messages") for each in ("live", "stored", "fetched")}
        yield _labeled("itch_messages", "Messages sent over TCP, to all readers", "source", sent)
        yield _labeled("itch", "Logins and disconnects of the feed over TCP", "outcome", outcomes)


def _labeled(name: str, text: str, label: str, values: Mapping[str, int]) -> Metric:
    family = CounterMetricFamily(_PREFIX + name, text, labels=[label])
    for each, value in values.items():
        family.add_metric([each], value)
    return family


def error_as_json(request: web.BaseRequest, error: web.HTTPError) -> web.Response:
    """The answer for an error."""
    allowed = {"Allow": error.headers["Allow"]} if "Allow" in error.headers else None
    return web.json_response({"error": error.text}, status=error.status, headers=allowed)


async def listings_page(nodes: Nodes, request: web.Request) -> web.Response:
    """The named instruments that exist, as the leader has them now."""
    listings = await nodes.listings(list(symbols_of(request)))
    if listings is None:
        raise web.HTTPServiceUnavailable(text="The nodes do not answer; try again.")
    rows = [
        {
            "symbol": each.symbol,
            "tickSize": format_price(each.tick_size),
            "lotSize": each.lot_size,
            "maxQuantity": each.max_quantity,
            "priceBandBps": each.price_band_bps,
            "status": Status(each.status).name,
            "previousClose": format_price(each.previous_close),
            "adjustedThrough": each.adjusted_through,
        }
        for each in listings
    ]
    return web.json_response({"listings": rows})
