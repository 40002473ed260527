"""The bids and offers that hold a mark back, and that move it once they have stood. See
docs/rules/marks.md.

Each tick of the clock looks at the books, so this costs orders nothing.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import count, islice
from operator import itemgetter
from typing import Final, NamedTuple

from replicated_exchange.matching.types import BUY, SELL
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.routing import NO_QUOTE
from replicated_exchange.oms.state.trading_state import (
    ANY_PRICE,
    NO_OFFER,
    TRADING,
    Listing,
    Move,
    Pull,
    Quote,
    middle,
)
from replicated_exchange.oms.trading.mark_old_rules import near_the_mark, stepped_move
from replicated_exchange.oms.trading.market_change_stages import (
    StageKind,
    StageRun,
    Stages,
    stage,
    stage_of,
    visit_listings,
)
from replicated_exchange.oms.trading.routing_protection import round_lot

QUOTE_S_MAX: Final = 60
_QUOTES_KEPT: Final = QUOTE_S_MAX + 2
_LEVELS: Final = 10
"""A quote is the best price up to which so many levels together have the minimum value."""
_SECOND_NS: Final = 1_000_000_000
STANDING_NS: Final = QUOTE_S_MAX * _SECOND_NS
"""A quote that has stood so long moves the mark."""
TRUSTED_NS: Final = 15 * 60 * _SECOND_NS
"""A quote that has stood so long is as good as a trade for a liquidation."""
_BOOK_UNITS: Final = 6
_LOOK_UNITS: Final = 11
_NOTHING: Final = (Quote(),)
_BID: Final = itemgetter(1)
_OFFER: Final = itemgetter(2)


class _Look(NamedTuple):
    """The values of a listing after a tick."""

    traded_price: int
    quotes: tuple[Quote, ...]
    mark_range: tuple[int, int]
    pull: Pull | None = None
    move: Move | None = None


def quote_stages(state: ExchangeState) -> Stages:
    """The part of a tick that precedes the revaluation."""
    is_on = state.ledger is not None and state.rules.marks_follow_the_market
    return (stage(StageKind.WATCH_QUOTES, 0),) if is_on else ()


def quotes_are_due(state: ExchangeState, now_ns: int, places: range) -> bool:
    """Whether a tick would change the quotes of an instrument at these places, or their effect."""
    if not quote_stages(state):
        return False
    some = state.listing_list[places.start : places.stop]
    listings: Iterable[Listing] = some
    if state.rules.quotes_move_marks:
        found = _unsteady(state, places.start, some, now_ns)
        listings = (state.listing_list[place] for place, _ in found)
    return any(_is_due(state, each, now_ns) for each in listings if _has_quotes(state, each))


def times_of_looks(state: ExchangeState, now_ns: int) -> Iterator[int]:
    """The times of the ticks that marks need if no order changes, for a clock that jumps."""
    for listing in state.listings.values() if quote_stages(state) else ():
        if _has_quotes(state, listing):
            price, quotes, (floor, ceiling), pull, _ = _look_at(state, listing, now_ns)
            _, bid, offer = (quotes or _NOTHING)[-1]
            is_final = max(bid, floor) <= price == listing.mark_price <= min(offer, ceiling)
            if (pull != listing.pull or not is_final) and _is_due(state, listing, now_ns):
                yield now_ns
            elif quotes and not is_final:
                yield quotes[-1].since_ns + STANDING_NS
            elif pull and pull.since_ns:
                yield pull.since_ns + TRUSTED_NS


@stage_of(StageKind.WATCH_QUOTES)
def _watch_quotes(turn: StageRun, done: int, moved: tuple[int, ...] | None = None) -> Stages:
    """With `moved`, collect the places of the new marks there, and end with their revaluation."""
    rest = visit_listings(turn, done, _to_look_at, _take_look)
    if moved is None:
        return rest
    listings, securities = turn.state.listing_list, turn.state.started_ledger.security_list
    end = rest[0][1] if rest else len(listings)
    moved += tuple(at for at in range(done, end) if listings[at].mark_price != securities[at].mark)
    if rest:
        return (stage(StageKind.WATCH_QUOTES, end, moved),)
    return (stage(StageKind.WATCH_ACCOUNTS, moved),)


def _to_look_at(
    turn: StageRun, first: int, listings: list[Listing]
) -> Iterator[tuple[int, tuple[int, int]]]:
    turn.spend(len(listings))
    return _unsteady(turn.state, first, listings, turn.state.last_time_ns)


def _unsteady(
    state: ExchangeState, first: int, listings: list[Listing], now_ns: int
) -> Iterator[tuple[int, tuple[int, int]]]:
    """The screen of `_look_at`: places, each with its `book_prices`. A look changes nothing while
    the last quote stands, is the range of the mark, and encloses all prices that it could move."""
    quote_s = state.mark_rules.quote_s
    marks = [
        each.mark or 1 for each in state.started_ledger.security_list[first : first + len(listings)]
    ]
    old_ns, oldest_ns = now_ns - quote_s * _SECOND_NS, now_ns - STANDING_NS
    books, venues = all_book_prices(state, first, marks), state.routing.venues
    for place, listing, mark, (bid, offer) in zip(count(first), listings, marks, books):
        if listing.trading_state != TRADING:
            continue
        quotes, (floor, ceiling) = listing.quotes, listing.mark_range
        if floor != bid or ceiling != offer:
            stands = False
        elif not quotes:
            stands = not bid and offer == NO_OFFER
        elif (last := quotes[-1]).bid != bid or last.offer != offer or not quote_s:
            stands = False
        elif len(quotes) == 1:
            stands = bid > 0 or offer != NO_OFFER
        else:
            stands = last.since_ns <= old_ns and quotes[1].since_ns > oldest_ns
        pull = listing.pull
        if not (
            stands
            and bid <= mark <= offer
            and bid <= (listing.kept_price or listing.traded_price) <= offer
            and (pull is None or (bid <= pull.trusted <= offer and not any(pull[2:])))
            and not (pull and _has_fallen_by_quotes(state, pull, mark))
            and (not listing.self_trade_mark or near_the_mark(listing, bid, offer) == (bid, offer))
            and not (listing.away_bid or listing.move)
            and not (venues and _is_bid_at_venues(state, listing))
        ):
            yield place, (bid, offer)


def _take_look(turn: StageRun, listing: Listing, book: tuple[int, int] | None = None) -> None:
    state = turn.state
    if _has_quotes(state, listing):
        look = _look_at(state, listing, state.last_time_ns, book)
        price, listing.quotes, listing.mark_range, listing.pull, listing.move = look
        if price != listing.traded_price:
            listing.kept_price = price
        is_screened = state.rules.ticks_skip_the_unchanged
        turn.spend(_LOOK_UNITS if is_screened else _BOOK_UNITS + len(listing.quotes) // 2)


@contextmanager
def without_effect_on_the_mark(state: ExchangeState, listing: Listing) -> Iterator[None]:
    """Keep the trades of a liquidation from extending the move that has caused it. Under rules 7
    they cap later quotes, like the trades of an account with itself."""
    trades = listing.traded_price, listing.small_shares, listing.small_value
    doubts = listing.pull, listing.self_trade_mark
    mark, last_price = listing.mark_price, listing.last_price
    yield
    if state.mark_rules.quote_s if state.rules.quotes_move_marks else listing.move:
        listing.kept_price, listing.small_shares, listing.small_value = trades
        listing.pull, listing.self_trade_mark = doubts
        if state.rules.caps_quotes_after_self_trades and listing.last_price != last_price:
            listing.self_trade_mark = listing.self_trade_mark or mark


def _has_quotes(state: ExchangeState, listing: Listing) -> bool:
    """Only orders that can trade at once are quotes. Meanwhile the last range stays in force."""
    if listing.trading_state != TRADING or listing.is_busy:
        return False
    if listing.quotes or listing.move or len(listing.book):
        return True
    has_range = listing.mark_range != ANY_PRICE and state.rules.quotes_move_marks
    return has_range or _is_bid_at_venues(state, listing)


def _is_bid_at_venues(state: ExchangeState, listing: Listing) -> bool:
    """Whether venues may move the mark. They do so with and without order protection."""
    if not state.rules.quotes_move_marks:
        return False
    if state.routing.protects:
        return listing.away_bid > 0
    venues = state.routing.venues.values()
    return any(each.quotes.get(listing.symbol, NO_QUOTE).bid for each in venues)


def _is_due(state: ExchangeState, listing: Listing, now_ns: int) -> bool:
    present = listing.traded_price, listing.quotes, listing.mark_range, listing.pull, listing.move
    return _look_at(state, listing, now_ns) != present


def _look_at(
    state: ExchangeState, listing: Listing, now_ns: int, book: tuple[int, int] | None = None
) -> _Look:
    """`book` has the `book_prices`, if the caller knows them."""
    rules, mark = state.mark_rules, state.started_ledger.securities[listing.symbol].mark
    traded = listing.traded_price
    if not rules.quote_s:
        return _Look(traded, (), ANY_PRICE)
    shares = -(-rules.min_value // mark)
    present = _present_quote(state, listing, book or book_prices(listing, shares), shares, now_ns)
    quotes = listing.quotes or _NOTHING
    if quotes[-1][1:] != present[1:]:
        quotes = (*quotes, present)[-_QUOTES_KEPT:]
    old_ns = now_ns - rules.quote_s * _SECOND_NS
    recent = _since(quotes, old_ns)
    if not state.rules.quotes_move_marks:
        move, allowed = stepped_move(listing, recent, mark, now_ns, old_ns)
        return _Look(move.stepped if move else traded, _unless_empty(recent), allowed, None, move)

    quotes, price = _since(quotes, now_ns - STANDING_NS), traded
    _, bid, offer = present
    may_pull = not (bid <= traded <= offer and bid <= mark <= offer)
    if may_pull and quotes[0].since_ns <= now_ns - STANDING_NS:
        bid, offer = min(map(_BID, quotes)), max(map(_OFFER, quotes))
        price, mark = middle(bid, traded, offer), middle(bid, mark, offer)
    pull = listing.pull or (Pull(traded, listing.mark_price) if price != traded else None)
    bid, offer = max(map(_BID, recent)), min(map(_OFFER, recent))
    allowed = bid if bid < mark else mark, offer if offer > mark else mark
    if pull and _has_fallen_by_quotes(state, pull, mark):
        shares = -(-rules.min_value // pull.trusted)
        present = _present_quote(state, listing, book_prices(listing, shares), shares, now_ns)
    return _Look(price, _unless_empty(quotes), allowed, pull and _with_trust(pull, present))


def _has_fallen_by_quotes(state: ExchangeState, pull: Pull, mark: int) -> bool:
    """The quote that has lowered the mark must be able to confirm it, although its shares are now
    worth less."""
    return pull.trusted > mark and state.rules.has_one_band


def _since(quotes: tuple[Quote, ...], time_ns: int) -> tuple[Quote, ...]:
    """The quote of that time, and all later ones."""
    return quotes[bisect_left(quotes, (time_ns + 1,), 1) - 1 :]


def _unless_empty(quotes: tuple[Quote, ...]) -> tuple[Quote, ...]:
    return () if len(quotes) == 1 and quotes[0][1:] == ANY_PRICE else quotes


def _with_trust(pull: Pull, present: Quote) -> Pull:
    """Move the trusted price as far as all quotes of a whole period lie beyond it."""
    now_ns, bid, offer = present
    reached, since_ns = middle(bid, pull.trusted, offer), pull.since_ns or now_ns
    reached = middle(pull.trusted, pull.reached or reached, reached)
    if reached == pull.trusted or now_ns - since_ns >= TRUSTED_NS:
        return Pull(pull.traded, reached)
    return Pull(pull.traded, pull.trusted, since_ns, reached)


def book_prices(listing: Listing, shares: int) -> tuple[int, int]:
    """The displayed bid and offer for so many shares."""
    levels = listing.book.levels
    return _price_of(levels(BUY), shares), _price_of(levels(SELL), shares) or NO_OFFER


def all_book_prices(
    state: ExchangeState, first: int, marks: list[int]
) -> Iterable[tuple[int, int]]:
    """The `book_prices` of the instruments from a place on, which have these marks."""
    value = state.mark_rules.min_value
    if state.store is None:
        listings = state.listing_list[first : first + len(marks)]
        return map(book_prices, listings, [-(-value // mark) for mark in marks], strict=False)
    packed = array("Q", marks).tobytes()
    prices = array("I", state.store.book_prices(first, packed, value, _LEVELS))
    return zip(prices[::2], prices[1::2], strict=True)


def _present_quote(
    state: ExchangeState, listing: Listing, book: tuple[int, int], shares: int, now_ns: int
) -> Quote:
    """The bid and the offer for so many shares. Venues narrow them, but pass neither."""
    bid, offer = near_the_mark(listing, *book) if listing.self_trade_mark else book
    if _is_bid_at_venues(state, listing):
        away_bid, away_offer = _at_venues(state, listing, shares, now_ns)
        if 0 < away_bid <= away_offer < NO_OFFER:
            bid, offer = middle(bid, away_bid, offer), middle(bid, away_offer, offer)
    return Quote(now_ns, bid, offer)


def _at_venues(state: ExchangeState, listing: Listing, shares: int, now_ns: int) -> tuple[int, int]:
    (bid, offer), shares = ANY_PRICE, max(shares, round_lot(state, listing))
    for venue in state.routing.venues.values():
        if (quote := venue.quotes.get(listing.symbol)) and state.routing.is_usable(venue, now_ns):
            bid = max(bid, _price_of(quote.levels(SELL), shares))
            offer = min(offer, _price_of(quote.levels(BUY), shares) or NO_OFFER)
    return bid, offer


def _price_of(levels: Iterable[Sequence[int]], shares: int) -> int:
    """The best price up to which the levels of a side have so many shares, or 0."""
    for level in islice(levels, _LEVELS):
        shares -= level[1]
        if shares <= 0:
            return level[0]
    return 0
