"""What a cash dividend does to the prices of a lasting order. See "Open orders" in
docs/rules/corporate-actions.md."""

from __future__ import annotations

from typing import NamedTuple

from replicated_exchange.matching.types import BUY, LASTING, PEGGED, STOPS
from replicated_exchange.oms.price import HIGHEST_PRICE
from replicated_exchange.oms.state.order_state import Order, SpecialOrder


class ExDividend(NamedTuple):
    """One change of an instrument's prices by a dividend, or by its correction."""

    fall: int  # on the tick grid; below 0 if a correction has lowered the dividend
    known_through: int  # prices with a higher reference number were set after the dividend
    is_at_night: int = 0  # all orders wait for the next day, whatever their time in force is

    def values(self) -> tuple[int, ...]:
        """The fields; that of rules 8 only if it is in use."""
        return self[:] if self.is_at_night else self[:-1]

    def spares(self, order: Order) -> bool:
        """Whether an order that is not adjusted yet can follow the change."""
        if not (self.is_at_night or order.time_in_force in LASTING) or order.order_type == PEGGED:
            return False
        limit, stop_price = prices_to_move(order)
        if max(limit, stop_price) - self.fall > HIGHEST_PRICE:
            return False
        return not 0 < (limit if order.side == BUY else stop_price) <= self.fall


def prices_to_move(order: Order) -> tuple[int, int]:
    """The limit and the stop price of an order, each 0 unless it follows a dividend."""
    stop_price = 0
    if isinstance(order, SpecialOrder) and order.is_waiting_stop:
        if order.side == BUY:
            return 0, 0
        stop_price = order.stop_price
    return order.price if order.side == BUY or order.order_type in STOPS else 0, stop_price
