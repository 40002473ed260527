"""Values that many routes of `/v2` take: times, dates and lists. An empty text counts as absent,
because some clients send one for each parameter that the caller has left out."""

from __future__ import annotations

from datetime import date
from typing import Any, Final

from replicated_exchange.gateway.http.amounts import parse_time
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.settlement_dates import as_date, as_number

Json = dict[str, Any]

LAST_NS: Final = 2**63 - 1
_DATES: Final = (date(1970, 1, 2), date(2262, 1, 1))
"""The midnights between these dates fit 63 bits of nanoseconds in every time zone."""


def invalid(detail: str) -> ApiError:
    """The error for a field or parameter that is wrong or not supported."""
    return ApiError(Code.INVALID_FIELD, detail)


def listed(text: str | None) -> list[str]:
    """The values of a parameter that has commas between them, each once."""
    return list(dict.fromkeys(filter(None, map(str.strip, (text or "").split(",")))))


def date_of(name: str, text: str) -> date:
    """A date, or the date that a time starts with. Raises ApiError."""
    try:
        return date.fromisoformat(text[:10])
    except ValueError:
        raise invalid(f"{name} must be a date such as 2030-01-31, not {text[:40]!r}") from None


def day_of(day: date, calendar: Calendar) -> range:
    """The nanoseconds of a date at the exchange."""
    return range(*calendar.bounds(as_number(min(max(day, _DATES[0]), _DATES[1]))))


def date_at(time_ns: int, calendar: Calendar) -> date:
    return as_date(calendar.date_of(time_ns))


def time_of(
    name: str, text: str | None, default: int, calendar: Calendar, *, ends_day: bool = False
) -> int:
    """A time in ns since 1970. A date stands for its first moment at the exchange, or with
    `ends_day` for its last one. Raises ApiError."""
    if not text:
        return default
    if len(text) == len("YYYY-MM-DD") and not text.isdigit():
        day = day_of(date_of(name, text), calendar)
        return day.stop - 1 if ends_day else day.start
    found = parse_time(text)
    if found is None:
        raise invalid(
            f"{name} must be a date, or an RFC 3339 time from 1970 to 2261 such as "
            f"2030-01-31T16:00:00Z, not {text[:40]!r}"
        )
    return found
