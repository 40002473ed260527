"""How a merged answer asks the store of one partition."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Any, TypeAlias

Ask: TypeAlias = Callable[..., Iterator[Any]]
"""Takes a question and its keywords, and returns the items of the answer."""


def moves_from_ns(partitions: Sequence[Ask]) -> int:
    """The time from which all stores have every move of cash."""
    return int(max(time_ns for ask in partitions for time_ns in ask("moves_known_from")))
