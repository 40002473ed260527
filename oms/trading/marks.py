"""Which trades move the price at which positions count, and which use up a locate.

A member can trade with itself at any price for nothing, and with a partner for very little. Such
trades set the last price and the band like all others, but must not create equity.
"""

from __future__ import annotations

from heapq import nlargest
from typing import Any, Final

from matching.types import BUY
from oms.accounts.ledger import AccountState
from oms.price import BASIS_POINTS
from oms.state.exchange_state import ExchangeState
from oms.state.order_state import Order
from oms.state.trading_state import Listing

INSTRUMENTS_LISTED: Final = 100
"""Most instruments in the answer of `mark_facts`."""


def note_trade(
    state: ExchangeState, listing: Listing, one: Order, other: Order, quantity: int, price: int
) -> None:
    """Record a trade between two orders. Both positions have booked it, and the listing's last
    price is still an earlier one."""
    position, opposite = one.position, other.position
    if position is None or opposite is None:
        return
    if state.rules.only_market_trades_move_marks:
        mark = position.security.mark
        lower = price if price < mark else mark
        if moves_mark(state, position.account, opposite.account, quantity, lower):
            listing.kept_price = price
        elif not listing.kept_price:
            listing.kept_price = listing.auction_reference
    if position.security.is_hard_to_borrow and state.rules.sales_use_up_locates:
        (opposite if one.side == BUY else position).use_locate(quantity)


def moves_mark(
    state: ExchangeState, one: AccountState, other: AccountState, quantity: int, price: int
) -> bool:
    """`price` is the lower of the trade's price and the mark. Otherwise small trades could lift the
    band to a price at which a single share is large enough."""
    return one.firm is not other.firm and quantity * price >= state.mark_rules.min_value


def mark_facts(state: ExchangeState) -> dict[str, Any]:
    """The setting, and the instruments whose last price is furthest from their mark price.
    O(instruments)."""
    apart = [each for each in state.listings.values() if each.mark_price != each.auction_reference]

    def distance_bps(listing: Listing) -> int:
        difference = abs(listing.auction_reference - listing.mark_price)
        return difference * BASIS_POINTS // listing.mark_price

    rows = [
        {"symbol": each.symbol, "last_price": each.auction_reference, "mark_price": each.mark_price}
        for each in nlargest(INSTRUMENTS_LISTED, apart, key=distance_bps)
    ]
    setting = {"is_counted": state.ledger is not None, "min_value": state.mark_rules.min_value}
    setting["firms"] = len(state.accounts_of)
    return setting | {"total": len(apart), "instruments": rows}
