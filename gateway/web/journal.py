"""Events of the accounts, on disk: for streams that resume at a number, and for old orders.

It is a cache. The gateway reads missing events from the nodes again, as far back as they keep
them. One thread writes and another one reads, so the event loop never waits for the disk, but for
a disk that cannot keep up.
"""

from __future__ import annotations

import asyncio
import logging
import sqlite3
import time
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeVar

import msgspec

from gateway.web.orders import ACCEPTED, BUSTED, EXECUTED, REJECTED, Order
from oms.events import Event

_VERSION: Final = 1
_UNWRITTEN_MAX: Final = 200_000
"""Rows that wait for the disk; beyond them the gateway waits, too."""
_BUSY_S: Final = 10.0
_DROPPED_TOGETHER: Final = 10_000
_ROWS_PER_STATEMENT: Final = (128, 32, 8, 2, 1)
_DAY_NS: Final = 86_400 * 1_000_000_000

_SCHEMA: Final = """
CREATE TABLE IF NOT EXISTS events (
    sequence INTEGER PRIMARY KEY, time_ns INTEGER NOT NULL, account TEXT NOT NULL,
    kind INTEGER NOT NULL, order_id INTEGER NOT NULL, rejected TEXT, event BLOB NOT NULL
);
CREATE INDEX IF NOT EXISTS by_account ON events (account, sequence);
CREATE INDEX IF NOT EXISTS by_order ON events (order_id) WHERE order_id > 0;
CREATE INDEX IF NOT EXISTS by_name ON events (rejected) WHERE rejected IS NOT NULL;
CREATE INDEX IF NOT EXISTS busts ON events (kind) WHERE kind = 64;
CREATE TABLE IF NOT EXISTS open_orders (key INTEGER PRIMARY KEY, state BLOB NOT NULL);
CREATE TABLE IF NOT EXISTS facts (name TEXT PRIMARY KEY, value INTEGER NOT NULL);
"""

_pack: Final = msgspec.msgpack.Encoder().encode
_unpack: Final = msgspec.msgpack.Decoder().decode

Result = TypeVar("Result")
logger = logging.getLogger(__name__)


class Row(NamedTuple):
    """An event of an account."""

    seq: int
    time_ns: int
    account: str
    event: Event


def _plain(value: Any) -> Any:
    """msgpack arrays as tuples, as events have them."""
    return tuple(map(_plain, value)) if isinstance(value, list) else value


class Journal:
    """The file of one gateway. Everything but the reads runs on the event loop."""

    def __init__(self, path: Path, kept_days: int) -> None:
        """Open the file, or create it; older events are removed. Raises OSError when it
        cannot be used."""
        self.path = path
        self._kept_ns = kept_days * _DAY_NS
        try:
            self._writer = _connect(path)
        except sqlite3.DatabaseError as error:
            raise OSError(
                f"{path} cannot be read ({error}). Remove it: the gateway reads its events from "
                "the nodes again"
            ) from error
        self._reader = _connect(path)
        self._write_thread = ThreadPoolExecutor(1, thread_name_prefix="journal-write")
        self._read_thread = ThreadPoolExecutor(1, thread_name_prefix="journal-read")
        facts = dict(self._writer.execute("SELECT name, value FROM facts"))
        self.last_seq: int = facts.get("last_seq", 0)
        """The last event that was passed, whether it is in here or not; 0 before the first."""
        self.first_seq: int = facts.get("first_seq", 0)
        """Events from this one on are all here; 0 before the first one is known."""
        self.day_seq: int = facts.get("day_seq", 0)
        """The event that started the present trading day; 0 for the first day."""
        self.committed_seq = self.last_seq
        self._rows: list[Row] = []
        """Rows that are not committed yet; the thread may be writing the first ones."""
        self._changed: dict[int, Order] = {}
        self._stored = {key for (key,) in self._writer.execute("SELECT key FROM open_orders")}
        """Keys of the orders in the table open_orders."""
        self._writing: asyncio.Future[None] | None = None
        self.busted: set[int] = {
            _unpack(event)[19]
            for (event,) in self._writer.execute("SELECT event FROM events WHERE kind = 64")
        }
        """Numbers of executions that were declared void."""

    # --- writing ---

    def open_orders(self) -> list[Order]:
        """The open orders as of `last_seq`."""
        found = self._writer.execute("SELECT state FROM open_orders ORDER BY key")
        return [Order.of_values(_plain(_unpack(state))) for (state,) in found]

    def append(self, row: Row, order: Order) -> None:
        """Keep an event and the order as it is after it."""
        self._rows.append(row)
        self._changed[order.key] = order
        if row.event[0] == BUSTED:
            self.busted.add(row.event[19])

    def passed(self, last_seq: int) -> None:
        """All events up to this one were seen."""
        if not self.first_seq:
            self.first_seq = last_seq + 1  # the first batch names the oldest event of the node
        self.last_seq = max(self.last_seq, last_seq)

    def flush(self) -> None:
        """Start to write the new rows, unless a write is running. Call it ten times a second."""
        if self._writing is not None and not self._writing.done():
            if len(self._rows) > _UNWRITTEN_MAX:
                logger.warning("%s: the disk does not keep up; the gateway waits", self.path)
                self._write_thread.submit(int).result()
            return
        if self._writing is not None:
            self._writing.result()  # a full disk stops the gateway
        if self.committed_seq == self.last_seq:
            return
        rows, last_seq = len(self._rows), self.last_seq
        write = self._prepared(last_seq)

        def done(finished: asyncio.Future[None]) -> None:
            if not finished.cancelled() and finished.exception() is None:
                del self._rows[:rows]
                self.committed_seq = last_seq

        loop = asyncio.get_running_loop()
        self._writing = loop.run_in_executor(self._write_thread, write)
        self._writing.add_done_callback(done)

    def _prepared(self, last_seq: int) -> Callable[[], None]:
        """A function for the thread that writes the present rows."""
        rows = self._rows.copy()
        opened = {key: order.values() for key, order in self._changed.items() if order.is_open}
        closed = [(key,) for key in self._changed if key in self._stored and key not in opened]
        self._stored.difference_update(self._changed)
        self._stored.update(opened)
        self._changed = {}
        day_seq = self.day_seq
        before_ns = time.time_ns() - self._kept_ns

        def write() -> None:
            events = [
                (seq, at, of, e[0], e[3], e[2] if e[0] == REJECTED else None, _pack(e))
                for seq, at, of, e in rows
            ]
            states = [(key, _pack(values)) for key, values in opened.items()]
            with self._writer as connection:
                _execute(connection, "INSERT OR REPLACE INTO events VALUES {}", events)
                _execute(connection, "DELETE FROM open_orders WHERE key IN (VALUES {})", closed)
                _execute(connection, "INSERT OR REPLACE INTO open_orders VALUES {}", states)
                first_seq = _drop_before(connection, before_ns, self.first_seq)
                facts = [("last_seq", last_seq), ("first_seq", first_seq), ("day_seq", day_seq)]
                _execute(connection, "INSERT OR REPLACE INTO facts VALUES {}", facts)
            self.first_seq = first_seq

        return write

    def close(self) -> None:
        """Write the rest, and close the file."""
        self._write_thread.shutdown(wait=True)
        self._read_thread.shutdown(wait=True, cancel_futures=True)
        if self.committed_seq != self.last_seq:
            self._prepared(self.last_seq)()
        self._reader.close()
        self._writer.close()

    def abandon(self) -> None:
        """Write nothing any more."""
        self.last_seq = self.committed_seq
        self._rows.clear()

    # --- reading ---

    def unwritten(self, account: str, after: int) -> list[Row]:
        """Events of an account that are not on disk yet."""
        return [row for row in self._rows if row.account == account and row.seq > after]

    async def read(self, account: str, after: int, limit: int) -> list[Row]:
        """The next events of an account that are on disk."""
        text = (
            "SELECT sequence, time_ns, account, event FROM events WHERE account = ? AND "
            "sequence > ? ORDER BY sequence LIMIT ?"
        )
        return await self._select(text, (account, after, limit))

    async def executions(
        self, account: str, before: int, limit: int, from_ns: int, to_ns: int
    ) -> list[Row]:
        """Trades of an account, the newest first: those before an event, in a span of time."""
        await self._written()
        text = (
            "SELECT sequence, time_ns, account, event FROM events WHERE account = ? AND "
            "sequence < ? AND kind = ? AND time_ns >= ? AND time_ns < ? "
            "ORDER BY sequence DESC LIMIT ?"
        )
        return await self._select(text, (account, before, EXECUTED, from_ns, to_ns, limit))

    async def entries(self, account: str, before: int, limit: int) -> list[Row]:
        """First events of orders, the newest first: those before an event."""
        await self._written()
        text = (
            "SELECT sequence, time_ns, account, event FROM events WHERE account = ? AND "
            "sequence < ? AND kind IN (?, ?) ORDER BY sequence DESC LIMIT ?"
        )
        return await self._select(text, (account, before, ACCEPTED, REJECTED, limit))

    async def event(self, seq: int) -> list[Row]:
        """One event, if it is here."""
        text = "SELECT sequence, time_ns, account, event FROM events WHERE sequence = ?"
        return await self._select(text, (seq,))

    async def rejection(self, account: str, name: str) -> list[Row]:
        """The last rejection of an order with this name."""
        text = (
            "SELECT sequence, time_ns, account, event FROM events WHERE rejected = ? AND "
            "account = ? ORDER BY sequence DESC LIMIT 1"
        )
        return await self._select(text, (name, account))

    async def named(self, account: str, session: str, name: str, last_seq: int) -> list[Row]:
        """The last event of this trading day, up to `last_seq`, of an order with this name.

        The search scans: an index of names would slow down the entry of every order."""
        await self._written()
        text = (
            "SELECT sequence, time_ns, account, event FROM events WHERE account = ? AND "
            "sequence > ? AND sequence <= ? AND instr(event, ?) ORDER BY sequence DESC LIMIT 1"
        )
        fields = _pack(session) + _pack(name)  # they are adjacent in each event of an order
        return await self._select(text, (account, self.day_seq, last_seq, fields))

    async def events_of_order(self, order_id: int) -> list[Row]:
        """All events of an order."""
        newest = {row.seq: row for row in self._rows if row.event[3] == order_id}
        text = (
            "SELECT sequence, time_ns, account, event FROM events WHERE order_id = ? AND "
            "order_id > 0 ORDER BY sequence"
        )
        stored = {row.seq: row for row in await self._select(text, (order_id,))}
        return [*(stored | newest).values()]

    async def _written(self) -> None:
        """Return when all present rows are on disk."""
        wanted = self.last_seq
        while self.committed_seq < wanted:
            self.flush()
            if self._writing is not None:
                await asyncio.wait({self._writing}, timeout=_BUSY_S)
                await asyncio.sleep(0)  # until its callback has run

    async def _select(self, text: str, values: Sequence[int | str | bytes]) -> list[Row]:
        def select() -> list[Row]:
            found: Iterable[Any] = self._reader.execute(text, values)
            return [Row(seq, at, of, _plain(_unpack(event))) for seq, at, of, event in found]

        return await asyncio.get_running_loop().run_in_executor(self._read_thread, select)


def _execute(connection: sqlite3.Connection, text: str, rows: Sequence[Sequence[Any]]) -> None:
    """Run a statement with `{}` in place of its VALUES for all rows.

    executemany releases the GIL for each row, and each release is a thread switch with the event
    loop. Statements of a few fixed sizes release it rarely, and are compiled once."""
    start = 0
    for size in _ROWS_PER_STATEMENT:
        while len(rows) - start >= size:
            one = f"({','.join('?' * len(rows[0]))})"
            values = [value for row in rows[start : start + size] for value in row]
            connection.execute(text.format(",".join([one] * size)), values)
            start += size


def _drop_before(connection: sqlite3.Connection, before_ns: int, first_seq: int) -> int:
    """Remove some of the events that are older; returns from which one on all are here."""
    oldest = connection.execute(
        "SELECT sequence, time_ns FROM events ORDER BY sequence LIMIT ?", (_DROPPED_TOGETHER,)
    )
    for sequence, time_ns in oldest:
        if time_ns >= before_ns:
            break
        first_seq = sequence + 1
    connection.execute("DELETE FROM events WHERE sequence < ?", (first_seq,))
    return first_seq


def _connect(path: Path) -> sqlite3.Connection:
    connection = sqlite3.connect(path, timeout=_BUSY_S, check_same_thread=False)
    connection.execute("PRAGMA journal_mode = WAL")
    # A power failure may take the last rows, with their place in the stream: they are read again.
    connection.execute("PRAGMA synchronous = NORMAL")
    (version,) = connection.execute("PRAGMA user_version").fetchone()
    if version not in (0, _VERSION):
        raise sqlite3.DatabaseError(f"it has version {version}; this program reads {_VERSION}")
    connection.executescript(_SCHEMA)
    connection.execute(f"PRAGMA user_version = {_VERSION}")
    connection.commit()
    return connection
