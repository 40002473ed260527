"""Lists of instruments and accounts out of a CSV file, as spreadsheets save it.

The columns are the keys of the list in exchange.toml, in any order; an empty cell is the key's
default. Spreadsheets write semicolons or tabs where the comma is the decimal mark, decimal places
that nobody typed, and titles above the header: all of it is read. A number that may be two numbers
is refused.
"""

from __future__ import annotations

import contextlib
import csv
import io
import re
from collections.abc import Iterator
from decimal import Decimal
from enum import Enum
from pathlib import Path
from typing import Any, Final

from exchange.config.keys import FLAG, PRICE, ConfigError, Key, Kind, keys_of, matching
from exchange.config.text_file import read_text_file

_DELIMITERS: Final = (",", ";", "\t", "|")
_HEADER_WITHIN: Final = 20
"""Lines of a title, at most."""
_LONGEST_NUMBER: Final = 32
_MINUS: Final = "-\u2212"
_GROUP_BLANKS: Final = re.compile("(?<=[0-9])[ \u00a0\u2009\u202f'\u2019](?=[0-9]{3}(?![0-9]))")
_EXPONENT: Final = re.compile("[0-9]([.,][0-9]{1,15})?E[+-]?[0-9]{1,2}", re.IGNORECASE)
_GROUPED: Final = re.compile("[0-9]{1,3}([.,][0-9]{3})+")
_FENCE: Final = "```"
"""Around a table that was copied from a chat or a wiki."""
_TOTALS: Final = ("total", "totals", "grand total", "sum", "summe", "gesamt")
_FLAGS: Final = {
    **dict.fromkeys(("1", "true", "yes", "y", "x"), True),
    **dict.fromkeys(("0", "false", "no", "n"), False),
}

AVERAGE_PRICE: Final = Kind(
    matching(r"[0-9]{1,9}(\.[0-9]{1,20})?", Decimal), "a price of 0 or more", "187.253125", str
)
"""A price that no order has, so that it may be 0 and have any decimals."""


def read_csv_members(path: Path, section: type[Any], identity: str) -> list[tuple[str, Any]]:
    """(place, table) of each line, as exchange.toml would have it: `section` declares its keys,
    `identity` is the one that every line has. Raises ConfigError."""
    known = keys_of(section)
    example = f'a first line "{",".join(list(known)[:3])}", then one for each'
    text = read_text_file(path, example)
    delimiter = _delimiter_of(text, known, identity)
    if delimiter is None:
        problem = f"has no column {identity!r}; its columns may be {', '.join(known)}"
        raise ConfigError(str(path), problem, example)
    try:
        rows = _rows(text, delimiter)
        # Lines above the header are titles.
        named = ((line, [_column(cell) for cell in cells]) for line, cells in rows)
        line, header = next((row for row in named if identity in row[1]), (0, []))
        if fault := _header_problem(header, known):
            raise ConfigError(f"{path.name}, line {line}", fault, example)
        members = []
        for line, cells in rows:
            place = f"{path.name}, line {line}"
            if not any(cells) or cells[0].startswith(_FENCE):
                continue
            if fault := _row_problem(header, cells):
                raise ConfigError(place, fault, example)
            table = {
                name: _value(f"{place}.{name}", known[name], cell, delimiter)
                for name, cell in zip(header, cells, strict=False)
                if cell
            }
            members.append((place, table))
    except csv.Error as error:
        raise ConfigError(str(path), f"is no CSV file ({error})", example) from error
    if not members:
        raise ConfigError(str(path), "has a header but no rows", example)
    _check_for_total(members, identity)
    return members


def _check_for_total(members: list[tuple[str, Any]], identity: str) -> None:
    """Refuse a last line of sums, which would become an account with everybody's cash. A name in
    capitals may be a real one, and counts as a sum only if one of its numbers is."""
    *others, (place, last) = members
    name = last.get(identity, "")
    if not others or name.casefold().rstrip(":") not in _TOTALS:
        return
    has_a_sum = any(
        type(value) is int
        and value == sum(n for _, row in others if type(n := row.get(key)) is int)
        for key, value in last.items()
    )
    if has_a_sum or not name.isupper():
        problem = f"{name!r} looks like a line of sums: remove it, or move it up if it is a name"
        raise ConfigError(place, problem, f"a last line with an ordinary {identity}")


def _rows(text: str, delimiter: str) -> Iterator[tuple[int, list[str]]]:
    """(number of the line, cells without blanks around them)."""
    reader = csv.reader(io.StringIO(text, newline=""), delimiter=delimiter, strict=True)
    for cells in reader:
        yield reader.line_num, [cell.strip().replace("\u00a0", " ") for cell in cells]


def _column(cell: str) -> str:
    return re.sub("[ -]+", "_", cell.casefold())


def _delimiter_of(text: str, known: dict[str, Key], identity: str) -> str | None:
    """The one with which a header has the most known columns."""
    start = "\n".join(text.splitlines()[:_HEADER_WITHIN])
    best, most = None, 0
    for delimiter in _DELIMITERS:
        # A quote may only make sense with another delimiter, or not at all: later lines tell.
        with contextlib.suppress(csv.Error):
            for _, cells in _rows(start, delimiter):
                names = {_column(cell) for cell in cells}
                found = len(known.keys() & names) if identity in names else 0
                if found > most:
                    best, most = delimiter, found
    return best


def _header_problem(header: list[str], known: dict[str, Key]) -> str | None:
    for place, name in enumerate(header):
        if name and name not in known:
            return f"there is no column {name!r}: remove it, or call it one of {', '.join(known)}"
        if name and name in header[:place]:
            return f"the column {name!r} is there twice"
    return None


def _row_problem(header: list[str], cells: list[str]) -> str | None:
    if any(cells[len(header) :]):
        return f"has {len(cells)} values, and the header {len(header)} columns"
    for name, cell in zip(header, cells, strict=False):
        if cell and not name:
            return f"{cell!r} is in a column without a name: name it, or remove it"
    return None


def _value(place: str, key: Key, cell: str, delimiter: str) -> Any:
    """A cell as the value that exchange.toml would have; what is wrong with it is for the key's
    kind to say."""
    if key.kind is FLAG:
        return _FLAGS.get(cell.casefold(), cell)
    if isinstance(key.default, Enum):
        return cell.casefold()
    if len(cell) > _LONGEST_NUMBER:
        return cell
    if key.kind is PRICE or key.kind is AVERAGE_PRICE:
        return _plain_number(place, cell, delimiter)
    if type(key.default) is not int:
        return cell
    if cell[0] + cell[-1] == "()":  # below zero, as accountants write it
        cell = f"-{cell[1:-1]}"
    elif cell[-1] in _MINUS:
        cell = f"-{cell[:-1]}"
    if cell[0] in _MINUS:
        positive = _value(place, key, cell[1:].lstrip(), delimiter) if cell[1:].strip() else cell
        return -positive if type(positive) is int and positive > 0 else cell
    whole, _, decimals = _plain_number(place, cell, delimiter).partition(".")
    is_whole = whole.isascii() and whole.isdigit() and not decimals.strip("0")
    return int(whole) if is_whole else cell


def _plain_number(place: str, cell: str, delimiter: str) -> str:
    """`1 234,50`, `1.234,50` and `1,234.50` as `1234.50`. Raises ConfigError when it could be
    either a decimal mark or the mark between thousands."""
    if _EXPONENT.fullmatch(cell):
        return f"{Decimal(cell.replace(',', '.')):f}"
    cell = _GROUP_BLANKS.sub("", cell)
    marks = [character for character in cell if character in ".,"]
    if not marks:
        return cell
    decimal = marks[-1]
    whole, _, decimals = cell.rpartition(decimal)
    if len(marks) == 1:
        # Where the comma divides cells, a point can only be the decimal mark.
        is_clear = decimal == "." and delimiter == ","
        if not is_clear and _GROUPED.fullmatch(cell) and not cell.startswith("0"):
            problem = f"{cell!r} may be {whole}{decimals} or {whole}.{decimals}"
            raise ConfigError(place, problem, f"{whole}{decimals} or {whole}.{decimals}0")
        return f"{whole}.{decimals}"
    if decimal in marks[:-1]:
        is_grouped = len(set(marks)) == 1 and _GROUPED.fullmatch(cell)
        return cell.replace(decimal, "") if is_grouped else cell
    is_grouped = len(set(marks[:-1])) == 1 and _GROUPED.fullmatch(whole)
    return f"{whole.replace(marks[0], '')}.{decimals}" if is_grouped else cell
