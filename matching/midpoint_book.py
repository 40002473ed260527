"""The midpoint book of one instrument: undisplayed orders that meet only each other, all at one
price that the owner supplies.

A limit only decides whether an order takes part, so the priority is time. Two orders *fit* if one
trade reaches the minimum quantities of both. See docs/rules/midpoint-book.md.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import OrderedDict
from collections.abc import Iterator, Sequence
from itertools import accumulate
from typing import Final

from sortedcontainers import SortedList

from replicated_exchange.matching.types import BUY, BookOrder

_ANY_PRICE: Final = 2**32


class MidpointBook[O: BookOrder]:
    """Orders in the sequence of their arrival. The price of an order is its limit, or 0.

    No result depends on the two caches. No pair can trade from `quiet_low` to `quiet_high`, so most
    moves of the lit book need no search. `_buys` and `_sales` include all orders that can trade at
    the price `_searched`, so a run of trades needs only one.
    """

    __slots__ = ("_buys", "_limits", "_orders", "_sales", "_searched", "quiet_high", "quiet_low")

    def __init__(self) -> None:
        self._orders: OrderedDict[int, O] = OrderedDict()
        self._limits: tuple[SortedList[int], SortedList[int]] = SortedList(), SortedList()
        """Of the sales and of the purchases."""
        self._buys: OrderedDict[int, O] = OrderedDict()
        self._sales: OrderedDict[int, O] = OrderedDict()
        self._searched, self.quiet_low, self.quiet_high = 0, 0, _ANY_PRICE

    def add(self, order: O) -> None:
        """Append an order. O(log orders)."""
        number, newest = order.order_reference_number, self.newest
        assert order.level is None, f"order {number} stands elsewhere"
        assert newest is None or newest.order_reference_number < number, f"order {number} is older"
        self._orders[number], order.level = order, self
        self._limits[order.side == BUY].add(_limit(order))
        self._forget_searches()

    def remove(self, order: O) -> None:
        """Remove an order. Its `leaves_qty` is unchanged, for the caller to report."""
        del self._orders[order.order_reference_number]
        (self._buys if order.side == BUY else self._sales).pop(order.order_reference_number, None)
        self._limits[order.side == BUY].remove(_limit(order))
        order.level = None
        if not self._orders:
            self.quiet_low, self.quiet_high = 0, _ANY_PRICE

    def take_from(self, order: O, quantity: int) -> None:
        """Reduce an order in place, and remove it if nothing is left."""
        least_qty = order.least_qty
        order.leaves_qty -= quantity
        if not order.leaves_qty:
            self.remove(order)
        elif order.least_qty < least_qty:
            self._forget_searches()

    @property
    def newest(self) -> O | None:
        return next(reversed(self._orders.values()), None)

    def has_both_sides(self, price: int) -> bool:
        """Whether the limits of a purchase and of a sale allow this price. O(1)."""
        asks, bids = self._limits
        return bool(asks and bids and asks[0] <= price <= bids[-1])

    def next_pair(self, price: int) -> tuple[O, O] | None:
        """The two orders that trade next at this price, the older one first: the oldest purchase
        that fits any sale, and the oldest sale that fits it.

        A search is O(orders log orders), and takes place only if the book `has_both_sides`.
        """
        if self.quiet_low <= price <= self.quiet_high:
            return None
        if not self.has_both_sides(price):
            self._note_quiet(price, *self._limits)
            return None
        pair = self._first_pair() if price == self._searched else None
        return pair or self._search(price)

    def _first_pair(self) -> tuple[O, O] | None:
        if (buy := next(iter(self._buys.values()), None)) is not None:
            for sale in self._sales.values():
                if buy.least_qty <= sale.leaves_qty and sale.least_qty <= buy.leaves_qty:
                    is_older = buy.order_reference_number < sale.order_reference_number
                    return (buy, sale) if is_older else (sale, buy)
        return None

    def _search(self, price: int) -> tuple[O, O] | None:
        all_buys = [each for each in self if each.side == BUY]
        all_sales = [each for each in self if each.side != BUY]
        buys = [each for each in all_buys if _limit(each) >= price]
        sales = [each for each in all_sales if each.price <= price]
        self._buys, self._sales = _fitting(buys, sales), _fitting(sales, buys)
        self._searched = price
        if not self._buys:
            sides = _fitting(all_sales, all_buys), _fitting(all_buys, all_sales)
            self._note_quiet(price, *(SortedList(map(_limit, each.values())) for each in sides))
        return self._first_pair()

    def _note_quiet(self, price: int, asks: SortedList[int], bids: SortedList[int]) -> None:
        """Nothing trades at this price, and so at none that reaches no further one of these limits.
        They include those of all orders that fit another one."""
        low, high = 0, _ANY_PRICE
        if asks and bids and asks[0] <= bids[-1]:
            if price >= asks[0]:
                low = next(bids.irange(maximum=price - 1, reverse=True), -1) + 1
            if price <= bids[-1]:
                high = next(asks.irange(minimum=price + 1), _ANY_PRICE) - 1
        if low <= self.quiet_high + 1 and self.quiet_low <= high + 1:
            low, high = min(low, self.quiet_low), max(high, self.quiet_high)
        self.quiet_low, self.quiet_high = low, high

    def _forget_searches(self) -> None:
        self._searched = self.quiet_low = self.quiet_high = 0

    def __iter__(self) -> Iterator[O]:
        return iter(self._orders.values())

    def __len__(self) -> int:
        return len(self._orders)

    def check_invariants(self) -> None:
        for number, order in self._orders.items():
            assert order.order_reference_number == number, f"order {number} has another number"
            assert order.level is self, f"order {number} stands elsewhere"
        for is_buy, limits in enumerate(self._limits):
            expected = sorted(_limit(each) for each in self if (each.side == BUY) == is_buy)
            assert list(limits) == expected, f"the limits are {expected}, not {list(limits)}"


def _limit(order: BookOrder) -> int:
    return order.price or (_ANY_PRICE if order.side == BUY else 0)


def _fitting[O: BookOrder](orders: Sequence[O], others: Sequence[O]) -> OrderedDict[int, O]:
    """The orders that fit at least one of the others, by their reference numbers."""
    sizes = sorted({(each.least_qty, each.leaves_qty) for each in others})
    minimums = [least_qty for least_qty, _ in sizes]
    largest = list(accumulate((leaves_qty for _, leaves_qty in sizes), max, initial=0))
    return OrderedDict(
        (each.order_reference_number, each)
        for each in orders
        if largest[bisect_right(minimums, each.leaves_qty)] >= each.least_qty
    )
