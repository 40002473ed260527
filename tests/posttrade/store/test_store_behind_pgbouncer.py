"""The store and the ledger behind a pooler that gives each transaction to another session."""

from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from clearing_lab import write_ledger
from papers_lab import MONDAY, THURSDAY, TUESDAY, WEDNESDAY, Papers
from services.servers import PgBouncer
from store_lab import random_history, select, write

from replicated_exchange.posttrade import retention, store_copy
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.ledger import schema as ledger
from replicated_exchange.posttrade.store import schema
from replicated_exchange.posttrade.store.connect import connect
from replicated_exchange.posttrade.store.database import Location
from replicated_exchange.posttrade.store.writer import StoreWriter
from replicated_exchange.posttrade.store_aside import set_store_aside

SESSIONS = 3


@pytest.fixture
def pooled(postgres_server):
    """An empty store. Each of its sessions must be clean at the end."""
    postgres_server.start()
    with closing(PgBouncer(postgres_server)) as pooler:
        pooler.start()
        location = Location(Path(), pooler.url(postgres_server.new_database()))
        assert leftovers(location) == [0] * SESSIONS
        with closing(connect(location, writes=True)) as database:
            pids = {database.one("SELECT pg_backend_pid()") for _ in range(SESSIONS)}
        assert len(pids) == SESSIONS
        yield location
        assert leftovers(location) == [0] * SESSIONS


def leftovers(location):
    """The amount of state in each session. Open transactions make the pool grow."""
    kinds = (
        "pg_class WHERE relpersistence = 't'",
        "pg_prepared_statements",
        "pg_cursors WHERE is_holdable",
        "pg_locks WHERE locktype = 'advisory'",
        "pg_listening_channels()",
        "pg_settings WHERE source = 'session' AND name !~ 'application|encoding'",
    )
    query = "SELECT " + " + ".join(f"(SELECT count(*) FROM {each})" for each in kinds)
    with ExitStack() as stack:
        found = []
        for _ in range(SESSIONS):
            database = stack.enter_context(closing(connect(location, writes=False)))
            database.execute("BEGIN")
            stack.callback(database.commit)
            found += database.one(query)
    return found


def rows_in(location, tables=schema.OF_EVENTS):
    return {each.name: sorted(select(location, f"SELECT * FROM {each.name}")) for each in tables}


def test_orders_that_change_in_later_writes_are_stored_copied_and_set_aside(pooled, in_sqlite):
    batches = random_history()[:400]
    with (
        closing(StoreWriter(pooled)) as writer,
        closing(StoreWriter(plain := in_sqlite())) as other,
    ):
        for each in (writer, other):
            each.open()
            for start in range(0, len(batches), 50):
                each.write(batches[start : start + 50])
    store_copy.save(pooled, (copy := in_sqlite()).path)
    assert set_store_aside(pooled, "UTC")
    assert select(pooled, "SELECT count(*) FROM orders") == [(0,)]
    store_copy.load(copy.path, pooled)
    assert rows_in(pooled) == rows_in(plain)


def test_the_ledger_settles_and_old_days_are_removed(pooled, in_sqlite):
    found = []
    for location in (pooled, in_sqlite()._replace(exchange_id="")):
        lab = Papers(location)
        lab.give("A", 100), lab.open(MONDAY)
        for day in (TUESDAY, WEDNESDAY, THURSDAY):
            lab.trade("A", "B", 10, "10.00"), lab.next_day(day)
        lab.trade("A", "B", 20, "10.00")
        write_ledger(location, lab)
        list(retention.removal(location, THURSDAY))
        assert select(location, "SELECT * FROM trades WHERE day = ?", MONDAY) == []
        found.append((lab.statuses("B"), rows_in(location, (schema.TRADES, ledger.BALANCES))))
    assert found[0] == found[1]


@pytest.mark.slow
def test_a_merge_keeps_each_text(new_store):
    texts = "", "NULL", 'a"b', "a\\", "{x, y}", " ü ", "%s?"
    location = write(new_store(), random_history()[:1])
    with closing(connect(location, writes=True)) as database:
        database.begin()
        for names in (texts[::-1], texts):
            rows = [(text, -(2**63), name) for text, name in zip(texts, names, strict=True)]
            database.merge(schema.CODES, rows, "name = excluded.name")
        assert sorted(database.rows("SELECT * FROM codes WHERE code < -1")) == sorted(rows)


def test_a_pooler_without_transactions_is_refused(postgres_server):
    with closing(PgBouncer(postgres_server, "statement")) as pooler:
        pooler.start()
        location = Location(Path(), pooler.url(postgres_server.new_database()))
        with pytest.raises(Unavailable, match="set PgBouncer's pool_mode to transaction"):
            write(location, random_history()[:1])
