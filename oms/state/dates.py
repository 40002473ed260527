"""The replicated trade date and time zone. See oms/calendar.py."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from oms.calendar import ZoneChange


class Dates:
    """`date` is the trade date, which lasts until `ends_ns`. Both are 0, and there are no
    `changes`, while an exchange of an earlier release has no replicated zone."""

    __slots__ = ("changes", "date", "ends_ns")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start empty, or restore from the result of `rows`."""
        rows = iter(rows)
        head: Sequence[int] = next(rows, (0, 0))
        self.date, self.ends_ns = head
        self.changes = tuple(ZoneChange(*row) for row in rows)

    def rows(self) -> Iterator[tuple[Any, ...]]:
        if self.changes:
            yield self.date, self.ends_ns
            yield from map(tuple, self.changes)
