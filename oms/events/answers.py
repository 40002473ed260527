"""Answers to a session's queries, which change no state (oms/events/__init__.py)."""

from __future__ import annotations

from typing import Any, NamedTuple


class OrderStatusReported(NamedTuple):
    """Answer to QueryOrder. order_id 0 and ord_status REJECTED for an unknown order."""

    kind: int
    owner: str
    cl_ord_id: str
    order_id: int
    account: str
    symbol: str
    side: int
    order_type: int
    time_in_force: int
    quantity: int
    price: int
    cum_qty: int
    leaves_qty: int
    cum_value: int
    ord_status: int
    order_reference_number: int
    terms: tuple[Any, ...] = ()


class OrderListed(NamedTuple):
    """One order in the answer to QueryOrders. `total` open orders currently match the query;
    `remaining` of them follow this one, in this answer or on later pages.

    If no order above `after_order_id` matches, the answer is one event with the requested symbol
    and side, ord_status REJECTED, and 0 in order_id, `total` and `remaining`.
    """

    kind: int
    owner: str
    cl_ord_id: str
    order_id: int
    account: str
    symbol: str
    side: int
    order_type: int
    time_in_force: int
    quantity: int
    price: int
    cum_qty: int
    leaves_qty: int
    cum_value: int
    ord_status: int
    order_reference_number: int
    request_id: str
    total: int
    remaining: int
    terms: tuple[Any, ...] = ()


class NumbersReported(NamedTuple):
    """Answer to QueryNumbers: the next unused number of the channel."""

    kind: int
    owner: str
    channel: int
    next_number: int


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
