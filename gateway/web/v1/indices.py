"""Indices over `/v1`. The market-data process encodes the answers; the types are for OpenAPI."""

from __future__ import annotations

from typing import Final, Literal

from msgspec import Raw, Struct

from replicated_exchange.gateway.http.endpoint import Access, Call, Route
from replicated_exchange.gateway.web.market_data import MarketData, path_of
from replicated_exchange.gateway.web.v1.market import CandlesQuery, Interval

_FOLDER: Final = "/v1/indices"


class IndexLevel(Struct, kw_only=True):
    """An index. `previousClose` is its level at the last end of a day, or its first level. A
    `stale` level has the last known prices of the `silentPartitions`."""

    name: str
    title: str
    weighting: Literal["PRICE", "VALUE"]
    totalReturn: bool
    level: str
    previousClose: str
    divisor: str
    memberCount: int
    stale: bool = False
    silentPartitions: tuple[int, ...] = ()


class IndexList(Struct):
    """All indices, with their levels at `timestamp`."""

    indices: list[IndexLevel]
    timestamp: str


class IndexMember(Struct):
    """A member of an index. `weightPpm` is its part of the index's value, in millionths."""

    symbol: str
    shares: int
    freeFloatBps: int
    price: str
    weightPpm: int


class IndexComposition(IndexLevel, kw_only=True):
    """An index with its members at `timestamp`, the heaviest first."""

    members: list[IndexMember]
    timestamp: str


class IndexCandle(Struct):
    """The levels of an interval that starts at `timestamp`."""

    timestamp: str
    open: str
    high: str
    low: str
    close: str


class IndexHistory(Struct):
    """Candles of an index, the oldest first. `next` is the `from` of the next page, or null."""

    name: str
    interval: Interval
    candles: list[IndexCandle]
    next: str | None


def index_routes(market_data: MarketData) -> list[Route]:
    """The routes of this file."""

    async def levels(call: Call) -> Raw:
        return Raw(await market_data.get(_FOLDER, {}))

    async def members(call: Call) -> Raw:
        return Raw(await market_data.get(path_of(_FOLDER, call.request.match_info["name"]), {}))

    async def history(call: Call) -> Raw:
        path = path_of(_FOLDER, call.request.match_info["name"])
        return Raw(await market_data.get(f"{path}/history", call.request.query))

    one = f"{_FOLDER}/{{name}}"
    return [
        Route(
            *("GET", _FOLDER, levels, "List indices with their levels", Access.VIEWER),
            answer=IndexList,
        ),
        Route(
            *("GET", one, members, "Show the members of an index", Access.VIEWER),
            answer=IndexComposition,
        ),
        Route(
            *("GET", f"{one}/history", history, "List candles of an index", Access.VIEWER),
            query=CandlesQuery,
            answer=IndexHistory,
        ),
    ]
