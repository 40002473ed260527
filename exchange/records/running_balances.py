"""Finds the balance of a date in a bank's list of movements. See docs/records/reconciliation.md.

Banks list the newest or the oldest movement first, and write the day or the month first. Each
reading is tried, and all that fit the file must give the same balance.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from datetime import date
from decimal import Decimal
from typing import NamedTuple

from replicated_exchange.exchange.config.csv_dates import readings_of
from replicated_exchange.exchange.config.errors import ConfigError


class Movement(NamedTuple):
    """A line. `balance` is the one after it; a pending movement has none."""

    place: str
    date: str
    amount: Decimal
    balance: Decimal | None


def calendars_of(
    lines: Sequence[Movement], wanted: date | None, today: date
) -> list[dict[str, date]]:
    """The date of each cell: once, or twice if both the day and the month may come first. Raises
    ConfigError."""
    readings = {line.date: readings_of(line.date) for line in lines}
    for line in lines:
        if not readings[line.date]:
            raise ConfigError(f"{line.place}.date", f"{line.date!r} is not a date", "2027-01-05")
    found = []
    for part in ("month", "day"):
        dates = {
            cell: day
            for cell, days in readings.items()
            for day in days
            if not (first := re.match(r"(\d\d?)[-/ ]\d", cell))
            or int(first[1]) == getattr(day, part)
            or re.search("[a-z]{3}", cell.casefold())
        }
        if len(dates) == len(readings) and dates not in found:
            found.append(dates)
    if not found:
        problem = "has dates with the day first and with the month first: write YYYY-MM-DD"
        raise ConfigError(lines[0].place.rpartition(", ")[0], problem, "2027-01-05")
    found = [dates for dates in found if max(dates.values(), default=today) <= today] or found
    return [dates for dates in found if wanted in dates.values()] or found


def closing_line(
    lines: Sequence[Movement], calendars: Sequence[dict[str, date]], wanted: date
) -> Movement:
    """The last line with a balance up to a date, among those of one account. Raises ConfigError."""
    found = [_closing_line(lines, dates, wanted) for dates in calendars]
    first, last = found[0], found[-1]
    if first is None and last is None:
        problem = f"starts a list without a balance up to {wanted}: download an earlier period"
        raise ConfigError(lines[0].place, problem)
    if first is None or last is None or first.balance != last.balance:
        line = next(each for each in lines if len(readings_of(each.date)) > 1)
        one, other = sorted(readings_of(line.date))
        problem = (
            f"{line.date!r} may be {one} or {other}: give the date of one of the movements with "
            "--date"
        )
        raise ConfigError(f"{line.place}.date", problem, str(one))
    return first


def _closing_line(
    lines: Sequence[Movement], dates: dict[str, date], wanted: date
) -> Movement | None:
    known = [dates[line.date] for line in lines if line.balance is not None]
    if (day := max((each for each in known if each <= wanted), default=None)) is None:
        return None
    of_day = [line for line in lines if dates[line.date] == day]
    orders = [of_day, of_day[::-1]]
    # Some banks write every movement without a sign.
    fitting = [each for each in orders if _add_up(each, Decimal)] or [
        each for each in orders if _add_up(each, Decimal.copy_abs)
    ]
    if len(fitting) > 1 and known[0] != known[-1]:
        fitting = [orders[known[0] > known[-1]]]
    ends = [next(line for line in each[::-1] if line.balance is not None) for each in fitting]
    if not ends or ends[0].balance != ends[-1].balance:
        cause = "add up in both directions" if ends else "do not add up to their balances"
        problem = (
            f"the movements of {day} {cause}, so the last one is not known: download a longer "
            "period without a filter, or keep one line with the closing balance"
        )
        raise ConfigError(of_day[0].place, problem)
    return ends[0]


def _add_up(lines: Sequence[Movement], size: Callable[[Decimal], Decimal]) -> bool:
    """Whether each balance follows from the one before it."""
    before, moved = None, Decimal(0)
    for line in lines:
        moved += line.amount
        if line.balance is not None:
            if before is not None and size(line.balance - before) != size(moved):
                return False
            before, moved = line.balance, Decimal(0)
    return True
