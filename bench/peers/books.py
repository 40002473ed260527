"""Order books for Python: ours beside four from PyPI, with the same orders, cancels and trades.

The others are books alone, called for each message. So is our OrderBook. The compiled core is
measured as a node uses it: the whole state machine, from packed commands to packed events.
"""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Sequence
from decimal import Decimal
from importlib import import_module
from importlib.metadata import version
from typing import Any, Final, NamedTuple, Protocol

from replicated_exchange import native
from replicated_exchange.cluster.codec import pack_commands
from replicated_exchange.matching.order_book import MatchNumbers, OrderBook
from replicated_exchange.matching.types import BookOrder, OrderType, TimeInForce
from replicated_exchange.native.events import PackedEvents
from replicated_exchange.oms.commands import Command, CommandKind
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.state_machine import ExchangeStateMachine

OPERATIONS: Final = 60_000
SEED: Final = 5
_OPEN_ORDERS: Final = 10_000
_TICKS: Final = 200
_SYMBOL: Final = "AAPL"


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


class _Ours:
    def __init__(self) -> None:
        self._book: OrderBook[BookOrder] = OrderBook(MatchNumbers())
        self._orders: dict[int, BookOrder] = {}

    def enter(self, operation: Operation) -> int:
        number, side, price, quantity = operation
        order = BookOrder(number, side, price * 100, quantity)
        self._orders[number] = order
        executions = self._book.enter(order, int(OrderType.LIMIT), int(TimeInForce.DAY))
        return sum(executed.quantity for executed in executions)

    def cancel(self, number: int) -> None:
        self._book.cancel(self._orders[number])

    def is_open(self, number: int) -> bool:
        return self._orders[number].is_resting


class _LightMatchingEngine:
    def __init__(self) -> None:
        self._engine: Any = import_module(
            "lightmatchingengine.lightmatchingengine"
        ).LightMatchingEngine()
        self._orders: dict[int, int] = {}

    def enter(self, operation: Operation) -> int:
        number, side, price, quantity = operation
        order, trades = self._engine.add_order(_SYMBOL, price, quantity, side)
        self._orders[number] = order.order_id
        return sum(trade.trade_qty for trade in trades if trade.order_id == order.order_id)

    def cancel(self, number: int) -> None:
        self._engine.cancel_order(self._orders[number], _SYMBOL)


class _PyOrderBook:
    def __init__(self) -> None:
        self._module: Any = import_module("pyorderbook")
        self._sides = {1: self._module.Side.BID, 2: self._module.Side.ASK}
        self._book: Any = self._module.Book()
        self._orders: dict[int, Any] = {}

    def enter(self, operation: Operation) -> int:
        number, side, price, quantity = operation
        order = self._module.Order(self._sides[side], _SYMBOL, price, quantity)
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


BOOKS: Final[Sequence[tuple[str, str, Callable[[], Book]]]] = (
    ("this exchange: OrderBook in Python", "", _Ours),
    ("litebook (Rust)", "litebook", _Litebook),
    ("cython-orderbook", "cython-orderbook", _CythonOrderBook),
    ("lightmatchingengine", "lightmatchingengine", _LightMatchingEngine),
    ("pyorderbook", "pyorderbook", _PyOrderBook),
)
"""Name, distribution on PyPI, maker."""


def make_operations(count: int = OPERATIONS, seed: int = SEED) -> list[Operation]:
    """Orders around a middle that walks at random, most of them canceled again, some of which trade
    at once: about _OPEN_ORDERS stay in the book. Only what rests is canceled."""
    chooser = random.Random(seed)
    book = _Ours()
    operations: list[Operation] = []
    living: list[int] = []
    middle = 10_000
    for number in range(1, count + 1):
        middle += chooser.choice((-1, 0, 1))
        if living and chooser.random() < len(living) / (2 * _OPEN_ORDERS):
            at = chooser.randrange(len(living))
            living[at], living[-1] = living[-1], living[at]
            canceled = living.pop()
            if book.is_open(canceled):
                book.cancel(canceled)
                operations.append(Operation(canceled, 0, 0, 0))
            continue
        side = chooser.choice((1, 2))
        distance = int(chooser.paretovariate(1.2)) - 2
        price = middle - min(distance, _TICKS) if side == 1 else middle + min(distance, _TICKS)
        operation = Operation(number, side, price, 100 * chooser.randrange(1, 6))
        book.enter(operation)
        operations.append(operation)
        living.append(number)
    return operations


def measure_books(operations: Sequence[Operation]) -> list[dict[str, Any]]:
    """[{"name", "version", "messages_per_s", "shares_traded"}], or {"name", "not_measured": why}.
    CPU time. Every book must trade the same: a book that does not is told so in `problem`."""
    figures = [_measure_core(operations, count) for count in (100, 1) if native.IS_COMPILED]
    for name, distribution, make in BOOKS:
        try:
            book = make()
        except ImportError:
            figures.append({"name": name, "not_measured": f"pip install {distribution}"})
            continue
        begun_s = time.process_time()
        traded = run(book, operations)
        took_s = time.process_time() - begun_s
        found = {
            "name": name,
            "version": version(distribution) if distribution else "",
            "messages_per_s": round(len(operations) / took_s),
            "shares_traded": traded,
        }
        if figures and traded != figures[0]["shares_traded"]:
            found["problem"] = f"traded {traded} shares, ours {figures[0]['shares_traded']}"
        figures.append(found)
    return figures


def _measure_core(operations: Sequence[Operation], per_call: int) -> dict[str, Any]:
    machine = ExchangeStateMachine()
    instrument = (_SYMBOL, 1, 100, 1, 100_0000, 9_000, 1_000_000)
    reference_data = (instrument,), (("A", "FIRM", 1_000_000, 2**62),), (("S", "A"),)
    machine.apply((CommandKind.LOAD_REFERENCE_DATA, *reference_data), 1)
    machine.apply((CommandKind.SET_TRADING_STATE, "", TradingState.TRADING, ""), 1)
    commands = list(map(_command_of, operations))
    calls = [
        pack_commands(commands[at : at + per_call]) for at in range(0, len(commands), per_call)
    ]
    begun_s = time.process_time()
    for packed in calls:
        machine.apply_packed(packed, 2, 1, PackedEvents())
    took_s = time.process_time() - begun_s
    return {
        "name": f"this exchange: compiled core, {per_call} at a time",
        "version": "",
        "messages_per_s": round(len(operations) / took_s),
        "shares_traded": machine.state.listings[_SYMBOL].day.volume,
    }


def _command_of(operation: Operation) -> Command:
    number, side, price, quantity = operation
    if not side:
        return CommandKind.REDUCE_NUMBERED_ORDER, "S", 0, number, 0
    terms = side, OrderType.LIMIT, TimeInForce.DAY, quantity, price * 100
    return CommandKind.ENTER_NUMBERED_ORDER, "S", 0, number, _SYMBOL, *terms, 0, 0, "", b""


def run(book: Book, operations: Sequence[Operation]) -> int:
    """All operations; returns the shares that traded."""
    traded = 0
    for operation in operations:
        if operation.side:
            traded += book.enter(operation)
        else:
            book.cancel(operation.number)
    return traded
