"""The orders and price levels of all books of a feed.

A feed has a million orders and few readers, so the layout favors updates over reads.

* An order is one integer in a dictionary by reference number. A level is one integer in a
  dictionary by place. The garbage collector has nothing to traverse.

      side    stock locate 16 bits | 1 bit, set for a sell
      place   side | rank 32 bits
      order   place | shares 32 bits
      level   number of orders | their shares 64 bits

* A lower rank is better: it is the price of a sell, or the complement of the price of a buy. So the
  places of a side sort like its prices (matching/level_keys.py).
* A dictionary keeps insertion order, so the orders of a level are in priority.

The compiled core has a class with the same methods (native/src/marketdata/feed_orders.c).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import TYPE_CHECKING, Final, TypeAlias

from replicated_exchange import native
from replicated_exchange.matching.level_keys import LevelKeys

if TYPE_CHECKING:
    from replicated_exchange.native import core

_BITS: Final = 32
_LOW_BITS: Final = (1 << _BITS) - 1
_ORDERS_AT: Final = 64
_ONE_ORDER: Final = 1 << _ORDERS_AT

FeedOrder: TypeAlias = tuple[int, int, int, int]
"""Side, reference number, price, shares."""
Orders: TypeAlias = "FeedOrders | core.FeedOrders"


class FeedError(ValueError):
    """A message contradicts earlier ones: the feed or its reader is wrong."""


def new_orders() -> Orders:
    """Empty books, in the compiled core if there is one."""
    return native.core.FeedOrders(FeedError) if native.IS_COMPILED else FeedOrders()


def side_key(stock_locate: int, code: str) -> int:
    """The `side` of an instrument and a Buy/Sell Indicator."""
    return stock_locate << 1 | (code == "S")


def _flipped(side: int, value: int) -> int:
    """The rank of a price, or the price of a rank."""
    return value if side & 1 else value ^ _LOW_BITS


class FeedOrders:
    """Changes raise FeedError if they contradict the books."""

    def __init__(self) -> None:
        self._orders: dict[int, int] = {}
        self._levels: dict[int, int] = {}
        self._places: dict[int, LevelKeys] = {}

    def __len__(self) -> int:
        return len(self._orders)

    def apply_frequent(self, messages: Sequence[bytes], place: int, first: int) -> int:
        """Apply ITCH messages from an index on while they only add, move, execute or remove orders
        or report hidden trades, and return the index reached. The message at index 0 has the number
        `first`. Only the compiled class applies any."""
        return place

    def apply_quoted(self, messages: Sequence[bytes], place: int, changed: set[int]) -> int:
        """`apply_frequent` with `first` 0, which also adds to `changed` the stock locate of each
        message that changes the `quote` of its instrument."""
        return place

    def quote(self, locate: int) -> tuple[int, int, int, int]:
        """The price and the shares of the best bid, and of the best offer; 0 for an empty side."""
        bids, asks = self.levels(locate << 1, 1), self.levels(locate << 1 | 1, 1)
        return (bids[0][:2] if bids else (0, 0)) + (asks[0][:2] if asks else (0, 0))

    def add_side(self, side: int, stock: bytes, trades: bytearray) -> None:
        """Start a side of a book. `stock` is the field of its messages, and `apply_frequent`
        appends to `trades` (marketdata.trades.BookTrades.arrived)."""
        self._places[side] = LevelKeys()

    def enter(self, side: int, reference: int, shares: int, price: int) -> None:
        """Put an order last in its level."""
        if reference in self._orders:
            raise FeedError(f"order {reference} is added twice")
        if not shares:
            raise FeedError(f"order {reference} has no shares")
        place = side << _BITS | (price if side & 1 else price ^ _LOW_BITS)
        self._orders[reference] = place << _BITS | shares
        level = self._levels.get(place)
        if level is None:
            self._levels[place] = _ONE_ORDER + shares
            self._places[side].add(place)
        else:
            self._levels[place] = level + _ONE_ORDER + shares

    def remove(self, locate: int, reference: int) -> int:
        """Remove an order and return its side."""
        order = self._order_of(locate, reference)
        del self._orders[reference]
        self._reduce(order >> _BITS, _ONE_ORDER + (order & _LOW_BITS))
        return order >> 2 * _BITS

    def take_off(self, locate: int, reference: int, shares: int) -> int:
        """Reduce an order, remove it at 0 shares, and return its price."""
        order = self._order_of(locate, reference)
        place, left = order >> _BITS, (order & _LOW_BITS) - shares
        if left < 0 or not shares:
            raise FeedError(f"{shares} shares of order {reference}, which has {left + shares}")
        if left:
            self._orders[reference] = order - shares
            self._reduce(place, shares)
        else:
            del self._orders[reference]
            self._reduce(place, _ONE_ORDER + shares)
        return _flipped(place >> _BITS, place & _LOW_BITS)

    def _order_of(self, locate: int, reference: int) -> int:
        order = self._orders.get(reference)
        if order is None:
            raise FeedError(f"order {reference} is not in any book")
        own = order >> 2 * _BITS + 1
        if own != locate:
            raise FeedError(
                f"order {reference} is of stock locate {own} and the message says {locate}"
            )
        return order

    def _reduce(self, place: int, part: int) -> None:
        """Reduce a level, and remove it with its last order."""
        left = self._levels[place] - part
        if left:
            self._levels[place] = left
        else:
            del self._levels[place]
            self._places[place >> _BITS].remove(place)

    def move_last(self, reference: int) -> None:
        """Move an order, if present, to the end of its price level."""
        if reference in self._orders:
            self._orders[reference] = self._orders.pop(reference)

    def clear(self) -> None:
        """Empty all books."""
        self._orders.clear()
        self._levels.clear()
        self._places = {side: LevelKeys() for side in self._places}

    def find(self, reference: int) -> FeedOrder | None:
        """An order, if it is in a book."""
        order = self._orders.get(reference)
        return None if order is None else _described(reference, order)

    def in_sequence(self, side: int = -1) -> Iterator[FeedOrder]:
        """The orders of a side (-1: of all), in the order in which they got their priority.
        O(orders of all books). Nothing may change during the iteration."""
        for reference, order in self._orders.items():
            if side < 0 or order >> 2 * _BITS == side:
                yield _described(reference, order)

    def levels(self, side: int, depth: int | None) -> list[tuple[int, int, int]]:
        """(price, shares, orders) of the best levels of a side; of all for None."""
        levels = self._levels
        return [
            (_flipped(side, place & _LOW_BITS), *divmod(levels[place], _ONE_ORDER)[::-1])
            for place in islice(self._places[side], depth)
        ]


def _described(reference: int, order: int) -> FeedOrder:
    side = order >> 2 * _BITS
    return side, reference, _flipped(side, order >> _BITS & _LOW_BITS), order & _LOW_BITS
