"""Whether orders from the web wait for the next opening while the market is closed. See "Orders
while the market is closed" in docs/rules/trading-day.md."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any


class NightOrders:
    """The value of the last SetNightOrders."""

    __slots__ = ("are_accepted",)

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start without them, or restore from the result of `rows`."""
        self.are_accepted = any(are_accepted for (are_accepted,) in rows)

    def rows(self) -> Iterator[tuple[Any, ...]]:
        if self.are_accepted:
            yield (True,)
