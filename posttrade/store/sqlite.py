"""The store in a file of SQLite, in WAL mode, so that readers work beside the writer."""

from __future__ import annotations

import _sqlite3
import fcntl
import os
import shutil
import sqlite3
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from functools import partial, reduce
from itertools import islice
from operator import iadd
from pathlib import Path
from typing import Final

from replicated_exchange import native
from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.storage.checkpoints import (
    NO_CHECKPOINTS,
    checkpointing,
    truncate_log,
)
from replicated_exchange.cluster.storage.database import (
    DamagedDatabase,
    check_not_marked,
    inode_of,
    is_damage,
    mark_damaged,
    statement_remedy,
    use_steps,
    usual_syncing,
)
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.store.database import Database, Location, Parameters, Row
from replicated_exchange.posttrade.store.packed_rows import PackedRows, in_pieces
from replicated_exchange.posttrade.store.schema import ROUTES, TABLES, Dialect, Table

LOCK_WAIT_S: Final = 10.0
_ROWS_PER_FETCH: Final = 2_000
_ROWS_PER_INSERT: Final = 50
_INSERT: Final = "INSERT OR FAIL INTO"
"""OR FAIL spares the journal of each statement. A failure ends the whole transaction."""
_INCREMENTAL: Final = 2
"""The value of auto_vacuum with which a file can shrink in steps."""
_PAGES_PER_STEP: Final = 2_048
_FREE_SHARE: Final = 10
"""A file without that value is written again when one page in this many is free."""
_SPARE_BYTES: Final = 1 << 30
"""Such a copy leaves room for the reserve of a node on the same disk."""
_OF_A_NEW_FILE: Final = ("page_size = 8192", f"auto_vacuum = {_INCREMENTAL}")
_WRITER_SETTINGS: Final = (
    "journal_mode = WAL",
    "cache_size = -65536",  # KiB
    NO_CHECKPOINTS,
    f"journal_size_limit = {128 << 20}",
)
_CHECKPOINT_PAGES: Final = 8_192
_PAGES_WITHOUT_STEPS: Final = 512
"""The journals of the nodes then wait for a whole checkpoint."""
_READERS_WAIT_MS: Final = 200
_LARGE: Final = (*(table.name for table in TABLES if table.is_daily), ROUTES.name)
_STATISTICS_OF_DAYS: Final = "10000000 100000 100"
"""The rows of an index, and those with the same values in its first columns."""
_STATISTICS_OF_RANGES: Final = "10000000 5000000 1 1"
"""It claims two ranges, so that the planner prefers a client order ID to an account."""


def _connect(address: str, *, writes: bool) -> tuple[sqlite3.Connection, bool]:
    """Also return whether the connection has the core's packed_rows and run_for_rows."""
    connect = partial(
        sqlite3.connect,
        address,
        timeout=LOCK_WAIT_S,
        isolation_level=None,
        check_same_thread=False,
        uri=True,
    )
    if not (writes and native.IS_COMPILED):
        return connect(), False
    db = native.core.connect_sqlite(getattr(_sqlite3, "__file__", None), connect)
    try:
        db.execute("SELECT c0 FROM packed_rows(x'90', 1)").fetchall()
    except sqlite3.Error:
        return db, False
    return db, True


@contextmanager
def _opening_in(folder: Path) -> Iterator[None]:
    """SQLite does not wait for a lock while another connection switches a new file to WAL mode. The
    writers of the store and of the ledger may be in different processes."""
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def _insertion(table: Table, rows: int) -> str:
    places = f"({', '.join('?' * len(table.columns))})"
    return f"{_INSERT} {table.name} VALUES {', '.join([places] * rows)}"


class Sqlite(Database):
    dialect = Dialect.SQLITE

    def __init__(self, location: Location, *, writes: bool) -> None:
        self.location, self._writes = location, writes
        self.checkpoint_pages = 0
        if writes:
            make_folder(location.path.parent)
            self.checkpoint_pages = _CHECKPOINT_PAGES if use_steps() else _PAGES_WITHOUT_STEPS
        address = f"{location.path.absolute().as_uri()}?mode={'rwc' if writes else 'ro'}"
        self._opened_inode = inode_of(location.path)
        with self._failures():
            self._check_note()
            self._db, self._takes_packed_rows = _connect(address, writes=writes)
            try:
                with _opening_in(location.path.parent) if writes else nullcontext():
                    is_new = writes and not location.path.stat().st_size
                    settings = usual_syncing(), *_OF_A_NEW_FILE * is_new, *_WRITER_SETTINGS
                    for setting in settings * writes:
                        self._db.execute(f"PRAGMA {setting}")
            except sqlite3.Error, OSError:
                self._db.close()
                raise
        self._opened_inode = self._opened_inode or inode_of(location.path)

    def _check_note(self) -> None:
        if self.location.is_in_use:
            check_not_marked(self.location.path)

    def _is_replaced(self) -> bool:
        return inode_of(self.location.path) != self._opened_inode

    def rows(self, sql: str, parameters: Parameters = ()) -> Iterator[Row]:
        with self._failures():
            cursor = self._db.execute(sql, parameters)
            while found := cursor.fetchmany(_ROWS_PER_FETCH):
                yield from found

    def execute(self, sql: str, parameters: Parameters = ()) -> None:
        with self._failures():
            self._db.execute(sql, parameters)

    def has_table(self, name: str) -> bool:
        return self.one("SELECT 1 FROM sqlite_master WHERE name = ?", (name,)) is not None

    def size_bytes(self) -> int:
        query = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size"
        return sum(size for (size,) in self.rows(query))

    def begin(self) -> None:
        with self._failures():
            self._check_note()
        if self._writes and self._is_replaced():
            raise Unavailable(f"{self.location} was deleted or replaced, and is opened again")
        self.execute("BEGIN IMMEDIATE" if self._writes else "BEGIN")

    def commit(self) -> None:
        with self._committing():
            self._db.execute("COMMIT")

    @contextmanager
    def _committing(self) -> Iterator[None]:
        with self._failures():
            if not self._writes:
                yield
                return
            with checkpointing(self._db, self.location.path.parent, self.checkpoint_pages):
                yield

    def insert(self, table: Table, rows: Iterable[Row]) -> None:
        width = len(table.columns)
        with self._failures():
            for piece in in_pieces(rows, width) if self._takes_packed_rows else [rows]:
                if self._takes_packed_rows and isinstance(piece, PackedRows):
                    columns = ", ".join(f"c{place}" for place in range(width))
                    query = f"SELECT {columns} FROM packed_rows(?, {width})"
                    self._db.execute(f"{_INSERT} {table.name} {query}", (piece.data,))
                else:
                    self._insert_values(table, iter(piece))

    def merge(self, table: Table, rows: Iterable[Row], changes: str) -> None:
        """With several rows, such a statement first copies each page into a temporary file."""
        end = f" ON CONFLICT ({table.key_in(self.dialect)}) DO UPDATE SET {changes}"
        if self._takes_packed_rows:
            self._run(rows, len(table.columns), _insertion(table, 1) + end)
        else:
            with self._failures():
                self._insert_values(table, iter(rows), end)

    def delete(self, table: Table, keys: Sequence[Row]) -> None:
        if keys:
            found_by = " AND ".join(f"{name} = ?" for name in table.key[: len(keys[0])])
            self._run(keys, len(keys[0]), f"DELETE FROM {table.name} WHERE {found_by}")

    def _run(self, rows: Iterable[Row], width: int, statement: str) -> None:
        """Run a statement for each row."""
        with self._failures():
            for piece in in_pieces(rows, width) if self._takes_packed_rows else [rows]:
                if self._takes_packed_rows and isinstance(piece, PackedRows):
                    values = piece.data, statement
                    self._db.execute("SELECT run_for_rows(?, ?)", values).fetchall()
                else:
                    self._db.executemany(statement, piece)

    def _insert_values(self, table: Table, rows: Iterator[Row], end: str = "") -> None:
        """Each call of SQLite releases the GIL, which a busy thread may then keep for
        milliseconds, so a statement has many rows."""
        of_many = _insertion(table, _ROWS_PER_INSERT) + end
        while len(some := list(islice(rows, _ROWS_PER_INSERT))) == _ROWS_PER_INSERT:
            self._db.execute(of_many, reduce(iadd, some, []))
        self._db.executemany(_insertion(table, 1) + end, some)

    def add_day(self, day: int, latest: int = 0) -> None:
        """One table holds all days."""

    def partitions(self, table: Table) -> list[str]:
        return [table.name]

    def give_space_back(self, before: int) -> Iterator[None]:
        """The file of an earlier release cannot shrink in steps, so it is written again once."""
        pages, free, page_bytes = map(self._pragma, ("page_count", "freelist_count", "page_size"))
        if self._pragma("auto_vacuum") != _INCREMENTAL and free * _FREE_SHARE >= pages:
            needed = 2 * (pages - free) * page_bytes + _SPARE_BYTES
            if shutil.disk_usage(self.location.path).free < needed:
                raise Unavailable(
                    f"the old days are removed, and new rows use their space. {self.location} "
                    f"shrinks when its disk has {needed >> 20:,} MiB free for a copy"
                )
            self._script(f"PRAGMA auto_vacuum = {_INCREMENTAL}; VACUUM")
        while self._pragma("auto_vacuum") == _INCREMENTAL and self._pragma("freelist_count"):
            self._script(f"PRAGMA incremental_vacuum({_PAGES_PER_STEP})")
            yield
        with self._failures():
            truncate_log(self._db, self.location.path.parent, _READERS_WAIT_MS)

    def _pragma(self, name: str) -> int:
        return sum(value for (value,) in self.rows(f"PRAGMA {name}"))

    def _script(self, statements: str) -> None:
        with self._committing():
            self._db.executescript(statements)

    def advise_planner(self) -> None:
        """Fixed statistics of a large store, since ANALYZE would read all of it. With them, a query
        that names no day still uses an index that starts with the day, once for each day. The
        same holds for ranges."""
        self.execute("ANALYZE sqlite_master")  # creates sqlite_stat1
        self.execute(f"DELETE FROM sqlite_stat1 WHERE tbl IN {_LARGE}")
        indexes = list(self.rows("SELECT tbl_name, name FROM sqlite_master WHERE type = 'index'"))
        for table, index in indexes:
            if table in _LARGE and "_by_day_" in index:
                rows = _STATISTICS_OF_RANGES if "_by_day_part_" in index else _STATISTICS_OF_DAYS
                self.execute("INSERT INTO sqlite_stat1 VALUES (?, ?, ?)", (table, index, rows))
        self.execute("ANALYZE sqlite_master")  # reads it

    def interrupt(self) -> None:
        self._db.interrupt()

    def close(self) -> None:
        with self._failures():
            self._db.close()

    @contextmanager
    def _failures(self) -> Iterator[None]:
        try:
            yield
        except DamagedDatabase as error:
            raise Unavailable(str(error)) from error
        except sqlite3.Error as error:
            code = getattr(error, "sqlite_errorcode", 0) & 0xFF
            remedy = statement_remedy(error) or "check the file's permissions and its disk"
            if is_damage(error):
                if self.location.is_in_use and not self._is_replaced():
                    raise Unavailable(str(mark_damaged(self.location.path, error))) from error
                remedy = "the file is damaged, so use another copy"
            elif code == sqlite3.SQLITE_FULL:
                remedy = "free disk space, or remove old days with `exchange records store prune`"
            elif "integer overflow" in str(error):
                remedy = (
                    "the file is intact, but a sum does not fit into 63 bits. Reverse bookings "
                    "that are far too large, and choose a period without them"
                )
            elif code == sqlite3.SQLITE_BUSY:
                remedy = "end the transaction of the other program that writes to it"
            raise Unavailable(f"{self.location} has failed ({error}): {remedy}") from error
