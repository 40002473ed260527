"""The mark of events that a reader has passed over, because they were gone or met a bug."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime, tzinfo
from typing import Final, NamedTuple, TypedDict

NEVER_NS: Final = 2**63 - 1


class MissedFacts(TypedDict):
    """A Missed in JSON."""

    event_seq: int
    first_event_seq: int
    from_ns: int
    to_ns: int


class Missed(NamedTuple):
    """The events from `first_event_seq` to `event_seq`, which lie between the two times."""

    event_seq: int
    first_event_seq: int
    from_ns: int
    to_ns: int

    def facts(self) -> MissedFacts:
        return {
            "event_seq": self.event_seq,
            "first_event_seq": self.first_event_seq,
            "from_ns": self.from_ns,
            "to_ns": self.to_ns,
        }

    def touches(self, from_ns: int, to_ns: int) -> bool:
        """Whether a period, which ends before `to_ns`, may have some of the events."""
        return self.from_ns < to_ns and from_ns <= self.to_ns

    def period(self, zone: tzinfo = UTC) -> str:
        start, end = (
            f"{datetime.fromtimestamp(time_ns // 10**9, zone):%Y-%m-%d %H:%M:%S %Z}"
            for time_ns in (self.from_ns, min(self.to_ns, NEVER_NS - 1))
        )
        return f"from {start} on" if self.to_ns == NEVER_NS else f"from {start} to {end}"

    def sentence(self, what: str, zone: tzinfo = UTC) -> str:
        """`what` is a subject with its verb, such as "the store is"."""
        events = f"{self.first_event_seq} to {self.event_seq}"
        return f"{what} incomplete {self.period(zone)}, because the events {events} were skipped"


def touching(
    rows: Iterable[Sequence[int]], from_ns: int = 0, to_ns: int = NEVER_NS
) -> list[Missed]:
    """Those rows with the fields of Missed that touch a period."""
    return [each for each in map(Missed._make, rows) if each.touches(from_ns, to_ns)]


def prepare_marks(db: sqlite3.Connection) -> None:
    """Give a file the table `gaps`. It needs no new version, so the previous release can still open
    the file."""
    db.execute(
        "CREATE TABLE IF NOT EXISTS gaps (event_seq INTEGER PRIMARY KEY, "
        "first_event_seq INTEGER NOT NULL, from_ns INTEGER NOT NULL, to_ns INTEGER NOT NULL)"
    )


def marks_in(db: sqlite3.Connection, from_ns: int, to_ns: int) -> list[Missed]:
    """The marks in such a file that touch a period."""
    if db.execute("SELECT 1 FROM sqlite_master WHERE name = 'gaps'").fetchone() is None:
        return []
    return touching(db.execute("SELECT * FROM gaps ORDER BY event_seq"), from_ns, to_ns)
