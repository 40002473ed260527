"""The open orders of an instrument follow a dividend, or its correction, in pieces.

The stages are queued in the command of the dividend, so they precede any opening. They wait for the
sweep of the accounts, at whose end a dividend starts a mass cancel for the orders that are not
spared. A correction cancels nothing, because no position may lose its stop by an operator's slip.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from replicated_exchange.matching.stop_orders import WHOLE_TRAIL
from replicated_exchange.matching.types import BUY, is_within, opposite_side
from replicated_exchange.oms.events import AdjustmentCause, CancelReason, Event
from replicated_exchange.oms.state.ex_dividend import ExDividend, prices_to_move
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import (
    LinkedOrder,
    Order,
    SpecialOrder,
    in_midpoint_book,
)
from replicated_exchange.oms.state.trading_state import Listing
from replicated_exchange.oms.state.work import JobKind
from replicated_exchange.oms.trading import reports
from replicated_exchange.oms.trading.cancels import cancel_for_everybody
from replicated_exchange.oms.trading.market_change_stages import (
    StageKind,
    StageRun,
    Stages,
    for_each_order,
    stage,
    stage_of,
    submit_for,
)
from replicated_exchange.oms.trading.special_trading import SpecialTrading
from replicated_exchange.oms.trading.turn_rules import start_trailing

ORDER_UNITS: Final = 20


def adjust_orders(
    state: ExchangeState, listing: Listing, number: int, change: ExDividend
) -> list[Event]:
    """Start to adjust the orders for the dividend with this number (0: it is not kept)."""
    if not state.rules.dividends_adjust_orders:
        return []
    if (dividend := state.dividends.kept.get(number)) is not None:
        dividend.known_through = change.known_through
    if not listing.order_count:
        return []
    adjust = stage(
        StageKind.ADJUST_ORDERS, 0, 0, state.last_order_reference_number, *change.values()
    )
    return submit_for(state, listing, (adjust, stage(StageKind.NOTE_ADJUSTED)))


def cancel_other_orders(state: ExchangeState, symbol: str, change: ExDividend) -> list[Event]:
    """Start to cancel the orders that do not follow the dividend."""
    spared = change.values() if state.rules.dividends_adjust_orders else ()
    return cancel_for_everybody(state, CancelReason.CORPORATE_ACTION, symbol, adjustment=spared)


def is_adjusting(state: ExchangeState, symbol: str) -> bool:
    stages = state.work.waiting.get((JobKind.CHANGE_INSTRUMENT, symbol), ())
    return any(each[0] == StageKind.NOTE_ADJUSTED for each in stages)


def _unadjusted(listing: Listing, through: int, *change: int) -> Iterable[Order]:
    """An adjusted order leaves these with its new number. Each queue is read from its front, so the
    orders keep their sequence."""
    return (each for each in listing.open_orders() if each.order_reference_number <= through)


def _priced_at(state: ExchangeState, order: Order) -> int:
    """The reference number that an order had when its prices were set."""
    if isinstance(order, LinkedOrder):
        return state.dividends.priced.get(order.order_id, order.order_id)
    number = order.order_reference_number
    return state.dividends.moved.get(order.symbol, {}).get(number, number)


def renumber(state: ExchangeState, order: Order) -> None:
    """Give an order a new reference number, which no correction takes for a replace."""
    old, order.order_reference_number = order.order_reference_number, state.take_order_number()
    if not isinstance(order, LinkedOrder):
        moved = state.dividends.moved.setdefault(order.symbol, {})
        moved[order.order_reference_number] = moved.pop(old, old)


@for_each_order(StageKind.ADJUST_ORDERS, _unadjusted, ORDER_UNITS)
def _adjust(turn: StageRun, trading: SpecialTrading, order: Order) -> None:
    change = ExDividend(*turn.current[4:])
    is_known = _priced_at(turn.state, order) <= change.known_through
    if is_known and change.spares(order) and any(prices_to_move(order)):
        change_in_place(trading, order, partial(_reprice, trading, order, change.fall))
    elif in_midpoint_book(order) and (change.spares(order) or not is_known):
        # That book has one queue for all prices, so the others move along with the repriced ones.
        change_in_place(trading, order, partial(renumber, turn.state, order))


def change_in_place(trading: SpecialTrading, order: Order, change: Callable[[], None]) -> None:
    """Call `change` while the order is in no container that depends on its values."""
    listing = trading.listing
    if isinstance(order, SpecialOrder) and order.level is listing.stops:
        listing.stops.remove(order)
        change()
        listing.stops.add(order)
    elif any(order.level is each for each in (listing.exits, listing.triggered, listing.for_close)):
        change()
    elif in_midpoint_book(order):
        listing.take_out(order)
        change()
        listing.rest_at_midpoint(order)
    else:
        _move(trading, order, change)


def _move(trading: SpecialTrading, order: Order, change: Callable[[], None]) -> None:
    """Reprice a resting or collected order. One that would meet an order of the other side
    waits for the opening."""
    listing, number = trading.listing, order.order_reference_number
    was_collected, was_displayed = order in listing.collected, order in listing.book
    listing.take_out(order)
    listing.forget(order)
    change()
    if isinstance(order, SpecialOrder):
        order.shown_qty = 0
        listing.remember(order)
    best = listing.books.best_price(opposite_side(order.side))
    meets = best is not None and is_within(best, order.side, order.price)
    if was_collected or (meets and not order.has_minimum_qty):
        listing.collected.add(order)
        listing.decide_whether_it_is_plain()
        if was_displayed:
            trading.events.append(reports.book_deleted(listing.stock_locate, number))
    else:
        trading.rest(order, number if was_displayed else None)


def _reprice(trading: SpecialTrading, order: Order, fall: int) -> None:
    """Give an order its new prices, number and hold, and report that. A limit of one tick is no
    limit to a sale, and stays. The hold needs no check, because a correction only returns to prices
    that have passed; an account that has used the money meanwhile gets a call."""
    listing, (limit, stop_price) = trading.listing, prices_to_move(order)
    if limit and (order.side == BUY or limit > listing.tick_size):
        order.price = max(limit - fall, listing.tick_size)
    if isinstance(order, SpecialOrder):
        order.limit = order.price
        if stop_price:
            move_stop(order, listing, stop_price - fall)
    renumber(trading.state, order)
    held_price = order.price if order.side == BUY else max(order.price, order.held_price)
    order.hold(order.leaves_qty, held_price)
    if fall < 0 and order.position is not None:
        order.position.account.review()
    trading.report_adjustment(order, AdjustmentCause.DIVIDEND)


def move_stop(order: SpecialOrder, listing: Listing, stop_price: int) -> None:
    """Set the stop price. A trail in percent gets the best trade that gives this price."""
    if order.trails_by_percent:
        part = WHOLE_TRAIL + (order.trail_amount if order.side == BUY else -order.trail_amount)
        order.best_price = -(-stop_price * WHOLE_TRAIL // part)
        order.stop_price = 0
        start_trailing(order, listing)
    else:
        order.stop_price = stop_price
        if order.terms.stop_price:
            order.terms = order.current_terms()


@stage_of(StageKind.NOTE_ADJUSTED)
def _end_adjusting(turn: StageRun) -> Stages:
    turn.listing.books.invalidate_search()
    return ()
