"""The settlement calendar. Dates are integers YYYYMMDD, as in the events."""

from __future__ import annotations

import datetime
from collections.abc import Collection
from typing import Final, NamedTuple

LONGEST_CYCLE: Final = 2
DEFAULT_CYCLE: Final = 1
DEFAULT_PENALTY_PPM: Final = 100
HIGHEST_PENALTY_PPM: Final = 10_000
BUST_DAYS: Final = 6
"""Most trading days before the current one that a bust reaches: T+2 over Easter."""
MOST_DAYS_AHEAD: Final = 14
"""No run can go back to an earlier date, so a mistyped year must not pass."""
MOST_HOLIDAYS: Final = 1_000
"""In one command."""
FIRST_DATE: Final = 1970_01_01
WEEKDAYS: Final = dict(enumerate(("mon", "tue", "wed", "thu", "fri", "sat", "sun"), 1))
SATURDAY_AND_SUNDAY: Final = frozenset((6, 7))


def is_date(date: int) -> bool:
    """Whether the number is a date of the years 1970 to 2999."""
    if not FIRST_DATE <= date <= 2999_12_31:
        return False
    try:
        as_date(date)
    except ValueError:
        return False
    return True


def as_date(date: int) -> datetime.date:
    return datetime.date(date // 10_000, date // 100 % 100, date % 100)


def as_number(date: datetime.date) -> int:
    return date.year * 10_000 + date.month * 100 + date.day


def date_text(date: int) -> str:
    return as_date(date).isoformat()


def plus_days(date: int, days: int) -> int:
    """Add calendar days."""
    return as_number(as_date(date) + datetime.timedelta(days))


class Calendar(NamedTuple):
    """The days on which shares and money move. It is independent of the trading calendar."""

    holidays: Collection[int] = ()
    weekend: Collection[int] = SATURDAY_AND_SUNDAY
    """Days of the week, from 1 for Monday to 7 for Sunday. At least one is missing."""

    def settles_on(self, date: int) -> bool:
        return date not in self.holidays and as_date(date).isoweekday() not in self.weekend

    def after(self, date: int, days: int) -> int:
        """The settlement day that lies `days` such days after `date`. For 0 it is the date itself,
        or the next settlement day if nothing settles on it.

        >>> Calendar({2024_05_27}).after(2024_05_24, 2)
        20240529
        """
        while days > 0 or not self.settles_on(date):
            date = plus_days(date, 1)
            days -= self.settles_on(date)
        return date

    def days_between(self, first: int, last: int) -> int:
        """The number of settlement days after `first`, up to and including `last`."""
        days = (as_date(last) - as_date(first)).days
        return sum(self.settles_on(plus_days(first, day)) for day in range(1, days + 1))


def dividend_note(payment_date: int) -> str:
    """The note of the booking by which a bust moves an unpaid dividend. The ledger finds the
    dividend by it, also in archived events, so the text must not change."""
    return f"dividend payable on {date_text(payment_date)}"
