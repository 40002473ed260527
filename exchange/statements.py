"""Reads the statement of an account from the events that the nodes keep."""

from __future__ import annotations

from contextlib import aclosing
from dataclasses import dataclass, field

from cluster.reader import EventReader, Position
from oms.accounts.statement import CASH, OPENING_BALANCE, Line, Statement, with_opening


@dataclass(slots=True)
class Excerpt:
    """The lines of a statement whose times are in `period`."""

    statement: Statement
    period: range
    kept_from_ns: int = 0  # the time of the oldest event that the nodes keep
    _before: dict[str, int] = field(default_factory=dict)
    _lines: list[Line] = field(default_factory=list)

    def add(self, lines: list[Line], *, starts_again: bool = False) -> None:
        """Take the next lines of the statement."""
        if starts_again:
            self._before, self._lines = {}, []
        for line in lines:
            if line.time_ns < self.period.start:
                self._before |= {line.symbol: line.position, CASH: line.cash}
            elif line.time_ns < self.period.stop:
                self._lines.append(line)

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


async def read_excerpt(
    readers: tuple[EventReader, EventReader],
    excerpt: Excerpt,
    end: Position,
    cash: int,
    positions: dict[str, int],
) -> None:
    """Fill an excerpt from the start of its period on, until the balances are known. `cash` and
    `positions` are those at `end`. Of the `readers`, the first gets the events of the account, and
    the second those of every entry. Raises ClientRefused."""
    reader, of_all = readers
    statement, period = excerpt.statement, excerpt.period
    first, _ = await reader.extent()
    excerpt.kept_from_ns = time_ns = await _time_of(of_all, first, end)
    low, high = first - 1, end.number  # the last event before the period is in this range
    gaps = await reader.gaps()
    while low < high and excerpt.kept_from_ns < period.start:
        middle = (low + high + 1) // 2
        seq = gaps.number_after(middle - 1)
        is_before = await _time_of(of_all, seq, end) < period.start
        low, high = (seq, high) if is_before else (low, gaps.at_or_before(middle - 1))
    async with aclosing(reader.batches(Position(number=low), end)) as batches:
        async for batch in batches:
            time_ns = batch.time_ns
            for seq, event in batch.events:
                was_whole = statement.is_whole
                lines = statement.take(seq, time_ns, event)
                excerpt.add(lines, starts_again=statement.is_whole and not was_whole)
            if time_ns >= period.stop and statement.opening is not None:
                return
    excerpt.add(statement.take_balances(end.number, time_ns, cash, positions.items()))


async def _time_of(reader: EventReader, seq: int, end: Position) -> int:
    """The time of an event, or of the next one that the reader gets."""
    async with aclosing(reader.batches(Position(number=seq - 1), end)) as batches:
        async for batch in batches:
            return batch.time_ns
    return 0
