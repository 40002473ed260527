"""The members of an index, as operators write them on the command line and in CSV files."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from decimal import ROUND_HALF_UP, Decimal
from pathlib import Path
from typing import Annotated, Any, Final, NamedTuple

import click

from replicated_exchange.exchange.config.csv_file import Member, read_csv_members
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import read_table
from replicated_exchange.exchange.config.keys import LABEL, SYMBOL, Kind
from replicated_exchange.exchange.terminal.output import warn
from replicated_exchange.oms.price import BASIS_POINTS
from replicated_exchange.oms.state.indices import HIGHEST_SHARES

_EXAMPLE: Final = 'a first line "symbol,shares,free_float", then lines such as "AAPL,5000000,85%"'
_WORD: Final = re.compile(
    r"(?P<symbol>[^=]+)"
    r"(=(?P<shares>[1-9][0-9]{0,14}|[1-9][0-9]{0,2}(,[0-9]{3}){1,4})?"
    r"(@(?P<percent>[0-9]{1,3}(\.[0-9]{1,2})?)%)?(?<!=))?"
)
_FREE_FLOAT: Final = re.compile(r"([0-9]{1,3}(?:[.,][0-9]{1,20})?|[.,][0-9]{1,20}) ?(%?)")


class Row(NamedTuple):
    """A member of AddIndex or ChangeIndex; 0 is a value that is not given."""

    symbol: str
    shares: int = 0
    free_float_bps: int = 0


def _read_shares(value: Any) -> int:
    if type(value) is not int or not 0 < value <= HIGHEST_SHARES:
        raise ValueError(value)
    return value


_SHARES: Final = Kind(_read_shares, f"a whole number from 1 to {HIGHEST_SHARES:,}", "5000000")


@dataclass(frozen=True, slots=True)
class _Symbol:
    symbol: Annotated[str, SYMBOL] = ""


@dataclass(frozen=True, slots=True)
class _Line:
    symbol: Annotated[str, SYMBOL] = ""
    shares: Annotated[int, _SHARES] = 0
    free_float: Annotated[str, LABEL] = ""


def row_of_word(word: str) -> Row:
    """Parse SYMBOL, SYMBOL=SHARES, SYMBOL=SHARES@PERCENT% or SYMBOL=@PERCENT%.

    >>> row_of_word("AAPL=5,000@85.5%")
    Row(symbol='AAPL', shares=5000, free_float_bps=8550)
    """
    found = _WORD.fullmatch(word)
    if not found or not 0 < Decimal(found["percent"] or 1) <= 100:
        raise click.BadParameter(
            f"{word[:40]!r} is not a member such as AAPL, AAPL=5000000 (shares) or "
            "AAPL=5000000@85% (shares, and a free float from 0.01% to 100%)"
        )
    shares = int((found["shares"] or "0").replace(",", ""))
    return Row(found["symbol"], shares, int(Decimal(found["percent"] or 0) * 100))


def rows_of_file(path: Path, columns: Sequence[str], *, by_value: bool) -> Mapping[str, Row]:
    """The members by their places in the file. An index by price reads only the symbols. Raises
    ConfigError."""
    section = _Line if by_value else _Symbol
    lines = read_csv_members(path, section, "symbol", columns, warn, example=_EXAMPLE)
    floats, rows, seen = _free_floats(lines), dict[str, Row](), set[str]()
    for number, (place, table) in enumerate(lines):
        line = read_table(place, _Line, table)
        if not line.symbol or line.symbol in seen:
            problem = f"{line.symbol} appears twice" if line.symbol else "has no symbol"
            raise ConfigError(place, problem, "one line for each member")
        seen.add(line.symbol)
        # A bare list may have all its symbols on one line.
        key = f"{place}, member {number + 1}" if place in rows else place
        rows[key] = Row(line.symbol, line.shares, floats.get(place, 0))
    return rows


def _free_floats(lines: Sequence[Member]) -> dict[str, int]:
    """In bps, by place. Vendors write 85%, 85 or 0.85. Numbers without a sign are percentages if
    one of them is above 1, and otherwise factors."""
    numbers: dict[str, tuple[Decimal, bool]] = {}
    for place, table in lines:
        if cell := table.get("free_float"):
            if not (found := _FREE_FLOAT.fullmatch(cell)):
                problem = f"the free float {cell[:40]!r} is neither a percentage nor a factor"
                raise ConfigError(place, problem, "85% or 0.85")
            numbers[place] = Decimal(found[1].replace(",", ".")), bool(found[2])
    are_percent = any(number > 1 for number, has_sign in numbers.values() if not has_sign)
    floats = {}
    for place, (number, has_sign) in numbers.items():
        if are_percent and not has_sign and 0 < number <= 1:
            problem = f"the free float {number} may be a factor, but other lines have percentages"
            raise ConfigError(place, problem, f"{number}% or {(100 * number).normalize():f}%")
        bps = number * (100 if has_sign or are_percent else BASIS_POINTS)
        floats[place] = int(bps.to_integral_value(ROUND_HALF_UP))
        if not 0 < floats[place] <= BASIS_POINTS:
            problem = f"the free float {number} is not from 0.01% to 100%"
            raise ConfigError(place, problem, "85% or 0.85")
    return floats
