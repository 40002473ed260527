"""Orders for a part of a lot. Corporate actions leave such parts, and so do trades with them."""

from __future__ import annotations

from replicated_exchange.matching.types import BUY
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import Order
from replicated_exchange.oms.trading.risk import Check, check_round_lot


def checks_for(
    checks: tuple[Check, ...], state: ExchangeState, order: Order, replaced: Order | None = None
) -> tuple[Check, ...]:
    """Return the checks without that of the lot if `order` closes the odd lot of its position, or
    keeps the odd lot of the order that it replaces."""
    lot_size = state.listings[order.symbol].lot_size
    if order.quantity % lot_size == 0 or state.ledger is None or not state.rules.odd_lots_close:
        return checks
    keeps = replaced is not None and (order.quantity - replaced.quantity) % lot_size == 0
    left = 0
    if position := state.ledger.accounts[order.account].positions.get(order.symbol):
        held, is_buy = position.quantity, order.side == BUY
        left = -held - position.open_buy if is_buy else held - position.open_sell
    left += (replaced.leaves_qty if replaced else 0) - (order.quantity - order.cum_qty)
    if keeps or (left >= 0 and left % lot_size == 0):
        return tuple(check for check in checks if check is not check_round_lot)
    return checks
