"""Lists out of a CSV file, as spreadsheets and data vendors write it. See
docs/reference/csv-files.md.

The columns are the keys of a section, in any order; an empty cell is the key's default. This module
finds the delimiter, the header and the rows. csv_columns.py reads the headings, and csv_numbers.py
the numbers. Whatever is left out or open to doubt gets a warning.
"""

from __future__ import annotations

import contextlib
import csv
import io
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from decimal import Decimal
from enum import Enum
from itertools import islice
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeAlias

from replicated_exchange.exchange.config.csv_columns import (
    HeaderError,
    candidates,
    chosen_columns,
    places_of_keys,
    spelled,
)
from replicated_exchange.exchange.config.csv_numbers import Notation, Number, Unit, number_in
from replicated_exchange.exchange.config.errors import ConfigError, several
from replicated_exchange.exchange.config.keys import (
    AMOUNT,
    FLAG,
    PRICE,
    Key,
    Kind,
    keys_of,
    matching,
)
from replicated_exchange.exchange.config.text_file import read_text_file

Member: TypeAlias = tuple[str, Any]
"""The place of a line, and its table as exchange.toml would have it."""
Warn: TypeAlias = Callable[[str], None]

COLUMN_OPTION: Final = '--column "{}"'

DELIMITERS: Final = (",", ";", "\t", "|")
_HEADER_WITHIN: Final = 20
"""Lines of a title, at most."""
COLUMNS_MAX: Final = 1_000
_COLUMNS_NAMED: Final = 20
_FENCE: Final = "```"
"""Around a table that was copied from a chat or a wiki."""
_RULE: Final = re.compile(":?-{3,}:?")
"""A cell of the line below the header of such a table."""
SENTENCE: Final = re.compile(r"#|.*: |\S+ \S+ \S")
_AS_TEXT: Final = re.compile(r'="([^"]*)"')
"""The formula with which an export keeps a spreadsheet from dropping leading zeros."""
_TEST_ISSUE: Final = "test_issue"
_THOUSANDS: Final = re.compile(r"[^0-9]{0,4}[0-9]{1,3},[0-9]{3}(\.[0-9]+)?")
_TOTALS: Final = ("total", "totals", "grand total", "sum", "summe", "gesamt")
_FLAGS: Final = {
    **dict.fromkeys(("1", "true", "yes", "y", "x"), True),
    **dict.fromkeys(("0", "false", "no", "n"), False),
}

AVERAGE_PRICE: Final = Kind(
    matching(r"[0-9]{1,9}(\.[0-9]{1,20})?", Decimal), "a price of 0 or more", "187.253125", str
)
"""A price that no order has, so that it may be 0 and have any decimals."""


class Row(NamedTuple):
    """The cells of a line, without the blanks around them."""

    line: int
    cells: list[str]

    def cell(self, place: int) -> str:
        return self.cells[place] if place < len(self.cells) else ""


def read_csv_members(
    path: Path,
    section: type[Any],
    identity: str,
    columns: Sequence[str] = (),
    warn: Warn = lambda sentence: None,
    option: str = COLUMN_OPTION,
    example: str = "",
) -> list[Member]:
    """The members of a file. `section` declares their keys, and `identity` is the one that every
    line has. `columns` are the user's choices, each KEY=HEADING, and `option` is the format in
    which the user makes one. `example` describes a right file. Raises ConfigError."""
    known = keys_of(section)
    example = example or f'a first line "{",".join(list(known)[:3])}", then one for each entry'
    text = read_text_file(path, example)
    where = str(path)
    try:
        chosen = chosen_columns(columns, known)
        found = _header_of(text, known, identity, chosen)
        if found is None:
            delimiter, header = ",", Row(0, [identity])
            rows = [] if chosen else _bare_list(text, known, identity)
            if not rows:
                raise HeaderError(
                    f"has no column {identity!r}; its columns may be {', '.join(known)}. Add a "
                    f"header, or name the column with {option.format(f'{identity}=HEADING')}"
                )
            warn(f"{path.name} has no header, so {rows[0].cells[0]!r} is its first {identity}")
        else:
            delimiter, header = found
            rows = [
                row for row in rows_in(text, delimiter) if row.line > header.line and has_data(row)
            ]
            if len(header.cells) == 1 and header.line > 1:  # it may be a name in a bare list
                warn(
                    f"{path.name}: line {header.line} is the header, and the lines above it are "
                    "skipped"
                )
        where = f"{path.name}, line {header.line}"
        places = places_of_keys(header.cells, [row.cells for row in rows], known, chosen, option)
    except csv.Error as error:
        raise ConfigError(str(path), f"is not a CSV file ({error})", example) from error
    except HeaderError as error:
        raise ConfigError(where, str(error), example) from error
    rows, left_out = _without_footer(rows, known[identity], places[identity])
    rows, tests = _without_test_issues(header, rows, chosen, places[identity])
    skipped = {place for place in range(len(header.cells)) if place not in places.values()}
    for row in rows:
        if fault := row_problem(header.cells, row.cells, skipped, delimiter):
            raise ConfigError(f"{path.name}, line {row.line}", fault, example)
    if not rows:
        raise ConfigError(str(path), "has a header but no rows", example)
    members = _members(path.name, rows, places, known, delimiter, warn)
    _check_for_total(members, identity)
    if again := [row.line for row in rows if row.cells == header.cells]:
        warn(f"{path.name}: line {again[0]} equals the header and counts as a row; remove a copy")
    for sentence in (*column_notes(header.cells, places, rows), *tests, *left_out):
        warn(f"{path.name}: {sentence}")
    return members


# --- header and rows ------------------------------------------------------------------------------


def rows_in(text: str, delimiter: str) -> Iterator[Row]:
    reader = csv.reader(io.StringIO(text, newline=""), delimiter=delimiter, strict=True)
    for cells in reader:
        yield Row(reader.line_num, [_plain(cell) for cell in cells])


def _plain(cell: str) -> str:
    cell = cell.strip().replace("\u00a0", " ")
    return found[1].strip() if (found := _AS_TEXT.fullmatch(cell)) else cell


def _header_of(
    text: str, known: Mapping[str, Key], identity: str, chosen: Mapping[str, str]
) -> tuple[str, Row] | None:
    """The delimiter with which a line has the most known columns, and the first such line. Lines
    above it are titles, which may have a usual heading by chance: the key itself goes first."""
    best, most = None, (False, 0)
    for delimiter in DELIMITERS:
        # A quote may only make sense with another delimiter, or not at all: later lines tell.
        with contextlib.suppress(csv.Error):
            for row in islice(rows_in(text, delimiter), _HEADER_WITHIN):
                found = candidates(row.cells[:COLUMNS_MAX], known, chosen)
                if identity not in found:
                    continue
                score = spelled(row.cells[found[identity][0]]) == identity, len(found)
                if score > most:
                    best, most = (delimiter, row), score
                if score[0]:
                    break
    if best is not None and len(best[1].cells) > COLUMNS_MAX:
        raise HeaderError(f"has more than {COLUMNS_MAX:,} columns: remove those that are not read")
    return best


def has_data(row: Row) -> bool:
    filled = [cell for cell in row.cells if cell]
    is_rule = len(filled) > 1 and all(map(_RULE.fullmatch, filled))
    return bool(filled) and not row.cells[0].startswith(_FENCE) and not is_rule


def _bare_list(text: str, known: Mapping[str, Key], identity: str) -> list[Row]:
    """The names of a file without a header: one on each line, or symbols on a single line. Returns
    none for a file that may be anything else."""
    rows = [row for row in rows_in(text, ",") if has_data(row)]
    if len(rows) == 1 and identity == "symbol" and (line := ",".join(rows[0].cells)).isupper():
        rows = [Row(rows[0].line, [name]) for name in re.split(r"[\s,;|]+", line) if name]
    if not rows or any(any(row.cells[1:]) or re.search("[;\t|]", row.cells[0]) for row in rows):
        return []
    first, *others = (row.cells[0] for row in rows[:2])
    # An unknown heading above symbols or accounts differs from them by its small letters.
    is_heading = identity != "team" and not first.isupper() and all(map(str.isupper, others))
    is_heading |= not first.isupper() and spelled(first) in known
    return [] if is_heading or not _is_valid(known[identity], first) else rows


def _is_valid(key: Key, cell: str) -> bool:
    try:
        key.kind.read(cell)
    except ValueError:
        return False
    return True


def _without_footer(rows: list[Row], key: Key, place: int) -> tuple[list[Row], list[str]]:
    """A footer is a sentence in the first cell of the last lines. A misspelled name is none."""
    end = len(rows)
    while end and not any((cells := rows[end - 1].cells)[1:]) and SENTENCE.match(cells[0]):
        if place == 0 and _is_valid(key, cells[0]):
            break
        end -= 1
    if end == len(rows):
        return rows, []
    line, cells = rows[end]
    return rows[:end], [f"skipped the footer from line {line} on: {cells[0][:60]!r}"]


def _without_test_issues(
    header: Row, rows: list[Row], chosen: Mapping[str, str], place: int
) -> tuple[list[Row], list[str]]:
    """Nasdaq's lists mark the symbols that exist only for tests."""
    names = [spelled(cell) for cell in header.cells]
    if _TEST_ISSUE not in names or _TEST_ISSUE in chosen:
        return rows, []
    mark = names.index(_TEST_ISSUE)
    real: list[Row] = []
    tests: list[Row] = []
    for row in rows:
        (tests if _FLAGS.get(row.cell(mark).casefold()) else real).append(row)
    symbols = several([row.cell(place) for row in tests])
    return real, [f"skipped the test issues {symbols}"] if tests else []


def row_problem(header: list[str], cells: list[str], skipped: set[int], delimiter: str) -> str:
    if any(cells[len(header) :]):
        hint = ". A value with a comma needs quotes" if delimiter == "," else ""
        return f"has {len(cells)} values, but the header has {len(header)} columns{hint}"
    for place in sorted(skipped):
        cell = cells[place] if place < len(cells) else ""
        if cell and not header[place] and place:  # the first may number the rows
            return f"{cell!r} is in a column without a name: name it, or remove it"
        is_shifted = cell.startswith("0") or len(cells) > len(header)
        if is_shifted and delimiter == "," and place and place - 1 not in skipped:
            number = f"{cells[place - 1]},{cell}" if cell else ""
            if _THOUSANDS.fullmatch(number):
                return f"the comma divides {number} into two values: put it in quotes"
    return ""


def column_notes(header: list[str], places: Mapping[str, int], rows: list[Row]) -> list[str]:
    """One sentence for the columns that are read under another name, and those that are not."""
    renamed = [
        f"{header[at]!r} as {key}" for key, at in places.items() if spelled(header[at]) != key
    ]
    skipped = [
        repr(heading)
        for place, heading in enumerate(header)
        if place not in places.values() and (heading or any(row.cell(place) for row in rows))
    ]
    parts = [f"read {', '.join(renamed)}"] if renamed else []
    if skipped:
        parts.append(f"skipped the column{'s' * (len(skipped) > 1)} ")
        parts[-1] += several(skipped, most=_COLUMNS_NAMED)
    return ["; ".join(parts)] if parts else []


# --- values ---------------------------------------------------------------------------------------


def _unit_of(name: str, key: Key) -> Unit | None:
    if key.kind is PRICE or key.kind is AVERAGE_PRICE:
        return Unit.PRICE
    if key.kind is AMOUNT:
        return Unit.AMOUNT
    if type(key.default) is not int:
        return None
    return Unit.BPS if name.endswith("_bps") else Unit.WHOLE


def _members(
    file_name: str,
    rows: list[Row],
    places: Mapping[str, int],
    known: Mapping[str, Key],
    delimiter: str,
    warn: Warn,
) -> list[Member]:
    """The key's kind reports what is wrong with a value, so an invalid cell stays as it is."""
    units = {name: _unit_of(name, known[name]) for name in places}
    members: list[Member] = []
    numbers: list[tuple[dict[str, Any], str, Number]] = []
    for row in rows:
        place, table = f"{file_name}, line {row.line}", dict[str, Any]()
        members.append((place, table))
        for name, unit in units.items():
            if not (cell := row.cell(places[name])):
                continue
            table[name] = cell
            if unit is not None:
                numbers.append((table, name, number_in(f"{place}.{name}", cell, unit)))
            elif known[name].kind is FLAG:
                table[name] = _FLAGS.get(cell.casefold(), cell)
            elif isinstance(known[name].default, Enum):
                table[name] = cell.casefold()
    notation = Notation((number for _, _, number in numbers), delimiter)
    for table, name, number in numbers:
        if (text := notation.plain(number)) is not None:
            whole, _, decimals = text.partition(".")
            if number.unit is not Unit.PRICE and not decimals.strip("0"):
                table[name] = int(whole)
            elif number.unit in (Unit.PRICE, Unit.AMOUNT):
                # The decimal mark is settled, so the key need not doubt a third decimal.
                table[name] = text + "0" * (number.unit is Unit.AMOUNT and len(decimals) == 3)
    for sentence in notation.warnings.values():
        warn(sentence if sentence.startswith(file_name) else f"{file_name}: {sentence}")
    return members


def _check_for_total(members: list[Member], identity: str) -> None:
    """Refuse a last line of sums, which would become an account with everybody's cash. A name in
    capitals may be a real one, and counts as a sum only if one of its numbers is."""
    *others, (place, last) = members
    name = last.get(identity) or last.get("account", "")
    if not others or name.casefold().rstrip(":") not in _TOTALS:
        return

    def number(row: dict[str, Any], key: str) -> Decimal | int | None:
        value = row.get(key)
        if key == "cash":
            with contextlib.suppress(ValueError):
                return Decimal(AMOUNT.read(value))
        return value if type(value) is int else None

    has_a_sum = any(
        number(last, key) == sum(number(row, key) or 0 for _, row in others) for key in last
    )
    if has_a_sum or not name.isupper():
        problem = f"{name!r} looks like a line of totals: remove it, or move it up if it is a name"
        raise ConfigError(place, problem, f"a last line with an ordinary {identity}")
