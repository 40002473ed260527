"""What clients ask of orders: enter, cancel one, cancel many. (replace_commands.py has replaces.)

Each function with (state, command) carries out one command of oms.commands and returns the events
in the order of docs/state-machine.md; the others without an underscore are the steps that numbered
orders have in common with them. A name (ClOrdID) is used up by whatever it is first said in,
also when that is refused, so that a name means one thing, and has one outcome, for the whole day.
"""

from __future__ import annotations

from typing import Final

from matching.types import Executed, OrderType, Side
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

# Plain integers: events carry them, and looking a member up costs more than what it is for.
_MARKET: Final = int(OrderType.MARKET)
_BUY: Final = int(Side.BUY)
_SELL: Final = int(Side.SELL)
_USER: Final = int(CancelReason.USER)
_MASS_CANCEL: Final = int(CancelReason.MASS_CANCEL)
_ADDED: Final = int(Liquidity.ADDED)
_REMOVED: Final = int(Liquidity.REMOVED)
_NO_ORDER: Final = int(OrdStatus.REJECTED)
_RULES_3: Final = 3

_PLAIN_FIELDS: Final = len(EnterOrder._fields)
_CANCEL_FIELDS: Final = len(CancelOrder._fields)
"""So many fields have the commands to enter and to replace an order; the terms would follow."""


def enter_order(state: ExchangeState, command: Command) -> list[Event]:
    """Carry out EnterOrder: OrderAccepted and what follows from it, or OrderRejected."""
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
    if msg_seq_num > session.last_msg_seq_num:  # noqa: PLR1730  a call of max is three times that
        session.last_msg_seq_num = msg_seq_num
    # First of all: a client must not read the refusal of a copy as that of its live order.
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
    """Run all checks of a new order that is not a plain one, or does not look like it."""
    account, guard, now_ns = session.account, session.guard, state.last_time_ns
    refusal = first_refusal(CHECKS, order, listing, account)
    if refusal is None and state.rules != _RULES_3:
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
    """Refuse a post-only order that would trade at once, hidden orders included."""
    if not terms_of(order).instructions & Instruction.POST_ONLY:
        return None
    if not listing.books.would_take(order, order.price, listing.free_range_at(now_ns)):
        return None
    return RejectReason.POST_ONLY_WOULD_TRADE, order.price, ""


def duplicate_refused(
    state: ExchangeState, session: Session, command: Command, cl_ord_id: str
) -> Event:
    """OrderRejected for an EnterOrder whose name is used up, with the state of the order that has
    it while the session remembers that."""
    refusal = RejectReason.DUPLICATE_CL_ORD_ID, cl_ord_id, ""
    original = session.names.meaning(cl_ord_id)
    if isinstance(original, Order):
        rejected = reports.duplicate_rejected(original, refusal)
        return reports.with_lasting_terms(rejected, original, state.rules)
    return entry_refused(state, command, refusal)


def entry_refused(state: ExchangeState, command: Command, refusal: Refusal) -> Event:
    """OrderRejected for an EnterOrder, with the terms that it says at its end."""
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
    """Accept a plain order that has passed all checks, trade it, and let it rest or end. The first
    event is OrderAccepted, with `memo` at its end unless that is None."""
    if not listing.is_plain:
        return SpecialTrading(state, listing).accept(order, memo)
    events = [reports.order_accepted(order, memo)]
    position = order.position
    if position is not None:
        position.account.count_order()
    order_type = order.order_type
    collar_price = None
    if order_type == _MARKET:
        collar_price = listing.band_high if order.side == _BUY else listing.band_low
    executions = listing.book.enter(order, order_type, order.time_in_force, collar_price)
    if executions:
        report_executions(state, executions, listing, events)
    if order.level is not None:  # it rests: asking the property costs five times as much
        session.open_orders[order.order_id] = order
        if position is not None:
            quantity = order.held_qty = order.leaves_qty
            position.hold(order.side == _BUY, quantity, quantity * order.held_price)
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
    """Carry out CancelOrder: OrderCanceled and BookDeleted, or CancelRejected."""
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
    """Carry out CancelOrders: OrdersCanceled, and unless it was refused OrderCanceled and
    BookDeleted for each order in the order of entry. Of more than a few orders only the first ones:
    oms.trading.cancels."""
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
    if state.rules == _RULES_3:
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
    """Refuse to choose orders by a symbol that is not listed ("": all), or by a side that is
    neither 0 (all), BUY nor SELL."""
    if symbol != "" and symbol not in state.listings:
        # Whoever misspells it must not believe that the orders are out.
        return RejectReason.UNKNOWN_SYMBOL, symbol, ""
    if side not in (0, _BUY, _SELL):
        return RejectReason.INVALID_SIDE, side, ""
    return None


def find_order_to_change(
    state: ExchangeState,
    session_name: str,
    msg_seq_num: int,
    cl_ord_id: str,
    orig_cl_ord_id: str,
) -> Order | Refusal:
    """Find the live order that a cancel or replace names, and use up the name of the request.

    Only the current name of an order finds it. One that an accepted replace has superseded does
    not: who says it has not seen the replace yet and decides on what is no longer so.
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
    """CancelRejected with what is known of the order that the request names."""
    _, session_name, _, _, orig_cl_ord_id, *_ = command
    session = state.sessions.get(session_name)
    order = None if session is None else session.names.meaning(orig_cl_ord_id)
    return reports.cancel_rejected(command, order or _NO_ORDER, response_to, refusal)


def report_executions(
    state: ExchangeState, executions: list[Executed], listing: Listing, events: list[Event]
) -> None:
    """Count the trades of a plain order on both sides and report them; one that is filled by
    resting leaves its session's open orders, the incoming one is for the caller to close."""
    # The book's own type of trade knows its orders only as BookOrder; ours are all Orders.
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
    """Refuse a request that describes another order than the one it names. Each field is (name,
    what the request says, what the order says); the first that differs is reported."""
    for name, said, actual in fields:
        if said != actual:
            return RejectReason.ORDER_MISMATCH, f"{name} {said}", f"{name} {actual}"
    return None
