"""The bust or the correction of a fill at another venue. See docs/rules/routing.md.

A correction is a bust and a new fill under the same number. The number gives the fill its place
among the trades, so corporate actions, closes and settlement treat the new fill as one of that
time.
"""

from __future__ import annotations

from collections import Counter
from itertools import islice
from typing import Final

from replicated_exchange.matching.types import BUY, is_within
from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.fee_rates import Rate
from replicated_exchange.oms.accounts.ledger import Position
from replicated_exchange.oms.commands import ExecutedSide
from replicated_exchange.oms.events import (
    AccountBooked,
    Event,
    EventKind,
    ExecutionBusted,
    Liquidity,
    OrderExecutedAway,
)
from replicated_exchange.oms.events.order_fields import OrderFields
from replicated_exchange.oms.handlers.busts import event_start, reduce_exits
from replicated_exchange.oms.price import format_price
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import Order
from replicated_exchange.oms.state.routing import NO_END, Child
from replicated_exchange.oms.state.venue_fills import (
    Fill,
    FilledChild,
    as_forgotten,
    with_more_executed,
)
from replicated_exchange.oms.trading import reports
from replicated_exchange.oms.trading.account_descriptions import report_positions
from replicated_exchange.oms.trading.allocations import follow_busts
from replicated_exchange.oms.trading.bust_days import is_before_the_session
from replicated_exchange.oms.trading.bust_reversal import refusal_of_reversal, reverse_trade
from replicated_exchange.oms.trading.routing import fee_of
from replicated_exchange.oms.trading.work import spend

_FOLLOWED_TOGETHER: Final = 8
_LOOK_UNITS: Final = 5
_CORRECTION_UNITS: Final = 200


def problem_of_price(state: ExchangeState, child: Child | FilledChild, price: int) -> str:
    """Why a fill of this child cannot have this price, or "". A price that is better than the limit
    by more than the instrument's band is taken for an error, because it would create money."""
    low, high = state.listings[child.symbol].band_around(child.price)
    if is_within(price, child.side, child.price) and low <= price <= high:
        return ""
    low, high = (low, child.price) if child.side == BUY else (child.price, high)
    return f"its price is not between {format_price(low)} and {format_price(high)}"


def note_order(state: ExchangeState, order: Order) -> None:
    if state.venue_fills.children:
        state.venue_fills.note_order(reports.order_fields(order))


def follow_resting_orders(state: ExchangeState) -> None:
    """Bring the notes of a few orders up to date that have rested here after a fill elsewhere. The
    venues' signs of life do this in turns, so that it adds nothing to the cost of a trade."""
    fills = state.venue_fills
    for order_id in list(islice(fills.resting, _FOLLOWED_TOGETHER)):
        fills.note_order(_order_now(state, order_id)[1])
        spend(state, _LOOK_UNITS)


def _order_now(state: ExchangeState, order_id: int) -> tuple[Order | None, OrderFields]:
    noted = state.venue_fills.orders[order_id]
    order = state.sessions[noted.owner].known_order(order_id)
    if order is None:
        return None, as_forgotten(noted)
    return order, reports.order_fields(order)


def _side(order: OrderFields, fill: Fill, quantity: int, price: int) -> ExecutedSide:
    trade = {"last_qty": quantity, "last_price": price, "match_number": fill.number}
    known = order._asdict() | trade | {"event_seq": 0, "last_match_number": 0, "fee": fill.fee}
    return ExecutedSide._make(known[name] for name in ExecutedSide._fields)


def problem_of_correction(state: ExchangeState, fill: Fill, quantity: int, price: int) -> str:
    """Why a booked fill cannot get these shares and this price, or "". No shares mean a bust."""
    child = state.venue_fills.children[fill.child_id]
    _, order = _order_now(state, child.order_id)
    if fill.number <= state.trades.last_numbers[0]:
        return "it is final, because it was booked before the previous trading day"
    if not fill.quantity:
        return "it is busted already"
    if refusal_of_reversal(state, [_side(order, fill, fill.quantity, fill.price)]):
        return "its shares have become rights that are exercised, which cannot be reversed"
    if quantity < 0:
        return f"it cannot have {quantity} shares"
    if (more := quantity - fill.quantity) > 0:
        if child.is_linked:
            return f"order {order.order_id} belongs to a list, whose orders have used its rest"
        if order.leaves_qty:
            return f"order {order.order_id} is still open, and could exceed its quantity"
        room = min(child.quantity - child.filled_qty, order.quantity - order.cum_qty)
        if more > room:
            return f"its child and its order leave room for {fill.quantity + room} shares"
    return problem_of_price(state, child, price) if quantity else ""


def correct_fill(state: ExchangeState, fill: Fill, quantity: int, price: int) -> list[Event]:
    """Carry out a correction that has no problem. Its instrument and the ledger are free."""
    spend(state, _CORRECTION_UNITS)
    fills, ledger = state.venue_fills, state.ledger
    child = fills.children[fill.child_id]
    order, before = _order_now(state, child.order_id)
    old = _side(before, fill, fill.quantity, fill.price)
    is_of_today = fill.number > state.trades.last_numbers[1]
    fee, bookings, positions = 0, list[Event](), list[Position]()
    if ledger is not None:
        fee = fee_of(Rate(*child.fee), quantity, price)
        ledger.accounts[old.account].pay_fee(fee - old.fee)
        instead = quantity, quantity * price, fee
        bookings, positions = reverse_trade(state, ledger, old, is_of_today, instead)

    without = with_more_executed(before, -old.last_qty, old.last_price)
    after = with_more_executed(without, quantity, price)
    terms, link, *_ = *(reports.terms_and_link(order) if order else ()), (), ()
    days_before = int(is_before_the_session(state, fill.number))
    # Both events always have all their optional fields before the echo.
    voided = ExecutionBusted(
        *event_start(EventKind.EXECUTION_BUSTED, without),
        last_qty=old.last_qty,
        last_price=old.last_price,
        match_number=0,
        execution_seq=fill.execution_seq,
        days_before=days_before,
        terms=terms,
        fee=old.fee,
        link=link,
        venue=child.venue,
        child_id=child.child_id,
        fill_number=fill.number,
        is_corrected=quantity > 0,
        adjustments=_adjustments(bookings),
    )
    events = [wire.up_to(voided, "adjustments")]
    if quantity:
        corrected = OrderExecutedAway(
            *event_start(EventKind.ORDER_EXECUTED_AWAY, after),
            last_qty=quantity,
            last_price=price,
            match_number=0,
            liquidity=int(Liquidity.REMOVED),
            terms=terms,
            fee=fee,
            venue=child.venue,
            child_id=child.child_id,
            exec_id=fill.exec_ids[-1],
            link=link,
            fill_number=fill.number,
            is_correction=True,
            days_before=days_before,
        )
        events.append(wire.up_to(corrected, "days_before"))
        fill.execution_seq, fills.is_unnumbered = 0, True
    if order is not None and order.echo:
        events = [reports.with_field(event, "echo", order.echo) for event in events]
    fills.note_order(after)
    if order is not None:
        order.quantity, order.ord_status = after.quantity, after.ord_status
        order.cum_qty, order.cum_value = after.cum_qty, after.cum_value
    _change_fill(state, fill, quantity, price)
    fill.fee = fee

    events += bookings + report_positions(state, positions)
    events += follow_busts(state, [old, _side(before, fill, -quantity, price)])
    if (lost := old.last_qty - quantity) > 0:
        events += reduce_exits(state, [old._replace(last_qty=lost)])
    return events


def _change_fill(state: ExchangeState, fill: Fill, quantity: int, price: int) -> None:
    """Let the child follow. The venue's CumQty(14) changes by the same shares."""
    lost, end = fill.quantity - quantity, fill.cum_qty
    if (child := state.routing.children.get(fill.child_id)) is not None:
        child.quantity, child.filled_qty = child.quantity - lost, child.filled_qty - lost
        child.filled_value += quantity * price - fill.quantity * fill.price
        child.final_qty = NO_END  # the router asks the venue again
    for each in state.venue_fills.children[fill.child_id].fills:
        if each.cum_qty >= end > 0:
            each.cum_qty -= lost
    fill.quantity, fill.price = quantity, price


def _adjustments(bookings: list[Event]) -> tuple[tuple[str, str, int, int], ...]:
    amounts, shares = Counter[tuple[str, str]](), Counter[tuple[str, str]]()
    for event in bookings:
        if event[0] == EventKind.ACCOUNT_BOOKED:
            booked = wire.read(AccountBooked, event)
            amounts[booked.symbol, booked.note] += booked.amount
            shares[booked.symbol, booked.note] += booked.quantity
    return tuple(
        (*key, amounts[key], shares[key]) for key in amounts if amounts[key] or shares[key]
    )
