"""The windows of a portfolio history, from Alpaca's parameters. Pure."""

from __future__ import annotations

import re
from calendar import monthrange
from collections.abc import Iterator
from datetime import date, timedelta
from typing import Final, Literal, NamedTuple

from msgspec import Struct

from replicated_exchange.gateway.http.amounts import NS_PER_S
from replicated_exchange.gateway.web.alpaca.hours import Day, day_time_ns, trading_days
from replicated_exchange.gateway.web.alpaca.parameters import date_at, day_of, invalid, time_of
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.queries.public_facts import Hours

WINDOWS_MAX: Final = 12_000
INTRADAY_DAYS_MAX: Final = 30
_MINUTES: Final = {"1Min": 1, "5Min": 5, "15Min": 15, "1H": 60, "1D": 0}
_MINUTE_NS: Final = 60 * NS_PER_S
_ORDINALS: Final = range(date(1971, 1, 1).toordinal(), date(2261, 1, 1).toordinal())
_LONGEST_CLOSURE_DAYS: Final = 14


class HistoryQuery(Struct, kw_only=True):
    """At most two of `period`, `start` and `end`. The exchange has no extended hours, so they are
    the same as the hours of the market."""

    period: str = ""
    timeframe: str = ""
    start: str = ""
    end: str = ""
    date_start: str = ""
    date_end: str = ""
    cashflow_types: str = ""
    intraday_reporting: Literal["market_hours", "extended_hours", "continuous", ""] = ""
    pnl_reset: Literal["per_day", "no_reset", ""] = ""
    extended_hours: str = ""


class Window(NamedTuple):
    """A point of the history is labeled with `start_ns`, and has the values at `end_ns`. `day_ns`
    is the midnight with which its date starts."""

    start_ns: int
    end_ns: int
    day_ns: int


class Period:
    """The dates and the timeframe that a query asks for. Raises ApiError."""

    def __init__(self, query: HistoryQuery, hours: Hours, now_ns: int, calendar: Calendar) -> None:
        self._hours, self._calendar = hours, calendar
        start, end = query.start or query.date_start, query.end or query.date_end
        if start and end and query.period:
            raise invalid("send at most two of period, start and end")
        if query.timeframe and query.timeframe not in _MINUTES:
            raise invalid(f"timeframe must be one of {', '.join(_MINUTES)}")
        period, timeframe = query.period.upper() or "1M", query.timeframe
        if period == "INTRADAY":
            period, timeframe = "1D", "5Min"
        elif period == "ALL":
            period, timeframe, start, end = "300A", "1D", "", ""
        self._is_continuous = query.intraday_reporting == "continuous"
        self._start_ns = time_of("start", start, 0, calendar)
        self._end_ns = time_of("end", end, now_ns, calendar, ends_day=True)
        if start and end and self._end_ns < self._start_ns:
            raise invalid("end must not be before start")
        if start:
            first = date_at(self._start_ns, calendar)
            last = date_at(self._end_ns, calendar) if end else _shifted(first, period, 1)
            if not end:
                self._end_ns = day_of(last, calendar).stop - 1
        else:
            last = self._last_trading_date(min(self._end_ns, now_ns))
            first = _shifted(last, period, -1)
        self._end_ns = min(self._end_ns, now_ns)
        self._first, days = first, (last - first).days + 1
        self.timeframe = timeframe or ("1Min" if days < 7 else "15Min" if days < 30 else "1D")
        if period.endswith("M") and not (timeframe or (start and end)):
            self.timeframe = "1D"  # also for February
        if self.timeframe != "1D" and days > INTRADAY_DAYS_MAX:
            raise invalid(f"a period of more than {INTRADAY_DAYS_MAX} days needs timeframe=1D")

    def _last_trading_date(self, end_ns: int) -> date:
        """A period that ends on a holiday, or before the opening, counts from the last session."""
        last = date_at(end_ns, self._calendar)
        if self._is_continuous or self._hours.is_open:
            return last
        days = trading_days(self._hours, last.toordinal() - _LONGEST_CLOSURE_DAYS, last.toordinal())
        opened = [
            day.date
            for day in days
            if day_time_ns(day.date, day.open_s, self._calendar.zone) <= end_ns
        ]
        return max(opened, default=last)

    def windows(self, since_ns: int) -> list[Window]:
        """Those that end after `since_ns`. Raises ApiError if they are too many."""
        first = max(self._first, date_at(since_ns, self._calendar)).toordinal()
        last = date_at(self._end_ns, self._calendar).toordinal()
        days: Iterator[Day] = trading_days(self._hours, first, last)
        if self._is_continuous and self.timeframe != "1D":
            days = (Day(date.fromordinal(each), 0, 0) for each in range(first, last + 1))
        found = [each for day in days for each in self._of_day(day) if each.end_ns > since_ns]
        if len(found) > WINDOWS_MAX:
            raise invalid(
                f"the history would have {len(found):,} points, and at most {WINDOWS_MAX:,} are "
                "allowed: choose a shorter period or a longer timeframe"
            )
        return found

    def _of_day(self, day: Day) -> Iterator[Window]:
        whole, step_ns = day_of(day.date, self._calendar), _MINUTES[self.timeframe] * _MINUTE_NS
        if not step_ns:
            yield Window(whole.start, whole.stop, whole.start)
            return
        if self._is_continuous:
            open_ns, close_ns = max(self._start_ns, whole.start), whole.stop - 1
        else:  # the window that starts at the close has the closing auction
            open_ns, close_ns = (
                day_time_ns(day.date, each, self._calendar.zone) for each in day[1:]
            )
        open_ns -= (open_ns - whole.start) % (step_ns if self._is_continuous else _MINUTE_NS)
        for start_ns in range(open_ns, min(close_ns, self._end_ns) + 1, step_ns):
            is_last = start_ns + step_ns > close_ns  # it includes the close of the accounts
            yield Window(start_ns, whole.stop if is_last else start_ns + step_ns, whole.start)


def _shifted(day: date, period: str, sign: int) -> date:
    """The other end of a period that includes `day`."""
    found = re.fullmatch("([1-9][0-9]{0,5})([DWMAY])", period)
    if found is None:
        raise invalid("period must be a number with D, W, M or A, such as 1W; or all, or intraday")
    count, unit = sign * int(found[1]), found[2]
    ordinal = day.toordinal() + count * (7 if unit == "W" else 1)
    if unit in "MAY":
        year, month = divmod(12 * day.year + day.month - 1 + count * (1 if unit == "M" else 12), 12)
        year = min(max(year, 1), 9_999)
        ordinal = date(year, month + 1, min(day.day, monthrange(year, month + 1)[1])).toordinal()
    return date.fromordinal(min(max(ordinal, _ORDINALS[0]), _ORDINALS[-1])) - timedelta(days=sign)
