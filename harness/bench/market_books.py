"""The order books as the members of the flow `market` expect them to be. Prices are in ticks."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from heapq import heapify, heappop, heappush
from itertools import count as counting
from typing import Final

BID, OFFER = 1, -1
"""The side of an order is the direction in which its price improves."""
_NOT_LISTED: Final = -1
_arrivals = counting()


@dataclass(slots=True, eq=False)
class Order:
    """`key` is the number of its ClOrdID. `price` is the stop price too, if it has one."""

    key: int
    account: int
    book: Book
    side: int
    price: int
    quantity: int
    leaves: int = 0
    is_market: bool = False
    exits: Sequence[Order] = ()
    """The take-profit and the stop-loss of a bracket's entry."""
    other_exit: Order | None = None
    place: int = _NOT_LISTED
    """In OpenOrders."""
    note: str = ""
    fields: str = ""
    lifetime: str = "59=0\x01"


class OpenOrders(list[Order]):
    """The orders that members may cancel or replace, roughly by age. Each change is O(1)."""

    def add(self, order: Order) -> None:
        order.place = len(self)
        self.append(order)

    def add_at(self, order: Order, place: int) -> None:
        """Add an order among the older ones."""
        self.add(order)
        self._swap(order, self[place])

    def discard(self, order: Order) -> None:
        if order.place != _NOT_LISTED:
            self._swap(order, self[-1])
            self.pop().place = _NOT_LISTED

    def _swap(self, one: Order, other: Order) -> None:
        one.place, other.place = other.place, one.place
        self[one.place] = one
        self[other.place] = other


class _Queue:
    """Orders by rank, the lowest first, and then by time. Ended orders are dropped lazily."""

    def __init__(self) -> None:
        self.heap: list[tuple[int, int, Order]] = []
        self._prune_at = 0

    def push(self, rank: int, order: Order) -> None:
        if len(self.heap) > self._prune_at:
            self.heap[:] = [entry for entry in self.heap if entry[-1].leaves]
            heapify(self.heap)
            self._prune_at = 2 * len(self.heap) + 32
        heappush(self.heap, (rank, next(_arrivals), order))

    def first(self, worst_rank: float) -> Order | None:
        while self.heap:
            rank, _, order = self.heap[0]
            if rank > worst_rank:
                break
            if order.leaves:
                return order
            heappop(self.heap)
        return None


class Book:
    """One instrument, with price-time priority, stops and brackets."""

    def __init__(
        self, symbol: str, price: int, listed: OpenOrders, on_filled: Callable[[Order], None]
    ) -> None:
        self.symbol = symbol
        self.opening = self.middle = self.goal = price
        """Members place their orders around `middle`, which moves towards `goal`."""
        self.near = {BID: 0, OFFER: 0}
        """The orders so far that were entered next to the middle."""
        self.accounts: set[int] = set()
        """Those that have entered an order."""
        self.lots: deque[tuple[int, int, int]] = deque()
        """The shares that cash accounts can sell: from which key on, the account, the quantity."""
        self._listed = listed
        self._on_filled = on_filled
        self._resting = {BID: _Queue(), OFFER: _Queue()}
        self._stops = {BID: _Queue(), OFFER: _Queue()}

    def best(self, side: int, count: int, worst_price: int) -> list[Order]:
        """The first `count` orders of a side, as far as they reach `worst_price`."""
        queue, entries = self._resting[side], []
        for _ in range(count):
            if queue.first(-side * worst_price) is not None:
                entries.append(heappop(queue.heap))
        for entry in entries:
            heappush(queue.heap, entry)
        return [order for _, _, order in entries]

    def enter_stop(self, order: Order) -> None:
        order.leaves = order.quantity
        self._stops[order.side].push(order.side * order.price, order)

    def enter(self, order: Order) -> None:
        """Let an order trade, and then the orders that its trades activate or trigger."""
        order.leaves = order.quantity
        arriving = [order]
        for each in arriving:
            self._trade(each, arriving)

    def cancel(self, order: Order) -> None:
        """One exit of a bracket ends with the other."""
        for each in (order, order.other_exit):
            if each is not None:
                each.leaves = 0
                self._listed.discard(each)

    def _trade(self, order: Order, arriving: list[Order]) -> None:
        side = order.side
        limit = float("inf") if order.is_market else side * order.price
        while order.leaves and (resting := self._resting[-side].first(limit)):
            shares = min(order.leaves, resting.leaves)
            for each in (order, resting):
                each.leaves -= shares
                if not each.leaves:
                    self._fill(each, arriving)
            self._trigger(resting.price, arriving)
        if order.is_market:
            self.cancel(order)
        elif order.leaves:
            self._resting[side].push(-side * order.price, order)

    def _fill(self, order: Order, arriving: list[Order]) -> None:
        self.cancel(order)
        self._on_filled(order)
        if order.exits:
            profit, loss = order.exits
            profit.other_exit, loss.other_exit = loss, profit
            profit.leaves = profit.quantity
            self._listed.add(profit)
            arriving.append(profit)
            self.enter_stop(loss)

    def _trigger(self, price: int, arriving: list[Order]) -> None:
        for side, stops in self._stops.items():
            while stop := stops.first(side * price):
                heappop(stops.heap)
                arriving.append(stop)
                if (profit := stop.other_exit) is not None:
                    stop.other_exit = profit.other_exit = None
                    self.cancel(profit)
