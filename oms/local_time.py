"""Times of day in a time zone, and ns since the epoch.

A time that daylight saving skips maps to the moment of the change, which keeps times in order. A
time that occurs twice maps to its first occurrence.
"""

from __future__ import annotations

from bisect import bisect_left
from datetime import UTC, date, datetime, time, tzinfo
from functools import lru_cache
from typing import Final

_NS_PER_SECOND: Final = 1_000_000_000


def local_time_ns(day: date, moment: time, zone: tzinfo) -> int:
    """The time `moment` on `day` in `zone`, in ns since the epoch."""

    def clock(time_s: int) -> datetime:
        return datetime.fromtimestamp(time_s, zone)

    wanted = datetime.combine(day, moment, zone)
    found_s = int(wanted.timestamp())
    if clock(found_s).time() != moment:  # skipped: the earlier offset gives a later time
        before_s = int(wanted.replace(fold=1).timestamp())
        offset = clock(found_s).utcoffset()
        found_s = before_s + bisect_left(
            range(before_s, found_s), True, key=lambda time_s: clock(time_s).utcoffset() == offset
        )
    return found_s * _NS_PER_SECOND


def local_date(now_ns: int, zone: tzinfo) -> date:
    """The date in `zone` at a time in ns since the epoch."""
    return datetime.fromtimestamp(now_ns // _NS_PER_SECOND, zone).date()


def time_text(time_ns: int, zone: tzinfo = UTC) -> str:
    """A time in ns since the epoch as RFC 3339 with nanoseconds.

    >>> time_text(1_500_000_000)
    '1970-01-01T00:00:01.500000000Z'
    """
    second, rest_ns = divmod(time_ns, _NS_PER_SECOND)
    clock, offset = _second_text(second, zone)
    return f"{clock}.{rest_ns:09d}{offset}"


@lru_cache(maxsize=4_096)
def _second_text(second: int, zone: tzinfo) -> tuple[str, str]:
    text = datetime.fromtimestamp(second, zone).isoformat()
    return text[:19], text[19:].replace("+00:00", "Z")
