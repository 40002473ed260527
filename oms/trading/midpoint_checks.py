"""Which orders the midpoint book takes. Its trades are in oms/trading/special/midpoint.py.
See docs/rules/midpoint-book.md."""

from __future__ import annotations

from typing import Final

from replicated_exchange.matching.types import LIMIT, MARKET, WAITING, TimeInForce
from replicated_exchange.oms.events import RejectReason
from replicated_exchange.oms.state.order_state import Order, SpecialOrder
from replicated_exchange.oms.state.trading_state import Listing
from replicated_exchange.oms.terms import Instruction, without_midpoint_peg
from replicated_exchange.oms.trading.risk import Refusal
from replicated_exchange.oms.version import Rules

MIDPOINT_ORDERS_PER_ACCOUNT = 100
"""Most resting orders of an account in one midpoint book, because a search looks at each."""

_INSTRUCTIONS: Final = int(Instruction.MIDPOINT_BOOK | Instruction.HIDDEN | Instruction.ALL_OR_NONE)


def drop_midpoint_peg(order: SpecialOrder, rules: Rules) -> None:
    """Turn a new order that is pegged to this book's price into one of the book's own orders."""
    if rules.midpoint_sets_no_price:
        kind = without_midpoint_peg(order.order_type, order.price, order.terms)
        order.order_type, order.terms = kind


def refusal_of_book(order: SpecialOrder, listing: Listing, rules: Rules) -> Refusal | None:
    """Reject an order that the midpoint book does not take, whatever its other terms are."""
    terms = order.terms
    if listing.midpoint is None:
        return wrong_book(
            f"{listing.symbol} has no midpoint book: send the order to the lit book, or ask the "
            "operator to add one"
        )
    if rules.midpoint_sets_no_price and (order.is_pegged or terms.peg or terms.peg_offset):
        return wrong_book(
            "the midpoint book takes no other peg than a midpoint peg without an offset: send "
            "that, or a limit order"
        )
    if order.order_type not in (LIMIT, MARKET) or terms.peg or terms.peg_offset:
        kinds = "stop" if rules.midpoint_sets_no_price else "stop, peg"
        return wrong_book(
            f"the midpoint book takes no {kinds} or market-to-limit order: send a limit order, "
            "or a market order for any midpoint"
        )
    if order.time_in_force not in (*WAITING, TimeInForce.IOC):
        return wrong_book(
            "the midpoint book takes only Day, GTC, GTD and IOC orders. In place of FOK, send IOC "
            "with all-or-none, which one opposite order must fill"
        )
    if terms.instructions & ~_INSTRUCTIONS or terms.display_qty or terms.display_range:
        return wrong_book(
            "the midpoint book takes no iceberg, post-only, routable or sweep order: send only a "
            "minimum quantity, all-or-none or self-trade prevention"
        )
    return None


def refusal_of_one_more(order: Order, listing: Listing) -> Refusal | None:
    """Reject a new order beyond its account's quota."""
    count = len(listing.midpoint_orders.get(order.account, ()))
    if count < MIDPOINT_ORDERS_PER_ACCOUNT or order.time_in_force not in WAITING:
        return None
    return wrong_book(
        f"the account has {count} orders in the midpoint book of {listing.symbol}, which is the "
        "limit: cancel one of them first"
    )


def wrong_book(rule: str) -> Refusal:
    return RejectReason.MIDPOINT_BOOK, rule, ""
