"""Reads bars from files and DataFrames. See docs/reference/bars.md."""

from __future__ import annotations

import csv
from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta, tzinfo
from itertools import pairwise
from os import PathLike
from pathlib import Path
from typing import Any, Protocol, TypeAlias
from zoneinfo import ZoneInfo

from replicated_exchange.arguments import price_units
from replicated_exchange.bars.series import DAY_S, Bar, BarsError, Series


class Frame(Protocol):
    @property
    def columns(self) -> Any: ...


_One: TypeAlias = str | PathLike[str] | Frame | Series
BarsSource: TypeAlias = _One | Sequence["BarsSource"] | Mapping[str, "BarsSource"]


def read_bars(
    source: BarsSource,
    symbols: Sequence[str] = (),
    *,
    time_zone: str | tzinfo | None = None,
    dates: str | None = None,
    splits: str | Sequence[str] | None = None,
) -> dict[str, Series]:
    """The bars of each instrument. Raises BarsError."""
    zone = time_zone if isinstance(time_zone, tzinfo) else ZoneInfo(time_zone or "America/New_York")
    found = _all(source, symbols[0] if len(symbols) == 1 else "", zone)
    return {each.symbol: each for each in found if not symbols or each.symbol in symbols}


def _all(source: Any, symbol: str, zone: tzinfo) -> list[Series]:
    if isinstance(source, Series):
        return [source]
    if isinstance(source, Mapping):
        return [each for name, part in source.items() for each in _all(part, name, zone)]
    if isinstance(source, list | tuple):
        return [each for part in source for each in _all(part, symbol * (len(source) == 1), zone)]
    is_frame = hasattr(source, "columns")
    symbol = symbol or ("STOCK" if is_frame else Path(source).stem.upper()[:8])
    try:
        text = source.to_csv() if is_frame else Path(source).read_text()
        header, *rows = csv.reader(text.splitlines())
        *places, volume = map([each.lower() for each in header].index, Bar._fields[2:])
        times = [datetime.fromisoformat(row[0]) for row in rows]
        length_s = int(min([DAY_S, *((b - a).total_seconds() for a, b in pairwise(times))]))
        bars = []
        for row, time in zip(rows, times, strict=True):
            start = time if time.tzinfo else time.replace(tzinfo=zone)
            end = start + timedelta(seconds=length_s)
            if length_s == DAY_S:
                start, end = start.replace(hour=9, minute=30), start.replace(hour=16)
            span = [int(each.timestamp()) * 10**9 for each in (start, end)]
            prices = [price_units("a price", row[place]) for place in places]
            bars.append(Bar._make([*span, *prices, int(float(row[volume]))]))
    except (OSError, ValueError) as error:
        raise BarsError(f"{symbol}: {error}") from error
    return [Series(symbol, zone, length_s, bars)]
