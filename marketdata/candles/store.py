"""Candles in a SQLite file, with the number of the next feed message in the same transaction.

The file also holds the trades of the last few dates: a busted trade may have been the high of its
minute, and the candle is then rebuilt from the other trades. Of earlier dates it keeps each
instrument's last minute, which has the last trade of one that seldom trades. Each bust is kept with
the trades that it has changed, so that the file can be cut back to an earlier message.

Not thread-safe.
"""

from __future__ import annotations

import heapq
import sqlite3
from array import array
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import UTC, tzinfo
from itertools import chain, groupby, pairwise
from operator import itemgetter
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.storage.database import open_database, version_of
from replicated_exchange.marketdata.candles import index_candles
from replicated_exchange.marketdata.candles.aggregation import (
    DAY_S,
    INTERVALS,
    MINUTE_S,
    Candle,
    CandleStarts,
    candle_of,
    join,
    join_all,
)
from replicated_exchange.marketdata.candles.index_candles import IndexCandle, Sample
from replicated_exchange.marketdata.trades import (
    MATCH_NUMBER,
    NUMBER,
    TIME,
    TRADE_FIELDS,
    Break,
    PackedTrades,
    Trade,
    newest_first,
    packed,
    unpacked,
    without,
)
from replicated_exchange.oms.calendar import Calendar, ZoneChange
from replicated_exchange.oms.settlement_dates import BUST_DAYS

NS_PER_MINUTE: Final = 60_000_000_000
TRADED_DATES_KEPT: Final = BUST_DAYS + 2
"""A bust reaches the current trading day and BUST_DAYS before it, also in the following night."""
GIVEN: Final = -1
"""The number of a candle that comes from a file of bars, unless trades precede it. Such a candle
counts no trades."""
NOT_IN_DAYS: Final = -(1 << 62)
"""The number of a given minute that is no part of its daily candle."""

_ZONES: Final = "CREATE TABLE IF NOT EXISTS zones (since_ns INTEGER, first_date INTEGER, zone TEXT)"
"""Only the file of an exchange with a zone has this table. A restore reads it without the nodes."""
_SCHEMA: Final = """
CREATE TABLE IF NOT EXISTS position (
    id INTEGER PRIMARY KEY CHECK (id = 1), next_number INTEGER NOT NULL
);
CREATE TABLE IF NOT EXISTS gaps (first INTEGER PRIMARY KEY, end INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS candles (
    symbol TEXT, interval_s INTEGER, start_s INTEGER,
    first_number INTEGER, last_number INTEGER,
    open INTEGER, high INTEGER, low INTEGER, close INTEGER,
    volume INTEGER, trades INTEGER, value REAL,
    PRIMARY KEY (symbol, interval_s, start_s)
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS trades (
    symbol TEXT, minute_s INTEGER, first_number INTEGER,
    first_match INTEGER, last_match INTEGER, trades BLOB,
    PRIMARY KEY (symbol, minute_s, first_number)
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS breaks (match_number INTEGER PRIMARY KEY, symbol TEXT);
"""
_UNDOABLE_BREAKS: Final = """
ALTER TABLE breaks ADD COLUMN number INTEGER NOT NULL DEFAULT 0;
ALTER TABLE breaks ADD COLUMN minute_s INTEGER;
ALTER TABLE breaks ADD COLUMN removed BLOB;
ALTER TABLE breaks ADD COLUMN added BLOB;
"""
MIGRATIONS: Final = (_SCHEMA, _UNDOABLE_BREAKS, index_candles.SCHEMA)
_UNDIVIDABLE: Final = """
SELECT min(first_number) FROM candles AS one WHERE first_number <= :last AND last_number > :last
AND CASE interval_s
    WHEN :minute THEN (symbol, start_s) NOT IN (SELECT symbol, minute_s FROM trades)
    WHEN :day THEN NOT EXISTS (
        SELECT 1 FROM candles WHERE symbol = one.symbol AND interval_s = :minute
        AND start_s BETWEEN one.start_s - :day AND one.start_s + 2 * :day
        AND first_number = one.first_number
    )
END
"""
_CANDLE: Final = ", ".join(Candle._fields)
_JOIN: Final = """
INSERT INTO candles VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)
ON CONFLICT (symbol, interval_s, start_s) DO UPDATE SET
    open = CASE WHEN first_number <= excluded.first_number THEN open ELSE excluded.open END,
    close = CASE WHEN last_number >= excluded.last_number THEN close ELSE excluded.close END,
    first_number = min(first_number, excluded.first_number),
    last_number = max(last_number, excluded.last_number),
    high = max(high, excluded.high), low = min(low, excluded.low),
    volume = volume + excluded.volume, trades = trades + excluded.trades,
    value = value + excluded.value
"""
"""aggregation.join with the stored candle."""
_ADD_IF_NEW: Final = "INSERT OR IGNORE INTO candles VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)"

Key = tuple[str, int, int]
"""Symbol, interval and start of a candle."""
Minute = tuple[str, int]
"""Symbol, and the second in which a minute starts."""
Trades = Mapping[str, PackedTrades]
"""Trades by symbol, in the order of their numbers, with times since 1970."""
Breaks = Sequence[Break]


def file_name(feed_session: str) -> str:
    """The name of the file for one session of the feed."""
    return f"candles-{feed_session}.sqlite3"


def last_message(connection: sqlite3.Connection) -> int:
    """The last feed message that a file has seen. Raises sqlite3.Error."""
    if not version_of(connection, MIGRATIONS):
        return 0
    row = connection.execute("SELECT next_number - 1 FROM position").fetchone()
    return int(row[0]) if row else 0


def check_candles(connection: sqlite3.Connection) -> int:
    """Check that each row is possible, and return `last_message`. Raises sqlite3.DatabaseError."""
    last = last_message(connection)
    possible = {
        "candles": "first_number <= last_number AND last_number <= :last AND volume > 0"
        " AND low <= min(open, close) AND max(open, close) <= high",
        "trades": f"first_number <= :last AND length(trades) % {8 * TRADE_FIELDS} = 0",
    }
    for table, condition in possible.items() if version_of(connection, MIGRATIONS) else ():
        text = f"SELECT symbol FROM {table} WHERE ({condition}) IS NOT 1"
        if found := connection.execute(text, {"last": last}).fetchone():
            raise sqlite3.DatabaseError(f"the {table} of {found[0]} have impossible values")
    return last


class CandleStore:
    """Candles of all instruments and intervals. Methods are atomic, and raise sqlite3.Error if the
    file cannot be read or written."""

    def __init__(self, path: Path, zone: tzinfo = UTC) -> None:
        """Open or create a file. `zone` gives the date of a trade until the exchange has one."""
        make_folder(path.parent)
        # Used only from an executor with a single thread.
        self._database = open_database(path, MIGRATIONS)
        self._use(Calendar(zone, self._zone_changes()))
        self._newest_date = max(self._last_dates(), default=0)

    def follow(self, changes: Sequence[ZoneChange]) -> None:
        """Take the changes of the exchange's zone. Raises ValueError for an unknown zone."""
        if (calendar := self.calendar.following(changes)) is not self.calendar:
            with self._database as database:
                database.execute(_ZONES)
                database.execute("DELETE FROM zones")
                database.executemany("INSERT INTO zones VALUES (?, ?, ?)", calendar.changes)
            self._use(calendar)

    def _use(self, calendar: Calendar) -> None:
        self.calendar, self.starts = calendar, CandleStarts(calendar)

    def _zone_changes(self) -> list[ZoneChange]:
        if not self._database.execute(
            "SELECT 1 FROM sqlite_master WHERE name = 'zones'"
        ).fetchall():
            return []
        return [
            *map(ZoneChange._make, self._database.execute("SELECT * FROM zones ORDER BY rowid"))
        ]

    def close(self) -> None:
        """Close the file."""
        self._database.close()

    @property
    def next_number(self) -> int:
        """The first feed message not yet seen; missing earlier ones are in `gaps`."""
        row = self._database.execute("SELECT next_number FROM position").fetchone()
        return 1 if row is None else int(row[0])

    @property
    def gaps(self) -> list[tuple[int, int]]:
        """Ranges of missing messages, as first number and exclusive end."""
        return list(self._database.execute("SELECT first, end FROM gaps ORDER BY first"))

    def clear(self) -> None:
        """Delete everything, for a feed that restarts at 1."""
        with self._database as database:
            for table in ("position", "gaps", "candles", "trades", "breaks", "index_candles"):
                database.execute(f"DELETE FROM {table}")
        self._newest_date = 0

    def skip(self, end: int) -> None:
        """Continue with message `end`, and record the skipped messages as a gap."""
        first = self.next_number
        if first < end:
            with self._database as database:
                database.execute("INSERT INTO gaps VALUES (?, ?)", (first, end))
                self._go_on_at(end)

    def add(self, trades: Trades, breaks: Breaks, next_number: int) -> None:
        """Store everything up to message `next_number`."""
        with self._database:
            self._take(trades, breaks)
            self._go_on_at(next_number)

    def add_past(self, minutes: dict[Minute, Candle]) -> None:
        """Store invented candles, whose numbers are below 0. Raises ValueError unless the file has
        seen nothing yet."""
        if self.next_number > 1 or self.symbol_after("") is not None:
            raise ValueError("generated historical data can only be added to an empty candle file")
        with self._database:
            self._join(minutes)

    def give_days(self, symbol: str, days: Iterable[tuple[int, Candle]]) -> None:
        """Store candles from a file, each with a second of its date, unless the date has one."""
        rows = [(symbol, DAY_S, self.starts.start_of(at, DAY_S), *each) for at, each in days]
        with self._database as database:
            database.executemany(_ADD_IF_NEW, rows)

    def give_minutes(
        self, symbol: str, minutes: Iterable[tuple[int, Candle]], *, in_days: bool
    ) -> None:
        """Store candles from a file, the oldest first, in those minutes that have none. Another
        process may write trades meanwhile."""
        longer: set[tuple[int, int]] = set()
        intervals = [e for e in INTERVALS.values() if e > MINUTE_S and (in_days or e < DAY_S)]
        with self._database as database:
            database.execute("BEGIN IMMEDIATE")
            for start_s, candle in minutes:
                number = NOT_IN_DAYS
                if in_days:  # the number of the preceding trade keeps it in its place
                    before, _ = self.candles(symbol, "1m", None, start_s, 1)
                    number = before[0][1].last_number if before else GIVEN
                row = (symbol, MINUTE_S, start_s, number, number, *candle[2:])
                if database.execute(_ADD_IF_NEW, row).rowcount:
                    longer.update((each, self.starts.start_of(start_s, each)) for each in intervals)
            for interval_s, start_s in sorted(longer):
                self._join_minutes(symbol, interval_s, start_s)

    def remove_given(self, symbol: str) -> None:
        """Remove the history that an instrument has got from a file. Its trades stay."""
        with self._database as database:
            database.execute("DELETE FROM candles WHERE symbol = ? AND trades = 0", (symbol,))
            for interval_s, start_s in database.execute(
                "SELECT interval_s, start_s FROM candles"
                " WHERE symbol = ? AND first_number = ? AND interval_s > ?",
                (symbol, NOT_IN_DAYS, MINUTE_S),
            ).fetchall():
                self._join_minutes(symbol, interval_s, start_s)

    def fill(self, trades: Trades, breaks: Breaks, gap: tuple[int, int], next_number: int) -> None:
        """Store a gap's trades up to message `next_number`; the rest remains a gap."""
        first, end = gap
        with self._database as database:
            database.execute("DELETE FROM gaps WHERE first = ?", (first,))
            if next_number < end:
                database.execute("INSERT INTO gaps VALUES (?, ?)", (next_number, end))
            self._take(trades, breaks)

    def cut_back(self, last: int) -> bool:
        """Undo all messages after number `last`; False if there are none. If the trades of its
        minute are no longer kept, the file ends before that minute or day. Reads all candles."""
        if self.next_number <= last + 1:
            return False
        with self._database as database:
            index_candles.cut_back(database, self.starts, last)
            last = self._undo_breaks_after(last)
            crossing = database.execute(
                "SELECT symbol, interval_s, start_s FROM candles WHERE last_number > :last AND ("
                " first_number <= :last OR interval_s = :minute AND (symbol, start_s) IN"
                " (SELECT symbol, minute_s FROM trades WHERE first_number <= :last))"
                " ORDER BY interval_s",
                {"last": last, "minute": MINUTE_S},
            ).fetchall()
            for text in (
                "DELETE FROM candles WHERE last_number > :last",
                "DELETE FROM trades WHERE first_number > :last",
                "DELETE FROM gaps WHERE first > :last",
                "UPDATE gaps SET end = min(end, :last + 1)",
            ):
                database.execute(text, {"last": last})
            for symbol, interval_s, start_s in crossing:
                if interval_s == MINUTE_S:
                    trades = self.trades_of((symbol, start_s))
                    self._replace((symbol, start_s), [one for one in trades if one.number <= last])
                else:
                    self._join_minutes(symbol, interval_s, start_s)
            self._go_on_at(last + 1)
        self._newest_date = max(self._last_dates(), default=0)
        return True

    def candles(
        self, symbol: str, interval: str, start_s: int | None, end_s: int | None, limit: int
    ) -> tuple[list[tuple[int, Candle]], int | None]:
        """Return start and values of candles, oldest first, and the start of the next one if
        `limit` was reached. Without `start_s`, return the latest candles."""
        low, high = start_s or 0, 1 << 62 if end_s is None else end_s
        order = "DESC" if start_s is None else "ASC"
        rows = self._database.execute(
            f"SELECT start_s, {_CANDLE} FROM candles WHERE symbol = ? AND interval_s = ?"
            f" AND start_s >= ? AND start_s < ? ORDER BY start_s {order} LIMIT ?",
            (symbol, INTERVALS[interval], low, high, limit + 1),
        ).fetchall()
        found = [(int(start), Candle(*values)) for start, *values in rows[:limit]]
        if start_s is None:
            return found[::-1], None
        return found, int(rows[limit][0]) if len(rows) > limit else None

    def scan(
        self, symbol: str, interval_s: int, starts: range, *, is_descending: bool = False
    ) -> Iterator[tuple[int, Candle]]:
        """Yield start and values of candles. A row is read only when it is consumed."""
        rows = self._database.execute(
            f"SELECT start_s, {_CANDLE} FROM candles WHERE symbol = ? AND interval_s = ?"
            f" AND start_s >= ? AND start_s < ? ORDER BY start_s {'DESC' * is_descending}",
            (symbol, interval_s, starts.start, starts.stop),
        )
        return ((row[0], Candle(*row[1:])) for row in rows)

    def add_levels(self, samples: Iterable[Sample]) -> None:
        """Join levels of indices to their candles."""
        with self._database as database:
            index_candles.add_samples(database, self.starts, samples)

    def candles_of_index(
        self, series: str, interval: str, start_s: int | None, end_s: int | None, limit: int
    ) -> tuple[list[IndexCandle], int | None]:
        """As `candles`."""
        return index_candles.read_candles(self._database, series, interval, start_s, end_s, limit)

    def remove_intraday_levels(self, before_s: int) -> int:
        """Remove the intraday candles of all indices, of the dates that ended by `before_s`."""
        with self._database as database:
            return index_candles.remove_intraday(database, self.starts, before_s)

    def trades_of(self, minute: Minute) -> list[Trade]:
        """The trades of a minute in the order of their numbers; none if they are not kept."""
        trades = packed()
        for (stored,) in self._database.execute(
            "SELECT trades FROM trades WHERE symbol = ? AND minute_s = ?", minute
        ):
            trades.frombytes(stored)
        return sorted(unpacked(trades))

    def symbol_after(self, symbol: str) -> str | None:
        """The next symbol with candles, in alphabetical order."""
        query = "SELECT min(symbol) FROM candles WHERE symbol > ?"
        found: str | None = self._database.execute(query, (symbol,)).fetchone()[0]
        return found

    def symbol_with_old_candles(self, after: str, before_s: int) -> str | None:
        """The next symbol that has a candle shorter than a day from before this time."""
        query = "SELECT 1 FROM candles WHERE symbol = ? AND interval_s = ? AND start_s < ? LIMIT 1"
        shorter = [each for each in INTERVALS.values() if each < DAY_S]
        symbol: str | None = after
        while symbol := self.symbol_after(symbol or ""):
            rows = (self._database.execute(query, (symbol, each, before_s)) for each in shorter)
            if any(row.fetchone() for row in rows):
                break
        return symbol

    def oldest_trade_s(self, symbol: str) -> int | None:
        """The first minute whose trades are kept."""
        query = "SELECT min(minute_s) FROM trades WHERE symbol = ?"
        found: int | None = self._database.execute(query, (symbol,)).fetchone()[0]
        return found

    def remove_intraday(self, symbol: str, spans: Iterable[range]) -> int:
        """Delete the candles shorter than a day that start in these seconds, and count them."""
        query = (
            "DELETE FROM candles WHERE symbol = ? AND interval_s = ? AND start_s BETWEEN ? AND ?"
        )
        shorter = [each for each in INTERVALS.values() if each < DAY_S]
        rows = [(symbol, each, span[0], span[-1]) for span in spans for each in shorter]
        with self._database as database:
            return database.executemany(query, rows).rowcount

    def last_trade(self, symbol: str) -> Trade | None:
        """The trade that closes the newest candle; None without one, or if it is not kept."""
        newest, _ = self.candles(symbol, "1m", None, None, 1)
        for minute_s, candle in newest:
            for (stored,) in self._database.execute(
                "SELECT trades FROM trades WHERE symbol = ? AND minute_s = ? AND first_number <= ?"
                " ORDER BY first_number DESC",
                (symbol, minute_s, candle.last_number),
            ):
                trades = packed()
                trades.frombytes(stored)
                if candle.last_number in (numbers := trades[NUMBER]):
                    at = numbers.index(candle.last_number) * TRADE_FIELDS
                    return Trade(*trades[at : at + TRADE_FIELDS])
        return None

    def newest_first(self, symbol: str, end: int) -> Iterator[Trade]:
        """Yield the kept trades before message `end`. A row is read only when it is needed."""
        rows = self._database.execute(
            "SELECT minute_s, first_number, first_match, last_match FROM trades"
            " WHERE symbol = ? ORDER BY minute_s DESC, first_number DESC",
            (symbol,),
        )
        for _, of_minute in groupby(rows, itemgetter(0)):
            keys = list(of_minute)
            each = [self._newest_of_row(symbol, key[0], key[1], end) for key in keys]
            # A bust joins the rows of a minute, so the row of a filled gap may lie within another.
            if all(older[3] < newer[2] for newer, older in pairwise(keys)):
                yield from chain.from_iterable(each)
            else:
                yield from heapq.merge(*each, reverse=True)

    def _newest_of_row(self, symbol: str, minute_s: int, first: int, end: int) -> Iterator[Trade]:
        (stored,) = self._database.execute(
            "SELECT trades FROM trades WHERE symbol = ? AND minute_s = ? AND first_number = ?",
            (symbol, minute_s, first),
        ).fetchone()
        yield from newest_first(array("Q", stored), end)

    # --- inside a transaction ---------------------------------------------------------------------

    def _go_on_at(self, next_number: int) -> None:
        self._database.execute("INSERT OR REPLACE INTO position VALUES (1, ?)", (next_number,))

    def _take(self, trades: Trades, breaks: Breaks) -> None:
        known = dict(self._database.execute("SELECT match_number, number FROM breaks"))
        # A message after the gap may have busted a trade in the gap.
        broken_before = {
            Break(known[match_number], symbol, match_number)
            for symbol, of_symbol in trades.items()
            for match_number in (known.keys() & of_symbol[MATCH_NUMBER] if known else ())
        }
        kept = {
            (symbol, minute_s): of_minute
            for symbol, of_symbol in trades.items()
            for minute_s, of_minute in _by_minute(of_symbol).items()
        }
        for minute, rows in kept.items():
            self._keep(minute, rows)
        printed = {minute: candle for minute, rows in kept.items() if (candle := candle_of(rows))}
        self._join(printed)
        for each in (*sorted(broken_before), *breaks):
            self._break(each)
        if printed:
            self._forget_old_trades(max(minute_s for _, minute_s in printed))

    def _keep(self, minute: Minute, trades: PackedTrades) -> None:
        matches = trades[MATCH_NUMBER]
        self._database.execute(
            "INSERT INTO trades VALUES (?, ?, ?, ?, ?, ?)",
            (*minute, min(trades[NUMBER]), min(matches), max(matches), trades.tobytes()),
        )

    def _join(self, minutes: dict[Minute, Candle]) -> None:
        """Merge a minute's candles into the stored candles of all intervals."""
        joined: dict[Key, Candle] = {}
        for (symbol, start_s), candle in minutes.items():
            for interval_s in INTERVALS.values():
                key = (symbol, interval_s, self.starts.start_of(start_s, interval_s))
                joined[key] = join(joined[key], candle) if key in joined else candle
        self._database.executemany(_JOIN, [key + candle for key, candle in joined.items()])

    def _break(self, broken: Break) -> None:
        """Take a trade out of its candles."""
        database, symbol, match_number = self._database, broken.symbol, broken.match_number
        text = "INSERT OR IGNORE INTO breaks (match_number, symbol, number) VALUES (?, ?, ?)"
        database.execute(text, (match_number, symbol, broken.number))
        found = database.execute(
            "SELECT DISTINCT minute_s FROM trades"
            " WHERE symbol = ? AND first_match <= ? AND last_match >= ?",
            (symbol, match_number, match_number),
        ).fetchall()
        is_stored = False
        for (minute_s,) in found:
            minute = (symbol, minute_s)
            trades = self.trades_of(minute)
            own = [each for each in trades if each.match_number == match_number]
            is_stored |= bool(own)
            # The feed shows only the displayed shares of an auction's trade.
            parts = [
                each._replace(shares=broken.shares or each.shares) for each in own if each.is_part
            ]
            if parts and not _has_whole(trades, match_number):
                minute = (symbol, self._end_of_auction(minute, match_number))
            self._take_out(minute, match_number, parts)
        if broken.shares and not is_stored:
            self._break_undisplayed(broken)

    def _break_undisplayed(self, broken: Break) -> None:
        """An auction's trade between two undisplayed orders has no message. It is a part of the
        next print, unless it is missing for another reason: a gap before that print."""
        symbol, match_number = broken.symbol, broken.match_number
        text = "SELECT DISTINCT minute_s FROM trades WHERE symbol = ? AND last_match > ? ORDER BY 1"
        for (minute_s,) in self._database.execute(text, (symbol, match_number)).fetchall():
            for whole in self.trades_of((symbol, minute_s)):
                if not whole.is_part and whole.match_number > match_number:
                    if all(first > whole.number for first, _ in self.gaps):
                        part = Trade(
                            whole.number,
                            whole.time_ns,
                            broken.price,
                            broken.shares,
                            match_number,
                            1,
                        )
                        self._take_out((symbol, minute_s), match_number, [part])
                    return

    def _take_out(self, minute: Minute, match_number: int, parts: list[Trade]) -> None:
        """Remove a trade from a minute, and its `parts` from the auction. A restore can undo it."""
        trades = self.trades_of(minute)
        rest = without([*parts, *trades], match_number)
        if rest != trades:
            before, after = set(trades), set(rest)
            changes = (packed(sorted(each)).tobytes() for each in (before - after, after - before))
            self._database.execute(
                "UPDATE breaks SET minute_s = ?, removed = ?, added = ? WHERE match_number = ?",
                (minute[1], *changes, match_number),
            )
            self._replace(minute, rest)

    def _end_of_auction(self, minute: Minute, match_number: int) -> int:
        """The minute in which the auction of this trade has ended, or else the trade's own."""
        symbol, minute_s = minute
        text = "SELECT DISTINCT minute_s FROM trades WHERE symbol = ? AND minute_s > ? ORDER BY 1"
        for (later_s,) in self._database.execute(text, minute).fetchall():
            if _has_whole(self.trades_of((symbol, later_s)), match_number):
                return int(later_s)
        return minute_s

    def _undo_breaks_after(self, last: int) -> int:
        """Put busted trades back. Return `last`, or an earlier number if a candle would have to be
        divided whose trades or minutes are not kept."""
        database = self._database
        while True:
            for symbol, minute_s, removed, added in database.execute(
                "SELECT symbol, minute_s, removed, added FROM breaks"
                " WHERE number > ? AND removed NOT NULL ORDER BY number DESC",
                (last,),
            ).fetchall():
                self._undo_break((symbol, minute_s), array("Q", removed), array("Q", added))
            database.execute("DELETE FROM breaks WHERE number > ?", (last,))
            (first,) = database.execute(
                _UNDIVIDABLE, {"last": last, "minute": MINUTE_S, "day": DAY_S}
            ).fetchone()
            if first is None:
                return last
            last = first - 1

    def _undo_break(self, minute: Minute, removed: PackedTrades, added: PackedTrades) -> None:
        """`added` is the rest of an auction that has lost one of its trades."""
        symbol, minute_s = minute
        trades = self.trades_of(minute)
        stored = self._stored(symbol, MINUTE_S, range(minute_s, minute_s + 1))
        if trades or not stored:
            self._replace(minute, sorted({*trades, *unpacked(removed)} - {*unpacked(added)}))
        elif (back := candle_of(removed)) is not None:
            if (rest := candle_of(added)) is not None:
                shares, value = back.volume - rest.volume, back.value - rest.value
                back = back._replace(volume=shares, trades=0, value=value)
            self._set_minute(minute, join_all([*stored, back]))

    def _replace(self, minute: Minute, trades: Sequence[Trade]) -> None:
        """Give a minute other trades, and rebuild its candles."""
        self._database.execute("DELETE FROM trades WHERE symbol = ? AND minute_s = ?", minute)
        if rows := packed(trades):
            self._keep(minute, rows)
        self._set_minute(minute, candle_of(rows))

    def _set_minute(self, minute: Minute, candle: Candle | None) -> None:
        symbol, minute_s = minute
        self._write((symbol, MINUTE_S, minute_s), candle)
        for interval_s in INTERVALS.values():
            if interval_s != MINUTE_S:
                self._join_minutes(symbol, interval_s, self.starts.start_of(minute_s, interval_s))

    def _join_minutes(self, symbol: str, interval_s: int, start_s: int) -> None:
        """Rebuild a longer candle from the minutes."""
        stored = self._stored(symbol, MINUTE_S, self.starts.seconds_of(start_s, interval_s))
        if interval_s == DAY_S:
            stored = [each for each in stored if each.last_number != NOT_IN_DAYS]
        self._write((symbol, interval_s, start_s), join_all(stored))

    def _stored(self, symbol: str, interval_s: int, starts: range) -> list[Candle]:
        return [candle for _, candle in self.scan(symbol, interval_s, starts)]

    def _write(self, key: Key, candle: Candle | None) -> None:
        if candle is None:
            place = "symbol = ? AND interval_s = ? AND start_s = ?"
            self._database.execute(f"DELETE FROM candles WHERE {place}", key)
        else:
            marks = ", ".join("?" * (len(key) + len(candle)))
            self._database.execute(
                f"INSERT OR REPLACE INTO candles VALUES ({marks})", (*key, *candle)
            )

    def _forget_old_trades(self, time_s: int) -> None:
        date = self.starts.start_of(time_s, DAY_S)
        if date <= self._newest_date:
            return
        self._newest_date = date
        dates = sorted(self._last_dates())
        if len(dates) > TRADED_DATES_KEPT:
            first = self.starts.seconds_of(dates[-TRADED_DATES_KEPT], DAY_S).start
            self._database.execute(
                "DELETE FROM trades WHERE minute_s < :first AND (symbol, minute_s) NOT IN"
                " (SELECT symbol, max(minute_s) FROM trades WHERE minute_s < :first GROUP BY 1)",
                {"first": first},
            )

    def _last_dates(self) -> set[int]:
        """The last few dates on which each instrument has traded. The cost does not depend on the
        age of the file."""
        dates: set[int] = set()
        symbol = ""
        while symbol := self.symbol_after(symbol) or "":
            newest, _ = self.candles(symbol, "1d", None, None, TRADED_DATES_KEPT + 1)
            dates.update(start_s for start_s, _ in newest)
        return dates


def _by_minute(trades: PackedTrades) -> Mapping[int, PackedTrades]:
    """Divide one or more trades by the second in which their minute starts."""
    times = trades[TIME]
    if min(times) // NS_PER_MINUTE == max(times) // NS_PER_MINUTE:
        return {times[0] // NS_PER_MINUTE * MINUTE_S: trades}
    minutes: dict[int, PackedTrades] = defaultdict(packed)
    for trade in unpacked(trades):
        minutes[trade.time_ns // NS_PER_MINUTE * MINUTE_S].extend(trade)
    return minutes


def _has_whole(trades: Iterable[Trade], match_number: int) -> bool:
    """Whether these trades include the print of the auction to which a trade belongs."""
    return any(not trade.is_part and trade.match_number > match_number for trade in trades)
