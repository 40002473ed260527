"""SQLite stores: migrations, the writer of rows and position, and readers that take turns."""

from __future__ import annotations

import asyncio
import sqlite3
import threading
from contextlib import closing
from functools import partial
from random import Random
from unittest.mock import Mock

import pytest
from support.seeds import seeds

from replicated_exchange.cluster.codec import Position
from replicated_exchange.cluster.monitoring.database_damage import DamageGauge
from replicated_exchange.cluster.storage import database
from replicated_exchange.cluster.storage.copying import copy_database
from replicated_exchange.cluster.storage.database import (
    DamagedDatabase,
    NewerFormat,
    Readers,
    Writer,
    check_integrity,
    insert_rows,
    mark_damaged,
    open_database,
    open_to_read,
)
from replicated_exchange.cluster.storage.disk import RealDisk

SCHEMA = ("CREATE TABLE numbers (number INTEGER PRIMARY KEY);",)


def store(connection, rows):
    insert_rows(connection, "INSERT INTO numbers VALUES {}", ((row,) for row in rows))


def new_writer(path, store=store, interval_s=60.0):
    return Writer(open_database(path, SCHEMA), store, interval_s=interval_s)


def stored(connection):
    """The rows, and the number of the position."""
    rows = [number for (number,) in connection.execute("SELECT number FROM numbers")]
    position = connection.execute("SELECT number FROM log_position").fetchone()
    return rows, position[0] if position else 0


def in_file(path):
    with closing(open_database(path)) as connection:
        return stored(connection)


def failures():
    """What would stop the process."""
    found = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: found.append(context))
    return found


def test_migrations_run_once_each_and_a_newer_file_is_refused(tmp_path):
    path = tmp_path / "a.db"
    second = (*SCHEMA, lambda connection: connection.execute("INSERT INTO numbers VALUES (7)"))
    for migrations in (SCHEMA, second, second):
        open_database(path, migrations).close()
    with closing(open_database(path)) as connection:
        assert connection.execute("SELECT * FROM numbers").fetchall() == [(7,)]
    with pytest.raises(NewerFormat, match="has version 2, and this program reads up to 1"):
        open_database(path, SCHEMA)


@pytest.mark.parametrize("as_text", [True, False])
def test_a_failed_migration_leaves_the_file_as_it_was(tmp_path, as_text):
    statements = ("DROP TABLE numbers", "SELECT * FROM missing")
    failing = ";".join(statements) if as_text else lambda file: [*map(file.execute, statements)]
    with pytest.raises(sqlite3.OperationalError, match="missing"):
        open_database(tmp_path / "a.db", (*SCHEMA, failing))
    with closing(open_database(tmp_path / "a.db", SCHEMA)) as connection:
        assert connection.execute("SELECT * FROM numbers").fetchall() == []


@pytest.mark.parametrize("seed", seeds([1, 2, 3]))
def test_readers_see_exactly_the_rows_up_to_the_position_while_it_is_written(tmp_path, seed):
    async def run():
        random, path = Random(seed), tmp_path / "a.db"
        writer, readers, last = new_writer(path, interval_s=0.001), Readers(path), 0

        async def read():
            for _ in range(30):
                wanted = last
                await writer.written()
                rows, position = await readers.read(random.randrange(3), stored)
                assert rows == [*range(1, position + 1)]
                assert position >= wanted

        reading = asyncio.gather(*(read() for _ in range(4)))
        while not reading.done():
            rows = range(
                last + 1, last + 1 + (random.choice((0, 1, 3, 200)) if last < 2_000 else 0)
            )
            last += len(rows)
            writer.add(rows, Position(number=last))
            await asyncio.sleep(random.choice((0, 0, 0, 0.001)))
        await reading
        writer.add([last + 1], Position(0, 9, last + 1))
        readers.close()
        writer.close()
        assert in_file(path) == ([*range(1, last + 2)], last + 1)
        with closing(new_writer(path)) as again:
            assert again.committed == again.position == Position(0, 9, last + 1)

    asyncio.run(run())


@pytest.mark.parametrize("turns", range(6))
def test_closing_at_any_moment_of_a_transaction_loses_and_repeats_nothing(tmp_path, turns):
    async def run():
        writer = new_writer(tmp_path / "a.db")
        writer.add([1], Position(number=1))
        waiting = asyncio.create_task(writer.written())
        for _ in range(turns):
            await asyncio.sleep(0)
        writer.add([2], Position(number=2))
        writer.close()
        await asyncio.gather(waiting, return_exceptions=True)

    asyncio.run(run())
    assert in_file(tmp_path / "a.db") == ([1, 2], 2)


def test_nothing_is_written_after_a_failed_transaction(tmp_path):
    async def run():
        fatal, writer = failures(), new_writer(tmp_path / "a.db")
        writer.add([1], Position(number=1))
        await writer.written()
        writer.add([2, 1], Position(number=2))
        with pytest.raises(OSError, match="no longer written"):
            await writer.written()
        writer.add([3], Position(number=3))
        writer.close()
        assert [type(each["exception"]) for each in fatal] == [sqlite3.IntegrityError]

    asyncio.run(run())
    assert in_file(tmp_path / "a.db") == ([1], 1)


def test_an_abandoned_writer_writes_nothing_more(tmp_path):
    async def run():
        writer = new_writer(tmp_path / "a.db")
        writer.add([1], Position(number=1))
        writer.abandon()
        writer.close()

    asyncio.run(run())
    assert in_file(tmp_path / "a.db") == ([], 0)


def test_a_slow_disk_blocks_the_source_of_too_many_rows(tmp_path, monkeypatch):
    monkeypatch.setattr(database, "UNWRITTEN_ROWS_MAX", 2)
    has_started, may_end = threading.Event(), threading.Event()

    def slowly(connection, rows):
        has_started.set()
        may_end.wait()
        store(connection, rows)

    async def run():
        with closing(new_writer(tmp_path / "a.db", slowly, interval_s=0.001)) as writer:
            writer.add([1], Position(number=1))
            await asyncio.to_thread(has_started.wait)
            writer.add([2, 3], Position(number=3))
            assert in_file(tmp_path / "a.db") == ([], 0)
            threading.Timer(0.05, may_end.set).start()
            writer.add([4], Position(number=4))
            assert in_file(tmp_path / "a.db") == ([1], 1)

    asyncio.run(run())


def test_parties_take_turns(tmp_path):
    order, all_have_asked = [], threading.Event()

    def query(who, _connection):
        all_have_asked.wait()  # or the first one may end before the others have begun
        order.append(who)

    async def run():
        with closing(Readers(tmp_path / "a.db")) as readers:
            reads = asyncio.gather(*(readers.read(who, partial(query, who)) for who in "aaaaaab"))
            await asyncio.sleep(0)
            all_have_asked.set()
            await reads
        assert "".join(order) == "abaaaaa"

    asyncio.run(run())


def test_a_damaged_file_stops_the_process(tmp_path):
    path = tmp_path / "a.db"
    with closing(open_database(path, SCHEMA)) as connection, connection:
        store(connection, range(5_000))
    data = path.read_bytes()
    path.write_bytes(data[:8_192] + b"\xff" * (len(data) - 8_192))

    async def run():
        fatal = failures()
        with closing(Readers(path)) as readers, pytest.raises(DamagedDatabase):
            await readers.read("a", stored)
        assert "is damaged" in fatal[0]["message"]

    asyncio.run(run())


async def test_damage_in_a_write_stops_the_process_and_every_later_start(tmp_path):
    path = tmp_path / "a.db"
    with closing(new_writer(path)) as writer:
        writer.add(range(5_000), Position(number=1))
    data = path.read_bytes()
    path.write_bytes(data[:12_288] + b"\xff" * (len(data) - 12_288))
    fatal = failures()
    with closing(new_writer(path)) as writer:
        writer.add([5_000], Position(number=2))
        with pytest.raises(OSError, match="no longer written"):
            await writer.written()
    assert "exchange restore BACKUP --process" in str(fatal[0]["exception"])
    with pytest.raises(DamagedDatabase, match="malformed"):
        new_writer(path)
    path.unlink()
    new_writer(path).close()


@pytest.mark.parametrize("checkpoint", ["PASSIVE", "TRUNCATE"])
def test_a_copy_is_one_transaction_and_ends_although_each_step_meets_a_write(checkpoint, tmp_path):
    """A plain backup of SQLite would start again after each of these writes."""
    source, writes = tmp_path / "a.db", []
    with closing(open_database(source, ["CREATE TABLE pages (turn, filling);"])) as writer:
        writer.execute("PRAGMA busy_timeout = 0")
        with writer:
            insert_rows(writer, "INSERT INTO pages VALUES {}", [(0, bytes(3_000))] * 1_500)

        def write(*_):
            writes.append(1)
            assert len(writes) < 50, "the copy does not end"
            with writer:
                writer.execute("UPDATE pages SET turn = turn + 1")
            writer.execute(f"PRAGMA wal_checkpoint({checkpoint})").fetchall()

        class WritingDisk(RealDisk):
            def create(self, path):
                file = super().create(path)
                return Mock(wraps=file, write_back=write)

        write()
        copy_database(WritingDisk(), source, tmp_path / "copy.db")
    assert len(writes) > 5
    with closing(open_to_read(tmp_path / "copy.db", is_frozen=True)) as copy:
        check_integrity(copy)
        assert copy.execute("SELECT turn, count(*) FROM pages GROUP BY 1").fetchall() == [
            (1, 1_500)
        ]


def test_a_note_concerns_one_file_and_the_mark_of_an_earlier_release_counts(tmp_path):
    paths = [tmp_path / f"candles-FEED{number}.sqlite3" for number in range(3)]
    for path in paths:
        open_database(path, SCHEMA).close()
    mark_damaged(paths[0], "a finding")
    paths[1].with_name(f"{paths[1].name}.damaged").write_text("a finding")
    [gauge] = DamageGauge(paths).collect()
    assert [each.value for each in gauge.samples] == [1, 1, 0]
    for path in paths[:2]:
        with pytest.raises(DamagedDatabase, match="a finding"):
            open_database(path)
    open_database(paths[2]).close()
