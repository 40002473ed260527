"""The router's reports about the prices of venues."""

from __future__ import annotations

from itertools import starmap
from typing import Final

from replicated_exchange.matching.types import BUY, SELL, is_within
from replicated_exchange.oms.commands import FullReportVenue
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.events.routing import OF_THE_ROUTER
from replicated_exchange.oms.handlers.routing_fill_corrections import follow_resting_orders
from replicated_exchange.oms.price import HIGHEST_PRICE
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.routing import NO_QUOTE, Child, Levels, Quote, Venue
from replicated_exchange.oms.state.work import JobKind
from replicated_exchange.oms.trading.routing import NO_ODD_LOTS
from replicated_exchange.oms.trading.routing_price_moves import route_passed
from replicated_exchange.oms.trading.routing_protection import follow_venues
from replicated_exchange.oms.trading.work import spend, start_job

_MOST_SHARES: Final = 2**32 - 1
_QUOTE_UNITS: Final = 3
_LEVELS_PER_UNIT: Final = 2


def report_venue(state: ExchangeState, command: FullReportVenue) -> list[Event]:
    venue = reporting_venue(state, command.session, command.venue)
    if venue is None:
        return []
    was_usable = state.routing.is_usable(venue, state.last_time_ns)
    venue.alive_ns = state.last_time_ns if command.is_up else 0
    venue.latency_us = max(command.latency_us, 0)
    if state.lost_history.gaps:  # a router may have stayed logged on through a rescue
        venue.alive_ns = 0
    rows = command.quotes
    if not command.is_up:
        rows = tuple((symbol, 0, 0, 0, 0) for symbol in venue.quotes)
    depth = {symbol: (bids, offers) for symbol, bids, offers in command.depth}
    for symbol, bid, bid_qty, ask, ask_qty in rows:
        if (listing := state.listings.get(symbol)) is not None:
            quote = Quote(*_side(bid, bid_qty), *_side(ask, ask_qty))
            for side, deeper in zip((SELL, BUY), depth.get(symbol, ()), strict=False):
                quote = quote.with_levels(side, _in_order(side, quote.levels(side), deeper))
                spend(state, len(deeper) // _LEVELS_PER_UNIT)
            if symbol in venue.prices_before and quote != NO_QUOTE:
                if venue.is_outdated(symbol, quote, listing.auction_reference):
                    quote = NO_QUOTE
                else:
                    del venue.prices_before[symbol]
            venue.quotes[listing.symbol] = quote
            if quote == NO_QUOTE or 0 < quote.ask < quote.bid:
                del venue.quotes[symbol]
            state.note_away_prices(listing)
    spend(state, _QUOTE_UNITS * len(rows))
    follow_resting_orders(state)
    if not state.routing.protects:
        return []
    symbols = [row[0] for row in rows]
    if not was_usable and state.routing.is_usable(venue, state.last_time_ns):
        symbols += venue.quotes  # its earlier prices count again
    listings = list(filter(None, map(state.listings.get, dict.fromkeys(symbols))))
    return follow_venues(state, listings) + route_passed(state, listings)


def reporting_venue(state: ExchangeState, session: str, name: str) -> Venue | None:
    return state.routing.venues.get(name) if session == OF_THE_ROUTER else None


def _side(price: int, shares: int) -> tuple[int, int]:
    is_valid = 0 < price <= HIGHEST_PRICE and shares > 0
    return (price, min(shares, _MOST_SHARES)) if is_valid else (0, 0)


def _in_order(side: int, levels: Levels, deeper: Levels) -> Levels:
    """Append the deeper levels that are valid, and worse than the level before them."""
    for price, shares in starmap(_side, deeper if levels else ()):
        if shares and not is_within(price, side, levels[-1][0]):
            levels += ((price, shares),)
    return levels


def end_waits(state: ExchangeState) -> list[Event]:
    """Let the orders go on that have awaited a venue's next price in vain."""
    if children := state.routing.ended_waits(state.last_time_ns):
        state.routing.due.update(dict.fromkeys(children))
        return start_job(state, JobKind.BOOK_REPORTS)
    return []


def drop_used_price(state: ExchangeState, child: Child) -> None:
    """Forget the price of an ended child if the venue has no more shares there. A returned odd lot
    does not show that, so the price then stays protected against other orders."""
    quotes = state.routing.venues[child.venue].quotes
    quote = quotes.get(child.symbol, NO_QUOTE)
    shares = dict(quote.levels(child.side)).get(child.price)
    is_round = child.quantity >= state.listings[child.symbol].lot_size
    if not (is_round or child.filled_qty) and state.rules.routes_by_depth:
        state.routing.parents[child.order_id].missed.append((child.venue, NO_ODD_LOTS))
    if shares == 0 or (shares and is_round and child.filled_qty < child.quantity):
        quotes[child.symbol] = quote.without(child.side, child.price)
        state.note_away_prices(state.listings[child.symbol])
