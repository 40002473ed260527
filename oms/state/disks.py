"""The nodes whose disks are nearly full. While there is one, no session takes new orders."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any


class ShortDisks:
    """`nodes` are the numbers of those nodes, ascending."""

    __slots__ = ("nodes",)

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start without a node, or restore from the result of `rows`."""
        self.nodes: tuple[int, ...] = tuple(next(iter(rows), ()))

    def rows(self) -> Iterator[tuple[Any, ...]]:
        if self.nodes:
            yield self.nodes
