"""Connections that carry questions about sites to the nodes and to the witness."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from ssl import SSLContext
from typing import Any, Final, Protocol, TypeAlias

from replicated_exchange.cluster import codec
from replicated_exchange.cluster.codec import CodecError, FrameKind
from replicated_exchange.cluster.errors import Unreachable, refused_query
from replicated_exchange.cluster.network.resolver import Resolver
from replicated_exchange.cluster.network.tcp import TcpConnection
from replicated_exchange.cluster.server.failures import report_failure
from replicated_exchange.cluster.server.tls import WITNESS_NAME, dial_options, reason
from replicated_exchange.cluster.settings import Address
from replicated_exchange.cluster.sites.fence import FORMER_WITNESS, WITNESS
from replicated_exchange.cluster.sites.messages import SINK, Facts, Question, facts_of

TIMEOUT_S: Final = 2.0
_ANSWER_BYTES_MAX: Final = 1 << 20

Answer: TypeAlias = Facts | ValueError | Unreachable
"""A ValueError has the text of a refusal."""


def name_of(target: int) -> str:
    """A node or the witness in a sentence."""
    names = {WITNESS: "the witness", FORMER_WITNESS: "the former witness"}
    return names.get(target, f"node {target}")


class Asker(Protocol):
    """A node's connections to the other nodes and to the witness; see Links."""

    def ask_later(
        self, target: int, question: Question, done: Callable[[Answer], None]
    ) -> None: ...
    def close(self) -> None: ...


class Links:
    """One connection to each target, opened when needed, with one question at a time.

    `address_of(target)` raises KeyError for a target that is not known."""

    def __init__(
        self,
        address_of: Callable[[int], Address],
        tls: SSLContext | None,
        timeout_s: float = TIMEOUT_S,
    ) -> None:
        self._address_of = address_of
        self._tls = tls
        self._timeout_s = timeout_s
        self._resolver = Resolver()
        self._idle: dict[int, _Link] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    async def ask(self, target: int, question: Question) -> Answer:
        link = self._idle.pop(target, None)
        try:
            async with asyncio.timeout(self._timeout_s):
                address = self._address_of(target)
                if link is not None and link.address != address:
                    link.abort()
                if link is None or link.transport is None or link.address != address:
                    link = _Link(address)
                    await self._connect(link, target)
                is_answered, value = await link.ask(question)
            facts = facts_of(value) if is_answered else None
        except (OSError, TimeoutError, ValueError, KeyError, asyncio.CancelledError) as error:
            if link is not None:
                link.abort()
            if isinstance(error, asyncio.CancelledError):
                raise
            why = "no answer" if isinstance(error, TimeoutError) else reason(error)
            return Unreachable(f"{name_of(target)}: {why}")
        if self._idle.setdefault(target, link) is not link:
            link.abort()  # another question has run beside this one
        return refused_query(f"{name_of(target)}: {value}") if facts is None else facts

    async def _connect(self, link: _Link, target: int) -> None:
        options = dial_options(self._tls, target)
        if options and target in (WITNESS, FORMER_WITNESS):
            options["server_hostname"] = WITNESS_NAME
        await self._resolver.connect(lambda: link, link.address, **options)

    def ask_later(self, target: int, question: Question, done: Callable[[Answer], None]) -> None:
        """Ask in the background; `done` follows unless the links are closed."""

        async def run() -> None:
            done(await self.ask(target, question))

        task = asyncio.get_running_loop().create_task(run(), name=f"ask {name_of(target)}")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        task.add_done_callback(report_failure)

    def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        for link in self._idle.values():
            link.abort()
        self._idle.clear()


class _Link(TcpConnection):
    def __init__(self, address: Address) -> None:
        self.address = address
        self._frames = codec.FrameReader(_ANSWER_BYTES_MAX)
        self._answer: asyncio.Future[tuple[bool, Any]] | None = None

    async def ask(self, question: Question) -> tuple[bool, Any]:
        if self.transport is None:
            raise OSError("it closed the connection; see its log")
        self._answer = asyncio.get_running_loop().create_future()
        self.transport.write(codec.frame((FrameKind.QUERY, 1, SINK, question)))
        return await self._answer

    def data_received(self, data: bytes) -> None:
        try:
            for kind, *fields in map(codec.decode_node_frame, self._frames.feed(data)):
                if kind == FrameKind.REFUSED:
                    self._fail(fields[0])
                elif kind == FrameKind.ANSWER and self._answer and not self._answer.done():
                    self._answer.set_result((fields[1], fields[2]))
        except CodecError as error:
            self._fail(f"it sent an invalid frame ({error}): check its address")

    def connection_lost(self, exc: Exception | None) -> None:
        self.transport = None
        self._fail("it closed the connection; see its log")

    def _fail(self, why: str) -> None:
        if self._answer is not None and not self._answer.done():
            self._answer.set_exception(OSError(why))
        self.abort()
