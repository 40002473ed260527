"""The protection of other venues' prices: which prices count, how far an order may trade in its
turn, and which resting orders must leave the book first.

SpecialTrading calls these functions. See docs/rules/order-protection.md.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from typing import Final, TypeAlias

from replicated_exchange.matching.types import (
    BUY,
    SELL,
    TimeInForce,
    is_better,
    is_within,
    opposite_side,
)
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import Order, terms_of
from replicated_exchange.oms.state.routing import NO_QUOTE
from replicated_exchange.oms.state.trading_state import TRADING, Listing
from replicated_exchange.oms.state.work import JobKind
from replicated_exchange.oms.state.work_progress import BestPrices, Progress
from replicated_exchange.oms.terms import Instruction
from replicated_exchange.oms.trading.fair_access_commitments import stands_still
from replicated_exchange.oms.trading.routing import NO_ODD_LOTS
from replicated_exchange.oms.trading.turn_rules import price_of_peg
from replicated_exchange.oms.trading.work import start_job

_SWEEP: Final = int(Instruction.INTERMARKET_SWEEP)
_ALL_OR_NONE: Final = int(Instruction.ALL_OR_NONE)

Missed: TypeAlias = Collection[tuple[str, int]]
"""Parent.missed: the (venue, price) at which the children of an order have failed."""


def round_lot(state: ExchangeState, listing: Listing) -> int:
    """The fewest shares that are protected. Routable orders could not take less than a lot."""
    lots = state.routing.round_lots
    return max(lots.get(listing.symbol) or lots.get("", 1), listing.lot_size)


def _best_offer(state: ExchangeState, listing: Listing, side: int, missed: Missed = ()) -> int:
    """The best price at which a live venue offers a round lot to an order of this side, or 0."""
    routing, least, best = state.routing, round_lot(state, listing), 0
    any_price = state.rules.protects_each_trade  # the band may be what is out of date
    for venue in routing.venues.values():
        if (venue.name, NO_ODD_LOTS) in missed:
            continue
        for price, shares in venue.quotes.get(listing.symbol, NO_QUOTE).levels(side):
            if best and is_within(best, side, price):
                break
            counts = any_price or listing.band_low <= price <= listing.band_high
            if counts and shares >= least and (venue.name, price) not in missed:
                best = price if routing.is_usable(venue, state.last_time_ns) else best
                break
    return best


def quoted_prices(state: ExchangeState, listing: Listing) -> tuple[int, int]:
    """The best bid and offer of a round lot at live venues, also without protection; 0: none."""
    return _best_offer(state, listing, SELL), _best_offer(state, listing, BUY)


def protected_price(state: ExchangeState, listing: Listing, side: int, missed: Missed = ()) -> int:
    """The worst price at which an order of this side may trade here; 0: any. While the venues'
    prices cross each other, no price could respect them all."""
    if not (listing.away_bid or listing.away_ask):
        return 0
    bid, ask = _best_offer(state, listing, SELL), _best_offer(state, listing, BUY)
    highest, lowest = bid, ask
    if not state.rules.protects_each_trade:
        highest = max(bid, listing.book.best_bid or 0)
        lowest = min(filter(None, (ask, listing.book.best_ask)), default=0)
    if 0 < lowest < highest:
        return 0
    return _best_offer(state, listing, side, missed) if missed else ask if side == BUY else bid


def protected_limit(state: ExchangeState, listing: Listing, order: Order, limit: int) -> int:
    """The limit up to which an order may trade here without passing a better price of a venue."""
    if terms_of(order).instructions & _SWEEP:
        return limit
    parent = state.routing.parents.get(order.order_id)
    price = protected_price(state, listing, order.side, parent.missed if parent else ())
    return price if price and is_within(price, order.side, limit) else limit


def applies(state: ExchangeState, listing: Listing) -> bool:
    """Whether the prices of venues may concern resting orders."""
    return bool(listing.away_bid or listing.away_ask) and state.rules.protects_each_trade


def trades_at_once(order: Order) -> bool:
    """Whether an order counts its shares before it trades. New prices cannot end its turn early."""
    terms, is_fok = terms_of(order), order.time_in_force == TimeInForce.FOK
    return is_fok or bool(terms.min_qty or terms.instructions & _ALL_OR_NONE)


def is_protected_against(state: ExchangeState, listing: Listing, price: int) -> bool:
    """Whether a trade at this price would pass a protected bid or offer."""
    bid, ask = protected_price(state, listing, SELL), protected_price(state, listing, BUY)
    return price < bid or 0 < ask < price


# --- resting orders -------------------------------------------------------------------------------


def passed_order(state: ExchangeState, listing: Listing, side: int) -> Order | None:
    """The first undisplayed order of a side whose price a protected price has passed."""
    books = listing.books
    for pool in (books.hidden, books.minimum_quantity):
        best, away = pool.best_price(side), listing.away_ask if side == BUY else listing.away_bid
        if best and away and is_better(best, away, side):  # `away` is at least as tight
            price = protected_price(state, listing, side)
            if price and is_better(best, price, side):
                return next(pool.queue(side))
    return None


def passed_orders(state: ExchangeState, listing: Listing, side: int, limit: int) -> Iterator[Order]:
    """The resting orders that must leave before an order of this side trades up to `limit`. The
    caller removes each before it asks for the next."""
    other, odd_at = opposite_side(side), 0
    while (best := listing.book.best_bid if other == BUY else listing.book.best_ask) is not None:
        price = protected_price(state, listing, other) if is_within(best, side, limit) else 0
        if not (price and is_better(best, price, other)):
            break
        if price != odd_at and displays_a_round_lot(state, listing, other, price):
            break
        odd_at = price
        yield next(listing.book.orders(other))
    while (order := passed_order(state, listing, other)) is not None:
        yield order


def displays_a_round_lot(state: ExchangeState, listing: Listing, side: int, price: int) -> bool:
    """Whether this exchange's own quote crosses a protected price. O(round lot)."""
    missing = round_lot(state, listing)
    for order in listing.book.orders(side):
        if missing <= 0 or not is_better(order.price, price, side):
            break
        missing -= order.shown_qty or order.leaves_qty
    return missing <= 0


# --- pegged orders and the midpoint book ----------------------------------------------------------


def best_prices(state: ExchangeState, listing: Listing) -> BestPrices:
    """The best bid and offer that pegged orders follow: under protection those of all venues.

    A pegged order is not checked against the band, so a venue's price beyond it must not lead the
    order there. Crossed prices have no midpoint.
    """
    bid, ask = listing.book.best_bid, listing.book.best_ask
    if not applies(state, listing):
        return bid, ask
    away_bid, away_ask = _best_offer(state, listing, SELL), _best_offer(state, listing, BUY)
    if away_bid > listing.band_high or 0 < away_ask < listing.band_low:
        return None, None
    if away_bid >= listing.band_low:
        bid = max(bid or 0, away_bid)
    if 0 < away_ask <= listing.band_high:
        ask = min(ask or away_ask, away_ask)
    return (None, None) if bid and ask and bid > ask else (bid, ask)


def midpoint_of(state: ExchangeState, listing: Listing) -> int:
    """The price of the midpoint book, or 0 while that is closed. It passes neither a venue's price
    nor the restriction of short sales, under which it must be above the bid."""
    if listing.trading_state != TRADING or state.partitions.returned_ns:
        return 0
    bid, ask = best_prices(state, listing)
    if not (bid and ask and listing.book.best_bid and listing.book.best_ask):
        return 0
    price = max((bid + ask) // 2, bid + 1 if listing.short_sale_days else bid)
    if state.rules.midpoint_sets_no_price:
        is_open = 0 < 2 * (ask - bid) <= listing.band_high - listing.band_low
    else:
        is_open = ask - bid > 1
    return price if is_open and listing.band_low <= price <= listing.band_high else 0


def has_pair_at_midpoint(state: ExchangeState, listing: Listing) -> bool:
    """Whether two orders of the midpoint book can trade, unless a volatility range forbids it."""
    if not listing.midpoint or listing.is_busy or not (price := midpoint_of(state, listing)):
        return False
    return listing.midpoint.next_pair(price) is not None


def follow_venues(state: ExchangeState, listings: Iterable[Listing]) -> list[Event]:
    """Let the resting orders of instruments follow new prices of venues. In a busy instrument the
    command that is being continued, or else the next one, does that."""
    events: list[Event] = []
    for listing in listings if state.rules.protects_each_trade else ():
        if listing.trading_state == TRADING and not listing.is_busy and _is_behind(state, listing):
            cursor = Progress(state.last_time_ns).cursor()
            events += start_job(state, JobKind.SETTLE, listing.symbol, cursor)
    return events


def _is_behind(state: ExchangeState, listing: Listing) -> bool:
    if passed_order(state, listing, BUY) or passed_order(state, listing, SELL):
        return True
    if has_pair_at_midpoint(state, listing):
        return True
    if not listing.pegs or (best := best_prices(state, listing)) == listing.pegged_to:
        return False
    orders = iter(listing.pegs.may_move(0, *best))
    if listing.delayed and state.rules.still_pegs_are_not_behind:
        orders = (each for each in orders if not stands_still(state, listing, each))
    return any(each.price != price_of_peg(each, listing, *best) for each in orders)
