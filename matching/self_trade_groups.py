"""The prices at which each self-trade group has resting orders in an instrument."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable
from typing import Final, TypeAlias

from matching.types import BookOrder, Side

_BUY: Final = int(Side.BUY)
_SELL: Final = int(Side.SELL)

GroupOfSide: TypeAlias = tuple[int, tuple[str, int]]
"""BUY or SELL, and a self-trade group."""


class SelfTradeGroups:
    """Counts the resting orders of each group by price. An update is O(1) while `is_known`.
    Initially, and after `forget`, `count_all` must be called."""

    __slots__ = ("_prices", "is_known")

    def __init__(self) -> None:
        self._prices: dict[GroupOfSide, Counter[int]] = {}
        self.is_known = False

    def count_all(self, orders: Iterable[BookOrder]) -> None:
        """Rebuild the counts from these orders."""
        self._prices = _counted(orders)
        self.is_known = True

    def forget(self) -> None:
        """Drop the counts, because orders will change without being counted."""
        self._prices = {}
        self.is_known = False

    def count(self, order: BookOrder, change: int) -> bool:
        """Count an order that comes to rest (1) or leaves (-1). Return whether it was the last of
        its group on its side."""
        if not self.is_known or order.self_trade_group is None:
            return False
        key = _key_of(order)
        prices = self._prices.setdefault(key, Counter())
        prices[order.price] += change
        if prices[order.price] == 0:
            del prices[order.price]
        if prices:
            return False
        del self._prices[key]
        return True

    def prices_of(self, side: int, group: tuple[str, int]) -> Collection[int]:
        """The prices at which a group has orders on a side."""
        assert self.is_known, "the groups are not counted"
        return self._prices.get((side, group), ())

    def check_invariants(self, orders: Iterable[BookOrder]) -> None:
        """Assert that the counts match these orders."""
        if self.is_known:
            groups = _counted(orders)
            assert groups == self._prices, f"{self._prices} are the groups of {groups}"


def _counted(orders: Iterable[BookOrder]) -> dict[GroupOfSide, Counter[int]]:
    prices: dict[GroupOfSide, Counter[int]] = {}
    for order in orders:
        if order.self_trade_group is not None:
            prices.setdefault(_key_of(order), Counter())[order.price] += 1
    return prices


def _key_of(order: BookOrder) -> GroupOfSide:
    assert order.self_trade_group is not None
    return _BUY if order.side == _BUY else _SELL, order.self_trade_group
