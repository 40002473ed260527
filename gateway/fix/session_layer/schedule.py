"""Session hours and trading periods, as times of day in a time zone."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, date, time, timedelta, tzinfo
from typing import NamedTuple

from replicated_exchange.oms.local_time import local_date, local_time_ns
from replicated_exchange.protocols.fix import NS_PER_SECOND, format_utc_timestamp

_DAY = timedelta(days=1)
_MIDNIGHT = time(0)


class Period(NamedTuple):
    """A trading period and the closed time after it, in ns since the epoch; ends are exclusive."""

    start_ns: int
    end_ns: int
    next_start_ns: int


@dataclass(frozen=True, slots=True)
class SessionSchedule:
    """The daily hours of all sessions. Equal start and end mean around the clock."""

    start: time = _MIDNIGHT
    end: time = _MIDNIGHT
    zone: tzinfo = UTC
    reset_daily: bool = False
    """Whether MsgSeqNums restart at 1 with each period."""

    def period_at(self, now_ns: int) -> Period:
        """The most recently started period."""
        today = local_date(now_ns, self.zone)
        day = today if self._at(today, self.start) <= now_ns else today - _DAY
        start_ns = self._at(day, self.start)
        end_ns = self._at(day if self.end > self.start else day + _DAY, self.end)
        return Period(start_ns, end_ns, self._at(day + _DAY, self.start))

    def _at(self, day: date, moment: time) -> int:
        return local_time_ns(day, moment, self.zone)

    def why_closed(self, now_ns: int) -> str | None:
        """A sentence with the hours and the next opening, None while sessions are open."""
        period = self.period_at(now_ns)
        if now_ns < period.end_ns:
            return None
        return f"{self.hours}; the next opening is at {format_utc_timestamp(period.next_start_ns)}"

    @property
    def hours(self) -> str:
        """When sessions are open, as a sentence."""
        return f"Sessions are open from {self.start} to {self.end} ({self.zone})"


class Periods:
    """Follows a schedule. Between `from_ns` and `until_ns` there is nothing to do."""

    __slots__ = ("_period", "_schedule", "from_ns", "until_ns")

    def __init__(self, schedule: SessionSchedule) -> None:
        self.from_ns = self.until_ns = 0
        self._schedule = schedule
        self._period: Period | None = None

    def follow(self, now_ns: int) -> tuple[str, int]:
        """The state from now on, also on the first call after the clock was set back: the text with
        which connections end ("": they continue), and the start in s of the period that numbers
        belong to (0: they continue across periods)."""
        schedule, before = self._schedule, self._period
        period = self._period = schedule.period_at(now_ns)
        is_closed = now_ns >= period.end_ns
        self.from_ns = period.end_ns if is_closed else period.start_ns
        self.until_ns = period.next_start_ns if is_closed else period.end_ns
        ending = ""
        if is_closed or (before is not None and before.end_ns < period.start_ns):
            ending = schedule.why_closed(now_ns) or schedule.hours
        return ending, period.start_ns // NS_PER_SECOND if schedule.reset_daily else 0
