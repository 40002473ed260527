"""LOBSTER orderbook files: the best price levels after each row of the message file. Pure.

A line has four columns for each level: the ask price, its shares, the bid price and its shares. A
level that does not exist has no shares.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import chain
from typing import Final, NamedTuple

from replicated_exchange.play.lines import Lines, encoding_of, plain_number
from replicated_exchange.play.rows import FlowError, Row, RowKind

_CHANGES: Final = {RowKind.ADD: 1, RowKind.REDUCE: -1, RowKind.DELETE: -1, RowKind.EXECUTE: -1}
_WHOLE: Final = re.compile(r"-?\d{1,12}", re.A)
_SIZE_NAME: Final = re.compile("size|sz|vol|qty|quantity|shares")
_LARGEST_SIZE: Final = 2**32 - 1
_ONE_MISFIT_IN: Final = 20
"""A few rows of a real pair of files disagree, for example around a cross."""
_REMEDY: Final = "Give --orderbook the file of the same download, or use --no-orderbook"


class View(NamedTuple):
    """The visible levels of one side. A rank is the price of an ask, or the negative price of a
    bid, so that a lower rank is better on both sides."""

    shares: dict[int, int]
    """By rank, the best first."""
    last_rank: float
    """Worse levels are out of view. It is infinite if the file shows the whole side."""


def rank_of(is_buy: bool, price: int) -> int:
    """Also the price of a rank."""
    return -price if is_buy else price


def change_of(row: Row) -> int:
    """The shares that a row adds to its price level."""
    return _CHANGES.get(row.kind, 0) * row.shares


class Orderbook:
    """Gives each row its line, and checks that the two files belong together."""

    def __init__(self, name: str, pieces: Iterator[bytes]) -> None:
        """`pieces` may raise FlowError."""
        self._name = name
        self._lines = Lines("ascii")
        self._views = self._read(pieces)
        self._before: tuple[View, View] | None = None
        self._rows = self._changes = self._misfits = self._first_misfit = 0

    def after(self, row: Row) -> tuple[View, View]:
        """The asks and the bids after the next row. Raises FlowError."""
        if (views := self._next()) is None:
            raise self._misfit(f"it ends after {self._rows:,} rows, and the messages continue")
        self._rows += 1
        if change := change_of(row):
            self._changes += 1
            if not self._fits(row, change, views[row.is_buy]):
                self._misfits += 1
                self._first_misfit = self._first_misfit or row.number
                if self._misfits > _ONE_MISFIT_IN:
                    self.check()
        self._before = views
        return views

    def check(self) -> None:
        """Raise FlowError unless the rows so far fit."""
        if self._misfits * _ONE_MISFIT_IN > self._changes:
            raise self._misfit(
                f"its levels do not follow {self._misfits:,} of the first {self._rows:,} messages, "
                f"starting with row {self._first_misfit:,}"
            )

    def finish(self) -> None:
        """The messages have ended. Raises FlowError."""
        self.check()
        if self._next() is not None:
            raise self._misfit(f"it has more rows than the {self._rows:,} messages")

    def _fits(self, row: Row, change: int, view: View) -> bool:
        rank = rank_of(row.is_buy, row.price)
        if rank > view.last_rank:
            return False
        shares = view.shares.get(rank, 0) - change
        if self._before is None or rank > self._before[row.is_buy].last_rank:
            return shares >= 0
        return shares == self._before[row.is_buy].shares.get(rank, 0)

    def _misfit(self, cause: str) -> FlowError:
        return FlowError(f"the orderbook file {self._name} does not fit: {cause}. {_REMEDY}")

    def _next(self) -> tuple[View, View] | None:
        try:
            return next(self._views, None)
        except FlowError as error:
            raise FlowError(f"the orderbook file {self._name}: {error}. {_REMEDY}") from error

    def _all_lines(self, pieces: Iterator[bytes]) -> Iterator[str]:
        if (encoding := encoding_of(head := next(pieces))) is None:
            raise FlowError("it is not a CSV file")
        self._lines = Lines(encoding)
        for data in chain([head], pieces):
            yield from self._lines.feed(data)
        yield self._lines.last()

    def _read(self, pieces: Iterator[bytes]) -> Iterator[tuple[View, View]]:
        width, places = 0, list[int]()
        for line in self._all_lines(pieces):
            if not (cells := self._lines.cells(line)):
                continue
            while not cells[-1] and len(cells) > 1:
                cells.pop()
            if not width:
                width, places = len(cells), _places_in_header(cells)
                if places:
                    continue
                if width < 4 or width % 4 > 1:
                    raise self._lines.error(
                        f"the line has {width} columns instead of four for each level: ask price, "
                        "ask size, bid price, bid size"
                    )
                places = list(range(width % 4, width))  # after the index of a data frame, or a time
                if _is_other_header(cells[width % 4 :]):
                    continue
            if len(cells) != width:
                raise self._lines.error(f"the line has {len(cells)} columns instead of {width}")
            values = self._numbers([cells[place] for place in places])
            asks = self._view(False, values[0::4], values[1::4])
            yield asks, self._view(True, values[2::4], values[3::4])

    def _numbers(self, cells: list[str]) -> list[int]:
        try:
            return list(map(int, cells))
        except ValueError:
            cells = list(map(plain_number, cells))
        for cell in cells:
            if not _WHOLE.fullmatch(cell):
                raise self._lines.error(
                    f"{cell[:40]!r} is not a whole number; the price 585.33 is written 5853300"
                )
        return list(map(int, cells))

    def _view(self, is_buy: bool, prices: list[int], sizes: list[int]) -> View:
        levels = [(price, size) for price, size in zip(prices, sizes, strict=True) if size]
        shares = {-price if is_buy else price: size for price, size in levels}
        ranks = list(shares)
        is_valid = min(sizes) >= 0 and max(sizes) <= _LARGEST_SIZE and len(ranks) == len(levels)
        if not is_valid or ranks != sorted(ranks) or (levels and min(levels)[0] <= 0):
            raise self._lines.error(
                f"the {'bids' if is_buy else 'asks'} are not prices and sizes above 0, with the "
                "best price first"
            )
        return View(shares, ranks[-1] if sizes[-1] else float("inf"))


def _places_in_header(cells: list[str]) -> list[int]:
    """The columns in LOBSTER's order, by names such as `Ask Price 1` or `bid_sz_00`; none unless
    each level has all four."""
    found: dict[tuple[int, bool, bool], int] = {}
    for place, name in enumerate(map(str.lower, cells)):
        if ("ask" in name) != ("bid" in name):
            level = re.search("[0-9]{1,4}", name)
            key = int(level[0]) if level else 0, "bid" in name, bool(_SIZE_NAME.search(name))
            if found.setdefault(key, place) != place:
                return []
    is_whole = len(found) == 4 * len({level for level, _, _ in found})
    return [found[key] for key in sorted(found)] if is_whole else []


def _is_other_header(cells: list[str]) -> bool:
    """A data frame without names numbers its columns."""
    is_numbered = cells == [str(place) for place in range(len(cells))]
    return is_numbered or all(re.match("[A-Za-z]", cell) for cell in cells)
