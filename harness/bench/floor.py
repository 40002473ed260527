"""The machine's floor for one order: the same messages and syncs, and no other work.

An order goes client -> gateway -> leader -> follower and its acknowledgement all the way back: six
messages over loopback TCP. The floor of one follower has one fdatasync, that of the follower. In a
group of three the leader sends to two followers and syncs as well, as the exchange does: three
nodes share the disk, and the first follower's answer counts.

The processes use the same event loop as gateways and nodes; the client is a plain socket, as in
every measurement.
"""

from __future__ import annotations

import asyncio
import os
import socket
import tempfile
import time
from contextlib import ExitStack
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Final, cast

from replicated_exchange.harness.bench.child import child

MESSAGE: Final = b"x" * 180  # about the size of an order or its report
ROUNDS: Final = 500
WARM_UP_ROUNDS: Final = 50


class _Onward(asyncio.Protocol):
    """The connection to the next process, and how many messages it has answered."""

    def __init__(self, hop: _Hop) -> None:
        self._hop = hop
        self._received = 0

    def data_received(self, data: bytes) -> None:
        self._received += len(data)
        self._hop.answered(self._received // len(MESSAGE))


class _Hop(asyncio.Protocol):
    """Forwards each message, syncs it to its file if it has one, and answers after the first answer
    from the next hops, or at once if there are none."""

    def __init__(self, descriptor: int | None) -> None:
        self.onward: list[asyncio.Transport] = []
        self._descriptor = descriptor
        self._received = b""
        self._answered = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)  # uvloop's do not derive from it

    def data_received(self, data: bytes) -> None:
        self._received += data
        if len(self._received) < len(MESSAGE):
            return
        message, self._received = self._received, b""
        for onward in self.onward:
            onward.write(message)
        if self._descriptor is not None:
            os.write(self._descriptor, message)
            os.fdatasync(self._descriptor)
        if not self.onward:
            self.answered(self._answered + 1)

    def answered(self, count: int) -> None:
        """A next hop has answered `count` messages."""
        if count > self._answered:
            self._answered = count
            self._transport.write(MESSAGE)


async def _serve(next_ports: tuple[int, ...], folder: Path | None, pipe: Connection) -> None:
    """Run a hop until it is killed; sends its port first. With a `folder` it syncs there."""
    loop = asyncio.get_running_loop()
    descriptor = None
    if folder is not None:
        descriptor, journal = tempfile.mkstemp(dir=folder)
        os.unlink(journal)
        # Space is reserved first, as the journal does: the sync then writes data and no metadata.
        os.posix_fallocate(descriptor, 0, len(MESSAGE) * (ROUNDS + WARM_UP_ROUNDS))
        os.fsync(descriptor)
    hop = _Hop(descriptor)
    for port in next_ports:
        onward, _ = await loop.create_connection(lambda: _Onward(hop), "127.0.0.1", port)
        hop.onward.append(onward)
    server = await loop.create_server(lambda: hop, "127.0.0.1", 0)
    pipe.send(server.sockets[0].getsockname()[1])
    await server.serve_forever()


def _start(stack: ExitStack, *next_ports: int, syncs_in: Path | None = None) -> int:
    """Start a hop in front of others; returns its port."""
    port: int = stack.enter_context(child(_serve, next_ports, syncs_in)).greeting
    return port


def measure_floor_ns(folder: Path) -> list[int]:
    """Round-trip times in ns through one follower; `folder` is on the disk of the journals."""
    with ExitStack() as stack:
        leader = _start(stack, _start(stack, syncs_in=folder))
        return round_trips_ns(_start(stack, leader))


def measure_group_ns(folder: Path) -> list[int]:
    """The same in a group of three, all of which sync."""
    with ExitStack() as stack:
        followers = [_start(stack, syncs_in=folder) for _ in range(2)]
        leader = _start(stack, *followers, syncs_in=folder)
        return round_trips_ns(_start(stack, leader))


def round_trips_ns(port: int, rounds: int = ROUNDS) -> list[int]:
    """Send MESSAGE to a local port and wait for the answer, `rounds` times after a warm-up."""
    with socket.create_connection(("127.0.0.1", port)) as client:
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return [_round_trip(client) for _ in range(WARM_UP_ROUNDS + rounds)][WARM_UP_ROUNDS:]


def _round_trip(client: socket.socket) -> int:
    begun_ns = time.perf_counter_ns()
    client.sendall(MESSAGE)
    client.recv(len(MESSAGE), socket.MSG_WAITALL)
    return time.perf_counter_ns() - begun_ns
