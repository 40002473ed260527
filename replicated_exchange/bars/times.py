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
from replicated_exchange.bars.sessions import (
    HOUR_S,
    US_EXTENDED,
    US_REGULAR,
    cut_sessions,
    looks_american,
    usual_session,
)
from replicated_exchange.bars.vendors import NEW_YORK, Label

_ZONES: Final = (
    *(NEW_YORK, "America/Chicago", "America/Los_Angeles", "America/Sao_Paulo"),
    *("Europe/Berlin", "Europe/London", "Europe/Athens", "Europe/Istanbul", "Africa/Johannesburg"),
    *("Asia/Dubai", "Asia/Kolkata", "Asia/Bangkok", "Asia/Hong_Kong", "Asia/Tokyo"),
    *("Australia/Sydney", "Pacific/Auckland"),
)
"""Tried in this order against the UTC offsets of a file."""
_NAME_THE_ZONE: Final = "give the market's zone with --bars-time-zone (in Python: time_zone)"
_HALF_HOUR_S, _QUARTER_S = 1_800, 900
_FIRST_NOON: Final = datetime(1970, 1, 1, 12)
_LONGEST_INTRADAY_S: Final = 12 * HOUR_S
_FURTHEST_EAST_S: Final = 13 * HOUR_S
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
    fits_zone: bool = True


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


def _zone_of_offsets(records: Records, stamps: Sequence[int]) -> tzinfo | None:
    """The zone that has the offsets of the records. UTC does not indicate a market."""
    step = len(stamps) // 500 + 1
    samples = list(zip(stamps[::step], records["offset_s"][::step], strict=True))
    if all(offset_s in (0, NO_OFFSET) for _, offset_s in samples):
        return None
    for zone in map(ZoneInfo, _ZONES):
        if all(_offset_s(at // _QUARTER_S, zone) == offset_s for at, offset_s in samples):
            if zone.key != NEW_YORK:
                _note_zone(records, f"The market's zone is taken as {zone}, by the offsets.")
            return zone
    _note_zone(records, f"The market's zone is taken as {NEW_YORK}, despite the offsets.")
    return ZoneInfo(NEW_YORK)


def _note_zone(records: Records, fact: str) -> None:
    text = f"{fact} If that is wrong for these {len(records):,} bars, {_NAME_THE_ZONE}."
    records.note("assumed_zone", text)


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
        zone = zone or _zone_of_offsets(records, stamps)
    else:
        days = _days_of_times(records, stamps, zone)
    zone = zone or ZoneInfo(NEW_YORK)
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
            "long_bars",
            f"Each of the {len(days):,} bars covers about {length} days, and trades only on its "
            "date. To trade in between, use daily bars.",
        )
    elif length > 1:
        records.note(
            "sparse_bars",
            f"The {len(days):,} bars are usually {gap} days apart, but each counts as one day. If "
            "days are missing, download the file again.",
        )
        length = 1
    offsets = (zone.utcoffset(_FIRST_NOON + timedelta(day)) or timedelta() for day in days)
    bases_s = [day * DAY_S - int(x.total_seconds()) for day, x in zip(days, offsets, strict=True)]
    starts_s, ends_s = (array("q", map(at_s.__add__, bases_s)) for at_s in US_REGULAR)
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

    has_sundays = following != written and any(date_of(day).weekday() == 6 for day in written)
    if has_sundays and 4 * oddities(following) < oddities(written):
        records.note(
            "next_date",
            f"The {len(written):,} daily bars start late in a day, so each counts for the next "
            f"date. If that is wrong, {_NAME_THE_ZONE}.",
        )
        return following
    return written


def _intraday(records: Records, stamps: array[int], given: tzinfo | None, length_s: int) -> Times:
    vendor, is_local = records.layout.vendor, _has_local_times(records)
    zone = given or _zone_of_offsets(records, stamps)
    declared = "" if zone else vendor.market_zone(records.ticker)
    is_guess = not zone and (not declared or (is_local and not vendor.clock_zone))
    zone = zone or ZoneInfo(declared or vendor.clock_zone or NEW_YORK)
    times_s = stamps
    if is_local:
        times_s = _times_s(
            records, stamps, ZoneInfo(vendor.clock_zone) if vendor.clock_zone else zone
        )
    starts_s, ends_s = _spans(records, times_s, zone, length_s)
    clocks_s = array("q", (_clock_s(each, zone) for each in starts_s))
    if is_local and vendor.clock_zone:
        records.note(
            "vendor_zone",
            f"The times of the {len(records):,} bars are read as {vendor.clock_zone}, as "
            f"{vendor.name} writes them. If the file has other times, keep only its columns of "
            "symbol, date, time, prices and volume.",
        )
    fits_zone = True
    may_be_utc = is_local and not vendor.clock_zone and str(zone) == NEW_YORK
    if may_be_utc and _warn_of_utc(records, stamps, zone, length_s):
        fits_zone = False
    elif not given and str(zone) == NEW_YORK:
        fits_zone = _check_us_hours(records, clocks_s, length_s, is_guess, bool(declared))
    elif is_guess:
        _note_zone(records, f"The market's zone is taken as {zone}.")
    if fits_zone and (cuts := cut_sessions(clocks_s, length_s)):
        records.note(
            "session_mismatch",
            f"Midnight in {zone} divides {cuts:,} of the sessions, so day orders and auctions end "
            f"within them. To keep each session whole, {_NAME_THE_ZONE}.",
            cuts,
            is_warning=True,
        )
    if fits_zone and str(zone) == NEW_YORK:
        _end_at_the_close(ends_s, starts_s, clocks_s, length_s)
    days = array("q", (each // DAY_S for each in clocks_s))
    return Times(zone, length_s, days, starts_s, ends_s, fits_zone)


def _has_local_times(records: Records) -> bool:
    """True if the times have no offsets. Raises BarsError if only some have one."""
    offsets_s = records["offset_s"]
    if NO_OFFSET in offsets_s and max(offsets_s) != NO_OFFSET:
        raise records.error(
            offsets_s.index(NO_OFFSET), "the time has no UTC offset, but others have one: add it"
        )
    return NO_OFFSET in offsets_s


def _times_s(records: Records, clocks_s: array[int], zone: tzinfo) -> array[int]:
    times_s = array("q", (_time_s(each, zone) for each in clocks_s))
    for at, time_s in enumerate(times_s):
        if _clock_s(time_s, zone) != clocks_s[at]:
            raise records.error(
                at,
                f"the time does not exist in {zone}, where daylight saving time starts then: name "
                'the zone, as in --bars-time-zone UTC (in Python: time_zone="UTC")',
            )
    return times_s


def _spans(
    records: Records, times_s: array[int], zone: tzinfo, length_s: int
) -> tuple[array[int], array[int]]:
    """The starts and the ends of the bars."""
    label = records.layout.label
    if label is Label.UNKNOWN and _look_like_ends((_clock_s(x, zone) for x in times_s), length_s):
        label = Label.END
        records.note(
            "assumed_ends",
            f"The times of the {len(records):,} bars are read as their ends, because days start "
            "one bar after a full or half hour and end on one. If they are starts, name their "
            "column Start.",
        )
    if label is Label.END or (label is Label.END_IF_HOURLY and length_s >= HOUR_S):
        earliest_s: Iterable[int] = chain([0], times_s)
        if label is Label.END_IF_HOURLY and str(zone) == NEW_YORK:
            earliest_s = map(max, earliest_s, (_opening_s(x, zone) for x in times_s), strict=False)
        starts_s = map(max, (each - length_s for each in times_s), earliest_s, strict=False)
        return array("q", starts_s), times_s
    following_s = chain(islice(times_s, 1, None), [times_s[-1] + length_s])
    ends_s = map(min, (each + length_s for each in times_s), following_s, strict=False)
    return times_s, array("q", ends_s)


def _opening_s(end_s: int, zone: tzinfo) -> int:
    """09:30 of the day, where the hour that ends at 10:00 starts. It is 0 for an earlier end."""
    since_s = _clock_s(end_s, zone) % DAY_S - US_REGULAR.start_s
    return end_s - since_s if since_s > 0 else 0


def _end_at_the_close(
    ends_s: array[int], starts_s: Sequence[int], clocks_s: Sequence[int], length_s: int
) -> None:
    """Hourly bars of the regular session start at 09:30, so their last one is shorter."""
    start_s, end_s = usual_session(clocks_s, length_s)
    if start_s == US_REGULAR.start_s and end_s - length_s < US_REGULAR.end_s < end_s:
        for at, clock_s in enumerate(clocks_s):
            if (left_s := US_REGULAR.end_s - clock_s % DAY_S) > 0:
                ends_s[at] = min(ends_s[at], starts_s[at] + left_s)


def _warn_of_utc(records: Records, stamps: Sequence[int], zone: tzinfo, length_s: int) -> bool:
    """Return whether times without an offset fit New York's trading day only if they are in UTC."""
    session = usual_session(stamps, length_s)
    if looks_american(session, length_s):
        return False
    if not looks_american(usual_session([_clock_s(x, zone) for x in stamps], length_s), length_s):
        return False
    records.note(
        "session_mismatch",
        f"The {len(records):,} bars usually run from {session}, which fits the trading day of "
        f"{NEW_YORK} only if their times are in UTC. If they are, add +00:00 to each time, or give "
        '--bars-time-zone UTC (in Python: time_zone="UTC"). If the market is another one, '
        f"{_NAME_THE_ZONE}.",
        is_warning=True,
    )
    return True


def _check_us_hours(
    records: Records, clocks_s: Sequence[int], length_s: int, is_guess: bool, is_declared: bool
) -> bool:
    """Return whether the bars fit New York's trading day. The vendor's word outweighs their shape,
    because a quiet share's day starts and ends at any time."""
    session = usual_session(clocks_s, length_s)
    if is_declared and not is_guess:
        fits = US_EXTENDED.covers(session, length_s)
    else:
        fits = looks_american(session, length_s)
    if not fits:
        records.note(
            "session_mismatch",
            f"The {len(records):,} bars usually run from {session} in {NEW_YORK}, the assumed "
            f"zone, which does not fit its session of {US_REGULAR}. Day orders end at midnight "
            "there, and the auctions take the first and the last bar of each date. To place the "
            f"bars correctly, {_NAME_THE_ZONE}.",
            is_warning=True,
        )
    elif is_guess:
        _note_zone(
            records,
            f"The times name no market, so its zone is taken as {NEW_YORK}, with a session from "
            f"{US_REGULAR}.",
        )
    return fits


def _look_like_ends(clocks_s: Iterable[int], length_s: int) -> bool:
    """True if the usual day has times such as 09:31 to 16:00, instead of 09:30 to 15:59."""
    days = (list(day) for _, day in groupby(clocks_s, lambda each: each // DAY_S))
    spans = [(day[0] % DAY_S, day[-1] % DAY_S) for day in days]
    first_s, last_s = mode(first for first, _ in spans), mode(last for _, last in spans)
    is_session = last_s - first_s >= 4 * HOUR_S
    return is_session and first_s % _HALF_HOUR_S == length_s and last_s % _HALF_HOUR_S == 0
