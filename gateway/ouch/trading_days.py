"""Trading days of an OUCH gateway: their SoupBinTCP session names and first events.

All messages derive from the log, but clients can request only the current and the previous day, so
a starting gateway reads from the start of the previous day. A small file, written once a day, holds
the state at that point. If it is missing or damaged, the gateway reads the whole log, provided the
nodes still have it.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Collection
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from gateway.ouch.saved_state import DAY_FORMAT

logger = logging.getLogger(__name__)


def session_of_day(first: str, day: int) -> str:
    """Return the SoupBinTCP session of a trading day (the first is 1). The trailing digits of
    `first` count up and wrap around."""
    head = first.rstrip("0123456789")
    width = len(first) - len(head)
    number = int(first[len(head) :] or 0) + day - 1
    return f"{head}{number % 10**width:0{width}}" if width else first


class SessionAtDayStart(NamedTuple):
    """A session at the start of a day: the gateway that holds it ("" for none), and the terms of
    its live orders (gateway/ouch/outbound.py)."""

    holder: str
    orders: dict[str, bytes]


@dataclass
class DayStart:
    """The start of a trading day in the log. `event_seq` is the first event to read; `day` is the
    number of the preceding day, which all sessions are in until then."""

    event_seq: int = 1
    day: int = 1
    sessions: dict[str, SessionAtDayStart] = field(default_factory=dict)


class DayFile:
    """Stores the start of the previous day."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def read(self, session: str, users: Collection[str]) -> DayStart:
        """Return where a gateway with this first session and these users must start reading."""
        data = DAY_FORMAT.read(self._path)
        if not data:
            return DayStart()
        content = json.loads(data)
        if content["session"] != session or not set(users) <= set(content["sessions"]):
            logger.info("%s belongs to other sessions: the whole log is read instead", self._path)
            return DayStart()
        sessions = {
            name: SessionAtDayStart(
                known["holder"],
                {order: bytes.fromhex(terms) for order, terms in known["orders"].items()},
            )
            for name, known in content["sessions"].items()
        }
        return DayStart(content["event_seq"], content["day"], sessions)

    def write(self, session: str, beginning: DayStart) -> None:
        """Replace the file atomically. If that fails, the next start reads more of the log."""
        sessions = {name: known._asdict() for name, known in beginning.sessions.items()}
        content = {"session": session, **vars(beginning), "sessions": sessions}
        try:
            DAY_FORMAT.write(self._path, json.dumps(content, default=bytes.hex).encode())
        except OSError as error:
            logger.error("%s cannot be written: %s", self._path, error)


class DayStarts:
    """The starts of trading days in the log, for a gateway with these users. The gateway reads from
    `first` on."""

    def __init__(self, path: Path, session: str, users: Collection[str]) -> None:
        self._file = DayFile(path)
        self._file_of_today = DayFile(path.with_name("today"))
        self._session = session
        self._users = users
        self.first = self._file.read(session, users)
        self._starts: dict[int, DayStart] = {}
        """The start of the current day, by its number."""
        self._is_saved = True
        today = self._file_of_today.read(session, ())
        # A user that neither file has needs the days of the whole log counted again.
        if today.sessions and (self.first.sessions or set(users) <= set(today.sessions)):
            self._starts[today.day + 1] = today
        self._first_events = {each.day + 1: each.event_seq for each in self._starts.values()}
        """Day -> its first event, as far as this process knows."""
        if self.first.sessions:
            self._first_events[self.first.day + 1] = self.first.event_seq
        self.today = max(self._first_events, default=1)

    def day_of(self, event_seq: int) -> int:
        """The trading day of an event, counted by the users that the exchange has had longest."""
        return max((day for day, seq in self._first_events.items() if seq <= event_seq), default=1)

    def first_needed(self) -> int:
        """The event from which a process that starts now would read."""
        return self._first_events.get(self.today - 1, 1)

    def add_users(self, users: Collection[str]) -> None:
        """Record that these users had no events before today, so that the next process need not
        read the whole log for them."""
        self._users = [*self._users, *users]
        nothing = dict.fromkeys(users, SessionAtDayStart("", {}))
        previous = self._file.read(self._session, ())
        if previous.sessions:
            previous.sessions |= nothing
            self._file.write(self._session, previous)
        if self.today in self._starts:
            self._starts[self.today].sessions |= nothing
            self._is_saved = False

    def knows(self, user: str, day: int) -> bool:
        """Whether the start of this day is known for a user. Only then may a gateway start reading
        in the middle of the day."""
        beginning = self._starts.get(day)
        return day == 1 or (beginning is not None and user in beginning.sessions)

    def save(self) -> None:
        """Save the start of the current day, unless it is saved."""
        if not self._is_saved:
            self._is_saved = True
            self._file_of_today.write(self._session, self._starts[max(self._starts)])

    def note_start(self, user: str, day: int, event_seq: int, before: SessionAtDayStart) -> None:
        """Record that a user's next day starts at this event, and save the start of the ending day,
        `day`: a restarted gateway now reads from there."""
        beginning = self._starts.get(day + 1)
        if beginning is None:
            known = self._starts.pop(day, None)
            if known is not None:
                for name in self._users:  # the cluster may not know all of them
                    known.sessions.setdefault(name, SessionAtDayStart("", {}))
                self._file.write(self._session, known)
            self._starts[day + 1] = beginning = DayStart(event_seq, day)
        self._is_saved = False
        beginning.event_seq = min(beginning.event_seq, event_seq)
        beginning.sessions[user] = before
        self._first_events[day + 1] = min(self._first_events.get(day + 1, event_seq), event_seq)
        self.today = max(self.today, day + 1)
