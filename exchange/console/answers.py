"""The JSON of the web gateway, as far as the console reads it (docs/connect/rest.md).

The console may run on a member's machine against a gateway of another release, so it does not use
the gateway's own classes.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NotRequired, TypeAlias, TypedDict

from replicated_exchange.protocols.event_positions import Position

Body: TypeAlias = dict[str, str | int | bool | None]
"""The fields of a request that enters or changes an order. The typed words choose them."""
Row: TypeAlias = Mapping[str, object]
"""A row of a table, whose columns the caller names."""


class Order(TypedDict):
    orderId: str
    clientOrderId: str
    symbol: str
    side: str
    quantity: int
    price: str | None
    stopPrice: NotRequired[str | None]
    timeInForce: str
    book: NotRequired[str]
    status: str
    reason: NotRequired[str | None]
    filledQty: int
    avgPrice: str | None
    sequence: int


class OrderUpdate(Order):
    """A message ORDER_UPDATE of the stream."""

    event: str
    lastQty: NotRequired[int]
    lastPrice: NotRequired[str]


class StreamMessage(TypedDict, total=False):
    type: str
    sequence: Position
    call: Row | None


class MassCancel(TypedDict):
    canceled: int
    pending: NotRequired[int]


class Page(TypedDict):
    total: int
    nextCursor: str | None
    stale: NotRequired[bool]


class OrdersPage(Page):
    orders: Sequence[Order]


class FillsPage(Page):
    trades: Sequence[Row]


class MarketTrades(TypedDict):
    symbol: str
    trades: Sequence[Row]


class Portfolio(TypedDict):
    account: str
    holdings: Sequence[Row]
    cashBalance: str | None
    totalValue: str | None
    dayPnL: str | None
    buyingPower: str | None
    call: Row | None


class TradingStatus(TypedDict):
    hasLeader: bool
    missingPartitions: NotRequired[list[int]]
