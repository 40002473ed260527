"""The share of a limit that one partition may use. See docs/reference/partition-rules.md."""

from __future__ import annotations

from typing import Final, NamedTuple, TypeAlias

HIGHEST_WEIGHT: Final = 1_000

Weights: TypeAlias = tuple[int, ...]
"""The proportions of the partitions, each at least 1. A partition beyond the last has no share."""


def shares_of(limit: int, weights: Weights) -> list[int]:
    """Divide a limit. The shares sum to it, and none is 0 unless the limit is too small for that.

    >>> shares_of(100, (3, 1)), shares_of(3, (1000, 1)), shares_of(2, (1, 1, 1))
    ([75, 25], [2, 1], [1, 1, 0])
    """
    if limit < len(weights):
        return [int(number < limit) for number in range(len(weights))]
    shares = [max(limit * each // sum(weights), 1) for each in weights]
    while excess := sum(shares) - limit:  # the largest share takes the rounding
        largest = shares.index(max(shares))
        shares[largest] -= min(excess, 1)
    return shares


class Share(NamedTuple):
    """`in_force` has the proportions that the partitions use. While they differ, each partition
    takes its lowest share, so that all shares together stay within the limit."""

    number: int
    in_force: tuple[Weights, ...]

    def of(self, limit: int) -> int:
        """A share of 0 allows nothing, unlike a limit of 0."""
        number = self.number
        return min(
            shares_of(limit, each)[number] if number < len(each) else 0 for each in self.in_force
        )
