"""Connections that come about at the very moment at which they are given up.

The kernel repeats a lost SYN after a second, and a second is what dialling may take: after a cut of
the network the two meet. uvloop then closes the connection, and does not tell its protocol.
"""

import asyncio
from collections.abc import Callable
from typing import Any

import local_cluster
import pytest
import uvloop
from members import member
from node_process import address

from replicated_exchange.cluster import client
from replicated_exchange.cluster.client import ClusterClient, ConnectionState, NodeLink
from replicated_exchange.cluster.codec import TEMPORARY, FrameKind, FrameReader, frame, unpack
from replicated_exchange.cluster.network import transport
from replicated_exchange.cluster.network.transport import PeerNetwork
from replicated_exchange.cluster.tools import admin
from replicated_exchange.embedded.ports import free_port
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.oms.commands import ClockTick, CommandKind


def given_up_when_made(monkeypatch: pytest.MonkeyPatch, protocol: type[Any]) -> Callable[[], bool]:
    """The time-out of the first connection that a `protocol` has dialled strikes just as it is
    made. Returns whether that has happened."""
    timeouts: list[Any] = []
    make_timeout, connection_made = asyncio.timeout, protocol.connection_made
    struck: list[bool] = []

    def timeout(delay_s: float) -> asyncio.Timeout:
        timeouts.append(make_timeout(delay_s))
        return timeouts[-1]

    def made(self: Any, connection: asyncio.BaseTransport) -> None:
        connection_made(self, connection)
        if not struck and getattr(self, "dials", 1) is not None:
            struck.append(True)
            timeouts[-1]._on_timeout()

    monkeypatch.setattr(asyncio, "timeout", timeout)
    monkeypatch.setattr(protocol, "connection_made", made)
    return lambda: bool(struck)


async def until(fact: Callable[[], bool]) -> None:
    await local_cluster.until(fact, "the connections are as the test expects")


def test_a_client_dials_again(monkeypatch: pytest.MonkeyPatch) -> None:
    struck = given_up_when_made(monkeypatch, NodeLink)
    connections: list[asyncio.StreamWriter] = []

    async def run() -> None:
        server = await asyncio.start_server(lambda _, w: connections.append(w), "127.0.0.1", 0)
        port = server.sockets[0].getsockname()[1]
        one = ClusterClient("fix-1", {1: address(port)}, on_batch=lambda batch: None)
        starting = asyncio.ensure_future(one.start())
        await until(lambda: len(connections) > 1)
        starting.cancel()
        await one.close()
        server.close()

    uvloop.run(run())
    assert struck()


def test_a_node_dials_its_peer_again(monkeypatch: pytest.MonkeyPatch) -> None:
    struck = given_up_when_made(monkeypatch, transport._Link)

    async def run() -> None:
        addresses = {node_id: address(free_port()) for node_id in (1, 2)}
        nodes = [
            PeerNetwork(
                node_id,
                addresses,
                addresses[node_id],
                on_message=lambda peer_id, epoch, message: None,
                on_connected=lambda peer_id, epoch: None,
                on_disconnected=lambda peer_id, epoch: None,
                first_epoch=1,
                members=member(),
            )
            for node_id in (1, 2)
        ]
        for node in nodes:
            await node.start()
        await until(lambda: [node.connected for node in nodes] == [[2], [1]])
        for node in nodes:
            await node.close()

    uvloop.run(run())
    assert struck()


def test_a_silent_connection_makes_room_for_the_next_process_of_its_node() -> None:
    """A host that loses its power hangs up on nobody. Its node comes back as another process, and
    is refused for as long as the old connection stands."""
    others = member()

    async def dial(port: int, process: int) -> bool:
        """Whether node 2 is let in; it says nothing after that."""
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        hello = {"type": "hello", "version": 2, "from": 2, "to": 1, "epoch": process}
        writer.write(frame(hello | {"process": process, "about": others.introduction(1)}))
        (answer,) = [unpack(body) for body in FrameReader(1024).feed(await reader.read(1024))]
        if answer["type"] == "hello":
            writer.write(frame({"type": "welcome"}))
        open_connections.append(writer)
        return bool(answer["type"] == "hello")

    open_connections: list[asyncio.StreamWriter] = []

    async def run() -> None:
        network = PeerNetwork(
            1,
            {node_id: address(1) for node_id in (1, 2)},
            address(0),
            on_message=lambda peer_id, epoch, message: None,
            on_connected=lambda peer_id, epoch: None,
            on_disconnected=lambda peer_id, epoch: None,
            first_epoch=1,
            members=member(),
        )
        await network.start()
        port = network.listener.address.port
        assert await dial(port, process=1)
        await until(lambda: network.connected == [2])
        assert not await dial(port, process=2)
        await until(lambda: network.connected == [])
        assert await dial(port, process=2)
        await network.close()

    uvloop.run(run())


def test_a_node_keeps_nothing_of_those_who_are_no_members() -> None:
    """On a port without TLS there may be any number of them, each with a number of its own."""

    async def run() -> None:
        network = PeerNetwork(
            1,
            {node_id: address(1) for node_id in (1, 2, 3)},
            address(0),
            on_message=lambda peer_id, epoch, message: None,
            on_connected=lambda peer_id, epoch: None,
            on_disconnected=lambda peer_id, epoch: None,
            first_epoch=1,
            members=member(),
        )
        await network.start()
        port = network.listener.address.port
        for stranger in range(4, 40):
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            hello = {"type": "hello", "version": 2, "from": stranger, "to": 1, "epoch": 1}
            writer.write(frame(hello))
            assert b"is not a member; members are [1, 2, 3]" in await reader.read()
            writer.close()
        assert network.refusals == {}
        await network.close()

    uvloop.run(run())


def test_a_lost_leader_ends_every_pause_before_the_next_attempt() -> None:
    """Else a node that was down for a while, and leads as soon as it is back, waits for its
    gateways for as long as such a pause lasts."""

    async def run() -> None:
        one = ClusterClient("fix-1", {}, on_batch=lambda batch: None)
        one._loop = asyncio.get_running_loop()
        resting = asyncio.create_task(one._rest(1_000.0))
        one._tasks.append(resting)
        await asyncio.sleep(0)
        one._lose_leader()
        async with asyncio.timeout(scaled(10.0)):
            assert await resting == client._LONGEST_PAUSE_S
            assert await one._rest(1_000.0) == 1.5 * client._FIRST_PAUSE_S

    uvloop.run(run())


async def full_node(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """A node that answers queries and has no place for any client."""
    frames = FrameReader(1 << 20)
    while not writer.is_closing() and (data := await reader.read(1 << 16)):
        for kind, *fields in map(unpack, frames.feed(data)):
            if kind == FrameKind.HELLO:
                writer.write(frame((FrameKind.REFUSED, "all places are taken", TEMPORARY)))
                writer.close()
                break
            status = {"node_id": 1, "ready": True, "term": 1, "applied_index": 1}
            answer = status if tuple(fields[-1]) == ("status",) else "pong"
            writer.write(frame((FrameKind.ANSWER, fields[0], True, answer)))


def test_a_client_for_which_there_is_no_place_says_so_once_rests_and_comes_again(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    rests: list[float] = []

    async def rest(self: ClusterClient, pause_s: float) -> float:
        rests.append(pause_s)
        await asyncio.sleep(0)
        return pause_s

    monkeypatch.setattr(ClusterClient, "_rest", rest)

    async def run() -> None:
        server = await asyncio.start_server(full_node, "127.0.0.1", 0)
        port = server.sockets[0].getsockname()[1]
        one = ClusterClient("fix-1", {1: address(port)}, on_batch=lambda batch: None)
        starting = asyncio.ensure_future(one.start())
        await until(lambda: len(rests) > 2)
        assert one.state is ConnectionState.SEARCHING
        starting.cancel()
        await one.close()
        server.close()

    uvloop.run(run())
    assert caplog.text.count("no connection to node 1: all places are taken") == 1


def test_a_tool_for_which_there_is_no_place_says_so() -> None:
    async def run() -> None:
        server = await asyncio.start_server(full_node, "127.0.0.1", 0)
        nodes = {1: address(server.sockets[0].getsockname()[1])}
        with pytest.raises(
            admin.NoQuorum, match="node 1 temporarily refused this client: all places"
        ):
            await admin.submit_operator_command(
                nodes, ClockTick(CommandKind.CLOCK_TICK), operator="alice", timeout_s=0.3
            )
        server.close()

    uvloop.run(run())
