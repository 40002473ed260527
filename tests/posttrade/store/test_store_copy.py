"""The copy of a store between PostgreSQL and SQLite, and what `exchange recovery verify` finds in
the files of the post-trade process."""

from __future__ import annotations

import json
import sqlite3
from contextlib import closing
from datetime import date, timedelta

import pytest
from clearing_lab import write_ledger
from clearing_play import Play
from store_lab import random_history, select, state_of, write

from replicated_exchange.cluster.storage.database import open_database
from replicated_exchange.exchange.backups.contents import Unusable, open_file
from replicated_exchange.exchange.data_files import Format
from replicated_exchange.posttrade import store_copy
from replicated_exchange.posttrade.history import database as history
from replicated_exchange.posttrade.ledger import schema as ledger
from replicated_exchange.posttrade.store import schema
from replicated_exchange.posttrade.store.connect import connect
from replicated_exchange.posttrade.store.database import WAS_EMPTY, Location
from replicated_exchange.posttrade.store.values import compact_json
from replicated_exchange.posttrade.surveillance import database as surveillance

in_postgres = pytest.mark.parametrize(
    "new_store", [pytest.param("postgres", marks=pytest.mark.services)], indirect=True
)


def rows_in(location, tables=schema.TABLES):
    return {each.name: sorted(select(location, f"SELECT * FROM {each.name}")) for each in tables}


def as_loaded(rows):
    """A load notes that the database was empty, so that its writers need no confirmation."""
    ((*state, carry),) = rows["store"]
    return rows | {"store": [(*state, compact_json(json.loads(carry or "{}") | {WAS_EMPTY: True}))]}


def change(location, *statements):
    with closing(connect(location, writes=True)) as database:
        for statement in statements:
            database.execute(statement)


def with_a_ledger(location):
    play = Play(2)
    play.day()
    write_ledger(location, play.lab)
    return location


@in_postgres
def test_a_copy_has_one_moment_although_the_store_is_written(new_store, tmp_path, monkeypatch):
    batches, insert = random_history(), store_copy._insert
    half = len(batches) // 2
    location, later = write(new_store(), batches[:half]), [batches[half:]]
    expected = rows_in(location)

    def insert_and_write(*arguments):
        insert(*arguments)
        if later:
            write(location, later.pop())

    monkeypatch.setattr(store_copy, "_ROWS_PER_COMMIT", 300)
    monkeypatch.setattr(store_copy, "_insert", insert_and_write)
    store_copy.save(location, tmp_path / "copy.db")
    assert rows_in(Location(tmp_path / "copy.db")) == expected != rows_in(location)

    change(location, "CREATE VIEW of_a_user AS SELECT count(*) FROM trades")
    store_copy.load(tmp_path / "copy.db", location)
    assert rows_in(location) == expected
    assert select(location, "SELECT * FROM of_a_user") == [(len(expected["trades"]),)]
    write(location, batches[half:])
    assert rows_in(location) == rows_in(write(new_store(), batches[:half], batches[half:]))


@in_postgres
def test_a_store_of_the_last_release_is_copied_before_its_writer_is_updated(new_store, tmp_path):
    location, tables = with_a_ledger(new_store()), (*schema.TABLES, *ledger.TABLES)
    expected = rows_in(location, tables)
    change(location, "DROP TABLE gaps", "UPDATE store SET version = 5")
    store_copy.save(location, tmp_path / "copy.db")
    assert open_file(tmp_path / "copy.db", Format.STORE) > 100
    store_copy.load(tmp_path / "copy.db", empty := new_store())
    assert rows_in(empty, tables) == as_loaded(expected)


@in_postgres
def test_the_locks_of_a_copy_do_not_grow_with_the_days(new_store, tmp_path, monkeypatch):
    """A server has about 6,400 locks, which the partitions of seven years would exceed."""
    file = with_a_ledger(Location(tmp_path / "years.db", exchange_id="ours"))
    (first,) = select(file, "SELECT * FROM order_events LIMIT 1")
    days = [int(f"{date(2019, 1, 1) + timedelta(n):%Y%m%d}") for n in range(80)]
    with closing(connect(file, writes=True)) as database:
        rows = ((10**6 + number, day, *first[2:]) for number, day in enumerate(days))
        database.insert(schema.ORDER_EVENTS, rows)
    location, held, insert = new_store(), [], store_copy._insert
    of_partitions = (
        "SELECT count(*) FROM pg_locks JOIN pg_class ON oid = relation "
        "WHERE relname LIKE 'order_events_2%'"
    )
    with closing(connect(location, writes=False)) as observer:

        def insert_and_count(*arguments):
            insert(*arguments)
            held.append(observer.one(of_partitions)[0])

        monkeypatch.setattr(store_copy, "_insert", insert_and_count)
        store_copy.load(file.path, location)
        store_copy.save(location, tmp_path / "copy.db")
    assert 0 < max(held) < 10
    assert rows_in(Location(tmp_path / "copy.db")) == as_loaded(rows_in(file))


@pytest.mark.parametrize(
    ("statement", "finding"),
    [
        ("UPDATE clearing_saved_balances SET amount = amount + 1", "damaged: the ledger's books"),
        ("DELETE FROM clearing_position", "damaged: the table clearing_position has 0 rows"),
        ("UPDATE store SET version = 99", "has version 99"),
    ],
)
def test_verify_finds_a_changed_store(tmp_path, statement, finding):
    location = with_a_ledger(Location(tmp_path / "store.db"))
    assert open_file(location.path, Format.STORE) == state_of(location).event_seq
    change(location, statement)
    with pytest.raises(Unusable, match=finding):
        open_file(location.path, Format.STORE)


@pytest.mark.parametrize(
    ("form", "migrations", "row"),
    [
        (Format.HISTORY, history.MIGRATIONS, "chunks VALUES (1, 1, 1, '', 1, 1, ?)"),
        (Format.HISTORY, history.MIGRATIONS, "checkpoints VALUES (1, 0, 1, 0, ?)"),
        (Format.ALERTS, surveillance.MIGRATIONS, f"alerts VALUES ({'1, ' * 10}?)"),
    ],
    ids=["chunk", "checkpoint", "alert"],
)
def test_verify_finds_a_wrong_checksum(tmp_path, form, migrations, row):
    open_database(path := tmp_path / "file.db", migrations).close()
    assert open_file(path, form) == 0
    with closing(sqlite3.connect(path)) as database, database:
        database.execute(f"INSERT INTO {row}", (b"x\x9c\x03\x00\x00\x00\x00\x02",))
    with pytest.raises(Unusable, match="fails its checksum"):
        open_file(path, form)
