"""What an instrument does when the protected prices move away from it: the band follows them, they
trigger stop-losses, and displayed orders that may route go to them. See
docs/rules/order-protection.md.

Only ticks and the reports of venues start this, so orders cost nothing more, and the compiled core
needs no rule of its own. A trade at a new price centers the band on itself as always.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final

from replicated_exchange.matching.types import BUY, SELL, is_better
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import LinkedOrder, Order
from replicated_exchange.oms.state.trading_state import TRADING, Listing
from replicated_exchange.oms.trading import routing, routing_protection, stop_losses
from replicated_exchange.oms.trading.fair_access_commitments import awaited_by_change
from replicated_exchange.oms.trading.market_change_stages import (
    StageKind,
    StageRun,
    Stages,
    stage,
    stage_of,
    submit_for,
)
from replicated_exchange.oms.trading.work import spend

_EXAMINED_MAX: Final = 200
"""Of the displayed orders of one side that a protected price has reached."""
_ROUTED_TOGETHER: Final = 32
_ROUTE_UNITS: Final = 40
_STOPS_EXAMINED_MAX: Final = 2_000
_STOPS_PER_UNIT: Final = 4
_TRIGGERED_TOGETHER: Final = 500
_TRIGGER_UNITS: Final = 6
_TRIES_MAX: Final = 32
"""An order stays here after it has left the book so often in a row without a fill."""
_TRIES_KEPT: Final = 10_000

ROUTE_PASSED: Final = (stage(StageKind.ROUTE_PASSED), stage(StageKind.SETTLE, False))
TRIGGER_STOP_LOSSES: Final = (stage(StageKind.TRIGGER_BY_VENUES), stage(StageKind.SETTLE, False))


# --- the band -------------------------------------------------------------------------------------


def price_beyond(state: ExchangeState, listing: Listing, band: tuple[int, int]) -> int:
    """The protected offer if it is below a band, or the protected bid if it is above; otherwise 0.
    A displayed round lot here within the band contradicts such a price, as does another venue."""
    if not routing_protection.applies(state, listing):
        return 0
    for side, edge in zip((BUY, SELL), band, strict=True):
        price = routing_protection.protected_price(state, listing, side)
        if price and is_better(edge, price, side):
            before_edge = edge - 1 if side == BUY else edge + 1
            is_denied = routing_protection.displays_a_round_lot(state, listing, side, before_edge)
            return 0 if is_denied else price
    return 0


def _next_band(state: ExchangeState, listing: Listing) -> tuple[tuple[int, int], bool]:
    """The band after the next tick, and whether the venues have left the instrument's own one."""
    now = listing.band_low, listing.band_high
    own = now if listing.has_luld else listing.band_around(listing.band_reference)
    price = price_beyond(state, listing, own) if listing.trading_state == TRADING else 0
    if not price or listing.has_luld:
        return own, price > 0
    return listing.band_around(min(max(price, listing.band_low), listing.band_high)), True


def band_is_behind(state: ExchangeState, listing: Listing) -> bool:
    """Whether `follow_with_band` would change anything."""
    was_left = listing.symbol in state.routing.beyond_band
    return _next_band(state, listing) != ((listing.band_low, listing.band_high), was_left)


def follow_with_band(state: ExchangeState, listing: Listing) -> None:
    """Move the center of an ordinary band towards the venues, at most to its own edge, or back to
    the last price. Note since when they are beyond the band."""
    (listing.band_low, listing.band_high), is_left = _next_band(state, listing)
    if is_left:
        state.routing.beyond_band.setdefault(listing.symbol, state.last_time_ns)
    else:
        state.routing.beyond_band.pop(listing.symbol, None)


def must_pause(state: ExchangeState, listing: Listing, now_ns: int) -> bool:
    """Whether the venues have been beyond a limit-up-limit-down band as long as a limit state may
    last."""
    since_ns = state.routing.beyond_band.get(listing.symbol)
    if since_ns is None or now_ns - since_ns < state.protection.limit_state_ns:
        return False
    return listing.has_luld and _next_band(state, listing)[1]


# --- stop-losses ----------------------------------------------------------------------------------


def reached_stop_losses(state: ExchangeState, listing: Listing) -> Iterator[LinkedOrder]:
    """The sales whose stop price is at or above the protected offer, and the purchases whose stop
    price is at or below the protected bid. The next trade here would trigger them anyway, unless
    a displayed round lot here contradicts the venue."""
    is_trading = listing.trading_state == TRADING
    if not (is_trading and listing.stops and routing_protection.applies(state, listing)):
        return
    for other in (BUY, SELL):
        price = routing_protection.protected_price(state, listing, other)
        if not price:
            continue
        is_crossed = routing_protection.displays_a_round_lot(state, listing, other, price)
        reached = () if is_crossed else listing.stops.reached(other == SELL, price)
        for order in islice(reached, _STOPS_EXAMINED_MAX):
            if (
                isinstance(order, LinkedOrder)
                and order.is_waiting_stop_loss
                and not order.link.is_held
            ):
                yield order


@stage_of(StageKind.TRIGGER_BY_VENUES)
def _trigger_by_venues(turn: StageRun) -> Stages:
    listing = turn.listing
    turn.spend(min(len(listing.stops), 2 * _STOPS_EXAMINED_MAX) // _STOPS_PER_UNIT)
    for order in list(islice(reached_stop_losses(turn.state, listing), _TRIGGERED_TOGETHER)):
        turn.spend(_TRIGGER_UNITS)
        listing.stops.remove(order)
        listing.trigger(order)
    return ()


# --- displayed orders -----------------------------------------------------------------------------


def _reached(state: ExchangeState, listing: Listing) -> Iterator[tuple[Order, int]]:
    """The first displayed orders that a protected price locks or crosses, each with that price."""
    if listing.trading_state != TRADING or not routing_protection.applies(state, listing):
        return
    for side, best in ((BUY, listing.book.best_bid), (SELL, listing.book.best_ask)):
        price = routing_protection.protected_price(state, listing, side) if best else 0
        if not (best and price) or is_better(price, best, side):
            continue
        if best == price and not listing.special:
            continue  # only a stop-loss leaves for its own price
        for order in islice(listing.book.orders(side), _EXAMINED_MAX):
            if is_better(price, order.price, side):
                break
            yield order, price


def _may_leave(state: ExchangeState, listing: Listing, order: Order, price: int) -> bool:
    """Under fair access an order stays while its firm could not cancel it either."""
    if not routing.may_route(order) or listing.is_leaving(order):
        return False
    if order.price == price and not stop_losses.may_wait(order, state.rules):
        return False
    if _tries(state, order) >= _TRIES_MAX or awaited_by_change(state, order):
        return False
    return bool(routing.best_offers(state, listing, order, order.price))


def _tries(state: ExchangeState, order: Order) -> int:
    cum_qty, tries = state.routing.tries.get(order.order_id, (0, 0))
    return tries if cum_qty == order.cum_qty else 0


def has_passed_orders(state: ExchangeState, listing: Listing) -> bool:
    return any(_may_leave(state, listing, *each) for each in _reached(state, listing))


def route_passed(state: ExchangeState, listings: Iterable[Listing]) -> list[Event]:
    """Route the displayed orders that new prices have passed. The next tick does that in a busy
    instrument, and for the orders that are too many."""
    events: list[Event] = []
    for listing in listings:
        reached = [] if listing.is_busy else list(_reached(state, listing))
        if reached:
            spend(state, len(reached))
            if any(_may_leave(state, listing, *each) for each in reached):
                events += submit_for(state, listing, ROUTE_PASSED)
    return events


@stage_of(StageKind.ROUTE_PASSED)
def _route_passed(turn: StageRun) -> Stages:
    state, listing, trading = turn.state, turn.listing, turn.trading()
    reached, tries = list(_reached(state, listing)), state.routing.tries
    turn.spend(len(reached))
    leaving = (order for order, price in reached if _may_leave(state, listing, order, price))
    for order in islice(leaving, _ROUTED_TOGETHER):
        turn.spend(_ROUTE_UNITS)
        tries[order.order_id] = order.cum_qty, _tries(state, order) + 1
        tries.move_to_end(order.order_id)
        if len(tries) > _TRIES_KEPT:
            tries.popitem(last=False)
        trading.route_resting(order)
    return ()
