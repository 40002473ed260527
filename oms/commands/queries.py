"""A session's queries for orders, instruments, the market and books."""

from __future__ import annotations

from typing import (
    Annotated,
    NamedTuple,
)

from replicated_exchange.oms.commands.bounds import AtMost
from replicated_exchange.oms.named_tuples import Fields, named_tuple


class QueryOrder(NamedTuple):
    """Ask for the state of an order.
    Answered by OrderStatusReported; an unknown order is answered with order_id 0."""

    kind: int
    session: str
    msg_seq_num: int
    cl_ord_id: str
    symbol: str
    side: int


@named_tuple
class QueryOrders(Fields):
    """Ask for a page of the session's open orders that match all filters, by order_id (FIX
    OrderMassStatusRequest). Answered by an OrderListed per order, at most
    oms.state.work.ORDERS_PER_PAGE. The next page starts after the last order_id."""

    kind: int
    session: str
    msg_seq_num: int
    request_id: str
    symbol: str  # "": all
    side: int  # 0: all; SELL: every kind of sale
    after_order_id: int  # the page starts after this one; 0: first page


@named_tuple
class FullQueryOrders(QueryOrders):
    """With an `account`, only its orders are listed."""

    account: str = ""


class QueryAccountOrders(NamedTuple):
    """Ask for open orders of the account in `of_session`, which may be another session: those with
    `order_ids`, or without any the next ones after `after_order_id`. Answered by an OrderListed to
    `session` for each, at most oms.state.work.ORDERS_PER_PAGE. In these events `price`
    is the limit, and `total` and `remaining` count this answer only."""

    kind: int
    session: str
    msg_seq_num: int
    request_id: str
    of_session: str
    after_order_id: int
    order_ids: Annotated[tuple[int, ...], AtMost(1_024)]


class QueryInstruments(NamedTuple):
    """Ask for the instruments of the exchange (FIX SecurityListRequest). Answered by one or more
    InstrumentsListed."""

    kind: int
    session: str
    msg_seq_num: int
    request_id: str
    symbol: str  # "": all


class QueryInstrumentStatus(NamedTuple):
    """Ask for the status of an instrument (FIX SecurityStatusRequest). Answered by
    InstrumentStatusReported."""

    kind: int
    session: str
    msg_seq_num: int
    request_id: str
    symbol: str


class QueryMarketStatus(NamedTuple):
    """Ask for the status of the market (FIX TradingSessionStatusRequest). Answered by
    MarketStatusReported."""

    kind: int
    session: str
    msg_seq_num: int
    request_id: str


class QueryBook(NamedTuple):
    """Ask for the price levels of an instrument (FIX MarketDataRequest, snapshot). Answered by
    BookReported with the best `depth` levels of each side, at most
    oms.handlers.queries.BOOK_LEVELS_MAX. A `depth` of 0 or less requests that maximum."""

    kind: int
    session: str
    msg_seq_num: int
    request_id: str
    symbol: str
    depth: int
