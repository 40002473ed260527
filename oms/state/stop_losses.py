"""How far the waiting stop-losses may trade (oms/trading/stop_losses.py)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple


class Reach(NamedTuple):
    """How far the waiting stop-losses of one side follow a band that the market has not moved."""

    limit: int
    seen_price: int = 0  # under rules 6: the market's price as they or a tick left it


class StopEdges:
    """`prices` and `reaches` are keyed by symbol and by whether the orders buy. `prices` has the
    edge of the price band at which they have started to wait. `confirmed` has by symbol the price
    that the reaches have yet to follow."""

    __slots__ = ("confirmed", "prices", "reaches")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start empty, or restore from the result of `rows`."""
        self.prices: dict[tuple[str, bool], int] = {}
        self.reaches: dict[tuple[str, bool], Reach] = {}
        self.confirmed: dict[str, int] = {}
        for symbol, buys, price, *seen in rows:
            if buys is None:
                self.confirmed[symbol] = price
            elif seen:
                self.reaches[symbol, buys] = Reach(price, *seen)
            else:
                self.prices[symbol, buys] = price

    def rows(self) -> Iterator[tuple[Any, ...]]:
        yield from ((*key, price) for key, price in self.prices.items())
        yield from ((*key, *reach) for key, reach in self.reaches.items())
        yield from ((symbol, None, price) for symbol, price in self.confirmed.items())
