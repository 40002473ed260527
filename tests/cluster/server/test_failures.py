"""What stops a process and what does not; hosts that cannot be looked up."""

import asyncio
import errno
import socket
import ssl
import threading
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace, TracebackType
from typing import Any

import pytest
import uvloop
from node_process import node_settings

from replicated_exchange.cluster.network.resolver import Resolver
from replicated_exchange.cluster.node.node import Node
from replicated_exchange.cluster.server.failures import (
    handle_failures,
    report_failure,
    reports_disk_errors,
    stops_process,
)
from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.harness.deadlines import scaled


@pytest.mark.parametrize(
    ("error", "stops"),
    [
        (None, False),
        (ConnectionResetError(), False),
        (TimeoutError(), False),
        (ssl.SSLError(), False),
        (socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution"), False),
        (OSError(errno.EHOSTUNREACH, "No route to host"), False),
        (OSError(errno.ENOSPC, "No space left on device"), True),
        (OSError(errno.EIO, "Input/output error"), True),
        (AssertionError("entry 7 is committed"), True),
        (KeyError("AAPL"), True),
    ],
)
def test_only_what_may_leave_the_state_half_changed_stops_a_process(
    error: Exception | None, stops: bool
) -> None:
    assert stops_process({"message": "...", "exception": error}) is stops


def is_of_uvloop(traceback: TracebackType) -> bool:
    return traceback.tb_frame.f_code.co_filename.startswith("uvloop/")


def test_what_uvloop_does_to_a_connection_that_it_closed_stops_nothing() -> None:
    """A stranger who hangs up during TLS would stop a gateway."""

    async def write_to_the_closed() -> RuntimeError:
        server = await asyncio.get_running_loop().create_server(asyncio.Protocol, "127.0.0.1", 0)
        _, writer = await asyncio.open_connection(*server.sockets[0].getsockname())
        writer.transport.abort()
        await asyncio.sleep(0)
        server.close()
        with pytest.raises(RuntimeError, match="closed") as raised:
            writer.transport.write(b"an order")
        return raised.value

    error = uvloop.run(write_to_the_closed())
    context = {"message": "Fatal error on SSL protocol", "exception": error}
    assert stops_process(context), "a line of ours has written"
    while error.__traceback__ and not is_of_uvloop(error.__traceback__):
        error.__traceback__ = error.__traceback__.tb_next
    assert error.__traceback__ is not None
    assert not stops_process(context)


def test_a_disk_error_in_a_protocol_is_reported_although_the_loop_keeps_it_to_itself() -> None:
    class Gateway(asyncio.Protocol):
        @reports_disk_errors
        def data_received(self, data: bytes) -> None:
            raise OSError(errno.ENOSPC, "No space left on device")

    async def run() -> BaseException:
        loop = asyncio.get_running_loop()
        failed: asyncio.Future[BaseException] = loop.create_future()
        handle_failures(loop, failed.set_result)
        server = await loop.create_server(Gateway, "127.0.0.1", 0)
        _, writer = await asyncio.open_connection(*server.sockets[0].getsockname())
        writer.write(b"an order")
        found = await asyncio.wait_for(failed, scaled(10))
        writer.close()
        server.close()
        return found

    assert "No space left" in str(uvloop.run(run()))


def test_a_task_that_ends_with_a_bug_is_reported_though_somebody_keeps_it() -> None:
    async def run() -> BaseException:
        loop = asyncio.get_running_loop()
        failed: asyncio.Future[BaseException] = loop.create_future()
        handle_failures(loop, failed.set_result)

        async def watch() -> None:
            raise KeyError("a bug")

        task = loop.create_task(watch())
        task.add_done_callback(report_failure)
        return await asyncio.wait_for(failed, scaled(10))

    assert isinstance(uvloop.run(run()), KeyError)


class NameServer:
    """Stands for socket.getaddrinfo. Names in `silent` have no answer until release()."""

    def __init__(self) -> None:
        self.asked: list[str] = []
        self.silent: set[str] = set()
        self._released = threading.Event()

    def look_up(self, host: str, port: None, **options: Any) -> list[tuple[Any, ...]]:
        self.asked.append(host)
        if host in self.silent:
            self._released.wait()
            raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", ("127.0.0.1", 0))]

    def release(self) -> None:
        self._released.set()


@pytest.fixture
def names(monkeypatch: pytest.MonkeyPatch) -> Iterator[NameServer]:
    server = NameServer()
    monkeypatch.setattr(socket, "getaddrinfo", server.look_up)
    yield server
    server.release()


def test_a_look_up_that_hangs_delays_no_other_and_is_not_made_twice(names: NameServer) -> None:
    names.silent.add("node1")

    async def run() -> None:
        resolver = Resolver()
        for _ in range(50):
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(0.001):
                    await resolver.addresses("node1")
        assert await asyncio.wait_for(resolver.addresses("node2"), scaled(10)) == ["127.0.0.1"]
        assert names.asked.count("node1") == 1
        names.release()
        with pytest.raises(socket.gaierror, match="Temporary failure"):
            await asyncio.wait_for(resolver.addresses("node1"), scaled(10))

    uvloop.run(run())


def test_while_the_name_server_is_silent_a_host_is_where_it_was(names: NameServer) -> None:
    async def run() -> None:
        server = await asyncio.start_server(lambda reader, writer: None, "127.0.0.1", 0)
        address = Address("node1", server.sockets[0].getsockname()[1])
        resolver = Resolver()
        await resolver.connect(asyncio.Protocol, address)
        names.silent.add("node1")
        for _ in range(3):
            async with asyncio.timeout(scaled(10)):
                await resolver.connect(asyncio.Protocol, address)
        assert names.asked == ["node1", "node1"]
        server.close()

    uvloop.run(run())


def test_what_is_no_host_name_is_an_error_like_any_other() -> None:
    async def run() -> None:
        with pytest.raises(OSError, match="is not a valid host name"):
            await Resolver().addresses("a" * 300)

    uvloop.run(run())


def test_a_bug_in_a_read_is_an_answer_and_stops_no_node(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    class Sink:
        def query(self, request: Any, state: Any) -> Any:
            return {}[request]

    node = Node(node_settings(1, 0, tmp_path), ExchangeService, {"itch": Sink()})  # type: ignore[dict-item]
    node.core = SimpleNamespace(  # type: ignore[assignment]
        service=SimpleNamespace(state=None)
    )
    with pytest.raises(
        ValueError, match="query failed: KeyError; the node's log has the traceback"
    ):
        node.answer("itch", "AAPL")
    assert "Traceback" in caplog.text
