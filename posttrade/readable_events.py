"""Finds the end of a stretch of events that is damaged on all nodes."""

from __future__ import annotations

from contextlib import aclosing

from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.reader import EventReader, Position


async def first_readable(nodes: EventReader, after: int) -> tuple[int, int]:
    """The number and the time of the first event behind `after` that a node can read; the next
    number and the present time if there is none. The steps double, so a few good events between two
    damaged blocks may be passed over."""
    gaps, (first, end) = await nodes.gaps(), await nodes.extent()

    async def time_of(number: int) -> int | None:
        if number > end.number:
            return system.time_ns()
        before = Position(number=gaps.at_or_before(number - 1))
        try:
            async with aclosing(nodes.batches(before, Position(number=number))) as found:
                return (await anext(found)).time_ns
        except ClientRefused as refused:
            if refused.lacks_event:
                return None
            raise

    bad, step = max(after, first - 1), 1
    while (time_ns := await time_of(good := min(bad + step, end.number + 1))) is None:
        bad, step = good, 2 * step
    while good - bad > 1:
        middle = (bad + good) // 2
        if (earlier_ns := await time_of(middle)) is None:
            bad = middle
        else:
            good, time_ns = middle, earlier_ns
    return good, time_ns
