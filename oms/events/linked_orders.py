"""Events about a bracket, an OCO or an OTO (docs/rules/linked-orders.md)."""

from __future__ import annotations

from enum import IntEnum
from typing import (
    Any,
    NamedTuple,
)

from replicated_exchange.oms.events.order_fields import OrderFields
from replicated_exchange.oms.named_tuples import named_tuple


class ListOccasion(IntEnum):
    """Why a list is reported. The numbers are part of the log format."""

    ENTERED = 1  # accepted or rejected
    ENDED = 2  # its last order has ended
    QUERIED = 3
    CANCEL_REQUESTED = 4  # and the request has not ended it
    REPEATED = 5  # another list with its id was rejected


class ListMember(NamedTuple):
    """The state of one order of a list."""

    cl_ord_id: str
    ord_status: int
    quantity: int
    cum_qty: int = 0
    leaves_qty: int = 0
    cum_value: int = 0
    is_waiting: int = 0  # an exit, for its entry or its trigger
    is_canceling: int = 0


class ListReported(NamedTuple):
    """The orders of a list, each as (cl_ord_id, ord_status, quantity, cum_qty, leaves_qty,
    cum_value, is_waiting, is_canceling); none if the list is not known. `occasion` is 1 for its
    entry, 2 for its end, 3 for a query, 4 for a cancel that has not ended it, and 5 for a second
    list with its id. `msg_seq_num` is that of the request, or 0."""

    kind: int
    owner: str
    list_id: str
    occasion: int
    msg_seq_num: int
    orders: tuple[Any, ...]


@named_tuple
class OrderActivated(OrderFields):
    """The entry of a bracket or an OTO has ended with shares, so this exit is no longer held. It
    now trades or waits like a newly arrived order, under a new order reference number."""

    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()
    echo: bytes = b""
