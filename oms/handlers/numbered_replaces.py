"""Replaces of numbered orders (OUCH 5.0, 2.2).

A replace combines a cancel and a new order: the order gets a new order reference number and loses
priority. It may change everything except symbol, account, group, and buy versus sell. Omitted terms
are kept if they are compatible with the specified ones.

`replace_numbered_order` applies one command of oms.commands; see numbered_commands.py.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from matching.types import DAY, FOR_AUCTIONS, MARKET, PEGGED, SALES, STOPS, OrderType, TimeInForce
from oms.commands import CHANNEL_BITS, HIGHEST_CHANNEL, Command, ReplaceNumberedOrder
from oms.events import CancelReason, Event, RejectReason
from oms.handlers.numbered_commands import (
    GOOD_TILL_TIME,
    POST_ONLY,
    cancel_numbered_order,
    find_live,
    gateways_refusal,
    unknown_session,
    with_end_of_life,
    would_trade_as_post_only,
)
from oms.handlers.replace_commands import (
    OrderKind,
    refusal_of_replace,
    replace_open_order,
    terms_that_change,
)
from oms.state.exchange_state import ExchangeState
from oms.state.names import NAMES_NO_ORDER, number_name
from oms.state.order_state import Order, SpecialOrder, terms_of
from oms.terms import KEPT, Instruction, Terms, change_terms
from oms.trading import reports
from oms.trading.account_checks import refusal_of_session
from oms.trading.risk import Refusal, is_special_kind

_FIELDS: Final = len(ReplaceNumberedOrder._fields)
"""The number of fields before the optional changed terms."""
_SIDE: Final = len(Terms._fields)
"""Index of the side, which follows the terms."""
_MEMO: Final = ReplaceNumberedOrder._fields.index("memo")
_PEG: Final = Terms._fields.index("peg")
_EXPIRY: Final = Terms._fields.index("expire_time_ns")
_OF_PEGS: Final = {_PEG, Terms._fields.index("peg_offset")}
_OF_STOPS: Final = {Terms._fields.index("stop_price"), Terms._fields.index("trail_amount")}
_OF_ICEBERGS: Final = {Terms._fields.index("display_qty"), Terms._fields.index("display_range")}
_DISPLAYED: Final = Terms._fields.index("instructions") * (None,) + (
    int(Instruction.POST_ONLY | Instruction.ALL_OR_NONE) << KEPT,
)
_SAID_FOR_PEGS: Final = (MARKET, int(OrderType.LIMIT), PEGGED)
_IOC: Final = int(TimeInForce.IOC)
_SAID_FOR_AUCTIONS: Final = (DAY, _IOC)
_USER: Final = int(CancelReason.USER)
_REPLACE_INVALID: Final = int(CancelReason.REPLACE_INVALID)
_INVALID_DETAILS: Final = frozenset(
    {
        RejectReason.INVALID_QUANTITY,
        RejectReason.QUANTITY_NOT_ROUND_LOT,
        RejectReason.QUANTITY_TOO_LARGE,
        RejectReason.INVALID_PRICE,
        RejectReason.PRICE_OFF_GRID,
    }
)
"""A quantity or price that is invalid for any order cancels the original. A replace rejected for
another reason leaves it unchanged."""


def replace_numbered_order(state: ExchangeState, command: Command) -> list[Event]:
    """Apply ReplaceNumberedOrder: OrderReplaced and what follows; or OrderCanceled and
    BookDeleted of the original; or NumberRejected; or nothing.

    The new number is used up by OrderReplaced and NumberRejected only.
    """
    change = None
    if len(command) > _FIELDS:
        command, change = command[:-1], command[-1]
    (
        _,
        session_name,
        channel,
        orig_number,
        number,
        time_in_force,
        quantity,
        price,
        order_type,
        refusal,
        found,
        memo,
    ) = command
    days_before, channel = channel >> CHANNEL_BITS, channel & HIGHEST_CHANNEL
    session = state.sessions.get(session_name)
    if session is None:
        return [unknown_session(session_name, channel, number, memo)]
    if days_before != state.days_before:
        return []
    order = find_live(session, channel, orig_number)
    if order is None or number <= session.last_numbers.get(channel, 0):
        return []
    cl_ord_id = number_name(channel, number)
    refused: Refusal | None = None
    kind: OrderKind | None = None
    terms: Sequence[Any] | None = None
    ends_because = 0
    if not session.takes_orders:
        more = quantity - order.quantity
        refused = refusal_of_session(state, session, order.symbol, order.side, more)
    if refused is not None:
        pass
    elif state.rules < 4:
        return _replace_by_rules_3(state, order, command, change)
    elif refusal:
        refused = gateways_refusal(refusal, found)
    elif session.names.is_text(cl_ord_id):
        refused = RejectReason.DUPLICATE_CL_ORD_ID, cl_ord_id, ""
    elif quantity <= order.cum_qty:
        return cancel_numbered_order(state, order, _USER)
    else:
        kind = order.side, order_type, time_in_force
        if (
            change is not None
            or isinstance(order, SpecialOrder)
            or is_special_kind(order_type, time_in_force)
        ):
            kind, terms = _after(order, order_type, time_in_force, change, state.last_time_ns)
        refused = _refusal_of_side(order, kind[0])
        refused = refused or refusal_of_replace(state, order, quantity, price, terms, kind)
        if refused is not None and would_trade_as_post_only(state, refused):
            refused, ends_because = None, POST_ONLY
    if refused is not None and refused[0] in _INVALID_DETAILS:
        return cancel_numbered_order(state, order, _REPLACE_INVALID)
    session.last_numbers[channel] = number
    if refused is not None:
        return [reports.number_rejected(session_name, channel, number, refused, memo)]
    if kind is not None and kind[2] == GOOD_TILL_TIME:
        kind = *kind[:2], DAY
    number_key = session.names.use_number(channel, number, NAMES_NO_ORDER)
    return replace_open_order(
        state, order, cl_ord_id, quantity, price, terms, memo, number_key, kind, ends_because
    )


def _refusal_of_side(order: Order, side: int) -> Refusal | None:
    """Reject a change between buy and sell. One kind of sale may become another."""
    if side == order.side or (side in SALES and order.side in SALES):
        return None
    return RejectReason.INVALID_SIDE, side, order.side


def _after(
    order: Order,
    order_type: int,
    time_in_force: int,
    change: Sequence[Any] | None,
    now_ns: int,
) -> tuple[OrderKind, Sequence[Any] | None]:
    """Return what an order becomes after a replace; the terms are None if unchanged.

    A replace cannot specify an auction. A pegged order stays pegged unless the change
    specifies otherwise; the price is then its limit, if any.
    """
    side = order.side
    if change is None:
        change = _DISPLAYED
    elif len(change) > _SIDE:
        side, change = change[_SIDE] or side, change[:_SIDE]
    said = {place for place, value in enumerate(change) if value is not None}
    if order.order_type == PEGGED and _PEG not in said and order_type in _SAID_FOR_PEGS:
        order_type = PEGGED
    if order.time_in_force in FOR_AUCTIONS and time_in_force in _SAID_FOR_AUCTIONS:
        time_in_force = order.time_in_force
    terms = change_terms(terms_of(order), change)
    if time_in_force == GOOD_TILL_TIME and _EXPIRY in said:
        terms = with_end_of_life(terms, now_ns)
    out_of_place = {
        place: 0 for place in _places_without_effect(order_type, time_in_force) if place not in said
    }
    terms = Terms(*(out_of_place.get(place, value) for place, value in enumerate(terms)))
    changed = terms_that_change(order, terms)
    if is_special_kind(order_type, time_in_force) and not isinstance(order, SpecialOrder):
        changed = terms
    return (side, order_type, time_in_force), changed


def _places_without_effect(order_type: int, time_in_force: int) -> set[int]:
    """The terms that an order of this kind cannot have, and does not inherit."""
    places: set[int] = set()
    if time_in_force != GOOD_TILL_TIME:
        places.add(_EXPIRY)
    if order_type != PEGGED:
        places |= _OF_PEGS
    if order_type not in STOPS:
        places |= _OF_STOPS
    if order_type == MARKET or time_in_force == _IOC:
        places |= _OF_ICEBERGS
    return places


def _replace_by_rules_3(
    state: ExchangeState, order: Order, command: Command, change: Sequence[Any] | None
) -> list[Event]:
    """Replace under rules 3: any refusal cancels the original, as does a different order type or
    time in force, and a pure quantity decrease keeps priority."""
    _, session_name, channel, _, number, time_in_force, quantity, price, order_type, refusal = (
        command[:10]
    )
    channel &= HIGHEST_CHANNEL
    session = state.sessions[session_name]
    cl_ord_id = number_name(channel, number)
    terms: Sequence[Any] | None = None
    if change is not None or isinstance(order, SpecialOrder):
        changed = change_terms(terms_of(order), _DISPLAYED if change is None else change)
        terms = terms_that_change(order, changed)
    is_other = _is_other_by_rules_3(order, order_type, time_in_force, change)
    if refusal or is_other or session.names.is_text(cl_ord_id):
        return cancel_numbered_order(state, order, _REPLACE_INVALID)
    if quantity <= order.cum_qty:
        return cancel_numbered_order(state, order, _USER)
    if refusal_of_replace(state, order, quantity, price, terms) is not None:
        return cancel_numbered_order(state, order, _REPLACE_INVALID)
    session.last_numbers[channel] = number
    number_key = session.names.use_number(channel, number, NAMES_NO_ORDER)
    memo = command[_MEMO]
    return replace_open_order(state, order, cl_ord_id, quantity, price, terms, memo, number_key)


def _is_other_by_rules_3(
    order: Order, order_type: int, time_in_force: int, change: Sequence[Any] | None
) -> bool:
    if time_in_force != order.time_in_force and not (
        order.time_in_force in FOR_AUCTIONS and time_in_force in _SAID_FOR_AUCTIONS
    ):
        return True
    is_peg_said = change is not None and len(change) > _PEG and change[_PEG] is not None
    if order.order_type == PEGGED and not is_peg_said:
        return order_type not in _SAID_FOR_PEGS
    return bool(order_type != order.order_type)
