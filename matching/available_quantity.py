"""The quantity on one side that minimum-quantity orders of the other side can trade with.

Only orders without a minimum quantity count, so one sum serves all waiting orders.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from heapq import merge
from typing import Generic, TypeVar

from matching.order_book import OrderBook
from matching.order_pool import OrderPool
from matching.sides import SELL
from matching.types import BookOrder

O = TypeVar("O", bound=BookOrder)  # noqa: E741  the caller's own class of orders


class AvailableQuantity(Generic[O]):
    """Cumulative shares of one side by price, computed lazily from the best level. Prices are
    compared by key (price times `sign`); a smaller key is a better price."""

    __slots__ = ("_keys", "_rest", "_sign", "_sums")

    def __init__(self, displayed: OrderBook[O], hidden: OrderPool[O], side: int) -> None:
        self._sign = sign = 1 if side == SELL else -1
        self._keys: list[int] = []
        self._sums: list[int] = []
        levels = merge(displayed.levels(side), hidden.levels(side), key=lambda each: sign * each[0])
        self._rest: Iterator[tuple[int, int, int]] = levels

    def within(self, limit: int) -> int:
        """Return the shares at this price or better."""
        key = self._sign * limit
        while not self._keys or self._keys[-1] <= key:
            level = next(self._rest, None)
            if level is None:
                break
            price, quantity, _ = level
            self._keys.append(self._sign * price)
            self._sums.append(quantity + (self._sums[-1] if self._sums else 0))
        place = bisect_right(self._keys, key)
        return self._sums[place - 1] if place else 0
