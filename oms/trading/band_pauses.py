"""When the price band gives way to an auction. See docs/reference/trading-rules.md, "Price band".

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
from replicated_exchange.oms.state.band_interest import Attempt
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import Order, is_exit, terms_of
from replicated_exchange.oms.state.price_protection_rules import SECOND_NS
from replicated_exchange.oms.state.trading_state import TRADING, Listing
from replicated_exchange.oms.trading.risk import Refusal, check_order_value
from replicated_exchange.oms.trading.terms_checks import ONLY_WHILE_TRADING

REPEAT_FROM_NS = 5 * SECOND_NS
_REPEAT_UNTIL_NS: Final = 600 * SECOND_NS
_ORDERS_EXAMINED: Final = 32
_WIDENINGS_MAX: Final = 10_000


def crosses_beyond(
    state: ExchangeState, listing: Listing, account: str, side: int, limit: int, edge: int
) -> bool:
    """Whether an order with this limit (0: none) finds nothing within `edge`, and a displayed order
    of another account beyond it. Not while orders wait under fair access: a pause cancels them,
    which their firm must not be able to bring about."""
    if not state.rules.bands_pause or listing.trading_state != TRADING or listing.delayed:
        return False
    book, other = listing.book, opposite_side(side)
    best = (book.best_ask, listing.away_ask) if side == BUY else (book.best_bid, listing.away_bid)
    for price in (*best, listing.books.hidden.best_price(other)):
        if price and is_within(price, side, edge):
            return False
    limit = limit or listing.stub_bounds[side == BUY]
    for order in islice(book.orders(other), _ORDERS_EXAMINED):
        if order.account != account:
            return is_within(order.price, side, limit)
    return False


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
    if refusal[0] == RejectReason.PRICE_OUT_OF_BAND and insists(state, listing, order):
        return check_order_value(order, listing, state.accounts[order.account])
    return refusal


def closing_extensions(state: ExchangeState, listing: Listing) -> int:
    """The extensions whose collar reaches the best limits of two accounts, if these cross. The
    close cannot be postponed, so its collar widens in advance, while a whole call remains."""
    close = state.trading_day.next_phase
    if not (close and state.rules.bands_pause):
        return 0
    is_late = close[0] - state.last_time_ns < state.protection.call_ns
    if is_late or listing.trading_state != TradingState.CLOSING_AUCTION:
        return 0
    bid = max(_best_limits(listing, BUY), key=lambda each: each.price, default=None)
    offer = min(_best_limits(listing, SELL), key=lambda each: each.price, default=None)
    if bid is None or offer is None or bid.price < offer.price or bid.account == offer.account:
        return 0
    reference = listing.auction_reference
    distance = max(reference - bid.price, offer.price - reference, 1) * BASIS_POINTS
    width = reference * listing.instrument.price_band_bps
    return min((distance - 1) // max(width, 1), _WIDENINGS_MAX)


def _best_limits(listing: Listing, side: int) -> Iterator[Order]:
    """The first displayed order of a side, and the first collected one that has a limit."""
    yield from islice(listing.book.orders(side), 1)
    if price := next((each for each, _, _ in listing.collected.levels(side) if each), 0):
        yield next(listing.collected.orders_at(side, price))
