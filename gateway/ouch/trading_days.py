"""The trading days of an OUCH gateway: the name of each one's SoupBinTCP session, and from which
event on a gateway that starts must read.

All that a gateway tells follows from the log, but nobody asks for messages of long ago: it is
enough to read from the beginning of the day before on. What had to be known there is in a small
file that is written once a day. Where it is missing or damaged the log is read from its beginning,
if the nodes still have that."""

from __future__ import annotations

import json
import logging
import os
from collections.abc import Collection
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from crc32c import crc32c

logger = logging.getLogger(__name__)

_HEAD: Final = "OUCH gateway, beginning of a trading day, version 1, checksum "


def session_of_day(first: str, day: int) -> str:
    """The SoupBinTCP session of a trading day, 1 for the first one: the digits at the end of
    `first` count up, and begin anew when they are used up."""
    head = first.rstrip("0123456789")
    width = len(first) - len(head)
    number = int(first[len(head) :] or 0) + day - 1
    return f"{head}{number % 10**width:0{width}}" if width else first


@dataclass(frozen=True, slots=True)
class SessionAtDayStart:
    """What is known of a session when a day begins: the gateway that holds it, "" for none, and the
    terms of the orders that live on (gateway/ouch/outbound.py)."""

    holder: str
    orders: dict[str, bytes]


@dataclass(slots=True)
class DayStart:
    """Where a trading day begins in the log: at the event `event_seq`, the first that is to be
    read. `day` is the number of the day before it, in which all sessions are until then."""

    event_seq: int = 1
    day: int = 1
    sessions: dict[str, SessionAtDayStart] = field(default_factory=dict)


class DayFile:
    """Holds the beginning of the day before this one."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def read(self, session: str, users: Collection[str]) -> DayStart:
        """Where a gateway with this first session and these users has to begin."""
        try:
            head, _, text = self._path.read_text(encoding="ascii").partition("\n")
        except FileNotFoundError:
            return DayStart()
        except (OSError, UnicodeDecodeError) as error:
            logger.warning("%s is ignored, the whole log is read instead: %s", self._path, error)
            return DayStart()
        if head != _head_of(text):
            logger.warning("%s is damaged: the whole log is read instead", self._path)
            return DayStart()
        content = json.loads(text)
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
        """Replace the content, so that it is whole after a crash. When that cannot be done, the
        next start reads more of the log."""
        sessions = {
            name: {
                "holder": known.holder,
                "orders": {order: terms.hex() for order, terms in known.orders.items()},
            }
            for name, known in beginning.sessions.items()
        }
        content = {
            "session": session,
            "event_seq": beginning.event_seq,
            "day": beginning.day,
            "sessions": sessions,
        }
        text = json.dumps(content)
        new = self._path.with_suffix(".new")
        try:
            with new.open("w", encoding="ascii") as file:
                file.write(f"{_head_of(text)}\n{text}")
                file.flush()
                os.fsync(file.fileno())
            new.replace(self._path)
        except OSError as error:
            logger.error("%s cannot be written: %s", self._path, error)


class DayStarts:
    """Where the trading days begin in the log, for a gateway with these users: `first` is the one
    from which on it reads."""

    def __init__(self, path: Path, session: str, users: Collection[str]) -> None:
        self._file = DayFile(path)
        self._file_of_today = DayFile(path.with_name("today"))
        self._session = session
        self._users = users
        self.first = self._file.read(session, users)
        self._starts: dict[int, DayStart] = {}
        """Of the day that is under way, by its number."""
        self._is_saved = True
        today = self._file_of_today.read(session, ())
        if today.sessions:
            self._starts[today.day + 1] = today

    def knows(self, user: str, day: int) -> bool:
        """Whether it is known how this day of a user began: only then may a gateway begin to read
        in the middle of it."""
        beginning = self._starts.get(day)
        return day == 1 or (beginning is not None and user in beginning.sessions)

    def save(self) -> None:
        """Write down how the day that is under way has begun, unless that was done."""
        if not self._is_saved:
            self._is_saved = True
            self._file_of_today.write(self._session, self._starts[max(self._starts)])

    def note_start(self, user: str, day: int, event_seq: int, before: SessionAtDayStart) -> None:
        """The next day of a user begins at this event. Write down where the present one, `day`, has
        begun: from there a gateway reads that starts from now on."""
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


def _head_of(text: str) -> str:
    return f"{_HEAD}{crc32c(text.encode('ascii')):08X}"
