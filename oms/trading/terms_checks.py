"""Validation of an order's terms and their combinations.

As in oms.trading.risk, the first refusal wins, so the order of the functions is part of the
contract.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.matching.stop_orders import WHOLE_TRAIL, trail_distance
from replicated_exchange.matching.types import (
    MARKET,
    PEGGED,
    STOPS,
    WAITING,
    WITH_LIMIT,
    OrderType,
    PegType,
    SelfTradeAction,
    Side,
    TimeInForce,
)
from replicated_exchange.oms.events import RejectReason, TradingState
from replicated_exchange.oms.events.stop_faults import StopFault
from replicated_exchange.oms.price import HIGHEST_PRICE
from replicated_exchange.oms.state.fair_access import WaitKind
from replicated_exchange.oms.state.order_state import (
    Order,
    SpecialOrder,
    is_delayed,
    terms_of,
)
from replicated_exchange.oms.state.trading_state import Listing
from replicated_exchange.oms.terms import NO_TERMS, Instruction, Terms
from replicated_exchange.oms.trading import midpoint_checks
from replicated_exchange.oms.trading.risk import Refusal
from replicated_exchange.oms.version import Rules

_DISPLAYS_MAX: Final = 20
"""An iceberg displays at least 1/20 of its quantity. Each refresh causes work for all participants,
so the number of refreshes must be bounded."""

PEGS_PER_ACCOUNT = 100
MINIMUM_QUANTITY_ORDERS_PER_ACCOUNT = 20
"""Most pegged orders, and most minimum-quantity orders, per account and instrument."""

HIGHEST_GROUP: Final = 2**16 - 1

_OF_ROUTING: Final = int(Instruction.ROUTABLE | Instruction.INTERMARKET_SWEEP)
"""These have their checks in oms.trading.routing."""
_KNOWN_INSTRUCTIONS: Final = int(
    Instruction.HIDDEN | Instruction.POST_ONLY | Instruction.ALL_OR_NONE
)
"""Those of limit orders. `_refusal_of_stop` checks the one of trailing stop orders."""
_POST_ONLY: Final = int(Instruction.POST_ONLY)
_WITH_MIN_QTY: Final = (MARKET, *WITH_LIMIT, PEGGED)
_IMMEDIATE: Final = (int(TimeInForce.IOC), int(TimeInForce.FOK))
_WAITING_OR_IOC: Final = (*WAITING, int(TimeInForce.IOC))
_TIMES_OF_TYPES: Final[dict[int, tuple[int, ...]]] = {
    OrderType.MARKET: tuple(map(int, TimeInForce)),
    OrderType.LIMIT: tuple(map(int, TimeInForce)),
    OrderType.STOP: WAITING,
    OrderType.STOP_LIMIT: WAITING,
    OrderType.MARKET_TO_LIMIT: _WAITING_OR_IOC,
    OrderType.PEGGED: WAITING,
}
_RARE_TERMS: Final = slice(*map(Terms._fields.index, ("trail_amount", "expire_time_ns")))
"""The terms that most special orders lack: all but the stop price and the expire time."""
_BEFORE_THE_OPENING: Final = (int(TradingState.PRE_OPEN), int(TradingState.OPENING_AUCTION))
ONLY_WHILE_TRADING: Final = int(Instruction.POST_ONLY | Instruction.ALL_OR_NONE)


def refusal_of_terms(
    order: SpecialOrder, listing: Listing, now_ns: int, rules: Rules
) -> Refusal | None:
    """Reject invalid terms, or return None. The checks of type, time in force and quantity in
    oms.trading.risk must have passed."""
    if order.terms[_RARE_TERMS] == NO_TERMS[_RARE_TERMS] and not order.is_pegged:
        return _refusal_of_times(order, now_ns) or _refusal_of_stop(order, listing, rules)
    is_dark = order.terms.in_midpoint_book and rules.has_midpoint_books
    return (
        (midpoint_checks.refusal_of_book(order, listing, rules) if is_dark else None)
        or _refusal_of_times(order, now_ns)
        or _refusal_of_stop(order, listing, rules)
        or _refusal_of_first_stop(order, listing, rules)
        or (None if is_dark else _refusal_of_instructions(order, rules))
        or _refusal_of_display(order, listing)
        or _refusal_of_min_qty(order)
        or _refusal_of_peg(order, listing)
        or _refusal_of_self_trade(order)
    )


def refusal_of_arrival(
    order: Order, listing: Listing, now_ns: int, rules: Rules, replaced: Order | None = None
) -> Refusal | None:
    """Reject a valid order that the instrument cannot take now. `replaced` is the order that this
    one would replace."""
    return (
        _refusal_of_state(order, listing)
        or _refusal_of_trade(order, listing, now_ns, rules)
        or _refusal_of_another(order, listing, replaced)
    )


def _refusal_of_trade(order: Order, listing: Listing, now_ns: int, rules: Rules) -> Refusal | None:
    """Reject a post-only order that would trade at once, including with hidden orders."""
    is_post_only = isinstance(order, SpecialOrder) and order.terms.instructions & _POST_ONLY
    if is_post_only and listing.books.would_take(
        order, order.price, listing.free_range_at(now_ns), is_bounded=rules.works_in_pieces
    ):
        return RejectReason.POST_ONLY_WOULD_TRADE, order.price, ""
    return None


def _refusal_of_another(order: Order, listing: Listing, replaced: Order | None) -> Refusal | None:
    """Reject an order beyond the account's quota for its kind in the instrument. These kinds delay
    other clients: pegged orders get turns whenever the best displayed prices change, and
    minimum-quantity orders scan the opposite side and are scanned by every order that skips them.
    """
    if not isinstance(order, SpecialOrder):
        return None
    if order.terms.in_midpoint_book:
        return None if replaced else midpoint_checks.refusal_of_one_more(order, listing)
    if not (order.has_minimum_qty or order.is_pegged):
        return None
    waits = order.order_type != OrderType.MARKET and order.time_in_force not in _IMMEDIATE
    for is_one, others, most in (
        (order.is_pegged, listing.pegs, PEGS_PER_ACCOUNT),
        (
            order.has_minimum_qty and waits,
            listing.minimum_quantity,
            MINIMUM_QUANTITY_ORDERS_PER_ACCOUNT,
        ),
    ):
        if not is_one or (replaced is not None and replaced in others):
            continue
        count = others.count_of(order.account)
        if others is listing.pegs and listing.access is not None:
            count += listing.access.of_kinds[order.account, WaitKind.PEG]
            count -= replaced is not None and is_delayed(replaced)
        if count >= most:
            return RejectReason.TOO_MANY_OF_A_KIND, count, most
    return None


def _refusal_of_state(order: Order, listing: Listing) -> Refusal | None:
    """Reject terms that are meaningless while an auction collects orders, and orders for an auction
    that is over or not imminent."""
    state = listing.trading_state
    found = ""
    is_for_open = order.time_in_force == TimeInForce.AT_THE_OPEN
    if is_for_open and not (state in _BEFORE_THE_OPENING or listing.awaits_opening):
        found = f"time_in_force {order.time_in_force}"
    if listing.collects:
        terms = terms_of(order)
        has_condition = terms.min_qty or terms.instructions & ONLY_WHILE_TRADING
        if order.time_in_force in _IMMEDIATE:
            found = f"time_in_force {order.time_in_force}"
        elif order.order_type in (OrderType.MARKET_TO_LIMIT, OrderType.PEGGED):
            found = f"order_type {order.order_type}"
        elif has_condition and not terms.in_midpoint_book:
            found = f"min_qty {terms.min_qty}, instructions {terms.instructions}"
    return (RejectReason.NOT_IN_THIS_STATE, found, state) if found else None


def _refusal_of_times(order: SpecialOrder, now_ns: int) -> Refusal | None:
    """Require a time in force that the type supports, and an expire time exactly for GTD."""
    if order.time_in_force not in _TIMES_OF_TYPES[order.order_type]:
        return RejectReason.INVALID_TIME_IN_FORCE, order.time_in_force, ""
    expire_time_ns = order.terms.expire_time_ns
    is_right = expire_time_ns == 0
    if order.time_in_force == TimeInForce.GTD:
        is_right = now_ns < expire_time_ns < 2**63
    return None if is_right else (RejectReason.INVALID_EXPIRE_TIME, expire_time_ns, now_ns)


def _refusal_of_stop(order: SpecialOrder, listing: Listing, rules: Rules) -> Refusal | None:
    """Require a stop price on the tick grid for a stop order. A trailing stop may omit it."""
    stop_price, trail_amount = order.terms.stop_price, order.terms.trail_amount
    by_percent = order.trails_by_percent and rules.trails_by_percent
    if by_percent and not 0 < trail_amount < WHOLE_TRAIL:
        return RejectReason.INVALID_STOP_PRICE, f"{StopFault.TRAIL_PERCENT} {trail_amount}", ""
    if by_percent and stop_price:
        return RejectReason.INVALID_STOP_PRICE, f"{StopFault.BESIDE_PERCENT} {stop_price}", ""
    tick = listing.tick_size
    if not 0 <= stop_price <= HIGHEST_PRICE or stop_price % tick:
        return RejectReason.INVALID_STOP_PRICE, str(stop_price), tick
    if not by_percent and (not 0 <= trail_amount <= HIGHEST_PRICE or trail_amount % tick):
        return RejectReason.INVALID_STOP_PRICE, f"{StopFault.TRAIL_AMOUNT} {trail_amount}", tick
    is_stop = order.order_type in STOPS
    if (stop_price > 0 or trail_amount > 0) != is_stop:
        return RejectReason.INVALID_STOP_PRICE, str(stop_price), ""
    if trail_amount and order.order_type != OrderType.STOP:
        return RejectReason.INVALID_STOP_PRICE, f"{StopFault.TRAIL_AMOUNT} {trail_amount}", ""
    return None


def _refusal_of_first_stop(order: SpecialOrder, listing: Listing, rules: Rules) -> Refusal | None:
    """Require that `start_trailing` gives a sale a stop price above 0. From there it only rises."""
    starts = order.trail_amount and not order.terms.stop_price
    if starts and order.side != Side.BUY and rules.trails_leave_a_stop_price:
        price = order.best_price or listing.band_reference
        if trail_distance(price, order.trail_amount, order.trails_by_percent) >= price:
            return trail_too_wide(price)
    return None


def trail_too_wide(best_price: int) -> Refusal:
    """The refusal of a trail that leaves no stop price above 0 when it counts from this price."""
    return RejectReason.INVALID_STOP_PRICE, StopFault.TOO_WIDE.value, best_price


def _refusal_of_instructions(order: SpecialOrder, rules: Rules) -> Refusal | None:
    """Require known instructions, on a limit order that can rest."""
    if not (said := order.terms.instructions):
        return None
    known = _KNOWN_INSTRUCTIONS | (_OF_ROUTING if rules.routes_orders else 0)
    known |= int(Instruction.TRAIL_PERCENT) if rules.trails_by_percent else 0
    if said & ~known or said < 0:
        return RejectReason.INVALID_INSTRUCTION, f"instructions {said}", _KNOWN_INSTRUCTIONS
    for instruction, types in (
        (Instruction.HIDDEN, (*WITH_LIMIT, OrderType.PEGGED)),
        (Instruction.POST_ONLY, (OrderType.LIMIT,)),
        (Instruction.ALL_OR_NONE, (*WITH_LIMIT, OrderType.PEGGED)),
    ):
        if not said & instruction:
            continue
        if order.order_type not in types:
            found = f"{instruction.name} with order_type {order.order_type}"
            return RejectReason.INVALID_INSTRUCTION, found, ""
        if order.time_in_force not in WAITING:
            found = f"{instruction.name} with time_in_force {order.time_in_force}"
            return RejectReason.INVALID_INSTRUCTION, found, ""
    if said & Instruction.POST_ONLY and said & Instruction.ALL_OR_NONE:
        return RejectReason.INVALID_INSTRUCTION, "POST_ONLY with ALL_OR_NONE", ""
    return None


def _refusal_of_display(order: SpecialOrder, listing: Listing) -> Refusal | None:
    """Require a display quantity in round lots, on a displayed limit order that can rest."""
    display_qty, display_range = order.terms.display_qty, order.terms.display_range
    may_show = order.order_type in WITH_LIMIT and order.time_in_force in WAITING
    is_allowed = may_show and not order.is_hidden
    if display_qty < 0 or display_qty % listing.lot_size or (display_qty and not is_allowed):
        return RejectReason.INVALID_DISPLAY, display_qty, listing.lot_size
    highest = max(display_qty - 1, 0)
    if not 0 <= display_range <= highest or display_range % listing.lot_size:
        return RejectReason.INVALID_DISPLAY, f"display_range {display_range}", highest
    return refusal_of_small_display(order)


def refusal_of_small_display(order: Order) -> Refusal | None:
    """Reject an iceberg that displays less than 1/20 of its remainder."""
    display_qty = order.display_qty
    if display_qty == 0 or display_qty * _DISPLAYS_MAX >= order.leaves_qty:
        return None
    return RejectReason.INVALID_DISPLAY, display_qty, -(-order.leaves_qty // _DISPLAYS_MAX)


def _refusal_of_min_qty(order: SpecialOrder) -> Refusal | None:
    """Require a minimum within the order's quantity, and no second condition of that kind."""
    min_qty = order.terms.min_qty
    if min_qty == 0:
        return None
    is_allowed = (
        order.order_type in _WITH_MIN_QTY
        and order.time_in_force in _WAITING_OR_IOC
        and not order.terms.instructions & (Instruction.POST_ONLY | Instruction.ALL_OR_NONE)
    )
    if is_allowed and 0 < min_qty <= order.quantity:
        return None
    return RejectReason.INVALID_MIN_QUANTITY, min_qty, order.quantity


def _refusal_of_peg(order: SpecialOrder, listing: Listing) -> Refusal | None:
    """Require a peg type for a pegged order, and an offset on the tick grid."""
    peg, offset = order.terms.peg, order.terms.peg_offset
    pegs = tuple(PegType) if order.is_pegged else (0,)
    if peg not in pegs:
        return RejectReason.INVALID_PEG, peg, ""
    highest = HIGHEST_PRICE if order.is_pegged else 0
    if not -highest <= offset <= highest or offset % listing.tick_size:
        return RejectReason.INVALID_PEG, f"peg_offset {offset}", listing.tick_size
    return None


def _refusal_of_self_trade(order: SpecialOrder) -> Refusal | None:
    group, action = order.terms.self_trade_group, order.terms.self_trade_action
    if not 0 <= group <= HIGHEST_GROUP:
        return RejectReason.INVALID_SELF_TRADE, f"self_trade_group {group}", HIGHEST_GROUP
    actions = tuple(SelfTradeAction) if group else (0,)
    if action not in actions:
        return RejectReason.INVALID_SELF_TRADE, f"self_trade_action {action}", ""
    return None
