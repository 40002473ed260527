"""Past trades and quotes over `/v2`. The post-trade process reads and encodes them."""

from __future__ import annotations

import re
from functools import partial
from typing import Annotated, Final, Literal

from msgspec import Meta, Raw

from replicated_exchange.gateway.currency import Currency
from replicated_exchange.gateway.dates import Dates
from replicated_exchange.gateway.http.endpoint import Access, Call, Route
from replicated_exchange.gateway.web.alpaca.market import (
    SourceQuery,
    Symbols,
    check_source,
    named,
    symbols_of,
)
from replicated_exchange.gateway.web.alpaca.parameters import (
    LAST_NS,
    Json,
    date_of,
    invalid,
    time_of,
)
from replicated_exchange.gateway.web.post_trade import PostTrade

_NANOSECONDS: Final = re.compile(r":\d\d\.\d{6}(\d{1,3})", re.ASCII)


class TicksQuery(SourceQuery, kw_only=True):
    """Which trades or quotes are listed. `start` is included, and so is `end`. No symbol is ever
    renamed, so `asof` changes nothing."""

    start: str = ""
    end: str = ""
    limit: Annotated[int, Meta(ge=1, le=10_000)] = 1_000
    asof: str = ""
    page_token: Annotated[str, Meta(max_length=80)] = ""
    sort: Literal["asc", "desc", ""] = "asc"


class SymbolsTicksQuery(TicksQuery, kw_only=True):
    """The same for several instruments. `limit` counts the rows of all of them."""

    symbols: Symbols


class TickHandlers:
    """Public market data."""

    def __init__(self, post_trade: PostTrade, dates: Dates, currency: Currency) -> None:
        self._currency = currency
        self._post_trade = post_trade
        self._dates = dates

    def routes(self) -> list[Route]:
        """The routes of this file."""
        forms = (("", "", SymbolsTicksQuery), ("{symbol}/", " of an instrument", TicksQuery))
        return [
            Route(
                "GET",
                f"/v2/stocks/{part}{series}",
                partial(self.ticks, series),
                f"List past {series}{of_one}",
                Access.VIEWER,
                query=query,
                answer=Json,
            )
            for series in ("trades", "quotes")
            for part, of_one, query in forms
        ]

    async def ticks(self, series: str, call: Call) -> Raw:
        """GET /v2/stocks/trades and /v2/stocks/{symbol}/trades, and the same for quotes."""
        query, calendar = call.query, self._dates.calendar
        await check_source(query, self._currency)
        if query.asof not in ("", "-"):
            date_of("asof", query.asof)
        today = range(*calendar.bounds(self._dates.today()))
        first_ns = time_of("start", query.start, today.start, calendar) + _nanoseconds(query.start)
        last_ns = time_of("end", query.end, LAST_NS, calendar, ends_day=True) + _nanoseconds(
            query.end
        )
        if last_ns < first_ns:
            raise invalid("end is before start, which is today's midnight if it is left out")
        asked = {
            "first_ns": str(min(first_ns, LAST_NS)),
            "last_ns": str(min(last_ns, LAST_NS)),
            "limit": str(query.limit),
            "sort": query.sort,
            "token": query.page_token,
        }
        if isinstance(query, SymbolsTicksQuery):
            asked["symbols"] = named(symbols_of(query.symbols))
        else:
            symbol = call.path("symbol")
            asked |= {"symbols": named([symbol]), "single": symbol[:40]}
        return Raw(await self._page(series, asked))

    async def _page(self, series: str, asked: dict[str, str]) -> bytes:
        return await self._post_trade.call("GET", f"/history/{series}", asked)


def _nanoseconds(text: str) -> int:
    """The digits beyond microseconds, which `time_of` cuts off. A client may send the time of a
    row."""
    found = _NANOSECONDS.search(text)
    return int(found[1].ljust(3, "0")) if found else 0
