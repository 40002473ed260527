"""When the price band gives way to an auction. See docs/rules/trading-day.md, "Price bands".

Only a trade moves the band, so after news it would stop trading for good. One order beyond it may
be a slip. If two accounts keep wanting to trade there, a public call finds the new price.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Final

from replicated_exchange.matching.types import (
    BUY,
    LIMIT,
    MARKET,
    SELL,
    WAITING,
    is_within,
    opposite_side,
)
from replicated_exchange.oms.events import RejectReason, TradingState
from replicated_exchange.oms.price import BASIS_POINTS
from replicated_exchange.oms.state.band_interest import Attempt, Rejections
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import Order, in_midpoint_book, is_exit, terms_of
from replicated_exchange.oms.state.price_protection_rules import SECOND_NS
from replicated_exchange.oms.state.trading_state import TRADING, Listing
from replicated_exchange.oms.trading.risk import Refusal, check_order_value
from replicated_exchange.oms.trading.terms_checks import ONLY_WHILE_TRADING

REPEAT_FROM_NS = 5 * SECOND_NS
_REPEAT_UNTIL_NS: Final = 600 * SECOND_NS
_ORDERS_EXAMINED: Final = 32
_STUCK_FROM_ORDERS: Final = 3
_WIDENINGS_MAX: Final = 10_000


def crosses_beyond(
    state: ExchangeState, listing: Listing, account: str, side: int, limit: int, edge: int
) -> bool:
    """Whether an order with this limit (0: none) finds nothing within `edge`, and a displayed order
    of another account beyond it. Not while orders wait under fair access: a pause cancels them,
    which their firm must not be able to bring about."""
    if not state.rules.bands_pause or listing.trading_state != TRADING or listing.delayed:
        return False
    if _finds_shares(listing, side, edge):
        return False
    limit = limit or listing.stub_bounds[side == BUY]
    for order in islice(listing.book.orders(opposite_side(side)), _ORDERS_EXAMINED):
        if order.account != account:
            return is_within(order.price, side, limit)
    return False


def _finds_shares(listing: Listing, side: int, edge: int) -> bool:
    """Whether the other side has an order or a protected price within `edge`."""
    book, hidden = listing.book, listing.books.hidden.best_price(opposite_side(side))
    best = (book.best_ask, listing.away_ask) if side == BUY else (book.best_bid, listing.away_bid)
    return any(price and is_within(price, side, edge) for price in (*best, hidden))


def insists(state: ExchangeState, listing: Listing, order: Order) -> bool:
    """Whether a member's new or replaced order starts a call, because it repeats an attempt to
    trade beyond the same band. A first attempt is recorded. Asking twice gives the same answer."""
    side, now_ns = order.side, state.last_time_ns
    edge = listing.band_high if side == BUY else listing.band_low
    if (order.price and is_within(order.price, side, edge)) or not _can_join_a_call(order):
        return False
    if not crosses_beyond(state, listing, order.account, side, order.price, edge):
        return False
    key = listing.symbol, order.account, side == BUY
    first = state.band_interest.attempts.get(key)
    if first is None or first.edge != edge or now_ns - first.time_ns > _REPEAT_UNTIL_NS:
        state.band_interest.note(key, Attempt(now_ns, edge))
        return False
    return now_ns - first.time_ns >= REPEAT_FROM_NS


def _can_join_a_call(order: Order) -> bool:
    if order.order_type not in (LIMIT, MARKET) or order.time_in_force not in WAITING:
        return False
    terms = terms_of(order)
    return not (terms.min_qty or terms.instructions & ONLY_WHILE_TRADING or is_exit(order))


def reconsider(
    state: ExchangeState, listing: Listing, order: Order, refusal: Refusal
) -> Refusal | None:
    """Let an order that insists pass the band, and make the one check that follows the band's."""
    if refusal[0] != RejectReason.PRICE_OUT_OF_BAND or not state.rules.bands_pause:
        return refusal
    if in_midpoint_book(order) and state.rules.has_midpoint_books:
        return refusal
    if insists(state, listing, order):
        return check_order_value(order, listing, state.accounts[order.account])
    _count_rejection(state, listing, order.side == BUY)
    return refusal


def _count_rejection(state: ExchangeState, listing: Listing, buys: bool) -> None:
    rejections, now_ns = state.band_interest.rejections, state.last_time_ns
    run = rejections.pop((listing.symbol, buys), None)
    if edge := _empty_edge(listing, buys):
        if run is None or run.edge != edge or now_ns - run.last_ns > _REPEAT_UNTIL_NS:
            run = Rejections(edge, now_ns, now_ns, 0)
        rejections[listing.symbol, buys] = run._replace(last_ns=now_ns, orders=run.orders + 1)


def _empty_edge(listing: Listing, buys: bool) -> int:
    """The edge for purchases or sales, if they find nothing within it while trading; else 0."""
    side, edge = (BUY, listing.band_high) if buys else (SELL, listing.band_low)
    return 0 if listing.trading_state != TRADING or _finds_shares(listing, side, edge) else edge


def is_stuck(state: ExchangeState, symbol: str, buys: bool, now_ns: int) -> bool:
    """Whether an edge that has rejections has kept rejecting orders until recently, and still has
    nothing of the other side within it."""
    run, listing = state.band_interest.rejections[symbol, buys], state.listings.get(symbol)
    if listing is None or now_ns - run.last_ns > _REPEAT_UNTIL_NS:
        return False
    has_lasted = run.orders >= _STUCK_FROM_ORDERS and run.last_ns - run.first_ns >= REPEAT_FROM_NS
    return has_lasted and run.edge == _empty_edge(listing, buys)


def closing_extensions(state: ExchangeState, listing: Listing) -> int:
    """The extensions whose collar reaches the price at which two accounts want to trade. The
    close cannot be postponed, so its collar widens in advance, while a whole call remains."""
    close = state.trading_day.next_phase
    if not (close and state.rules.bands_pause):
        return 0
    is_late = close[0] - state.last_time_ns < state.protection.call_ns
    if is_late or listing.trading_state != TradingState.CLOSING_AUCTION:
        return 0
    bid = max(_best_limits(listing, BUY), key=lambda each: each.price, default=None)
    offer = min(_best_limits(listing, SELL), key=lambda each: each.price, default=None)
    if bid is None or offer is None:
        return 0
    reference = listing.auction_reference
    limits_cross = bid.price >= offer.price and bid.account != offer.account
    if not (limits_cross or _quote_meets_market_order(listing, bid, offer)):
        return 0
    distance = max(reference - bid.price, offer.price - reference, 1) * BASIS_POINTS
    width = reference * listing.instrument.price_band_bps
    return min((distance - 1) // max(width, 1), _WIDENINGS_MAX)


def _quote_meets_market_order(listing: Listing, bid: Order, offer: Order) -> bool:
    """Whether an order without a limit needs the far side of a quote that is at most a band wide.
    A low bid alone says nothing about the price. An offer next to it does: anybody can take it."""
    if (offer.price - bid.price) * BASIS_POINTS > offer.price * listing.instrument.price_band_bps:
        return False
    side, met = (SELL, bid) if bid.price < listing.auction_reference else (BUY, offer)
    low, high = listing.stub_bounds
    if not (low <= met.price <= high and listing.collected.quantity_at(side, 0)):
        return False
    waiting = islice(listing.collected.orders_at(side, 0), _ORDERS_EXAMINED)
    return any(each.account != met.account for each in waiting)


def _best_limits(listing: Listing, side: int) -> Iterator[Order]:
    """The first displayed order of a side, and the first collected one that has a limit."""
    yield from islice(listing.book.orders(side), 1)
    if price := next((each for each, _, _ in listing.collected.levels(side) if each), 0):
        yield next(listing.collected.orders_at(side, price))
