"""The JSON that a market-data process answers over HTTP and WebSocket.

Prices are decimal text, and times are RFC 3339 in UTC.
"""

from __future__ import annotations

from typing import NotRequired, TypeAlias, TypedDict


class MarketDataStatus(TypedDict):
    """The answer on /status. The nested objects hold counters by name."""

    sequence: int
    first_kept: int
    missing: int
    ready: bool
    not_ready: str | None
    system_event: str | None
    ended: bool
    silent_ms: int | None
    orders: int
    gaps: int
    gaps_filled_messages: int
    lost: int
    requests: int
    query_failures: int
    candles_failed: str | None
    lines: dict[str, dict[str, int]]
    rerequests: dict[str, int]
    glimpse: dict[str, int]
    itch: dict[str, int | dict[str, int]]


class TopOfBook(TypedDict):
    bid: str | None
    bidSize: int
    ask: str | None
    askSize: int
    volume: int
    tradingState: str


class FeedPosition(TypedDict):
    """The last message of the feed that an answer reflects."""

    timestamp: str
    sequence: int


class QuoteJson(TopOfBook, FeedPosition):
    symbol: str
    last: str | None


class LevelJson(TypedDict):
    price: str
    quantity: int
    orders: int


class BookJson(FeedPosition):
    symbol: str
    last: str | None
    volume: int
    tradingState: str
    bids: list[LevelJson]
    asks: list[LevelJson]


class CandleJson(TypedDict):
    timestamp: str
    open: str
    high: str
    low: str
    close: str
    volume: int
    trades: int
    vwap: str


class TradeJson(TypedDict):
    timestamp: str
    price: str
    quantity: int
    matchNumber: int


class SnapshotQuote(TopOfBook):
    timestamp: str


SnapshotPart: TypeAlias = SnapshotQuote | TradeJson | list[CandleJson] | None
"""One of the parts that a request for snapshots names."""


class IndexJson(TypedDict):
    """An index without its members."""

    name: str
    title: str
    weighting: str
    totalReturn: bool
    level: str
    previousClose: str
    divisor: str
    memberCount: int
    stale: NotRequired[bool]
    silentPartitions: NotRequired[list[int]]


class TickState(TopOfBook):
    """The values of a message TICK on /v1/ticks."""

    price: str | None


class BookState(TypedDict):
    """The values of a message BOOK on /v1/ticks: price, shares and orders of each level."""

    bids: list[tuple[str, int, int]]
    asks: list[tuple[str, int, int]]
