"""Turns of the members for heavy work, so that they are not all slow at the same moment.

The turns follow from the wall clock and need no message. A node with a wrong clock may overlap with
another one, which costs speed and nothing else.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple


class Turns(NamedTuple):
    """Each of the `members` has one turn in a round, in the order of their ranks from 0."""

    rank: int
    members: int
    wall_clock_ns: Callable[[], int]

    def since_own_began_s(self, turn_s: float) -> float:
        """Return the time since this member's latest turn began, if each turn lasts `turn_s`."""
        return (self.wall_clock_ns() / 1e9 - self.rank * turn_s) % (self.members * turn_s)
