"""The exchange's calendar for commands, and the options that take a date, a month or a time."""

from __future__ import annotations

import re
from collections.abc import Callable
from contextlib import suppress
from datetime import date, datetime, time
from typing import Any, Final

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.commands.options import Failed, Function, calendar_from, reraised
from replicated_exchange.exchange.commands.parameters import Option
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.settlement_dates import as_date, as_number, plus_days

YEARS_OF_TIMES: Final = range(1971, 2262)
"""Their moments fit 63 bits of nanoseconds."""
_DAYS_AGO: Final = {"today": 0, "yesterday": 1}
_AGO: Final = re.compile("([0-9]{1,10})([smh])")
_UNIT_S: Final = {"s": 1, "m": 60, "h": 3_600}
_NEVER_NS: Final = 2**63 - 1


def trade_calendar(config: Config) -> Calendar:
    """The calendar of trade dates, and of the days of the store and the ledger."""
    from replicated_exchange.exchange.records.store_location import store_zone

    with reraised(ValueError, Failed):
        return calendar_from(store_zone(config), config)


def local_calendar(config: Config) -> Calendar:
    """The calendar of reports, the history and the archive. It differs from `trade_calendar` only
    for the time in which an exchange of an earlier release had neither a schedule nor a zone."""
    return calendar_from(config.trading_day.time_zone, config)


def today(calendar: Calendar) -> int:
    return calendar.date_of(system.time_ns())


class DateOption(click.ParamType):  # type: ignore[type-arg]  # not generic in click 8.1
    """Gives YYYYMMDD. `today` and `yesterday` are dates of the exchange, wherever the command runs.
    The command must have the option --config."""

    name = "date"

    def __init__(
        self,
        calendar_of: Callable[[Config], Calendar] = trade_calendar,
        years: range = range(1, 10_000),
    ) -> None:
        self._calendar_of, self._years = calendar_of, years

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int:
        if isinstance(value, int):
            return value
        if value in _DAYS_AGO and ctx is not None:
            return plus_days(today(self._calendar_of(ctx.params["config"])), -_DAYS_AGO[value])
        found = _date_in(value)
        if found is None:
            problem = f"{value[:40]!r} is not a date such as 2030-01-31, today or yesterday"
            self.fail(problem, param, ctx)
        if found.year not in self._years:
            self.fail(_outside(value, self._years), param, ctx)
        return as_number(found)


DATE: Final = DateOption()
LOCAL_DATE: Final = DateOption(local_calendar, YEARS_OF_TIMES)
DATE_OF_RULES: Final = DateOption(years=range(1970, 3000))
"""For a date that goes into the log."""


def _date_in(text: str) -> date | None:
    with suppress(ValueError):
        return date.fromisoformat(text)
    with suppress(ValueError):  # without leading zeros
        return datetime.strptime(text, "%Y-%m-%d").date()
    return None


def _outside(text: str, years: range) -> str:
    return f"{text} is not in the years {years[0]} to {years[-1]}"


def month_option(text: str, calendar: Calendar) -> tuple[int, int]:
    """The first and the last date of the month that --month names."""
    first = today(calendar) // 100 * 100 + 1
    if text == "last":
        first = plus_days(first, -1) // 100 * 100 + 1
    elif text != "this":
        found = _date_in(f"{text}-01")
        if found is None or found.year not in YEARS_OF_TIMES:
            problem = f"{text[:40]!r} is not a month such as 2030-01, this or last"
            raise click.BadParameter(problem, param_hint="--month")
        first = as_number(found)
    return first, plus_days(plus_days(first, 31) // 100 * 100 + 1, -1)


def names_date(text: str) -> bool:
    """Whether the text of a time option decides the date, with a time of day or without."""
    return text in _DAYS_AGO or text[4:5] == "-" or bool(_AGO.fullmatch(text))


def is_date_alone(text: str) -> bool:
    return names_date(text) and len(text) <= len("2030-01-31") and not _AGO.fullmatch(text)


def time_option(option: str, text: str, calendar: Calendar, day: int = 0) -> int:
    """A date stands for its start in --from, and for its end in other options. A time alone is one
    of `day`, or else of today. 90s, 5m and 2h mean so long ago."""
    if ago := _AGO.fullmatch(text):
        return max(system.time_ns() - int(ago[1]) * _UNIT_S[ago[2]] * 10**9, 0)
    try:
        if text in _DAYS_AGO:
            moment = datetime.combine(as_date(plus_days(today(calendar), -_DAYS_AGO[text])), time())
        elif names_date(text):
            moment = datetime.fromisoformat(text)
        elif ":" in text:
            clock = time.fromisoformat(text.zfill(5))
            moment = datetime.combine(as_date(day or today(calendar)), clock)
        else:
            raise ValueError(text)
    except ValueError:
        problem = (
            f"{text[:40]!r} is not a time such as 2030-01-31, '2030-01-31 09:30', 09:30:15 or today"
        )
        raise click.BadParameter(problem, param_hint=option) from None
    if moment.year not in YEARS_OF_TIMES:
        raise click.BadParameter(_outside(text, YEARS_OF_TIMES), param_hint=option)
    start_ns, end_ns = calendar.bounds(as_number(moment))
    if is_date_alone(text):
        return start_ns if option == "--from" else end_ns
    moment = moment if moment.tzinfo else moment.replace(tzinfo=calendar.zone_at(end_ns - 1))
    return int(moment.replace(microsecond=0).timestamp()) * 10**9 + moment.microsecond * 1000


def time_range_options(function: Function) -> Function:
    """--from and --to as the texts `start` and `end`, for `time_range`."""
    start = "The first day, or the earliest time: 2030-01-31, 09:30, or 5m for five minutes ago."
    end = "The last day, or the end time (exclusive)."
    function = click.option("--to", "end", metavar="TIME", help=end)(function)
    return click.option("--from", "start", metavar="TIME", help=start)(function)


def time_range(start: str | None, end: str | None, calendar: Calendar) -> tuple[int, int]:
    """The first moment of the range, and the first one after it. Raises UsageError."""
    from_ns = time_option("--from", start, calendar) if start else 0
    to_ns = time_option("--to", end, calendar) if end else _NEVER_NS
    if to_ns <= from_ns:
        raise click.UsageError(f"--to {end} is not after --from {start}")
    return from_ns, to_ns


def clock_option(name: str, about: str) -> Callable[[Function], Function]:
    """--from or --to within a recorded day, as `from_ns` or `until_ns` since its midnight."""

    def read(ctx: click.Context, param: click.Parameter, moment: datetime | None) -> int | None:
        if moment is None:
            return None
        return (moment.hour * 3_600 + moment.minute * 60 + moment.second) * 10**9

    return click.option(
        name,
        "from_ns" if name == "--from" else "until_ns",
        cls=Option,
        old_names=["--until"] if name == "--to" else [],
        type=click.DateTime(("%H:%M", "%H:%M:%S")),
        metavar="HH:MM",
        callback=read,
        help=about,
    )
