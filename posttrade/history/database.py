"""The history in SQLite: days, compressed chunks of their rows, busts, and checkpoints.

A chunk has the rows of one series, symbol and date from one write. Its zlib stream has a checksum.
A read of a time range finds its first chunk by the index, whatever the size of the day.
"""

from __future__ import annotations

import sqlite3
import sys
import zlib
from array import array
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import astuple
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.reader import Position
from replicated_exchange.cluster.storage.database import (
    DamagedDatabase,
    check_not_marked,
    insert_rows,
    noting_damage,
    open_to_read,
    statement_remedy,
    version_of,
)
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.history.recorder import Recorded
from replicated_exchange.posttrade.history.rows import CROSS_TYPES, WIDTHS, Bust, Day, Series, Trade
from replicated_exchange.posttrade.missed_events import Missed, marks_in

FILE_NAME: Final = "days.db"
DAILY_CHECKPOINTS: Final = 35
"""A restore can go back this many dates."""
LAST_NS: Final = 2**63 - 1
_WINDOW_BITS_MIN: Final = 9
_CHUNK_BYTES: Final = 512 << 10
"""A chunk of messages ends with the run that reaches this size."""

MIGRATIONS: Final = (
    """
CREATE TABLE days (
    date TEXT PRIMARY KEY, first_ns INTEGER, last_ns INTEGER, timestamp INTEGER,
    system_event TEXT, messages INTEGER, first_match INTEGER, revision INTEGER
);
CREATE TABLE chunks (
    id INTEGER PRIMARY KEY, event_seq INTEGER, series INTEGER, symbol TEXT, last_ns INTEGER,
    last_match INTEGER, rows BLOB
);
CREATE INDEX chunks_by_time ON chunks (series, symbol, last_ns);
CREATE TABLE busts (
    event_seq INTEGER PRIMARY KEY, symbol TEXT, time_ns INTEGER, message INTEGER, quantity INTEGER
);
CREATE INDEX busts_by_time ON busts (time_ns);
CREATE INDEX busts_by_symbol ON busts (symbol, time_ns);
CREATE TABLE checkpoints (
    number INTEGER PRIMARY KEY, shard INTEGER, epoch INTEGER, is_daily INTEGER, state BLOB
);
""",
)
Row = tuple[int, ...]


@contextmanager
def explained(path: Path) -> Iterator[None]:
    """Turn the errors of the file into Unavailable. A file with a note of damage is refused."""
    try:
        check_not_marked(path)
        with noting_damage(path):
            yield
    except DamagedDatabase as error:
        raise Unavailable(str(error)) from error
    except sqlite3.Error as error:
        remedy = statement_remedy(error) or "check its disk"
        raise Unavailable(f"{path} cannot be used ({error}): {remedy}") from error


@contextmanager
def reading(folder: Path) -> Iterator[Database]:
    """One state of the file, beside its writer. Raises Unavailable."""
    path = folder / FILE_NAME
    if path.exists():
        with explained(path), closing(open_to_read(path)) as connection:
            if version_of(connection, MIGRATIONS):
                yield Database(connection)
                return
    raise Unavailable("the historical data service is starting: try again")


class Database:
    """The statements. The caller makes the transactions. Methods raise sqlite3.Error and
    zlib.error."""

    def __init__(self, connection: sqlite3.Connection) -> None:
        self.connection = connection
        self._execute = connection.execute

    # --- reading ---

    def days(self) -> list[Day]:
        """All days, the oldest first. Their revisions count busts."""
        text = """SELECT *, (
            SELECT coalesce(max(event_seq), 0) FROM busts WHERE time_ns BETWEEN first_ns AND last_ns
        ) FROM days ORDER BY date"""
        days = []
        for *values, last_bust in self._execute(text):
            days.append(day := Day(*values))
            day.revision = max(day.revision, last_bust)
        return days

    def messages(self, day: Day) -> Iterator[bytes]:
        """The day's messages with their lengths, in pieces."""
        text = """SELECT rows FROM chunks WHERE series = 0 AND symbol = ''
            AND last_ns BETWEEN ? AND ? ORDER BY last_ns, id"""
        for (rows,) in self._execute(text, (day.first_ns, day.last_ns)):
            yield zlib.decompress(rows)

    def symbols(self, series: Series) -> Iterator[str]:
        """The symbols that have rows on any day, sorted."""
        text, symbol = "SELECT min(symbol) FROM chunks WHERE series = ? AND symbol > ?", ""
        while symbol := self._execute(text, (series, symbol)).fetchone()[0]:
            yield symbol

    def rows(
        self, series: Series, symbol: str, first_ns: int, last_ns: int, *, descending: bool = False
    ) -> Iterator[Row]:
        """The trades or quotes between two times, both included. Trades are as busts have left
        them."""
        rows = self._rows(series, symbol, first_ns, last_ns, descending)
        busted: Counter[Row] = Counter()
        if series is Series.TRADES:
            text = """SELECT time_ns, message, quantity FROM busts
                WHERE symbol = ? AND time_ns BETWEEN ? AND ?"""
            for time_ns, message, quantity in self._execute(text, (symbol, first_ns, last_ns)):
                busted[time_ns, message] += quantity
        if not busted:
            return rows
        corrected = ((*row[:3], row[3] - busted[row[:2]], *row[4:]) for row in rows)
        return (row for row in corrected if row[3] > 0)

    def _rows(
        self, series: Series, symbol: str, first_ns: int, last_ns: int, descending: bool
    ) -> Iterator[Row]:
        order = "DESC" if descending else "ASC"
        text = f"""SELECT rows FROM chunks WHERE series = ?1 AND symbol = ?2
            AND last_ns BETWEEN ?3 AND coalesce((
                SELECT min(last_ns) FROM chunks WHERE series = ?1 AND symbol = ?2 AND last_ns > ?4
            ), ?4) ORDER BY last_ns {order}, id {order}"""
        for (packed,) in self._execute(text, (series, symbol, first_ns, last_ns)):
            rows = _unpacked(packed, WIDTHS[series])
            if rows[0][0] < first_ns or rows[-1][0] > last_ns:
                rows = [row for row in rows if first_ns <= row[0] <= last_ns]
            yield from reversed(rows) if descending else rows

    def gaps(self, first_ns: int = 0, last_ns: int = LAST_NS - 1) -> list[Missed]:
        """The periods without records that touch these times, both included."""
        return marks_in(self.connection, first_ns, last_ns + 1)

    def used_bytes(self) -> int:
        pages, free, size = (
            int(self._execute(f"PRAGMA {name}").fetchone()[0])
            for name in ("page_count", "freelist_count", "page_size")
        )
        return (pages - free) * size

    # --- writing ---

    def add(self, new: Recorded, day: Day | None, event_seq: int) -> None:
        """Store the rows of the events up to `event_seq`."""
        if day is not None and new.runs:
            self._execute("REPLACE INTO days VALUES (?, ?, ?, ?, ?, ?, ?, ?)", astuple(day))
            chunks = ((event_seq, *chunk) for chunk in _chunks(new, day))
            text = "INSERT INTO chunks (event_seq, series, symbol, last_ns, last_match, rows)"
            insert_rows(self.connection, f"{text} VALUES {{}}", chunks)
        for bust in new.busts:
            if trade := self._busted_by(bust):
                row = (bust.event_seq, bust.symbol, trade.time_ns, trade.message, bust.quantity)
                self._execute("INSERT INTO busts VALUES (?, ?, ?, ?, ?)", row)

    def add_gap(self, missed: Missed) -> None:
        """The period has no end until `end_gaps`."""
        self._execute("REPLACE INTO gaps VALUES (?, ?, ?, ?)", missed._replace(to_ns=LAST_NS))

    def end_gaps(self, time_ns: int) -> None:
        self._execute("UPDATE gaps SET to_ns = ? WHERE to_ns = ?", (time_ns, LAST_NS))

    def _busted_by(self, bust: Bust) -> Trade | None:
        """The trade itself, or the auction that it was part of, which has the next higher match
        number of its instrument. None if the trade is older than the history."""
        (first,) = self._execute("SELECT min(nullif(first_match, 0)) FROM days").fetchone()
        if first is None or bust.match_number < first:
            return None
        text = """SELECT id, last_match FROM chunks WHERE series = 1 AND symbol = ?
            ORDER BY last_ns DESC, id DESC"""
        found = None
        for chunk_id, last_match in self._execute(text, (bust.symbol,)):
            if last_match < bust.match_number:
                break
            found = chunk_id
        for (packed,) in self._execute("SELECT rows FROM chunks WHERE id = ?", (found,)):
            trades = map(Trade._make, _unpacked(packed, WIDTHS[Series.TRADES]))
            trade = next(each for each in trades if each.match_number >= bust.match_number)
            if trade.match_number == bust.match_number or trade.type in CROSS_TYPES:
                return trade
        return None

    def add_checkpoint(self, cursor: Position, state: bytes, *, is_daily: bool) -> None:
        """Keep the newest checkpoint, and the last ones that precede a date."""
        self._execute("DELETE FROM checkpoints WHERE NOT is_daily")
        row = (cursor.number, cursor.shard, cursor.epoch, is_daily, zlib.compress(state, 1))
        self._execute("INSERT OR IGNORE INTO checkpoints VALUES (?, ?, ?, ?, ?)", row)
        self._execute(
            """DELETE FROM checkpoints WHERE number <= (
                SELECT number FROM checkpoints WHERE is_daily ORDER BY number DESC LIMIT 1 OFFSET ?
            )""",
            (DAILY_CHECKPOINTS,),
        )

    def checkpoint(self, at_most: int = LAST_NS) -> tuple[Position, bytes] | None:
        """The newest checkpoint up to an event."""
        text = """SELECT shard, epoch, number, state FROM checkpoints WHERE number <= ?
            ORDER BY number DESC LIMIT 1"""
        row = self._execute(text, (at_most,)).fetchone()
        return row and (Position(*row[:3]), zlib.decompress(row[3]))

    def drop_checkpoints_after(self, event_seq: int) -> None:
        self._execute("DELETE FROM checkpoints WHERE number > ?", (event_seq,))

    def cut_back(self, event_seq: int, day: Day | None) -> None:
        """Return to a checkpoint, which has this day."""
        self._execute(
            """DELETE FROM chunks WHERE id > coalesce((
                SELECT id FROM chunks WHERE event_seq <= ? ORDER BY id DESC LIMIT 1
            ), 0)""",
            (event_seq,),
        )
        self._execute("DELETE FROM busts WHERE event_seq > ?", (event_seq,))
        self._execute("DELETE FROM gaps WHERE event_seq > ?", (event_seq,))
        self._execute("DELETE FROM days WHERE date > ?", (day.date if day else "",))
        if day and self._execute("SELECT 1 FROM days WHERE date = ?", (day.date,)).fetchone():
            self._execute("REPLACE INTO days VALUES (?, ?, ?, ?, ?, ?, ?, ?)", astuple(day))

    def drop_oldest(self, day: Day) -> None:
        """Delete the oldest day, which is not the only one."""
        self._execute(
            """DELETE FROM chunks WHERE id < (
                SELECT id FROM chunks WHERE last_ns > ? ORDER BY id LIMIT 1
            )""",
            (day.last_ns,),
        )
        self._execute("DELETE FROM busts WHERE time_ns <= ?", (day.last_ns,))
        self._execute("DELETE FROM days WHERE date = ?", (day.date,))


def _chunks(new: Recorded, day: Day) -> Iterator[tuple[int, str, int, int, bytes]]:
    framed = bytearray()
    for count, run in enumerate(new.runs, 1):
        framed += run
        if len(framed) >= _CHUNK_BYTES or count == len(new.runs):
            yield Series.MESSAGES, "", day.last_ns, 0, zlib.compress(framed, 1)
            framed.clear()
    for symbol, values in new.trades.items():
        last = Trade(*values[-WIDTHS[Series.TRADES] :])
        yield Series.TRADES, symbol, last.time_ns, last.match_number, _packed(values)
    for symbol, values in new.quotes.items():
        yield Series.QUOTES, symbol, values[-WIDTHS[Series.QUOTES]], 0, _packed(values)


def _little_endian(values: array[int]) -> array[int]:
    if sys.byteorder == "big":
        values.byteswap()
    return values


def _packed(values: Sequence[int]) -> bytes:
    """Most chunks of a market with many instruments have a few rows. Preparing zlib's usual tables
    would take far longer than compressing them."""
    data = _little_endian(array("q", values)).tobytes()
    window_bits = min(max(len(data).bit_length(), _WINDOW_BITS_MIN), zlib.MAX_WBITS)
    memory_level = zlib.DEF_MEM_LEVEL - (zlib.MAX_WBITS - window_bits)
    stream = zlib.compressobj(1, zlib.DEFLATED, window_bits, memory_level)
    return stream.compress(data) + stream.flush()


def _unpacked(packed: bytes, width: int) -> list[Row]:
    values = iter(_little_endian(array("q", zlib.decompress(packed))))
    return list(zip(*[values] * width, strict=True))
