"""The node's end of the socket to its signer, and the messages on it."""

from __future__ import annotations

import asyncio
import socket
from pathlib import Path
from typing import Any, Final, NamedTuple

from replicated_exchange.cluster.codec import pack, unpack
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.membership import with_addresses
from replicated_exchange.cluster.replication.member_view import configured_membership
from replicated_exchange.cluster.settings import NodeSettings
from replicated_exchange.posttrade.audit.leaves import Tree
from replicated_exchange.posttrade.audit.questions import Answer, State

LENGTH_BYTES: Final = 4


class Situation(NamedTuple):
    """The node's trees, and the events that are in its files."""

    trees: list[Tree]
    oldest_event: int
    last_event: int


class Progress(NamedTuple):
    """The signer's state after a request."""

    signed_event: int = 0
    lacking: tuple[str, ...] = ()
    """The names of the trees that it cannot continue from its own files."""
    needs_tree: bool = False
    """No node can continue the newest tree."""
    hashed_event: int = 0


def framed(message: bytes) -> bytes:
    return len(message).to_bytes(LENGTH_BYTES) + message


class SignerLink:
    """A request starts the process unless it runs."""

    def __init__(self, settings: NodeSettings, folder: Path, events: Path) -> None:
        own, tls = settings.node_id, settings.tls
        nodes = configured_membership(settings).nodes
        if settings.learned is not None:
            nodes = with_addresses(settings.learned, nodes).nodes
        peers = [(each.id, each.client) for each in nodes if each.id != own]
        files = (
            [] if tls is None else [str(tls.certificate), str(tls.private_key), str(tls.authority)]
        )
        self._greeting = framed(pack((own, str(folder), str(events), peers, files)))
        self._process: system.Helper | None = None
        self._streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None
        self._is_greeted = False

    async def call(self, situation: Situation, request: tuple[Any, ...]) -> tuple[Answer, Progress]:
        """One call at a time."""
        try:
            reader, writer = self._streams or await self.start()
            if not self._is_greeted:
                self._is_greeted = True
                writer.write(self._greeting)
            writer.write(framed(pack((situation, request))))
            length = int.from_bytes(await reader.readexactly(LENGTH_BYTES))
            answer, progress = unpack(await reader.readexactly(length))
        except (OSError, asyncio.IncompleteReadError) as error:
            await asyncio.to_thread(self._end_process)
            self.close()
            why = f" ({error})" if isinstance(error, OSError) else ""
            sentence = f"the signing process has exited{why}; the next request starts another one"
            return Answer(State.FAILED, sentence), Progress()
        return Answer(*answer), Progress(*progress)

    async def start(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Start the process, which opens no file before its first request. Raises OSError."""
        ours, theirs = socket.socketpair()
        with theirs:
            self._streams = await asyncio.open_unix_connection(sock=ours)
            self._process = system.start_helper(
                "replicated_exchange.posttrade.audit.signer", theirs
            )
        self._is_greeted = False
        return self._streams

    def _end_process(self) -> None:
        process, self._process = self._process, None
        if process is not None:
            process.kill()
            process.wait()

    def close(self) -> None:
        self._end_process()
        if self._streams is not None:
            self._streams[1].close()
            self._streams = None
