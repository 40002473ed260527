"""The feed continues on an interface that is deleted and made again, as Docker does it for
`docker network disconnect` and `connect`. Each test has a network namespace of its own."""

from __future__ import annotations

import asyncio
import ctypes
import subprocess
from collections.abc import Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
import uvloop
from multicast_lab import a_lab, a_server, run, until

from replicated_exchange.cluster.interface import NodeRole
from replicated_exchange.cluster.settings import Address
from replicated_exchange.harness.machines import missing
from replicated_exchange.marketdata import receiver
from replicated_exchange.marketdata.publisher import ItchPublisher
from replicated_exchange.marketdata.settings import FeedSettings

pytestmark = pytest.mark.skipif(missing() is not None, reason=str(missing()))
CLONE_NEWNET = 0x4000_0000
OWN, OTHER, NEIGHBOR = "10.9.0.1", "10.9.0.2", "10.9.0.9"


def ip(*commands: str) -> None:
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)


def connect(address: str = OWN) -> None:
    ip(
        "link add feed type veth peer name far",
        f"address add {address}/24 dev feed",
        "link set far up",
        "link set feed up",
        "route add default dev feed",
    )


def disconnect() -> None:
    ip("link delete feed")


def run_in_namespace(test: Callable[[], Coroutine[Any, Any, None]], loop: Any) -> None:
    """A namespace belongs to a thread, and to the programs that the thread starts."""

    def in_thread() -> None:
        assert ctypes.CDLL(None).unshare(CLONE_NEWNET) == 0
        ip("link set lo up")
        connect()
        run(test, loop)

    with ThreadPoolExecutor(1) as thread:
        thread.submit(in_thread).result()


@pytest.fixture(autouse=True)
def _short_period(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(receiver, "JOIN_AGAIN_S", 0.03)


@pytest.mark.parametrize(
    ("interface", "loop"), [("0.0.0.0", uvloop.new_event_loop), (OWN, asyncio.new_event_loop)]
)
def test_the_market_data_process_hears_both_lines_again(
    tmp_path: Path, interface: str, loop: Any
) -> None:
    """With an address as the interface, the senders have to find the new one, too."""

    async def test() -> None:
        async with (
            a_lab(tmp_path, heartbeat_ms=10, interface=interface) as lab,
            a_server(lab, silent_after_ms=100) as server,
        ):
            books, lines = server.books, server.books.receiver.counters.lines.values()

            async def hears_both_lines() -> None:
                before = [line.heartbeats for line in lines]
                await until(
                    lambda: all(a.heartbeats > b for a, b in zip(lines, before, strict=True)),
                    "both lines are heard",
                )

            lab.publish(0)
            await until(lambda: books.not_ready() is None, "it is ready")
            disconnect()
            await lab.publish_many(3)
            await until(lambda: "both lines have been silent" in str(books.not_ready()), "deaf")
            connect()
            await until(lambda: books.not_ready() is None, "it is ready again")
            assert books.sequence == lab.position - 1
            for _ in range(21):  # Linux allows a socket 20 memberships
                disconnect()
                connect()
                books.receiver.read_waiting()
                await hears_both_lines()
            received = [line.received for line in lines]
            await lab.publish_many(3)
            await until(lambda: books.sequence == lab.position - 1, "the books are current")
            assert sum(line.received for line in lines) > sum(received)

    run_in_namespace(test, loop)


def test_a_paused_receiver_stays_paused_and_joins_again_when_it_resumes(tmp_path: Path) -> None:
    async def test() -> None:
        async with a_lab(tmp_path, heartbeat_ms=10, interface=OWN) as lab:
            paused, witness = (
                receiver.FeedReceiver(lab.lines, on_messages=lambda *_: None) for _ in range(2)
            )
            await paused.start()
            paused.pause()
            disconnect()
            connect()
            await witness.start()
            await until(lambda: witness.counters.lines["A"].heartbeats > 20, "time has passed")
            await witness.close()
            assert paused.silent_ns() is None
            paused.resume()
            await until(lambda: paused.counters.lines["A"].heartbeats > 50, "it hears again")
            await paused.close()

    run_in_namespace(test, uvloop.new_event_loop)


def test_a_node_with_a_new_address_sends_to_its_unicast_receivers_again(tmp_path: Path) -> None:
    async def test() -> None:
        settings = FeedSettings(
            store_dir=tmp_path,
            heartbeat_ms=10,
            multicast=False,
            receivers=(Address(NEIGHBOR, 5001),),
        )
        publisher = ItchPublisher(settings)
        await publisher.start()
        publisher.on_role(NodeRole.LEADER)

        def facts() -> Any:
            return publisher._status()["receivers"][0]

        await until(lambda: facts()["datagrams"], "it sends")
        disconnect()
        await until(lambda: facts()["dropped"], "it has no route")
        connect(OTHER)
        before = facts()["datagrams"]
        await until(lambda: facts()["datagrams"] > before, "it sends again")
        await publisher.close()

    run_in_namespace(test, uvloop.new_event_loop)
