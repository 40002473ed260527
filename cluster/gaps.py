"""The numbers that an exchange skips after a restore or a rescue. Pure.

A backup cannot know how far a counter had advanced afterwards, nor whether it was restored before.
So each counter continues at a value that depends only on the time: a rate that no exchange
sustains, times the time since a fixed origin. Every earlier history is below that value, whichever
backup it came from.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from cluster.codec import Refusal
from cluster.errors import ClientRefused

ORIGIN_NS: Final = 1_735_689_600 * 1_000_000_000
"""2025-01-01T00:00:00Z."""
PER_MS: Final = 1_000
"""The rate of events and of feed messages. Their numbers stay below 2**53 for 285 years."""
GAPS_MAX: Final = 1_000


def clock_ms(now_ns: int, last_number: int) -> int:
    """Return the milliseconds since the origin. With a clock that is too early, return the first
    value whose numbers are beyond `last_number`."""
    return max((now_ns - ORIGIN_NS) // 1_000_000, last_number // PER_MS + 2)


class Gap(NamedTuple):
    """Number `resumed` follows number `kept`. Clients may have seen numbers between the two, in the
    lost part of the history."""

    kept: int
    resumed: int

    def describe(self, what: str, number: int) -> str:
        """State that an event or a message of this gap is lost."""
        return (
            f"{what} {number} is lost: the exchange was restored or rescued, and {what} "
            f"{self.resumed} follows {what} {self.kept}"
        )


class Gaps:
    """The latest gaps of one sequence, oldest first. A *position* is the last number that a client
    has. `resumed - 1` was never used, and is the same position as `kept`."""

    __slots__ = ("_gaps",)

    def __init__(self, gaps: Iterable[Sequence[int]] = ()) -> None:
        self._gaps = [Gap(*gap) for gap in gaps]

    def __iter__(self) -> Iterator[Gap]:
        return iter(self._gaps)

    def __len__(self) -> int:
        return len(self._gaps)

    def add(self, gap: Gap) -> None:
        """Append a gap, unless it is known."""
        if gap not in self._gaps:
            self._gaps.append(gap)
            del self._gaps[:-GAPS_MAX]

    def rows(self) -> tuple[tuple[int, int], ...]:
        """The argument of __init__, as plain values."""
        return tuple((kept, resumed) for kept, resumed in self._gaps)

    def around(self, position: int) -> Gap | None:
        """The gap in whose lost part a position lies."""
        return next((gap for gap in self._gaps if gap.kept < position < gap.resumed - 1), None)

    def check_event(self, position: int) -> None:
        """Raise ClientRefused if a position among the events lies in a lost part."""
        if (gap := self.around(position)) is not None:
            raise ClientRefused(gap.describe("event", position), Refusal.OTHER_HISTORY)

    def at_or_before(self, position: int) -> int:
        """The greatest position up to this one that is in no gap."""
        for kept, resumed in reversed(self._gaps):
            if kept < position < resumed:
                position = kept
        return position

    def count(self, after: int, until: int) -> int:
        """How many numbers follow the position `after`, up to `until`, without skipped ones."""
        skipped = (min(resumed - 1, until) - max(kept, after) for kept, resumed in self._gaps)
        return max(until - after - sum(each for each in skipped if each > 0), 0)

    def number_after(self, position: int) -> int:
        """The next number that is in no gap."""
        for kept, resumed in self._gaps:
            if kept <= position < resumed:
                position = resumed - 1
        return position + 1
