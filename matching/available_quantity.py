"""What the orders of one side offer to those who wait for many shares at once on the other.

Only what anybody can have counts here, added up once for all who wait: shares of orders that take
any number.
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
    """The shares that stand on a side, by price; looked at from the best one on, as far as somebody
    asks. Prices are compared by their keys: the price times `sign`, the smaller the better."""

    __slots__ = ("_keys", "_rest", "_sign", "_sums")

    def __init__(self, displayed: OrderBook[O], hidden: OrderPool[O], side: int) -> None:
        self._sign = sign = 1 if side == SELL else -1
        self._keys: list[int] = []
        self._sums: list[int] = []
        levels = merge(displayed.levels(side), hidden.levels(side), key=lambda each: sign * each[0])
        self._rest: Iterator[tuple[int, int, int]] = levels

    def within(self, limit: int) -> int:
        """How many there are at this price and at better ones."""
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
