"""Writes the files of a day from the database.

    python -m replicated_exchange.posttrade.history.export FOLDER DATE running|complete NAME...

The post-trade process runs this as a child, so that a large day does not hold up its other
consumers.
"""

from __future__ import annotations

import gzip
import sys
from collections.abc import Collection, Iterator
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any, BinaryIO, Final

from replicated_exchange.cluster.machine import priority
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.history.candles import candles_of
from replicated_exchange.posttrade.history.database import Database, reading
from replicated_exchange.posttrade.history.files import FILE_TYPES, Files, FileType
from replicated_exchange.posttrade.history.recorder import closing_messages
from replicated_exchange.posttrade.history.rows import STATES, TRADE_TYPES, Day, Series
from replicated_exchange.posttrade.tables import (
    Column,
    Kind,
    MissingExtra,
    write_csv,
    write_parquet,
)
from replicated_exchange.protocols.binaryfile import frame

FORMAT_VERSION: Final = 1
_FIRST: Final = (Column("symbol"), Column("time", Kind.TIME))
COLUMNS: Final = {
    "trades": (
        *_FIRST,
        Column("price", Kind.MONEY),
        Column("quantity", Kind.COUNT),
        Column("type"),
        Column("match_number", Kind.NUMBER),
        Column("message", Kind.NUMBER),
    ),
    "quotes": (
        *_FIRST,
        Column("bid", Kind.MONEY),
        Column("bid_size", Kind.COUNT),
        Column("ask", Kind.MONEY),
        Column("ask_size", Kind.COUNT),
        Column("state"),
        Column("message", Kind.NUMBER),
    ),
    "candles": (
        *_FIRST,
        Column("interval"),
        *(Column(name, Kind.MONEY) for name in ("open", "high", "low", "close")),
        Column("volume", Kind.COUNT),
        Column("trades", Kind.COUNT),
        Column("vwap", Kind.MONEY),
    ),
}
_Rows = Iterator[tuple[Any, ...]]


def export(folder: Path, date: str, names: Collection[str], *, is_complete: bool) -> None:
    """Make files of a day, if the database has it. Raises Unavailable, MissingExtra and OSError."""
    for file_type in FILE_TYPES:
        if (name := file_type.name(date)) in names:
            with reading(folder) as database:  # a long read keeps the writer's log from shrinking
                if day := next((each for each in database.days() if each.date == date), None):
                    write = partial(_write, database, day, file_type, is_complete)
                    Files(folder).add(date, name, day.revision, is_complete, write)


def _write(
    database: Database, day: Day, file_type: FileType, is_complete: bool, file: BinaryIO
) -> None:
    content = file_type.content
    if content == "itch":
        # Without a name and a time in its header, the same day has the same checksum.
        with gzip.GzipFile("", "wb", 6, file, mtime=0) as compressed:
            compressed.writelines(database.messages(day))
            compressed.write(frame(closing_messages(day) if is_complete else []))
        return
    rows = {"trades": _trades, "quotes": _quotes, "candles": _candles}[content](database, day)
    if file_type.format == "csv":
        write_csv(file, COLUMNS[content], rows)
    else:
        facts = {"date": day.date, "format_version": str(FORMAT_VERSION)}
        write_parquet(file, COLUMNS[content], rows, facts)


def _by_symbol(database: Database, series: Series, day: Day) -> Iterator[tuple[str, _Rows]]:
    for symbol in database.symbols(series):
        yield symbol, database.rows(series, symbol, day.first_ns, day.last_ns)


def _trades(database: Database, day: Day) -> _Rows:
    for symbol, rows in _by_symbol(database, Series.TRADES, day):
        for time_ns, message, price, quantity, match_number, code in rows:
            yield symbol, time_ns, price, quantity, TRADE_TYPES[code], match_number, message


def _quotes(database: Database, day: Day) -> _Rows:
    for symbol, rows in _by_symbol(database, Series.QUOTES, day):
        for at_ns, message, bid, bids, ask, asks, state in rows:
            yield symbol, at_ns, bid or None, bids, ask or None, asks, STATES[state], message


def _candles(database: Database, day: Day) -> _Rows:
    date_ns = int(datetime.fromisoformat(day.date).replace(tzinfo=UTC).timestamp()) * 10**9
    for symbol, rows in _by_symbol(database, Series.TRADES, day):
        for interval, candle in candles_of(rows, date_ns):
            vwap = round(candle.value / candle.volume)
            yield symbol, candle.start_ns, interval, *candle[1:-1], vwap


def main(folder: str, date: str, state: str, *names: str) -> str | None:
    """Returns a sentence if it fails."""
    try:
        export(Path(folder), date, names, is_complete=state == "complete")
    except (Unavailable, MissingExtra, OSError) as error:
        return str(error)
    return None


if __name__ == "__main__":
    priority.give_way()
    sys.exit(main(*sys.argv[1:]))
