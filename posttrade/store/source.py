"""The events for the store, after a check that they continue the history that it has."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing, suppress
from typing import Final, Protocol, runtime_checkable

from replicated_exchange.cluster.codec import Refusal
from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.reader import EventReader, Piece, Position
from replicated_exchange.oms.queries import catalog
from replicated_exchange.posttrade.consumer import EventSource
from replicated_exchange.posttrade.dates import ZoneChanges, changes_at

_OPENING_LASTS_S: Final = 600.0
"""A writer that fails starts again within seconds, and must not fill the log with balances."""


@runtime_checkable
class Writer(Protocol):
    """The side of a StoreWriter that its source uses. The ledger's writer has it too."""

    gaps: Gaps
    lacks_start: bool
    last_event: tuple[int, int] | None

    def expect_exchange(self, exchange_id: str) -> None: ...


@runtime_checkable
class DatingWriter(Protocol):
    """A writer that gives dates to events. It may start behind the last event that states them."""

    zone_changes: ZoneChanges | None


class LateOpening:
    """Gets the opening balances for the writers that start after the first events were deleted.
    They would never learn an idle customer from the closes."""

    def __init__(self, restate: Callable[[], Awaitable[None]]) -> None:
        self._restate, self._turn, self._good_until_s = restate, asyncio.Lock(), 0.0

    async def request(self, nodes: EventReader) -> None:
        """It precedes the first write, so that no crash loses it."""
        try:
            _, has_customers = await catalog.HAS_CUSTOMERS.read(nodes.ask)
        except ValueError:  # a node of release 21407493
            return
        async with self._turn:
            if has_customers and system.monotonic() >= self._good_until_s:
                await self._restate()
                self._good_until_s = system.monotonic() + _OPENING_LASTS_S


class StoreSource:
    """A store in PostgreSQL outlives the data folder. An exchange that was reset has the same id,
    and uses the same epochs and numbers again, so only the time of an event shows the difference.

    `source` gives the events, and `nodes` answers the questions.
    """

    def __init__(
        self,
        source: EventSource,
        nodes: EventReader,
        writer: Writer,
        opening: LateOpening | None = None,
    ) -> None:
        self._source, self._nodes, self._writer, self._opening = source, nodes, writer, opening

    async def pieces(self, after: Position | None = None) -> AsyncGenerator[Piece]:
        writer = self._writer
        writer.gaps = await self._nodes.gaps()
        writer.expect_exchange(self._nodes.cluster_id)
        if isinstance(writer, DatingWriter):
            writer.zone_changes = await changes_at(self._nodes)
        if (last_stored := writer.last_event) is not None:
            event_seq, time_ns = last_stored
            await self._compare(event_seq, time_ns)
        writer.lacks_start = False
        is_empty, start = after is None, after or Position()
        for cursor in (start, None):
            try:
                async with aclosing(self._source.pieces(cursor)) as pieces:
                    async for piece in pieces:
                        is_empty = False
                        yield piece
                return
            except ClientRefused as refused:
                if refused.code is not Refusal.NOT_KEPT:
                    writer.gaps = await self._nodes.gaps()
                    raise
                if not is_empty or cursor is None:
                    raise
                writer.lacks_start = True
                if self._opening is not None:
                    await self._opening.request(self._nodes)

    async def _compare(self, number: int, time_ns: int) -> None:
        """Refuse a history in which the event has another time, or is none that the store reads."""
        times = None
        with suppress(ClientRefused):  # it is deleted, or the source is about to say the same
            batches = self._nodes.batches(Position(number=number - 1), Position(number=number))
            times = [batch.time_ns async for batch in batches if batch.events]
        if times is not None and times != [time_ns]:
            problem = f"event {number} differs between the nodes and the store"
            raise ClientRefused(problem, Refusal.OTHER_HISTORY)
