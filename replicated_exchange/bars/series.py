"""The bars of one instrument. Prices are in 1/10,000, and times in ns since the epoch."""

from __future__ import annotations

from array import array
from collections.abc import Iterable, Iterator
from datetime import tzinfo
from typing import Final, NamedTuple

from replicated_exchange.bars.caveats import Caveat

DAY_S: Final = 86_400


class BarsError(ValueError):
    """Bars are wrong or ambiguous. The text names the place, the cause and the remedy."""


class Bar(NamedTuple):
    """`low` is above 0, and open and close lie between `low` and `high`. A daily bar lasts from
    09:30 to 16:00 in the zone of its series. `volume` is 0 if it is unknown."""

    start_ns: int
    end_ns: int
    open: int
    high: int
    low: int
    close: int
    volume: int


class Series:
    """Bars that do not overlap, the oldest first, adjusted for splits. It is never empty.

    `length_s` is the usual length of a bar, and DAY_S for daily bars. `caveats` state
    everything that the reader has assumed, adjusted or left out. A bar takes 56 bytes.
    """

    def __init__(
        self,
        symbol: str,
        zone: tzinfo,
        length_s: int,
        bars: Iterable[Bar],
        caveats: Iterable[Caveat] = (),
    ) -> None:
        self.symbol, self.zone, self.length_s = symbol, zone, length_s
        self._values = array("q")
        for bar in bars:
            self._values.extend(bar)
        self.caveats = [each._replace(symbol=symbol) for each in caveats]
        self.notes = [each.text for each in self.caveats]

    def __len__(self) -> int:
        return len(self._values) // len(Bar._fields)

    def __getitem__(self, index: int) -> Bar:
        first = range(0, len(self._values), len(Bar._fields))[index]
        return Bar._make(self._values[first : first + len(Bar._fields)])

    def __iter__(self) -> Iterator[Bar]:
        return map(Bar._make, zip(*[iter(self._values)] * len(Bar._fields), strict=True))
