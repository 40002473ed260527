"""Order books for Python: ours beside four from PyPI, with the same orders, cancels and trades.

The others are books alone, called for each message. So is our OrderBook. The compiled core is
measured as a node uses it: the whole state machine, from packed commands to packed events.
"""

from __future__ import annotations

import json
import random
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from bench.peers.other_books import SYMBOL, Operation, timed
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
PYTHON_OF_OTHERS: Final = Path(sys.prefix, "books/bin/python")
_OPEN_ORDERS: Final = 10_000
_TICKS: Final = 200
_ROOT: Final = Path(__file__).resolve().parents[2]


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


def measure_books(
    operations: Sequence[Operation], python: Path = PYTHON_OF_OTHERS
) -> list[dict[str, Any]]:
    """[{"name", "version", "messages_per_s", "shares_traded"}], or {"name", "not_measured": why}.
    CPU time. Every book must trade the same: a book that does not is told so in `problem`."""
    figures = [_measure_core(operations, count) for count in (100, 1) if native.IS_COMPILED]
    ours = {"name": "this exchange: OrderBook in Python", "version": ""}
    figures += [ours | timed(_Ours(), operations), *_measure_others(operations, python)]
    expected = figures[0]["shares_traded"]
    for found in figures:
        if (traded := found.get("shares_traded", expected)) != expected:
            found["problem"] = f"traded {traded} shares, ours {expected}"
    return figures


def _measure_others(operations: Sequence[Operation], python: Path) -> list[dict[str, Any]]:
    if not python.exists():
        return [{"name": "books from PyPI", "not_measured": "make bench-peers, with micromamba"}]
    line = [str(python), "-m", "bench.peers.other_books"]
    answer = subprocess.check_output(line, input=json.dumps(operations), cwd=_ROOT, text=True)
    return list(json.loads(answer))


def _measure_core(operations: Sequence[Operation], per_call: int) -> dict[str, Any]:
    machine = ExchangeStateMachine()
    instrument = (SYMBOL, 1, 100, 1, 100_0000, 9_000, 1_000_000)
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
        "shares_traded": machine.state.listings[SYMBOL].day.volume,
    }


def _command_of(operation: Operation) -> Command:
    number, side, price, quantity = operation
    if not side:
        return CommandKind.REDUCE_NUMBERED_ORDER, "S", 0, number, 0
    terms = side, OrderType.LIMIT, TimeInForce.DAY, quantity, price * 100
    return CommandKind.ENTER_NUMBERED_ORDER, "S", 0, number, SYMBOL, *terms, 0, 0, "", b""
