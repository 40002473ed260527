"""The record of corporate actions that make earlier prices incomparable with later ones."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from enum import IntEnum
from typing import Any, NamedTuple


class AdjustmentKind(IntEnum):
    """The numbers are part of the snapshot format."""

    SPLIT = 1
    DIVIDEND = 2
    SPIN_OFF = 3  # also a rights issue


class Adjustment(NamedTuple):
    """A price up to trade `last_match_number` corresponds to price * `after` / `before` afterwards.
    A split changes quantities by the inverse ratio."""

    symbol: str
    kind: int
    time_ns: int
    last_match_number: int
    after: int
    before: int


class Adjustments:
    """The adjustments of all instruments. They are kept for ever, as candles are."""

    __slots__ = ("_by_symbol",)

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start empty, or restore from the result of `rows`."""
        self._by_symbol: dict[str, list[Adjustment]] = {}
        for row in rows:
            self.append(Adjustment(*row))

    def __len__(self) -> int:
        return sum(map(len, self._by_symbol.values()))

    def of(self, symbol: str) -> Sequence[Adjustment]:
        """Those of one instrument, the oldest first."""
        return self._by_symbol.get(symbol, ())

    def append(self, adjustment: Adjustment) -> None:
        self._by_symbol.setdefault(adjustment.symbol, []).append(adjustment)

    def correct(self, symbol: str, place: int, after: int, before: int) -> None:
        rows = self._by_symbol[symbol]
        rows[place] = rows[place]._replace(after=after, before=before)

    def rows(self) -> Iterator[tuple[Any, ...]]:
        for of_symbol in self._by_symbol.values():
            yield from map(tuple, of_symbol)
