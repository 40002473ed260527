"""The file with what users have entered, the notifications that wait, and the cursor in the log.

It is not derived from the log. No other file of its site has mail addresses and secrets.
"""

from __future__ import annotations

import asyncio
import os
import sqlite3
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.reader import Position
from replicated_exchange.cluster.server.small_files import PRIVATE
from replicated_exchange.cluster.storage.checkpoints import (
    NO_CHECKPOINTS,
    checkpointing,
    truncate_log,
)
from replicated_exchange.cluster.storage.database import (
    DamagedDatabase,
    NewerFormat,
    check_not_marked,
    is_damage,
    mark_damaged,
    open_database,
    statement_remedy,
    version_of,
)
from replicated_exchange.posttrade.consumer import Unavailable

_CHECKPOINT_PAGES: Final = 1_000
_READERS_WAIT_MS: Final = 10_000
MIGRATIONS: Final = (
    """
CREATE TABLE state (
    id INTEGER PRIMARY KEY CHECK (id = 1),
    shard INTEGER, epoch INTEGER, number INTEGER,  -- NULL: start at the end of the log
    doubts INTEGER NOT NULL  -- above 0: nothing is sent until the users are checked
);
INSERT INTO state VALUES (1, NULL, NULL, NULL, 0);
CREATE TABLE users (name TEXT PRIMARY KEY, account TEXT NOT NULL, generation INTEGER NOT NULL);
CREATE INDEX users_by_account ON users (account);
CREATE TABLE destinations (
    id TEXT PRIMARY KEY,
    user TEXT NOT NULL REFERENCES users ON DELETE CASCADE,
    channel TEXT NOT NULL, address TEXT NOT NULL, topics TEXT NOT NULL, status TEXT NOT NULL,
    created_ms INTEGER NOT NULL, key_id TEXT NOT NULL,
    secret TEXT NOT NULL DEFAULT '',  -- of an unconfirmed mail address: its code
    old_secret TEXT NOT NULL DEFAULT '',
    valid_until_ms INTEGER NOT NULL DEFAULT 0,  -- of the code, or of the old secret
    wrong_codes INTEGER NOT NULL DEFAULT 0,
    due_ms INTEGER,  -- the next attempt, or NULL if nothing waits
    paused_until_ms INTEGER NOT NULL DEFAULT 0,
    fills_after_ms INTEGER NOT NULL DEFAULT 0,
    failures INTEGER NOT NULL DEFAULT 0,  -- attempts since the last success
    error TEXT NOT NULL DEFAULT '',
    sent_ms INTEGER NOT NULL DEFAULT 0,
    skipped INTEGER NOT NULL DEFAULT 0,
    first_skipped INTEGER NOT NULL DEFAULT 0, last_skipped INTEGER NOT NULL DEFAULT 0
);
CREATE INDEX destinations_by_user ON destinations (user);
CREATE INDEX destinations_due ON destinations (due_ms) WHERE due_ms IS NOT NULL;
CREATE TABLE alerts (
    id TEXT PRIMARY KEY,
    user TEXT NOT NULL REFERENCES users ON DELETE CASCADE,
    symbol TEXT NOT NULL, direction TEXT NOT NULL, price INTEGER NOT NULL, note TEXT NOT NULL,
    status TEXT NOT NULL, created_ms INTEGER NOT NULL,
    ended_seq INTEGER, ended_ns INTEGER, trade_price INTEGER
);
CREATE INDEX alerts_by_user ON alerts (user);
CREATE INDEX alerts_active ON alerts (symbol, direction, price) WHERE status = 'ACTIVE';
CREATE TABLE prices_before_splits (  -- a restore can undo a split
    alert TEXT NOT NULL REFERENCES alerts ON DELETE CASCADE,
    event_seq INTEGER NOT NULL, price INTEGER NOT NULL,
    PRIMARY KEY (alert, event_seq)
);
CREATE TABLE notices (
    number INTEGER PRIMARY KEY AUTOINCREMENT,
    id TEXT NOT NULL UNIQUE,
    destination TEXT NOT NULL REFERENCES destinations ON DELETE CASCADE,
    type TEXT NOT NULL, body TEXT NOT NULL, event_seq INTEGER NOT NULL, is_urgent INTEGER NOT NULL,
    queued_ms INTEGER NOT NULL, due_ms INTEGER NOT NULL,
    attempts INTEGER NOT NULL DEFAULT 0,
    mail_id TEXT,  -- the mail that has listed it, and lists it again in each attempt
    has_failed INTEGER NOT NULL DEFAULT 0,  -- due_ms is then the time of the failure
    error TEXT NOT NULL DEFAULT ''
);
CREATE INDEX notices_in_turn ON notices (destination, has_failed, is_urgent, due_ms);
CREATE INDEX notices_by_mail ON notices (mail_id) WHERE mail_id IS NOT NULL;
CREATE INDEX notices_failed ON notices (due_ms) WHERE has_failed;
CREATE TABLE recent_requests (key TEXT NOT NULL, time_ms INTEGER NOT NULL);
CREATE INDEX recent_requests_by_key ON recent_requests (key, time_ms)
""",
)

_SEEN: Final = "CREATE TABLE IF NOT EXISTS seen (id TEXT PRIMARY KEY, event_seq INTEGER NOT NULL)"
"""Destinations and alerts that are ahead of the cursor (other_site.py). An earlier release
ignores the table, so it needs no version."""
ALL_OTHERS: Final = ""
"""The id in `seen` that stands for all that are not listed."""

_ANNOUNCED: Final = (
    "CREATE TABLE IF NOT EXISTS announced "
    "(id TEXT PRIMARY KEY, event_seq INTEGER NOT NULL, time_ns INTEGER NOT NULL)"
)
"""The alerts of surveillance that have been notified (officers.py). It needs no version either."""

_LETTERS: Final = (
    "CREATE TABLE IF NOT EXISTS letters (id TEXT PRIMARY KEY, kind TEXT NOT NULL, user TEXT NOT "
    "NULL, address TEXT NOT NULL, token TEXT NOT NULL, due_ms INTEGER, end_ms INTEGER NOT NULL, "
    "attempts INTEGER NOT NULL)"
)
"""The mails of sign-up (letters.py); `due_ms` is NULL once one is sent. It needs no version."""

_PUSH_KEY: Final = "CREATE TABLE IF NOT EXISTS push_key (key TEXT NOT NULL)"
"""The key for new devices (push.py). It needs no version either."""

_ADDRESS_KEYS: Final = (
    "CREATE TABLE IF NOT EXISTS address_keys (id TEXT PRIMARY KEY, key TEXT NOT NULL)"
)
"""The key by which the nodes know the addresses of sign-ups (letters.py). It needs no version."""

_TOTALS: Final = (
    "CREATE TABLE IF NOT EXISTS totals AS SELECT count(*) AS destinations FROM destinations",
    *(
        f"CREATE TRIGGER IF NOT EXISTS count_{change} AFTER {change} ON destinations BEGIN "
        f"UPDATE totals SET destinations = destinations {step}; END"
        for change, step in (("insert", "+ 1"), ("delete", "- 1"))
    ),
    "CREATE INDEX IF NOT EXISTS destinations_skipped ON destinations (skipped) WHERE skipped > 0",
)
"""With these, the metrics read no idle destination. They need no version either."""

POSITIONS: Final = (
    "CREATE TABLE IF NOT EXISTS positions "
    "(shard INTEGER PRIMARY KEY, epoch INTEGER, number INTEGER)"
)
"""Those in the logs of further partitions, as in `state`. An undivided exchange lacks the table."""


def now_ms() -> int:
    return system.time_ns() // 1_000_000


def cursor_of(db: sqlite3.Connection) -> Position | None:
    row = db.execute("SELECT shard, epoch, number FROM state").fetchone()
    return None if row[2] is None else Position(*row)


def has_cursors(db: sqlite3.Connection) -> bool:
    return db.execute("SELECT 1 FROM sqlite_master WHERE name = 'positions'").fetchone() is not None


def cursor_in(db: sqlite3.Connection, partition: int) -> Position | None:
    """That in the log of a further partition. One that is new to a file with destinations is read
    from its start, because it may have traded before this process has learned of it."""
    db.execute(POSITIONS)
    row = db.execute("SELECT * FROM positions WHERE shard = ?", (partition,)).fetchone()
    if row is not None:
        return None if row[2] is None else Position(*row)
    is_used = db.execute("SELECT 1 FROM destinations UNION ALL SELECT 1 FROM alerts LIMIT 1")
    return Position() if is_used.fetchone() else None


def skip_in(db: sqlite3.Connection, partition: int) -> None:
    """Let a reader that opens the file continue at the end of a partition's log."""
    if partition:
        db.execute(POSITIONS)
        db.execute("REPLACE INTO positions VALUES (?, NULL, NULL)", (partition,))
    else:
        db.execute("UPDATE state SET number = NULL, doubts = doubts + 1")


def seen_ahead(db: sqlite3.Connection, key: str) -> int:
    """The last event that a destination or an alert has seen, if that is ahead of the cursor."""
    query = "SELECT event_seq FROM seen WHERE id IN (?, ?) ORDER BY id DESC"
    return next((int(row[0]) for row in db.execute(query, (key, ALL_OTHERS)).fetchall()), 0)


def forget_seen(db: sqlite3.Connection, event_seq: int) -> None:
    """The cursor has reached this event."""
    if seen_ahead(db, ALL_OTHERS) <= event_seq:
        db.execute("DELETE FROM seen WHERE event_seq <= ?", (event_seq,))


def address_key(db: sqlite3.Connection, key_id: str) -> bytes:
    """The key of the addresses of sign-ups that has this id; empty if the file lacks it."""
    row = db.execute("SELECT key FROM address_keys WHERE id = ?", (key_id,)).fetchone()
    return bytes.fromhex(row[0] if row else "")


def check_notifications(db: sqlite3.Connection) -> int:
    """For `exchange recovery verify`: the last event that the file has seen. Raises
    sqlite3.Error."""
    cursor = cursor_of(db) if version_of(db, MIGRATIONS) else None
    return cursor.number if cursor else 0


class Database:
    """One connection, which threads use in turn. It is opened when it is needed."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._connection: sqlite3.Connection | None = None
        self._lock = threading.Lock()
        self._thread = system.executor(1, "notifications-database")

    @contextmanager
    def transaction(self, *, is_durable: bool = False) -> Iterator[sqlite3.Connection]:
        """Raises Unavailable. A power failure may undo a transaction unless it `is_durable`."""
        with self._opened() as db:
            db.execute(f"PRAGMA synchronous = {'FULL' if is_durable else 'NORMAL'}")
            with db:
                db.execute("BEGIN IMMEDIATE")
                yield db
                with checkpointing(db, self._path.parent, _CHECKPOINT_PAGES):
                    db.commit()

    @contextmanager
    def reading(self) -> Iterator[sqlite3.Connection]:
        """A transaction that holds up no other connection. Raises Unavailable."""
        with self._opened() as db, db:
            db.execute("BEGIN")
            yield db

    async def run[Result](
        self, work: Callable[[sqlite3.Connection], Result], *, is_durable: bool = False
    ) -> Result:
        """Run `work` as a transaction in a thread. Raises Unavailable."""

        def in_transaction() -> Result:
            with self.transaction(is_durable=is_durable) as db:
                return work(db)

        return await self.in_thread(in_transaction)

    async def in_thread[Result](self, work: Callable[[], Result]) -> Result:
        """Run `work` after all earlier work has ended, also that of a caller who was canceled."""
        return await asyncio.get_running_loop().run_in_executor(self._thread, work)

    def wipe_log(self) -> bool:
        """Remove the copies of deleted rows from the write-ahead log. False: a reader has prevented
        that. Raises Unavailable."""
        with self._opened() as db:
            return truncate_log(db, self._path.parent, _READERS_WAIT_MS)

    def close(self) -> None:
        self._thread.shutdown()
        with self._lock:
            self._disconnect()

    @contextmanager
    def _opened(self) -> Iterator[sqlite3.Connection]:
        with self._lock:
            try:
                self._connection = self._connection or self._connect()
                check_not_marked(self._path)
                yield self._connection
            except (sqlite3.Error, OSError) as error:
                self._disconnect()
                raise Unavailable(self._sentence(error)) from error

    def _connect(self) -> sqlite3.Connection:
        check_not_marked(self._path)  # an empty file must not take the place of a missing one
        make_folder(self._path.parent, 0o700)
        os.chmod(self._path.parent, 0o700)  # a restore creates it with the usual mode
        db = open_database(self._path, MIGRATIONS)
        os.chmod(self._path, PRIVATE)
        db.row_factory = sqlite3.Row
        db.execute(f"PRAGMA {NO_CHECKPOINTS}")  # commands write beside the process
        db.execute("PRAGMA foreign_keys = ON")
        db.execute("PRAGMA secure_delete = ON")
        with db:
            db.execute("BEGIN IMMEDIATE")
            for addition in (_SEEN, _ANNOUNCED, _LETTERS, _PUSH_KEY, _ADDRESS_KEYS, *_TOTALS):
                db.execute(addition)
        return db

    def _disconnect(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def _sentence(self, error: Exception) -> str:
        if isinstance(error, NewerFormat | DamagedDatabase):
            return str(error)
        if is_damage(error):
            return str(mark_damaged(self._path, error))
        remedy = statement_remedy(error) or "check its disk and its permissions"
        return f"{self._path} cannot be written ({error}): {remedy}"
