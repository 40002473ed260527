"""The replicated record of the latest restore or rescue."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any


class Restores:
    """`restored_s` is its time in seconds since 2025; 0 if there was none. New generations of users
    are above it, so a login of the lost part never becomes valid again."""

    __slots__ = ("restored_s",)

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start without a restore, or continue from the result of `rows`."""
        self.restored_s: int = next(iter(rows), (0,))[0]

    def rows(self) -> Iterator[tuple[Any, ...]]:
        if self.restored_s:
            yield (self.restored_s,)

    def generation_after(self, generation: int) -> int:
        """The next generation of a user; a new user has had generation 0."""
        return max(generation, self.restored_s) + 1
