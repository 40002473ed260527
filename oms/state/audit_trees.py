"""Where the Merkle trees over the events start, and their salts (docs/records/proofs.md). No rule
reads them: they are in the state so that all nodes build the same trees."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any


class AuditTrees:
    """`starts` are pairs of first event and salt key, in the order of the log."""

    __slots__ = ("starts",)

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start without a tree, or restore from the result of `rows`."""
        self.starts: tuple[tuple[int, bytes], ...] = tuple((first, key) for first, key in rows)

    def rows(self) -> Iterator[tuple[Any, ...]]:
        return iter(self.starts)
