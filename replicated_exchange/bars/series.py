"""The bars of one instrument. Prices are in 1/10,000, and times in ns since the epoch."""

from __future__ import annotations

from array import array
from collections.abc import Callable, Container, Iterable, Iterator
from copy import copy
from datetime import tzinfo
from functools import partial
from itertools import chain
from typing import Final, NamedTuple

from replicated_exchange.bars.caveats import Caveat

DAY_S: Final = 86_400
_TIMES_OF_A_BAR: Final = 2
"""A series packs the start and the end of each bar before its other values."""


class BarsError(ValueError):
    """Bars are wrong or ambiguous. The text names the place, the cause and the remedy."""


class Bar(NamedTuple):
    """`low` is above 0, and open and close lie between `low` and `high`. A daily bar lasts from
    09:30 to 16:00 in the zone of its series. `volume` is 0 if nothing has traded, and in all bars
    of a file without volumes."""

    start_ns: int
    end_ns: int
    open: int
    high: int
    low: int
    close: int
    volume: int


def maker_of[T: tuple[object, ...]](kind: type[T]) -> Callable[[Iterable[object]], T]:
    """The `_make` of a NamedTuple without a call of Python code, for loops over all bars."""
    return partial(tuple.__new__, kind)


class Exact(NamedTuple):
    """The adjusted prices and volumes of bars, before they are scaled and rounded."""

    opens: array[float]
    highs: array[float]
    lows: array[float]
    closes: array[float]
    volumes: array[float]

    @property
    def prices(self) -> tuple[array[float], ...]:
        return self.opens, self.highs, self.lows, self.closes

    def part(self, places: range) -> Exact:
        return Exact(*(column[places.start : places.stop] for column in self))


class Series:
    """Bars that do not overlap, the oldest first, adjusted for splits. It is never empty.

    `length_s` is the usual length of a bar, and DAY_S for daily bars. `caveats` state everything
    that the reader has assumed, adjusted or left out, and `notes` are their texts. `fits_zone` is
    False if the hours of the bars contradict the zone that the reader has assumed. `exact` is there
    if the unit of the prices depends on the period (units.py). Without it, a bar takes 56 bytes.
    """

    def __init__(
        self,
        symbol: str,
        zone: tzinfo,
        length_s: int,
        bars: Iterable[tuple[int, ...]],
        caveats: Iterable[Caveat] = (),
    ) -> None:
        self.symbol, self.zone, self.length_s = symbol, zone, length_s
        self._values = array("q", chain.from_iterable(bars))
        self.caveats = [each._replace(symbol=symbol) for each in caveats]
        self.notes = [each.text for each in self.caveats]
        self.fits_zone = True
        self.exact: Exact | None = None

    def add(self, caveat: Caveat) -> None:
        self.caveats.append(caveat._replace(symbol=self.symbol))
        self.notes.append(caveat.text)

    def copy(self, symbol: str = "", without: Container[str] = ()) -> Series:
        """The same bars, under another symbol or without some kinds of caveats."""
        result = copy(self)
        result.symbol, result.caveats, result.notes = symbol or self.symbol, [], []
        for each in self.caveats:
            if each.kind not in without:
                result.add(each)
        return result

    def set_values(self, columns: Iterable[Iterable[int]]) -> None:
        """Replace the four prices and the volume of all bars. Copies keep theirs."""
        self._values = self._values[:]
        for at, column in enumerate(columns, _TIMES_OF_A_BAR):
            self._values[at :: len(Bar._fields)] = array("q", column)

    def __len__(self) -> int:
        return len(self._values) // len(Bar._fields)

    def __getitem__(self, index: int) -> Bar:
        first = range(0, len(self._values), len(Bar._fields))[index]
        return Bar._make(self._values[first : first + len(Bar._fields)])

    def __iter__(self) -> Iterator[Bar]:
        return self.part(range(len(self)))

    def part(self, places: range) -> Iterator[Bar]:
        """The bars from `places.start` to before `places.stop`."""
        width = len(Bar._fields)
        values = iter(memoryview(self._values)[places.start * width : places.stop * width])
        return map(maker_of(Bar), zip(*[values] * width, strict=True))

    def columns(self) -> dict[str, array[int]]:
        """The values of all bars, by the name of their field."""
        width = len(Bar._fields)
        return {name: self._values[at::width] for at, name in enumerate(Bar._fields)}
