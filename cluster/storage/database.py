"""SQLite files that are derived from the log: versions, one writer, and readers that take turns.

A store keeps its rows and its position in the log in one transaction. After any crash it therefore
has exactly the rows up to its position, and reads the rest from the nodes again.

A start checks no page that it does not need. Damage that is found later gets a note beside
the database (damage.py), so that a restart does not make the process ready again.
"""

from __future__ import annotations

import _sqlite3
import asyncio
import contextlib
import os
import sqlite3
import zlib
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from concurrent.futures import Future
from functools import lru_cache
from itertools import chain, islice
from pathlib import Path
from typing import Any, Final, TypeAlias, TypeVar
from weakref import WeakValueDictionary

from replicated_exchange import native
from replicated_exchange.cluster.codec import Position
from replicated_exchange.cluster.errors import JournalError
from replicated_exchange.cluster.machine import disk_steps, system, versions
from replicated_exchange.cluster.machine.waits import wait_at_most
from replicated_exchange.cluster.server.disk_reserve import RESERVE
from replicated_exchange.cluster.server.failures import report_failure
from replicated_exchange.cluster.storage.damage import (
    Damage,
    clear_damage,
    note_damage,
    noted_damage,
)
from replicated_exchange.cluster.storage.disk import RealDisk

UNWRITTEN_ROWS_MAX: Final = 200_000
"""Rows that may wait for the disk. Beyond them `Writer.add` blocks."""
MISSING: Final = "the file is missing"
"""The finding for a database that has been removed."""
_BUSY_S: Final = 10.0
_ROWS_PER_STATEMENT: Final = (128, 32, 8, 2, 1)
_POSITION: Final = """
CREATE TABLE IF NOT EXISTS log_position (
    id INTEGER PRIMARY KEY CHECK (id = 1),
    shard INTEGER NOT NULL, epoch INTEGER NOT NULL, number INTEGER NOT NULL
)"""
_EMPTY: Final = (
    "%s is empty, so it gets only the events that the nodes still keep. For the rest, stop this "
    "process, keep its folder with `exchange recovery set-aside`, and run `exchange restore BACKUP "
    "--process %s`"
)
_PARTS: Final = {"days": "history", "alerts": "surveillance", "events": "web-journal"}
"""By the name of the file, if that is not the name of the part."""
_REPLACEABLE: Final = ("store", "history", "surveillance")
"""The parts that the post-trade process repairs by itself."""
_DISK: Final = RealDisk()

Migration: TypeAlias = str | Callable[[sqlite3.Connection], None]
"""Statements that are separated by semicolons, or a function that does not commit."""

Row = TypeVar("Row")

logger = system.logger(__name__)


class NewerFormat(sqlite3.DatabaseError):
    """A later release has written the file."""


class DamagedDatabase(OSError, JournalError):
    """The file must not be used any more. The text names it and gives the remedy."""

    def __init__(self, path: Path, damage: Damage) -> None:
        remedy = damage.remedy or "The post-trade process replaces it by itself: try again later"
        super().__init__(f"{path} is damaged ({damage.cause}). {remedy}")
        self._path, self._damage = path, damage
        self.finding = damage.cause

    def __reduce__(self) -> tuple[Any, ...]:
        """A helper process sends its errors as pickles."""
        return type(self), (self._path, self._damage)


def is_damage(error: BaseException) -> bool:
    """Whether an error of SQLite is due to the content of a file, and not to a full disk, a lock or
    a wrong statement."""
    is_of_a_text = isinstance(error, sqlite3.Error) and str(error).startswith("Could not decode")
    return type(error) is sqlite3.DatabaseError or is_of_a_text


def statement_remedy(error: BaseException) -> str:
    """The remedy if SQLite has refused a statement itself, whatever the disk does; else ""."""
    is_wrong = getattr(error, "sqlite_errorcode", 0) & 0xFF == sqlite3.SQLITE_ERROR
    if not (is_wrong or isinstance(error, sqlite3.ProgrammingError)):
        return ""
    return versions.old_sqlite() or (
        f"SQLite {sqlite3.sqlite_version} has refused a statement. Unless another program has "
        "changed the tables of the file, report this as a bug"
    )


def part_of(path: Path) -> str:
    """The name of a database in its note and in the gauge exchange_copy_damaged."""
    return _PARTS.get(path.stem, path.stem)


def _damage(path: Path, finding: str) -> Damage:
    remedy = (
        f"Stop its process, and run `exchange recovery set-aside {path.parent}`. To get its older "
        f"records back, run `exchange restore BACKUP --process {path.parent.name}`. Then start "
        "the process: it reads what the nodes still keep"
    )
    return Damage(part_of(path), finding, "" if part_of(path) in _REPLACEABLE else remedy)


def damage_of(path: Path) -> Damage | None:
    """The note of a database, or the mark that release 0.5 has left."""
    with contextlib.suppress(OSError):
        return _damage(path, _mark_of(path).read_text(errors="replace"))
    return noted_damage(_DISK, path.parent).get(part_of(path))


def mark_damaged(path: Path, finding: object) -> DamagedDatabase:
    """Leave a note beside a database that is in use, unless it has one. Return the error."""
    if (damage := damage_of(path)) is None:
        # The rest of such a message has the content of a row.
        damage = _damage(path, str(finding).partition(" with text ")[0])
        with contextlib.suppress(OSError):  # the disk may be failing
            note_damage(_DISK, path.parent, damage)
    return DamagedDatabase(path, damage)


def inode_of(path: Path) -> int | None:
    """It changes when a repair replaces the file."""
    try:
        return path.stat().st_ino
    except OSError:
        return None


@contextlib.contextmanager
def noting_damage(path: Path) -> Iterator[None]:
    """Turn an error that shows damage into DamagedDatabase, and leave a note, unless the file has
    been replaced meanwhile."""
    inode = inode_of(path)
    try:
        yield
    except (sqlite3.DatabaseError, zlib.error) as error:
        if not (is_damage(error) or isinstance(error, zlib.error)):
            raise
        if inode_of(path) != inode:
            raise DamagedDatabase(path, _damage(path, "it was replaced meanwhile")) from error
        raise mark_damaged(path, error) from error


def check_not_marked(path: Path) -> None:
    """Raise DamagedDatabase if any program has found this file damaged."""
    if (damage := damage_of(path)) is not None:
        raise DamagedDatabase(path, damage)


def stop_process(error: DamagedDatabase) -> None:
    """Report damage to the running loop, whose handler stops the process."""
    asyncio.get_running_loop().call_exception_handler({"message": str(error), "exception": error})


def _mark_of(path: Path) -> Path:
    return path.with_name(f"{path.name}.damaged")


def usual_syncing() -> str:
    """The pragma with which a power failure may undo the last transactions, each with its position.
    The temporary files of an embedded exchange need not survive one."""
    return f"synchronous = {'NORMAL' if system.current().has_lasting_files else 'OFF'}"


def use_steps() -> bool:
    """Make SQLite write all files of this process in the steps of cluster/machine/disk_steps.py.
    Returns False if they are wanted but need the compiled core: only small checkpoints help
    then."""
    if not disk_steps.are_taken():
        return True
    sizes = disk_steps.STEP_BYTES, disk_steps.SYNC_BYTES
    return native.IS_COMPILED and native.core.step_sqlite(
        getattr(_sqlite3, "__file__", None), *sizes
    )


def open_database(path: Path, migrations: Sequence[Migration] = ()) -> sqlite3.Connection:
    """Open or create a file, and bring it to the version `len(migrations)`. Migration N leads from
    version N to N + 1, in one transaction. Without migrations the version is not checked.

    The connection may be used by any one thread at a time. Raises sqlite3.Error, and
    DamagedDatabase for a file that is marked.
    """
    if not path.exists():
        _mark_of(path).unlink(missing_ok=True)
        clear_damage(_DISK, path.parent, part_of(path))
    elif migrations and not path.stat().st_size:
        logger.warning(_EMPTY, path, path.parent.name)
    check_not_marked(path)
    use_steps()
    connection = sqlite3.connect(path, timeout=_BUSY_S, check_same_thread=False)
    try:
        (version,) = connection.execute("PRAGMA user_version").fetchone()
        if migrations and version > len(migrations):
            raise NewerFormat(
                f"{path} has version {version}, and this program reads up to {len(migrations)}: "
                "start the release that has written it"
            )
        connection.execute(f"PRAGMA {usual_syncing()}")
        connection.execute("PRAGMA journal_mode = WAL")
        connection.execute("PRAGMA temp_store = MEMORY")
        for number, migration in enumerate(migrations[version:], version + 1):
            with connection:
                if isinstance(migration, str):
                    connection.executescript(f"BEGIN; {migration}")
                else:
                    connection.execute("BEGIN")
                    migration(connection)
                connection.execute(f"PRAGMA user_version = {number}")
    except BaseException:
        connection.close()
        raise
    return connection


def open_to_read(path: Path, *, is_frozen: bool = False) -> sqlite3.Connection:
    """Open a file beside its writer, in a transaction that sees one state of it. `is_frozen`: it
    has no writer and no log, and nothing may be created beside it. Raises sqlite3.Error."""
    if path.with_name(f"{path.name}-wal").exists() and not is_frozen:
        mode = "mode=ro"
    elif is_frozen or not (os.access(path.parent, os.W_OK) and os.access(path, os.W_OK)):
        mode = "immutable=1"
    else:
        mode = "mode=rw"  # only such a connection removes the log that it creates
    address = f"{path.absolute().as_uri()}?{mode}"
    connection = sqlite3.connect(address, timeout=_BUSY_S, uri=True, isolation_level=None)
    try:
        connection.execute("BEGIN")
        connection.execute("SELECT count(*) FROM sqlite_master").fetchall()
    except BaseException:
        connection.close()
        raise
    return connection


def check_integrity(connection: sqlite3.Connection) -> None:
    """Read every page, and compare each index with its table. Raises sqlite3.DatabaseError."""
    (finding,) = connection.execute("PRAGMA integrity_check(1)").fetchone()
    if finding != "ok":
        raise sqlite3.DatabaseError(finding.splitlines()[-1])


def version_of(connection: sqlite3.Connection, migrations: Sequence[Migration]) -> int:
    """The number of migrations that a file has had. Raises NewerFormat."""
    version: int = connection.execute("PRAGMA user_version").fetchone()[0]
    if version > len(migrations):
        raise NewerFormat(
            f"it has version {version}, and this program reads up to {len(migrations)}"
        )
    return version


def stored_position(connection: sqlite3.Connection) -> Position:
    """The position that a Writer has stored."""
    if not connection.execute("PRAGMA table_info(log_position)").fetchall():
        return Position()
    row = connection.execute("SELECT shard, epoch, number FROM log_position").fetchone()
    return Position(*row or ())


def insert_rows(connection: sqlite3.Connection, text: str, rows: Iterable[Sequence[Any]]) -> None:
    """Run a statement, which has `{}` in place of its VALUES, for rows of equal length.

    executemany releases the GIL for each row, and each release can cost a thread switch with the
    event loop. Statements of a few fixed sizes release it rarely, and are compiled once.
    """
    rows = iter(rows)
    while waiting := list(islice(rows, _ROWS_PER_STATEMENT[0])):
        for size in _ROWS_PER_STATEMENT:
            while len(waiting) >= size:
                values = list(chain.from_iterable(waiting[:size]))
                connection.execute(_statement(text, size, len(waiting[0])), values)
                del waiting[:size]


@lru_cache(maxsize=256)
def _statement(text: str, rows: int, columns: int) -> str:
    return text.format(",".join([f"({','.join('?' * columns)})"] * rows))


class Writer[Row]:
    """Takes rows on the event loop, and stores them in a thread, together with their position.

    One task takes all waiting rows, waits for their transaction and then advances `committed`. A
    failed transaction stops the process (cluster/server/failures.py); nothing is written after it.
    """

    def __init__(
        self,
        connection: sqlite3.Connection,
        store: Callable[[sqlite3.Connection, list[Row]], None],
        *,
        interval_s: float,
    ) -> None:
        """Take over a connection of `open_database`. `store` runs in the thread, inside the
        transaction, so rows must not change after `add`. A row waits for `interval_s` at most."""
        self._connection = connection
        self._store = store
        self._interval_s = interval_s
        self._path = Path(connection.execute("PRAGMA database_list").fetchone()[2])
        connection.execute(_POSITION)
        self.committed = stored_position(connection)
        """The file has all rows up to this position."""
        self.position = self.committed
        """The position of the last call of `add`."""
        self._rows: list[Row] = []
        self._added_count = self._committed_count = 0
        self._has_ended = False
        self._has_work = asyncio.Event()
        self._is_awaited = asyncio.Event()
        self._has_committed = asyncio.Event()
        self._thread = system.executor(1, "database-write")
        self._transaction: Future[None] = self._thread.submit(lambda: None)
        self._task = asyncio.create_task(self._write(), name="database writer")
        self._task.add_done_callback(report_failure)
        self._task.add_done_callback(lambda _: self._has_committed.set())

    @property
    def unwritten(self) -> int:
        """The number of rows that are not committed."""
        return self._added_count - self._committed_count

    def add(self, rows: Sequence[Row], position: Position) -> None:
        """Append the rows of all events up to `position`; there may be none. A caller that can wait
        should await `written` from time to time. Others are blocked while the disk is behind."""
        self._rows += rows
        self._added_count += len(rows)
        self.position = position
        self._has_work.set()
        if len(self._rows) > UNWRITTEN_ROWS_MAX:
            self._is_awaited.set()
            if not self._transaction.done():
                logger.warning("the disk does not keep up with the database; the process waits")
                self._transaction.exception()

    async def written(self) -> None:
        """Return when all rows that were added so far are committed. Raises OSError if the writer
        has stopped before that."""
        wanted = self._added_count
        while self._committed_count < wanted:
            if self._task.done():
                raise OSError("the database is no longer written")
            self._is_awaited.set()
            await self._has_committed.wait()

    def abandon(self) -> None:
        """Start no further transaction, as if the process was killed."""
        self._task.cancel()
        self._has_ended = True

    def close(self) -> None:
        """Write the remaining rows, unless the writer has failed or was abandoned, and close the
        file. Raises sqlite3.Error."""
        self._task.cancel()
        self._thread.shutdown(wait=True)
        with contextlib.closing(self._connection):
            is_sound = not self._has_ended and self._transaction.exception() is None
            if is_sound and (self._rows or self.position != self.committed):
                self._commit(self._rows, self.position)
        self._has_ended = True

    async def _write(self) -> None:
        while await self._has_work.wait():
            await wait_at_most(self._is_awaited, self._interval_s)
            self._has_work.clear()
            self._is_awaited.clear()
            rows, self._rows, position = self._rows, [], self.position
            if rows or position != self.committed:
                self._transaction = self._thread.submit(self._commit, rows, position)
                # Without the shield, closing could cancel a transaction that has not started.
                await asyncio.shield(asyncio.wrap_future(self._transaction))
                self._committed_count += len(rows)
                self.committed = position
            self._has_committed.set()
            self._has_committed.clear()

    def _commit(self, rows: list[Row], position: Position) -> None:
        RESERVE.write(self._try_commit, rows, position)

    def _try_commit(self, rows: list[Row], position: Position) -> None:
        with noting_damage(self._path), self._connection as connection:
            connection.execute("BEGIN IMMEDIATE")
            self._store(connection, rows)  # it may start the transaction again
            connection.execute("REPLACE INTO log_position VALUES (1, ?, ?, ?)", position)


class Readers:
    """Runs queries in one thread. Each party has one query in the queue at a time, so parties take
    turns however many queries one of them sends."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._connection = open_database(path)
        self._thread = system.executor(1, "database-read")
        self._turns: WeakValueDictionary[Hashable, asyncio.Lock] = WeakValueDictionary()

    async def read[Result](
        self, party: Hashable, query: Callable[[sqlite3.Connection], Result]
    ) -> Result:
        """Return the result of `query`, whose statements all see the same state of the file. Raises
        sqlite3.Error. DamagedDatabase also stops the process, which must not serve parts of it."""
        loop = asyncio.get_running_loop()
        try:
            async with self._turns.setdefault(party, asyncio.Lock()):
                return await loop.run_in_executor(self._thread, self._run, query)
        except DamagedDatabase as error:
            stop_process(error)
            raise

    def close(self) -> None:
        """Drop the waiting queries, and close the connection."""
        self._thread.shutdown(wait=True, cancel_futures=True)
        self._connection.close()

    def _run[Result](self, query: Callable[[sqlite3.Connection], Result]) -> Result:
        with noting_damage(self._path), self._connection as connection:
            connection.execute("BEGIN")
            return query(connection)
