"""Order replaces. The public helpers are shared with numbered orders."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from replicated_exchange.matching.types import PEGGED
from replicated_exchange.oms.attribution import echo_of
from replicated_exchange.oms.commands import (
    SAME_TIME_IN_FORCE,
    FullReplaceOrder,
)
from replicated_exchange.oms.events import (
    CancelReason,
    CancelRejectedResponseTo,
    Event,
    RejectReason,
)
from replicated_exchange.oms.events.stop_faults import StopFault
from replicated_exchange.oms.handlers.orders import (
    change_refused,
    find_order_to_change,
    meets_many,
    mismatch,
    refusal_of_other_account,
    report_executions,
)
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import (
    LinkedOrder,
    Order,
    SpecialOrder,
    in_midpoint_book,
    is_exit,
    limit_of,
    make_special,
    terms_of,
)
from replicated_exchange.oms.state.trading_state import CLOSED
from replicated_exchange.oms.terms import (
    NO_TERMS,
    SAME_AT_MIDPOINT,
    Instruction,
    Terms,
    as_terms,
    without_midpoint_peg,
)
from replicated_exchange.oms.trading import band_pauses, reports
from replicated_exchange.oms.trading.account_checks import (
    refusal_of_replace_by_account,
    refusal_of_session,
)
from replicated_exchange.oms.trading.cancels import cancel_open_order
from replicated_exchange.oms.trading.check_exemptions import checks_for
from replicated_exchange.oms.trading.exit_sizes import is_tied, needs_no_cover
from replicated_exchange.oms.trading.linked_orders import refusal_of_change
from replicated_exchange.oms.trading.midpoint_checks import wrong_book
from replicated_exchange.oms.trading.risk import (
    CHECKS,
    EXIT_CHECKS,
    REDUCE_CHECKS,
    REPLACE_CHECKS,
    Refusal,
    first_refusal,
    is_plain_order,
    is_special_kind,
    refusal_of_worst_value,
)
from replicated_exchange.oms.trading.routing import refusal_of_routing, refusal_while_routed
from replicated_exchange.oms.trading.special_trading import OrderKind, SpecialTrading
from replicated_exchange.oms.trading.terms_checks import (
    refusal_of_arrival,
    refusal_of_small_display,
    refusal_of_terms,
)
from replicated_exchange.oms.trading.turn_rules import only_reduces

_REPLACE: Final = CancelRejectedResponseTo.REPLACE


def replace_order(state: ExchangeState, command: FullReplaceOrder) -> list[Event]:
    events = _replace(state, command)
    return reports.with_memo(events, command, command.memo) if command.memo else events


def _replace(state: ExchangeState, command: FullReplaceOrder) -> list[Event]:
    order = find_order_to_change(state, command)
    if not isinstance(order, Order):
        return change_refused(state, command, _REPLACE, order)
    cl_ord_id = command.cl_ord_id
    quantity, price = command.quantity, command.price
    tif = command.time_in_force
    fields: Sequence[int] | None = command.terms
    if fields is not None and in_midpoint_book(order) and as_terms(fields) == SAME_AT_MIDPOINT:
        fields = None
    if fields is None and order.order_type == PEGGED and price == 0:
        price = limit_of(order)
    if tif == SAME_TIME_IN_FORCE and state.rules.replace_may_omit_time_in_force:
        tif = order.time_in_force
        if fields is not None and not as_terms(fields).expire_time_ns:
            fields = as_terms(fields)._replace(expire_time_ns=terms_of(order).expire_time_ns)
    order_type, kind = command.order_type, None
    if order_type == PEGGED and fields is not None and is_pegged_by_its_book(state, order):
        order_type, fields = without_midpoint_peg(order_type, price, _in_book(as_terms(fields)))
        if order_type not in (PEGGED, order.order_type):  # a peg may gain or lose its limit
            kind = order.side, order_type, order.time_in_force
    terms = None if fields is None else terms_that_change(order, as_terms(fields))
    session = state.sessions[command.session]
    refusal = refusal_while_routed(state, order) if state.routing.parents else None
    if refusal is None and command.account and command.account != order.account:
        refusal = refusal_of_other_account(session, order, command.account)
    mandate = session.mandate_for(order.account)
    if refusal is None and (mandate.statuses or not session.takes_orders):
        more, reduces = quantity - order.quantity, only_reduces(order, quantity, price, terms)
        refusal = refusal_of_session(
            state, session, mandate, order.symbol, order.side, more, reduces
        )
    if refusal is None and (
        command.symbol != order.symbol
        or command.side != order.side
        or (order_type != order.order_type and kind is None)
        or tif != order.time_in_force
        or (command.order_id and command.order_id != str(order.order_id))
    ):
        refusal = mismatch(
            order,
            symbol=command.symbol,
            side=command.side,
            order_type=order.order_type if kind else order_type,
            time_in_force=tif,
            order_id=command.order_id,
        )
    echo = echo_of(command.memo, state.rules, order.echo)
    if refusal is None and 0 < quantity <= order.cum_qty:
        order.echo = echo
        if not state.rules.replace_can_fill:
            return cancel_open_order(state, order, int(CancelReason.USER), cl_ord_id)
        trading = SpecialTrading(state, state.listings[order.symbol])
        return trading.replace_by_what_is_executed(order, cl_ord_id)
    if refusal is None and state.rules.triggered_stops_keep_their_price:
        refusal = refusal_after_trigger(order, terms)
    refusal = refusal or refusal_of_replace(state, order, quantity, price, terms, kind)
    if refusal is not None:
        return change_refused(state, command, _REPLACE, refusal)
    order.echo = echo
    return replace_open_order(state, order, cl_ord_id, quantity, price, terms, kind=kind)


def is_pegged_by_its_book(state: ExchangeState, order: Order) -> bool:
    """Whether a replace may call the order a midpoint peg."""
    return in_midpoint_book(order) and state.rules.midpoint_sets_no_price


def _in_book(terms: Terms) -> Terms:
    return terms._replace(instructions=terms.instructions | int(Instruction.MIDPOINT_BOOK))


def replace_by_late_order(state: ExchangeState, command: FullReplaceOrder) -> list[Event]:
    """Reject a ReplaceOrder that waited through an outage. The original order is unchanged."""
    found = find_order_to_change(state, command)
    refusal = (RejectReason.EXCHANGE_WAS_AWAY, "", "") if isinstance(found, Order) else found
    events = change_refused(state, command, _REPLACE, refusal)
    return reports.with_memo(events, command, command.memo)


def terms_that_change(order: Order, terms: Terms) -> Terms | None:
    """Return the terms of a replace, or None if they equal the order's original or current terms. A
    client that must repeat the terms does not lose priority by doing so. One that leaves out
    the midpoint book does not expose its order."""
    has = order.terms if isinstance(order, SpecialOrder) else NO_TERMS
    if has.in_midpoint_book:
        terms = _in_book(terms)
    return None if terms in (has, terms_of(order)) else terms


def refusal_after_trigger(order: Order, terms: Terms | None) -> Refusal | None:
    """Another stop price would have no effect on a triggered order, and its client would believe
    that the order waits again. A replace may repeat the original or the current stop price."""
    if terms is None or not (isinstance(order, SpecialOrder) and order.is_triggered):
        return None
    is_repeated = terms.stop_price in (order.terms.stop_price, order.stop_price)
    if is_repeated and terms.trail_amount == order.trail_amount:
        return None
    return RejectReason.INVALID_STOP_PRICE, StopFault.TRIGGERED.value, ""


def refusal_of_replace(
    state: ExchangeState,
    order: Order,
    quantity: int,
    price: int,
    terms: Terms | None,
    kind: OrderKind | None = None,
) -> Refusal | None:
    """Check the order as it would be after a replace. See `replace_open_order`."""
    listing, account = state.listings[order.symbol], state.accounts[order.account]
    side, order_type, tif = kind or (order.side, order.order_type, order.time_in_force)
    has_terms = terms is not None or isinstance(order, SpecialOrder)
    is_plain = not has_terms and not order.cum_qty
    passes = is_plain and is_plain_order(listing, account, side, order_type, tif, quantity, price)
    guard = state.sessions[order.owner].mandate_for(order.account).guard
    if passes and guard is None:
        return None
    changes_book = terms is not None and terms.in_midpoint_book != in_midpoint_book(order)
    if changes_book and state.rules.has_midpoint_books:
        return wrong_book("an order cannot change its book: cancel it, and enter another one")
    changed = Order(0, "", "", order.account, order.symbol, side, order_type, tif, quantity, price)
    if has_terms or (not passes and is_special_kind(order_type, tif)):
        changed = make_special(changed, terms or terms_of(order), account.firm)
        if terms is None and changed.trails_by_percent:  # its stop price is not the client's
            changed.terms = changed.terms._replace(stop_price=0)
        if isinstance(order, SpecialOrder):
            changed.is_triggered = order.is_triggered
            if order.trails_by_percent and changed.trails_by_percent:
                changed.best_price = order.best_trade
    changed.cum_qty, changed.cum_value = order.cum_qty, order.cum_value
    changed.leaves_qty = max(0, quantity - order.cum_qty)
    now_ns, reduces = state.last_time_ns, only_reduces(order, quantity, price, terms)
    refusal, is_linked = None, type(order) is LinkedOrder  # which cannot be enlarged
    if not passes:
        changes_kind = (order_type, tif) != (order.order_type, order.time_in_force)
        checks = CHECKS if changes_kind else REDUCE_CHECKS if reduces else REPLACE_CHECKS
        if checks is REPLACE_CHECKS and is_linked and is_tied(state, order):
            checks = EXIT_CHECKS
        refusal = first_refusal(
            checks_for(checks, state, changed, order), changed, listing, account
        )
        if refusal is not None and not is_exit(order):
            refusal = band_pauses.reconsider(state, listing, changed, refusal)
        if checks is CHECKS or checks is REPLACE_CHECKS:
            refusal = refusal or refusal_of_worst_value(changed, listing, account, state.rules)
        if (terms is not None or changes_kind) and isinstance(changed, SpecialOrder):
            refusal = refusal or refusal_of_terms(changed, listing, now_ns, state.rules)
            refusal = refusal or refusal_of_routing(state, changed)
    if refusal is None and isinstance(order, LinkedOrder):
        refusal = refusal_of_change(state, order, changed)
    if refusal is not None or (reduces and kind is None):
        return refusal
    if not passes:
        refusal = refusal_of_small_display(changed)
        refusal = refusal or refusal_of_arrival(changed, listing, now_ns, state.rules, order)
    if refusal is not None or guard is None:
        return refusal
    is_free = is_linked and needs_no_cover(state, order)
    return refusal_of_replace_by_account(state, guard, order, changed, listing, is_free)


def replace_open_order(
    state: ExchangeState,
    order: Order,
    cl_ord_id: str,
    quantity: int,
    price: int,
    terms: Terms | None,
    memo: bytes | None = None,
    number_key: int = 0,
    kind: OrderKind | None = None,
    ends_because: int = 0,
) -> list[Event]:
    """Give a live order a new name (`number_key`: see Names.rename), total quantity and price, and
    new terms unless they are None. The order may trade and fill. The first event is OrderReplaced,
    with `memo` appended unless that is None.

    With `kind`, the order takes that kind and loses priority. With None it keeps its kind, and
    keeps priority on a pure quantity decrease. With `ends_because`, a CancelReason, it is canceled
    at once.
    """
    listing = state.listings[order.symbol]
    is_plain = terms is None and not isinstance(order, SpecialOrder) and listing.is_plain
    if listing.trading_state == CLOSED and listing.awaits_opening:
        is_plain = False
    elif not listing.band_low <= price <= listing.band_high and state.rules.bands_pause:
        is_plain = is_plain and not listing.is_out_of_band(order.side, price)  # it starts a call
    is_plain = is_plain and not meets_many(
        state, listing, order.side, quantity - order.cum_qty, price
    )
    if not is_plain or (kind and kind[1:] != (order.order_type, order.time_in_force)):
        return SpecialTrading(state, listing).replace(
            order, cl_ord_id, quantity, price, terms, memo, number_key, kind, ends_because
        )
    if kind is not None:
        order.side = kind[0]  # the book keeps all sales on one side
    session, stock_locate = state.sessions[order.owner], listing.stock_locate
    orig_cl_ord_id, original_number = order.cl_ord_id, order.order_reference_number
    leaves_qty, canceled_qty = quantity - order.cum_qty, order.quantity - quantity
    new_number = state.last_order_reference_number + 1

    executions = listing.book.replace(order, new_number, price, leaves_qty, kind is None)
    order.record_replace(quantity)
    order.hold(leaves_qty, price)
    session.names.rename(order, cl_ord_id, number_key)
    replaced = reports.order_replaced(order, leaves_qty, orig_cl_ord_id)
    if memo is not None:
        replaced = reports.with_field(replaced, "memo", memo)
    if executions is None:  # it kept its priority
        return [replaced, reports.book_reduced(order, stock_locate, canceled_qty)]
    state.last_order_reference_number = new_number
    if not executions:
        return [replaced, reports.book_replaced(order, stock_locate, original_number)]
    events = [replaced, reports.book_deleted(stock_locate, original_number)]
    report_executions(state, executions, listing, events)
    if order.is_resting:
        events.append(reports.book_added(order, stock_locate))
    else:
        session.close(order)
    return events
