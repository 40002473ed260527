"""Only one connection of a file makes a checkpoint at a time, and only behind its own commit."""

import sqlite3
from contextlib import closing

import pytest

from replicated_exchange.cluster.storage import checkpoints
from replicated_exchange.cluster.storage.checkpoints import checkpoint_lock, truncate_log
from replicated_exchange.posttrade.notifications import database as notifications
from replicated_exchange.posttrade.store.connect import connect

TABLE = "CREATE TABLE IF NOT EXISTS t (x)"


@pytest.fixture(params=["store", "notifications"])
def writer(request, in_sqlite):
    """The path of a file, and a function that commits more than a checkpoint's worth to it."""
    location = in_sqlite()
    if request.param == "store":
        with closing(connect(location, writes=True)) as store:
            store.checkpoint_pages = 10

            def commit():
                store.begin()
                store.execute(TABLE)
                store.execute("INSERT INTO t VALUES (zeroblob(9000000))")
                store.commit()

            yield location.path, commit
    else:
        with closing(notifications.Database(location.path)) as file:

            def commit():
                with file.transaction() as db:
                    db.execute(TABLE)
                    db.execute("INSERT INTO t VALUES (zeroblob(9000000))")

            yield location.path, commit


def test_a_commit_makes_a_checkpoint_only_while_no_other_connection_makes_one(writer):
    path, commit = writer
    commit()
    size = path.stat().st_size
    assert size > 9_000_000
    with checkpoint_lock(path.parent) as has_lock:
        commit()
        assert (has_lock, path.stat().st_size) == (True, size)
    commit()
    assert path.stat().st_size > 27_000_000


def test_a_write_outside_of_a_transaction_makes_no_checkpoint(in_sqlite):
    with closing(connect(in_sqlite(), writes=True)) as store:
        assert store.one("PRAGMA wal_autocheckpoint") == (0,)
        store.begin()
        store.commit()
        assert store.one("PRAGMA wal_autocheckpoint") == (0,)


def test_the_log_cannot_be_restarted_at_the_start_of_its_truncation(writer, monkeypatch):
    """The state of the race is a log that is wholly copied when a checkpoint starts."""
    path, commit = writer
    commit()
    found = []

    def look(statement):
        if "wal_checkpoint" in statement:
            with checkpoint_lock(path.parent) as is_free:
                found.append((is_free, observer.execute("PRAGMA data_version").fetchone()))

    with closing(sqlite3.connect(path)) as db, closing(sqlite3.connect(path)) as observer:
        before = observer.execute("PRAGMA data_version").fetchone()
        db.set_trace_callback(look)
        monkeypatch.setattr(checkpoints, "_RETRIES", 1)
        with checkpoint_lock(path.parent):
            assert not truncate_log(db, path.parent, 0)
        assert truncate_log(db, path.parent, 0)
        [(is_free, version)] = found
        assert (is_free, version == before) == (False, False)
        assert not path.with_name(f"{path.name}-wal").stat().st_size


def test_a_connection_that_closes_beside_another_makes_no_checkpoint(in_sqlite):
    location = in_sqlite()
    with closing(connect(location, writes=True)) as staying:
        staying.execute(TABLE)
        size = location.path.stat().st_size
        with closing(connect(location, writes=True)) as leaving:
            leaving.execute("INSERT INTO t VALUES (zeroblob(100000))")
        assert location.path.stat().st_size == size
    assert location.path.stat().st_size > 100_000
