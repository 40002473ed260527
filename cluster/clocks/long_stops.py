"""The age of records, without the long stops of the process that deletes them.

A start with a date far in the future looks like a start after a long stop, and a deletion cannot be
taken back. So such a stop adds nothing to the age of a record. If the stop was real, the records
from before it stay for the rest of their term.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from replicated_exchange.cluster.machine.system import current

DAY_NS: Final = 86_400 * 10**9
SUSPICIOUS_NS: Final = 90 * DAY_NS
"""A shorter stop counts, so that an exchange that runs now and then still deletes in time."""


class LongStops(NamedTuple):
    """`seen_ns` is the last time at which the process ran; 0 if it is not known."""

    seen_ns: int = 0
    spans_ns: tuple[tuple[int, int], ...] = ()

    def at(self, now_ns: int) -> LongStops:
        """The stops up to a time. Setting a wrong clock back therefore undoes its stop."""
        spans = (*self.spans_ns, (self.seen_ns or now_ns, now_ns))
        past = ((start, min(end, now_ns)) for start, end in spans)
        return LongStops(now_ns, tuple(each for each in past if each[1] - each[0] >= SUSPICIOUS_NS))

    def kept_from_ns(self, now_ns: int, kept_ns: int) -> int:
        """The time of the oldest record that is not yet older than `kept_ns`."""
        first_ns = now_ns - kept_ns
        for start_ns, end_ns in reversed(self.at(now_ns).spans_ns):
            if first_ns < end_ns:
                first_ns -= end_ns - start_ns
        return max(first_ns, 0)


def kept_from_ns(now_ns: int, kept_ns: int) -> int:
    """The same, with the stops of this process. All deletions by date go through it."""
    return LongStops(*current().long_stops).kept_from_ns(now_ns, kept_ns)


def kept_from_s(now_s: int, kept_days: int) -> int:
    """The same in seconds."""
    return kept_from_ns(now_s * 10**9, kept_days * DAY_NS) // 10**9
