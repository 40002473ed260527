"""The journal's index of the names that web sessions have used: client order IDs, above all.

In one B-tree, each random name would dirty a page of its own, and a commit writes whole pages. This
index is therefore a log-structured merge tree. A name enters the small level 0, and later moves to
the next level together with its neighbors, so that many names share each written page. A look-up
searches each level once, however many days the journal has.

A journal of version 3 has the single B-tree `events_by_name` instead. It stays so for as long as
the exchange may go back to a release that needs it.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from hashlib import blake2b
from typing import Final

from replicated_exchange.cluster.storage.database import insert_rows

VERSION: Final = 4
"""The version of the journal that has this index."""
SINCE_RULES: Final = 8
"""Each program that runs under these rules reads that version."""
STEP_NAMES = 4_096
"""After so many new names, a slice of each level moves to the next level."""
_GROWTH: Final = 16
"""Level N has _GROWTH ** N slices, and holds about so many times STEP_NAMES names."""
_LAST_LEVEL: Final = 5
_DIGEST_BYTES: Final = 6
_DIGESTS: Final = 1 << 8 * _DIGEST_BYTES - 1
_CONVERTED_TOGETHER: Final = 1_000_000
"""Events. SQLite sorts their names in memory."""

_TABLE: Final = """
CREATE TABLE names (
    level INTEGER, digest INTEGER, sequence INTEGER, PRIMARY KEY (level, digest, sequence DESC)
) WITHOUT ROWID
"""
_USES: Final = f"""
SELECT events.sequence, key, version, time_ns, event FROM names CROSS JOIN events USING (sequence)
WHERE level IN {tuple(range(_LAST_LEVEL + 1))} AND digest = ? AND account = ? AND name = ?
ORDER BY level, digest, names.sequence DESC LIMIT ?
"""
"""All uses of a name in one level move together, so a lower level has the later ones."""
_USES_IN_VERSION_3: Final = """
SELECT sequence, key, version, time_ns, event FROM events INDEXED BY events_by_name
WHERE account = ? AND name = ? ORDER BY sequence DESC LIMIT ?
"""
_IN_SLICE: Final = "digest >= :start AND digest < :end"


def _digest(account: str, name: str) -> int:
    """It spreads all names evenly over the slices, whichever a client chooses."""
    hashed = blake2b(f"{account}\n{name}".encode(), digest_size=_DIGEST_BYTES)
    return int.from_bytes(hashed.digest()) >> 1


def exists(connection: sqlite3.Connection) -> bool:
    """Whether a journal has this index."""
    version: int = connection.execute("PRAGMA user_version").fetchone()[0]
    return version >= VERSION


def create(connection: sqlite3.Connection) -> None:
    """The migration from version 3."""
    connection.execute("DROP INDEX events_by_name")
    connection.execute(_TABLE)
    connection.create_function("digest_of", 2, _digest)
    text = (
        "INSERT INTO names SELECT ?, digest_of(account, name), sequence FROM events "
        "WHERE sequence >= ? AND sequence < ? AND name NOT NULL ORDER BY 2"
    )
    following, end = "SELECT min(sequence) FROM events WHERE sequence >= ?", 0
    while (start := connection.execute(following, (end,)).fetchone()[0]) is not None:
        end = start + _CONVERTED_TOGETHER
        connection.execute(text, (_LAST_LEVEL - 1, start, end))


def uses(
    connection: sqlite3.Connection, account: str, name: str, limit: int
) -> list[tuple[int, int, int, int, bytes]]:
    """Number, key, version, time and content of the events with a name, the latest first."""
    if not exists(connection):
        return connection.execute(_USES_IN_VERSION_3, (account, name, limit)).fetchall()
    return connection.execute(_USES, (_digest(account, name), account, name, limit)).fetchall()


def add(
    connection: sqlite3.Connection, named: Sequence[tuple[int, str, str]], count: int, kept_seq: int
) -> int:
    """Index events by their number, account and name. Takes and returns the count of all names that
    were added. The journal may have dropped events before `kept_seq`."""
    rows = [(_digest(account, name), seq) for seq, account, name in named]
    insert_rows(connection, "INSERT INTO names SELECT 0, * FROM (VALUES {})", rows)
    for step in range(count // STEP_NAMES, (count + len(rows)) // STEP_NAMES):
        for level in reversed(range(_LAST_LEVEL)):
            _move_slice(connection, level, step, kept_seq)
    return count + len(rows)


def _move_slice(connection: sqlite3.Connection, level: int, step: int, kept_seq: int) -> None:
    """Also remove the names of dropped events from the pages that are written anyway."""
    slices = _GROWTH**level
    width = _DIGESTS // slices
    start = step % slices * width
    values = {"level": level, "start": start, "end": start + width, "kept": kept_seq}
    for text in (
        "INSERT INTO names SELECT level + 1, digest, sequence FROM names WHERE level = :level "
        f"AND {_IN_SLICE}",
        f"DELETE FROM names WHERE level = :level AND {_IN_SLICE}",
    ):
        connection.execute(text, values)
    if kept_seq:
        connection.execute(
            f"DELETE FROM names WHERE level = :level + 1 AND {_IN_SLICE} AND sequence < :kept "
            "AND NOT EXISTS (SELECT 1 FROM events WHERE events.sequence = names.sequence)",
            values,
        )
