"""The protection of other venues' prices. See docs/reference/routing.md."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from matching.types import BUY, SELL
from oms.state.exchange_state import ExchangeState
from oms.state.order_state import Order, terms_of
from oms.state.routing import NO_QUOTE
from oms.state.trading_state import Listing
from oms.terms import Instruction

_SWEEP: Final = int(Instruction.INTERMARKET_SWEEP)


def protected_quotes(
    state: ExchangeState, listing: Listing, side: int
) -> Iterator[tuple[str, int]]:
    """(venue, price) of the best round lot that each live venue offers to an order of this side."""
    routing = state.routing
    for venue in routing.venues.values():
        price, shares = venue.quotes.get(listing.symbol, NO_QUOTE).offer_to(side)
        is_sound = shares >= listing.lot_size and listing.band_low <= price <= listing.band_high
        if is_sound and routing.is_usable(venue, state.last_time_ns):
            yield venue.name, price


def protected_limit(state: ExchangeState, listing: Listing, order: Order, limit: int) -> int:
    """The limit up to which an order may trade here without passing a better price of a venue."""
    if not (listing.away_bid or listing.away_ask) or terms_of(order).instructions & _SWEEP:
        return limit
    parent = state.routing.parents.get(order.order_id)
    missed = parent.missed if parent else ()
    quotes = protected_quotes(state, listing, order.side)
    prices = [limit, *(price for venue, price in quotes if (venue, price) not in missed)]
    best = min(prices) if order.side == BUY else max(prices)
    return limit if best == limit or _is_crossed(state, listing) else best


def _is_crossed(state: ExchangeState, listing: Listing) -> bool:
    """Whether the best bid of all venues, with this one, is above their best offer."""
    book = listing.book
    bids = [price for _, price in protected_quotes(state, listing, SELL)] + [book.best_bid or 0]
    asks = [price for _, price in protected_quotes(state, listing, BUY)] + [book.best_ask or 0]
    return any(0 < ask < max(bids) for ask in asks)
