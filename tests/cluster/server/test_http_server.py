"""Who gets a page from our HTTP servers."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
import uvloop

from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.cluster.server.http_server import HttpServer
from replicated_exchange.cluster.settings import Address
from replicated_exchange.harness.deadlines import scaled, strict

REQUEST = "GET /page HTTP/1.1\r\nHost: {}\r\nConnection: close\r\n\r\n"


async def page(_: web.Request) -> web.Response:
    return web.Response(text="a page")


@asynccontextmanager
async def a_server(*names: str, connections_max: int = 200) -> AsyncIterator[HttpServer]:
    application = web.Application()
    application.router.add_get("/page", page)
    server = HttpServer(application, names, connections_max)
    await server.start(Address("127.0.0.1", 0))
    try:
        yield server
    finally:
        await server.close()


async def ask(server: HttpServer, host: str = "localhost", source: str = "127.0.0.1") -> str:
    """The whole answer to a request."""
    reader, writer = await asyncio.open_connection(*server.address, local_addr=(source, 0))
    writer.write(REQUEST.format(host).encode())
    answer = await asyncio.wait_for(reader.read(), scaled(10))
    writer.close()
    return answer.decode()


@pytest.mark.parametrize(
    ("host", "is_known"),
    [
        ("127.0.0.1:7201", True),
        ("10.1.2.3", True),
        ("[::1]:7201", True),
        ("localhost:7201", True),
        ("node1", True),
        ("exchange.example.com:80", True),
        ("Exchange.Example.COM.", True),
        ("evil.example.com", False),
        ("example.com:7201", False),
        ("exchange.example.com.evil.org", False),
        ("127.0.0.1.evil.org:7201", False),
        ("evil.org:7201:7201", False),
        ("localhost.evil.org.", False),
    ],
)
def test_a_server_answers_to_its_own_names_only(host: str, is_known: bool):
    async def run() -> None:
        async with a_server("exchange.example.com") as server:
            answer = await ask(server, host)
            if is_known:
                assert answer.startswith("HTTP/1.1 200 OK")
                assert answer.endswith("a page")
            else:
                assert answer.startswith("HTTP/1.1 421 ")
                assert "add the name to addresses.monitoring_hosts" in answer
                assert "web.public_url" in answer
                assert "a page" not in answer

    uvloop.run(run())


def test_a_second_host_header_opens_nothing_and_fills_no_log(caplog: pytest.LogCaptureFixture):
    async def run() -> None:
        async with a_server() as server:
            for _ in range(100):
                answer = await ask(server, "localhost\r\nHost: evil.org")
                assert " 400 Bad Request" in answer

    uvloop.run(run())
    assert 1 <= len(caplog.records) <= 30
    assert {(each.levelname, each.exc_info) for each in caplog.records} == {("WARNING", None)}


def test_a_connection_that_asks_for_nothing_is_closed(monkeypatch: pytest.MonkeyPatch):
    async def run() -> None:
        async with a_server() as server:
            reader, writer = await asyncio.open_connection(*server.address)
            assert await asyncio.wait_for(reader.read(), strict(10)) == b""
            writer.close()

    monkeypatch.setattr("replicated_exchange.cluster.server.http_server.HTTP_IDLE_S", 0.05)
    uvloop.run(run())


def test_silent_connections_without_number_keep_nobody_out():
    async def run() -> None:
        async with a_server(connections_max=40) as server:
            other = await asyncio.open_connection(*server.address, local_addr=("127.0.0.2", 0))
            silent = [await asyncio.open_connection(*server.address) for _ in range(400)]
            assert await ask(server) != ""
            assert len(server.slots) <= 40 // 4 + 1
            ended = [reader for reader, _ in silent if reader.at_eof() or reader.exception()]
            assert len(ended) >= 390
            reader, writer = other
            writer.write(REQUEST.format("localhost").encode())
            assert (await reader.read()).endswith(b"a page"), "another address is not concerned"
            for _, each in [other, *silent]:
                each.close()

    uvloop.run(run())


@pytest.mark.parametrize("error", [KeyError("x"), ConnectionResetError(), TimeoutError()])
def test_a_handler_that_fails_is_logged_and_answered(error: Exception, caplog, bug) -> None:
    bug.expect(type(error))

    async def failing(_: web.Request) -> web.Response:
        raise error

    async def run() -> str:
        application = web.Application()
        application.router.add_get("/page", failing)
        server = HttpServer(application)
        await server.start(Address("127.0.0.1", 0))
        try:
            return await ask(server)
        finally:
            await server.close()

    assert uvloop.run(run()).startswith("HTTP/1.1 503")
    assert "GET '/page' failed" in caplog.text
    assert type(error).__name__ in caplog.text
