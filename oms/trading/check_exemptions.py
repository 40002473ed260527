"""The checks of oms.trading.risk from which an order is exempt.

Corporate actions leave parts of a lot, and so do trades with them. An order may close such a part.
An order from the web may wait for the opening of a closed instrument.
"""

from __future__ import annotations

from replicated_exchange.matching.types import BUY
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import Order
from replicated_exchange.oms.state.trading_state import Listing
from replicated_exchange.oms.trading.repeats import is_of_the_web
from replicated_exchange.oms.trading.risk import (
    Check,
    check_lasting_halt,
    check_round_lot,
    check_trading_state,
)


def checks_for(
    checks: tuple[Check, ...], state: ExchangeState, order: Order, replaced: Order | None = None
) -> tuple[Check, ...]:
    """Return those of the checks that apply to a new order, or to one that replaces another."""
    listing = state.listings[order.symbol]
    if listing.awaits_opening and is_of_the_web(state.sessions[(replaced or order).owner]):
        checks = tuple(check_lasting_halt if e is check_trading_state else e for e in checks)
    if order.quantity % listing.lot_size and _may_have_odd_lot(state, listing, order, replaced):
        checks = tuple(check for check in checks if check is not check_round_lot)
    return checks


def _may_have_odd_lot(
    state: ExchangeState, listing: Listing, order: Order, replaced: Order | None
) -> bool:
    """Whether an order closes the odd lot of its position, or keeps that of the order that it
    replaces."""
    if state.ledger is None or not state.rules.odd_lots_close:
        return False
    lot_size = listing.lot_size
    keeps = replaced is not None and (order.quantity - replaced.quantity) % lot_size == 0
    left = 0
    if position := state.ledger.accounts[order.account].positions.get(order.symbol):
        held, is_buy = position.quantity, order.side == BUY
        left = -held - position.open_buy if is_buy else held - position.open_sell
    left += (replaced.leaves_qty if replaced else 0) - (order.quantity - order.cum_qty)
    return keeps or (left >= 0 and left % lot_size == 0)
