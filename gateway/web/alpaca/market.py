"""Bars, quotes, trades and snapshots over `/v2`. The market-data process computes them.

A route for several symbols leaves out those that are unknown or have no such value. A route for
one symbol answers 404 instead, except for bars.
"""

from __future__ import annotations

import re
from functools import partial
from typing import Annotated, Any, Final, Literal, NamedTuple

from msgspec import Meta, Struct

from replicated_exchange.gateway.currency import Currency
from replicated_exchange.gateway.dates import Dates
from replicated_exchange.gateway.http.amounts import NS_PER_S
from replicated_exchange.gateway.http.endpoint import Access, Call, Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.web.alpaca.parameters import (
    LAST_NS,
    Json,
    date_of,
    invalid,
    listed,
    time_of,
)
from replicated_exchange.gateway.web.market_data import MarketData
from replicated_exchange.oms.local_time import time_text
from replicated_exchange.oms.state.reference_data import is_symbol

SYMBOLS_MAX: Final = 500
_ADJUSTMENTS: Final = ("split", "dividend", "spin-off")
_TIMEFRAME: Final = re.compile("([1-9][0-9]?)(Min|T|Hour|H|Day|D|Week|W|Month|M)")
_UNITS: Final = {
    **dict.fromkeys(("Min", "T"), ("m", range(1, 61))),
    **dict.fromkeys(("Hour", "H"), ("h", range(1, 24))),
    **dict.fromkeys(("Day", "D"), ("d", (1,))),
    **dict.fromkeys(("Week", "W"), ("w", (1,))),
    **dict.fromkeys(("Month", "M"), ("mo", (1, 2, 3, 4, 6, 12))),
}
"""The unit of the market-data process, and the numbers that are allowed."""

Symbols = Annotated[str, Meta(min_length=1, max_length=9 * SYMBOLS_MAX, examples=["AAPL,MSFT"])]


class SourceQuery(Struct, kw_only=True):
    """Both feeds, `iex` and `sip`, are the whole market of this exchange. `currency` is its own."""

    feed: str = ""
    currency: str = ""


class SymbolsQuery(SourceQuery, kw_only=True):
    """The instruments, with commas between them."""

    symbols: Symbols


class BarsQuery(SourceQuery, kw_only=True):
    """Which bars are listed. `start` is included, and so is `end`. No symbol is ever renamed, so
    `asof` changes nothing."""

    timeframe: str = "1Min"
    start: str = ""
    end: str = ""
    limit: Annotated[int, Meta(ge=1, le=10_000)] = 1_000
    adjustment: str = "raw"
    asof: str = ""
    page_token: Annotated[str, Meta(max_length=64)] = ""
    sort: Literal["asc", "desc", ""] = "asc"


class SymbolsBarsQuery(BarsQuery, kw_only=True):
    """The same for several instruments. `limit` counts the bars of all of them."""

    symbols: Symbols


class _Latest(NamedTuple):
    """One kind of latest value: its name, and the part of a snapshot that has it."""

    name: str
    part: str
    field: str


_LATEST: Final = (
    _Latest("quote", "quote", "latestQuote"),
    _Latest("trade", "trade", "latestTrade"),
    _Latest("bar", "minute", "minuteBar"),
)


class MarketHandlers:
    """Public market data."""

    def __init__(self, market_data: MarketData, dates: Dates, currency: Currency) -> None:
        self._currency = currency
        self._market_data = market_data
        self._dates = dates

    def routes(self) -> list[Route]:
        """The routes of this file."""
        rows: list[tuple[str, Any, str, Any]] = [
            ("bars", self.bars, "List bars", SymbolsBarsQuery),
            ("{symbol}/bars", self.bars_of_one, "List the bars of an instrument", BarsQuery),
            ("snapshots", self.snapshots, "Show quotes, trades and bars", SymbolsQuery),
            ("{symbol}/snapshot", self.snapshot, "Show quote, trade and bars", SourceQuery),
        ]
        for kind in _LATEST:
            path, summary = f"{kind.name}s/latest", f"Show the latest {kind.name}"
            rows.append((path, partial(self.latest, kind), f"{summary}s", SymbolsQuery))
            of_one = partial(self.latest_of_one, kind)
            rows.append((f"{{symbol}}/{path}", of_one, summary, SourceQuery))
        return [
            Route(
                *("GET", f"/v2/stocks/{path}", handler, summary, Access.VIEWER),
                query=query,
                answer=Json,
            )
            for path, handler, summary, query in rows
        ]

    async def bars(self, call: Call) -> Json:
        """GET /v2/stocks/bars."""
        bars, token = await self._bars(call.query, symbols_of(call.query.symbols))
        return {"bars": bars, "next_page_token": token}

    async def bars_of_one(self, call: Call) -> Json:
        """GET /v2/stocks/{symbol}/bars."""
        symbol = call.path("symbol")
        bars, token = await self._bars(call.query, [symbol])
        return {"bars": bars.get(symbol, []), "symbol": symbol, "next_page_token": token}

    async def latest(self, kind: _Latest, call: Call) -> Json:
        """GET /v2/stocks/quotes/latest, and the same for trades and bars."""
        found = await self._snapshots(call.query, symbols_of(call.query.symbols), kind.part)
        values = {symbol: each[kind.field] for symbol, each in found.items() if each[kind.field]}
        return {f"{kind.name}s": values}

    async def latest_of_one(self, kind: _Latest, call: Call) -> Json:
        """GET /v2/stocks/{symbol}/quotes/latest, and the same for trades and bars."""
        symbol = call.path("symbol")
        found = (await self._snapshots(call.query, [symbol], kind.part)).get(symbol)
        if found is None or found[kind.field] is None:
            raise ApiError(Code.NOT_FOUND, f"no {kind.name} found for {symbol[:40]}")
        return {"symbol": symbol, kind.name: found[kind.field]}

    async def snapshots(self, call: Call) -> Json:
        """GET /v2/stocks/snapshots."""
        return await self._snapshots(call.query, symbols_of(call.query.symbols))

    async def snapshot(self, call: Call) -> Json:
        """GET /v2/stocks/{symbol}/snapshot."""
        symbol = call.path("symbol")
        found = (await self._snapshots(call.query, [symbol])).get(symbol)
        if found is None:
            raise ApiError(Code.NOT_FOUND, f"no snapshot found for {symbol[:40]}")
        return {"symbol": symbol} | found

    async def _bars(
        self, query: BarsQuery, symbols: list[str]
    ) -> tuple[dict[str, list[Json]], str | None]:
        await check_source(query, self._currency)
        if query.asof not in ("", "-"):
            date_of("asof", query.asof)
        calendar = self._dates.calendar
        today = range(*calendar.bounds(self._dates.today()))
        start_ns = time_of("start", query.start, today.start, calendar)
        end_ns = time_of("end", query.end, LAST_NS, calendar, ends_day=True)
        if end_ns < start_ns:
            raise invalid("end is before start, which is today's midnight if it is left out")
        asked = {
            "symbols": named(symbols),
            "size": _size(query.timeframe),
            "from": time_text(start_ns),
            "to": time_text((end_ns // NS_PER_S + 1) * NS_PER_S),
            "limit": str(query.limit),
            "order": query.sort,
            "adjust": _adjustments(query.adjustment),
        }
        if query.page_token:
            asked["cursor"] = query.page_token
        if not asked["symbols"]:
            return {}, None
        page = await self._market_data.read("/v1/bars", asked)
        return {symbol: [*map(bar_of, bars)] for symbol, bars in page["bars"].items()}, page["next"]

    async def _snapshots(
        self, query: SourceQuery, symbols: list[str], part: str = ""
    ) -> dict[str, Json]:
        await check_source(query, self._currency)
        if not (valid := named(symbols)):
            return {}
        answer = await self._market_data.read("/v1/snapshots", {"symbols": valid, "parts": part})
        return {symbol: _snapshot(each) for symbol, each in answer["snapshots"].items()}


def _snapshot(parts: Json) -> Json:
    quote, trade = parts.get("quote"), parts.get("trade")
    minute, days = ([None, None, *map(bar_of, parts.get(each, ()))] for each in ("minute", "days"))
    return {
        "latestTrade": trade
        and trade_of(trade["timestamp"], trade["price"], trade["quantity"], trade["matchNumber"]),
        "latestQuote": quote and quote_of(quote, quote["timestamp"]),
        "minuteBar": minute[-1],
        "dailyBar": days[-1],
        "prevDailyBar": days[-2],
    }


def bar_of(candle: Json) -> Json:
    """A candle as a bar."""
    return {
        "t": candle["timestamp"],
        "o": float(candle["open"]),
        "h": float(candle["high"]),
        "l": float(candle["low"]),
        "c": float(candle["close"]),
        "v": candle["volume"],
        "n": candle["trades"],
        "vw": float(candle["vwap"]),
    }


def quote_of(quote: Json, timestamp: str | None) -> Json:
    """Best prices as a quote; 0 stands for an empty side. The codes for exchange, conditions and
    tape are those of the US consolidated feeds, so they are empty here."""
    return {
        "t": timestamp,
        "bp": float(quote["bid"] or 0),
        "bs": quote["bidSize"],
        "ap": float(quote["ask"] or 0),
        "as": quote["askSize"],
        "bx": "",
        "ax": "",
        "c": [],
        "z": "",
    }


def trade_of(timestamp: str | None, price: str, quantity: int, number: int) -> Json:
    """A trade; see `quote_of`."""
    return {
        "t": timestamp,
        "p": float(price),
        "s": quantity,
        "i": number,
        "x": "",
        "c": [],
        "z": "",
    }


async def check_source(query: SourceQuery, currency: Currency) -> None:
    if query.feed not in ("", "iex", "sip"):
        raise invalid(f"feed {query.feed[:20]} is not supported: use iex or sip, or leave it out")
    if query.currency and query.currency != (code := await currency.read()):
        raise invalid(f"currency {query.currency[:20]} is not supported: prices are in {code}")


def symbols_of(text: str) -> list[str]:
    found = listed(text)
    if not 1 <= len(found) <= SYMBOLS_MAX:
        raise invalid(f"symbols must name 1 to {SYMBOLS_MAX} instruments")
    return found


def named(symbols: list[str]) -> str:
    """The parameter of the market-data process, without texts that cannot be a symbol."""
    return ",".join(each for each in symbols if is_symbol(each) and "," not in each)


def _size(timeframe: str) -> str:
    if found := _TIMEFRAME.fullmatch(timeframe):
        unit, counts = _UNITS[found[2]]
        if int(found[1]) in counts:
            return f"{found[1]}{unit}"
    raise invalid(
        f"timeframe {timeframe[:20]} is not supported: use 1Min to 60Min, 1Hour to 23Hour, 1Day, "
        "1Week, or 1, 2, 3, 4, 6 or 12 with Month"
    )


def _adjustments(text: str) -> str:
    names = listed(text)
    if unknown := [each for each in names if each not in ("raw", "all", *_ADJUSTMENTS)]:
        raise invalid(
            f"adjustment {unknown[0][:20]} is not supported: use raw, all, or any of "
            f"{', '.join(_ADJUSTMENTS)} with commas between them"
        )
    return ",".join(each for each in _ADJUSTMENTS if each in names or "all" in names)
