"""Commands that add, change and remove indices (docs/rules/indices.md)."""

from __future__ import annotations

from typing import (
    NamedTuple,
)


class AddIndex(NamedTuple):
    """Operator command: start an index at `level`, in 1/10,000. `weighting` is a Weighting, and
    `members` are (symbol, shares, free float in bps). An index by price has 0 for both numbers; a
    free float of 0 means all shares. Answered by IndexSet or CommandRefused."""

    kind: int
    name: str
    title: str
    weighting: int
    is_total_return: bool
    level: int
    members: tuple[tuple[str, int, int], ...]


class ChangeIndex(NamedTuple):
    """Operator command: add or change `members` as in AddIndex, and remove others: those of
    `removed`, or with `replaces_members` all. A number of 0, and a title of None, stay as they are.
    Answered by IndexSet or CommandRefused."""

    kind: int
    name: str
    title: str | None
    level: int
    members: tuple[tuple[str, int, int], ...]
    removed: tuple[str, ...]
    replaces_members: bool


class RemoveIndex(NamedTuple):
    """Operator command: end an index. Answered by IndexSet or CommandRefused."""

    kind: int
    name: str
