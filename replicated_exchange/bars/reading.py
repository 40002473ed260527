"""Reads bars from files and DataFrames. See docs/use/bar-files.md."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import tzinfo
from itertools import combinations, pairwise, repeat
from os import PathLike, fsdecode
from pathlib import Path
from typing import Any, Final, Protocol, TypeAlias
from zoneinfo import ZoneInfo

from replicated_exchange.bars import prices, units
from replicated_exchange.bars.caveats import Caveat
from replicated_exchange.bars.cells import DAY_FIRST, MONTH_FIRST
from replicated_exchange.bars.layout import PRICES
from replicated_exchange.bars.records import MOST_BARS, Records, records_of
from replicated_exchange.bars.series import DAY_S, BarsError, Exact, Series
from replicated_exchange.bars.splits import Split, adjust, parse_split
from replicated_exchange.bars.symbols import (
    DEFAULT_SYMBOL,
    checked_symbol,
    full_symbol,
    shortened,
    symbol_of_file,
    symbol_of_ticker,
    without_market,
)
from replicated_exchange.bars.tables import FileTable, FrameTable, Table
from replicated_exchange.bars.times import times_of
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.settlement_dates import as_date


class Frame(Protocol):
    """A DataFrame of pandas or polars."""

    @property
    def columns(self) -> Any: ...


_One: TypeAlias = str | PathLike[str] | Frame | Series
BarsSource: TypeAlias = _One | Sequence["BarsSource"] | Mapping[str, "BarsSource"]

_SYMBOLS_SHOWN: Final = 10
_NEAR: Final = 0.75
"""Long bars that are less than this share of their length apart overlap."""


class _BySymbol(dict[str, Series]):
    """A series is also found under the other form of its symbol."""

    def __missing__(self, name: str) -> Series:
        symbol = isinstance(name, str) and (full_symbol(name, self) or without_market(name))
        if not symbol or symbol not in self:
            raise KeyError(name)
        return self[symbol]


def read_bars(
    source: BarsSource,
    symbols: Sequence[str] = (),
    *,
    time_zone: str | tzinfo | None = None,
    dates: str | None = None,
    splits: str | Sequence[str] | None = None,
) -> dict[str, Series]:
    """Return the bars of each instrument, adjusted for splits. Raises BarsError.

    `source` is a path, a DataFrame, a list of them, or a dict of them by symbol. The result is a
    source, too. `symbols` selects instruments, or names the only one if its data has no symbol.
    `time_zone` is that of the market, and of times without an offset. `dates` is "day-first" or
    "month-first". Each of `splits` is like "AAPL:2020-08-31=4:1", or "2000-09-29=none" for a real
    move.
    """
    if dates not in (None, DAY_FIRST, MONTH_FIRST):
        raise BarsError(f"dates is {dates!r}: give {DAY_FIRST!r} or {MONTH_FIRST!r}")
    zone, given = _zone(time_zone), [*map(parse_split, _listed(splits))]
    selected = [*map(checked_symbol, _listed(symbols))]
    found, inferred = _instruments(list(_parts(source, "")), selected, dates)
    for split in given:
        if split.ratio != 1 and not split.symbol and len(found) > 1:
            raise BarsError(f"name the instrument of the split, as in {min(found)}:{split.text}")
    if zone and all(isinstance(x, Series) and str(x.zone) != str(zone) for x in found.values()):
        raise BarsError("the bars are already read in another zone: give time_zone with the file")
    result, used = _BySymbol(), set[Split]()
    shortenings = Counter(map(shortened, found))
    for ticker in list(found):
        bars = found.pop(ticker)
        if isinstance(bars, Records):
            bars = _series(ticker, bars, zone, given, used)
        is_renamed = ticker in inferred and shortenings[shortened(ticker)] == 1
        symbol = without_market(ticker) if is_renamed else ticker
        result[symbol] = bars if bars.symbol == symbol else bars.copy(symbol)
    for split in given:
        if split not in used:
            raise BarsError(
                f"the split {split.text} is not within the bars of {_shown(result)}: correct its "
                "symbol or date, or leave it out"
            )
    if any(each.length_s > DAY_S for each in result.values()):
        _check_long_bars(result)
    return result


def for_an_exchange(found: Mapping[str, Series]) -> dict[str, Series]:
    """The series as a running exchange takes them: all prices within its range, and symbols of at
    most eight characters. Raises BarsError."""
    result: dict[str, Series] = {}
    for symbol, series in found.items():
        short = shortened(symbol)
        if short != symbol and full_symbol(short, found) is None:
            raise BarsError(
                f"an exchange shortens {symbol} and another symbol to {short}: name each with "
                "--bars SYMBOL=FILE (in Python: a dict by symbol)"
            )
        result[short] = units.fitted(series, range(len(series)))
        if short != symbol:
            result[short] = result[short].copy(short)
            text = (
                f"{symbol} trades as {short}, because a symbol on an exchange has at most eight "
                "characters. To choose another, write --bars SYMBOL=FILE (in Python: a dict by "
                "symbol)."
            )
            result[short].add(Caveat("shortened_symbol", short, 1, text, is_warning=True))
    return result


def _check_long_bars(found: Mapping[str, Series]) -> None:
    """A long bar trades on its date, so it would reveal the prices of a period in which another
    instrument has yet to trade."""
    by_length = {each.length_s: symbol for symbol, each in found.items()}
    if len(by_length) > 1:
        raise BarsError(
            f"a bar of {by_length[max(by_length)]} covers several days, so it would reveal prices "
            f"at other times than those of {by_length[min(by_length)]}: use bars of one length"
        )
    by_starts = {frozenset(bar.start_ns for bar in each): each for each in found.values()}
    for (ours, one), (theirs, other) in combinations(by_starts.items(), 2):
        both = range(max(min(ours), min(theirs)), min(max(ours), max(theirs)) + 1)
        odd = sorted(each for each in ours ^ theirs if each in both)
        for first_ns, next_ns in pairwise(odd):
            is_near = next_ns - first_ns < _NEAR * one.length_s * 10**9
            if is_near and (first_ns in ours) != (next_ns in ours):
                day = as_date(Calendar(one.zone).date_of(first_ns))
                raise BarsError(
                    f"the bars of {one.symbol} and {other.symbol} cover several days, but have "
                    f"different times near {day}, so one would reveal the other's future: give "
                    "the bars of a period one date and one zone, or use daily bars"
                )


def _listed(values: object) -> list[object]:
    if isinstance(values, Iterable) and not isinstance(values, str):
        return list(values)
    return [values] if values else []


def _shown(symbols: Iterable[str]) -> str:
    names = list(symbols)
    return ", ".join(names[:_SYMBOLS_SHOWN]) + " and others" * (len(names) > _SYMBOLS_SHOWN)


def _zone(zone: str | tzinfo | None) -> tzinfo | None:
    if zone is None or isinstance(zone, tzinfo):
        return zone
    try:
        return ZoneInfo(zone)
    except (KeyError, ValueError, TypeError, OSError) as error:
        raise BarsError(
            f"the time zone {zone!r} is unknown: give a name such as America/New_York or UTC"
        ) from error


def _parts(source: object, symbol: str) -> Iterator[tuple[str, Table | Series]]:
    """Each table or series, with the symbol that the user has given to it, or ""."""
    if isinstance(source, Series):
        yield symbol, source
    elif isinstance(source, str | PathLike):
        yield symbol, FileTable(fsdecode(source))
    elif hasattr(source, "itertuples") or hasattr(source, "iter_rows"):
        yield symbol, FrameTable(f"the DataFrame{f' of {symbol}' if symbol else ''}", source)
    elif isinstance(source, Mapping):
        for name, part in source.items():
            yield from _parts(part, checked_symbol(name))
    elif isinstance(source, list | tuple):
        for part in source:
            yield from _parts(part, symbol)
    else:
        raise BarsError(
            f"bars cannot be read from a value of type {type(source).__name__}: give a path, a "
            "DataFrame with Open, High, Low and Close, a list of them, or a dict of them by symbol"
        )


def _instruments(
    parts: list[tuple[str, Table | Series]], symbols: list[str], dates: str | None
) -> tuple[dict[str, Records | Series], set[str]]:
    """The selected instruments by symbol, and the symbols that the user has not chosen."""
    inferred: set[str] = set()
    found: dict[str, Records | Series] = {}
    origins: dict[str, str] = {}
    only = symbols[0] if len(symbols) == len(parts) == 1 else ""
    for name, part in parts:
        if isinstance(part, Series):
            symbol = _as_selected(name or part.symbol, symbols)
            if symbol not in symbols:
                symbol = full_symbol(symbol, symbols) or symbol
            named: list[_Named] = [(symbol, f"the series {part.symbol}", part)]
        else:
            room = MOST_BARS - sum(map(len, found.values()))
            named = _of_table(part, _as_selected(name, symbols), only, symbols, dates, room)
            inferred.update(symbol for symbol, *_ in named if not (name or symbols))
        for symbol, origin, bars in named:
            if symbol in found:
                raise BarsError(
                    f"{origins[symbol]} and {origin} both give the symbol {symbol}: join their "
                    "rows, or name each with --bars SYMBOL=FILE (in Python: a dict by symbol)"
                )
            origins[symbol] = origin
            if bars and (not symbols or symbol in symbols):
                found[symbol] = bars
    if origins and (missing := [symbol for symbol in symbols if symbol not in found]):
        raise BarsError(
            f"there are no bars of {_shown(missing)}, only of {_shown(origins)}: select among "
            "these, or name a file with --bars SYMBOL=FILE (in Python: a dict by symbol)"
        )
    if not found:
        raise BarsError("there are no bars: give a file or a DataFrame with at least one")
    return {symbol: found[symbol] for symbol in symbols or found}, inferred


def _as_selected(symbol: str, selected: Sequence[str]) -> str:
    """An instrument that the user selects by its shortened symbol goes by that one."""
    return shortened(symbol) if symbol not in selected and shortened(symbol) in selected else symbol


_Named: TypeAlias = tuple[str, str, Records | Series | None]
"""A symbol, its origin for messages, and its bars if they were read."""


def _of_table(
    table: Table, name: str, only: str, symbols: list[str], dates: str | None, room: int
) -> list[_Named]:
    def symbol_of(ticker: str) -> str:
        if ticker and ticker in (name, *symbols):
            return ticker
        if ticker:
            return _as_selected(symbol_of_ticker(ticker), (name, *symbols))
        if only or not isinstance(table, FileTable):
            return only or DEFAULT_SYMBOL
        return _as_selected(symbol_of_file(Path(table.name).name), symbols)

    def is_wanted(ticker: str) -> bool:
        return not symbols or (name or symbol_of(ticker)) in symbols

    found = records_of(table, dates, is_wanted, room)
    if name and len(found) > 1:
        if name not in map(symbol_of, found):
            raise table.error(f"it has {_shown(found)}, but not {name}: name one of them, or none")
        found = {ticker: each for ticker, each in found.items() if symbol_of(ticker) == name}
    named: list[_Named] = []
    for ticker, each in found.items():
        if each and len(found) > 1 and not any(close > 0 for close in each["close"]):
            raise table.error(f"{ticker} has no prices: download it again, or select other symbols")
        origin = f"{ticker} in {table.name}" if ticker else table.name
        named.append((name or symbol_of(ticker), origin, each))
    return named


def _series(
    symbol: str, records: Records, zone: tzinfo | None, splits: list[Split], used: set[Split]
) -> Series:
    """Adds the splits that concern the series to `used`."""
    prices.check_numbers(records)
    times = times_of(records, zone)
    prices.repair_ranges(records)
    used |= adjust(records, symbol, times.days, splits)
    spans = (map((10**9).__mul__, column) for column in (times.starts_s, times.ends_s))
    bars = zip(*spans, *[repeat(0)] * len(Exact._fields), strict=False)
    series = Series(symbol, times.zone, times.length_s, bars, records.caveats)
    series.fits_zone = times.fits_zone
    units.set_prices(series, Exact(*(records[name] for name in (*PRICES, "volume"))))
    return series
