"""The questions about orders and trades, and the rows of their answers. Pure.

Rows are plain values with the keys of `--json`. Prices and amounts are in 1/10,000.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Any, Final, NamedTuple, TypeAlias

from replicated_exchange.matching.types import BUY, OrderType, Side, TimeInForce
from replicated_exchange.oms.events import (
    CancelReason,
    EventKind,
    Liquidity,
    OrderExecuted,
    OrdStatus,
    RejectReason,
)
from replicated_exchange.oms.events.codes import REMOVING, book_of
from replicated_exchange.oms.events.table import FILLS
from replicated_exchange.oms.linked_orders import Link
from replicated_exchange.oms.terms import Terms

Row: TypeAlias = dict[str, Any]

NEVER_NS: Final = 2**63 - 1
STEPS: Final[dict[int, str]] = {
    EventKind.ORDER_ACCEPTED: "accepted",
    EventKind.ORDER_REJECTED: "rejected",
    **dict.fromkeys(FILLS, "executed"),
    EventKind.ORDER_CANCELED: "canceled",
    EventKind.ORDER_REPLACED: "replaced",
    EventKind.ORDER_REDUCED: "reduced",
    EventKind.ORDER_MODIFIED: "modified",
    EventKind.ORDER_TRIGGERED: "triggered",
    EventKind.ORDER_ACTIVATED: "activated",
    EventKind.ORDER_RESTATED: "replenished",
    EventKind.ORDER_ADJUSTED: "adjusted",
    EventKind.ORDER_DELAYED: "delayed",
    EventKind.ORDER_RELEASED: "released",
    EventKind.CANCEL_REJECTED: "change rejected",
    EventKind.EXECUTION_BUSTED: "busted",
}
"""The events in the history of an order, and their names."""
_IN_AUCTIONS: Final = (Liquidity.AUCTION, Liquidity.OPENING_AUCTION, Liquidity.CLOSING_AUCTION)


class Members(NamedTuple):
    """Whose orders or trades are wanted. "" selects all."""

    firm: str = ""
    account: str = ""
    session: str = ""


class TradeQuery(NamedTuple):
    """Trades from `from_ns` until before `to_ns`. `before` is the `next` of the previous page."""

    members: Members = Members()
    symbol: str = ""
    from_ns: int = 0
    to_ns: int = NEVER_NS
    match_number: int = 0
    before: int = 0


class Found(NamedTuple):
    """One page of a search, the newest row first.

    `next` continues the search, and is 0 at its end. The search has reached back to the time
    `searched_from_ns`. `is_start_deleted`: it has ended because no older events are kept.
    """

    rows: list[Row]
    next: int = 0
    searched_from_ns: int = 0
    is_start_deleted: bool = False


def order_row(event: Any) -> Row:
    """An order as it is after one of its decoded events. Here and in `step_row`, a row of the store
    may stand for the event: it has the same attributes, but not the class."""
    terms = zip(Terms._fields, event.terms, strict=False)
    is_cancel_request = event.kind == EventKind.ORDER_CANCELED and event.orig_cl_ord_id
    return {
        "order_id": event.order_id,
        "name": event.orig_cl_ord_id if is_cancel_request else event.cl_ord_id,
        "session": event.owner,
        "account": event.account,
        "symbol": event.symbol,
        "side": _word(Side, event.side),
        "type": _word(OrderType, event.order_type),
        "time_in_force": _word(TimeInForce, event.time_in_force),
        "quantity": event.quantity,
        "price": event.price,
        "filled": event.cum_qty,
        "open": event.leaves_qty,
        "filled_value": event.cum_value,
        "status": _word(OrdStatus, event.ord_status),
        "terms": {name: value for name, value in terms if value},
        **({"link": Link(*event.link).describe()} if getattr(event, "link", ()) else {}),
    }


def step_row(event_seq: int, time_ns: int, event: Any) -> Row:
    """One step in the history of an order. `quantity` and `price` are those of the trade in an
    execution or a bust, the removed shares in a cancel, and else those of the order."""
    row = {
        "event_seq": event_seq,
        "time_ns": time_ns,
        "step": STEPS[event.kind],
        "name": event.cl_ord_id,
        "quantity": getattr(event, "quantity", None),
        "price": getattr(event, "price", None),
        "open": getattr(event, "leaves_qty", None),
        "match_number": getattr(event, "match_number", None),
        "fee": getattr(event, "fee", None),
        "reason": None,
    }
    is_bust = event.kind == EventKind.EXECUTION_BUSTED
    if event.kind == EventKind.ORDER_EXECUTED or (is_bust and event.match_number):
        row |= {"quantity": event.last_qty, "price": event.last_price}
    elif is_bust or event.kind == EventKind.ORDER_EXECUTED_AWAY:
        row |= {"quantity": event.last_qty, "price": event.last_price, "match_number": None}
        row["reason"] = f"at {event.venue or 'another venue'}"
    elif hasattr(event, "canceled_qty"):
        row |= {"quantity": event.canceled_qty, "price": None}
    has_reason = event.kind == EventKind.ORDER_REDUCED and event.reason
    if event.kind == EventKind.ORDER_CANCELED or has_reason:
        row["reason"] = _word(CancelReason, event.reason).replace("_", " ")
    elif event.kind in (EventKind.ORDER_REJECTED, EventKind.CANCEL_REJECTED):
        row["reason"] = _word(RejectReason, event.reason).replace("_", " ")
    return row


def trade_row(time_ns: int, one: OrderExecuted, other: OrderExecuted) -> Row:
    """A trade from its two sides, in any order. `aggressor` is None in an auction."""
    buy, sale = (one, other) if one.side == BUY else (other, one)
    aggressor = "buy" if buy.liquidity in REMOVING else "sell"
    row = {
        "match_number": one.match_number,
        "time_ns": time_ns,
        "symbol": one.symbol,
        "quantity": one.last_qty,
        "price": one.last_price,
        "aggressor": None if one.liquidity in _IN_AUCTIONS else aggressor,
        "book": book_of(one.liquidity),
    }
    for prefix, side in (("buy", buy), ("sell", sale)):
        row |= {
            f"{prefix}_account": side.account,
            f"{prefix}_session": side.owner,
            f"{prefix}_order_id": side.order_id,
            f"{prefix}_fee": side.fee,
        }
    return row


def _word(codes: type[IntEnum], code: int) -> str:
    """A rejected order may have a code that does not exist."""
    try:
        return codes(code).name.lower()
    except ValueError:
        return str(code)
