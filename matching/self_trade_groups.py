"""The sides on which each self-trade group has resting orders in an instrument."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Final, Protocol, TypeAlias

from replicated_exchange.matching.types import BUY, SELL, BookOrder

GroupOfSide: TypeAlias = tuple[int, tuple[str, int]]
"""BUY or SELL, and a self-trade group."""

_ORDERS_PER_COMMAND: Final = 256
"""Counting so many orders takes about as long as one command."""


class Place(Protocol):
    """A book or a pool."""

    def group_sizes(self) -> Mapping[GroupOfSide, int]: ...
    def __len__(self) -> int: ...


def sizes_of(orders: Iterable[BookOrder]) -> Mapping[GroupOfSide, int]:
    """The number of orders of each group and side."""
    return Counter(
        (BUY if order.side == BUY else SELL, order.self_trade_group)
        for order in orders
        if order.self_trade_group is not None
    )


class SelfTradeGroups:
    """Counts the resting orders of each group and side, from the first query until `forget`."""

    __slots__ = ("_places", "_sizes", "_unused", "_worth", "is_known")

    def __init__(self, *places: Place) -> None:
        self._places = places
        self.forget()

    def forget(self) -> None:
        """Drop the counts, because orders will change without being counted."""
        self._sizes: Counter[GroupOfSide] = Counter()
        self.is_known = False
        self._unused = self._worth = 0

    def has_aged(self) -> bool:
        """Note a command. Return whether the commands since the last query have taken longer than
        counting all orders again would."""
        self._unused += 1
        return self.is_known and self._unused > self._worth

    def count(self, order: BookOrder, change: int) -> bool:
        """Count an order that comes to rest (1) or leaves (-1). Return whether it was the last of
        its group on its side. O(1)."""
        if not self.is_known or order.self_trade_group is None:
            return False
        key = BUY if order.side == BUY else SELL, order.self_trade_group
        self._sizes[key] += change
        if self._sizes[key]:
            return False
        del self._sizes[key]
        return True

    def has_orders(self, side: int, group: tuple[str, int] | None) -> bool:
        """Whether a group has orders on a side. O(orders) if a recount is needed."""
        if group is None:
            return False
        if not self.is_known:
            self._sizes, self.is_known = self._count_all(), True
            self._worth = 1 + sum(map(len, self._places)) // _ORDERS_PER_COMMAND
        self._unused = 0
        return (side, group) in self._sizes

    def _count_all(self) -> Counter[GroupOfSide]:
        sizes: Counter[GroupOfSide] = Counter()
        for place in self._places:
            sizes.update(place.group_sizes())
        return sizes

    def check_invariants(self) -> None:
        if self.is_known:
            assert self._sizes == self._count_all(), f"{self._sizes} are not the groups"
