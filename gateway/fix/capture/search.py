"""Finds the place in a log at which a snapshot starts, without reading the earlier days."""

from __future__ import annotations

from contextlib import aclosing
from typing import Final, NamedTuple

from replicated_exchange.cluster.reader import EventReader, Extent, Position, ReadBatch

NEAR_EVENTS: Final = 100_000
"""A node passes so many events in the time that a few more probes would take."""


class Start(NamedTuple):
    """No event up to number `after` has the wanted time. If the nodes have deleted some that may
    have it, `kept_from_ns` is a time from which on they have all; else it is None."""

    after: int
    kept_from_ns: int | None = None


async def find_start(reader: EventReader, extent: Extent, time_ns: int, now_ns: int) -> Start:
    """A place shortly before the first event of this time or a later one. Raises as the reader."""
    gaps = await reader.gaps()
    low, high = max(extent.first - 1, gaps.base), extent.end.number
    if gaps.count(0, low):
        oldest = await _probe(reader, low, extent)
        if oldest is None or oldest.time_ns >= time_ns:
            return Start(low, now_ns if oldest is None else oldest.time_ns)
    while gaps.count(low, high) > NEAR_EVENTS:
        middle = (low + high) // 2
        gap = gaps.around(middle)
        batch = await _probe(reader, middle if gap is None else gap.resumed - 1, extent)
        if batch is not None and batch.time_ns < time_ns:
            low = batch.position.number
        else:
            high = middle if gap is None else gap.kept
    return Start(low)


async def _probe(reader: EventReader, after: int, extent: Extent) -> ReadBatch | None:
    async with aclosing(reader.batches(Position(number=after), extent.end)) as batches:
        return await anext(batches, None)
