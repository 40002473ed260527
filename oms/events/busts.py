"""Events about voided trades."""

from __future__ import annotations

from typing import (
    Any,
    NamedTuple,
)

from oms.events.order_fields import OrderFields, named_tuple


@named_tuple
class ExecutionBusted(OrderFields):
    """One side of a voided trade, with the state of the order without that trade. `execution_seq`
    is the event number of its OrderExecuted. `days_before` is 1 for a trade of the previous day,
    whose order's number may have been reused. `fee` is that of the OrderExecuted, and has been
    refunded to the account."""

    last_qty: int
    last_price: int
    match_number: int
    execution_seq: int
    days_before: int = 0
    terms: tuple[Any, ...] = ()
    fee: int = 0
    link: tuple[Any, ...] = ()


class TradeBusted(NamedTuple):
    """A trade was voided (ITCH Broken Trade)."""

    kind: int
    owner: str
    stock_locate: int
    symbol: str
    match_number: int
    quantity: int
    price: int
    reason: str


class BustRefused(NamedTuple):
    """A bust was refused. `refusal` is a BustRefusal."""

    kind: int
    owner: str
    match_number: int
    refusal: int
