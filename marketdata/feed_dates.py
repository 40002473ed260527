"""Dates of feed messages, which ITCH does not have: its time stamps count from midnight.

Every node derives the same table from the log, so a reader of old messages can date them without a
clock of its own.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable
from typing import Final, NamedTuple

DATES_KEPT: Final = 1_000


class DatedMessage(NamedTuple):
    """From message `number` on the date is `day`, in days since 1970 (UTC). `starts_day`: the
    message is System Event O, and from here on books can be built from nothing."""

    number: int
    day: int
    starts_day: bool


class FeedDates:
    """The table, in the order of the numbers. Keeps the last DATES_KEPT entries."""

    def __init__(self, entries: Iterable[DatedMessage] = ()) -> None:
        self._entries = list(entries)

    @property
    def last_day(self) -> int | None:
        """The date of the newest message, None without any."""
        return self._entries[-1].day if self._entries else None

    def append(self, entry: DatedMessage) -> None:
        """Add an entry behind all others."""
        assert not self._entries or entry.number > self._entries[-1].number, f"{entry} is not new"
        self._entries.append(entry)
        del self._entries[:-DATES_KEPT]

    def since(self, number: int) -> list[DatedMessage]:
        """The entry that dates message `number`, and all later ones."""
        return self._entries[max(0, self._index_of(number)) :]

    def merge(self, newer: Iterable[DatedMessage]) -> None:
        """Take what `since` returned elsewhere."""
        known = {entry.number for entry in self._entries}
        self._entries += (entry for entry in newer if entry.number not in known)
        self._entries.sort()
        del self._entries[:-DATES_KEPT]

    def day_of(self, number: int) -> int | None:
        """The date of a message that exists, None when it is older than the table."""
        at = self._index_of(number)
        return self._entries[at].day if at >= 0 else None

    def starts(self, number: int) -> list[int]:
        """Where a reader that needs the messages from `number` on can start, the best place first:
        the last start of a day up to there, then each later one."""
        numbers = [entry.number for entry in self._entries if entry.starts_day]
        return numbers[max(0, bisect_right(numbers, number) - 1) :]

    def _index_of(self, number: int) -> int:
        return bisect_right(self._entries, number, key=lambda entry: entry.number) - 1
