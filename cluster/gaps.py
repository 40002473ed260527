"""The numbers that an exchange skips after a restore or a rescue. Pure.

A backup cannot know how far a counter had advanced afterwards, nor whether it was restored before.
So each counter continues at a value that depends only on the time: a rate that no exchange
sustains, times the time since a fixed origin. Every earlier history is below that value, whichever
backup it came from.

The events of shard n count from n * SHARD_NUMBERS. The numbers before that base are skipped in the
same way, so a reader may start at event 1 of any shard. They are no loss.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from replicated_exchange.cluster.codec import Refusal
from replicated_exchange.cluster.errors import ClientRefused

ORIGIN_NS: Final = 1_735_689_600 * 1_000_000_000
"""2025-01-01T00:00:00Z."""
PER_MS: Final = 1_000
"""The rate of events and of feed messages. Their numbers stay below 2**53 for 285 years."""
GAPS_MAX: Final = 1_000
SHARD_NUMBERS: Final = 10**15
"""The numbers of one shard. The jumps stay within them until 2056."""
_LATEST_MS_OF_SHARD: Final = (SHARD_NUMBERS - 10**13) // PER_MS
"""A clock that is decades ahead must leave numbers for new events."""
UNHELD: Final = (
    "events were lost while a node ran an earlier release, so NOTHING WAITS, and a payment can be "
    "made twice. Halt the market and make no payout, run `exchange cluster upgrade --finish` once "
    "all nodes are updated, and then `exchange recovery confirm-restore`"
)
MAY_BE_PAID: Final = (
    "events were lost while a node ran an earlier release, and they may include this payment: "
    "`exchange recovery confirm-restore` shows them"
)
"""About a payout after such a loss. After any other, the nodes refuse it."""


def base_of(number: int) -> int:
    """Return the number before the first one of the shard that has this number."""
    return number - number % SHARD_NUMBERS


def shard_among(count: int, number: int) -> int:
    """Return the shard that has this number, or 0 if none of so many has it."""
    return found if 0 <= (found := number // SHARD_NUMBERS) < count else 0


def distance(position: int, last: int) -> int:
    """Return how far a position is behind event `last`. Position 0 is the start of each shard."""
    return last - (position or base_of(last))


def clock_ms(now_ns: int, last_number: int, base: int = 0, *, is_shard: bool = False) -> int:
    """Return the milliseconds since the origin. With a clock that is too early, return the first
    value whose numbers, counted from a shard's `base`, are beyond `last_number`. `is_shard`
    keeps those of shard 0 within its range, too."""
    since_ms = (now_ns - ORIGIN_NS) // 1_000_000
    if base or is_shard:
        since_ms = min(since_ms, _LATEST_MS_OF_SHARD)
    return max(since_ms, (last_number - base) // PER_MS + 2)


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
    has. `resumed - 1` was never used, and is the same position as `kept`.

    Iteration, `len` and `around` concern only losses. `rows` and the methods that count also know
    the gap before the `base` of a shard, in which each position is the same as 0."""

    __slots__ = ("_gaps", "base")

    def __init__(self, gaps: Iterable[Sequence[int]] = ()) -> None:
        self._gaps = [Gap(*gap) for gap in gaps]
        self.base = 0
        """The number before the first one."""
        kept, resumed = self._gaps[0] if self._gaps else (0, 0)
        if kept == 0 and resumed % SHARD_NUMBERS == 1:
            self.base = self._gaps.pop(0).resumed - 1

    @property
    def shard(self) -> int:
        return self.base // SHARD_NUMBERS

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
        start = ((0, self.base + 1),) if self.base else ()
        return (*start, *((kept, resumed) for kept, resumed in self._gaps))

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
        return 0 if 0 < position <= self.base else position

    def count(self, after: int, until: int) -> int:
        """How many numbers follow the position `after`, up to `until`, without skipped ones."""
        after = max(after, self.base) if self.base else after
        skipped = (min(resumed - 1, until) - max(kept, after) for kept, resumed in self._gaps)
        return max(until - after - sum(each for each in skipped if each > 0), 0)

    def number_after(self, position: int) -> int:
        """The next number that is in no gap."""
        position = max(position, self.base) if self.base else position
        for kept, resumed in self._gaps:
            if kept <= position < resumed:
                position = resumed - 1
        return position + 1
