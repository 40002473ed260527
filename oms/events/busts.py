"""Events about voided trades."""

from __future__ import annotations

from typing import (
    Any,
    NamedTuple,
)

from replicated_exchange.oms.events.order_fields import OrderFields
from replicated_exchange.oms.named_tuples import named_tuple


@named_tuple
class ExecutionBusted(OrderFields):
    """One side of a voided trade, with the state of the order without that trade. `execution_seq`
    is the event number of its OrderExecuted. `days_before` is 1 for a trade of an earlier day,
    whose order's number may have been reused. `fee` is that of the OrderExecuted, and has been
    refunded to the account.

    With a `venue`, the voided execution is an OrderExecutedAway, and `match_number` is 0. With
    `is_corrected`, the OrderExecutedAway that replaces it follows. `adjustments` are the rows of
    (symbol, note, amount, shares) that the bookings of the bust add to the account. The venue is
    their other side."""

    last_qty: int
    last_price: int
    match_number: int
    execution_seq: int
    days_before: int = 0
    terms: tuple[Any, ...] = ()
    fee: int = 0
    link: tuple[Any, ...] = ()
    venue: str = ""
    child_id: int = 0
    fill_number: int = 0
    is_corrected: bool = False
    adjustments: tuple[tuple[str, str, int, int], ...] = ()
    echo: bytes = b""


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
