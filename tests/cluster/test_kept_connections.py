"""Tools and readers keep their connections, and a kept one is as good as a new one."""

from __future__ import annotations

import asyncio
import socket
from contextlib import asynccontextmanager

import pytest
import uvloop
from port_lab import port_lab
from tls_lab import Certificates

from replicated_exchange.cluster.codec import (
    TEMPORARY,
    FrameKind,
    FrameReader,
    decode_client_frame,
    frame,
)
from replicated_exchange.cluster.errors import NoQuorum, Unreachable
from replicated_exchange.cluster.network import kept_connections
from replicated_exchange.cluster.network.kept_connections import (
    AGE_S_MAX,
    IDLE_MAX,
    IDLE_S,
    QueryConnection,
)
from replicated_exchange.cluster.server.tls import client_context
from replicated_exchange.cluster.settings import Address
from replicated_exchange.cluster.tools import admin


@pytest.fixture
def made(monkeypatch):
    """The connections that tools and readers have made."""
    found, usual = [], QueryConnection.connection_made

    def connection_made(self, transport):
        found.append(self)
        usual(self, transport)

    monkeypatch.setattr(QueryConnection, "connection_made", connection_made)
    return found


class EchoNode:
    """Answers with the question: "slow" after a second, and "fatal" never."""

    def __init__(self):
        self.asked, self.open, self.silent = [], [], []

    async def serve(self, reader, writer):
        self.open.append(writer)
        writer.write(frame((FrameKind.MEMBERS, "exchange", (1,))))
        frames = FrameReader(1 << 16)
        while data := await reader.read(1 << 16):
            for number, _, (word,) in map(decode_client_frame, frames.feed(data)):
                self.asked.append(word)
                if word == "fatal":
                    writer.close()
                elif writer not in self.silent:
                    await asyncio.sleep(word == "slow")
                    writer.write(frame((FrameKind.ANSWER, number, True, word)))
        self.open.remove(writer)
        writer.close()

    async def ask(self, word, **options):
        return await admin.query(self.address, "node", (word,), **options)


@asynccontextmanager
async def echo_node():
    node = EchoNode()
    server = await asyncio.start_server(node.serve, "127.0.0.1", 0)
    node.address = Address(*server.sockets[0].getsockname())
    try:
        yield node
        await asyncio.sleep(IDLE_S + 1)
        assert not node.open
    finally:
        server.close()


@pytest.mark.embedded
async def test_tools_and_readers_share_one_connection_to_each_node(made):
    async with port_lab() as lab:
        for _ in range(10):
            await admin.ask_each(lab.addresses, "ping", 1, None)
            await lab.reader().ask("market")
            with pytest.raises(ValueError, match="unknown"):
                await lab.reader().ask("nonsense")
        assert len(made) == 3


@pytest.mark.embedded
async def test_a_reader_keeps_its_connection_to_the_node_that_answers_last(made, embedded_loop):
    async with port_lab() as lab:
        await lab.nodes[3].port.close()
        slow = embedded_loop.new_host("slow")
        await slow.start(lab.nodes[3].port.start())
        embedded_loop.delay_delivery(lambda _, receiver: 0.01 * (receiver is slow))
        for _ in range(10):
            await lab.reader().extent()
            await asyncio.sleep(0.5)
        assert len(made) == 3


@pytest.mark.embedded
async def test_a_reader_does_not_believe_a_deposed_leader():
    async with port_lab() as lab:
        reader = lab.reader(patience_s=1)
        await reader.ask("market")
        lab.nodes[2].term = lab.nodes[3].term = lab.nodes[1].term + 1
        with pytest.raises(NoQuorum):
            await reader.ask("market")


@pytest.mark.embedded
@pytest.mark.parametrize("fault", ["closed", "silent", "displaced"])
async def test_a_stale_connection_neither_fails_nor_repeats_a_question(fault):
    async with echo_node() as node:
        await node.ask("status")
        (kept,) = node.open
        if fault == "closed":
            kept.close()
        else:
            node.silent.append(kept)
        if fault == "displaced":
            kept.write(frame((FrameKind.REFUSED, "too many", TEMPORARY)))
        assert await node.ask("transfer", timeout_s=0.1) == "transfer"
        assert node.asked.count("transfer") == 1


@pytest.mark.embedded
async def test_a_question_whose_answer_is_lost_is_not_repeated():
    async with echo_node() as node:
        await node.ask("status")
        with pytest.raises(Unreachable, match="closed"):
            await node.ask("fatal")
        assert node.asked.count("fatal") == 1


@pytest.mark.embedded
async def test_a_late_answer_does_not_reach_the_next_question():
    async with echo_node() as node:
        with pytest.raises(Unreachable):
            await node.ask("slow", timeout_s=0.9)
        assert await node.ask("after a timeout") == "after a timeout"
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(node.ask("slow"), 0.9)
        assert await node.ask("after a cancel") == "after a cancel"


@pytest.mark.embedded
async def test_each_caller_hears_the_latest_members():
    heard = []
    async with echo_node() as node:
        for _ in range(3):
            await node.ask("status", on_members=lambda _, row: heard.extend(row))
            if len(heard) == 2:
                node.open[0].write(frame((FrameKind.MEMBERS, "exchange", (2,))))
    assert heard == [1, 1, 2]


@pytest.mark.embedded
async def test_few_connections_stay_after_many_questions_at_once():
    async with echo_node() as node:
        words = [str(number) for number in range(20)]
        assert await asyncio.gather(*map(node.ask, words)) == words
        await asyncio.sleep(1)
        assert len(node.open) == IDLE_MAX


@pytest.mark.embedded
async def test_an_old_connection_is_replaced(made):
    async with echo_node() as node:
        for _ in range(int(1.5 * AGE_S_MAX)):
            await node.ask("slow")
        assert len(made) == 2


@pytest.mark.embedded
async def test_a_connection_belongs_to_its_embedded_service(made, embedded_loop):
    one, other = map(embedded_loop.new_host, ("one", "other"))
    async with echo_node() as node:
        for host in (one, other):
            await host.start(node.ask("status"))
        await embedded_loop.end(one)
        await other.start(node.ask("status"))
        assert [each.transport is not None for each in made] == [False, True]


@pytest.mark.embedded
async def test_a_connection_serves_only_its_two_certificates(made, tmp_path):
    certificates = Certificates(tmp_path)
    good = client_context(certificates.of("client-operator"))
    expired = client_context(certificates.of("client-operator", "expired"))
    async with port_lab(certificates=certificates) as lab:
        for _ in range(3):
            await admin.query(lab.addresses[1], "node", ("ping",), node_id=1, tls=good)
        assert len(made) == 1
        for node_id, tls in ((2, good), (1, expired), (1, None)):
            with pytest.raises(Unreachable):
                await admin.query(lab.addresses[1], "node", ("ping",), node_id=node_id, tls=tls)


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
def test_the_end_of_a_loop_closes_its_connections(run, made):
    async def ask(port):
        loop = asyncio.get_running_loop()
        asking = loop.create_task(admin.query(Address(*port.getsockname()), "", (), timeout_s=30))
        link, _ = await loop.sock_accept(port)
        link.send(frame((FrameKind.ANSWER, 1, True, None)))
        await asking
        assert made[0].transport is not None
        return loop, link

    with socket.create_server(("127.0.0.1", 0)) as port:
        port.setblocking(False)
        loop, link = run(ask(port))
    link.close()
    assert made[0].transport is None
    assert loop not in kept_connections._pools
