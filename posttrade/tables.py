"""Writes rows as aligned text, CSV, JSON or Parquet. Memory is bounded, whatever their number."""

from __future__ import annotations

import csv
import io
import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import UTC, date, tzinfo
from enum import Enum, auto
from functools import lru_cache
from itertools import islice
from typing import Any, BinaryIO, Final, NamedTuple, TypeAlias

from replicated_exchange.cluster.machine.extras import missing_extra
from replicated_exchange.cluster.server.plain_text import no_formula, plain
from replicated_exchange.oms.local_time import time_text
from replicated_exchange.oms.price import decimal_text
from replicated_exchange.posttrade.headings import heading

Rows: TypeAlias = Iterable[Sequence[Any]]
"""A row has one value for each column. None stands for an absent value."""

ROW_GROUP: Final = 65_536
"""The rows of Parquet that are in memory at a time."""
_CHUNK: Final = 4_096


class Kind(Enum):
    """The meaning of a column's values."""

    TEXT = auto()
    NUMBER = auto()  # an integer that names something, such as an order
    COUNT = auto()  # an integer that counts something; aligned text groups its digits
    MONEY = auto()  # an integer in 1/10,000
    MILLIONTHS = auto()  # an integer in 1/1,000,000: an average or a ratio
    TIME = auto()  # nanoseconds since 1970
    DAY = auto()  # a datetime.date
    FLAG = auto()


class Column(NamedTuple):
    name: str
    kind: Kind = Kind.TEXT


class MissingExtra(Exception):
    """A library is not installed. The text has the command that installs it."""


_DECIMALS: Final = {Kind.MONEY: 4, Kind.MILLIONTHS: 6}
_RIGHT_ALIGNED: Final = (Kind.NUMBER, Kind.COUNT, Kind.MONEY, Kind.MILLIONTHS)


def write_text(file: BinaryIO, columns: Sequence[Column], rows: Rows, zone: tzinfo = UTC) -> int:
    """Write aligned columns for people, and return the number of rows. The first rows decide the
    widths; a later, longer value widens its column from there on and is never cut."""
    spell = _spellings(zone) | {
        Kind.TEXT: plain,
        Kind.COUNT: "{:,}".format,
        Kind.MONEY: lambda value: decimal_text(value, 4, grouping=","),
        Kind.TIME: lambda time_ns: time_text(time_ns, zone)[:23].replace("T", " "),
    }
    heads = [heading(column.name) for column in columns]
    widths, count = [len(head) for head in heads], 0
    pads = [str.rjust if column.kind in _RIGHT_ALIGNED else str.ljust for column in columns]

    def write(line: Sequence[str]) -> None:
        cells = (pad(cell, width) for pad, cell, width in zip(pads, line, widths, strict=True))
        file.write(f"{'  '.join(cells).rstrip()}\n".encode())

    for chunk in _chunks(rows, _CHUNK):
        lines = _spelled(columns, chunk, spell)
        by_column = zip(widths, zip(*lines, strict=True), strict=True)
        widths = [max(width, *map(len, cells)) for width, cells in by_column]
        if not count:
            write(heads)
            file.write(f"{'─' * (sum(widths) + 2 * len(widths) - 1)}\n".encode())
        for line in lines:
            write(line)
        count += len(chunk)
    return count


def write_csv(file: BinaryIO, columns: Sequence[Column], rows: Rows, zone: tzinfo = UTC) -> int:
    """Write RFC 4180 in UTF-8 with a header, and return the number of rows. Times are RFC 3339 with
    nanoseconds. A text that a spreadsheet would run as a formula gets an apostrophe in front."""
    spell = _spellings(zone) | {Kind.TEXT: lru_cache(maxsize=_CHUNK)(no_formula)}

    def write(lines: Rows) -> None:
        text = io.StringIO()
        csv.writer(text, lineterminator="\n").writerows(lines)
        file.write(text.getvalue().encode())

    write([[column.name for column in columns]])
    count = 0
    for chunk in _chunks(rows, _CHUNK):
        write(_spelled(columns, chunk, spell))
        count += len(chunk)
    return count


def write_json(
    file: BinaryIO,
    columns: Sequence[Column],
    rows: Rows,
    key: str = "rows",
    facts: Callable[[], Mapping[str, object]] = dict,
) -> int:
    """Write one object with the rows under `key`, and return their number. `facts` gives its other
    members, and is called after the last row.

    As in all output of --json, money is an integer in 1/10,000, and the column `time` becomes the
    integer `time_ns`. Averages and ratios are decimal text.
    """
    names = [f"{name}_ns" if kind is Kind.TIME else name for name, kind in columns]
    spell = _spellings(UTC) | {Kind.FLAG: bool}
    spelled = [(n, spell[k]) for n, k in columns if k in (Kind.MILLIONTHS, Kind.DAY, Kind.FLAG)]
    file.write(f"{{{json.dumps(key)}: [".encode())
    count = 0
    for chunk in _chunks(rows, _CHUNK):
        objects = [dict(zip(names, row, strict=True)) for row in chunk]
        for name, convert in spelled:
            for each in objects:
                each[name] = None if each[name] is None else convert(each[name])
        file.write(((", " if count else "") + json.dumps(objects)[1:-1]).encode())
        count += len(chunk)
    others = json.dumps(dict(facts()))[1:-1]
    file.write(f"]{others and ', '}{others}}}\n".encode())
    return count


def write_parquet(
    file: BinaryIO, columns: Sequence[Column], rows: Rows, facts: Mapping[str, str] | None = None
) -> int:
    """Write Parquet with zstd and page checksums, and return the number of rows. Money is an exact
    decimal, and times are nanoseconds in UTC. `facts` become the file's metadata. The file need not
    be seekable. Raises MissingExtra."""
    arrow = require_parquet()
    types = {
        Kind.TEXT: arrow.string(),
        Kind.NUMBER: arrow.int64(),
        Kind.COUNT: arrow.int64(),
        Kind.TIME: arrow.timestamp("ns", "UTC"),
        Kind.DAY: arrow.date32(),
        Kind.FLAG: arrow.bool_(),
    } | {kind: arrow.decimal128(38, decimals) for kind, decimals in _DECIMALS.items()}

    def array(kind: Kind, values: Sequence[Any]) -> Any:
        if kind in _DECIMALS:  # the integers are the unscaled values
            return arrow.array(values, arrow.decimal128(38, 0)).view(types[kind])
        if kind is Kind.FLAG:
            values = [None if value is None else bool(value) for value in values]
        return arrow.array(values, types[kind])

    schema = arrow.schema([(name, types[kind]) for name, kind in columns], facts)
    options = {"compression": "zstd", "write_page_checksum": True}
    count = 0
    with arrow.parquet.ParquetWriter(file, schema, **options) as writer:
        for chunk in _chunks(rows, ROW_GROUP):
            by_column = zip(columns, zip(*chunk, strict=True), strict=True)
            arrays = [array(column.kind, values) for column, values in by_column]
            writer.write_batch(arrow.record_batch(arrays, schema=schema))
            count += len(chunk)
    return count


def require_parquet() -> Any:
    """Return the module pyarrow. Raises MissingExtra."""
    try:
        import pyarrow.parquet  # noqa: PLC0415
    except ImportError:
        raise MissingExtra(missing_extra("Parquet", "parquet")) from None
    return pyarrow


def _spellings(zone: tzinfo) -> dict[Kind, Callable[[Any], Any]]:
    return {
        Kind.NUMBER: str,
        Kind.COUNT: str,
        Kind.MONEY: lru_cache(maxsize=_CHUNK)(lambda value: decimal_text(value, 4)),
        Kind.MILLIONTHS: lambda value: decimal_text(value, 6),
        Kind.TIME: lambda time_ns: time_text(time_ns, zone),
        Kind.DAY: date.isoformat,
        Kind.FLAG: lambda value: "yes" if value else "no",
    }


def _spelled(
    columns: Sequence[Column], rows: Rows, spell: Mapping[Kind, Callable[[Any], str]]
) -> list[list[str]]:
    ways = [spell[column.kind] for column in columns]
    return [
        ["" if value is None else way(value) for way, value in zip(ways, row, strict=True)]
        for row in rows
    ]


def _chunks(rows: Rows, size: int) -> Iterator[list[Sequence[Any]]]:
    remaining = iter(rows)
    while chunk := list(islice(remaining, size)):
        yield chunk
