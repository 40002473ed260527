"""What a forward split does to a lasting order. See "Open orders" in
docs/rules/corporate-actions.md."""

from __future__ import annotations

from typing import NamedTuple

from replicated_exchange.matching.types import BUY, LASTING, PEGGED, STOPS
from replicated_exchange.oms.price import HIGHEST_PRICE
from replicated_exchange.oms.state.order_state import Order, SpecialOrder, terms_of
from replicated_exchange.oms.state.reference_data import HIGHEST_QUANTITY


class ExSplit(NamedTuple):
    """One forward split. Its methods take orders that are not adjusted yet."""

    new_shares: int
    old_shares: int
    tick_size: int
    last_price: int  # after the split
    is_at_night: int = 0  # as in ExDividend

    def values(self) -> tuple[int, ...]:
        """The fields; that of rules 8 only if it is in use."""
        return self[:] if self.is_at_night else self[:-1]

    def shares(self, shares: int) -> int:
        return shares * self.new_shares // self.old_shares

    def price(self, price: int, *, rounds_up: bool) -> int:
        ticks, rest = divmod(price * self.old_shares, self.new_shares * self.tick_size)
        return (ticks + (rounds_up and rest > 0)) * self.tick_size

    def limit_of(self, order: Order) -> int:
        """No purchase needs more cash, and no resting order comes closer to the other side."""
        limit = self.price(order.price, rounds_up=order.side != BUY and not _waits(order))
        return max(limit, self.tick_size) if order.price and order.side != BUY else limit

    def stop_price_of(self, order: Order, entry_limit: int = 0) -> int:
        """Rounding can merge two prices. A stop price must stay apart from the last price and from
        the new limit of its entry, or a trade at an unchanged value would trigger it."""
        price = self.price(terms_of(order).stop_price, rounds_up=order.side == BUY)
        while _waits(order) and price and price in (self.last_price, entry_limit):
            price += self.tick_size if order.side == BUY else -self.tick_size
        return price

    def spares(self, order: Order) -> bool:
        """Whether an order can follow the split."""
        if not (self.is_at_night or order.time_in_force in LASTING) or order.order_type == PEGGED:
            return False
        if order.order_type in STOPS and not 0 < self.stop_price_of(order) <= HIGHEST_PRICE:
            return False
        fits = self.shares(max(order.quantity, order.display_qty)) <= HIGHEST_QUANTITY
        return fits and (not order.price or self.limit_of(order) > 0)


def _waits(order: Order) -> bool:
    return isinstance(order, SpecialOrder) and order.is_waiting_stop
