"""The market data of past days over `/v1`: their list, and their files
(docs/connect/historical-data.md)."""

from __future__ import annotations

from datetime import date
from typing import Annotated, Literal

from msgspec import Meta, Raw, Struct

from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.gateway.http.endpoint import Access, Call, Route
from replicated_exchange.gateway.web.downloads import MEDIA_TYPES, Downloads
from replicated_exchange.gateway.web.post_trade import PostTrade


class DaysQuery(Struct, forbid_unknown_fields=True, rename={"from_": "from"}):
    """The last `limit` days between two dates, which are both included."""

    from_: date | None = None
    to: date | None = None
    limit: Annotated[int, Meta(ge=1, le=500)] = 100


# The post-trade process encodes the answer; the following types define it for OpenAPI.


class DayFile(Struct):
    """A file at /v1/days/files/NAME. `bytes` and `sha256` are null until it is written."""

    name: str
    content: Literal["itch", "trades", "quotes", "candles"]
    format: Literal["itch", "csv", "parquet"]
    bytes: int | None
    sha256: str | None


class MarketDay(Struct):
    """A date at the exchange. `revision` changes with its files. `first` and `last` are the times
    of its first and last message."""

    date: str
    complete: bool
    revision: int
    first: str
    last: str
    messages: int
    files: list[DayFile]


class MarketDayList(Struct):
    """The newest day first. `next` is the `to` of the next page. `note` explains missing
    formats. `gaps` is present if these dates have periods without records, each with `from` and
    `to`."""

    timeZone: str
    days: list[MarketDay]
    next: str | None
    note: str | None
    gaps: tuple[dict[str, str | None], ...] = ()


class DayHandlers:
    """Public market data."""

    def __init__(self, post_trade: PostTrade, bytes_per_s: int) -> None:
        self._post_trade = post_trade
        self._downloads = Downloads(bytes_per_s)

    def routes(self) -> list[Route]:
        """The routes of this file."""
        listing = "List the days whose market data can be downloaded"
        return [
            Route(
                "GET", "/v1/days", self.days, listing, Access.USER, None, DaysQuery, MarketDayList
            ),
            Route(
                "GET",
                "/v1/days/files/{name}",
                self.file,
                "Download a file of a day",
                Access.USER,
                other_statuses={206: "The bytes that the header Range names"},
                media_types=tuple(MEDIA_TYPES.values()),
            ),
        ]

    async def days(self, call: Call) -> Raw:
        """GET /v1/days."""
        given = {"from": call.query.from_, "to": call.query.to, "limit": call.query.limit}
        query = {name: str(value) for name, value in given.items() if value is not None}
        return Raw(await self._list(query))

    async def _list(self, query: dict[str, str]) -> bytes:
        return await self._post_trade.call("GET", "/history/days", query)

    async def file(self, call: Call) -> web.StreamResponse:
        """GET /v1/days/files/{name}."""
        return await self._downloads.send(call, self._post_trade, call.path("name")[:100])
