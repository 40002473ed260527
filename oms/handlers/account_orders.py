"""Commands for gateways that know an order only by its order_id, and a position not at all.

Such a gateway may be behind the log, and several of them serve one session. The state machine
therefore supplies everything that a request leaves out.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from replicated_exchange.matching.stop_orders import trail_distance
from replicated_exchange.matching.types import BUY, MARKET, SELL, WAITING, TimeInForce
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import (
    WHOLE_POSITION,
    CancelOrderById,
    ChangeOrder,
    CommandKind,
    FullClosePosition,
    FullEnterOrder,
    QueryAccountOrders,
)
from replicated_exchange.oms.events import (
    CancelReason,
    CancelRejectedResponseTo,
    Event,
    RejectReason,
)
from replicated_exchange.oms.events.stop_faults import StopFault
from replicated_exchange.oms.handlers.orders import enter_late_order, enter_order, refuse_order
from replicated_exchange.oms.handlers.replaces import refusal_of_replace, replace_open_order
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import Order, SpecialOrder, limit_of, terms_of
from replicated_exchange.oms.state.sessions import Session
from replicated_exchange.oms.state.work import ORDERS_PER_PAGE
from replicated_exchange.oms.terms import Instruction, Terms, change_terms, said_in
from replicated_exchange.oms.trading import reports
from replicated_exchange.oms.trading.account_checks import refusal_of_session
from replicated_exchange.oms.trading.cancels import cancel_open_order
from replicated_exchange.oms.trading.risk import Refusal
from replicated_exchange.oms.trading.routing import refusal_while_routed
from replicated_exchange.oms.trading.special_trading import SpecialTrading
from replicated_exchange.oms.trading.terms_checks import trail_too_wide
from replicated_exchange.oms.trading.turn_rules import only_reduces

_BY_PERCENT: Final = int(Instruction.TRAIL_PERCENT)
_NO_NAME: Final = "NONE"
"""OrigClOrdID in the refusal for an unknown order, as FIX has it."""


def cancel_order_by_id(state: ExchangeState, asked: CancelOrderById) -> list[Event]:
    order = _find(state, asked)
    if not isinstance(order, Order):
        return [refused(state, asked, order)]
    return cancel_open_order(state, order, int(CancelReason.USER), asked.cl_ord_id)


def change_order(state: ExchangeState, asked: ChangeOrder) -> list[Event]:
    order = _find(state, asked)
    result = _change(state, order, asked) if isinstance(order, Order) else order
    return result if isinstance(result, list) else [refused(state, asked, result)]


def _change(state: ExchangeState, order: Order, asked: ChangeOrder) -> list[Event] | Refusal:
    if asked.is_late:
        return RejectReason.EXCHANGE_WAS_AWAY, "", ""
    if refusal := refusal_while_routed(state, order):
        return refusal
    quantity = order.quantity if asked.quantity is None else asked.quantity
    price = limit_of(order) if asked.price is None else asked.price
    tif = order.time_in_force if asked.time_in_force is None else asked.time_in_force
    kind = None if tif == order.time_in_force else (order.side, order.order_type, tif)
    if kind is not None and not (tif in WAITING and order.time_in_force in WAITING):
        return RejectReason.INVALID_TIME_IN_FORCE, tif, order.time_in_force
    terms = _terms_after(state, order, asked)
    moves_stop = terms is not None and terms[:2] != terms_of(order)[:2]
    if moves_stop and isinstance(order, SpecialOrder) and order.is_triggered:
        return RejectReason.INVALID_STOP_PRICE, StopFault.TRIGGERED.value, ""
    if terms is not None and bool(terms.trail_amount) != bool(terms_of(order).trail_amount):
        # It would make another type of order.
        reason = f"{StopFault.TRAIL_AMOUNT} {terms.trail_amount}"
        return RejectReason.INVALID_STOP_PRICE, reason, ""
    if terms is not None and (terms.instructions ^ terms_of(order).instructions) & _BY_PERCENT:
        return RejectReason.INVALID_STOP_PRICE, f"{StopFault.OTHER_UNIT} {terms.trail_amount}", ""
    session = state.sessions[order.owner]
    mandate = session.mandate_for(order.account)
    if not session.takes_orders or mandate.statuses:
        reduces = kind is None and only_reduces(order, quantity, price, terms)
        more = quantity - order.quantity
        if refusal := refusal_of_session(
            state, session, mandate, order.symbol, order.side, more, reduces
        ):
            return refusal
    name, key = (asked.cl_ord_id, 0) if asked.renames else (order.cl_ord_id, order.number_key)
    if 0 < quantity <= order.cum_qty:
        trading = SpecialTrading(state, state.listings[order.symbol])
        return trading.replace_by_what_is_executed(order, name, asked.memo, key)
    if (quantity, price, terms, kind) == (order.quantity, limit_of(order), None, None):
        before = order.cl_ord_id
        session.names.rename(order, name, key)
        replaced = reports.order_replaced(order, order.leaves_qty, before, price)
        return [reports.with_end(replaced, order, asked.memo)]
    refusal = _refusal_of_wider_trail(state, order, terms, asked)
    refusal = refusal or refusal_of_replace(state, order, quantity, price, terms, kind)
    if refusal is None and terms is not None and moves_stop:
        refusal = _refusal_of_trail(state, order, terms, asked)
    return refusal or replace_open_order(
        state, order, name, quantity, price, terms, asked.memo, key, kind
    )


def _refusal_of_wider_trail(
    state: ExchangeState, order: Order, terms: Terms | None, asked: ChangeOrder
) -> Refusal | None:
    """A new trail amount must leave a sale a stop price above 0 (see `_terms_after`)."""
    if terms is None or order.side == BUY or not state.rules.trails_leave_a_stop_price:
        return None
    now = terms_of(order)
    is_derived = not (now.instructions & _BY_PERCENT or "stop_price" in said_in(asked.terms))
    if now.trail_amount and is_derived and terms.stop_price <= 0:
        return trail_too_wide(now.stop_price + now.trail_amount)
    return None


def _refusal_of_trail(
    state: ExchangeState, order: Order, terms: Terms, asked: ChangeOrder
) -> Refusal | None:
    """A new trail amount must not trigger the order at a stop price that nobody has named."""
    last, stop = state.listings[order.symbol].last_price, terms.stop_price
    if isinstance(order, SpecialOrder) and order.trails_by_percent:
        distance = trail_distance(order.best_trade, terms.trail_amount, by_percent=True)
        stop = order.best_trade + (distance if order.side == BUY else -distance)
    is_reached = last > 0 and (last >= stop if order.side == BUY else last <= stop)
    if is_reached and "stop_price" not in said_in(asked.terms):
        return RejectReason.INVALID_STOP_PRICE, f"{StopFault.REACHED} {stop}", last
    return None


def _terms_after(state: ExchangeState, order: Order, asked: ChangeOrder) -> Terms | None:
    """The terms of an order after a change; None if they stay as they are now."""
    now, said = terms_of(order), said_in(asked.terms)
    terms = change_terms(now, asked.terms)
    if asked.time_in_force not in (None, TimeInForce.GTD) and "expire_time_ns" not in said:
        terms = terms._replace(expire_time_ns=0)
    if terms == now:
        return None
    if now.instructions & _BY_PERCENT:
        return terms._replace(stop_price=said.get("stop_price", 0))  # see `start_trailing`
    if now.trail_amount and "stop_price" not in said:
        # The new distance counts from the best trade so far. That trade may lie between two ticks.
        sign, tick_size = 1 if order.side == BUY else -1, state.listings[order.symbol].tick_size
        away = sign * now.stop_price + terms.trail_amount - now.trail_amount
        terms = terms._replace(stop_price=sign * -(-away // tick_size) * tick_size)
    return terms


def _find(state: ExchangeState, asked: CancelOrderById | ChangeOrder) -> Order | Refusal:
    """Find the open order that a request refers to, and use up the request's name."""
    session = state.session_that_asks(asked.session, asked.msg_seq_num)
    if session is None:
        return RejectReason.UNKNOWN_SESSION, asked.session, ""
    if session.names.use(asked.cl_ord_id) is None:
        return RejectReason.DUPLICATE_CL_ORD_ID, asked.cl_ord_id, ""
    order = _known(session, asked.order_id)
    if order is None:
        return RejectReason.UNKNOWN_ORDER, asked.order_id, ""
    return order if order.level is not None else (RejectReason.TOO_LATE, order.ord_status, "")


def _known(session: Session | None, order_id: int) -> Order | None:
    return session.known_order(order_id) if session is not None and 0 < order_id < 2**63 else None


def refused(state: ExchangeState, asked: CancelOrderById | ChangeOrder, refusal: Refusal) -> Event:
    """CancelRejected. That of a change has the memo, even an empty one."""
    order = _known(state.sessions.get(asked.session), asked.order_id)
    names = asked.session, asked.cl_ord_id, _NO_NAME if order is None else order.cl_ord_id
    if isinstance(asked, ChangeOrder):
        answer = reports.cancel_rejected(*names, order, CancelRejectedResponseTo.REPLACE, refusal)
        return wire.whole(answer._replace(memo=asked.memo))
    answer = reports.cancel_rejected(*names, order, CancelRejectedResponseTo.CANCEL, refusal)
    return wire.trimmed(answer)


def closing_order(asked: FullClosePosition, side: int, quantity: int) -> FullEnterOrder:
    """The market order that a ClosePosition stands for."""
    return FullEnterOrder(
        CommandKind.ENTER_ORDER,
        asked.session,
        asked.msg_seq_num,
        account="",
        cl_ord_id=asked.cl_ord_id,
        symbol=asked.symbol,
        side=side,
        order_type=MARKET,
        time_in_force=asked.time_in_force,
        quantity=quantity,
        price=0,
        memo=asked.memo,
    )


def close_position(state: ExchangeState, asked: FullClosePosition) -> list[Event]:
    session, listing = state.sessions.get(asked.session), state.listings.get(asked.symbol)
    position = None
    if session is not None and session.guard is not None:
        position = session.guard.account.positions.get(asked.symbol)
    held = 0 if position is None else position.quantity
    side = asked.side or (BUY if held < 0 else SELL)
    quantity = asked.quantity
    if not quantity and listing is not None and 0 < asked.percent <= WHOLE_POSITION:
        quantity = min(abs(held), 2**63 - 1) * asked.percent // WHOLE_POSITION
        if asked.percent < WHOLE_POSITION:
            quantity -= quantity % listing.lot_size
    order = closing_order(asked, side, quantity)
    if asked.is_late:
        return enter_late_order(state, order)
    if session is None or listing is None:
        return enter_order(state, order)  # which rejects it
    where = f"{session.account.account} in {asked.symbol}"
    if position is None or not held or (side == BUY) is not (held < 0):
        return refuse_order(state, order, (RejectReason.NO_POSITION, where, ""))
    closing = position.open_buy if side == BUY else position.open_sell
    if quantity + closing > abs(held):
        facts = f"{where}: {abs(held):,} held, {closing:,} in open orders, {quantity:,} more"
        available = f"{max(abs(held) - closing, 0):,}"
        return refuse_order(state, order, (RejectReason.CLOSES_TOO_MUCH, facts, available))
    return enter_order(state, order)


def query_account_orders(state: ExchangeState, asked: QueryAccountOrders) -> list[Event]:
    session = state.session_that_asks(asked.session, asked.msg_seq_num)
    if session is None:
        return []
    theirs, orders = state.sessions.get(asked.of_session), []
    account = session.account.account
    if theirs is not None and theirs.mandate_for(account).account.account == account:
        if asked.order_ids:
            found = (_open(theirs, each) for each in asked.order_ids[:ORDERS_PER_PAGE])
            orders = [order for order in found if order is not None and order.account == account]
        else:
            after = min(max(asked.after_order_id, 0), state.last_order_reference_number)
            orders = list(islice(theirs.open_orders_after(after, "", account), ORDERS_PER_PAGE))
    if not orders:
        return [
            reports.no_order_listed(asked.session, asked.request_id, account="", symbol="", side=0)
        ]
    return [
        reports.order_listed_to(
            asked.session, order, asked.request_id, total=len(orders), remaining=remaining
        )
        for order, remaining in zip(orders, reversed(range(len(orders))), strict=True)
    ]


def _open(session: Session, order_id: int) -> Order | None:
    return session.open_orders.get(order_id) if 0 < order_id < 2**63 else None
