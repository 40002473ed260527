"""The reading in the background finds damage, and none in a file that is intact or busy."""

import re
import sqlite3
import zlib
from contextlib import closing

import pytest

from replicated_exchange.cluster.storage.database import DamagedDatabase, damage_of, open_database
from replicated_exchange.cluster.storage.slow_reading import Content, reading_steps

SCHEMA = """
CREATE TABLE plain (n INTEGER PRIMARY KEY, name TEXT, kind INTEGER, late TEXT, packed BLOB);
CREATE INDEX by_name ON plain (name);
CREATE INDEX by_range ON plain (n / 100, late) WHERE kind = 4;
CREATE TABLE keyed (day INTEGER, "order" TEXT, owner TEXT UNIQUE, free TEXT,
    PRIMARY KEY (day, "order")) WITHOUT ROWID;
CREATE INDEX of_a_user ON keyed (abs(day), day COLLATE NOCASE);
CREATE INDEX by_free ON keyed (free)
"""
PACKED = Content({"plain": "packed"})


@pytest.fixture
def path(tmp_path):
    with closing(open_database(path := tmp_path / "a.db", [SCHEMA])) as db, db:
        for n in range(1_300):
            packed = zlib.compress(b"packed%04d" % n, 0)
            row = n, f"name{n:04}" if n % 7 else None, n % 5, f"late{n:04}", packed
            db.execute("INSERT INTO plain VALUES (?, ?, ?, ?, ?)", row)
            row = n // 100, f"order{n:04}", f"owner{n:04}", f"free{n:04}"
            db.execute("INSERT INTO keyed VALUES (?, ?, ?, ?)", row)
    return path


@pytest.mark.parametrize(
    ("old", "new", "finding"),
    [
        (b"name1201", b"name1Z01", "index by_name"),
        (b"late1204", b"late1Z04", "index by_range"),
        (b"owner1201", b"owner1Z01", "index sqlite_autoindex_keyed"),
        (b"free1201", b"free1Z01", "index by_free"),
        (b"packed1201", b"packed1Z01", "fails its checksum"),
        (b"late1201", b"late\xff201", "Could not decode"),
    ],
)
def test_a_changed_byte_is_found_and_noted(path, old, new, finding):
    """Some places with the value may be in the unused space of a page, which nothing reads."""
    whole, causes = path.read_bytes(), []
    for place in re.finditer(old, whole):
        copy = path.with_name(f"{place.start()}.db")
        copy.write_bytes(whole[: place.start()] + new + whole[place.end() :])
        try:
            list(reading_steps(copy, PACKED))
        except DamagedDatabase:
            causes.append(damage_of(copy).cause)
        else:
            with closing(sqlite3.connect(copy)) as db:
                assert db.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
    assert causes
    assert all(finding in each for each in causes)


def test_each_page_is_read(path):
    with closing(sqlite3.connect(path)) as db:
        db.executescript("DROP INDEX of_a_user; VACUUM")
    whole = path.read_bytes()
    for start in range(4_096, len(whole), 4_096):
        copy = path.with_name(f"{start}.db")
        copy.write_bytes(whole[:start] + b"\x07" + whole[start + 1 :])
        with pytest.raises(DamagedDatabase):
            list(reading_steps(copy))


def test_a_writer_is_not_held_up_and_causes_no_finding(path):
    with closing(open_database(path)) as db:
        for step, _ in enumerate(reading_steps(path, PACKED)):
            db.execute("UPDATE plain SET name = name || 'x' WHERE n % 3 = ?", (step % 3,))
            db.execute("DELETE FROM plain WHERE n % 11 = ?", (step,))
            if step == 5:
                db.execute("DROP TABLE keyed")
            db.commit()
            assert db.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()[0] == 0
    assert (step, damage_of(path)) == (5, None)
