"""The clock and the calendar, from the schedule that the leading node follows."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import date, datetime, timedelta, tzinfo
from typing import Final, Literal, NamedTuple

from msgspec import Struct

from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.dates import Dates
from replicated_exchange.gateway.http.endpoint import Access, Call, Route
from replicated_exchange.gateway.web.alpaca.facts import Facts
from replicated_exchange.gateway.web.alpaca.parameters import Json, date_at, date_of, invalid
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.local_time import local_time_ns, time_text
from replicated_exchange.oms.queries.public_facts import Hours, SettlementDays, WeeklyHours
from replicated_exchange.oms.settlement_dates import as_date, as_number

CALENDAR_DAYS_MAX: Final = 3_660
_YEAR_DAYS: Final = 365
_ALWAYS: Final = WeeklyHours(tuple(range(7)), (), 0, 23 * 3_600 + 59 * 60, ())
"""Without a schedule the exchange can trade at any time. 23:59 is the latest time of a calendar."""


class CalendarQuery(Struct, kw_only=True):
    """Which days are listed. `date_type` says which date of a day must lie in the period."""

    start: str = ""
    end: str = ""
    date_type: Literal["TRADING", "SETTLEMENT", ""] = "TRADING"


class Day(NamedTuple):
    """A trading day. Its times are seconds on the exchange's clocks."""

    date: date
    open_s: int
    close_s: int


class HoursHandlers:
    def __init__(self, facts: Facts, dates: Dates) -> None:
        self._facts = facts
        self._dates = dates

    def routes(self) -> list[Route]:
        """The routes of this file."""
        return [
            Route(
                *("GET", "/v2/clock", self.clock, "Show whether the market is open", Access.VIEWER),
                answer=Json,
            ),
            Route(
                *("GET", "/v2/calendar", self.calendar, "List trading days", Access.VIEWER),
                query=CalendarQuery,
                answer=list[Json],
            ),
        ]

    async def clock(self, call: Call) -> Json:
        """GET /v2/clock."""
        hours, now_ns = await self._facts.hours(), system.time_ns()
        open_ns, close_ns = next_open_and_close(hours, now_ns, self._dates.calendar)
        return {
            "timestamp": time_text(now_ns),
            "is_open": hours.is_open,
            "next_open": time_text(open_ns),
            "next_close": time_text(close_ns),
        }

    async def calendar(self, call: Call) -> list[Json]:
        """GET /v2/calendar."""
        first, last = _period(call.query, date_at(system.time_ns(), self._dates.calendar))
        hours, settlement = await self._facts.hours(), await self._facts.settlement_days()
        by_settlement = call.query.date_type == "SETTLEMENT"
        days = trading_days(hours, max(first - _YEAR_DAYS * by_settlement, 1), last)
        dated = [(day, _settlement_date(settlement, day.date)) for day in days]
        return [
            _row(day, due)
            for day, due in dated
            if not by_settlement or first <= due.toordinal() <= last
        ]


def trading_days(hours: Hours, first: int, last: int) -> Iterator[Day]:
    """The trading days between two dates, which are ordinals and both included."""
    weekly = _ALWAYS if hours.weekly is None else WeeklyHours(*hours.weekly)
    holidays = set(weekly.holidays)
    others = {ordinal: (open_s, close_s) for ordinal, open_s, close_s in weekly.others}
    for ordinal in range(first, last + 1):
        day = date.fromordinal(ordinal)
        if day.weekday() in weekly.weekdays and ordinal not in holidays:
            yield Day(day, *others.get(ordinal, (weekly.open_s, weekly.close_s)))


def next_open_and_close(hours: Hours, now_ns: int, calendar: Calendar) -> tuple[int, int]:
    """The times of the scheduled day, with its postponements, or else those of the calendar. A
    phase that is due starts with the leader's next tick, so it counts as starting now."""
    open_ns, close_ns = hours.open_ns, hours.close_ns
    first, zone = date_at(now_ns, calendar).toordinal(), calendar.zone
    if hours.date and hours.weekly is not None:
        first = max(first, date.fromisoformat(str(hours.date)).toordinal() + 1)
    for day in trading_days(hours, first, date.max.toordinal()):
        opens, closes = (day_time_ns(day.date, each, zone) for each in (day.open_s, day.close_s))
        open_ns = open_ns or (opens if opens > now_ns else 0)
        close_ns = close_ns or (closes if closes > now_ns else 0)
        if open_ns and close_ns:
            break
    return max(open_ns, now_ns), max(close_ns, now_ns)


def day_time_ns(day: date, second: int, zone: tzinfo) -> int:
    return local_time_ns(day, (datetime.min + timedelta(seconds=second)).time(), zone)


def _period(query: CalendarQuery, today: date) -> tuple[int, int]:
    """The first and the last date as ordinals. Without `start` the period starts today, or a year
    before an earlier `end`. Without `end` it reaches a year into the future."""
    now = today.toordinal()
    first = date_of("start", query.start).toordinal() if query.start else now
    last = min(max(first, now) + _YEAR_DAYS, date.max.toordinal())
    if query.end:
        last = date_of("end", query.end).toordinal()
    if not query.start and last < now:
        first = max(last - _YEAR_DAYS, 1)
    if last - first >= CALENDAR_DAYS_MAX:
        raise invalid(
            f"the period has {last - first + 1:,} days: choose start and end so that it has at "
            f"most {CALENDAR_DAYS_MAX:,}"
        )
    return first, last


def _settlement_date(settlement: SettlementDays, day: date) -> date:
    try:
        return as_date(settlement.date_of(as_number(day)))
    except OverflowError:
        return date.max


def _row(day: Day, settlement_date: date) -> Json:
    """The exchange has no extended hours, so a session is the trading day."""
    opens, closes = (
        f"{each // 3_600:02}:{each // 60 % 60:02}" for each in (day.open_s, day.close_s)
    )
    return {
        "date": str(day.date),
        "open": opens,
        "close": closes,
        "session_open": opens.replace(":", ""),
        "session_close": closes.replace(":", ""),
        "settlement_date": str(settlement_date),
    }
