"""When the price band gives way. See docs/rules/price-bands.md.

One order beyond the band may be a slip. A repeated limit order is interest: it rests if it crosses
nothing, and starts a public call if it crosses the order of another account.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from replicated_exchange.matching.types import (
    BUY,
    LIMIT,
    MARKET,
    WAITING,
    is_within,
    opposite_side,
)
from replicated_exchange.oms.events import RejectReason
from replicated_exchange.oms.state.band_interest import Attempt
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import Order, in_midpoint_book, is_exit, terms_of
from replicated_exchange.oms.state.price_protection_rules import SECOND_NS
from replicated_exchange.oms.state.trading_state import TRADING, Listing
from replicated_exchange.oms.trading import band_old_rules
from replicated_exchange.oms.trading.risk import Refusal, check_order_value
from replicated_exchange.oms.trading.terms_checks import ONLY_WHILE_TRADING

BAND_PAUSE: Final = "LUDP"
"""The reason of a pause at a band (ITCH 5.0: Volatility Trading Pause)."""
REPEAT_FROM_NS = 5 * SECOND_NS
_REPEAT_UNTIL_NS: Final = 600 * SECOND_NS
_ORDERS_EXAMINED: Final = 32


def crosses_beyond(
    state: ExchangeState, listing: Listing, account: str, side: int, limit: int, edge: int
) -> bool:
    """Whether an order with this limit finds nothing within `edge`, and a displayed order of
    another account beyond it. Not while orders wait under fair access: a pause cancels them, which
    their firm must not be able to bring about."""
    if not state.rules.bands_pause or listing.trading_state != TRADING or listing.delayed:
        return False
    if listing.has_shares_within(side, edge):
        return False
    for order in islice(listing.book.orders(opposite_side(side)), _ORDERS_EXAMINED):
        if order.account != account:
            return is_within(order.price, side, limit)
    return False


def insists(state: ExchangeState, listing: Listing, order: Order) -> bool:
    """Whether a member's new or replaced order passes the band, because it repeats an attempt
    beyond the same edge. A first attempt is recorded. Asking twice gives the same answer."""
    side, now_ns = order.side, state.last_time_ns
    edge = listing.band_high if side == BUY else listing.band_low
    limit = order.price or band_old_rules.limit_of_market_order(state, listing, side)
    if not limit or is_within(limit, side, edge) or not _can_wait(order):
        return False
    rests = _crosses_nothing(state, listing, order)
    calls = _can_join_a_call(order) and crosses_beyond(
        state, listing, order.account, side, limit, edge
    )
    if not (rests or calls):
        return False
    key = listing.symbol, order.account, side == BUY
    first = state.band_interest.attempts.get(key)
    if first is None or first.edge != edge or (calls and now_ns - first.time_ns > _REPEAT_UNTIL_NS):
        state.band_interest.note(key, Attempt(now_ns, edge))
        return False
    return now_ns - first.time_ns >= REPEAT_FROM_NS


def starts_call(state: ExchangeState, listing: Listing, order: Order) -> bool:
    """Whether an accepted order pauses its instrument. That uses up its account's attempt."""
    if not insists(state, listing, order) or _crosses_nothing(state, listing, order):
        return False
    del state.band_interest.attempts[listing.symbol, order.account, order.side == BUY]
    return True


def _crosses_nothing(state: ExchangeState, listing: Listing, order: Order) -> bool:
    """No order may rest beyond a limit-up-limit-down band."""
    if not state.rules.has_one_band or listing.trading_state != TRADING or listing.has_luld:
        return False
    away = listing.away_ask if order.side == BUY else listing.away_bid
    best = listing.books.best_price(opposite_side(order.side)), away
    return not any(price and is_within(price, order.side, order.price) for price in best)


def _can_wait(order: Order) -> bool:
    is_simple = order.order_type in (LIMIT, MARKET) and not is_exit(order)
    return is_simple and order.time_in_force in WAITING


def _can_join_a_call(order: Order) -> bool:
    terms = terms_of(order)
    return not (terms.min_qty or terms.instructions & ONLY_WHILE_TRADING)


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
    band_old_rules.count_rejection(state, listing, order.side == BUY)
    return refusal
