"""Candles of indices: the table `index_candles` in the file of store.py.

An index has no trades, so its candles are made of the levels that were published, one a second.
The functions run within a transaction of the caller.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable
from typing import Final, NamedTuple

from replicated_exchange.marketdata.candles.aggregation import (
    DAY_S,
    INTERVALS,
    MINUTE_S,
    CandleStarts,
)

SCHEMA: Final = """
CREATE TABLE index_candles (
    series TEXT, interval_s INTEGER, start_s INTEGER, last_number INTEGER,
    open INTEGER, high INTEGER, low INTEGER, close INTEGER,
    PRIMARY KEY (series, interval_s, start_s)
) WITHOUT ROWID;
"""
_JOIN: Final = """
INSERT INTO index_candles VALUES (?, ?, ?, ?, ?, ?, ?, ?)
ON CONFLICT (series, interval_s, start_s) DO UPDATE SET
last_number = excluded.last_number, close = excluded.close,
high = max(high, excluded.high), low = min(low, excluded.low)
"""
_BETWEEN: Final = (
    "FROM index_candles WHERE series = ? AND interval_s = ? AND start_s >= ? AND start_s < ?"
)
_NEVER_S: Final = 2**62


class Sample(NamedTuple):
    """A level as of the feed message `number`. `series` identifies the index."""

    series: str
    time_s: int
    number: int
    level: int


class IndexCandle(NamedTuple):
    start_s: int
    open: int
    high: int
    low: int
    close: int


def add_samples(
    database: sqlite3.Connection, starts: CandleStarts, samples: Iterable[Sample]
) -> None:
    """Join levels, the oldest first, to the candles of all intervals."""
    rows = (
        (series, interval_s, starts.start_of(time_s, interval_s), number, *(level,) * 4)
        for series, time_s, number, level in samples
        for interval_s in INTERVALS.values()
    )
    database.executemany(_JOIN, rows)


def read_candles(
    database: sqlite3.Connection,
    series: str,
    interval: str,
    first_s: int | None,
    end_s: int | None,
    limit: int,
) -> tuple[list[IndexCandle], int | None]:
    """The first `limit` candles from `first_s` on, or without it the last ones before `end_s`; and
    the start of the next one, if the limit has cut it off."""
    order = "DESC" if first_s is None else "ASC"
    text = f"SELECT start_s, open, high, low, close {_BETWEEN} ORDER BY start_s {order} LIMIT ?"
    span = first_s or 0, _NEVER_S if end_s is None else end_s
    rows = database.execute(text, (series, INTERVALS[interval], *span, limit + 1)).fetchall()
    candles = sorted(IndexCandle(*row) for row in rows[:limit])
    return candles, rows[limit][0] if first_s is not None and len(rows) > limit else None


def cut_back(database: sqlite3.Connection, starts: CandleStarts, last: int) -> None:
    """Remove each minute that has a level from after the message `last`. The longer candles that
    have held it are made again of the remaining minutes."""
    later = "FROM index_candles WHERE last_number > ?"
    keys = database.execute(f"SELECT series, interval_s, start_s {later}", (last,)).fetchall()
    database.execute(f"DELETE {later}", (last,))
    text = f"SELECT last_number, open, high, low, close {_BETWEEN} ORDER BY start_s"
    for series, interval_s, start_s in keys:
        seconds = starts.seconds_of(start_s, interval_s)
        minutes = database.execute(text, (series, MINUTE_S, seconds.start, seconds.stop)).fetchall()
        database.executemany(_JOIN, ((series, interval_s, start_s, *each) for each in minutes))


def remove_intraday(database: sqlite3.Connection, starts: CandleStarts, before_s: int) -> int:
    """Remove the candles shorter than a day of the dates that ended by `before_s`."""
    end_s = starts.seconds_of(starts.start_of(before_s, DAY_S), DAY_S).start
    text = "DELETE FROM index_candles WHERE interval_s < ? AND start_s + interval_s <= ?"
    return database.execute(text, (DAY_S, end_s)).rowcount
