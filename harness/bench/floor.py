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
import multiprocessing
import os
import socket
import time
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any, Final, cast

import uvloop

MESSAGE: Final = b"x" * 180  # about the size of an order or its report
ROUNDS: Final = 500
WARM_UP_ROUNDS: Final = 50


class _Onward(asyncio.Protocol):
    """The connection to the next process, and how many messages it has answered."""

    def __init__(self, hop: _Hop) -> None:
        self.transport: asyncio.Transport | None = None
        self._hop = hop
        self._received = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)  # uvloop's do not derive from it

    def data_received(self, data: bytes) -> None:
        self._received += len(data)
        self._hop.answered(self._received // len(MESSAGE))


class _Hop(asyncio.Protocol):
    """Forwards each message, syncs it to its file if it has one, and answers after the first answer
    from the next hops, or at once if there are none."""

    def __init__(self, descriptor: int | None) -> None:
        self.onward: list[_Onward] = []
        self._descriptor = descriptor
        self._transport: asyncio.Transport | None = None
        self._received = b""
        self._answered = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        self._received += data
        if len(self._received) < len(MESSAGE):
            return
        message, self._received = self._received, b""
        for onward in self.onward:
            assert onward.transport is not None
            onward.transport.write(message)
        if self._descriptor is not None:
            os.write(self._descriptor, message)
            os.fdatasync(self._descriptor)
        if not self.onward:
            self.answered(self._answered + 1)

    def answered(self, count: int) -> None:
        """A next hop has answered `count` messages."""
        if count > self._answered:
            self._answered = count
            assert self._transport is not None
            self._transport.write(MESSAGE)


def _serve(next_ports: list[int], journal: Path | None, told: Connection) -> None:
    """Run a hop until it is killed; sends its port first."""
    uvloop.run(_relay(next_ports, journal, told))


async def _relay(next_ports: list[int], journal: Path | None, told: Connection) -> None:
    loop = asyncio.get_running_loop()
    descriptor = None
    if journal is not None:
        descriptor = os.open(journal, os.O_WRONLY | os.O_CREAT, 0o600)
        # Space is reserved first, as the journal does: the sync then writes data and no metadata.
        os.posix_fallocate(descriptor, 0, len(MESSAGE) * (ROUNDS + WARM_UP_ROUNDS))
        os.fsync(descriptor)
    hop = _Hop(descriptor)
    for port in next_ports:
        _, onward = await loop.create_connection(lambda: _Onward(hop), "127.0.0.1", port)
        hop.onward.append(onward)
    server = await loop.create_server(lambda: hop, "127.0.0.1", 0)
    told.send(server.sockets[0].getsockname()[1])
    await server.serve_forever()


class _Hops:
    """Processes in a row; those started last stand in front."""

    def __init__(self, folder: Path) -> None:
        self._context: Any = multiprocessing.get_context("spawn")
        self._folder = folder
        self._processes: list[Any] = []

    def add(self, *next_ports: int, syncs: bool) -> int:
        """Start one; returns its port."""
        told, tell = self._context.Pipe(duplex=False)
        journal = self._folder / f"floor-{len(self._processes)}" if syncs else None
        process = self._context.Process(
            target=_serve, args=(list(next_ports), journal, tell), daemon=True
        )
        process.start()
        self._processes.append(process)
        port: int = told.recv()
        return port

    def close(self) -> None:
        """Kill all, and remove their files."""
        for number, process in enumerate(self._processes):
            process.kill()
            process.join()
            (self._folder / f"floor-{number}").unlink(missing_ok=True)


def measure_floor_ns(folder: Path) -> list[int]:
    """Round-trip times in ns of ROUNDS messages by way of one follower; `folder` is on the disk
    that journals are on."""
    hops = _Hops(folder)
    try:
        follower = hops.add(syncs=True)
        return _round_trips(hops.add(hops.add(follower, syncs=False), syncs=False))
    finally:
        hops.close()


def measure_group_ns(folder: Path) -> list[int]:
    """The same in a group of three, all of which sync."""
    hops = _Hops(folder)
    try:
        followers = hops.add(syncs=True), hops.add(syncs=True)
        return _round_trips(hops.add(hops.add(*followers, syncs=True), syncs=False))
    finally:
        hops.close()


def _round_trips(port: int) -> list[int]:
    with socket.create_connection(("127.0.0.1", port)) as client:
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return [_round_trip(client) for _ in range(WARM_UP_ROUNDS + ROUNDS)][WARM_UP_ROUNDS:]


def _round_trip(client: socket.socket) -> int:
    begun_ns = time.perf_counter_ns()
    client.sendall(MESSAGE)
    client.recv(len(MESSAGE), socket.MSG_WAITALL)
    return time.perf_counter_ns() - begun_ns
