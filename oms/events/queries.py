"""Answers to a session's queries for orders, instruments, the market and books."""

from __future__ import annotations

from typing import (
    Any,
    NamedTuple,
)

from replicated_exchange.oms.events.order_fields import OrderFields
from replicated_exchange.oms.named_tuples import named_tuple


@named_tuple
class OrderStatusReported(OrderFields):
    """Answer to QueryOrder. order_id 0 and ord_status REJECTED for an unknown order.
    `is_waiting_stop_loss` is 1 for the open stop-loss of a list until it is triggered."""

    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()
    is_waiting_stop_loss: int = 0
    echo: bytes = b""


@named_tuple
class OrderListed(OrderFields):
    """One order in the answer to QueryOrders. `total` open orders currently match the query;
    `remaining` of them follow this one, in this answer or on later pages.

    If no order above `after_order_id` matches, the answer is one event with the requested symbol
    and side, ord_status REJECTED, and 0 in order_id, `total` and `remaining`.
    """

    request_id: str
    total: int
    remaining: int
    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()
    is_waiting_stop_loss: int = 0
    echo: bytes = b""


class InstrumentsListed(NamedTuple):
    """Part of the answer to QueryInstruments: `rows` of (symbol, stock_locate, lot_size, tick_size,
    reference_price, TradingState), in loading order. Of `total` matching rows, `remaining` follow
    in later events. For an unknown symbol, `total` is 0 and `rows` is empty."""

    kind: int
    owner: str
    request_id: str
    total: int
    remaining: int
    rows: tuple[tuple[str, int, int, int, int, int], ...]


class InstrumentStatusReported(NamedTuple):
    """Answer to QueryInstrumentStatus. `last_price` is 0 before the first trade. `band_low` is the
    lowest allowed sell limit and `band_high` the highest allowed buy limit. `day` is (open, high,
    low, volume, value, trades) of DayStatistics. For an unknown symbol, all numbers are 0 and `day`
    is ()."""

    kind: int
    owner: str
    request_id: str
    symbol: str
    is_known: bool
    trading_state: int
    last_price: int
    band_low: int
    band_high: int
    day: tuple[int, ...]


class MarketStatusReported(NamedTuple):
    """Answer to QueryMarketStatus: how many instruments are in each TradingState."""

    kind: int
    owner: str
    request_id: str
    closed: int
    halted: int
    trading: int
    pre_open: int
    opening_auction: int
    closing_auction: int
    auction_call: int
    emergency_closed: int


class BookReported(NamedTuple):
    """Answer to QueryBook: levels of (price, shares, number of orders), best first. `last_price` is
    0 before the first trade; `day` is as in InstrumentStatusReported. For an unknown symbol, all
    values are 0 or empty."""

    kind: int
    owner: str
    request_id: str
    symbol: str
    is_known: bool
    last_price: int
    bids: tuple[tuple[int, int, int], ...]
    asks: tuple[tuple[int, int, int], ...]
    day: tuple[int, ...]
