"""How trades move the mark, and the closing price that follows from it. See
docs/reference/prices.md.

A member can trade with itself at any price for nothing, and with a partner for very little. Such
trades set the last price and the band like all others, but must not create equity. The quotes that
bound a mark are in mark_quotes.py.
"""

from __future__ import annotations

from collections.abc import Iterable
from heapq import nlargest
from typing import Any, Final

from matching.types import BUY
from oms.events import Event, EventKind
from oms.price import BASIS_POINTS
from oms.state.exchange_state import ExchangeState
from oms.state.order_state import Order
from oms.state.trading_state import Listing

INSTRUMENTS_LISTED: Final = 100
"""Most instruments in the answer of `mark_facts`."""
FAR_BPS: Final = 1_000
"""A mark that differs from the last price by more than this part of itself is far from it."""
_PRICES_PER_EVENT: Final = 200


def note_trade(
    state: ExchangeState, listing: Listing, one: Order, other: Order, quantity: int, price: int
) -> None:
    """Record a trade between two orders. Both positions have booked it, and the listing's last
    price is still an earlier one.

    Its shares count at the mark. At their own price, a single share could be large enough after
    small trades have lifted the band, and any number too small after they have lowered it.
    """
    position, opposite, rules = one.position, other.position, state.rules
    if position is None or opposite is None:
        return
    if rules.only_market_trades_move_marks:
        mark, min_value = position.security.mark, state.mark_rules.min_value
        sums_up = rules.marks_follow_the_market
        has_two_firms = position.account.firm is not opposite.account.firm
        if has_two_firms and quantity * (mark if sums_up or mark < price else price) >= min_value:
            listing.kept_price = price
            listing.small_shares = listing.small_value = 0
        else:
            if not listing.kept_price:
                listing.kept_price = listing.auction_reference
            if has_two_firms and sums_up:
                listing.count_small_trade(quantity, price, mark, min_value)
    if position.security.is_hard_to_borrow and rules.sales_use_up_locates:
        (opposite if one.side == BUY else position).use_locate(quantity)


def note_auction(state: ExchangeState, listing: Listing, shares: int) -> None:
    """Let an auction that is large enough find its price free of earlier trades and quotes. Its
    first trade follows."""
    if state.ledger is not None and state.rules.marks_follow_the_market:
        mark = state.ledger.securities[listing.symbol].mark
        if shares * mark >= state.mark_rules.min_value:
            listing.restart_mark()


def state_closing_prices(state: ExchangeState, symbols: Iterable[str]) -> list[Event]:
    """The events that give readers the prices at which the accounts have closed."""
    if state.ledger is None or not state.rules.marks_follow_the_market or not state.closes.recent:
        return []
    rows = [
        (symbol, state.closes.mark_of(state.listings[symbol]), each.long_value, each.short_value)
        for symbol in symbols
        for each in [state.ledger.securities[symbol]]
    ]
    head = int(EventKind.CLOSING_PRICES_STATED), "", state.bookings.closing_date
    starts = range(0, len(rows), _PRICES_PER_EVENT)
    return [(*head, tuple(rows[at : at + _PRICES_PER_EVENT])) for at in starts]


def _distance_bps(listing: Listing) -> int:
    mark = listing.mark_price
    return abs(listing.auction_reference - mark) * BASIS_POINTS // mark


def far_marks(state: ExchangeState) -> list[str]:
    """The instruments whose mark is far from their last price. O(instruments)."""
    if state.ledger is None:
        return []
    return [
        symbol
        for symbol, each in state.listings.items()
        if (each.kept_price != each.last_price or each.quotes or each.move)
        and _distance_bps(each) > FAR_BPS
        and symbol not in state.ended
    ]


def mark_facts(state: ExchangeState) -> dict[str, Any]:
    """The settings, and the instruments whose mark is furthest from the last price, or whose credit
    values are furthest from the closing price. O(instruments)."""
    rules, securities = state.mark_rules, state.ledger.securities if state.ledger else {}

    def distance_bps(symbol: str) -> int:
        each = securities[symbol]
        lag_bps = (each.short_value - each.long_value) * BASIS_POINTS // max(each.close, 1)
        return max(_distance_bps(state.listings[symbol]), lag_bps)

    apart = [
        symbol
        for symbol, each in securities.items()
        if each.long_value != each.short_value
        or state.listings[symbol].mark_price != state.listings[symbol].auction_reference
    ]
    rows = [
        {
            "symbol": symbol,
            "last_price": state.listings[symbol].auction_reference,
            "mark_price": state.listings[symbol].mark_price,
            "closing_price": state.closing_price(state.listings[symbol]),
            "long_value": securities[symbol].long_value,
            "short_value": securities[symbol].short_value,
        }
        for symbol in nlargest(INSTRUMENTS_LISTED, apart, key=distance_bps)
    ]
    return {
        "is_counted": state.ledger is not None,
        "min_value": rules.min_value,
        "quote_s": rules.quote_s,
        "credit_step_bps": rules.credit_step_bps,
        "firms": len(state.accounts_of),
        "total": len(apart),
        "instruments": rows,
    }
