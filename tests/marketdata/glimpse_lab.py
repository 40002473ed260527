"""A market-data process after some trading, and GLIMPSE clients of raw packets."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from multicast_lab import Lab, a_lab, a_server, until

from replicated_exchange.marketdata.server import MarketDataServer
from replicated_exchange.protocols import itch50, soupbintcp
from replicated_exchange.protocols import itch50_messages as m
from replicated_exchange.protocols.soupbintcp import Direction, Packet, PacketReader

LOGIN = soupbintcp.encode_login_request("GLIMPS", "password", "", 1)


class Client:
    """A TCP connection to a GLIMPSE server."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader = reader
        self.writer = writer

    async def packets(self) -> list[Packet]:
        """Everything until the server closes."""
        packets = PacketReader(Direction.SERVER_TO_CLIENT)
        found = []
        try:
            while data := await self.reader.read(1 << 16):
                found += packets.feed(data)
        except ConnectionResetError:
            pass
        return found

    async def answer(self, data: bytes) -> list[Packet]:
        """What comes back for `data`, until the server closes."""
        self.writer.write(data)
        return await self.packets()


@asynccontextmanager
async def a_client(server: MarketDataServer) -> AsyncIterator[Client]:
    reader, writer = await asyncio.open_connection(*server.glimpse.listener.address)
    try:
        yield Client(reader, writer)
    finally:
        writer.transport.abort()


@asynccontextmanager
async def trading(folder: Path, **glimpse: Any) -> AsyncIterator[tuple[Lab, MarketDataServer]]:
    """A lab with some trading behind it, and a market-data process that is ready."""
    settings = {f"glimpse_{name}": value for name, value in glimpse.items()}
    async with a_lab(folder) as lab, a_server(lab, **settings) as server:
        lab.publish(0)
        await lab.publish_many(60)
        await until(lambda: server.books.not_ready() is None, "ready")
        await until(lambda: server.books.receiver.next_sequence_number == lab.position, "caught up")
        yield lab, server


async def ask(server: MarketDataServer, data: bytes) -> list[Packet]:
    async with a_client(server) as client:
        return await client.answer(data)


def messages_of(packets: list[Packet]) -> list[bytes]:
    """Messages of a whole snapshot, G included."""
    (first, accepted), *data, last = packets
    assert (first, accepted) == (b"A", b"TEST000001" + b"1".rjust(20))
    assert last == (b"Z", b"")
    assert {kind for kind, _ in data} == {b"S"}
    return [payload for _, payload in data]


async def many_orders(lab: Lab, server: MarketDataServer, count: int) -> None:
    """Orders in the books that the exchange need not know of, so many that they fill buffers."""
    for number in range(count):
        order = m.AddOrder(
            1, 0, server.books.depth.timestamp, (1 << 40) + number, "B", 1, "AAPL", 100
        )
        server.books.depth._add_order(itch50.encode(order))


def slow_socket(server: MarketDataServer) -> socket.socket:
    slow = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
    slow.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4_096)
    slow.connect(server.glimpse.listener.address)
    slow.setblocking(False)
    return slow
