"""How far the waiting stop-losses may trade (oms/trading/stop_losses.py)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple


class Reach(NamedTuple):
    """How far the waiting stop-losses of one side follow a band that the market has not moved."""

    limit: int
    seen_price: int  # the market's price as they or a tick left it, so any other is a new trade


class StopEdges:
    """Both fields are keyed by symbol and by whether the orders buy. `prices` has the edge of the
    price band at which they have started to wait. Only rules 6 have `reaches`."""

    __slots__ = ("prices", "reaches")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start empty, or restore from the result of `rows`."""
        self.prices: dict[tuple[str, bool], int] = {}
        self.reaches: dict[tuple[str, bool], Reach] = {}
        for symbol, buys, price, *seen in rows:
            if seen:
                self.reaches[symbol, buys] = Reach(price, *seen)
            else:
                self.prices[symbol, buys] = price

    def rows(self) -> Iterator[tuple[Any, ...]]:
        yield from ((*key, price) for key, price in self.prices.items())
        yield from ((*key, *reach) for key, reach in self.reaches.items())
