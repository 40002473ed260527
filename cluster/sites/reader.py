"""The reader of a process at the waiting site."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing
from typing import Any

from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.reader import EventReader, Piece, Position
from replicated_exchange.cluster.settings import Address


class SiteReader(EventReader):
    """Reads from the nodes of its `own` site, so that a promotion keeps what it has read.

    The other `nodes` answer its questions, which need the leader. They also give the events that
    its own nodes have skipped by copying a snapshot.
    """

    def __init__(
        self, name: str, nodes: Mapping[int, Address], own: Mapping[int, Address], **options: Any
    ) -> None:
        super().__init__(name, nodes, **options)
        self._own = EventReader(name, own, **options)

    async def pieces(
        self, after: Position | None = None, until: Position | None = None
    ) -> AsyncGenerator[Piece]:
        while True:
            try:
                async with aclosing(self._own.pieces(after, until)) as pieces:
                    async for piece in pieces:
                        after = piece[-1].position
                        yield piece
                return
            except ClientRefused as refused:
                if not refused.lacks_event:
                    raise
                before, end = after, until or (await self.extent()).end
                async with aclosing(super().pieces(after, end)) as pieces:
                    async for piece in pieces:
                        after = piece[-1].position
                        yield piece
                if after == before:
                    raise
