"""The trades that may still be busted: the executions of the commands that traded last.

Nothing is kept of a trade but what its events said, so that trading costs next to nothing for what
is rarely asked: a trade is looked for when it is busted. Memory is bounded by EVENTS_KEPT: the
oldest commands are forgotten first.

The executions of a command are kept as bytes, which never leave the process. As events they would
be ten thousands of tuples and numbers all over the memory, each of which must be fetched again to
be forgotten: that alone was every eighth line of memory that a command had to wait for.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from collections.abc import Iterator, Sequence
from operator import itemgetter
from typing import Any, Final, NamedTuple, TypeAlias

import msgspec

from oms.events import Event, EventKind, OrderExecuted

EVENTS_KEPT = 40_000
"""Events of commands that traded: 10,000 trades, where one order fills another."""

_EXECUTED: Final = int(EventKind.ORDER_EXECUTED)
_SYMBOL: Final = OrderExecuted._fields.index("symbol")
_LAST_PRICE: Final = OrderExecuted._fields.index("last_price")
_ORDER_ID: Final = OrderExecuted._fields.index("order_id")
_MATCH_NUMBER: Final = OrderExecuted._fields.index("match_number")

Executions: TypeAlias = tuple[tuple[int, Event], ...]
"""(place, OrderExecuted) of each side that has traded."""

Made: TypeAlias = tuple[int, int, int, bytes | Executions]
"""What a command that traded has made: number of the first event, how many events, last match
number, its executions as bytes."""


class Bust(NamedTuple):
    """A trade that is void: which the last one was at the time, and what it was."""

    last_match_number: int
    quantity: int = 0
    price: int = 0
    order_ids: tuple[int, ...] = ()


_event_count: Final = itemgetter(1)
_last_match_number: Final = itemgetter(2)
_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(Executions).decode


def _packed(executions: Executions) -> bytes | Executions:
    try:
        return _encode(executions)
    except UnicodeEncodeError:
        return executions  # with a text that no log can have


def _unpacked(made: Made) -> Executions:
    kept = made[3]
    return _decode(kept) if isinstance(kept, bytes) else kept


class Trades:
    """Remembered executions, and which trades are busted: `busted` has them by match number, in the
    order of busts, also those whose executions are forgotten.

    `last_numbers` are the match numbers after which the day before has begun, this day, and the
    trades that are counted for the statistics of this day."""

    __slots__ = ("_count", "_made", "busted", "last_numbers")

    def __init__(self) -> None:
        self._made: deque[Made] = deque()
        self._count = 0
        self.busted: dict[int, Bust] = {}
        self.last_numbers = (0, 0, 0)

    def remember(self, first_event_seq: int, events: list[Event], last_match_number: int) -> None:
        """Keep the executions of one command; its first event and its last trade have these
        numbers."""
        executed = tuple(
            [(place, event) for place, event in enumerate(events) if event[0] == _EXECUTED]
        )
        self.remember_all([(first_event_seq, len(events), last_match_number, _packed(executed))])

    def remember_all(self, commands: Sequence[Made]) -> None:
        """Keep what some commands have made."""
        made = self._made
        made.extend(commands)
        count = self._count + sum(map(_event_count, commands))
        while count > EVENTS_KEPT and len(made) > 1:
            count -= made.popleft()[1]
        self._count = count

    def forget(self) -> None:
        """Another day begins, by rules 3."""
        self._forget_executions()
        self.busted.clear()

    def _forget_executions(self) -> None:
        self._made.clear()
        self._count = 0

    def begin_day(self, last_match_number: int) -> None:
        """Another day begins: trades of the day before can still be busted, of earlier ones not."""
        self._forget_executions()
        _, last_number, last_uncounted = self.last_numbers
        self.last_numbers = (last_number, last_match_number, last_uncounted)
        for number in [number for number in self.busted if number <= last_number]:
            del self.busted[number]

    def begin_market_hours(self, last_match_number: int) -> None:
        """The statistics of the day begin."""
        self._forget_executions()
        self.last_numbers = (*self.last_numbers[:2], last_match_number)

    def find(self, match_number: int) -> list[tuple[int, Event]]:
        """(event number, OrderExecuted) of both sides, in their order; none for a trade that is not
        known any more, or never was. O(log commands kept), and O(events) of the command."""
        made = self._made
        place = bisect_left(made, match_number, key=_last_match_number)
        if place == len(made):
            return []
        first_event_seq = made[place][0]
        return [
            (first_event_seq + place_of_event, event)
            for place_of_event, event in _unpacked(made[place])
            if event[_MATCH_NUMBER] == match_number
        ]

    def of_order(self, order_id: int) -> list[OrderExecuted]:
        """What is remembered of the executions of an order, in their order. O(events kept)."""
        return [
            OrderExecuted(*event)
            for made in self._made
            for _, event in _unpacked(made)
            if event[_ORDER_ID] == order_id
        ]

    def taken_off(self, order_id: int, match_number: int) -> tuple[int, int]:
        """(shares, value) that an order has lost by busts since this trade. O(busts)."""
        lost = [
            (bust.quantity, bust.quantity * bust.price)
            for bust in self.busted.values()
            if order_id in bust.order_ids and bust.last_match_number >= match_number
        ]
        return sum(quantity for quantity, _ in lost), sum(value for _, value in lost)

    def prices_of(self, symbol: str, after: int = 0) -> list[int]:
        """The price of each trade in an instrument that is not busted, behind the match number
        `after`, in the order of trading. O(events kept)."""
        price_of = {
            event[_MATCH_NUMBER]: event[_LAST_PRICE]
            for made in self._made
            for _, event in _unpacked(made)
            if event[_SYMBOL] == symbol
        }
        return [
            price
            for number, price in price_of.items()
            if number > after and number not in self.busted
        ]

    def rows(self) -> Iterator[tuple[int, int, Executions]]:
        """For a snapshot: (number of the first event, how many there are, (place, OrderExecuted) of
        each execution) of each command."""
        for made in self._made:
            yield made[0], made[1], _unpacked(made)

    def heads(self) -> list[tuple[int, int]]:
        """(number of the first event, how many there are) of each command: what a hash needs, since
        the events follow from the log as everything else does."""
        return [(first_event_seq, length) for first_event_seq, length, _, _ in self._made]

    def restore_row(
        self, first_event_seq: int, length: int, executed: Sequence[Sequence[Any]]
    ) -> None:
        """Take a row that `rows` gave; lists pass for tuples."""
        events = tuple((place, tuple(event)) for place, event in executed)
        assert all(0 <= place < length for place, _ in events), f"{length} events, one beyond"
        last_match_number = self._made[-1][2] if self._made else 0
        if events:
            last_match_number = events[-1][1][_MATCH_NUMBER]
        self._made.append((first_event_seq, length, last_match_number, _packed(events)))
        self._count += length
