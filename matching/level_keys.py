"""The sorted keys of the price levels of one side.

Many levels near the market hold a single order, so keys are added and removed almost as often as
orders. For a few hundred keys, bisect on a contiguous list is much faster than a SortedList. In a
very long list, however, each insertion moves all later keys, and a client that uses that many
prices must not delay the others. So a list holds the first keys, at most NEAR_MAX, and a SortedList
holds any others.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterator
from itertools import chain, islice
from typing import Final

from sortedcontainers import SortedList

NEAR_MAX: Final = 512
_KEPT: Final = NEAR_MAX // 2
_TOO_FEW: Final = NEAR_MAX // 8
"""A full list is cut to _KEPT keys, and a list of _TOO_FEW keys is refilled to _KEPT. Hundreds of
insertions or removals therefore separate two such moves."""


class LevelKeys:
    """Unique keys in ascending order. `near` holds the first keys, usually all of them. It is empty
    only if there are no keys."""

    __slots__ = ("_far", "near")

    def __init__(self) -> None:
        self.near: list[int] = []
        self._far: SortedList[int] | None = None

    def add(self, key: int) -> None:
        """Add a key, which must be absent."""
        near, far = self.near, self._far
        if far is not None and key > near[-1]:
            far.add(key)
            return
        insort(near, key)
        if len(near) > NEAR_MAX:
            if far is None:
                self._far = far = SortedList()
            far.update(near[_KEPT:])
            del near[_KEPT:]

    def remove(self, key: int) -> None:
        """Remove a key, which must be present."""
        near, far = self.near, self._far
        place = bisect_left(near, key)
        if place < len(near):
            assert near[place] == key, f"{key} is no key"
            del near[place]
        else:
            assert far is not None, f"{key} is no key"
            far.remove(key)
        if far is not None and len(near) < _TOO_FEW:
            moved = list(islice(far, _KEPT - len(near)))
            near += moved
            del far[: len(moved)]
            self._far = far or None

    def after(self, key: int) -> int | None:
        """Return the first key above `key`, or None. `key` need not be present."""
        near, far = self.near, self._far
        place = bisect_right(near, key)
        if place < len(near):
            return near[place]
        return None if far is None else next(far.irange(key, inclusive=(False, False)), None)

    def __iter__(self) -> Iterator[int]:
        return iter(self.near) if self._far is None else chain(self.near, self._far)

    def __len__(self) -> int:
        return len(self.near) + (0 if self._far is None else len(self._far))

    def check_invariants(self) -> None:
        keys = list(self)
        assert keys == sorted(set(keys)), f"levels out of order: {keys}"
        assert len(self.near) <= NEAR_MAX, f"{len(self.near)} keys are near"
        assert self._far is None or self.near, "there are far keys but no near keys"
