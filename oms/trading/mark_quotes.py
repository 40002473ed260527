"""The bids and offers that hold a mark back, and the step that an unconfirmed trade can move it.
See docs/reference/prices.md.

Each tick of the clock looks at the books, so this costs orders and trades nothing. Only trades move
a mark. A tick cuts their price back to the step, so the next tick recognizes a further trade even
if it has the same price.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import islice
from typing import Final

from replicated_exchange.matching.types import BUY, SELL
from replicated_exchange.oms.price import BASIS_POINTS
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.trading_state import (
    ANY_PRICE,
    NO_OFFER,
    TRADING,
    Listing,
    Move,
    Quote,
)
from replicated_exchange.oms.trading.market_change_stages import (
    StageKind,
    StageRun,
    Stages,
    next_of,
    stage,
    stage_of,
)

QUOTE_S_MAX: Final = 60
STEP_BPS: Final = 200
"""Most by which trades move a mark before further trading confirms them."""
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
        _look_at(state, each, now_ns) != (each.quotes, each.move, each.mark_range)
        for each in state.listings.values()
        if _has_quotes(each)
    )


@stage_of(StageKind.WATCH_QUOTES)
def _watch_quotes(turn: StageRun, done: int) -> Stages:
    state = turn.state
    for listing in next_of(turn, state.listings.values(), done):
        done += 1
        if _has_quotes(listing):
            listing.quotes, move, listing.mark_range = _look_at(state, listing, state.last_time_ns)
            listing.move = move
            if move is not None and move.stepped != listing.traded_price:
                listing.kept_price = move.stepped
            turn.spend(_BOOK_UNITS + len(listing.quotes) // 2)
    return (stage(StageKind.WATCH_QUOTES, done),) if done < len(state.listings) else ()


@contextmanager
def without_confirmation(listing: Listing) -> Iterator[None]:
    """Keep the trades of a liquidation from confirming or extending the move that has caused it."""
    before = listing.traded_price, listing.small_shares, listing.small_value
    yield
    if listing.move is not None:
        listing.kept_price, listing.small_shares, listing.small_value = before


def _has_quotes(listing: Listing) -> bool:
    """Only orders that can trade at once are quotes. Meanwhile the last ones stay in force."""
    is_open = listing.trading_state == TRADING and not listing.is_busy
    return is_open and bool(listing.quotes or listing.move or len(listing.book))


def _look_at(
    state: ExchangeState, listing: Listing, now_ns: int
) -> tuple[tuple[Quote, ...], Move | None, tuple[int, int]]:
    """The recent quotes including the present one, the move, and the marks that they allow."""
    assert state.ledger is not None, "nobody counts"
    rules, mark = state.mark_rules, state.ledger.securities[listing.symbol].mark
    if not rules.quote_s:
        return (), None, ANY_PRICE
    shares, old_ns = -(-rules.min_value // mark), now_ns - rules.quote_s * _SECOND_NS
    present = _price_of(listing, BUY, shares), _price_of(listing, SELL, shares) or NO_OFFER
    quotes = listing.quotes or _NOTHING
    if quotes[-1][1:] != present:
        quotes = (*quotes, Quote(now_ns, *present))[-_QUOTES_KEPT:]
    while len(quotes) > 1 and quotes[1].since_ns <= old_ns:
        quotes = quotes[1:]
    _, bids, offers = zip(*quotes, strict=True)
    bid, offer, move = max(bids), min(offers), listing.move
    if len(quotes) == 1 and present == ANY_PRICE:
        quotes = ()
    if move is None:
        floor, ceiling = min(bid, mark), max(offer, mark)
        if not (min(bids) or max(offers) < NO_OFFER):
            return quotes, None, (floor, ceiling)
        price = _middle(floor, listing.traded_price, ceiling)
        move = Move(price, price, now_ns, price)
    if listing.traded_price != move.stepped:
        move = _after_trade(listing, move, (bid, offer), now_ns, is_old=move.since_ns <= old_ns)
    # The mark passes no recent quote on its way, and a quote takes back what is not confirmed.
    lowest, highest = _step_around(listing, move.confirmed)
    floor = _middle(lowest, min(bid, max(mark, move.confirmed)), highest)
    ceiling = _middle(lowest, max(offer, min(mark, move.confirmed)), highest)
    if floor > ceiling:
        floor = ceiling = _middle(floor, move.confirmed, ceiling)
    return quotes, move, (floor, ceiling)


def _after_trade(
    listing: Listing, move: Move, best: tuple[int, int], now_ns: int, *, is_old: bool
) -> Move:
    """Confirm the price that both the claim and a new trade have reached, as far as the `best`
    recent bid and offer allow. Beyond the step, the claim must be old."""
    confirmed, claimed, since_ns, _ = move
    price, (bid, offer) = listing.traded_price, best
    reached = _middle(confirmed, claimed, price)
    lowest, highest = _step_around(listing, confirmed)
    if is_old or lowest <= reached <= highest:
        confirmed = _middle(min(bid, confirmed), reached, max(offer, confirmed))
        lowest, highest = _step_around(listing, confirmed)
        if confirmed == reached:
            claimed, since_ns = price, now_ns
    return Move(confirmed, claimed, since_ns, _middle(lowest, price, highest))


def _step_around(listing: Listing, price: int) -> tuple[int, int]:
    """A step is a whole number of ticks, and at least one."""
    step = max(price * STEP_BPS // BASIS_POINTS // listing.tick_size, 1) * listing.tick_size
    return max(price - step, 1), price + step


def _middle(one: int, other: int, third: int) -> int:
    return sorted((one, other, third))[1]


def _price_of(listing: Listing, side: int, shares: int) -> int:
    """The best price up to which a side of the book has so many shares, or 0."""
    for price, quantity, _ in islice(listing.book.levels(side), _LEVELS):
        shares -= quantity
        if shares <= 0:
            return price
    return 0
