"""Puts records in order, and finds their zone and the start and end of each bar. Pure."""

from __future__ import annotations

from array import array
from collections import Counter
from collections.abc import Iterable, Sequence
from datetime import date, datetime, timedelta, tzinfo
from functools import lru_cache
from itertools import chain, groupby, islice, pairwise
from statistics import median_low, mode
from typing import Final, NamedTuple
from zoneinfo import ZoneInfo

from replicated_exchange.bars.cells import EPOCH, NO_OFFSET
from replicated_exchange.bars.layout import PRICES
from replicated_exchange.bars.records import Records
from replicated_exchange.bars.series import DAY_S

_ZONES: Final = (
    *("America/New_York", "America/Chicago", "America/Los_Angeles", "America/Sao_Paulo"),
    *("Europe/Berlin", "Europe/London", "Europe/Athens", "Europe/Istanbul", "Africa/Johannesburg"),
    *("Asia/Dubai", "Asia/Kolkata", "Asia/Bangkok", "Asia/Hong_Kong", "Asia/Tokyo"),
    *("Australia/Sydney", "Pacific/Auckland"),
)
"""Tried in this order against the UTC offsets of a file. The first is the default."""
_HOUR_S, _HALF_HOUR_S, _QUARTER_S = 3_600, 1_800, 900
_OPEN_S, _CLOSE_S = 34_200, 57_600
_LONGEST_INTRADAY_S: Final = 12 * _HOUR_S
_FURTHEST_EAST_S: Final = 13 * _HOUR_S
_PERIODS: Final = {range(6, 9): 7, range(27, 34): 30, range(88, 95): 91, range(362, 369): 365}
"""The days of a long bar, by the days between two of them."""
_QUIET_DAYS: Final = 5
"""Daily bars of an instrument that rarely trades can usually be so far apart."""


class Times(NamedTuple):
    """`days` has the date of each bar in its market, in days since 1970."""

    zone: tzinfo
    length_s: int
    days: Sequence[int]
    starts_s: Sequence[int]
    ends_s: Sequence[int]


def date_of(day: int) -> date:
    return EPOCH + timedelta(day)


def times_of(records: Records, zone: tzinfo | None) -> Times:
    """Also sorts the records, and removes repeated ones. Raises BarsError."""
    early = [at for at, clock_s in enumerate(records["clock_s"]) if clock_s < DAY_S]
    records.leave_out("early_rows", early, "bars before 1970-01-02")
    stamps = _sort(records)
    gaps = Counter(b - a for a, b in pairwise(stamps) if b - a <= _LONGEST_INTRADAY_S)
    if 4 * gaps.total() < len(stamps):
        return _daily(records, stamps, zone)
    most = max(gaps.values())  # a quiet instrument has no bar in many minutes
    length_s = min(gap for gap, count in gaps.items() if 2 * count >= most)
    return _intraday(records, stamps, zone, length_s)


def _stamps(records: Records) -> array[int]:
    """In UTC where the offset is known, and otherwise as written."""
    pairs = zip(records["clock_s"], records["offset_s"], strict=True)
    return array("q", (int(at if offset == NO_OFFSET else at - offset) for at, offset in pairs))


def _sort(records: Records) -> array[int]:
    stamps = _stamps(records)
    if all(a < b for a, b in pairwise(stamps)):
        return stamps
    if all(a >= b for a, b in pairwise(stamps)):
        records.select(range(len(stamps))[::-1])
    else:
        late = [at for at, (a, b) in enumerate(pairwise(stamps), 1) if b < a]
        records.note_rows("sorted_rows", late, "Rows that are out of order are sorted")
        records.select(sorted(range(len(stamps)), key=stamps.__getitem__))
    repeated = [at for at, (a, b) in enumerate(pairwise(_stamps(records)), 1) if a == b]
    for at in repeated:
        if any(records[name][at] != records[name][at - 1] for name in PRICES):
            raise records.error(
                at,
                f"{records.place(at - 1)} has the same time, but other prices: keep one bar for "
                "each time. Several instruments need a column Symbol, and ticks are not bars",
            )
    records.leave_out("repeated_rows", repeated, "repeated rows")
    return _stamps(records)


def _zone_of(records: Records, stamps: Sequence[int]) -> tzinfo:
    """The zone that has the offsets of the records. UTC does not indicate a market."""
    step = len(stamps) // 500 + 1
    samples = list(zip(stamps[::step], records["offset_s"][::step], strict=True))
    if any(offset_s not in (0, NO_OFFSET) for _, offset_s in samples):
        for zone in map(ZoneInfo, _ZONES):
            if all(_offset_s(at // _QUARTER_S, zone) == offset_s for at, offset_s in samples):
                if zone.key != _ZONES[0]:
                    _note_zone(records, f"The market's zone is taken as {zone}, by the offsets.")
                return zone
        _note_zone(records, f"The market's zone is taken as {_ZONES[0]}, despite the offsets.")
    return ZoneInfo(_ZONES[0])


def _note_zone(records: Records, fact: str) -> None:
    remedy = "If that is wrong, give the zone with --bars-time-zone (in Python: time_zone)."
    records.note("assumed_zone", f"{fact} {remedy}")


@lru_cache(maxsize=128)
def _offset_s(quarter: int, zone: tzinfo) -> int:
    """The UTC offset in a quarter of an hour since the epoch."""
    offset = datetime.fromtimestamp(quarter * _QUARTER_S, zone).utcoffset()
    return int(offset.total_seconds()) if offset else 0


def _clock_s(time_s: int, zone: tzinfo) -> int:
    return time_s + _offset_s(time_s // _QUARTER_S, zone)


def _time_s(clock_s: int, zone: tzinfo) -> int:
    """The inverse of `_clock_s`, for a time that exists on the clock."""
    near_s = clock_s - _offset_s(clock_s // _QUARTER_S, zone)
    return clock_s - _offset_s(near_s // _QUARTER_S, zone)


def _daily(records: Records, stamps: Sequence[int], zone: tzinfo | None) -> Times:
    if mode(clock_s % DAY_S for clock_s in records["clock_s"]) == 0 and any(records["offset_s"]):
        days = [int(clock_s // DAY_S) for clock_s in records["clock_s"]]
        zone = zone or _zone_of(records, stamps)
    else:
        days = _days_of_times(records, stamps, zone)
        zone = zone or ZoneInfo(_ZONES[0])
    for at, (before, day) in enumerate(pairwise(days), 1):
        if day <= before:
            raise records.error(
                at,
                f"the bars are daily, but {records.place(at - 1)} is also of {date_of(day)}: "
                "remove one of the two",
            )
    gap = median_low(b - a for a, b in pairwise(days)) if len(days) > 2 else 1
    length = next((days for gaps, days in _PERIODS.items() if gap in gaps), gap)
    if length > _QUIET_DAYS:
        records.note(
            "long_bars", f"Each bar covers about {length} days, and trades only on its date."
        )
    elif length > 1:
        records.note(
            "sparse_bars", f"The bars are usually {gap} days apart, but each counts as one day."
        )
        length = 1
    starts_s, ends_s = (
        array("q", (_time_s(day * DAY_S + at_s, zone) for day in days))
        for at_s in (_OPEN_S, _CLOSE_S)
    )
    return Times(zone, length * DAY_S, days, starts_s, ends_s)


def _days_of_times(records: Records, stamps: Sequence[int], zone: tzinfo | None) -> list[int]:
    """In UTC, the day of an eastern market or of a currency starts on the date before. Such bars
    would run from Sunday to Thursday."""
    if zone and NO_OFFSET not in records["offset_s"] and any(each % DAY_S for each in stamps):
        stamps = [_clock_s(each, zone) for each in stamps]
    written = [each // DAY_S for each in stamps]
    following = [(each + _FURTHEST_EAST_S) // DAY_S for each in stamps]

    def oddities(days: list[int]) -> int:
        repeated = len(days) - len({*days})
        return sum(date_of(day).weekday() > 4 for day in days) + repeated * len(days)

    if 4 * oddities(following) < oddities(written) and 6 in (date_of(d).weekday() for d in written):
        records.note("next_date", "A daily bar that starts late in a day counts for the next date.")
        return following
    return written


def _intraday(records: Records, stamps: array[int], zone: tzinfo | None, length_s: int) -> Times:
    offsets_s = records["offset_s"]
    is_local = NO_OFFSET in offsets_s
    if is_local and max(offsets_s) != NO_OFFSET:
        raise records.error(
            offsets_s.index(NO_OFFSET), "the time has no UTC offset, but others have one: add it"
        )
    if is_local and not zone:
        _note_zone(records, f"The times have no zone, and are read as {_ZONES[0]}.")
    zone = zone or _zone_of(records, stamps)
    times_s = array("q", (_time_s(each, zone) for each in stamps)) if is_local else stamps
    clocks_s = array("q", (_clock_s(each, zone) for each in times_s))
    if is_local and clocks_s != stamps:
        raise records.error(
            next(at for at, each in enumerate(stamps) if each != clocks_s[at]),
            f"the time does not exist in {zone}, where daylight saving time starts then: name the "
            'zone, as in --bars-time-zone UTC (in Python: read_bars(..., time_zone="UTC"))',
        )
    are_ends = records.layout.has_end_times
    if are_ends is None and (are_ends := _look_like_ends(clocks_s, length_s)):
        records.note(
            "assumed_ends",
            "The times are read as the ends of the bars, because days start one bar after a full "
            "or half hour and end on one. If they are starts, name their column Start.",
        )
    days = array("q", ((each - bool(are_ends)) // DAY_S for each in clocks_s))
    if are_ends:
        starts_s = map(
            max, (each - length_s for each in times_s), chain([0], times_s), strict=False
        )
        return Times(zone, length_s, days, array("q", starts_s), times_s)
    following_s = chain(islice(times_s, 1, None), [times_s[-1] + length_s])
    ends_s = map(min, (each + length_s for each in times_s), following_s, strict=False)
    return Times(zone, length_s, days, times_s, array("q", ends_s))


def _look_like_ends(clocks_s: Iterable[int], length_s: int) -> bool:
    """True if the usual day has times such as 09:31 to 16:00, instead of 09:30 to 15:59."""
    days = (list(day) for _, day in groupby(clocks_s, lambda each: each // DAY_S))
    spans = [(day[0] % DAY_S, day[-1] % DAY_S) for day in days]
    first_s, last_s = mode(first for first, _ in spans), mode(last for _, last in spans)
    is_session = last_s - first_s >= 4 * _HOUR_S
    return is_session and first_s % _HALF_HOUR_S == length_s and last_s % _HALF_HOUR_S == 0
