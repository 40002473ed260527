"""The HTTP port of a node, and the process that serves it."""

import asyncio
import signal
import socket
import subprocess
import sys
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import pytest
import uvloop
from local_cluster import LocalCluster, until
from node_process import node_settings

from replicated_exchange.cluster.consensus.member import Consensus
from replicated_exchange.cluster.machine.timings import Pauses
from replicated_exchange.cluster.monitoring.status import Condition, Progress, not_ready
from replicated_exchange.cluster.node.http import NodeHttp
from replicated_exchange.cluster.node.node import Node
from replicated_exchange.cluster.settings import Address
from replicated_exchange.embedded.ports import free_base_port, free_port
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.harness.deadlines import scaled

pytestmark = pytest.mark.slow

LEADING = Progress("leader", True, True, 3, 1, 10, 10, 0, 10, 10, 5, 5, (2, 3))


class FakeNode:
    """Says what it is told to say."""

    def __init__(self) -> None:
        self.now = LEADING
        self.asked = 0

    def progress(self) -> Progress:
        self.asked += 1
        return self.now

    def condition(self) -> Condition:
        status = {"node_id": 1, "warnings": ["the clock is wrong"]}
        lags = [(self.now.peers_connected[0], 7)]
        return Condition(status, 0.0, lags, [(2, 1_500_000)], [], {}, Pauses().counted)


async def ask(address: Address, request: str = "GET /readyz", host: str = "a") -> str:
    """The whole answer. Raises OSError when nobody listens."""
    reader, writer = await asyncio.open_connection(*address)
    try:
        writer.write(f"{request} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n".encode())
        return (await asyncio.wait_for(reader.read(), scaled(20))).decode()
    finally:
        writer.close()


@asynccontextmanager
async def served(node: FakeNode) -> AsyncIterator[tuple[Address, NodeHttp]]:
    address = Address("127.0.0.1", free_port())
    http = NodeHttp(node, address, ["exchange.example.com"])
    await http.start()
    try:
        yield address, http
    finally:
        http.close()


def test_the_pages_say_what_the_node_says():
    async def run() -> None:
        node = FakeNode()
        async with served(node) as (address, _):
            assert (await ask(address, "GET /healthz")).endswith("\r\n\r\nok\n")
            assert (await ask(address)).endswith("\r\n\r\nready\n")
            status = await ask(address, "GET /status")
            assert '"commit_index": 10' in status
            assert '"peer_lag_entries": {"2": 7}' in status
            assert '"clock_offset_ms": {"2": 1.5}' in status
            assert '"warnings": ["the clock is wrong"]' in status
            node.now = LEADING._replace(leader_id=None, peers_connected=(3,))
            status = await ask(address, "GET /status")
            assert '"peers_connected": [3]' in status
            assert '"peer_lag_entries": {"3": 7}' in status
            answer = await ask(address)
            assert answer.startswith("HTTP/1.1 503 ")
            assert answer.endswith("\r\n\r\nnot ready: no leader\n")
            for request in ("GET /nothing", "POST /status", "DELETE /"):
                assert (await ask(address, request)).startswith("HTTP/1.1 404 ")
            assert (await ask(address, host="evil.org")).startswith("HTTP/1.1 421 ")
            assert "ready" in await ask(address, host="exchange.example.com")

    uvloop.run(run())


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({}, None),
        ({"leader_id": None}, "no leader"),
        ({"may_vote": False}, "it may not vote"),
        ({"behind_leader": None}, "it does not know the leader's log position yet"),
        ({"behind_leader": 100}, None),
        ({"behind_leader": 101}, "101 log entries behind"),
    ],
)
def test_why_a_node_is_not_ready(change: dict[str, object], reason: str | None):
    found = not_ready(LEADING._replace(**change))
    assert found == reason or (reason is not None and found is not None and reason in found)


def test_many_requests_are_one_question_to_the_node():
    async def run() -> None:
        node = FakeNode()
        async with served(node) as (address, http):
            await ask(address)
            begun_s, before = time.monotonic(), node.asked
            answers = await asyncio.gather(*(ask(address, "GET /status") for _ in range(40)))
            assert all('"role": "leader"' in answer for answer in answers)
            assert 1 <= node.asked - before <= 2 + 20 * (time.monotonic() - begun_s)
            assert http.answers == node.asked

    uvloop.run(run())


def test_a_request_that_nobody_can_read_stops_nothing():
    async def run() -> None:
        async with served(FakeNode()) as (address, _):
            for target in ("http://[", "http://a:b", "//[", "\\", "http://[::1", "*" * 9_000):
                await ask(address, f"GET {target}")
            assert (await ask(address)).endswith("ready\n")

    uvloop.run(run())


def test_facts_that_cannot_be_collected_are_no_page_and_stop_no_node(
    caplog: pytest.LogCaptureFixture,
):
    class Faulty(FakeNode):
        def progress(self) -> Progress:
            raise KeyError("a bug")

    async def run() -> None:
        async with served(Faulty()) as (address, _):
            answer = await ask(address, "GET /status")
            assert answer.startswith("HTTP/1.1 503 ")
            assert "the node has not answered for 1 s" in answer

    uvloop.run(run())
    assert "cannot collect the status for the HTTP pages" in caplog.text


def test_a_process_that_was_killed_is_replaced():
    async def run() -> None:
        async with served(FakeNode()) as (address, http):
            await ask(address)
            assert http._process is not None
            http._process.kill()
            assert (await ask(address)).endswith("ready\n"), "the port stays open meanwhile"

    uvloop.run(run())


def test_a_client_that_does_not_read_holds_up_no_node_that_ends():
    """Processes that are told to stop have 10 s before they are killed."""

    class Talkative(FakeNode):
        def condition(self) -> Condition:
            found = super().condition()
            return found._replace(status=found.status | {"clients": ["x" * 60] * 2_000})

    async def run() -> None:
        async with served(Talkative()) as (address, http):
            async with asyncio.timeout(scaled(30)):
                while True:  # a node that waits a second for a core counts as hanging: 503
                    reader, writer = await asyncio.open_connection(*address, limit=1_000)
                    writer.write(b"GET /status HTTP/1.1\r\nHost: a\r\n\r\n" * 100)
                    if await reader.read(10) == b"HTTP/1.1 2":
                        break
                    writer.close()
            begun_s = time.monotonic()
            http.close()
            assert time.monotonic() - begun_s < 5
            with socket.create_server(address):
                pass  # the port is free
            writer.close()

    uvloop.run(run())


def children(pid: int) -> list[int]:
    """Processes that a process has started."""
    return [int(each) for each in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


def is_running(pid: int) -> bool:
    with suppress(FileNotFoundError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    return False


async def until_ready(address: Address) -> None:
    async with asyncio.timeout(scaled(30)):
        while True:
            with suppress(OSError):
                if (await ask(address)).endswith("\r\n\r\nready\n"):
                    return
            await asyncio.sleep(0.05)


@pytest.mark.processes
def test_the_pages_of_a_node_that_hangs_say_so_and_end_with_it(tmp_path: Path):
    async def run() -> None:
        cluster = LocalCluster(tmp_path)
        try:
            address = Address("127.0.0.1", 7201 + cluster.offset)
            await until_ready(address)
            (serving,) = children(cluster.processes[1].pid)
            cluster.send_signal(1, signal.SIGSTOP)
            for page in ("readyz", "healthz", "status", "metrics"):
                answer = await ask(address, f"GET /{page}")
                assert answer.startswith("HTTP/1.1 503 ")
                assert answer.endswith("not ready: the node has not answered for 1 s\n")
            cluster.send_signal(1, signal.SIGCONT)
            await until_ready(address)
            cluster.send_signal(1, signal.SIGKILL)
            await until(lambda: not is_running(serving), "its pages are gone, too")
            cluster.start(1)
            await until_ready(address)
        finally:
            cluster.close()

    uvloop.run(run())


def test_a_node_that_replays_its_journal_answers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """That may take minutes, and its HTTP port is open by then."""

    async def run() -> None:
        replaying, may_end = asyncio.Event(), asyncio.Event()

        async def replay(_: Consensus) -> None:
            replaying.set()
            await may_end.wait()

        monkeypatch.setattr(Consensus, "_replay", replay)
        node = Node(node_settings(1, free_base_port(), tmp_path), ExchangeService, {})
        starting = asyncio.ensure_future(node.start())
        await replaying.wait()
        assert node.status()["peers_refused"] == {}
        for page in ("status", "metrics"):
            assert (await ask(node.settings.http_bind, f"GET /{page}")).startswith("HTTP/1.1 200 ")
        assert (await ask(node.settings.http_bind)).endswith("not ready: no leader\n")
        may_end.set()
        await starting
        await node.close()

    uvloop.run(run())


def test_the_process_ends_even_if_it_has_no_descriptor_left():
    program = (
        "import resource; from replicated_exchange.cluster.node.pages import _end; "
        "resource.setrlimit(resource.RLIMIT_NOFILE, (3, 3)); _end()"
    )
    assert (
        subprocess.run([sys.executable, "-c", program], timeout=scaled(30), check=False).returncode
        == 0
    )
