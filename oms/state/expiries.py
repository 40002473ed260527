"""The open orders that have an expire time, in the order in which they expire."""

from __future__ import annotations

from collections.abc import Iterator

from sortedcontainers import SortedList

from replicated_exchange.oms.state.order_state import Order, SpecialOrder


class Expiries:
    """Holds exactly the open orders with an expire time. A node that was restored from a snapshot
    therefore visits the same entries as one that has run all along."""

    __slots__ = ("_keys", "_orders")

    def __init__(self) -> None:
        self._keys: SortedList[tuple[int, int]] = SortedList()  # (expire time, order_id)
        self._orders: dict[int, tuple[int, SpecialOrder]] = {}  # (expire time, order) by order_id

    def remember(self, order: SpecialOrder) -> None:
        """Note the expire time of an order that is new or replaced. O(log n)."""
        self.discard(order)
        if time_ns := order.terms.expire_time_ns:
            self._orders[order.order_id] = time_ns, order
            self._keys.add((time_ns, order.order_id))

    def discard(self, order: Order) -> None:
        if (known := self._orders.pop(order.order_id, None)) is not None:
            self._keys.remove((known[0], order.order_id))

    def is_due(self, time_ns: int) -> bool:
        """Whether an order expires by `time_ns`."""
        return bool(self._orders) and self._keys[0][0] <= time_ns

    def due(self, time_ns: int, after: tuple[int, int] = (0, 0)) -> Iterator[SpecialOrder]:
        """Yield the orders that expire by `time_ns`, by expire time and then order_id, behind the
        pair `after`. No order may be added or removed meanwhile."""
        for _, order_id in self._keys.irange(after, (time_ns + 1, 0), inclusive=(False, False)):
            yield self._orders[order_id][1]

    def __iter__(self) -> Iterator[tuple[int, int]]:
        yield from self._keys

    def __len__(self) -> int:
        return len(self._orders)
