"""The bids and offers that bound a mark. See docs/prices.md.

Each tick of the clock looks at the books, so this costs orders and trades nothing. An order that
sweeps one side of a book moves the mark only if no other quote takes the place of the old ones.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from matching.types import BUY, SELL
from oms.state.exchange_state import ExchangeState
from oms.state.trading_state import ANY_PRICE, NO_OFFER, TRADING, Listing, Quote, price_band
from oms.trading.stages import StageKind, StageRun, Stages, next_of, stage, stage_of

QUOTE_S_MAX: Final = 60
_QUOTES_KEPT: Final = QUOTE_S_MAX + 2
_LEVELS: Final = 10
"""A quote is the best price up to which so many levels together have the minimum value."""
_SECOND_NS: Final = 1_000_000_000
_BOOK_UNITS: Final = 6
_NOTHING: Final = (Quote(),)


def quote_stages(state: ExchangeState) -> Stages:
    """The part of a tick that precedes the revaluation."""
    is_on = state.ledger is not None and state.rules.marks_follow_the_market
    return (stage(StageKind.WATCH_QUOTES, 0),) if is_on else ()


def quotes_are_due(state: ExchangeState, now_ns: int) -> bool:
    """Whether a tick would change the quotes of an instrument, or their effect. O(instruments)."""
    return bool(quote_stages(state)) and any(
        _look_at(state, each, now_ns) != (each.quotes, each.mark_range)
        for each in state.listings.values()
        if _has_quotes(each)
    )


@stage_of(StageKind.WATCH_QUOTES)
def _watch_quotes(turn: StageRun, done: int) -> Stages:
    state = turn.state
    for listing in next_of(turn, state.listings.values(), done):
        done += 1
        if _has_quotes(listing):
            listing.quotes, listing.mark_range = _look_at(state, listing, state.last_time_ns)
            turn.spend(_BOOK_UNITS + len(listing.quotes) // 2)
    return (stage(StageKind.WATCH_QUOTES, done),) if done < len(state.listings) else ()


def _has_quotes(listing: Listing) -> bool:
    """Only orders that can trade at once are quotes. Meanwhile the last ones stay in force."""
    is_open = listing.trading_state == TRADING and not listing.is_busy
    return is_open and bool(listing.quotes or len(listing.book))


def _look_at(
    state: ExchangeState, listing: Listing, now_ns: int
) -> tuple[tuple[Quote, ...], tuple[int, int]]:
    """The recent quotes including the present one, and the marks that they allow."""
    assert state.ledger is not None, "nobody counts"
    rules, mark = state.mark_rules, state.ledger.securities[listing.symbol].mark
    if not rules.quote_s:
        return (), ANY_PRICE
    shares = -(-rules.min_value // mark)
    present = _price_of(listing, BUY, shares), _price_of(listing, SELL, shares) or NO_OFFER
    quotes = listing.quotes or _NOTHING
    if quotes[-1][1:] != present:
        quotes = (*quotes, Quote(now_ns, *present))[-_QUOTES_KEPT:]
    while len(quotes) > 1 and quotes[1].since_ns <= now_ns - rules.quote_s * _SECOND_NS:
        quotes = quotes[1:]
    if len(quotes) == 1 and present == ANY_PRICE:
        return (), ANY_PRICE
    _, bids, offers = zip(*quotes, strict=True)
    # The mark does not pass any recent quote on its way.
    floor, ceiling = min(max(bids), mark), max(min(offers), mark)
    lasting_bid, lasting_offer = min(bids), max(offers)
    if lasting_bid and lasting_offer < NO_OFFER:
        # Quotes of one firm suffice for this, so they lead only so far from the trades of two.
        lowest, highest = price_band(listing.traded_price, listing.instrument.price_band_bps)
        floor = max(floor, min(lasting_bid, highest))
        ceiling = min(ceiling, max(lasting_offer, lowest))
    return quotes, (floor, ceiling)


def _price_of(listing: Listing, side: int, shares: int) -> int:
    """The best price up to which a side of the book has so many shares, or 0."""
    for price, quantity, _ in islice(listing.book.levels(side), _LEVELS):
        shares -= quantity
        if shares <= 0:
            return price
    return 0
