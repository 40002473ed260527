"""The client of the nodes' note boards (cluster/client_port/note_board.py).

A note goes to the nodes of both sites, and is read from those of the reader's own site. So a site
has the notes of the other one after it is lost, and no reader waits for a lost site.
"""

from __future__ import annotations

import asyncio
import ssl
import zlib
from collections.abc import Callable
from functools import partial
from typing import Any, Final, NamedTuple

from replicated_exchange.cluster.client_port.note_board import (
    PIECE_BYTES,
    PIECES_MAX,
    SINK,
    Heading,
    heading_of,
)
from replicated_exchange.cluster.codec import CodecError, FrameKind
from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.network.directory import NodeDirectory
from replicated_exchange.cluster.network.resolver import Resolver
from replicated_exchange.cluster.reader import SILENCE_S, NodeConnection
from replicated_exchange.cluster.server.failures import report_failure
from replicated_exchange.cluster.server.tls import dial_options

REPEAT_S: Final = 20.0
"""A node that has restarted has the notes again after this time."""
_RETRY_S: Final = 2.0
_STRAGGLERS_S: Final = 0.2
_FAILURES: Final = (OSError, TimeoutError, CodecError, ClientRefused, ValueError, KeyError)


class Found(NamedTuple):
    """A note, and a node that has it."""

    heading: Heading
    node_id: int


class Notes:
    """The notes of the client ID `owner`, at the site `site`. `near` are the nodes of that site.
    `cluster_id` returns "" while the exchange is not known, and no node answers then."""

    def __init__(
        self,
        owner: str,
        site: str,
        nodes: NodeDirectory,
        near: NodeDirectory,
        tls: ssl.SSLContext | None,
        cluster_id: Callable[[], str],
    ) -> None:
        self.site = site
        self._owner, self._nodes, self._near = owner, nodes, near
        self._tls, self._cluster_id = tls, cluster_id
        self._resolver = Resolver()
        self._idle: dict[int, NodeConnection] = {}
        self._own: dict[str, tuple[Heading, bytes]] = {}
        self._senders: dict[int, asyncio.Task[None]] = {}
        self._due_s: dict[int, float] = {}

    def write(self, subject: str, label: tuple[int, ...], packed: bytes) -> None:
        """Replace a note; `packed` is a result of `pack_note`. `send` passes it on."""
        earlier = self._own.get(subject)
        if earlier is None or (earlier[0].label, earlier[1]) != (label, packed):
            stamp = max(system.time_ns(), earlier[0].stamp + 1 if earlier else 0)
            count = -(-len(packed) // PIECE_BYTES)
            self._own[subject] = Heading(subject, self.site, stamp, label, count), packed
            self._due_s.clear()

    def send(self) -> None:
        """Start to give the notes to the nodes that may lack them. Call it periodically."""
        for node_id in self._nodes if self._own else ():
            if node_id not in self._senders and self._due_s.get(node_id, 0) <= system.monotonic():
                self._senders[node_id] = task = asyncio.create_task(self._give(node_id))
                task.add_done_callback(report_failure)

    async def flush(self, timeout_s: float) -> None:
        """Give the notes to all nodes that answer within this time."""
        for task in self._senders.values():
            task.cancel()
        self._senders.clear()
        self._due_s.clear()
        self.send()
        if self._senders:
            await asyncio.wait(self._senders.values(), timeout=timeout_s)

    async def find(self, subject: str) -> dict[str, Found]:
        """The latest note of each site. A silent node is not awaited once another has answered."""
        tasks = {asyncio.create_task(self._list(node)): node for node in self._near}
        try:
            for each in asyncio.as_completed(tasks):
                if await each is not None:
                    await asyncio.wait(tasks, timeout=_STRAGGLERS_S)
                    break
            lists = {node: task.result() or () for task, node in tasks.items() if task.done()}
        finally:
            for task in tasks:
                task.cancel()
        found = [Found(each, node) for node, listed in lists.items() for each in listed]
        found.sort(key=lambda one: (one.heading.stamp, one.node_id))
        return {one.heading.site: one for one in found if one.heading.subject == subject}

    async def read(self, found: Found) -> bytes | None:
        """The content of a note; None if the node no longer gives it."""
        heading, node_id = found
        try:
            pieces = [
                await self._ask(node_id, "get", tuple(heading), index, b"")
                for index in range(heading.piece_count)
            ]
            return zlib.decompress(b"".join(pieces))
        except (*_FAILURES, zlib.error, TypeError):
            return None

    def close(self) -> None:
        for task in self._senders.values():
            task.cancel()
        for connection in self._idle.values():
            connection.abort()
        self._senders.clear()
        self._idle.clear()

    def _heard(self, node_id: int, cluster_id: str, row: Any) -> None:
        for directory in (self._nodes, self._near):
            directory.heard(node_id, cluster_id, row)

    async def _list(self, node_id: int) -> list[Heading] | None:
        try:
            listed = [heading_of(each) for each in await self._ask(node_id, "list")]
        except (*_FAILURES, TypeError):
            return None
        if not any(each.site == self.site for each in listed):  # the node has restarted
            self._due_s.pop(node_id, None)
        return listed

    async def _give(self, node_id: int) -> None:
        self._due_s[node_id] = system.monotonic() + REPEAT_S
        try:
            listed = await self._ask(node_id, "list")
            for heading, packed in list(self._own.values()):
                for index in range(heading.piece_count) if heading not in listed else ():
                    piece = packed[index * PIECE_BYTES : (index + 1) * PIECE_BYTES]
                    await self._ask(node_id, "put", tuple(heading), index, piece)
        except _FAILURES:
            self._due_s[node_id] = system.monotonic() + _RETRY_S
        del self._senders[node_id]

    async def _ask(self, node_id: int, *request: Any) -> Any:
        if not (cluster_id := self._cluster_id()):
            raise ValueError("the exchange is not known yet")
        connection = self._idle.pop(node_id, None)
        try:
            if connection is None or connection.transport is None:
                connection = new = NodeConnection(partial(self._heard, node_id))
                async with asyncio.timeout(SILENCE_S):
                    options = dial_options(self._tls, node_id)
                    await self._resolver.connect(lambda: new, self._nodes[node_id], **options)
            connection.send(FrameKind.QUERY, 1, SINK, (cluster_id, self._owner, *request))
            _, is_answered, value = await connection.receive(FrameKind.ANSWER)
        except BaseException:
            if connection is not None:
                connection.abort()
            raise
        if self._idle.setdefault(node_id, connection) is not connection:
            connection.abort()
        if not is_answered:
            raise ValueError(value)
        return value


def pack_note(content: bytes) -> bytes:
    """Compress a note, which also gives it a checksum. Raises ValueError if it is too long."""
    packed, most = zlib.compress(content, 1), PIECES_MAX * PIECE_BYTES
    if len(packed) > most:
        raise ValueError(f"its copy has {len(packed):,} bytes, and the nodes take {most:,}")
    return packed
