"""The reader of a process at the waiting site."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing
from typing import Any

from replicated_exchange.cluster.codec import Refusal
from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.reader import EventReader, Position, ReadBatch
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

    async def batches(
        self, after: Position | None = None, until: Position | None = None
    ) -> AsyncGenerator[ReadBatch, None]:
        while True:
            try:
                async with aclosing(self._own.batches(after, until)) as batches:
                    async for batch in batches:
                        after = batch.position
                        yield batch
                return
            except ClientRefused as refused:
                if refused.code is not Refusal.NOT_KEPT:
                    raise
                before, end = after, until or (await self.extent()).end
                async with aclosing(super().batches(after, end)) as batches:
                    async for batch in batches:
                        after = batch.position
                        yield batch
                if after == before:
                    raise
