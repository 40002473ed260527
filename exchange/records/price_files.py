"""Files of daily closing prices, as data vendors offer them. See docs/rules/value-at-risk.md."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from itertools import pairwise
from pathlib import Path
from typing import Annotated, Final, TypeAlias

from replicated_exchange.exchange.config.csv_dates import readings_of
from replicated_exchange.exchange.config.csv_file import AVERAGE_PRICE, Warn, read_csv_members
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import read_table
from replicated_exchange.exchange.config.keys import LABEL
from replicated_exchange.oms.settlement_dates import as_number, date_text

Prices: TypeAlias = dict[int, float]
"""The closes of one instrument by date, as YYYYMMDD."""

_EXAMPLE: Final = 'a first line "Date,Close", then lines such as 2030-01-31,187.25'
_NO_PRICE: Final = frozenset({"", "null", "n/a", "na", "nan", "-", ".", "#n/a"})
_SUSPECT_RATIO: Final = 1.45
"""A split of 3 for 2 changes a price by more."""


@dataclass(frozen=True, slots=True)
class _Line:
    date: Annotated[str, LABEL] = ""
    close: Annotated[Decimal, AVERAGE_PRICE] = Decimal(0)
    adj_close: Annotated[Decimal, AVERAGE_PRICE] = Decimal(0)
    symbol: Annotated[str, LABEL] = ""


def read_prices(sources: Sequence[str], columns: Sequence[str], warn: Warn) -> dict[str, Prices]:
    """The closes by symbol. Each source is FILE, FOLDER or SYMBOL=FILE. Raises ConfigError."""
    found: dict[str, Prices] = {}
    for symbol, path in (each for source in sources for each in _files(source)):
        for place, name, day, price in _lines(path, symbol, columns, warn):
            if (first := found.setdefault(name, {}).setdefault(day, price)) != price:
                problem = f"{name} has two prices on {date_text(day)}, {first:g} and {price:g}"
                raise ConfigError(place, problem, "one line for each instrument and date")
    for name, prices in found.items():
        for (_, before), (day, price) in pairwise(sorted(prices.items())):
            if max(price / before, before / price) > _SUSPECT_RATIO:
                warn(
                    f"{name} moves from {before:g} to {price:g} on {date_text(day)}: if that is a "
                    "split, download adjusted prices"
                )
                break
    return found


def _files(source: str) -> list[tuple[str, Path]]:
    """(the symbol that the user has named or "", file)."""
    symbol, _, rest = source.partition("=")
    symbol, path = (
        (symbol, Path(rest)) if rest and not Path(source).exists() else ("", Path(source))
    )
    if symbol or not source or not path.is_dir():
        return [(symbol, path)]
    files = sorted(each for each in path.iterdir() if each.suffix.casefold() == ".csv")
    if not files:
        raise ConfigError(source, "has no CSV file", "a folder with AAPL.csv and MSFT.csv")
    return [("", each) for each in files]


def _lines(
    path: Path, symbol: str, columns: Sequence[str], warn: Warn
) -> Iterator[tuple[str, str, int, float]]:
    """(place, symbol, date, price) of each line that has a price."""

    def warn_unless_usual(sentence: str) -> None:
        if not re.search(r": (read '|skipped the column)", sentence):  # every download has those
            warn(sentence)

    members = read_csv_members(path, _Line, "date", columns, warn_unless_usual, example=_EXAMPLE)
    key = "adj_close" if any("adj_close" in table for _, table in members) else "close"
    priced = [
        (
            place,
            read_table(
                place,
                _Line,
                {name: table[name] for name in ("date", "symbol", key) if name in table},
            ),
        )
        for place, table in members
        if str(table.get(key, "")).casefold() not in _NO_PRICE
    ]
    if not priced:
        problem = "has no closing price: name its column with --column close=HEADING"
        raise ConfigError(str(path), problem, _EXAMPLE)
    if symbol and len({line.symbol for _, line in priced}) > 1:
        raise ConfigError(str(path), f"has several symbols: leave out {symbol}=", "--prices FILE")
    of_file = re.split(r"[_ (]", path.stem)[0]
    for (place, line), day in zip(priced, _dates(priced), strict=True):
        if not (price := float(getattr(line, key))):
            raise ConfigError(f"{place}.{key}", "is 0: correct or remove the line", "187.25")
        yield place, (symbol or line.symbol or of_file).upper(), as_number(day), price


def _dates(lines: list[tuple[str, _Line]]) -> list[date]:
    """A date such as 03/04/2030 has the order of day and month that the file's other dates show."""
    readings = [sorted(readings_of(line.date)) for _, line in lines]
    starts_with_day, chosen = set(), []

    def is_day_first(cell: str, day: date) -> bool:
        first = re.search(r"\d+", cell)
        return first is not None and int(first[0]) == day.day

    for (place, line), dates in zip(lines, readings, strict=True):
        if not dates:
            raise ConfigError(f"{place}.date", f"{line.date!r} is not a date", "2030-01-31")
        if len(dates) == 1 and dates[0].day != dates[0].month:
            starts_with_day.add(is_day_first(line.date, dates[0]))
    for (place, line), dates in zip(lines, readings, strict=True):
        fitting = [
            each
            for each in dates
            if len(dates) == 1 or {is_day_first(line.date, each)} == starts_with_day
        ]
        if len(fitting) != 1:
            problem = f"{line.date!r} may be {dates[0]} or {dates[1]}: write YYYY-MM-DD"
            raise ConfigError(f"{place}.date", problem, str(dates[0]))
        chosen += fitting
    return chosen
