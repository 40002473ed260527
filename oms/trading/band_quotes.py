"""The price band follows a narrow quote that stands. See docs/rules/price-bands.md.

Only ticks of the clock look at the quotes, so this costs orders nothing.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from replicated_exchange.oms.price import BASIS_POINTS
from replicated_exchange.oms.state.band_interest import Lead
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.trading_state import TRADING, Listing, middle
from replicated_exchange.oms.trading.mark_quotes import STANDING_NS, all_book_prices, book_prices

_STEPS_PER_BAND: Final = 10
"""A quote within one such step of the reference is ignored, or each new quote would need ticks."""
_ROUND_LOT: Final = 100
"""A quote counts with the value that moves a mark, or with so many cheap shares."""


def led_symbols(state: ExchangeState, first: int, listings: list[Listing]) -> set[str]:
    """The screen of `is_due`, for the instruments from a place on."""
    if not state.rules.has_one_band:
        return set()
    return {
        listing.symbol
        for listing, (bid, offer) in zip(listings, _quotes(state, first, listings), strict=True)
        if bid and not bid <= (listing.quoted_price or listing.last_price) <= offer
        if _leading_price(listing, bid, offer)
    }.union(state.band_interest.leads)


def _quotes(state: ExchangeState, first: int, listings: list[Listing]) -> Iterable[tuple[int, int]]:
    """The bids and offers of the instruments from a place on."""
    return all_book_prices(state, first, _values_of_a_share(state, listings))


def _least_shares(state: ExchangeState, listing: Listing) -> int:
    (value,) = _values_of_a_share(state, [listing])
    return -(-state.mark_rules.min_value // value)


def _values_of_a_share(state: ExchangeState, listings: list[Listing]) -> list[int]:
    least = -(-state.mark_rules.min_value // _ROUND_LOT)
    return [price if (price := each.band_reference) > least else least for each in listings]


def _leading_price(listing: Listing, bid: int, offer: int) -> int:
    """The side of a narrow quote that is nearer to the band's reference, or 0."""
    reference = listing.band_reference
    price = bid if bid > reference else min(offer, reference)
    distance = abs(price - reference) * BASIS_POINTS * _STEPS_PER_BAND
    if distance <= reference * listing.instrument.price_band_bps or listing.has_luld:
        return 0
    return price if listing.is_narrow(bid, offer) else 0


def _next_lead(state: ExchangeState, listing: Listing, now_ns: int) -> Lead | None:
    """A quote counts only as far as all quotes since the start lie, and a trade starts it again."""
    if not (price := _leading_price(listing, *book_prices(listing, _least_shares(state, listing)))):
        return None
    lead, reference = state.band_interest.leads.get(listing.symbol), listing.band_reference
    if lead and lead.reference == reference != (reached := middle(reference, lead.price, price)):
        return lead._replace(price=reached)
    return Lead(reference, now_ns, price)


def next_look_ns(state: ExchangeState, listing: Listing, now_ns: int) -> int:
    """When `follow` changes something if the orders stay; 0 if it never does."""
    if not state.rules.has_one_band or listing.trading_state != TRADING:
        return 0
    lead = _next_lead(state, listing, now_ns)
    if lead != state.band_interest.leads.get(listing.symbol):
        return now_ns
    return lead.since_ns + STANDING_NS if lead else 0


def is_due(state: ExchangeState, listing: Listing, now_ns: int) -> bool:
    return 0 < next_look_ns(state, listing, now_ns) <= now_ns


def follow(state: ExchangeState, listing: Listing) -> None:
    """At a tick: note where the quote is, and move the band there once it has stood."""
    leads, now_ns = state.band_interest.leads, state.last_time_ns
    if not is_due(state, listing, now_ns):
        return
    lead = _next_lead(state, listing, now_ns)
    leads.pop(listing.symbol, None)
    if lead and now_ns - lead.since_ns < STANDING_NS:
        leads[listing.symbol] = lead
    elif lead:
        listing.quoted_price = lead.price
        listing.set_collar()
