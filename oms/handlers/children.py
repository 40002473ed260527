"""The reports of venues about children: their fills and their ends.

A report is judged at once, so the order of a venue's reports holds. It is booked when its
instrument is not busy. Time alone never ends a child.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from matching.types import BUY, is_within
from oms.accounts.fee_rates import Rate
from oms.commands import Command
from oms.events import Event, EventKind, Liquidity
from oms.events.routing import OF_THE_ROUTER
from oms.handlers.routing import drop_used_price, reporting_venue
from oms.price import format_price
from oms.state.exchange_state import ExchangeState
from oms.state.order_state import Order
from oms.state.routing import Child, Venue
from oms.state.trading_state import price_band
from oms.state.work import Cursor, JobKind
from oms.trading import reports
from oms.trading.routing import fee_of
from oms.trading.special_trading import SpecialTrading
from oms.trading.work import Piece, queue_job, spend, step_of

_BOOKING_UNITS: Final = 40


def fill_child(state: ExchangeState, command: Command) -> list[Event]:
    _, session, name, child_id, exec_id, quantity, price = command
    venue = reporting_venue(state, session, name)
    if venue is None or (child_id, exec_id) in state.routing.old_fills:
        return []
    child = venue.children.get(child_id)
    if child is not None and exec_id in child.exec_ids:
        return []
    if child is None or child.has_ended:
        return _refused(venue, child_id, exec_id, quantity, price, "the child is not open")
    if problem := problem_of_fill(state, child, quantity, price):
        child.problem = problem
        return _refused(venue, child_id, exec_id, quantity, price, problem)
    add_fill(child, exec_id, quantity, price)
    return book_or_wait(state, child)


def end_child(state: ExchangeState, command: Command) -> list[Event]:
    _, session, name, child_id, cum_qty, cum_value = command
    venue = reporting_venue(state, session, name)
    child = None if venue is None else venue.children.get(child_id)
    if venue is None or child is None or child.has_ended:
        return []
    problem, missing = "", cum_qty - child.filled_qty
    if not child.filled_qty <= cum_qty <= child.quantity:
        problem = f"it ended with {cum_qty} shares, after fills of {child.filled_qty}"
        problem += f" of {child.quantity}"
    elif missing and cum_value:
        price, rest = divmod(cum_value - child.filled_value, missing)
        problem = f"the price of {missing} shares is not known" if rest else ""
        if not (problem := problem or problem_of_fill(state, child, missing, price)):
            add_fill(child, "status", missing, price)
    if problem:
        child.problem = problem
        return _refused(venue, child_id, "", cum_qty, 0, problem)
    child.final_qty = cum_qty
    return book_or_wait(state, child)


def problem_of_fill(state: ExchangeState, child: Child, quantity: int, price: int) -> str:
    """Why a fill cannot be one of this child, or "". A price that is better than the limit by more
    than the instrument's band is taken for an error, because it would create money."""
    left = child.quantity - child.filled_qty
    if not 0 < quantity <= left:
        return f"it has {quantity} shares, and {left} are open"
    low, high = price_band(child.price, state.listings[child.symbol].instrument.price_band_bps)
    if is_within(price, child.side, child.price) and low <= price <= high:
        return ""
    low, high = (low, child.price) if child.side == BUY else (child.price, high)
    return f"its price is not between {format_price(low)} and {format_price(high)}"


def add_fill(child: Child, exec_id: str, quantity: int, price: int) -> None:
    child.filled_qty += quantity
    child.filled_value += quantity * price
    child.exec_ids.append(exec_id)
    child.unbooked.append((exec_id, quantity, price))


def _refused(venue: Venue, child_id: int, *report: int | str) -> list[Event]:
    venue.refused += 1
    return [(int(EventKind.VENUE_REPORT_REFUSED), OF_THE_ROUTER, child_id, venue.name, *report)]


def book_or_wait(state: ExchangeState, child: Child) -> list[Event]:
    """Book a child's fills and its end, now or when its instrument is free."""
    if not state.listings[child.symbol].is_busy:
        return _book(state, child)
    state.routing.due[child.child_id] = None
    queue_job(state, JobKind.BOOK_REPORTS, "", ())
    return []


@step_of(JobKind.BOOK_REPORTS)
def _book_some(state: ExchangeState, subject: str, cursor: Cursor, room: int) -> Piece:
    routing = state.routing
    events: list[Event] = []
    due = [routing.children[child_id] for child_id in routing.due]
    free = (child for child in due if not state.listings[child.symbol].is_busy)
    for child in islice(free, room // _BOOKING_UNITS + 1):
        spend(state, _BOOKING_UNITS)
        events += _book(state, child)
    return events, () if routing.due else None


def _book(state: ExchangeState, child: Child) -> list[Event]:
    routing, listing = state.routing, state.listings[child.symbol]
    routing.due.pop(child.child_id, None)
    order = listing.routed[child.order_id]
    trading = SpecialTrading(state, listing)
    trading.events += [_executed(order, child, *fill) for fill in child.unbooked]
    child.unbooked.clear()
    if order.leaves_qty:  # the list of a filled order follows once that is closed
        trading.follow(order)
    if child.has_ended:
        routing.remove(child)
        returned_qty = child.quantity - child.filled_qty
        head = int(EventKind.CHILD_ENDED), OF_THE_ROUTER, child.child_id, child.venue
        trading.events.append((*head, order.order_id, child.filled_qty, returned_qty))
        if returned_qty:
            routing.parents[child.order_id].missed.append((child.venue, child.price))
        drop_used_price(state, child)
        if order.position is not None:
            order.position.account.review_after_trade()  # a call may have waited for this
            order.position.check_exits()  # and so may an exit that is too large
        trading.continue_parent(order)
    elif routing.parents[child.order_id].awaited:
        trading.continue_parent(order)
    return trading.settle()


def _executed(order: Order, child: Child, exec_id: str, quantity: int, price: int) -> Event:
    """Book one fill in the order and its account. It is no trade of this exchange, so it has no
    match number, and sets no price."""
    position, fee = order.position, 0
    if position is not None:
        shares = quantity if order.side == BUY else -quantity
        position.note_transfer(shares, shares * price)  # the bust of another trade needs the row
    order.leaves_qty -= quantity
    order.record_execution(quantity, price, order.leaves_qty)
    if position is not None:
        position.account.pay_fee(fee := fee_of(Rate(*child.fee), quantity, price))
        if order.side != BUY and position.security.is_hard_to_borrow:
            position.use_locate(quantity)
    trade = quantity, price, 0, int(Liquidity.REMOVED)
    terms, *link = reports.terms_and_link(order) or ((),)
    more = terms, fee, child.venue, child.child_id, exec_id, *link
    return reports.order_event(EventKind.ORDER_EXECUTED_AWAY, order, *trade, *more)
