"""Commands for a bracket, an OCO or an OTO as a whole (docs/rules/linked-orders.md)."""

from __future__ import annotations

from typing import (
    Annotated,
    NamedTuple,
)

from replicated_exchange.oms.commands.bounds import AtMost, TermValues
from replicated_exchange.oms.named_tuples import Fields, named_tuple


class Leg(NamedTuple):
    """One order of EnterLinkedOrders, with the fields of an EnterOrder."""

    cl_ord_id: str
    account: str
    symbol: str
    side: int
    order_type: int
    time_in_force: int
    quantity: int
    price: int
    terms: tuple[int, ...]
    memo: bytes


@named_tuple
class EnterLinkedOrders(Fields):
    """Enter all orders of a bracket, an OCO or an OTO, or none. `legs` are Leg tuples in the order
    that oms.linked_orders.OrderClass gives. Uses up all their names. Answered by an OrderAccepted
    for each and the resulting events, or by an OrderRejected for each. `is_late` is as in
    ChangeOrder."""

    kind: int
    session: str
    msg_seq_num: int
    list_id: str
    order_class: int
    legs: Annotated[
        tuple[tuple[str, str, str, int, int, int, int, int, TermValues, bytes], ...], AtMost(3)
    ]
    is_late: int


@named_tuple
class FullEnterLinkedOrders(EnterLinkedOrders):
    """With `is_reported`, the command also uses up `list_id`, and a ListReported precedes the first
    event of the list and follows its last one."""

    is_reported: bool = False


class QueryList(NamedTuple):
    """Ask for a list that was entered with `is_reported`. Answered by ListReported."""

    kind: int
    session: str
    msg_seq_num: int
    list_id: str


class CancelList(NamedTuple):
    """Cancel the open orders of a list that was entered with `is_reported`. Answered by their
    events and a ListReported."""

    kind: int
    session: str
    msg_seq_num: int
    list_id: str
