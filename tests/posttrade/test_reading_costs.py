"""At a few thousand requests a second a log entry has few events, so its Python calls count."""

from __future__ import annotations

import sys
from contextlib import nullcontext
from datetime import UTC
from types import SimpleNamespace

import pytest
from record_twins import packed
from store_lab import START_NS
from support.history_lab import History

from replicated_exchange import native
from replicated_exchange.cluster.client_port.readers import PIECE_LIMITS, Reading
from replicated_exchange.cluster.codec import LogFacts, Read, Standing, pack
from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.cluster.reader import Position, ReadBatch
from replicated_exchange.cluster.retention.client import PIECES_IN_A_ROW, ArchiveClient
from replicated_exchange.cluster.storage.event_store import EventStore, Record, record_of
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.events import EventKind, SystemEventCode
from replicated_exchange.posttrade.archive.draft import Draft
from replicated_exchange.posttrade.archive.manifest import EVENTS
from replicated_exchange.posttrade.archive.source import ArchiveThenNodes
from replicated_exchange.posttrade.business_metrics import BusinessCounter
from replicated_exchange.posttrade.follower import _Waiting
from replicated_exchange.posttrade.surveillance.books import Book

ENTRIES = 200
compiled = pytest.mark.skipif(not native.IS_COMPILED, reason=native.WHY_NOT)


def added(number):
    return int(EventKind.BOOK_ADDED), "", 1, number, 1, 100, 10_000 + number


def calls_of(work) -> int:
    events, before = [], sys.getprofile()
    sys.setprofile(lambda _, event, __: events.append(event))
    try:
        work()
    finally:
        sys.setprofile(before)
    return events.count("call")


def filled(store, numbers):
    for number in numbers:
        events = [added(number)] * (1 + number % 3)
        store.append(AppliedBatch(number, 1, START_NS, store.next_event_seq, events))
    return store


@compiled
def test_a_node_runs_no_python_for_the_entries_of_a_piece(tmp_path):
    store, kinds = filled(EventStore(tmp_path), range(ENTRIES)), frozenset(added(0)[:1])
    reading = Reading(Read("", "", None, None, None, None), kinds, frozenset(), print, print)
    assert calls_of(lambda: reading.piece_of(store.stored_from(1, *PIECE_LIMITS))) < 20
    assert reading.next_event_seq == store.next_event_seq
    store.close()


@pytest.mark.parametrize("limits", [(1, 99, 9_999), (7, 99, 9_999), (99, 9, 9_999), (99, 99, 400)])
def test_a_piece_ends_with_the_record_that_reaches_a_limit_and_not_in_a_gap(tmp_path, limits):
    store = filled(EventStore(tmp_path, block_bytes=300, recent_records=9), range(20))
    store.skip_to(60)
    for first in range(1, filled(store, range(20, 40)).next_event_seq + 1):
        expected, (records, events, size) = [], limits
        for record in store.records_from(first):
            expected.append(record)
            if record.events:
                records, events = records - 1, events - record.events
                size -= 40 + len(record.packed)
            if min(records, events, size) <= 0:
                break
        assert [*map(record_of, store.stored_from(first, *limits))] == expected
    store.close()


@compiled
def test_the_history_runs_no_python_for_a_usual_entry(tmp_path):
    opening = [
        (int(EventKind.SYSTEM_EVENT), "", int(SystemEventCode.START_OF_MESSAGES)),
        (int(EventKind.INSTRUMENT_ADDED), "", "AAPL", 1, 100, 1, 10_000),
    ]
    numbered = enumerate([*opening, *map(added, range(1, 5 * ENTRIES))], 1)
    batches = packed([ReadBatch(n, START_NS, [(n, e)], Position(0, 1, n), 0) for n, e in numbered])
    history = History(tmp_path)
    history.writer.open()
    history.writer.write(batches[:2])
    history.writer._recorder.day.first_match = 1
    assert calls_of(lambda: history.writer.write(batches[2:])) < ENTRIES
    history.writer.close()
    assert [day.revision for day in history.days().values()] == [len(batches)]


@compiled
def test_the_picture_of_an_alert_runs_no_python_for_a_change_of_the_book():
    book = Book()
    for number in range(1, ENTRIES):
        book.change(number, number, number, 100)
    assert calls_of(lambda: book.picture((1, 1), (ENTRIES, ENTRIES))) < 50


@compiled
def test_the_way_to_a_consumer_runs_no_python_for_an_entry():
    numbers = range(1, ENTRIES)
    piece = packed([ReadBatch(n, START_NS, [(n, added(n))], Position(0, 1, n), 0) for n in numbers])

    async def pieces(_):
        yield piece

    async def read():
        await waiting.put(await anext(source))

    counter = BusinessCounter(ArchiveThenNodes(None, SimpleNamespace(pieces=pieces), ()), None)
    counter._counted_through, source, waiting = 0, counter.pieces(), _Waiting(ENTRIES, 0)
    assert calls_of(lambda: list(read().__await__())) < 30
    assert (waiting._batches, sum(counter._of_core)) == (piece, len(piece))
    list(source.aclose())


RECORDS = [Record(n, 1, START_NS + n * 10**9, n, 1, pack([added(n)])) for n in range(1, ENTRIES)]


def test_the_archive_takes_usual_records_together(tmp_path):
    draft = Draft(tmp_path / "draft", Calendar(UTC), 1 << 20, 999)
    draft.add_events(RECORDS[:1])
    assert calls_of(lambda: draft.add_events(RECORDS[1:])) < 2 * ENTRIES
    draft.close()


@pytest.mark.parametrize(
    ("limits", "change"),
    [
        *((each, {}) for each in [(9_999, 999), (999, 999), (9_999, 50), (9_999, 999, 50)]),
        ((9_999, 999), {"term": 2}),
        ((9_999, 999), {"events": 0, "packed": pack(())}),
    ],
)
def test_records_that_are_taken_together_give_the_same_draft(tmp_path, limits, change):
    records, found = [*RECORDS[:90], RECORDS[90]._replace(**change), *RECORDS[91:]], []
    for size in (ENTRIES, 7):  # the first records of a draft are taken one by one
        draft = Draft(tmp_path / "draft", Calendar(UTC), *limits)
        is_open = all(draft.add_events(records[at : at + size]) for at in range(0, ENTRIES, size))
        draft.close()
        found.append((is_open, draft.last, draft.epochs, draft._outputs[EVENTS].path.read_bytes()))
    assert found[0] == found[1]


@pytest.mark.parametrize(("last", "count"), [(0, 0), (3, 3), (99, PIECES_IN_A_ROW)])
async def test_the_archive_fetches_several_pieces_after_one_ping(monkeypatch, last, count):
    async def ask(_, request):
        facts = LogFacts("prod", 1, Standing.FOLLOWS, 1, 1, last, ())
        return True, (tuple(facts), RECORDS[request[-1] - 1 : last][:1])

    client, connections = ArchiveClient("archive", {}), [nullcontext(SimpleNamespace(ask=ask))]
    monkeypatch.setattr(client, "_borrowed", lambda _: connections.pop())
    assert (await client.records(1, 1))[1] == RECORDS[:count]
