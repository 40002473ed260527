"""The cost of expensive commands in the state machine alone, for `exchange dev bench engine`.

Each case is a book that clients have made, and then one more command, or the median of some. Its
figure is the CPU time of the longest log entry. Commands take the way that they take in a node:
through the compiled core, with cash and positions counted. `exchange dev bench stalls` measures how
long other clients wait for such commands in a running exchange.
"""

from __future__ import annotations

import gc
import time
from collections.abc import Callable, Sequence
from random import Random
from statistics import median
from typing import Final

from replicated_exchange.cluster.codec import pack_commands
from replicated_exchange.harness.bench.book_flow import MIDDLE_TICKS, TICK
from replicated_exchange.harness.bench.command_flow import SEED, CommandFlow
from replicated_exchange.harness.bench.figures import NS_PER_S
from replicated_exchange.harness.bench.state_machine_load import prepare, timed
from replicated_exchange.matching.types import OrderType, PegType, Side, TimeInForce
from replicated_exchange.oms.commands import Command, CommandKind
from replicated_exchange.oms.events import Event, EventKind, TradingState
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.terms import Instruction, Terms

_MIDDLE: Final = MIDDLE_TICKS * TICK
_BUY: Final = int(Side.BUY)
_SELL: Final = int(Side.SELL)
_LIMIT: Final = int(OrderType.LIMIT)
_MARKET: Final = int(OrderType.MARKET)
_STOP: Final = int(OrderType.STOP)
_STOP_LIMIT: Final = int(OrderType.STOP_LIMIT)
_PEGGED: Final = int(OrderType.PEGGED)
_ORDERS: Final = 1_000
_INSTRUMENTS: Final = 100
_WITH_MINIMUM: Final = 20
"""So many orders that want many shares at once may an account have there."""
_ALL_OR_NONE: Final = Terms(instructions=int(Instruction.ALL_OR_NONE))
_HIDDEN: Final = Terms(instructions=int(Instruction.HIDDEN))


class _Book:
    """An exchange, and the orders of two clients. Most cases use only its first instrument."""

    def __init__(self) -> None:
        self.machine = ExchangeStateMachine()
        self.now_ns = prepare(self.machine, CommandFlow(_INSTRUMENTS, 0).opening(), 1)
        self._count = 0

    def enter(
        self,
        side: int,
        quantity: int,
        ticks: int,
        terms: Terms | None = None,
        kind: int = _LIMIT,
        symbol: str = "S1",
    ) -> Command:
        """A new order, so many ticks from the middle."""
        self._count += 1
        price = 0 if kind in (_MARKET, _STOP, _PEGGED) else _MIDDLE + ticks * TICK
        order = (side, kind, int(TimeInForce.DAY), quantity, price)
        session = ("C0", "C1")[side == _SELL]
        end = () if terms is None else (tuple(terms),)
        name = f"W{self._count}"
        return (int(CommandKind.ENTER_ORDER), session, self._count, "", name, symbol, *order, *end)

    def apply(self, commands: Sequence[Command]) -> list[tuple[Sequence[Event], float]]:
        """Apply commands as a node does, and the entries that continue them. Returns the events and
        the CPU time in ms of each entry."""
        entries = []
        while commands:
            self.now_ns += 1  # each time stamp has a budget of its own
            events, cpu_s = timed(self.machine, pack_commands(list(commands)), self.now_ns)
            entries.append((events, 1e3 * cpu_s))
            following = self.machine.continuation()
            commands = [] if following is None else [following]
        return entries

    def cost_ms(self, command: Command) -> float:
        """`longest_ms` of an order that must be accepted."""
        cost_ms, kinds = self._run(command)
        assert EventKind.ORDER_ACCEPTED in kinds, f"it was refused: {command}"
        return cost_ms

    def longest_ms(self, command: Command) -> float:
        """CPU time of a command, or of its longest part if later log entries continue it."""
        return self._run(command)[0]

    def _run(self, command: Command) -> tuple[float, set[int]]:
        entries = self.apply([command])
        kinds = {event[0] for events, _ in entries for event in events}
        return max(cost_ms for _, cost_ms in entries), kinds

    def collect(self, orders: int, instruments: int) -> None:
        """Start the call of an opening auction, with orders of which about half will trade."""
        self.apply([_set_state(TradingState.CLOSED), _set_state(TradingState.OPENING_AUCTION)])
        chooser = Random(SEED)
        self.apply(
            [
                self.enter(side, 100, chooser.randint(-50, 50), symbol=f"S{1 + n % instruments}")
                for n in range(orders // 2)
                for side in (_BUY, _SELL)
            ]
        )


def _set_state(state: TradingState) -> Command:
    return (int(CommandKind.SET_TRADING_STATE), "", int(state), "")


def measure_worst_commands() -> dict[str, float]:
    """CPU time in ms, by case."""
    gc.disable()
    return {name: round(measure(_Book()), 3) for name, measure in _CASES.items()}


def _fills_ten_thousand(book: _Book) -> float:
    book.apply([book.enter(_SELL, 1, 0) for _ in range(10 * _ORDERS)])
    return book.cost_ms(book.enter(_BUY, 10 * _ORDERS, 0))


def _market_order_fills_ten_thousand(book: _Book) -> float:
    book.apply([book.enter(_SELL, 1, 0) for _ in range(10 * _ORDERS)])
    return book.cost_ms(book.enter(_BUY, 10 * _ORDERS, 0, kind=_MARKET))


def _meets_icebergs(book: _Book) -> float:
    icebergs = [book.enter(_SELL, 20, 0, Terms(display_qty=1)) for _ in range(_ORDERS)]
    book.apply(icebergs)
    return book.cost_ms(book.enter(_BUY, 19 * _ORDERS, 0))


def _passes_all_or_none(book: _Book) -> float:
    sellers = [book.enter(_SELL, 3, 0, _ALL_OR_NONE) for _ in range(_WITH_MINIMUM)]
    buyers = [book.enter(_BUY, 2, 0, _ALL_OR_NONE) for _ in range(_WITH_MINIMUM)]
    book.apply([*sellers, *buyers, book.enter(_BUY, 1, 0)])
    return median(book.cost_ms(book.enter(_BUY, 1, -5)) for _ in range(20))


def _moves_trailing_stops(book: _Book) -> float:
    book.apply([book.enter(_SELL, 1, 0), book.enter(_BUY, 1, 0)])
    stops = [
        book.enter(_SELL, 1, 0, Terms(trail_amount=(100 + n) * TICK), _STOP) for n in range(_ORDERS)
    ]
    levels = [book.enter(_SELL, 1, 1 + n) for n in range(50)]
    book.apply([*stops, *levels])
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
    book.apply([lowest, book.enter(_SELL, 1, 0), *pegs, *stops])
    return book.cost_ms(book.enter(_BUY, 1, 0))


def _triggers_all_or_none(book: _Book) -> float:
    """Each of them looks at all prices, where there is not enough for any."""
    hidden = [book.enter(_SELL, 1, n % _ORDERS, _HIDDEN) for n in range(10 * _ORDERS)]
    wanted = _ALL_OR_NONE._replace(stop_price=_MIDDLE - TICK)
    stops = [
        book.enter(_BUY, 11 * _ORDERS, _ORDERS, wanted, _STOP_LIMIT) for _ in range(_WITH_MINIMUM)
    ]
    book.apply([*hidden, *stops, book.enter(_BUY, 1, -1)])
    return book.cost_ms(book.enter(_SELL, 1, -1))


def _takes_displays(book: _Book) -> float:
    """Each of those who are triggered takes what all icebergs show, and they show the next part."""
    icebergs = [book.enter(_SELL, 20, 0, Terms(display_qty=1)) for _ in range(_ORDERS)]
    triggered = Terms(stop_price=_MIDDLE - TICK)
    stops = [book.enter(_BUY, _ORDERS, 0, triggered, _STOP) for _ in range(20)]
    book.apply([*icebergs, *stops, book.enter(_BUY, 1, -1)])
    return book.cost_ms(book.enter(_SELL, 1, -1))


def _passes_over_all_or_none(book: _Book) -> float:
    """Each of those who are triggered trades behind all whom it passes over."""
    passed_over = [book.enter(_SELL, 5, 0, _ALL_OR_NONE) for _ in range(_WITH_MINIMUM)]
    stops = [
        book.enter(_BUY, 1, 0, Terms(stop_price=_MIDDLE - TICK), _STOP) for _ in range(_ORDERS)
    ]
    behind = book.enter(_SELL, 2 * _ORDERS, 1, _HIDDEN)
    book.apply([*passed_over, *stops, behind, book.enter(_BUY, 1, -1)])
    return book.cost_ms(book.enter(_SELL, 1, -1))


def _uncrosses(book: _Book, orders: int, instruments: int) -> float:
    book.collect(orders, instruments)
    cost_ms = book.longest_ms(_set_state(TradingState.TRADING))
    assert book.machine.state.match_numbers.last > orders // 10, "the auction has not traded"
    return cost_ms


def _indicates(book: _Book) -> float:
    book.collect(100 * _ORDERS, _INSTRUMENTS)
    book.now_ns += 60 * NS_PER_S
    return book.longest_ms((int(CommandKind.CLOCK_TICK),))


def _hashes(book: _Book) -> float:
    """The work of each node for `exchange cluster hash`, which a child process does."""
    book.apply(list(CommandFlow(_INSTRUMENTS, 100 * _ORDERS).resting()))
    begun_s = time.process_time()
    book.machine.state_hash()
    return 1e3 * (time.process_time() - begun_s)


_CASES: Final[dict[str, Callable[[_Book], float]]] = {
    "fills 10,000 orders": _fills_ten_thousand,
    "a market order fills 10,000 orders": _market_order_fills_ten_thousand,
    "trades with 1,000 icebergs that show a 20th": _meets_icebergs,
    "rests beside 40 all-or-none orders that do not fit": _passes_all_or_none,
    "trades at 50 prices before 1,000 trailing stops": _moves_trailing_stops,
    "triggers 1,000 stop-limits that 100 pegged orders follow": _triggers_stop_limits,
    "triggers 20 all-or-none stop-limits before 1,000 prices": _triggers_all_or_none,
    "triggers 20 stops that each take what 1,000 icebergs show": _takes_displays,
    "triggers 1,000 stops that pass over 20 all-or-none orders": _passes_over_all_or_none,
    "uncrosses 40,000 orders in one instrument": lambda book: _uncrosses(book, 40 * _ORDERS, 1),
    "opens 100 instruments with 100,000 orders": lambda book: _uncrosses(
        book, 100 * _ORDERS, _INSTRUMENTS
    ),
    "a clock tick during the call of that opening": _indicates,
    "hashes a state with 100,000 open orders": _hashes,
}
