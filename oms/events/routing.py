"""Events of routing to other venues (docs/rules/routing.md)."""

from __future__ import annotations

import re
from typing import (
    Any,
    Final,
    NamedTuple,
)

from replicated_exchange.oms.events.order_fields import OrderFields
from replicated_exchange.oms.named_tuples import named_tuple

OF_THE_ROUTER: Final = "router=venues"
"""The session in the router's commands, and the owner of its events. No member can have this name,
because of the equals sign."""
MOST_VENUES: Final = 16
VENUE_NAME: Final = re.compile("[A-Z][A-Z0-9]{0,7}")
DEFAULT_ANSWER_MS: Final = 5_000
LARGEST_ROUND_LOT: Final = 1_000
"""A turn may count so many displayed orders of one share."""
MOST_ROUND_LOTS: Final = 2_000


class RoutingSet(NamedTuple):
    """The values of SetRouting that are in force from now on."""

    kind: int
    owner: str
    protects: bool
    answer_ms: int
    venues: tuple[tuple[str, int, int], ...]
    round_lots: tuple[tuple[str, int], ...] = ()


class OrderRouted(NamedTuple):
    """Shares of an order have moved to a child order, which the router sends to a venue as an IOC
    limit order. `child_id` is an order reference number that no order has."""

    kind: int
    owner: str
    child_id: int
    venue: str
    session: str
    order_id: int
    account: str
    symbol: str
    side: int
    quantity: int
    price: int


class ChildRecalled(NamedTuple):
    """The parent of a child order is being canceled. The router does not send the child, or asks
    the venue to cancel it."""

    kind: int
    owner: str
    child_id: int
    venue: str


class ChildEnded(NamedTuple):
    """A child order has ended. `returned_qty` shares return to its parent order."""

    kind: int
    owner: str
    child_id: int
    venue: str
    order_id: int
    filled_qty: int
    returned_qty: int


class VenueReportRefused(NamedTuple):
    """A venue has reported a fill that is not booked, or an end that contradicts its fills. An open
    child then waits for an operator."""

    kind: int
    owner: str
    child_id: int
    venue: str
    exec_id: str
    quantity: int
    price: int
    problem: str


def child_prefix(exchange_id: str) -> str:
    """The ClOrdID of a child at its venue is this text and its `child_id`."""
    return f"{exchange_id[:8]}-"


@named_tuple
class OrderExecutedAway(OrderFields):
    """A fill of a child order at another venue. It starts with the fields of OrderExecuted, but has
    no other side, and its `match_number` is 0. `fee` is the venue's. `exec_id` is the venue's
    ExecID, or "status" or "operator" for shares that an answer to a query or an operator has
    stated.

    `fill_number` identifies the fill. It is a match number that no trade has, or 0 under rules 5.
    With `is_correction`, the fill replaces the one that the ExecutionBusted before it has voided.
    It then has the same `fill_number`, counts shares as they were traded, and does not change the
    open shares of the order. `days_before` is that of the ExecutionBusted."""

    last_qty: int
    last_price: int
    match_number: int
    liquidity: int
    terms: tuple[Any, ...]
    fee: int
    venue: str
    child_id: int
    exec_id: str
    link: tuple[Any, ...] = ()
    fill_number: int = 0
    is_correction: bool = False
    days_before: int = 0
    echo: bytes = b""


@named_tuple
class CancelPending(OrderFields):
    """The order no longer trades here, and is canceled when its child orders at other venues have
    ended. `request` is the ClOrdID of a cancel request, or "". If the children fill the order, the
    request gets a CancelRejected."""

    request: str
    reason: int
    terms: tuple[Any, ...] = ()
    link: tuple[Any, ...] = ()
    echo: bytes = b""
