"""How far the waiting stop-losses may trade until the next tick (oms/trading/stop_losses.py)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any


class StopEdges:
    """`prices` has an edge of the price band, by symbol and by whether the orders buy."""

    __slots__ = ("prices",)

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start empty, or restore from the result of `rows`."""
        self.prices: dict[tuple[str, bool], int] = {
            (symbol, buys): price for symbol, buys, price in rows
        }

    def rows(self) -> Iterator[tuple[Any, ...]]:
        return ((*key, price) for key, price in self.prices.items())
