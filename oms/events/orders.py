"""Events about the entry, the trades, the changes and the end of orders."""

from __future__ import annotations

from enum import IntEnum
from typing import (
    Any,
    NamedTuple,
)

from replicated_exchange.oms.events.order_fields import OrderFields
from replicated_exchange.oms.named_tuples import named_tuple


@named_tuple
class OrderAccepted(OrderFields):
    """The order is live. If it traded at once, executions follow.
    `oms.attribution.attribution_of(memo)` gives its capacity and parties, which JSON has as fields
    of their own."""

    memo: bytes = b""
    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()


@named_tuple
class OrderExecuted(OrderFields):
    """One side of a trade. Both sides have the same match number, and the resting side comes first.
    `fee` is deducted from the account's cash with this execution; a rebate is negative."""

    last_qty: int
    last_price: int
    match_number: int
    liquidity: int
    terms: tuple[Any, ...] = ()
    fee: int = 0
    link: tuple[Any, ...] = ()
    echo: bytes = b""


@named_tuple
class OrderCanceled(OrderFields):
    """The order was canceled; `canceled_qty` is the quantity removed. For a requested cancel,
    `cl_ord_id` identifies the request and `orig_cl_ord_id` the order. Otherwise `orig_cl_ord_id` is
    "".

    `prevented` is present after self-trade prevention: the shares that would have traded, their
    price, the Liquidity of this side, and the SelfTradeAction.
    """

    orig_cl_ord_id: str
    canceled_qty: int
    reason: int
    prevented: tuple[int, ...] = ()
    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()
    memo: bytes = b""
    echo: bytes = b""


@named_tuple
class OrderReplaced(OrderFields):
    """The order has the new price and quantity, and is now identified by `cl_ord_id`."""

    orig_cl_ord_id: str
    memo: bytes = b""
    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()
    echo: bytes = b""


@named_tuple
class OrderRejected(OrderFields):
    """The order was not accepted. `order_reference_number` and `order_id` are 0. For
    DUPLICATE_CL_ORD_ID, however, all fields up to these describe the original order, as long as the
    session remembers it. If `reason`, `found` and `limit` are about another order of its list,
    `failed_order` describes that one, for example as "the take-profit at 110.00"."""

    reason: int
    found: int | str
    limit: int | str
    memo: bytes = b""
    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()
    failed_order: str = ""


@named_tuple
class OrderReduced(OrderFields):
    """The order was reduced by `canceled_qty` and keeps its priority. `prevented` is present after
    self-trade prevention (see OrderCanceled). An exit order is also reduced when the other orders
    of its list are. If it follows its position instead, `reason` is 56 (POSITION_REDUCED). An
    auction reduces a notional order with 36 (RISK_LIMIT) or 35 (BUYING_POWER)."""

    canceled_qty: int
    prevented: tuple[int, ...] = ()
    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()
    reason: int = 0
    echo: bytes = b""


@named_tuple
class OrderModified(OrderFields):
    """The order has the requested side and total, and keeps its priority. It was reduced by
    `canceled_qty`, which may be 0."""

    canceled_qty: int
    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()
    echo: bytes = b""


class CancelRejected(NamedTuple):
    """A cancel or replace was rejected. The order, if it exists, remains in `ord_status`."""

    kind: int
    owner: str
    cl_ord_id: str
    orig_cl_ord_id: str
    order_id: int
    account: str
    symbol: str
    ord_status: int
    response_to: int
    reason: int
    found: int | str
    limit: int | str
    memo: bytes = b""


@named_tuple
class OrderTriggered(OrderFields):
    """A trade triggered a stop order, which is now a market or limit order."""

    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()
    echo: bytes = b""


@named_tuple
class OrderRestated(OrderFields):
    """An iceberg's displayed part has traded. It now displays `shown_qty` shares, last in its
    level, under a new order reference number."""

    shown_qty: int
    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()
    echo: bytes = b""


class AdjustmentCause(IntEnum):
    """Why the exchange has adjusted an order. The numbers are part of the log format."""

    WAITS = 1
    ENTERS_BOOK = 2
    DIVIDEND = 3
    SPLIT = 4


@named_tuple
class OrderAdjusted(OrderFields):
    """The exchange has changed the place or the prices of an open order. `cause` is 1 for a
    triggered stop-loss that waits outside the book, 2 when its limit lets it enter the book, 3
    for new prices after a dividend or its correction, and 4 for new prices and open shares after a
    split. From 2 on, the order has a new order reference number."""

    cause: int
    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()
    echo: bytes = b""


class OrdersCanceled(NamedTuple):
    """Answer to CancelOrders; also sent with owner "" (all sessions) after an emergency close. If
    `reason` is 0, `canceled` orders were canceled; the OrderCanceled events follow, or precede this
    event if there were many. Otherwise nothing was canceled, and `reason` is a RejectReason with
    `found` and `limit`."""

    kind: int
    owner: str
    cl_ord_id: str
    symbol: str
    side: int
    canceled: int
    reason: int
    found: int | str
    limit: int | str
