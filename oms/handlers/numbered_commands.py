"""Requests of protocols that number their requests instead of naming them (OUCH 5.0).

The rules are those of OUCH 5.0 in protocol-neutral terms. Within (session, channel), the numbers of
requests that create something must increase. A request whose number is not above the last one used
is ignored without an event or a state change, so a client may resend everything after a reconnect.
A request for an order that is not live is also ignored, because the client receives the event that
ended the order. So is a request of another trading day, because numbers restart each day. Replaces
are in numbered_replaces.py.

Numbered and named orders are the same orders. A number is also a name (oms.state.names), and a
session that uses two protocols has one set of names for both.

Each function with (state, command) applies one command of oms.commands and returns the events in
the order given in docs/state-machine.md.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

from matching.types import DAY, SALES, SELL, TimeInForce
from oms.commands import ALL_GROUPS, CHANNEL_BITS, HIGHEST_CHANNEL, Command, EnterNumberedOrder
from oms.events import CancelReason, Event, EventKind, RejectReason
from oms.handlers.order_commands import match_new_order, refusal_of_choice, refusal_of_entry
from oms.state.cancels import SIDES_OF, Cancel
from oms.state.exchange_state import ExchangeState
from oms.state.names import NAMES_NO_ORDER, number_name
from oms.state.order_state import Order, SpecialOrder, make_special
from oms.state.sessions import Session
from oms.terms import Terms, as_terms
from oms.trading import reports
from oms.trading.account_checks import (
    refusal_of_entry_by_account,
    refusal_of_mark,
    refusal_of_session,
)
from oms.trading.cancels import cancel_open_order, cancel_open_orders, start_cancel
from oms.trading.risk import Refusal, is_plain_order, is_special
from oms.trading.special_trading import SpecialTrading

HIGHEST_GROUP_ID: Final = 2**16 - 1
_ENTER_FIELDS: Final = len(EnterNumberedOrder._fields)
_PRICE: Final = EnterNumberedOrder._fields.index("price")
_MEMO: Final = EnterNumberedOrder._fields.index("memo")
GOOD_TILL_TIME: Final = int(TimeInForce.GTD)
POST_ONLY: Final = int(CancelReason.POST_ONLY_WOULD_TRADE)
_HIGHEST_NUMBER: Final = (1 << 64) - 1
"""The largest integer that a log entry can hold."""
_USER: Final = int(CancelReason.USER)
_MASS_CANCEL: Final = int(CancelReason.MASS_CANCEL)
_MASS_CANCELED: Final = int(EventKind.MASS_CANCELED)
_ORDER_ENTRY_SET: Final = int(EventKind.ORDER_ENTRY_SET)
_NUMBERS_REPORTED: Final = int(EventKind.NUMBERS_REPORTED)
_ENTRY: Final = 0
"""Placeholder for the EnterOrder fields that no rejection reads."""

_REASONS: Final = {int(reason): reason for reason in RejectReason}


def enter_numbered_order(state: ExchangeState, command: Command) -> list[Event]:
    """Apply EnterNumberedOrder: OrderAccepted and what follows from it, or OrderRejected."""
    fields = None
    if len(command) > _ENTER_FIELDS:
        command, fields = command[:-1], command[-1]
    (
        _,
        session_name,
        channel,
        number,
        symbol,
        side,
        order_type,
        time_in_force,
        quantity,
        price,
        group_id,
        refusal,
        found,
        memo,
    ) = command
    days_before, channel = channel >> CHANNEL_BITS, channel & HIGHEST_CHANNEL
    cl_ord_id = number_name(channel, number)
    session = state.sessions.get(session_name)
    if session is None:
        unknown = RejectReason.UNKNOWN_SESSION, session_name, ""
        return [_entry_refused(command, "", cl_ord_id, unknown)]
    last_numbers = session.last_numbers  # _use_up, inlined
    if days_before != state.days_before or number <= last_numbers.get(channel, 0):
        return []
    last_numbers[channel] = number
    account = session.account
    listing = state.listings.get(symbol)
    is_plain = (
        listing is not None
        and session.takes_orders
        and not refusal
        and fields is None
        and 0 <= group_id <= HIGHEST_GROUP_ID
        and is_plain_order(listing, account, side, order_type, time_in_force, quantity, price)
    )
    order_id = state.last_order_reference_number + 1
    order = Order(
        order_id,
        session.name,
        cl_ord_id,
        account.account,
        symbol if listing is None else listing.symbol,
        side,
        order_type,
        time_in_force,
        quantity,
        price,
    )
    order.group_id = group_id
    refused: Refusal | None
    if is_plain and session.names.use_number(channel, number, order):
        assert listing is not None
        guard = session.guard
        if guard is not None:
            refused = refusal_of_entry_by_account(guard, order, listing, state.last_time_ns)
            if refused is not None:
                session.names.let_stand(cl_ord_id, NAMES_NO_ORDER)
                return [_entry_refused(command, account.account, cl_ord_id, refused)]
        state.last_order_reference_number = order_id
        return match_new_order(state, order, session, listing, memo)

    ends_with_the_day = time_in_force == GOOD_TILL_TIME and state.rules >= 4
    if fields is not None or is_special(order):
        if ends_with_the_day:
            fields = with_end_of_life(fields or (), state.last_time_ns)
        order = make_special(order, () if fields is None else fields, account.firm)
    if not session.names.use_number(channel, number, NAMES_NO_ORDER):
        # A named order already has this name.
        refused = RejectReason.DUPLICATE_CL_ORD_ID, cl_ord_id, ""
    else:
        refused = _refusal_of_entry(state, session, order, refusal, found)
    dies = refused is not None and not refusal and would_trade_as_post_only(state, refused)
    if refused is not None and not dies:
        return [_entry_refused(command, account.account, cl_ord_id, refused)]
    assert listing is not None, f"{symbol} is not listed, and order {order_id} not refused"
    state.last_order_reference_number = order_id
    session.names.let_stand(cl_ord_id, order)
    if ends_with_the_day:
        order.time_in_force = DAY
    if isinstance(order, SpecialOrder):
        return SpecialTrading(state, listing).accept(order, memo, POST_ONLY if dies else 0)
    return match_new_order(state, order, session, listing, memo)


def with_end_of_life(fields: Sequence[Any], now_ns: int) -> Terms:
    """Return the terms of a GTD order whose command gives a duration in `expire_time_ns`. The order
    also ends with the trading day, because numbers restart on the next one."""
    terms = as_terms(fields)
    lifetime_ns = terms.expire_time_ns
    return terms._replace(expire_time_ns=now_ns + lifetime_ns if lifetime_ns else 0)


def would_trade_as_post_only(state: ExchangeState, refused: Refusal) -> bool:
    """Whether an order is accepted and immediately canceled instead of rejected."""
    return refused[0] == RejectReason.POST_ONLY_WOULD_TRADE and state.rules >= 4


def _entry_refused(command: Command, account: str, cl_ord_id: str, refused: Refusal) -> Event:
    """OrderRejected for an EnterNumberedOrder, with its memo."""
    _, session_name, _, _, *terms = command[: _PRICE + 1]
    asked = (_ENTRY, session_name, _ENTRY, account, cl_ord_id, *terms)
    return (*reports.order_rejected(asked, refused), command[_MEMO])


def _refusal_of_entry(
    state: ExchangeState, session: Session, order: Order, refusal: int, found: int | str
) -> Refusal | None:
    """Run the checks of an EnterOrder, with the gateway's refusal after the session checks."""
    if not session.takes_orders:
        refused = refusal_of_session(state, session, order.symbol, order.side, order.quantity)
        if refused is not None:
            return refused
    if refusal:
        return gateways_refusal(refusal, found)
    if not 0 <= order.group_id <= HIGHEST_GROUP_ID:
        return RejectReason.INVALID_INSTRUCTION, f"group_id {order.group_id}", ""
    listing = state.listings.get(order.symbol)
    if listing is None:
        return RejectReason.UNKNOWN_SYMBOL, order.symbol, ""
    return refusal_of_entry(state, order, listing, session)


def reduce_numbered_order(state: ExchangeState, command: Command) -> list[Event]:
    """Apply ReduceNumberedOrder: OrderReduced and BookReduced; or OrderCanceled and BookDeleted; or
    nothing. Like any cancel it is not checked: it works in every trading state and may leave an odd
    lot."""
    _, session_name, channel, number, quantity = command
    days_before, channel = channel >> CHANNEL_BITS, channel & HIGHEST_CHANNEL
    session = state.sessions.get(session_name)
    if session is None:
        return [unknown_session(session_name, channel, number, b"")]
    if days_before != state.days_before:
        return []
    order = find_live(session, channel, number)
    if order is None or quantity >= order.quantity:
        return []
    if quantity <= order.cum_qty:
        return cancel_numbered_order(state, order, _USER)
    return _take_off(state, order, quantity, reports.order_reduced)


def modify_numbered_order(state: ExchangeState, command: Command) -> list[Event]:
    """Apply ModifyNumberedOrder: OrderModified, and BookReduced if the order was reduced; or
    OrderCanceled and BookDeleted; or nothing. The only check is whether a short sale may become a
    long sale."""
    _, session_name, channel, number, side, quantity = command
    days_before, channel = channel >> CHANNEL_BITS, channel & HIGHEST_CHANNEL
    session = state.sessions.get(session_name)
    if session is None:
        return [unknown_session(session_name, channel, number, b"")]
    if days_before != state.days_before:
        return []
    order = find_live(session, channel, number)
    if order is None or quantity > order.quantity:
        return []
    if side != order.side and (side not in SALES or order.side not in SALES):
        return []
    if quantity <= order.cum_qty:
        return cancel_numbered_order(state, order, _USER)
    if refusal_of_mark(order, side, quantity - order.quantity) is not None:
        return []
    order.side = int(side)  # the book keeps all sales on one side
    if quantity == order.quantity:
        return [reports.with_lasting_terms(reports.order_modified(order, 0), order, state.rules)]
    return _take_off(state, order, quantity, reports.order_modified)


def mass_cancel(state: ExchangeState, command: Command) -> list[Event]:
    """Apply MassCancel: MassCanceled, and OrderCanceled and BookDeleted for each order in the
    order of entry; or NumberRejected; or nothing."""
    (
        _,
        session_name,
        channel,
        number,
        symbol,
        side,
        group_id,
        only_channel,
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
    if not _use_up(session, channel, number):
        return []
    # In entries of rules 3 SELL means every kind of sale, and group 0 all orders.
    is_exact = state.rules >= 4
    book_side = SELL if is_exact and side in SALES else side
    refused = (
        gateways_refusal(refusal, found) if refusal else refusal_of_choice(state, symbol, book_side)
    )
    if refused is not None:
        return [reports.number_rejected(session_name, channel, number, refused, memo)]
    chosen = Cancel(
        _MASS_CANCEL,
        state.last_order_reference_number,
        session_name,
        symbol=symbol,
        sides=(side,) if is_exact and side in SALES else SIDES_OF[side],
        group_id=ALL_GROUPS if group_id == 0 and not is_exact else group_id,
        only_channel=only_channel,
        answer=(_MASS_CANCELED, session_name, channel, number, symbol, 0, memo),
    )
    if not is_exact:
        orders = [order for order in session.open_orders.values() if chosen.fits(order)]
        head = (_MASS_CANCELED, session_name, channel, number, symbol, len(orders), memo)
        return [head, *cancel_open_orders(state, orders, _MASS_CANCEL)]
    return start_cancel(state, chosen)


def set_order_entry(state: ExchangeState, command: Command) -> list[Event]:
    """Apply SetOrderEntry: OrderEntrySet, or NumberRejected, or nothing."""
    _, session_name, channel, number, enabled, refusal, found, memo = command
    days_before, channel = channel >> CHANNEL_BITS, channel & HIGHEST_CHANNEL
    session = state.sessions.get(session_name)
    if session is None:
        return [unknown_session(session_name, channel, number, memo)]
    if days_before != state.days_before:
        return []
    if not _use_up(session, channel, number):
        return []
    if refusal:
        refused = gateways_refusal(refusal, found)
        return [reports.number_rejected(session_name, channel, number, refused, memo)]
    session.order_entry_enabled = bool(enabled)
    session.decide_whether_it_takes_orders()
    return [(_ORDER_ENTRY_SET, session_name, channel, number, bool(enabled), memo)]


def query_numbers(state: ExchangeState, command: Command) -> list[Event]:
    """Apply QueryNumbers: NumbersReported, or NumberRejected for an unknown session."""
    _, session_name, channel = command
    days_before, channel = channel >> CHANNEL_BITS, channel & HIGHEST_CHANNEL
    session = state.sessions.get(session_name)
    if session is None:
        return [unknown_session(session_name, channel, 0, b"")]
    if days_before != state.days_before:
        return []
    next_number = min(session.last_numbers.get(channel, 0) + 1, _HIGHEST_NUMBER)
    return [(_NUMBERS_REPORTED, session_name, channel, next_number)]


def _use_up(session: Session, channel: int, number: int) -> bool:
    """Use up a number. Return False if it was already used or skipped."""
    if number <= session.last_numbers.get(channel, 0):
        return False
    session.last_numbers[channel] = number
    return True


def find_live(session: Session, channel: int, number: int) -> Order | None:
    """The live order with this number; None if a replace has superseded the number."""
    order = session.names.order_of_number(channel, number)
    return order if order is not None and order.level is not None else None


def _take_off(
    state: ExchangeState, order: Order, quantity: int, report: Callable[[Order, int], Event]
) -> list[Event]:
    """Reduce the total of a live order in place. `report` creates the first event."""
    listing = state.listings[order.symbol]
    canceled_qty = order.quantity - quantity
    trading = SpecialTrading(state, listing)
    unshown_qty = trading.reduce(order, quantity)
    events = [reports.with_lasting_terms(report(order, canceled_qty), order, state.rules)]
    if unshown_qty:
        events.append(reports.book_reduced(order, listing.stock_locate, unshown_qty))
    trading.settle()
    return events + trading.events


def cancel_numbered_order(state: ExchangeState, order: Order, reason: int) -> list[Event]:
    """Cancel a live order under its own name."""
    return cancel_open_order(state, order, order.cl_ord_id, "", reason)


def gateways_refusal(refusal: int, found: int | str) -> Refusal:
    """Convert a gateway's refusal. An unknown reason, from a newer gateway, becomes
    INVALID_INSTRUCTION."""
    return _REASONS.get(refusal, RejectReason.INVALID_INSTRUCTION), found, ""


def unknown_session(session_name: str, channel: int, number: int, memo: bytes) -> Event:
    unknown = RejectReason.UNKNOWN_SESSION, session_name, ""
    return reports.number_rejected(session_name, channel, number, unknown, memo)
