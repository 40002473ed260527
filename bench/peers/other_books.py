"""Four order books from PyPI. As a program: operations as JSON in, figures as JSON out.

The two fastest have no build after Python 3.13, so this file runs in an environment of its own
(deploy/venv.mk), and imports nothing of the exchange.
"""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from decimal import Decimal
from importlib import import_module
from importlib.metadata import version
from typing import Any, Final, NamedTuple, Protocol

SYMBOL: Final = "AAPL"


class Operation(NamedTuple):
    """A new order, or with a `side` of 0 the cancel of the one that had this number. `price` is in
    cents."""

    number: int
    side: int
    price: int
    quantity: int


class Book(Protocol):
    """The part of an order book that is measured."""

    def enter(self, operation: Operation) -> int:
        """Match a limit order and let the rest of it rest; returns the shares that traded."""

    def cancel(self, number: int) -> None:
        """Take out an order that rests."""


class _LightMatchingEngine:
    def __init__(self) -> None:
        self._engine: Any = import_module(
            "lightmatchingengine.lightmatchingengine"
        ).LightMatchingEngine()
        self._orders: dict[int, int] = {}

    def enter(self, operation: Operation) -> int:
        number, side, price, quantity = operation
        order, trades = self._engine.add_order(SYMBOL, price, quantity, side)
        self._orders[number] = order.order_id
        return sum(trade.trade_qty for trade in trades if trade.order_id == order.order_id)

    def cancel(self, number: int) -> None:
        self._engine.cancel_order(self._orders[number], SYMBOL)


class _PyOrderBook:
    def __init__(self) -> None:
        self._module: Any = import_module("pyorderbook")
        self._sides = {1: self._module.Side.BID, 2: self._module.Side.ASK}
        self._book: Any = self._module.Book()
        self._orders: dict[int, Any] = {}

    def enter(self, operation: Operation) -> int:
        number, side, price, quantity = operation
        order = self._module.Order(self._sides[side], SYMBOL, price, quantity)
        self._orders[number] = order
        self._book.match(order)
        return int(quantity - order.quantity)

    def cancel(self, number: int) -> None:
        self._book.cancel(self._orders[number])


class _Litebook:
    def __init__(self) -> None:
        module: Any = import_module("litebook")
        self._sides = {1: module.OrderType.Buy, 2: module.OrderType.Sell}
        self._book = module.OrderBook(tick_size=1.0)
        self._orders: dict[int, Any] = {}

    def enter(self, operation: Operation) -> int:
        number, side, price, quantity = operation
        order = self._book.create_order(self._sides[side], price, quantity)
        self._orders[number] = order.id
        return round(sum(fill.quantity for fill in self._book.add(order)))

    def cancel(self, number: int) -> None:
        self._book.cancel(self._orders[number])


class _CythonOrderBook:
    def __init__(self) -> None:
        self._module: Any = import_module("cython_orderbook")
        self._sides = {1: self._module.OrderSide.BID, 2: self._module.OrderSide.ASK}
        self._book = self._module.OrderBook()
        self._orders: dict[int, Any] = {}

    def enter(self, operation: Operation) -> int:
        number, side, price, quantity = operation
        order = self._module.Order(
            side=self._sides[side], price=Decimal(price), original_quantity=quantity
        )
        self._book.add_limit_order(order)
        self._orders[number] = order.order_id
        return int(quantity - order.remaining_quantity)

    def cancel(self, number: int) -> None:
        self._book.cancel_order(self._orders[number])


_BOOKS: Final[Sequence[tuple[str, str, Callable[[], Book]]]] = (
    ("litebook (Rust)", "litebook", _Litebook),
    ("cython-orderbook", "cython-orderbook", _CythonOrderBook),
    ("lightmatchingengine", "lightmatchingengine", _LightMatchingEngine),
    ("pyorderbook", "pyorderbook", _PyOrderBook),
)
"""Name, distribution on PyPI, maker."""


def timed(book: Book, operations: Sequence[Operation]) -> dict[str, Any]:
    """Run all operations: their rate in CPU time, and the shares that traded."""
    traded = 0
    begun_s = time.process_time()
    for operation in operations:
        if operation.side:
            traded += book.enter(operation)
        else:
            book.cancel(operation.number)
    took_s = time.process_time() - begun_s
    return {"messages_per_s": round(len(operations) / took_s), "shares_traded": traded}


def _figures(operations: Sequence[Operation]) -> Iterator[dict[str, Any]]:
    for name, distribution, make in _BOOKS:
        try:
            book = make()
        except ImportError:
            yield {"name": name, "not_measured": f"pip install {distribution}"}
        else:
            yield {"name": name, "version": version(distribution)} | timed(book, operations)


if __name__ == "__main__":
    print(json.dumps([*_figures([Operation(*each) for each in json.load(sys.stdin)])]))
