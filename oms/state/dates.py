"""The replicated trade date and time zone. See oms/calendar.py."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

from replicated_exchange.oms.calendar import ZoneChange

_HEAD: Final = (0, 0, 0, False, "")


class Dates:
    """`date` is the trade date, which lasts until `ends_ns`. Both are 0, and there are no
    `changes`, while an exchange of an earlier release has no replicated zone."""

    __slots__ = ("changes", "continues_day", "date", "ends_ns", "midnights", "wanted_zone")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start empty, or restore from the result of `rows`."""
        rows = iter(rows)
        head: Sequence[Any] = next(rows, _HEAD)
        self.date: int = head[0]
        self.ends_ns: int = head[1]
        self.midnights: int = head[2]
        """How often the books were closed while a trading day went on."""
        self.continues_day: bool = head[3]
        """Whether that has happened since the last start of a trading day."""
        self.wanted_zone: str = head[4]
        """The zone of an operator's command, until the leader has started a date in it."""
        self.changes = tuple(ZoneChange(*row) for row in rows)

    @property
    def zone(self) -> str:
        """The replicated zone, or ""."""
        return self.changes[-1].zone if self.changes else ""

    def rows(self) -> Iterator[tuple[Any, ...]]:
        head = self.date, self.ends_ns, self.midnights, self.continues_day, self.wanted_zone
        if head != _HEAD:
            yield head
            yield from map(tuple, self.changes)
