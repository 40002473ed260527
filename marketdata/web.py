"""HTTP of the market-data process: books, trades, health and metrics. All but metrics is JSON."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import asdict
from typing import Any, Protocol, TypeAlias

from prometheus_client import CollectorRegistry, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.metrics_core import Metric
from prometheus_client.registry import Collector

from cluster.http_library import web
from cluster.http_server import in_turn
from cluster.metrics import CONTENT_TYPE
from cluster.reader_share import ReaderShare
from marketdata.glimpse import GlimpseCounters
from marketdata.instrument_book import InstrumentBook
from marketdata.quotes import (
    DEFAULT_DEPTH,
    MAX_DEPTH,
    DatedBooks,
    QuotePages,
    known_book,
    levels_as_json,
    positive,
    price_text,
)
from marketdata.receiver import FeedReceiver
from marketdata.rerequest import ReRequestCounters
from marketdata.ticks import TickStream
from oms.price import format_price

_Page: TypeAlias = Callable[[web.Request], Awaitable[web.StreamResponse]]


class MarketDataView(DatedBooks, Protocol):
    """The parts of the market-data process that the pages show."""

    receiver: FeedReceiver
    ticks: TickStream

    @property
    def rerequest_counters(self) -> ReRequestCounters: ...

    @property
    def glimpse_counters(self) -> GlimpseCounters: ...

    @property
    def first_kept(self) -> int:
        """The oldest message that can be requested."""

    @property
    def query_failures(self) -> int:
        """Number of queries to the nodes without a usable answer."""

    def not_ready(self) -> str | None:
        """The reason why the books are currently unreliable; None if they are reliable."""


def make_app(view: MarketDataView) -> web.Application:
    """The application with every page."""
    share, share_of_history = ReaderShare(), ReaderShare()
    pages = _Pages(view, share)
    quotes = QuotePages(view)
    app = web.Application(middlewares=[_errors_as_json])
    app.add_routes(
        [
            web.get("/", pages.index),
            web.get("/healthz", pages.healthz),
            web.get("/readyz", pages.readyz),
            web.get("/metrics", pages.metrics),
            web.get("/status", pages.status),
            web.get("/symbols", in_turn(share, pages.symbols)),
            web.get("/book/{symbol}", in_turn(share, pages.book)),
            web.get("/trades/{symbol}", in_turn(share, pages.trades)),
            web.get("/v1/quotes", in_turn(share, quotes.quotes)),
            web.get("/v1/quotes/{symbol}", in_turn(share, quotes.quote)),
            web.get("/v1/book", in_turn(share, quotes.books)),
            web.get("/v1/book/{symbol}", in_turn(share, quotes.book)),
            # These wait for a thread, and must not delay the other routes.
            web.get("/v1/history", in_turn(share_of_history, quotes.histories)),
            web.get("/v1/history/{symbol}", in_turn(share_of_history, quotes.history)),
            web.get("/v1/ticks", view.ticks.serve),
        ]
    )
    return app


def status(view: MarketDataView) -> dict[str, Any]:
    """The /status page: the stream's position and counters."""
    receiver = view.receiver
    counters = asdict(receiver.counters)
    for line in counters["lines"].values():
        del line["last_heard_ns"]  # a process-local clock
    silent_ns = receiver.silent_ns()
    return {
        "sequence": receiver.next_sequence_number - 1,
        "first_kept": view.first_kept,
        "missing": receiver.missing,
        "ready": view.not_ready() is None,
        "not_ready": view.not_ready(),
        "system_event": view.depth.system_event,
        "ended": receiver.ended,
        "silent_ms": None if silent_ns is None else silent_ns // 1_000_000,
        "orders": view.depth.order_count,
        "gaps": counters["gaps"],
        "gaps_filled_messages": counters["filled"],
        "lost": counters["lost"],
        "requests": counters["requests"],
        "query_failures": view.query_failures,
        "candles_failed": view.history.failed,
        "lines": counters["lines"],
        "rerequests": asdict(view.rerequest_counters),
        "glimpse": asdict(view.glimpse_counters),
    }


class _Pages:
    def __init__(self, view: MarketDataView, share: ReaderShare) -> None:
        self._view = view
        self._registry = CollectorRegistry()
        self._registry.register(_MetricsOfView(view, share))

    async def index(self, request: web.Request) -> web.Response:
        """List the available paths."""
        paths = [page.canonical for page in request.app.router.resources()]
        return web.json_response({"paths": paths})

    async def healthz(self, _: web.Request) -> web.Response:
        return web.json_response({"status": "ok"})

    async def readyz(self, _: web.Request) -> web.Response:
        reason = self._view.not_ready()
        if reason is None:
            return web.json_response({"status": "ready"})
        return web.json_response({"status": "not ready", "reason": reason}, status=503)

    async def metrics(self, _: web.Request) -> web.Response:
        return web.Response(
            body=generate_latest(self._registry), headers={"Content-Type": CONTENT_TYPE}
        )

    async def status(self, _: web.Request) -> web.Response:
        return web.json_response(status(self._view))

    async def symbols(self, _: web.Request) -> web.Response:
        books = map(self._book, self._view.depth.symbols)
        return web.json_response(
            {
                "sequence": self._sequence,
                "symbols": [
                    {
                        "symbol": book.symbol,
                        "stock_locate": book.stock_locate,
                        "trading_state": book.trading_state.value,
                        "round_lot_size": book.round_lot_size,
                        "last_price": price_text(book.last_price),
                        "volume": book.volume,
                    }
                    for book in books
                ],
            }
        )

    async def book(self, request: web.Request) -> web.Response:
        book = self._book(request.match_info["symbol"])
        depth = positive(request, "depth", DEFAULT_DEPTH, MAX_DEPTH)
        return web.json_response(
            {
                "symbol": book.symbol,
                "sequence": self._sequence,
                "trading_state": book.trading_state.value,
                "last_price": price_text(book.last_price),
                "bids": levels_as_json(book.bids(depth)),
                "asks": levels_as_json(book.asks(depth)),
            }
        )

    async def trades(self, request: web.Request) -> web.Response:
        book = self._book(request.match_info["symbol"])
        kept = book.trades_kept
        limit = positive(request, "limit", min(100, kept), kept)
        return web.json_response(
            {
                "symbol": book.symbol,
                "sequence": self._sequence,
                "trades": [
                    {
                        "time_ns": trade.timestamp,
                        "price": format_price(trade.price),
                        "quantity": trade.shares,
                        "match_number": trade.match_number,
                    }
                    for trade in book.trades(limit)
                ],
            }
        )

    @property
    def _sequence(self) -> int:
        return self._view.depth.next_sequence_number - 1

    def _book(self, symbol: str) -> InstrumentBook:
        return known_book(self._view.depth, symbol)


@web.middleware
async def _errors_as_json(request: web.Request, handler: _Page) -> web.StreamResponse:
    try:
        return await handler(request)
    except web.HTTPException as error:
        return web.json_response({"error": error.text}, status=error.status)


class _MetricsOfView(Collector):
    """Reads the counters when Prometheus scrapes, so that counting does not slow the stream."""

    def __init__(self, view: MarketDataView, share: ReaderShare) -> None:
        self._view = view
        self._share = share

    def collect(self) -> Iterable[Metric]:
        view, counters = self._view, self._view.receiver.counters
        gauges = {
            "next_sequence_number": ("Next message number", view.receiver.next_sequence_number),
            "missing_messages": ("Messages known to be missing", view.receiver.missing),
            "ready": ("1 when the books are complete and current", int(view.not_ready() is None)),
            "orders": ("Orders in all books", view.depth.order_count),
            "waiting_readers": ("HTTP requests waiting in the queue", self._share.waiting),
            "tick_readers": ("WebSocket readers", view.ticks.readers),
        }
        for name, (text, value) in gauges.items():
            yield GaugeMetricFamily(f"exchange_marketdata_{name}", text, value)
        totals = {
            "gaps": ("Gaps that neither line filled", counters.gaps),
            "gap_requests": ("Requests to the nodes for missing messages", counters.requests),
            "filled_messages": ("Messages received by request", counters.filled),
            "overflowed_messages": (
                "Out-of-order messages dropped because the buffer was full",
                counters.overflowed,
            ),
            "query_failures": ("Queries to nodes that got no answer", view.query_failures),
            "refused_readers": (
                "HTTP requests refused because the queue was full",
                self._share.refused,
            ),
            "dropped_tick_readers": ("WebSocket readers that were too slow", view.ticks.dropped),
        }
        for name, (text, value) in totals.items():
            yield CounterMetricFamily(f"exchange_marketdata_{name}", text, value)
        yield from self._lines()
        outcomes = CounterMetricFamily(
            "exchange_marketdata_rerequests", "Re-requests over UDP", labels=["outcome"]
        )
        for outcome, value in asdict(view.rerequest_counters).items():
            if outcome != "messages":
                outcomes.add_metric([outcome], value)
        yield outcomes
        snapshots = asdict(view.glimpse_counters)
        name, text = "exchange_marketdata_glimpse", "GLIMPSE connections"
        yield GaugeMetricFamily(f"{name}_connections", text, snapshots.pop("connections"))
        outcomes = CounterMetricFamily(name, f"{text} and snapshots", labels=["outcome"])
        for outcome, value in snapshots.items():
            outcomes.add_metric([outcome], value)
        yield outcomes

    def _lines(self) -> Iterable[Metric]:
        texts = {
            "datagrams": "Datagrams received on a line",
            "heartbeats": "Heartbeats received on a line",
            "malformed": "Malformed datagrams received on a line",
            "other_session": "Datagrams of another session",
            "received": "Messages received on a line",
            "duplicates": "Duplicate messages received on a line",
            "missed": "Message numbers missed on a line",
        }
        for name, text in texts.items():
            family = CounterMetricFamily(f"exchange_marketdata_line_{name}", text, labels=["line"])
            for line, counters in self._view.receiver.counters.lines.items():
                family.add_metric([line], getattr(counters, name))
            yield family
