"""Servers that stand at the address of a node, and are old, broken or no nodes at all."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager

from replicated_exchange.cluster.codec import FrameKind, frame
from replicated_exchange.cluster.settings import Address

OLD_REFUSAL = (
    "frame kind 1 with fields of types ['int', 'str', 'int', 'int', 'tuple', 'int', 'str']"
)
ODD_ANSWERS = {
    "older": frame((FrameKind.REFUSED, OLD_REFUSAL, 99)),
    "refuses without a code": frame((FrameKind.REFUSED, "no", 99)),
    "refuses with a new code": frame((FrameKind.REFUSED, "no", 99, "later", 1)),
    "web server": b"HTTP/1.1 400 Bad Request\r\n\r\n",
    "short frame": frame((FrameKind.WELCOME, 3)),
    "wrong types": frame((FrameKind.REFUSED, 1, "two")),
    "wrong answer": frame((FrameKind.ANSWER, 1, True, 7)),
    "silent": b"",
}
"""The first and only bytes of servers that are no good nodes."""


@asynccontextmanager
async def odd_node(answer):
    """Yield the address of a server that sends `answer` on each connection."""
    writers = []

    async def serve(reader, writer):
        writers.append(writer)
        try:
            await reader.read(1)
            writer.write(answer)
            while await reader.read(1 << 16):
                pass
        except ConnectionError:
            pass
        writer.close()

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    try:
        yield Address("127.0.0.1", server.sockets[0].getsockname()[1])
    finally:
        server.close()
        for writer in writers:
            writer.transport.abort()
