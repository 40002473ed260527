"""Trading days of an OUCH gateway: their SoupBinTCP session names, and where a session starts.

All messages derive from the log, but clients can request only the current and the previous day, and
OUCH orders end with their day. So a session without a saved state needs nothing but the events
since the start of the previous day. The nodes know where that is (gateway/days.py).
"""

from __future__ import annotations

from string import ascii_uppercase
from typing import NamedTuple

from replicated_exchange.gateway.days import Today


def session_of_day(first: str, day: int, restored_s: int = 0) -> str:
    """Return the SoupBinTCP session of a trading day (the first is 1). The trailing digits of
    `first` count up and wrap around.

    The lost part of a restore or a rescue may have used the names of any number of days. So the
    time of the latest one, `restored_s`, replaces `first`, as seven letters and three digits.
    """
    if restored_s:
        letters = (ascii_uppercase[restored_s // 26**place % 26] for place in reversed(range(7)))
        first = f"{''.join(letters)}001"
    head = first.rstrip("0123456789")
    width = len(first) - len(head)
    number = int(first[len(head) :] or 0) + day - 1
    return f"{head}{number % 10**width:0{width}}" if width else first


class SessionStart(NamedTuple):
    """A session without messages after event `event_seq`, in trading day `day`. `is_partial`: it
    may have had messages on that day, so it can serve only later days."""

    event_seq: int = 0
    day: int = 1
    is_partial: bool = False
    holder: str = ""


class Days:
    """The trading days of the events that a gateway reads."""

    def __init__(self) -> None:
        self.today = 1
        self.reported: Today | None = None
        """The latest answer of the nodes."""
        self._starts: dict[int, int] = {}
        """Day -> its first event, as far as this process knows."""
        self._earlier_day = 1
        """The day of the events before those in `_starts`."""

    def learn(self, today: Today, starts: dict[int, int]) -> None:
        """Take the answers of the nodes. `starts` may be empty if no event of an earlier day will
        be read."""
        self.reported = today
        self.today = max(self.today, today.day)
        self._starts |= starts
        self._earlier_day = min(self._starts, default=today.day + 1) - 1

    def note_start(self, day: int, event_seq: int) -> None:
        """Record that a day has started at this event or before."""
        self._starts[day] = min(self._starts.get(day, event_seq), event_seq)
        self.today = max(self.today, day)

    def day_of(self, event_seq: int) -> int:
        started = (day for day, first in self._starts.items() if first <= event_seq)
        return max(started, default=self._earlier_day)

    def is_useless(self, event_seq: int) -> bool:
        """Whether a state that was saved at this event cannot be continued, because later events
        are deleted, or is not worth it, because it precedes the previous day."""
        today = self.reported
        assert today is not None, "the nodes have answered"
        return event_seq + 1 < max(today.first, self._starts.get(today.day - 1, 0))

    def start_of(self, user: str) -> SessionStart:
        """Return the earliest useful start for the session of a user."""
        today = self.reported
        if today is None:
            return SessionStart()
        holder = today.holders.get(user, "")
        for day in (today.day - 1, today.day):
            if self._starts.get(day, 0) >= today.first:
                return SessionStart(self._starts[day] - 1, max(day - 1, 1), day > 1, holder)
        return SessionStart(today.last, today.day, user in today.holders, holder)
