"""The days of the store and the ledger of an exchange that gets its zone later
(docs/records/store.md)."""

from __future__ import annotations

from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path

import pytest
from store_lab import applied, select
from test_store import BUY, OPENING, SELL, order

from replicated_exchange.cluster.reader import Position, ReadBatch
from replicated_exchange.oms.events import EventKind
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.reports import questions
from replicated_exchange.posttrade.reports.selection import Selection, Store
from replicated_exchange.posttrade.store.connect import read_store
from replicated_exchange.posttrade.store.database import Location
from replicated_exchange.posttrade.store.writer import StoreWriter
from replicated_exchange.posttrade.store_aside import set_store_aside

HOUR_NS = 3_600 * 10**9
START_NS = int(datetime(2026, 12, 31, 9, tzinfo=UTC).timestamp()) * 10**9
HOURS = (0, 3, 14, 16, 17, 19, 21, 27, 45)
"""Of the trades, after the start. The first four precede a change of the zone at 16.5."""
MOVE_NS = START_NS + 33 * HOUR_NS // 2
OLD_DAYS = [2026_12_31] * 3 + [2027_01_01]


def history(*changes):
    """Each trade has another power of two as its quantity."""
    script = [(START_NS, command) for command in OPENING]
    for place, hours in enumerate(HOURS):
        orders = (order(f"{side}-{place}", side, 1 << place) for side in (BUY, SELL))
        script += [(START_NS + hours * HOUR_NS, each) for each in orders]
    entries = list(zip((time_ns for time_ns, _ in script), applied(script), strict=True))
    entries.append((MOVE_NS, [(int(EventKind.TRADE_DATE_STARTED), "", 2027_01_01, 0, changes)]))
    batches, last = [], 0
    for time_ns, events in sorted(entries, key=lambda entry: entry[0]):
        numbered, last = list(enumerate(events, last + 1)), last + len(events)
        batches.append(ReadBatch(len(batches), time_ns, numbered, Position(0, 1, last), 0))
    return batches


def write(location, *writes, zone_changes=None):
    for batches in writes:
        with closing(StoreWriter(location, UTC)) as writer:
            writer.open()
            writer.zone_changes = zone_changes
            writer.write(batches)


def days_of_trades(location):
    return [day for (day,) in select(location, "SELECT day FROM trades ORDER BY match_number")]


@pytest.mark.parametrize(
    ("zone", "new_days"),
    [
        # New York still has 31 December, but no date comes twice.
        ("America/New_York", [2027_01_01] * 4 + [2027_01_02]),
        ("Pacific/Auckland", [2027_01_01] * 3 + [2027_01_02] * 2),
    ],
)
def test_old_rows_keep_their_days_and_each_row_is_found_once(new_store, zone, new_days):
    batches, location = history((MOVE_NS, 2027_01_01, zone)), new_store()
    before = [each for each in batches if each.time_ns < MOVE_NS]
    write(location, before)
    assert days_of_trades(location) == OLD_DAYS
    write(location, *([each] for each in batches[len(before) :]))
    assert days_of_trades(location) == OLD_DAYS + new_days

    with read_store(location) as database:
        bounds = Store(database).calendar.bounds
    found = []
    for day in (2026_12_30, 2026_12_31, 2027_01_01, 2027_01_02, 2027_01_03):
        values = {"selection": Selection(*bounds(day))}
        found += [day for _ in list(questions.answer(location, "trades", values))[1:]]
    assert found == OLD_DAYS + new_days

    # Reports were in the zone of the file, and their earlier days stay so.
    values = {"selection": Selection(), "by": ["day"], "time_zone": "America/New_York"}
    _, *rows = questions.answer(location, "volume", values)
    counts = 4, new_days.count(2027_01_01), new_days.count(2027_01_02)
    assert [row[:2] for row in rows] == [
        *zip(("2026-12-31", "2027-01-01", "2027-01-02"), counts, strict=True)
    ]


def test_a_store_that_starts_behind_the_event_has_the_zone_of_the_nodes(tmp_path):
    change, location = (MOVE_NS, 2027_01_01, "Pacific/Auckland"), Location(tmp_path / "store.db")
    later = [each for each in history(change) if each.time_ns > MOVE_NS]
    write(location, later[:2], zone_changes=[change])
    write(location, later[2:])
    assert days_of_trades(location) == [2027_01_01] * 3 + [2027_01_02] * 2


def test_a_change_that_a_restore_has_lost_leaves_the_store(tmp_path):
    change, location = (MOVE_NS, 2027_01_01, "Pacific/Auckland"), Location(tmp_path / "store.db")
    batches = [each for each in history(change) if each.time_ns != MOVE_NS]
    write(location, batches[:4], zone_changes=[change])
    write(location, batches[4:], zone_changes=())
    assert select(location, "SELECT * FROM zones") == []
    assert days_of_trades(location) == [*OLD_DAYS, *[2027_01_01] * 4, 2027_01_02]


@pytest.mark.parametrize(
    ("change", "first_zone"),
    [
        ((0, 0, "Pacific/Auckland"), "Pacific/Auckland"),
        ((MOVE_NS, 2027_01_01, "Asia/Tokyo"), "UTC"),
    ],
)
def test_a_rebuild_in_postgres_starts_without_zones_and_finds_the_same(
    postgres_server, change, first_zone
):
    location = Location(Path(), postgres_server.url(postgres_server.new_database()))
    write(location, history(change))
    days = days_of_trades(location)
    prefix = set_store_aside(location, "UTC")
    assert select(location, "SELECT * FROM zones") == []
    assert select(location, f"SELECT * FROM {prefix}zones") == [(1, *change)]
    write(location, history(change))
    assert select(location, "SELECT time_zone FROM store") == [(first_zone,)]
    assert days_of_trades(location) == days


def test_a_zone_that_the_machine_lacks_stops_the_store_with_the_remedy(tmp_path):
    with pytest.raises(Unavailable, match="update the package tzdata"):
        write(Location(tmp_path / "store.db"), history((MOVE_NS, 2027_01_01, "Mars/Base")))
