"""Reads the SQLite files of store, history and surveillance for `exchange recovery verify`, for
backups and for repairs.

Each function raises sqlite3.Error, with sqlite3.DatabaseError itself for damage.
"""

from __future__ import annotations

import sqlite3
import zlib
from collections import Counter
from typing import NamedTuple

from replicated_exchange.cluster.storage.database import NewerFormat, version_of
from replicated_exchange.posttrade.history import database as history
from replicated_exchange.posttrade.ledger import schema as ledger
from replicated_exchange.posttrade.store import schema as store
from replicated_exchange.posttrade.surveillance import database as surveillance


class Span(NamedTuple):
    """A file has events up to `last`, and its writer continues behind event `resumes`. Both are 0
    for a file without events."""

    resumes: int
    last: int


def store_span(db: sqlite3.Connection) -> Span:
    """The store and its ledger each have a cursor."""
    cursors = []
    for table, newest in ((store.STORE, store.VERSION), (ledger.POSITION, ledger.VERSION)):
        if table is store.STORE or _has_table(db, table.name):
            rows = db.execute(f"SELECT version, event_seq FROM {table.name}").fetchall()
            if len(rows) != 1:
                raise sqlite3.DatabaseError(f"the table {table.name} has {len(rows)} rows, not 1")
            if (version := rows[0][0]) > newest:
                raise NewerFormat(
                    f"its table {table.name} has version {version}, and this program reads up to "
                    f"{newest}"
                )
            cursors.append(rows[0][1])
    return Span(min(filter(None, cursors), default=0), max(cursors))


class Lacks(NamedTuple):
    """A store with its ledger lacks so many `skipped` events, and those before `start`."""

    skipped: int
    start: int


def store_lacks(db: sqlite3.Connection) -> Lacks:
    """The start is that of the ledger, which the removal of old days does not move."""
    skipped = start = 0
    if _has_table(db, store.GAPS.name):
        query = "SELECT coalesce(sum(event_seq - first_event_seq + 1), 0) FROM gaps"
        (skipped,) = db.execute(query).fetchone()
    if _has_table(db, ledger.POSITION.name):
        (start,) = db.execute(f"SELECT first_event_seq FROM {ledger.POSITION.name}").fetchone()
    return Lacks(skipped, start)


def check_store(db: sqlite3.Connection) -> int:
    """Check that the books of each asset sum to 0, and return the last event."""
    last, sums = store_span(db).last, Counter[str]()
    for name in (ledger.BALANCES.name, ledger.EXCESS.name):
        if _has_table(db, name):
            for asset, amount in db.execute(f"SELECT asset, amount FROM {name}"):
                sums[asset] += int(amount)
    for asset, total in sums.items():
        if total:
            raise sqlite3.DatabaseError(f"the ledger's books of {asset or 'cash'} sum to {total}")
    return last


def history_span(db: sqlite3.Connection) -> Span:
    """The writer deletes the rows that follow its newest checkpoint, so these do not count."""
    number = _newest_checkpoint(db) if version_of(db, history.MIGRATIONS) else 0
    return Span(number, number)


def check_history(db: sqlite3.Connection) -> int:
    """Check the checksum of each chunk and checkpoint, and return the last event."""
    if version_of(db, history.MIGRATIONS):
        _decompress(db, "chunks", "rows")
        _decompress(db, "checkpoints", "state")
    return history_span(db).last


def alerts_span(db: sqlite3.Connection) -> Span:
    """The alerts that follow the newest checkpoint stay, and are raised again."""
    if not version_of(db, surveillance.MIGRATIONS):
        return Span(0, 0)
    (last,) = db.execute("SELECT coalesce(max(event_seq), 0) FROM progress").fetchone()
    return Span(_newest_checkpoint(db), last)


def check_alerts(db: sqlite3.Connection) -> int:
    """Check the checksum of each alert, and return the last event."""
    if version_of(db, surveillance.MIGRATIONS):
        _decompress(db, "alerts", "details")
    return alerts_span(db).last


def _has_table(db: sqlite3.Connection, name: str) -> bool:
    return bool(db.execute("SELECT 1 FROM sqlite_master WHERE name = ?", (name,)).fetchall())


def _newest_checkpoint(db: sqlite3.Connection) -> int:
    return int(db.execute("SELECT coalesce(max(number), 0) FROM checkpoints").fetchone()[0])


def _decompress(db: sqlite3.Connection, table: str, column: str) -> None:
    for row_id, packed in db.execute(f"SELECT rowid, {column} FROM {table}"):
        try:
            zlib.decompress(packed)
        except (zlib.error, TypeError) as error:
            raise sqlite3.DatabaseError(f"row {row_id} of {table} fails its checksum") from error
