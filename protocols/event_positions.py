"""A position among the events of the exchange, as the web interfaces write it.

With one partition it is the number of an event. With several it is a text that has one number for
each, such as "120,1000000000000045". A number names its partition, so their order does not matter.
A partition that is left out is at its start.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, TypeAlias

Position: TypeAlias = int | str

PARTITION_NUMBERS: Final = 10**15
PATTERN: Final = r"^[0-9]{1,16}(,[0-9]{1,16}){0,7}$(?!\n)"


def partition_of(number: int) -> int:
    """The partition of an event, an order or a trade."""
    return number // PARTITION_NUMBERS


def start_of(partition: int) -> int:
    """The position before the first event of a partition."""
    return partition * PARTITION_NUMBERS


def numbers_in(position: Position) -> dict[int, int]:
    """By partition. Raises ValueError for a text that has no numbers."""
    numbers = sorted(map(int, position.split(","))) if isinstance(position, str) else [position]
    return {partition_of(each): each for each in numbers}


def text_of(numbers: Iterable[int]) -> str:
    return ",".join(map(str, sorted(numbers)))


def reaches(position: Position, other: Position) -> bool:
    """Whether a position includes all events of the other one."""
    if isinstance(position, int) and isinstance(other, int) and position < PARTITION_NUMBERS:
        return position >= other or other % PARTITION_NUMBERS == 0
    own = numbers_in(position)
    return all(own.get(key, start_of(key)) >= each for key, each in numbers_in(other).items())


def later(position: Position, other: Position) -> Position:
    """The first position that includes both."""
    if isinstance(position, int) and isinstance(other, int):
        last = max(position, other)
        if last < PARTITION_NUMBERS:
            return last
    return text_of(numbers_in(f"{position},{other}").values())
