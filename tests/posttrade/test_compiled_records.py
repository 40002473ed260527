"""Readers, the store and the history get the same with and without the compiled core."""

from __future__ import annotations

import sqlite3
import tracemalloc
import weakref
from collections import Counter
from contextlib import closing
from random import Random

import pytest
import record_twins as twins
from store_lab import ZONE, batches_of, history_of_exits, select, state_of, write
from support.store_check import assert_equal_stores

from replicated_exchange import native
from replicated_exchange.cluster.codec import pack
from replicated_exchange.native.events import batches_with, kinds_in, of_kinds
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.terms import Terms
from replicated_exchange.posttrade.business_metrics import BusinessCounter
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.store import mapping, schema, sqlite
from replicated_exchange.posttrade.store.connect import connect
from replicated_exchange.posttrade.store.mapping import _PACKED_TABLES, Mapper, Memory
from replicated_exchange.posttrade.store.writer import StoreWriter

pytestmark = pytest.mark.skipif(not native.IS_COMPILED, reason=native.WHY_NOT)


@pytest.fixture(scope="module")
def batches():
    return twins.history(3, 1_500)


@pytest.mark.slow
def test_the_store_has_the_same_rows(batches, in_sqlite, new_store):
    twins.compare_stores(1, batches, in_sqlite(), store := new_store())
    assert select(store, "SELECT 1 FROM busts WHERE fee > 0")


def test_packed_rows_reach_a_sqlite_without_the_function(batches, in_sqlite, monkeypatch):
    monkeypatch.setattr(native.core, "connect_sqlite", lambda path, connect: connect())
    twins.compare_stores(3, batches[:100], in_sqlite(), in_sqlite())


def test_the_core_makes_rows_of_each_of_its_tables(batches):
    mapper, counts = Mapper(Calendar(ZONE), Memory(), {}), Counter()
    for batch in twins.packed(batches):
        changes = mapper.changes_of([batch])
        counts.update({table: len(rows) for table, rows in changes.packed_rows.items()})
        counts["earlier"] += len(changes.packed_earlier_orders or ())
        counts["in Python"] += len(changes.rows[schema.ORDER_EVENTS])
    assert all(counts[each] for each in (*_PACKED_TABLES, "earlier", "in Python")), counts


def new_orders(batches, endings):
    """One write with an OrderAccepted for each ending, behind the first order of a day."""
    order = next(e for batch in batches for _, e in batch.events if e[0] == 1 and len(e) == 16)
    orders = [(*order[:3], n, *order[4:], *end) for n, end in enumerate(((), *endings), 1)]
    return batches_of([orders])


def test_any_parties_give_the_same_rows(batches):
    chance = Random(1)
    orders = new_orders(batches, [(twins.fix_memo(chance),) for _ in range(3_000)])
    assert twins.rows_of(twins.packed(orders)) == (twins.rows_of(orders)[0], 3_000)


def test_varying_parties_and_terms_need_no_further_question(batches, monkeypatch):
    asked, answer = [], Mapper._answer
    monkeypatch.setattr(Mapper, "_answer", lambda self, q: asked.append(q) or answer(self, q))
    memo, count = b"F528=A\x01448=%d\x01447=D\x01452=3\x01523=x\x01803=2\x01", len(Terms._fields)
    endings = [(memo % n, tuple(range(-n, count - n)), (f"L{n}", 1, 2, n, 0)) for n in range(50)]
    orders = new_orders(batches, endings)
    assert twins.rows_of(twins.packed(orders)) == (twins.rows_of(orders)[0], 50)
    assert len(asked) == 3


def test_the_core_makes_the_rows_of_linked_orders_and_of_rejections(in_sqlite):
    twins.compare_stores(1, log := history_of_exits(), in_sqlite(), in_sqlite())
    changes = Mapper(Calendar(ZONE), Memory(), {}).changes_of(twins.packed(log))
    kind_at = schema.ORDER_EVENTS.columns.index("kind")
    kinds = {row[kind_at] for row in changes.packed_rows[schema.ORDER_EVENTS]}
    assert kinds >= {EventKind.ORDER_REJECTED, EventKind.ORDER_ACTIVATED, EventKind.ORDER_TRIGGERED}


def test_a_rejection_follows_the_accounts_that_its_session_has_at_that_time(batches):
    (start,) = new_orders(batches, [])
    opening = start.events[0][1]
    rejected = (5, "S", "n", 0, "B", *opening[5:11], 0, 0, 0, 8, 0, 9, 1, "")
    changes = (
        (int(EventKind.SESSIONS_DEFINED), "", (("S", "A"),)),
        (int(EventKind.MANDATES_STARTED), "", (("S", "B"),)),
        (int(EventKind.MANDATES_ENDED), "", (("S", "B"),)),
    )
    log = batches_of([[opening, rejected], *([change, rejected] for change in changes)])
    rows = Mapper(Calendar(ZONE), Memory(), {}).changes_of(twins.packed(log)).packed_rows
    account_at = schema.ORDERS.columns.index("account")
    assert [row[account_at] for row in rows[schema.ORDERS]][::-1] == ["B", "A", "B", "A"]


def test_the_history_has_the_same_messages_trades_and_quotes(batches):
    counts = twins.compare_histories(1, batches)
    assert counts["trades"] > 10 < counts["quotes"]
    assert counts["in the core"] > 50
    assert counts["refused"] > 3


def test_alerts_have_the_same_pictures_of_the_book():
    counts = twins.compare_pictures(1, 4_000)
    assert counts["pictures", True] > 20 < counts["pictures", False]


@pytest.mark.parametrize(
    "compare", [twins.compare_filters, twins.compare_decoders, twins.compare_wrong_events]
)
def test_damaged_input_has_the_same_result_or_is_left_to_python(batches, compare):
    counts = compare(1, batches)
    assert len(counts) == 2
    assert min(counts.values()) > 20


def test_damaged_rows_are_refused():
    db, has_function = sqlite._connect(":memory:", writes=True)
    db.close()
    if not has_function:
        pytest.skip("this Python hides the functions of its SQLite")
    assert min(twins.compare_wrong_rows(1, 500).values()) > 20


def test_only_a_writer_of_the_store_has_the_function(batches, in_sqlite):
    location = write(in_sqlite(), batches[:1])
    with pytest.raises(Unavailable, match="no such function"):
        select(location, "SELECT run_for_rows(x'90', '')")
    with pytest.raises(Unavailable, match="no such table"):
        select(location, "SELECT c0 FROM packed_rows(x'90', 1)")


def test_the_business_has_the_same_counts(batches):
    def counted(some):
        counter = BusinessCounter(None, None)
        for batch in some:
            counter._count([batch], counted_through)
        return list(counter.collect())

    counted_through = next(each.events[1][0] for each in batches[20:] if len(each.events) > 2)
    assert counted(twins.packed(batches)) == counted(batches)


def test_kinds_beyond_a_byte_are_found(batches):
    events = [(1, (3, "")), (2, (259, "")), (3, (1, ""))]
    (batch,) = twins.packed([batches[0]._replace(events=events)])
    assert of_kinds(batch.events, frozenset({259, 1})) == events[1:]
    assert batches_with([batch], frozenset({259})) == [batch]
    assert list(kinds_in(pack([event for _, event in events]))) == [3, 259, 1]


def test_a_refused_row_undoes_the_whole_write(batches, in_sqlite):
    location = write(in_sqlite(), batches[:50])
    before = state_of(location), select(location, "SELECT * FROM order_events")
    with closing(sqlite3.connect(location.path)) as db:
        db.execute("CREATE TRIGGER t BEFORE INSERT ON trades BEGIN SELECT raise(FAIL, 'no'); END")
    with pytest.raises(Unavailable, match=r"has failed \(no\)"):
        write(location, twins.packed(batches[50:]))
    assert (state_of(location), select(location, "SELECT * FROM order_events")) == before


def test_a_full_disk_and_a_number_beyond_63_bits_keep_their_errors(batches, in_sqlite):
    with closing(connect(write(in_sqlite(), batches[:1]), writes=True)) as database:
        with pytest.raises(OverflowError):
            database.insert(schema.MARK_RULES, [(10**6, 0, 0, 2**63)])
        database.execute("PRAGMA max_page_count = 1")
        database.begin()
        with pytest.raises(Unavailable, match=r"disk is full.*free disk space"):
            database.insert(schema.MARK_RULES, ((10**6 + n, 0, 0, 0) for n in range(9_000)))


def test_the_core_keeps_its_answers_for_later_writes_up_to_a_size(batches, monkeypatch):
    order = next(e for batch in batches for _, e in batch.events if e[0] == 1 and len(e) == 16)
    writes = twins.packed(batches_of([[(*order[:3], n, *order[4:])] for n in range(1, 7)]))
    asked, answer = [], Mapper._answer
    monkeypatch.setattr(Mapper, "_answer", lambda self, q: asked.append(q) or answer(self, q))
    for most, questions in (mapping.ANSWERED_BYTES_MAX, 2), (0, 10):
        monkeypatch.setattr(mapping, "ANSWERED_BYTES_MAX", most)
        mapper, asked[:] = Mapper(Calendar(ZONE), Memory(), {}), []
        for batch in writes:
            mapper.changes_of([batch])
        assert len(asked) == questions
    alive, mapper = weakref.ref(mapper), None
    assert alive() is None


def test_the_core_keeps_nothing_of_the_orders_of_earlier_writes(batches):
    order = next(e for batch in batches for _, e in batch.events if e[0] == 1 and len(e) == 16)
    orders = [(*order[:3], n, *order[4:]) for n in range(1, 5_001)]
    writes = twins.packed(batches_of([orders[n : n + 100] for n in range(0, len(orders), 100)]))
    mapper, sizes = Mapper(Calendar(ZONE), Memory(), {}), []
    tracemalloc.start()
    try:
        for batch in writes:
            assert mapper.changes_of([batch]).packed_rows[schema.ORDERS].data
            sizes.append(tracemalloc.get_traced_memory()[0])
    finally:
        tracemalloc.stop()
    assert sizes[-1] - sizes[5] < 10 * len(orders)


@pytest.mark.slow
def test_one_writer_makes_the_same_rows_in_many_writes(batches, in_sqlite):
    with closing(StoreWriter(location := in_sqlite(), ZONE)) as writer:
        writer.open()
        for first in range(0, len(batches), 5):
            writer.write(twins.packed(batches[first : first + 5]))
    assert_equal_stores(write(in_sqlite(), batches), location)


def test_an_insert_is_one_statement_and_a_merge_needs_no_statement_journal(batches, in_sqlite):
    """SQLite keeps such a journal for an upsert of several rows."""
    rows, statements = [(10**6 + n, 0, 0, 0) for n in range(1_000)], []
    with closing(connect(write(in_sqlite(), batches[:1]), writes=True)) as database:
        database.begin()
        database._db.set_trace_callback(statements.append)
        database.insert(schema.MARK_RULES, rows)
        database.merge(schema.MARK_RULES, rows, "min_value = 7")
        counts = Counter("ON CONFLICT" in each for each in statements if "INSERT" in each[:10])
        expected = (1, 1_000) if database._takes_packed_rows else (20, 20)
        assert (counts[False], counts[True]) == expected
        assert database.count(schema.MARK_RULES, "min_value = 7") == 1_000
