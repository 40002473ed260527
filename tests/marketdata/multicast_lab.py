"""Publishers and a market-data process on real multicast over loopback, with the fake cluster in
between."""

from __future__ import annotations

import asyncio
import os
import random
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

from order_flow import OrderFlow
from support.embedded import own_loop
from support.fake_cluster import FakeCluster

from replicated_exchange.cluster.interface import NodeRole
from replicated_exchange.cluster.settings import Address
from replicated_exchange.embedded.ports import free_port
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.marketdata.publisher import ItchPublisher, LineSender
from replicated_exchange.marketdata.receiver import REST_S, FeedReceiver
from replicated_exchange.marketdata.server import MarketDataServer
from replicated_exchange.marketdata.settings import (
    FeedSettings,
    LineSettings,
    MarketDataSettings,
)

LOOPBACK = "127.0.0.1"
DEADLINE_S = scaled(15.0)


def run(test: Callable[[], Coroutine[Any, Any, None]], loop: Any = None) -> None:
    """Run a test with a deadline, in virtual time. One whose subject is the kernel or an event loop
    names the factory of a `loop`, and runs on the real clock."""
    with own_loop() if loop is None else asyncio.Runner(loop_factory=loop) as runner:
        runner.run(asyncio.wait_for(test(), 2 * DEADLINE_S))


async def until(fact: Callable[[], bool], what: str) -> None:
    """Wait for a fact, with a deadline."""
    deadline_s = asyncio.get_running_loop().time() + DEADLINE_S
    while not fact():
        assert asyncio.get_running_loop().time() < deadline_s, f"not within {DEADLINE_S} s: {what}"
        await asyncio.sleep(0.002)


def free_lines(session: str = "TEST000001") -> LineSettings:
    """Two groups that no other test run on this machine uses."""
    pid = os.getpid()
    group = f"239.{128 + (pid >> 16) % 64}.{(pid >> 8) & 255}.{pid & 255}"
    return LineSettings(session, Address(group, free_port()), Address(group, free_port()))


class LossySender(LineSender):
    """A line that loses datagrams: `lose` says which."""

    def __init__(self, lose: Callable[[bytes], bool], interface: str = LOOPBACK) -> None:
        super().__init__(interface, 1)
        self.lose = lose
        self.lost = 0

    def send(self, datagram: bytes, line: Address) -> None:
        if self.lose(datagram):
            self.lost += 1
        else:
            super().send(datagram, line)


def losing(share: float, seed: int) -> Callable[[bytes], bool]:
    chance = random.Random(seed)
    return lambda _: chance.random() < share


def nothing(_: bytes) -> bool:
    return False


class Lab:
    """Nodes 1 and 2 with an ItchPublisher each, fed by one order flow; 1 leads, 2 stands by."""

    def __init__(
        self, folder: Path, seed: int = 1, heartbeat_ms: int = 50, interface: str = LOOPBACK
    ) -> None:
        self.folder = folder
        self.flow = OrderFlow(seed)
        self.lines = replace(free_lines(), interface=interface)
        self.senders = {node_id: LossySender(nothing, interface) for node_id in (1, 2)}
        self.publishers = {
            node_id: ItchPublisher(
                FeedSettings(
                    store_dir=folder / f"node-{node_id}",
                    session=self.lines.session,
                    line_a=self.lines.line_a,
                    line_b=self.lines.line_b,
                    heartbeat_ms=heartbeat_ms,
                ),
                self.senders[node_id],
            )
            for node_id in (1, 2)
        }
        self.nodes = FakeCluster(opening=())
        self.nodes.machine, self.nodes.sinks = self.flow.machine, dict(self.publishers)
        self.cluster = self.nodes.client()

    async def start(self) -> None:
        for publisher in self.publishers.values():
            await publisher.start()
        self.publishers[1].on_role(NodeRole.LEADER)
        self.publishers[2].on_role(NodeRole.STANDBY)

    async def close(self) -> None:
        for node_id in list(self.nodes.sinks):
            await self.kill(node_id)

    async def kill(self, node_id: int) -> None:
        """The node is gone: it sends nothing more and answers nothing more."""
        del self.nodes.sinks[node_id]
        await self.publishers[node_id].close()

    def publish(self, commands: int) -> None:
        """A batch of so many commands; 0 is the opening. Every node that lives applies it."""
        batch = self.flow.batch(commands) if commands else self.flow.opening()
        for publisher in self.nodes.sinks.values():
            publisher.on_batch(batch)
        self.cluster.send_position()

    async def publish_many(self, batches: int, commands: int = 10) -> None:
        for _ in range(batches):
            self.publish(commands)
            await asyncio.sleep(0)  # let receivers read

    async def publish_unread(self, receiver: FeedReceiver) -> None:
        """Let a receiver rest, as in a process of its own, and leave messages waiting for it."""
        receiver.rest_s = REST_S
        for _ in range(40):
            self.publish(10)
            await asyncio.sleep(0.001)
        assert receiver.next_sequence_number < self.position

    async def is_read_at_once(self, receiver: FeedReceiver) -> bool:
        """Whether a receiver takes each of many batches before the next."""
        for _ in range(40):
            self.publish(3)
            await asyncio.sleep(0.001)
            if receiver.next_sequence_number < self.position:
                return False
        return True

    @property
    def position(self) -> int:
        return self.publishers[self.nodes.leader_id].feed.next_sequence_number

    def all_messages(self) -> list[bytes]:
        """Every message so far, from the leader's own store."""
        store = self.publishers[self.nodes.leader_id]._store
        assert store is not None
        return store.read(1, self.position, 1 << 40)


@asynccontextmanager
async def a_lab(
    folder: Path, seed: int = 1, heartbeat_ms: int = 50, interface: str = LOOPBACK
) -> AsyncIterator[Lab]:
    lab = Lab(folder, seed, heartbeat_ms, interface)
    await lab.start()
    try:
        yield lab
    finally:
        await lab.close()


@asynccontextmanager
async def a_server(
    lab: Lab, name: str = "marketdata", **settings: Any
) -> AsyncIterator[MarketDataServer]:
    """It has its first books, unless no node can be reached."""
    server = MarketDataServer(
        MarketDataSettings(
            nodes={1: Address(LOOPBACK, 1), 2: Address(LOOPBACK, 2)},
            store_dir=lab.folder / name,
            lines=lab.lines,
            rerequest_bind=Address(LOOPBACK, 0),
            http_bind=Address(LOOPBACK, 0),
            glimpse_bind=Address(LOOPBACK, 0),
            itch_bind=Address(LOOPBACK, 0),
            **settings,
        ),
        lab.cluster,
    )
    await server.start()
    try:
        if lab.cluster.reachable.is_set():
            await until(lambda: server.books.has_books, "the books are here")
        yield server
    finally:
        await server.close()
