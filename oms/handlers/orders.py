"""Order entry, cancel and mass cancel. Replaces are in replaces.py.

The first request with a name (ClOrdID) uses it up, even if it is rejected, so each name has one
meaning and one outcome for the whole day. The public helpers are shared with numbered orders.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.matching.types import BUY, MARKET, PEGGED, SELL, Executed
from replicated_exchange.oms import wire
from replicated_exchange.oms.attribution import echo_of
from replicated_exchange.oms.commands import (
    SAME_SIDE,
    CancelOrder,
    CancelOrders,
    FullCancelOrder,
    FullCancelOrders,
    FullEnterOrder,
    ReplaceOrder,
)
from replicated_exchange.oms.events import (
    CancelReason,
    CancelRejectedResponseTo,
    Event,
    EventKind,
    Liquidity,
    OrdersCanceled,
    OrdStatus,
    RejectReason,
)
from replicated_exchange.oms.sources import AUTO_ROUTED_MARK
from replicated_exchange.oms.state import work
from replicated_exchange.oms.state.cancels import SIDES_OF
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.names import NAMES_NO_ORDER
from replicated_exchange.oms.state.order_state import (
    AUTO_ROUTED_GROUP,
    Order,
    SpecialOrder,
    make_special,
)
from replicated_exchange.oms.state.sessions import Mandate, Session
from replicated_exchange.oms.state.trading_state import Listing
from replicated_exchange.oms.terms import as_terms
from replicated_exchange.oms.trading import band_pauses, reports
from replicated_exchange.oms.trading.account_checks import (
    refusal_of_account,
    refusal_of_entry_by_account,
    refusal_of_session,
)
from replicated_exchange.oms.trading.cancels import (
    cancel_open_order,
    refusal_of_one_more,
    start_cancel,
)
from replicated_exchange.oms.trading.check_exemptions import checks_for
from replicated_exchange.oms.trading.fees import charged
from replicated_exchange.oms.trading.freezes import note_partners
from replicated_exchange.oms.trading.marks import note_trade
from replicated_exchange.oms.trading.midpoint_checks import drop_midpoint_peg
from replicated_exchange.oms.trading.repeats import duplicate_of, repeated
from replicated_exchange.oms.trading.risk import (
    CHECKS,
    Refusal,
    first_refusal,
    is_plain_order,
    is_special_kind,
    refusal_of_worst_value,
)
from replicated_exchange.oms.trading.routing import refusal_of_routing
from replicated_exchange.oms.trading.special_trading import SpecialTrading
from replicated_exchange.oms.trading.terms_checks import refusal_of_arrival, refusal_of_terms
from replicated_exchange.oms.trading.turn_rules import residual_reason

_USER: Final = int(CancelReason.USER)
_ADDED: Final = int(Liquidity.ADDED)
_REMOVED: Final = int(Liquidity.REMOVED)


def enter_order(state: ExchangeState, command: FullEnterOrder) -> list[Event]:
    session = state.sessions.get(command.session)
    if session is None:
        return rejected(state, command, (RejectReason.UNKNOWN_SESSION, command.session, ""))
    if command.msg_seq_num > session.last_msg_seq_num:  # noqa: PLR1730  calling max is slower
        session.last_msg_seq_num = command.msg_seq_num
    if state.repeats.sessions and (answer := _answer_to_repeat(state, session, command)):
        return answer
    # Checked first: a client must not mistake a duplicate's rejection for that of its live order.
    cl_ord_id = command.cl_ord_id
    shard = session.names.use(cl_ord_id)
    if shard is None:
        return duplicate_rejected(state, session, command)
    side, quantity, price = command.side, command.quantity, command.price
    said_account = command.account
    mandate = session.mandates.get(said_account, session)
    account = mandate.account
    is_foreign = said_account and said_account != account.account
    if is_foreign and session.mandates and (refusal := refusal_of_account(session, said_account)):
        return rejected(state, command, refusal)  # the statuses of the own account do not matter
    if mandate.statuses or not session.takes_orders:
        refusal = refusal_of_session(state, session, mandate, command.symbol, side, quantity)
        if refusal is not None:
            return rejected(state, command, refusal)
    if is_foreign:
        unknown = RejectReason.UNKNOWN_ACCOUNT, said_account, account.account
        return rejected(state, command, unknown)
    listing = state.listings.get(command.symbol)
    if listing is None:
        return rejected(state, command, (RejectReason.UNKNOWN_SYMBOL, command.symbol, ""))
    order_type, tif = command.order_type, command.time_in_force
    terms = command.terms
    memo = command.memo or None
    number = state.last_order_reference_number + 1
    owner, symbol = session.name, listing.symbol  # orders share these strings
    order = Order(
        number, owner, cl_ord_id, account.account, symbol, side, order_type, tif, quantity, price
    )
    if memo is not None and memo[:1] == AUTO_ROUTED_MARK:
        order.group_id = AUTO_ROUTED_GROUP
    elif memo is not None:
        order.echo = echo_of(memo, state.rules)
    refusal, is_special = None, False
    if terms is None and is_plain_order(listing, account, side, order_type, tif, quantity, price):
        if mandate.guard is not None:
            refusal = refusal_of_entry_by_account(state, mandate.guard, order, listing)
    else:
        is_special = terms is not None or is_special_kind(order_type, tif)
        if is_special:
            order = make_special(order, () if terms is None else terms, account.firm)
            if order.order_type == PEGGED:
                drop_midpoint_peg(order, state.rules)
        refusal = refusal_of_entry(state, order, listing, mandate)
        if refusal is None and not is_special:
            is_special = listing.awaits_opening or band_pauses.insists(state, listing, order)
    if refusal is not None:
        return rejected(state, command, refusal)
    state.last_order_reference_number = number
    shard[cl_ord_id] = order
    if is_special:
        return SpecialTrading(state, listing).accept(order, memo)
    return match_new_order(state, order, session, listing, memo)


def enter_late_order(state: ExchangeState, command: FullEnterOrder) -> list[Event]:
    """Reject an EnterOrder that waited through an outage of the exchange, and use up its ClOrdID.
    It would trade at a stale price."""
    return refuse_order(state, command, (RejectReason.EXCHANGE_WAS_AWAY, "", ""))


def refuse_order(state: ExchangeState, command: FullEnterOrder, refusal: Refusal) -> list[Event]:
    """Use up the name of an EnterOrder, and reject it. A duplicate is rejected as such."""
    session = state.session_that_asks(command.session, command.msg_seq_num)
    if session is None:
        return rejected(state, command, (RejectReason.UNKNOWN_SESSION, command.session, ""))
    if state.repeats.sessions and (answer := _answer_to_repeat(state, session, command)):
        return answer
    if session.names.use(command.cl_ord_id) is None:
        return duplicate_rejected(state, session, command)
    return rejected(state, command, refusal)


def refusal_of_entry(
    state: ExchangeState, order: Order, listing: Listing, mandate: Mandate
) -> Refusal | None:
    """Run all checks on a new order that is not plain or has failed the fast checks."""
    refusal = refusal_of_order(state, order, listing, mandate)
    if refusal is None and mandate.guard is not None:
        return refusal_of_entry_by_account(state, mandate.guard, order, listing)
    return refusal


def refusal_of_order(
    state: ExchangeState, order: Order, listing: Listing, mandate: Mandate
) -> Refusal | None:
    """The checks of a new order before those of its account."""
    account, now_ns = mandate.account, state.last_time_ns
    refusal = first_refusal(checks_for(CHECKS, state, order), order, listing, account)
    refusal = refusal and band_pauses.reconsider(state, listing, order, refusal)
    refusal = refusal or refusal_of_worst_value(order, listing, account, state.rules)
    if isinstance(order, SpecialOrder):
        refusal = refusal or refusal_of_terms(order, listing, now_ns, state.rules)
        refusal = refusal or refusal_of_routing(state, order)
    return refusal or refusal_of_arrival(order, listing, now_ns, state.rules)


def duplicate_rejected(
    state: ExchangeState, session: Session, command: FullEnterOrder
) -> list[Event]:
    """OrderRejected with the state of the original order, if the session still remembers it. A
    client that reads only the ClOrdID must not conclude that its live order has ended (FIX, order
    state changes, F.1.a)."""
    refusal = RejectReason.DUPLICATE_CL_ORD_ID, command.cl_ord_id, ""
    original = session.names.target(command.cl_ord_id)
    if not isinstance(original, Order):
        return rejected(state, command, refusal)
    return [duplicate_of(state, original)]


def _answer_to_repeat(
    state: ExchangeState, session: Session, command: FullEnterOrder
) -> list[Event]:
    """No events unless an EnterOrder repeats one of a day that has just ended."""
    kept = repeated(state, session, command.msg_seq_num, command)
    if kept is None:
        return []
    return [kept.answer] if kept.answer else duplicate_rejected(state, session, command)


def rejected(state: ExchangeState, command: FullEnterOrder, refusal: Refusal) -> list[Event]:
    """OrderRejected for an EnterOrder, with the command's memo and terms."""
    memo = command.memo or None
    event = reports.entry_rejected(command, command.cl_ord_id, command.account, refusal, memo)
    if command.terms is None or not state.rules.reports_lasting_terms:
        return [event]
    terms = as_terms(command.terms)
    may_last = terms.stop_price or terms.expire_time_ns or state.rules.has_midpoint_books
    return [reports.with_terms(event, terms) if may_last else event]


def match_new_order(
    state: ExchangeState, order: Order, session: Session, listing: Listing, memo: bytes | None
) -> list[Event]:
    """Accept and match a plain order that has passed all checks; it then rests or ends. The first
    event is OrderAccepted, with `memo` appended unless that is None."""
    collar_price = None
    if (order_type := order.order_type) == MARKET:
        if 0 < order.held_price < listing.band_high:  # its account does not cover the whole band
            return SpecialTrading(state, listing).accept(order, memo)
        collar_price = listing.band_high if order.side == BUY else listing.band_low
    limit = collar_price or order.price
    if not listing.is_plain or meets_many(state, listing, order.side, order.leaves_qty, limit):
        return SpecialTrading(state, listing).accept(order, memo)
    events = [reports.order_accepted(order, memo)]
    position = order.position
    if position is not None:
        position.account.count_order()
    executions = listing.book.enter(order, order_type, order.time_in_force, collar_price)
    if executions:
        report_executions(state, executions, listing, events)
    if order.level is not None:  # is_resting, without the cost of the property
        session.open_orders[order.order_id] = order
        if position is not None:
            quantity = order.held_qty = order.leaves_qty
            price = order.held_price = order.price
            if position.account.tracks_margin:
                order.count_price(0, quantity, price)
            position.hold(order.side == BUY, quantity, quantity * price)
        events.append(reports.book_added(order, listing.stock_locate))
        return events
    residual_qty = order.leaves_qty
    if residual_qty > 0:
        order.record_cancel()
        reason = residual_reason(order, listing, state.rules)
        events.append(reports.order_canceled(order, residual_qty, reason))
    session.remember_closed(order)
    return events


def meets_many(
    state: ExchangeState, listing: Listing, side: int, quantity: int, limit: int
) -> bool:
    """Whether a plain order needs SpecialTrading all the same, which can trade in pieces."""
    is_many = listing.book.meets_more_than(work.FEW_ORDERS, side, quantity, limit)
    return is_many and state.rules.works_in_pieces


def cancel_order(state: ExchangeState, command: FullCancelOrder) -> list[Event]:
    order = find_order_to_change(state, command)
    if not isinstance(order, Order):
        events = change_refused(state, command, CancelRejectedResponseTo.CANCEL, order)
    elif refusal := _refusal_of_cancel(state, command, order):
        events = change_refused(state, command, CancelRejectedResponseTo.CANCEL, refusal)
    else:
        events = cancel_open_order(state, order, _USER, command.cl_ord_id)
    return reports.with_memo(events, command, command.memo) if command.memo else events


def _refusal_of_cancel(
    state: ExchangeState, command: FullCancelOrder, order: Order
) -> Refusal | None:
    """Reject a cancel whose other fields contradict the order that it names."""
    is_other = command.order_id and command.order_id != str(order.order_id)
    is_unstated = command.side == SAME_SIDE and state.rules.cancel_may_omit_side
    side = order.side if is_unstated else command.side
    if command.symbol != order.symbol or side != order.side or is_other:
        return mismatch(order, symbol=command.symbol, side=side, order_id=command.order_id)
    if command.account in ("", order.account):
        return None
    # A session with one account is free to send any Account(1) in a cancel.
    session = state.sessions[command.session]
    return refusal_of_other_account(session, order, command.account) if session.mandates else None


def refusal_of_other_account(session: Session, order: Order, account: str) -> Refusal:
    """Reject a request that names another account than that of its order."""
    return refusal_of_account(session, account) or mismatch(order, account=account)


def cancel_orders(state: ExchangeState, command: FullCancelOrders) -> list[Event]:
    owner = command.session
    account = command.account
    session = state.session_that_asks(owner, command.msg_seq_num)
    refusal = refusal_of_choice(state, command.symbol, command.side)
    refusal = refusal or refusal_of_one_more(state, owner)
    if session is None:
        refusal = RejectReason.UNKNOWN_SESSION, owner, ""
    elif session.names.use(command.cl_ord_id) is None:
        refusal = RejectReason.DUPLICATE_CL_ORD_ID, command.cl_ord_id, ""
    else:
        refusal = refusal or refusal_of_account(session, account)
        account = session.only(account)
    answer = orders_canceled(command, refusal)
    if refusal is not None:
        return [answer]
    return start_cancel(
        state,
        CancelReason.MASS_CANCEL,
        session=owner,
        symbol=command.symbol,
        sides=SIDES_OF[command.side],
        answer=answer,
        account=account,
    )


def orders_canceled(command: CancelOrders, refusal: Refusal | None) -> Event:
    """The answer to a mass cancel. It gets the number of its orders when the last one is gone."""
    reason, found, limit = (0, "", "") if refusal is None else reports.reason_fields(refusal)
    answer = OrdersCanceled(
        EventKind.ORDERS_CANCELED,
        command.session,
        command.cl_ord_id,
        command.symbol,
        command.side,
        canceled=0,
        reason=reason,
        found=found,
        limit=limit,
    )
    return wire.whole(answer)


def refusal_of_choice(state: ExchangeState, symbol: str, side: int) -> Refusal | None:
    """Reject a filter with an unlisted symbol ("" means all), or with a side other than 0 (all),
    BUY or SELL."""
    if symbol != "" and symbol not in state.listings:
        # A client that misspells the symbol must not believe that its orders are canceled.
        return RejectReason.UNKNOWN_SYMBOL, symbol, ""
    if side not in (0, BUY, SELL):
        return RejectReason.INVALID_SIDE, side, ""
    return None


def find_order_to_change(
    state: ExchangeState, command: CancelOrder | ReplaceOrder
) -> Order | Refusal:
    """Find the live order that a cancel or replace refers to, and use up the request's name.

    Only the order's current name matches. A client that uses a superseded name has not yet seen the
    replace and is acting on stale state.
    """
    session = state.sessions.get(command.session)
    if session is None:
        return RejectReason.UNKNOWN_SESSION, command.session, ""
    if command.msg_seq_num > session.last_msg_seq_num:  # noqa: PLR1730
        session.last_msg_seq_num = command.msg_seq_num
    names = session.names
    if names.use(command.cl_ord_id) is None:
        return RejectReason.DUPLICATE_CL_ORD_ID, command.cl_ord_id, ""
    order = names.target(command.orig_cl_ord_id)
    if isinstance(order, Order):
        return order if order.level is not None else (RejectReason.TOO_LATE, order.ord_status, "")
    if order == NAMES_NO_ORDER:
        return RejectReason.UNKNOWN_ORDER, command.orig_cl_ord_id, ""
    return RejectReason.TOO_LATE, order, ""


def change_refused(
    state: ExchangeState,
    command: CancelOrder | ReplaceOrder,
    response_to: CancelRejectedResponseTo,
    refusal: Refusal,
) -> list[Event]:
    """CancelRejected with the known state of the order: the status REJECTED if there is none."""
    session = state.sessions.get(command.session)
    known = NAMES_NO_ORDER if session is None else session.names.target(command.orig_cl_ord_id)
    # The name of a forgotten order stands for its last status.
    order, last_status = (known, 0) if isinstance(known, Order) else (None, known)
    answer = reports.cancel_rejected(
        command.session,
        command.cl_ord_id,
        command.orig_cl_ord_id,
        order,
        response_to,
        refusal,
        symbol=command.symbol,
        ord_status=last_status or OrdStatus.REJECTED,
    )
    return [wire.trimmed(answer)]


def report_executions(
    state: ExchangeState, executions: list[Executed], listing: Listing, events: list[Event]
) -> None:
    """Record and report the trades of a plain order on both sides. A filled resting order leaves
    its session's open orders; the caller closes the incoming order."""
    # Executed types its orders as BookOrder; here they are all Orders.
    trades: list[tuple[Order, Order, int, int, int, int, int]] = executions  # type: ignore[assignment]
    report = reports.order_executed
    has_fees = state.ledger is not None and state.ledger.fees.tariffs
    volume = value = 0
    for resting, incoming, quantity, price, match_number, resting_left, incoming_left in trades:
        volume += quantity
        value += quantity * price
        number = match_number if state.rules.keeps_position_history else 0
        resting.record_execution(quantity, price, resting_left, number)
        incoming.record_execution(quantity, price, incoming_left, number)
        executed = report(resting, resting_left, quantity, price, match_number, _ADDED)
        if isinstance(resting, SpecialOrder):
            executed = reports.with_lasting_terms(executed, resting, state.rules)
        removed = report(incoming, incoming_left, quantity, price, match_number, _REMOVED)
        if has_fees:
            executed = charged(executed, resting, quantity, price, _ADDED)
            removed = charged(removed, incoming, quantity, price, _REMOVED)
        events += (executed, removed)
        note_partners(state, resting, incoming, quantity, price)
        note_trade(state, listing, resting, incoming, quantity, price)
        if resting_left == 0:
            state.sessions[resting.owner].close(resting)
    last_price = trades[-1][3]
    listing.day.record(trades[0][3], last_price, volume, value, len(trades))
    if last_price != listing.last_price or listing.quoted_price:
        listing.record_last_price(last_price)


def mismatch(order: Order, **said: int | str) -> Refusal:
    """Reject a request with the first of its fields that differs from the order's."""
    name = next(name for name in said if format(said[name]) != format(getattr(order, name)))
    return RejectReason.ORDER_MISMATCH, f"{name} {said[name]}", f"{name} {getattr(order, name)}"
