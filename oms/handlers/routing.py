"""The router's reports about the prices of venues."""

from __future__ import annotations

from typing import Final

from oms.commands import Command
from oms.events import Event
from oms.events.routing import OF_THE_ROUTER
from oms.price import HIGHEST_PRICE
from oms.state.exchange_state import ExchangeState
from oms.state.routing import NO_QUOTE, Child, Quote, Venue
from oms.trading.work import spend

_MOST_SHARES: Final = 2**32 - 1
_QUOTE_UNITS: Final = 3


def report_venue(state: ExchangeState, command: Command) -> list[Event]:
    _, session, name, is_up, latency_us, rows = command
    venue = reporting_venue(state, session, name)
    if venue is None:
        return []
    venue.alive_ns, venue.latency_us = state.last_time_ns if is_up else 0, max(latency_us, 0)
    if not is_up:
        rows = [(symbol, *NO_QUOTE) for symbol in venue.quotes]
    for symbol, bid, bid_qty, ask, ask_qty in rows:
        if (listing := state.listings.get(symbol)) is not None:
            quote = Quote(*_side(bid, bid_qty), *_side(ask, ask_qty))
            venue.quotes[listing.symbol] = quote
            if quote == NO_QUOTE or 0 < quote.ask < quote.bid:
                del venue.quotes[symbol]
            state.note_away_prices(listing)
    spend(state, _QUOTE_UNITS * len(rows))
    return []


def reporting_venue(state: ExchangeState, session: str, name: str) -> Venue | None:
    return state.routing.venues.get(name) if session == OF_THE_ROUTER else None


def _side(price: int, shares: int) -> tuple[int, int]:
    is_valid = 0 < price <= HIGHEST_PRICE and shares > 0
    return (price, min(shares, _MOST_SHARES)) if is_valid else (0, 0)


def drop_used_price(state: ExchangeState, child: Child) -> None:
    """Forget the price of an ended child if the venue has no more shares there. A returned odd lot
    does not show that, so the price then stays protected against other orders."""
    quotes = state.routing.venues[child.venue].quotes
    quote = quotes.get(child.symbol, NO_QUOTE)
    price, shares = quote.offer_to(child.side)
    is_round = child.quantity >= state.listings[child.symbol].lot_size
    if price == child.price and (not shares or (is_round and child.filled_qty < child.quantity)):
        quotes[child.symbol] = quote.with_offer(child.side, 0, 0)
        state.note_away_prices(state.listings[child.symbol])
