"""The validator's state: books, used numbers, trades. Independent of marketdata/depth.py.

The validator must find errors in the feed and in books built from it, so it shares no code with
them: levels are plain dictionaries, and heaps give the best price.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left
from contextlib import suppress
from dataclasses import dataclass
from heapq import heappop, heappush

_PAGE_BITS = 1024


@dataclass(slots=True)
class OrderInBook:
    """One displayed order with its remaining shares."""

    book: StockInBooks
    reference: int
    side: str
    shares: int
    price: int


class _Side:
    """Orders of one side by price; a dictionary keeps each price's orders in time order."""

    def __init__(self, sign: int) -> None:
        """`sign` is 1 when the lowest price is the best, -1 when the highest is."""
        self._sign = sign
        self._levels: dict[int, dict[int, OrderInBook]] = {}
        self._prices: list[int] = []
        """A heap of signed prices. A price stays in it when its last order leaves."""

    def best_price(self) -> int | None:
        while self._prices:
            price = self._prices[0] * self._sign
            if price in self._levels:
                return price
            heappop(self._prices)
        return None

    def first(self) -> OrderInBook | None:
        """The order that must trade next: the oldest at the best price."""
        price = self.best_price()
        return None if price is None else next(iter(self._levels[price].values()))

    def add(self, order: OrderInBook) -> None:
        level = self._levels.get(order.price)
        if level is None:
            level = self._levels[order.price] = {}
            heappush(self._prices, order.price * self._sign)
        level[order.reference] = order

    def remove(self, order: OrderInBook) -> None:
        level = self._levels[order.price]
        del level[order.reference]
        if not level:
            del self._levels[order.price]


class StockInBooks:
    """One stock: its name, its state, both sides of its book."""

    def __init__(self, locate: int, symbol: str) -> None:
        self.locate = locate
        self.symbol = symbol
        self.state = ""
        """Its trading state; "" before the first Stock Trading Action."""
        self.clear()

    def clear(self) -> None:
        """Empty the book."""
        self.sides = {"B": _Side(-1), "S": _Side(1)}
        self.crossed_reported = False
        """True from the finding of a crossed book until the book is uncrossed."""

    def crossed(self) -> tuple[int, int] | None:
        """Best bid and offer when they could trade with each other: crossed, or locked."""
        bid, offer = self.sides["B"].best_price(), self.sides["S"].best_price()
        if bid is None or offer is None or bid < offer:
            return None
        return bid, offer


class NumberSet:
    """A set of integers that is compact when they are dense: 0.3 bytes each."""

    def __init__(self) -> None:
        self._pages: dict[int, int] = {}

    def add(self, number: int) -> bool:
        """Add a number; True if it is new."""
        page_number, bit = divmod(number, _PAGE_BITS)
        page = self._pages.get(page_number, 0)
        self._pages[page_number] = page | 1 << bit
        return not page >> bit & 1


class Trades:
    """Match numbers in their order, each with its stock and the shares that were printed."""

    def __init__(self) -> None:
        self.count = 0
        self.volume = 0
        self.broken = 0
        self._numbers = array("Q")
        self._locates = array("H")
        self._shares = array("Q")
        self._of_cross = bytearray()
        self._broken = NumberSet()

    @property
    def last(self) -> int:
        """The last match number, 0 before the first."""
        return self._numbers[-1] if self._numbers else 0

    def add(
        self, match_number: int, locate: int, printed_shares: int, *, is_of_cross: bool
    ) -> None:
        """Add a trade whose number is above `last`; `printed_shares` is 0 if it does not count."""
        self._numbers.append(match_number)
        self._locates.append(locate)
        self._shares.append(printed_shares)
        self._of_cross.append(is_of_cross)
        self.count += printed_shares > 0
        self.volume += printed_shares

    def locate_of(self, match_number: int, named: int) -> int | None:
        """The stock locate of a trade; None for an unknown match number.

        A cross prints its trades as one. Trades between two hidden orders still have numbers, which
        precede the next number of the cross. Other stocks may trade in between, so the cross of the
        `named` stock is tried first.
        """
        index = bisect_left(self._numbers, match_number)
        if index == len(self._numbers):
            return None
        if self._numbers[index] == match_number:
            return self._locates[index]
        with suppress(ValueError):
            if self._of_cross[self._locates.index(named, index)]:
                return named
        return self._locates[index] if self._of_cross[index] else None

    def break_trade(self, match_number: int) -> bool:
        """Break a known trade; False if it was already broken."""
        if not self._broken.add(match_number):
            return False
        index = bisect_left(self._numbers, match_number)
        shares = self._shares[index] if self._numbers[index] == match_number else 0
        self.broken += 1
        self.count -= shares > 0
        self.volume -= shares
        return True
