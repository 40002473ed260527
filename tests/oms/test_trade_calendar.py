"""The date of a moment and the bounds of a date, also across a change of the zone."""

from __future__ import annotations

from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pytest

from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.settlement_dates import plus_days

HOUR_NS = 3_600 * 10**9
NEW_YORK, AUCKLAND = "America/New_York", "Pacific/Auckland"


def ns(text):
    return int(datetime.fromisoformat(text).timestamp()) * 10**9


@pytest.mark.parametrize(
    ("zone", "date", "start", "hours"),
    [
        (NEW_YORK, 2026_12_31, "2026-12-31T05:00Z", 24),
        (NEW_YORK, 2027_03_14, "2027-03-14T05:00Z", 23),
        (NEW_YORK, 2027_11_07, "2027-11-07T04:00Z", 25),
        (AUCKLAND, 2027_01_01, "2026-12-31T11:00Z", 24),
        (AUCKLAND, 2027_04_04, "2027-04-03T11:00Z", 25),
        ("America/Santiago", 2024_09_08, "2024-09-08T04:00Z", 23),  # it has no 00:00
        ("Pacific/Apia", 2011_12_30, "2011-12-30T10:00Z", 0),  # the country skipped it
    ],
)
def test_a_date_lasts_from_midnight_to_midnight(zone, date, start, hours):
    calendar = Calendar(UTC, [(0, 0, zone)])
    start_ns, end_ns = calendar.bounds(date)
    assert (start_ns, end_ns - start_ns) == (ns(start), hours * HOUR_NS)
    assert calendar.date_of(start_ns - 1) < date <= calendar.date_of(start_ns)
    assert calendar.date_of(end_ns - 1) <= date < calendar.date_of(end_ns)


@pytest.mark.parametrize(
    ("zone", "moved", "first_date", "hours"),
    [
        (NEW_YORK, "2027-03-05T02:00Z", 2027_03_05, [24, 29, 24]),
        (NEW_YORK, "2027-03-05T15:00Z", 2027_03_05, [24, 29, 24]),
        (AUCKLAND, "2027-03-04T15:00Z", 2027_03_05, [15, 20, 24]),
        (AUCKLAND, "2027-03-05T02:00Z", 2027_03_05, [24, 11, 24]),
    ],
)
def test_a_change_of_the_zone_keeps_earlier_dates_and_repeats_none(zone, moved, first_date, hours):
    before = Calendar(UTC)
    calendar = before.following([[ns(moved), first_date, zone]])
    bounds = [calendar.bounds(plus_days(2027_03_04, day)) for day in range(3)]
    assert [(end - start) // HOUR_NS for start, end in bounds] == hours
    for time_ns in range(bounds[0][0], bounds[-1][1], HOUR_NS):
        start_ns, end_ns = calendar.bounds(date := calendar.date_of(time_ns))
        assert start_ns <= time_ns < end_ns
        assert time_ns >= ns(moved) or date == before.date_of(time_ns)
    assert (calendar.zone_at(ns(moved) - 1), calendar.zone) == (UTC, ZoneInfo(zone))
    assert calendar.following(calendar.changes) is calendar


def test_an_unknown_zone_is_refused_with_advice():
    with pytest.raises(ValueError, match="no time zone 'Mars/Base': use a name"):
        Calendar(UTC, [(0, 0, "Mars/Base")])
