"""Events about one order, sent to its session (oms/events/__init__.py)."""

from __future__ import annotations

from typing import Any, NamedTuple


class OrderAccepted(NamedTuple):
    """The order is live. If it traded at once, executions follow."""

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
    cum_value: int  # sum of last_qty * last_price; the average price is cum_value / cum_qty
    ord_status: int
    order_reference_number: int
    memo: bytes = b""
    terms: tuple[Any, ...] = ()


ORDER_FIELDS = OrderAccepted._fields[:-2]
"""The leading fields of every order event."""


class OrderExecuted(NamedTuple):
    """One side of a trade. Two of them share a match number, resting side first."""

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
    last_qty: int
    last_price: int
    match_number: int
    liquidity: int
    terms: tuple[Any, ...] = ()


class ExecutionBusted(NamedTuple):
    """One side of a voided trade, with the state of the order without that trade. `execution_seq`
    is the event number of its OrderExecuted. `days_before` is 1 for a trade of the previous day,
    whose order's number may have been reused."""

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
    last_qty: int
    last_price: int
    match_number: int
    execution_seq: int
    days_before: int = 0
    terms: tuple[Any, ...] = ()


class OrderCanceled(NamedTuple):
    """The order was canceled; `canceled_qty` is the quantity removed. For a requested cancel,
    `cl_ord_id` identifies the request and `orig_cl_ord_id` the order. Otherwise `orig_cl_ord_id` is
    "".

    `prevented` is present after self-trade prevention: the shares that would have traded, their
    price, the Liquidity of this side, and the SelfTradeAction.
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
    orig_cl_ord_id: str
    canceled_qty: int
    reason: int
    prevented: tuple[int, ...] = ()
    terms: tuple[Any, ...] = ()


class OrderReplaced(NamedTuple):
    """The order has the new price and quantity, and is now identified by `cl_ord_id`."""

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
    orig_cl_ord_id: str
    memo: bytes = b""
    terms: tuple[Any, ...] = ()


class OrderRejected(NamedTuple):
    """The order was not accepted. `order_reference_number` and `order_id` are 0. For
    DUPLICATE_CL_ORD_ID, however, all fields up to these describe the original order, as long as the
    session remembers it."""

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
    reason: int
    found: int | str
    limit: int | str
    memo: bytes = b""
    terms: tuple[Any, ...] = ()


class OrderReduced(NamedTuple):
    """The order was reduced by `canceled_qty` and keeps its priority. `prevented` is present after
    self-trade prevention (see OrderCanceled)."""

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
    canceled_qty: int
    prevented: tuple[int, ...] = ()
    terms: tuple[Any, ...] = ()


class OrderModified(NamedTuple):
    """The order has the requested side and total, and keeps its priority. It was reduced by
    `canceled_qty`, which may be 0."""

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
    canceled_qty: int
    terms: tuple[Any, ...] = ()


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


class OrderTriggered(NamedTuple):
    """A trade triggered a stop order, which is now a market or limit order."""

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


class OrderRestated(NamedTuple):
    """An iceberg's displayed part has traded. It now displays `shown_qty` shares, last in its
    level, under a new order reference number."""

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
    shown_qty: int
    terms: tuple[Any, ...] = ()
