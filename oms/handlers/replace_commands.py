"""Order replaces.

The public helper functions are shared with numbered orders.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, TypeAlias

from matching.types import PEGGED
from oms.commands import Command, ReplaceOrder
from oms.events import CancelReason, CancelRejectedResponseTo, Event
from oms.handlers.order_commands import (
    change_refused,
    find_order_to_change,
    mismatch,
    refusal_of_trade,
    report_executions,
)
from oms.state.exchange_state import ExchangeState
from oms.state.order_state import Order, SpecialOrder, limit_of, make_special, terms_of
from oms.state.trading_state import Listing
from oms.terms import NO_TERMS, as_terms
from oms.trading import reports
from oms.trading.account_checks import refusal_of_replace_by_account, refusal_of_session
from oms.trading.cancels import cancel_open_order
from oms.trading.risk import (
    CHECKS,
    REDUCE_CHECKS,
    REPLACE_CHECKS,
    Refusal,
    first_refusal,
    is_plain_order,
    is_special,
    refusal_of_sale_in_auction,
)
from oms.trading.special_trading import SpecialTrading
from oms.trading.terms_checks import (
    refusal_of_another,
    refusal_of_small_display,
    refusal_of_state,
    refusal_of_terms,
)

OrderKind: TypeAlias = tuple[int, int, int]
"""Side, order type and time in force."""

_USER: Final = int(CancelReason.USER)
_PLAIN_FIELDS: Final = len(ReplaceOrder._fields)
"""The number of fields before the optional terms."""


def replace_order(state: ExchangeState, command: Command) -> list[Event]:
    """Apply ReplaceOrder: OrderReplaced and the resulting events, or CancelRejected. An order whose
    new total is already executed is filled."""
    command, terms, said_order_id = taken_apart(command)
    (
        _,
        session_name,
        msg_seq_num,
        cl_ord_id,
        orig_cl_ord_id,
        symbol,
        side,
        order_type,
        time_in_force,
        quantity,
        price,
    ) = command
    order = find_order_to_change(state, session_name, msg_seq_num, cl_ord_id, orig_cl_ord_id)
    if isinstance(order, Order):
        if terms is None and order.order_type == PEGGED and price == 0:
            price = limit_of(order)
        terms = terms_that_change(order, terms)
        refusal = _refusal_of_session(state, order, quantity, price, terms) or _mismatch(
            order, symbol, side, order_type, time_in_force
        )
        if said_order_id:
            refusal = refusal or mismatch(("order_id", said_order_id, str(order.order_id)))
        if refusal is None and 0 < quantity <= order.cum_qty:
            if state.rules < 4:
                return cancel_open_order(state, order, cl_ord_id, orig_cl_ord_id, _USER)
            trading = SpecialTrading(state, state.listings[order.symbol])
            trading.replace_by_what_is_executed(order, cl_ord_id)
            trading.settle()
            return trading.events
        refusal = refusal or refusal_of_replace(state, order, quantity, price, terms)
        if refusal is None:
            return replace_open_order(state, order, cl_ord_id, quantity, price, terms)
    else:
        refusal = order
    return [change_refused(state, command, CancelRejectedResponseTo.REPLACE, refusal)]


def taken_apart(command: Command) -> tuple[Command, Sequence[Any] | None, str]:
    """Split a ReplaceOrder into its fixed fields, its terms (None if absent) and the specified
    order_id ("" if absent)."""
    if len(command) == _PLAIN_FIELDS:
        return command, None, ""
    if len(command) > _PLAIN_FIELDS + 2:
        raise ValueError(f"too many values to unpack: {command!r}")
    terms, order_id, *_ = *command[_PLAIN_FIELDS:], "", ""
    return command[:_PLAIN_FIELDS], terms, order_id


def _mismatch(
    order: Order, symbol: str, side: int, order_type: int, time_in_force: int
) -> Refusal | None:
    """Reject a replace whose fields differ from those of the order it refers to."""
    if (
        symbol == order.symbol
        and side == order.side
        and order_type == order.order_type
        and time_in_force == order.time_in_force
    ):
        return None
    return mismatch(
        ("symbol", symbol, order.symbol),
        ("side", side, order.side),
        ("order_type", order_type, order.order_type),
        ("time_in_force", time_in_force, order.time_in_force),
    )


def terms_that_change(order: Order, fields: Sequence[Any] | None) -> Sequence[Any] | None:
    """Return the terms of a replace, or None if they equal the order's original or current terms. A
    client that must repeat the terms does not lose priority by doing so."""
    if fields is None:
        return None
    terms = as_terms(fields)
    has = order.terms if isinstance(order, SpecialOrder) else NO_TERMS
    return None if terms in (has, terms_of(order)) else terms


def _refusal_of_session(
    state: ExchangeState, order: Order, quantity: int, price: int, terms: Sequence[Any] | None
) -> Refusal | None:
    session = state.sessions[order.owner]
    if session.takes_orders:
        return None
    only_reduces = _only_reduces(order, quantity, price, terms)
    more = quantity - order.quantity
    return refusal_of_session(state, session, order.symbol, order.side, more, only_reduces)


def refusal_of_replace(
    state: ExchangeState,
    order: Order,
    quantity: int,
    price: int,
    fields: Sequence[Any] | None = None,
    kind: OrderKind | None = None,
) -> Refusal | None:
    """Check the order as it would be after a replace. `fields` are the new terms, or None if
    unchanged. `kind` is the new kind of an order that always loses priority, or None if the kind is
    unchanged and the order may keep priority."""
    listing, account = state.listings[order.symbol], state.accounts[order.account]
    has_kind = order.side, order.order_type, order.time_in_force
    side, order_type, time_in_force = has_kind if kind is None else kind
    changes_kind = (order_type, time_in_force) != has_kind[1:]
    was_special = isinstance(order, SpecialOrder)
    is_plain = fields is None and not was_special and quantity > order.cum_qty
    guard = state.sessions[order.owner].guard
    passes = is_plain and is_plain_order(
        listing, account, side, order_type, time_in_force, quantity, price
    )
    if passes and guard is None:
        return None
    changed = Order(
        order.order_reference_number,
        order.owner,
        order.cl_ord_id,
        order.account,
        order.symbol,
        side,
        order_type,
        time_in_force,
        quantity,
        price,
    )
    if was_special or fields is not None or (changes_kind and is_special(changed)):
        terms = terms_of(order) if fields is None else fields
        changed = make_special(changed, terms, account.firm)
        changed.is_triggered = isinstance(order, SpecialOrder) and order.is_triggered
    changed.cum_qty = order.cum_qty
    changed.leaves_qty = max(0, quantity - order.cum_qty)
    refusal = None if passes else _refusal_of_changed(state, order, changed, fields, kind)
    if refusal is not None or guard is None:
        return refusal
    if kind is None and _only_reduces(order, quantity, price, fields):
        return None
    return refusal_of_replace_by_account(guard, order, changed, listing, state.last_time_ns)


def _only_reduces(order: Order, quantity: int, price: int, fields: Sequence[Any] | None) -> bool:
    """Whether a replace only reduces the quantity."""
    return price == limit_of(order) and quantity < order.quantity and fields is None


def _refusal_of_changed(
    state: ExchangeState,
    order: Order,
    changed: Order,
    fields: Sequence[Any] | None,
    kind: OrderKind | None,
) -> Refusal | None:
    """Check `changed`, the state of `order` after the replace."""
    listing, account = state.listings[order.symbol], state.accounts[order.account]
    quantity, price = changed.quantity, changed.price
    has_kind = order.order_type, order.time_in_force
    changes_kind = (changed.order_type, changed.time_in_force) != has_kind
    only_reduces = _only_reduces(order, quantity, price, fields)
    checks = REDUCE_CHECKS if only_reduces else REPLACE_CHECKS
    if changes_kind:
        checks = CHECKS
    refusal = first_refusal(checks, changed, listing, account)
    if refusal is None and state.rules >= 4 and checks is not REDUCE_CHECKS:
        refusal = refusal_of_sale_in_auction(changed, listing, account)
    if refusal is None and (fields is not None or changes_kind):
        refusal = _refusal_of_new_terms(state, changed, listing)
    if refusal is not None or (only_reduces and kind is None):
        return refusal
    return (
        refusal_of_small_display(changed)
        or refusal_of_state(changed, listing)
        or refusal_of_trade(changed, listing, state.last_time_ns)
        or refusal_of_another(changed, listing, order)
    )


def _refusal_of_new_terms(state: ExchangeState, order: Order, listing: Listing) -> Refusal | None:
    if not isinstance(order, SpecialOrder):
        return None
    return refusal_of_terms(order, listing, state.last_time_ns)


def replace_open_order(
    state: ExchangeState,
    order: Order,
    cl_ord_id: str,
    quantity: int,
    price: int,
    fields: Sequence[Any] | None = None,
    memo: bytes | None = None,
    number_key: int = 0,
    kind: OrderKind | None = None,
    ends_because: int = 0,
) -> list[Event]:
    """Give a live order a new name (`number_key`: see Names.rename), total quantity and price, and
    new terms unless `fields` is None. The order may trade and fill. The first event is
    OrderReplaced, with `memo` appended unless that is None.

    With `kind`, the order takes that kind and loses priority. With None it keeps its kind, and
    keeps priority on a pure quantity decrease. With `ends_because`, a CancelReason, it is canceled
    at once.
    """
    listing = state.listings[order.symbol]
    is_plain = fields is None and not isinstance(order, SpecialOrder) and listing.is_plain
    if kind is not None and is_plain:
        is_plain = kind[1:] == (order.order_type, order.time_in_force)
    if not is_plain:
        trading = SpecialTrading(state, listing)
        terms = None if fields is None else as_terms(fields)
        return trading.replace(
            order, cl_ord_id, quantity, price, terms, memo, number_key, kind, ends_because
        )
    if kind is not None:
        order.side = kind[0]  # the book keeps all sales on one side
    events = _replace_plain_order(
        state, order, cl_ord_id, quantity, price, number_key, may_keep_place=kind is None
    )
    if memo is not None:
        events[0] += (memo,)
    return events


def _replace_plain_order(
    state: ExchangeState,
    order: Order,
    cl_ord_id: str,
    quantity: int,
    price: int,
    number_key: int,
    may_keep_place: bool,
) -> list[Event]:
    session = state.sessions[order.owner]
    listing = state.listings[order.symbol]
    stock_locate = listing.stock_locate
    orig_cl_ord_id = order.cl_ord_id
    original_number = order.order_reference_number
    original_leaves_qty = order.leaves_qty
    leaves_qty = quantity - order.cum_qty
    new_number = state.last_order_reference_number + 1

    executions = listing.book.replace(order, new_number, price, leaves_qty, may_keep_place)
    order.record_replace(quantity)
    order.hold(leaves_qty, price)
    session.names.rename(order, cl_ord_id, number_key)
    events = [reports.order_replaced(order, leaves_qty, orig_cl_ord_id)]
    if executions is None:  # it kept its priority
        canceled_qty = original_leaves_qty - leaves_qty
        events.append(reports.book_reduced(order, stock_locate, canceled_qty))
        return events
    state.last_order_reference_number = new_number
    if not executions:
        events.append(reports.book_replaced(order, stock_locate, original_number))
        return events
    events.append(reports.book_deleted(stock_locate, original_number))
    report_executions(state, executions, listing, events)
    if order.is_resting:
        events.append(reports.book_added(order, stock_locate))
    else:
        session.close(order)
    return events
