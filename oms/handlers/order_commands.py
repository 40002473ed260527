"""Order entry, cancel and mass cancel. Replaces are in replace_commands.py.

Each function with (state, command) applies one command of oms.commands and returns the events in
the order given in docs/state-machine.md. The other public functions are shared with numbered
orders. The first request with a name (ClOrdID) uses it up, even if it is rejected, so each name has
one meaning and one outcome for the whole day.
"""

from __future__ import annotations

from typing import Final

from matching.types import BUY, MARKET, SELL, Executed
from oms.commands import CancelOrder, Command, EnterOrder
from oms.events import (
    CancelReason,
    CancelRejectedResponseTo,
    Event,
    Liquidity,
    OrdStatus,
    RejectReason,
)
from oms.state.cancels import SIDES_OF, Cancel
from oms.state.exchange_state import ExchangeState
from oms.state.names import NAMES_NO_ORDER
from oms.state.order_state import Order, SpecialOrder, make_special, terms_of
from oms.state.sessions import Session
from oms.state.trading_state import Listing
from oms.terms import Instruction, as_terms
from oms.trading import reports
from oms.trading.account_checks import refusal_of_entry_by_account, refusal_of_session
from oms.trading.cancels import cancel_open_order, cancel_open_orders, start_cancel
from oms.trading.risk import (
    CHECKS,
    Refusal,
    first_refusal,
    is_plain_order,
    is_special,
    refusal_of_sale_in_auction,
)
from oms.trading.special_trading import SpecialTrading
from oms.trading.terms_checks import refusal_of_another, refusal_of_state, refusal_of_terms
from oms.trading.turn_rules import residual_reason

# Plain integers: events carry them, and looking up an enumeration member is slower.
_USER: Final = int(CancelReason.USER)
_MASS_CANCEL: Final = int(CancelReason.MASS_CANCEL)
_ADDED: Final = int(Liquidity.ADDED)
_REMOVED: Final = int(Liquidity.REMOVED)
_NO_ORDER: Final = int(OrdStatus.REJECTED)

_PLAIN_FIELDS: Final = len(EnterOrder._fields)
_CANCEL_FIELDS: Final = len(CancelOrder._fields)
"""The number of fields of each command, without its optional trailing fields."""


def enter_order(state: ExchangeState, command: Command) -> list[Event]:
    """Apply EnterOrder: OrderAccepted and what follows from it, or OrderRejected."""
    terms = None
    asked = command
    if len(command) > _PLAIN_FIELDS:
        command, terms = command[:-1], command[-1]
    (
        _,
        session_name,
        msg_seq_num,
        account_name,
        cl_ord_id,
        symbol,
        side,
        order_type,
        time_in_force,
        quantity,
        price,
    ) = command
    session = state.sessions.get(session_name)
    if session is None:
        unknown_session = RejectReason.UNKNOWN_SESSION, session_name, ""
        return [entry_refused(state, asked, unknown_session)]
    if msg_seq_num > session.last_msg_seq_num:  # noqa: PLR1730  calling max is slower
        session.last_msg_seq_num = msg_seq_num
    # Checked first: a client must not mistake a duplicate's rejection for that of its live order.
    shard = session.names.use(cl_ord_id)
    if shard is None:
        return [duplicate_refused(state, session, asked, cl_ord_id)]
    if not session.takes_orders:
        refusal = refusal_of_session(state, session, symbol, side, quantity)
        if refusal is not None:
            return [entry_refused(state, asked, refusal)]
    account = session.account
    if account_name and account_name != account.account:
        unknown_account = RejectReason.UNKNOWN_ACCOUNT, account_name, account.account
        return [entry_refused(state, asked, unknown_account)]
    listing = state.listings.get(symbol)
    if listing is None:
        return [entry_refused(state, asked, (RejectReason.UNKNOWN_SYMBOL, symbol, ""))]
    is_plain = terms is None and is_plain_order(
        listing, account, side, order_type, time_in_force, quantity, price
    )
    number = state.last_order_reference_number + 1
    order = Order(
        number,
        session.name,
        cl_ord_id,
        account.account,
        listing.symbol,
        side,
        order_type,
        time_in_force,
        quantity,
        price,
    )
    guard = session.guard
    if is_plain:
        if guard is not None:
            refusal = refusal_of_entry_by_account(guard, order, listing, state.last_time_ns)
            if refusal is not None:
                return [entry_refused(state, asked, refusal)]
        state.last_order_reference_number = number
        shard[cl_ord_id] = order
        return match_new_order(state, order, session, listing)

    if terms is not None or is_special(order):
        order = make_special(order, () if terms is None else terms, account.firm)
    refusal = refusal_of_entry(state, order, listing, session)
    if refusal is not None:
        return [entry_refused(state, asked, refusal)]
    state.last_order_reference_number = number
    shard[cl_ord_id] = order
    if not isinstance(order, SpecialOrder):
        return match_new_order(state, order, session, listing)
    return SpecialTrading(state, listing).accept(order, None)


def refusal_of_entry(
    state: ExchangeState, order: Order, listing: Listing, session: Session
) -> Refusal | None:
    """Run all checks on a new order that is not plain or has failed the fast checks."""
    account, guard, now_ns = session.account, session.guard, state.last_time_ns
    refusal = first_refusal(CHECKS, order, listing, account)
    if refusal is None and state.rules >= 4:
        refusal = refusal_of_sale_in_auction(order, listing, account)
    if refusal is None and isinstance(order, SpecialOrder):
        refusal = refusal_of_terms(order, listing, now_ns)
    refusal = (
        refusal
        or refusal_of_state(order, listing)
        or refusal_of_trade(order, listing, now_ns)
        or refusal_of_another(order, listing)
    )
    if refusal is None and guard is not None:
        return refusal_of_entry_by_account(guard, order, listing, now_ns)
    return refusal


def refusal_of_trade(order: Order, listing: Listing, now_ns: int) -> Refusal | None:
    """Reject a post-only order that would trade at once, including with hidden orders."""
    if not terms_of(order).instructions & Instruction.POST_ONLY:
        return None
    if not listing.books.would_take(order, order.price, listing.free_range_at(now_ns)):
        return None
    return RejectReason.POST_ONLY_WOULD_TRADE, order.price, ""


def duplicate_refused(
    state: ExchangeState, session: Session, command: Command, cl_ord_id: str
) -> Event:
    """OrderRejected for an EnterOrder with a used name. It carries the state of the original order,
    if the session still remembers it."""
    refusal = RejectReason.DUPLICATE_CL_ORD_ID, cl_ord_id, ""
    original = session.names.meaning(cl_ord_id)
    if isinstance(original, Order):
        rejected = reports.duplicate_rejected(original, refusal)
        return reports.with_lasting_terms(rejected, original, state.rules)
    return entry_refused(state, command, refusal)


def entry_refused(state: ExchangeState, command: Command, refusal: Refusal) -> Event:
    """OrderRejected for an EnterOrder, with the command's terms."""
    rejected = reports.order_rejected(command, refusal)
    if len(command) == _PLAIN_FIELDS or state.rules < 4:
        return rejected
    return reports.with_terms(rejected, as_terms(command[_PLAIN_FIELDS]))


def match_new_order(
    state: ExchangeState,
    order: Order,
    session: Session,
    listing: Listing,
    memo: bytes | None = None,
) -> list[Event]:
    """Accept and match a plain order that has passed all checks; it then rests or ends. The first
    event is OrderAccepted, with `memo` appended unless that is None."""
    if not listing.is_plain:
        return SpecialTrading(state, listing).accept(order, memo)
    events = [reports.order_accepted(order, memo)]
    position = order.position
    if position is not None:
        position.account.count_order()
    order_type = order.order_type
    collar_price = None
    if order_type == MARKET:
        collar_price = listing.band_high if order.side == BUY else listing.band_low
    executions = listing.book.enter(order, order_type, order.time_in_force, collar_price)
    if executions:
        report_executions(state, executions, listing, events)
    if order.level is not None:  # is_resting, without the cost of the property
        session.open_orders[order.order_id] = order
        if position is not None:
            quantity = order.held_qty = order.leaves_qty
            position.hold(order.side == BUY, quantity, quantity * order.held_price)
        events.append(reports.book_added(order, listing.stock_locate))
        return events
    residual_qty = order.leaves_qty
    if residual_qty > 0:
        order.record_cancel()
        reason = residual_reason(order, listing, state.rules)
        events.append(reports.order_canceled(order, order.cl_ord_id, "", residual_qty, reason))
    session.remember_closed(order)
    return events


def cancel_order(state: ExchangeState, command: Command) -> list[Event]:
    """Apply CancelOrder: OrderCanceled and BookDeleted, or CancelRejected."""
    said_order_id = ""
    if len(command) == _CANCEL_FIELDS + 1:
        command, said_order_id = command[:-1], command[-1]
    _, session_name, msg_seq_num, cl_ord_id, orig_cl_ord_id, symbol, side = command
    order = find_order_to_change(state, session_name, msg_seq_num, cl_ord_id, orig_cl_ord_id)
    if isinstance(order, Order):
        refusal = None
        if symbol != order.symbol or side != order.side:
            refusal = mismatch(("symbol", symbol, order.symbol), ("side", side, order.side))
        if said_order_id:
            refusal = refusal or mismatch(("order_id", said_order_id, str(order.order_id)))
        if refusal is None:
            return cancel_open_order(state, order, cl_ord_id, orig_cl_ord_id, _USER)
    else:
        refusal = order
    return [change_refused(state, command, CancelRejectedResponseTo.CANCEL, refusal)]


def cancel_orders(state: ExchangeState, command: Command) -> list[Event]:
    """Apply CancelOrders: OrdersCanceled and, unless it is rejected, OrderCanceled and BookDeleted
    for each order in entry order. Many orders are canceled in parts (oms.trading.cancels)."""
    _, session_name, msg_seq_num, cl_ord_id, symbol, side = command
    session = state.session_that_asks(session_name, msg_seq_num)
    if session is None:
        unknown = RejectReason.UNKNOWN_SESSION, session_name, ""
        return [reports.orders_canceled(command, 0, unknown)]
    if session.names.use(cl_ord_id) is None:
        duplicate = RejectReason.DUPLICATE_CL_ORD_ID, cl_ord_id, ""
        return [reports.orders_canceled(command, 0, duplicate)]
    refusal = refusal_of_choice(state, symbol, side)
    if refusal is not None:
        return [reports.orders_canceled(command, 0, refusal)]
    if state.rules < 4:
        orders = [session.open_orders[each] for each in session.order_ids_that_fit(symbol, side)]
        return [
            reports.orders_canceled(command, len(orders), None),
            *cancel_open_orders(state, orders, _MASS_CANCEL),
        ]
    chosen = Cancel(
        _MASS_CANCEL,
        state.last_order_reference_number,
        session_name,
        symbol=symbol,
        sides=SIDES_OF[side],
        answer=reports.orders_canceled(command, 0, None),
    )
    return start_cancel(state, chosen)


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
    state: ExchangeState,
    session_name: str,
    msg_seq_num: int,
    cl_ord_id: str,
    orig_cl_ord_id: str,
) -> Order | Refusal:
    """Find the live order that a cancel or replace refers to, and use up the request's name.

    Only the order's current name matches. A client that uses a superseded name has not yet seen the
    replace and is acting on stale state.
    """
    session = state.sessions.get(session_name)
    if session is None:
        return RejectReason.UNKNOWN_SESSION, session_name, ""
    if msg_seq_num > session.last_msg_seq_num:  # noqa: PLR1730
        session.last_msg_seq_num = msg_seq_num
    names = session.names
    if names.use(cl_ord_id) is None:
        return RejectReason.DUPLICATE_CL_ORD_ID, cl_ord_id, ""
    order = names.meaning(orig_cl_ord_id)
    if isinstance(order, Order):
        return order if order.level is not None else (RejectReason.TOO_LATE, order.ord_status, "")
    if order == NAMES_NO_ORDER:
        return RejectReason.UNKNOWN_ORDER, orig_cl_ord_id, ""
    return RejectReason.TOO_LATE, order, ""


def change_refused(
    state: ExchangeState, command: Command, response_to: CancelRejectedResponseTo, refusal: Refusal
) -> Event:
    """CancelRejected with the known state of the order that the request refers to."""
    _, session_name, _, _, orig_cl_ord_id, *_ = command
    session = state.sessions.get(session_name)
    order = None if session is None else session.names.meaning(orig_cl_ord_id)
    return reports.cancel_rejected(command, order or _NO_ORDER, response_to, refusal)


def report_executions(
    state: ExchangeState, executions: list[Executed], listing: Listing, events: list[Event]
) -> None:
    """Record and report the trades of a plain order on both sides. A filled resting order leaves
    its session's open orders; the caller closes the incoming order."""
    # Executed types its orders as BookOrder; here they are all Orders.
    trades: list[tuple[Order, Order, int, int, int, int, int]] = executions  # type: ignore[assignment]
    report = reports.order_executed
    volume = value = 0
    for (
        resting,
        incoming,
        quantity,
        price,
        match_number,
        resting_leaves_qty,
        incoming_leaves_qty,
    ) in trades:
        volume += quantity
        value += quantity * price
        resting.record_execution(quantity, price, resting_leaves_qty)
        incoming.record_execution(quantity, price, incoming_leaves_qty)
        executed = report(resting, resting_leaves_qty, quantity, price, match_number, _ADDED)
        if isinstance(resting, SpecialOrder):
            executed = reports.with_lasting_terms(executed, resting, state.rules)
        events.append(executed)
        events.append(
            report(incoming, incoming_leaves_qty, quantity, price, match_number, _REMOVED)
        )
        if resting_leaves_qty == 0:
            state.sessions[resting.owner].close(resting)
    last_price = trades[-1][3]
    listing.day.record(trades[0][3], last_price, volume, value, len(trades))
    if last_price != listing.last_price:
        listing.record_last_price(last_price)


def mismatch(*fields: tuple[str, int | str, int | str]) -> Refusal | None:
    """Reject a request whose fields differ from those of the order it refers to. Each field is
    (name, request value, order value). The first difference is reported."""
    for name, said, actual in fields:
        if said != actual:
            return RejectReason.ORDER_MISMATCH, f"{name} {said}", f"{name} {actual}"
    return None
