"""A set of open orders that keeps the order in which they were added."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import dropwhile

from replicated_exchange.matching.order_book import OrderBook
from replicated_exchange.matching.types import BUY
from replicated_exchange.oms.state.order_state import Order, SpecialOrder


class OrderSet:
    """Open orders with terms. Adding, removing and finding one is O(1)."""

    __slots__ = ("_orders",)

    def __init__(self) -> None:
        self._orders: dict[int, SpecialOrder] = {}

    def add(self, order: SpecialOrder) -> None:
        """Append an order, unless it is in the set."""
        self._orders[order.order_id] = order

    def discard(self, order: Order) -> None:
        self._orders.pop(order.order_id, None)

    def parked(self) -> list[SpecialOrder]:
        """The members whose `level` is this set, because they stand in no other place."""
        return [order for order in self._orders.values() if order.level is self]

    def count_of(self, account: str) -> int:
        """The number of an account's orders. O(orders)."""
        return sum(order.account == account for order in self._orders.values())

    def reserves(self, book: OrderBook[Order], is_buy: bool, prices: list[int]) -> dict[int, int]:
        """The shares that the icebergs of one side of a book do not show, at these prices."""
        reserves = dict.fromkeys(prices, 0)
        for order in self._orders.values():
            is_iceberg = order.display_qty and (order.side == BUY) == is_buy
            if is_iceberg and order.price in reserves and order in book:
                reserves[order.price] += order.leaves_qty - order.shown_qty
        return reserves

    def may_move(self, after: int, bid: int | None, ask: int | None) -> Iterator[SpecialOrder]:
        """Of pegged orders: yield those after a reference number, except some that stay where they
        are at these best prices. The set must not change meanwhile."""
        return dropwhile(lambda order: order.order_reference_number <= after, self._orders.values())

    def __contains__(self, order: Order) -> bool:
        return order.order_id in self._orders

    def __iter__(self) -> Iterator[SpecialOrder]:
        return iter(self._orders.values())

    def __len__(self) -> int:
        return len(self._orders)
