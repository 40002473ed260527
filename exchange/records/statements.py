"""Reads the statement of an account from the reporting store and the events that the nodes keep."""

from __future__ import annotations

import heapq
from collections.abc import Iterator, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field
from itertools import takewhile
from operator import attrgetter
from typing import Any, Final

from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.reader import EventReader, Position
from replicated_exchange.oms.accounts.statement import (
    CASH,
    OPENING_BALANCE,
    OPENING_CASH,
    Line,
    Statement,
    with_opening,
)
from replicated_exchange.oms.events import BookingReason, Event
from replicated_exchange.posttrade.missed_events import Missed, touching

_MOVE: Final = BookingReason.PARTITION_MOVE.name.lower()


@dataclass(slots=True)
class Excerpt:
    """The lines of a statement whose times are in `period`."""

    statement: Statement
    period: range
    kept_from_ns: int = 0  # the time of the oldest event that is kept
    gaps: list[Missed] = field(default_factory=list)
    total_value: int | None = None  # at the marks, or at the closing prices of a past period
    has_start: bool = False  # the first event of the log is kept
    moved: int | None = None
    """For `joined`: the cash that has moved into this part until now. Such an excerpt is read to
    the end of the log, because the moves before its period are the rest of that sum."""
    _moved_since: int = 0
    _before: dict[str, int] = field(default_factory=dict)
    _lines: list[Line] = field(default_factory=list)

    def add(self, lines: list[Line], *, starts_again: bool = False) -> None:
        """Take the next lines of the statement."""
        if starts_again:
            self._before, self._lines, self._moved_since = {}, [], 0
        for line in lines:
            if line.reason == _MOVE and line.time_ns >= self.period.start:
                self._moved_since += line.amount
            if line.time_ns < self.period.start:
                self._before |= {line.symbol: line.position, CASH: line.cash}
            elif line.time_ns < self.period.stop:
                self._lines.append(line)

    def take(self, seq: int, time_ns: int, event: Event) -> None:
        """Take the next event."""
        was_whole = self.statement.is_whole
        lines = self.statement.take(seq, time_ns, event)
        self.add(lines, starts_again=self.statement.is_whole and not was_whole)

    def is_finished_at(self, time_ns: int) -> bool:
        """Whether later events cannot change the lines."""
        is_known = self.statement.opening is not None and self.moved is None
        return time_ns >= self.period.stop and is_known

    @property
    def since_ns(self) -> int:
        """The time from which the events explain the account's balances."""
        return self.statement.first_ns if self.statement.is_whole else self.kept_from_ns

    def lines(self) -> list[Line]:
        """The balances that are brought forward, as lines without an event, and then the lines of
        the period. Together they sum to the balances at its end."""
        opening, before = self.statement.opening or {}, self._before
        time_ns = max(self.period.start, self.since_ns)
        if time_ns >= self.period.stop:
            return []
        cash = opening.get(CASH, 0) + before.get(CASH, 0)
        forward = Line(0, time_ns, OPENING_BALANCE, 0, CASH, 0, 0, 0, 0, "", cash, 0)
        lines = [forward._replace(amount=cash)] if cash else []
        for symbol in sorted((opening.keys() | before.keys()) - {CASH}):
            if shares := opening.get(symbol, 0) + before.get(symbol, 0):
                lines.append(forward._replace(symbol=symbol, quantity=shares, position=shares))
        return lines + [with_opening(line, opening) for line in self._lines]


def joined(parts: Sequence[Excerpt]) -> Excerpt:
    """The excerpt of an account from those of its parts, as if no cash had moved between them."""
    home, period = parts[0], parts[0].period
    # A further partition starts without cash and shares.
    since_ns = max(each.since_ns for each in parts if each is home or not each.has_start)
    statement = Statement(home.statement.account, 0, since_ns, is_whole=True, opening={})
    whole = Excerpt(statement, range(max(period.start, since_ns), period.stop))
    whole.gaps = [gap for each in parts for gap in each.gaps]
    cash = sum(each._moved_since - (each.moved or 0) for each in parts)
    whole._before[CASH] = cash
    lists = (
        [
            line if line.event_seq else line._replace(time_ns=-1)  # it is brought forward
            for line in each.lines()
            if line.reason != _MOVE and (each is home or line.reason != OPENING_CASH or line.amount)
        ]
        for each in parts
    )
    for line in heapq.merge(*lists, key=attrgetter("time_ns")):
        cash += line.amount
        whole.add([line._replace(cash=cash)])
    return whole


async def read_excerpt(
    readers: tuple[EventReader, EventReader],
    excerpt: Excerpt,
    end: Position,
    cash: int,
    positions: dict[str, int],
    stored: Iterator[Any] | None = None,
) -> None:
    """Fill an excerpt from the start of its period on, until the balances are known. `cash` and
    `positions` are those at `end`. Of the `readers`, the first gets the events of the account, and
    the second those of every entry. `stored` is the answer of a store to the question
    `account_events`; the nodes then add only its newest events. Raises ClientRefused."""
    reader, of_all = readers
    first, _ = await reader.extent()
    gaps, state = await reader.gaps(), next(stored or iter(()), None)
    excerpt.kept_from_ns = time_ns = await _time_of(of_all, first, end)
    last, excerpt.has_start = state["event_seq"] if state else 0, first <= 1
    # A store with lost events, or one that ends before the nodes start, cannot be continued.
    is_usable = last and first - 1 <= last <= (await reader.extent()).end.number
    if (
        stored
        and state
        and is_usable
        and not gaps.around(last)
        and state["first_event_seq"] <= first
    ):
        excerpt.kept_from_ns = min(state["first_time_ns"], time_ns or state["first_time_ns"])
        excerpt.has_start = state["first_event_seq"] <= 1
        excerpt.gaps = touching(state.get("gaps", ()), excerpt.period.start, excerpt.period.stop)
        for seq, time_ns, event in takewhile(lambda each: each[0] <= end.number, stored):
            excerpt.take(seq, time_ns, event)
            if excerpt.is_finished_at(time_ns):
                return
    else:
        last = await _last_before(of_all, excerpt, range(first - 1, end.number + 1), gaps)
    async with aclosing(reader.batches(Position(number=last), end)) as batches:
        async for batch in batches:
            time_ns = batch.time_ns
            for seq, event in batch.events:
                excerpt.take(seq, time_ns, event)
            if excerpt.is_finished_at(time_ns):
                return
    excerpt.add(excerpt.statement.take_balances(end.number, time_ns, cash, positions.items()))


async def _last_before(reader: EventReader, excerpt: Excerpt, positions: range, gaps: Gaps) -> int:
    """The last event before the period, by bisection."""
    low, high, start_ns = positions[0], positions[-1], excerpt.period.start
    while low < high and excerpt.kept_from_ns < start_ns:
        middle = (low + high + 1) // 2
        seq = gaps.number_after(middle - 1)
        is_before = await _time_of(reader, seq, Position(number=positions[-1])) < start_ns
        low, high = (seq, high) if is_before else (low, gaps.at_or_before(middle - 1))
    return low


async def _time_of(reader: EventReader, seq: int, end: Position) -> int:
    """The time of an event, or of the next one that the reader gets."""
    async with aclosing(reader.batches(Position(number=seq - 1), end)) as batches:
        async for batch in batches:
            return batch.time_ns
    return 0
