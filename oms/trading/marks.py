"""How trades move the mark, and the closing price that follows from it. See
docs/rules/marks.md.

A member can trade with itself at any price for nothing, and with a partner for very little. Such
trades set the last price and the band like all others, but must not create equity. The quotes that
bound and move a mark are in mark_quotes.py.
"""

from __future__ import annotations

from collections.abc import Iterable
from heapq import nlargest
from typing import TYPE_CHECKING, Final

from replicated_exchange.matching.types import BUY
from replicated_exchange.oms import wire
from replicated_exchange.oms.events import ClosingPricesStated, Event, EventKind
from replicated_exchange.oms.price import BASIS_POINTS
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import Order
from replicated_exchange.oms.state.trading_state import TRADING, Listing
from replicated_exchange.oms.trading.routing_protection import quoted_prices

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

INSTRUMENTS_LISTED: Final = 100
"""Most instruments in the answer of `mark_facts`."""
FAR_BPS: Final = 1_000
"""A mark that differs from the last price by more than this part of itself is far from it."""
_NEAR_BPS: Final = 200
"""Venues so near to a mark cause no warning, however narrow the collar is."""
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
        counts = state.are_independent(position.account, opposite.account)
        if counts and quantity * (mark if sums_up or mark < price else price) >= min_value:
            listing.kept_price = price
            listing.pull = None
            listing.small_shares = listing.small_value = listing.self_trade_mark = 0
        else:
            is_alone = position is opposite and rules.caps_quotes_after_self_trades
            listing.self_trade_mark = (listing.self_trade_mark or mark) if is_alone else 0
            if not listing.kept_price:
                listing.kept_price = listing.auction_reference
            if counts and sums_up:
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
    kind = EventKind.CLOSING_PRICES_STATED
    date = state.bookings.closing_date
    starts = range(0, len(rows), _PRICES_PER_EVENT)
    parts = (tuple(rows[at : at + _PRICES_PER_EVENT]) for at in starts)
    return [wire.whole(ClosingPricesStated(kind, "", date, prices)) for prices in parts]


def _distance_bps(listing: Listing, price: int) -> int:
    mark = listing.mark_price
    return abs(price - mark) * BASIS_POINTS // mark


def _price_at_venues(state: ExchangeState, listing: Listing) -> int:
    """The price between the venues' bid and offer that is nearest to the mark. It is 0 if they
    cross, or if they have only one side and that does not contradict the mark."""
    (bid, ask), mark = quoted_prices(state, listing), listing.mark_price
    if 0 < ask < bid:
        return 0
    return bid if bid > mark else ask if 0 < ask < mark else mark if bid and ask else 0


def _left_by_venues(state: ExchangeState) -> dict[str, int]:
    """The instruments that trade while the venues are beyond the collar of a liquidation, each with
    that distance."""
    if state.ledger is None:
        return {}
    most_bps = min(max(state.ledger.margin_rules.collar_bps, _NEAR_BPS), FAR_BPS)
    found = {}
    for venue in state.routing.venues.values():
        for symbol, quote in venue.quotes.items():
            listing = state.listings[symbol]
            mark = listing.mark_price
            away = mark * most_bps // BASIS_POINTS
            is_beyond = quote.bid > mark + away or 0 < quote.ask < mark - away
            if is_beyond and listing.trading_state == TRADING and symbol not in found:
                found[symbol] = _distance_bps(listing, _price_at_venues(state, listing) or mark)
    return {symbol: bps for symbol, bps in found.items() if bps >= most_bps}


def far_marks(state: ExchangeState) -> list[str]:
    """The instruments whose mark is far from the venues, or else from the center of a band that is
    not merely older than the venues' prices. O(instruments + quotes of venues)."""
    if state.ledger is None:
        return []
    left = _left_by_venues(state)
    return [
        symbol
        for symbol, each in state.listings.items()
        if symbol in left
        or (
            (each.kept_price != each.last_price or each.quotes or each.move or each.quoted_price)
            and each.mark_price != each.band_reference
            and _distance_bps(each, each.band_reference) > FAR_BPS
            and symbol not in state.ended
            and not _is_near_venues(state, each)
        )
    ]


def _is_near_venues(state: ExchangeState, listing: Listing) -> bool:
    return all(_distance_bps(listing, each) <= FAR_BPS for each in quoted_prices(state, listing))


def mark_facts(state: ExchangeState) -> answers.Marks:
    """The settings, and the instruments whose mark is furthest from the last price or the
    venues, or whose credit values are furthest from the closing price. O(instruments)."""
    rules, securities = state.mark_rules, state.ledger.securities if state.ledger else {}
    left = _left_by_venues(state)

    def distance_bps(symbol: str) -> int:
        each, listing = securities[symbol], state.listings[symbol]
        lag_bps = (each.short_value - each.long_value) * BASIS_POINTS // max(each.close, 1)
        return max(_distance_bps(listing, listing.band_reference), lag_bps, left.get(symbol, 0))

    apart = [
        symbol
        for symbol, each in securities.items()
        if each.long_value != each.short_value
        or symbol in left
        or state.listings[symbol].mark_price != state.listings[symbol].band_reference
    ]
    rows: list[answers.Mark] = [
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
    for row in rows if state.routing.venues else ():
        row["venue_price"] = _price_at_venues(state, state.listings[row["symbol"]])
    return {
        "is_counted": state.ledger is not None,
        "min_value": rules.min_value,
        "quote_s": rules.quote_s,
        "credit_step_bps": rules.credit_step_bps,
        "firms": len(state.accounts_of),
        "total": len(apart),
        "instruments": rows,
    }
