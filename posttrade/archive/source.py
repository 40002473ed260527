"""An EventSource that reads the archive wherever the nodes have deleted the next event, or
cannot read it."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Collection, Iterator, Sequence
from contextlib import aclosing
from typing import TYPE_CHECKING, Final

from replicated_exchange.cluster.codec import Refusal
from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.reader import EventReader, Piece, Position, ReadBatch
from replicated_exchange.posttrade.archive.history import history
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.same_history import is_foreign, is_of_a_copy, of_a_copy

if TYPE_CHECKING:
    from replicated_exchange.posttrade.archive.manifest import Manifest
    from replicated_exchange.posttrade.archive.reading import Archive

_PIECE_EVENTS: Final = 2_000


class ArchiveThenNodes:
    """`kinds` are those that `reader` gets. The archive is opened only when it is needed, so its
    outage does not stop a consumer that is up to date."""

    def __init__(
        self, open_archive: Callable[[], Archive], reader: EventReader, kinds: Collection[int]
    ) -> None:
        self._open_archive, self._reader, self._kinds = open_archive, reader, kinds

    async def pieces(self, after: Position | None = None) -> AsyncGenerator[Piece]:
        """As EventReader.pieces; also raises Unavailable and OSError."""
        while True:
            try:
                async with aclosing(self._reader.pieces(after or Position())) as of_nodes:
                    async for piece in of_nodes:
                        after = piece[-1].position
                        yield piece
            except ClientRefused as refused:
                if not refused.lacks_event:
                    raise
                if refused.code is Refusal.UNREADABLE:  # no later start may hide a damaged event
                    after = after or Position()
                before = after
                async with aclosing(self._archived(after)) as archived:
                    async for piece in archived:
                        after = piece[-1].position
                        yield piece
                if after is None:  # the archive is empty, and will start where the nodes do
                    after = Position(number=(await self._reader.extent()).first - 1)
                elif after == before:
                    raise

    async def _archived(self, after: Position | None) -> AsyncGenerator[Piece]:
        gaps, (_, end) = await self._reader.gaps(), await self._reader.extent()
        archive = await asyncio.to_thread(self._open_archive)
        await check_archive(
            self._reader, archive.location, await asyncio.to_thread(archive.segments)
        )
        batches = archive.batches(after, self._kinds, gaps)
        while piece := await asyncio.to_thread(_take, batches):
            yield [
                one._replace(behind=gaps.count(one.position.number, end.number)) for one in piece
            ]


async def check_archive(nodes: EventReader, location: str, segments: Sequence[Manifest]) -> None:
    """Raise Unavailable for the archive of another exchange or history. It may have events that a
    restore has lost."""
    spans = history(segments, await nodes.gaps())
    if segments and (found := segments[-1].exchange_id) != nodes.cluster_id:
        raise Unavailable(
            f"{location} is the archive of exchange {found}, not of {nodes.cluster_id}: "
            "correct [archive]"
        )
    if spans and await is_of_a_copy(nodes, spans[-1].last_event):
        raise of_a_copy(location)
    if spans and await is_foreign(nodes, spans[-1].last_event, spans[-1].segment.last_time_ns):
        raise Unavailable(
            f"{location} holds events that the nodes never had, for example after `exchange "
            "reset`: give the exchange a new archive in [archive]. `exchange audit` reads the "
            "old one with --archive"
        )


def _take(batches: Iterator[ReadBatch]) -> list[ReadBatch]:
    piece, events = [], 0
    for batch in batches:
        piece.append(batch)
        if (events := events + len(batch.events)) >= _PIECE_EVENTS:
            break
    return piece
