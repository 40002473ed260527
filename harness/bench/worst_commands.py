"""The cost of the most expensive commands that ordinary clients can cause.

Every node applies every command, and all others wait meanwhile: nobody may make one that takes
long by a few cheap ones before it. Each case is a book that clients have made, and then one more
command, or the median of some. All have some thousand orders in them. In the first ten thousand
are filled at once: that much is the price of a price-time book.
"""

from __future__ import annotations

import gc
import time
from collections.abc import Callable
from statistics import median
from typing import Final

from harness.bench.book_flow import MIDDLE_TICKS, TICK
from harness.bench.command_flow import CommandFlow
from matching.types import OrderType, PegType, Side, TimeInForce
from oms.commands import Command, CommandKind
from oms.events import EventKind
from oms.state_machine import ExchangeStateMachine
from oms.terms import Instruction, Terms

_MIDDLE: Final = MIDDLE_TICKS * TICK
_BUY: Final = int(Side.BUY)
_SELL: Final = int(Side.SELL)
_LIMIT: Final = int(OrderType.LIMIT)
_STOP: Final = int(OrderType.STOP)
_STOP_LIMIT: Final = int(OrderType.STOP_LIMIT)
_PEGGED: Final = int(OrderType.PEGGED)
_ORDERS: Final = 1_000
_DEMANDING: Final = 20
"""So many orders that want many shares at once may an account have there."""
_ALL_OR_NONE: Final = Terms(instructions=int(Instruction.ALL_OR_NONE))
_HIDDEN: Final = Terms(instructions=int(Instruction.HIDDEN))


class _Book:
    """One instrument, and a client's orders in it."""

    def __init__(self) -> None:
        self.machine = ExchangeStateMachine()
        self.machine.apply_all(CommandFlow(1, 0).opening(), 1)
        self._count = 0

    def enter(
        self, side: int, quantity: int, ticks: int, terms: Terms | None = None, kind: int = _LIMIT
    ) -> Command:
        """A new order, so many ticks from the middle."""
        self._count += 1
        price = 0 if kind in (_STOP, _PEGGED) else _MIDDLE + ticks * TICK
        order = (side, kind, int(TimeInForce.DAY), quantity, price)
        session = ("C0", "C1")[side == _SELL]
        end = () if terms is None else (tuple(terms),)
        name = f"W{self._count}"
        return (int(CommandKind.ENTER_ORDER), session, self._count, "", name, "S1", *order, *end)

    def cost_ms(self, command: Command) -> float:
        """CPU time of one command."""
        begun_s = time.process_time()
        events = self.machine.apply_all([command], 2)
        cost = 1e3 * (time.process_time() - begun_s)
        assert events[0][0] == EventKind.ORDER_ACCEPTED, f"it was refused: {events[0]}"
        return cost


def measure_worst_commands() -> dict[str, float]:
    """CPU time in ms, by case."""
    gc.disable()
    return {name: round(measure(_Book()), 3) for name, measure in _CASES.items()}


def _fills_ten_thousand(book: _Book) -> float:
    book.machine.apply_all([book.enter(_SELL, 1, 0) for _ in range(10 * _ORDERS)], 2)
    return book.cost_ms(book.enter(_BUY, 10 * _ORDERS, 0))


def _meets_icebergs(book: _Book) -> float:
    icebergs = [book.enter(_SELL, 20, 0, Terms(display_qty=1)) for _ in range(_ORDERS)]
    book.machine.apply_all(icebergs, 2)
    return book.cost_ms(book.enter(_BUY, 19 * _ORDERS, 0))


def _passes_all_or_none(book: _Book) -> float:
    sellers = [book.enter(_SELL, 3, 0, _ALL_OR_NONE) for _ in range(_DEMANDING)]
    buyers = [book.enter(_BUY, 2, 0, _ALL_OR_NONE) for _ in range(_DEMANDING)]
    book.machine.apply_all([*sellers, *buyers, book.enter(_BUY, 1, 0)], 2)
    return median(book.cost_ms(book.enter(_BUY, 1, -5)) for _ in range(20))


def _moves_trailing_stops(book: _Book) -> float:
    book.machine.apply_all([book.enter(_SELL, 1, 0), book.enter(_BUY, 1, 0)], 2)
    stops = [
        book.enter(_SELL, 1, 0, Terms(trail_amount=(100 + n) * TICK), _STOP) for n in range(_ORDERS)
    ]
    levels = [book.enter(_SELL, 1, 1 + n) for n in range(50)]
    book.machine.apply_all([*stops, *levels], 2)
    return book.cost_ms(book.enter(_BUY, 50, 50))


def _triggers_stop_limits(book: _Book) -> float:
    own_side = Terms(peg=int(PegType.PRIMARY))
    pegs = [book.enter(_BUY, 1, 0, own_side, _PEGGED) for _ in range(100)]
    triggered_here = Terms(stop_price=_MIDDLE)
    stops = [
        book.enter(_BUY, 1, n // 10 - _ORDERS // 10, triggered_here, _STOP_LIMIT)
        for n in range(_ORDERS)
    ]
    lowest = book.enter(_BUY, 1, -_ORDERS // 10 - 1)
    book.machine.apply_all([lowest, book.enter(_SELL, 1, 0), *pegs, *stops], 2)
    return book.cost_ms(book.enter(_BUY, 1, 0))


def _triggers_all_or_none(book: _Book) -> float:
    """Each of them looks at all prices, where there is not enough for any."""
    hidden = [book.enter(_SELL, 1, n % _ORDERS, _HIDDEN) for n in range(10 * _ORDERS)]
    wanted = _ALL_OR_NONE._replace(stop_price=_MIDDLE - TICK)
    stops = [
        book.enter(_BUY, 11 * _ORDERS, _ORDERS, wanted, _STOP_LIMIT) for _ in range(_DEMANDING)
    ]
    book.machine.apply_all([*hidden, *stops, book.enter(_BUY, 1, -1)], 2)
    return book.cost_ms(book.enter(_SELL, 1, -1))


def _takes_displays(book: _Book) -> float:
    """Each of those who are triggered takes what all icebergs show, and they show the next part."""
    icebergs = [book.enter(_SELL, 20, 0, Terms(display_qty=1)) for _ in range(_ORDERS)]
    triggered = Terms(stop_price=_MIDDLE - TICK)
    stops = [book.enter(_BUY, _ORDERS, 0, triggered, _STOP) for _ in range(20)]
    book.machine.apply_all([*icebergs, *stops, book.enter(_BUY, 1, -1)], 2)
    return book.cost_ms(book.enter(_SELL, 1, -1))


def _passes_over_all_or_none(book: _Book) -> float:
    """Each of those who are triggered trades behind all whom it passes over."""
    passed_over = [book.enter(_SELL, 5, 0, _ALL_OR_NONE) for _ in range(_DEMANDING)]
    stops = [
        book.enter(_BUY, 1, 0, Terms(stop_price=_MIDDLE - TICK), _STOP) for _ in range(_ORDERS)
    ]
    behind = book.enter(_SELL, 2 * _ORDERS, 1, _HIDDEN)
    book.machine.apply_all([*passed_over, *stops, behind, book.enter(_BUY, 1, -1)], 2)
    return book.cost_ms(book.enter(_SELL, 1, -1))


_CASES: Final[dict[str, Callable[[_Book], float]]] = {
    "fills 10,000 orders": _fills_ten_thousand,
    "trades with 1,000 icebergs that show a 20th": _meets_icebergs,
    "rests beside 40 all-or-none orders that do not fit": _passes_all_or_none,
    "trades at 50 prices before 1,000 trailing stops": _moves_trailing_stops,
    "triggers 1,000 stop-limits that 100 pegged orders follow": _triggers_stop_limits,
    "triggers 20 all-or-none stop-limits before 1,000 prices": _triggers_all_or_none,
    "triggers 20 stops that each take what 1,000 icebergs show": _takes_displays,
    "triggers 1,000 stops that pass over 20 all-or-none orders": _passes_over_all_or_none,
}
