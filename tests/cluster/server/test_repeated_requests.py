"""A connection gets the same answers whether aiohttp gives them or not."""

import asyncio
import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
import uvloop
from support.seeds import seeds

from replicated_exchange.cluster.server import repeated_requests
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.cluster.server.http_server import HttpServer
from replicated_exchange.cluster.server.repeated_requests import HEADS_MAX, REPEAT, Reply
from replicated_exchange.cluster.settings import Address
from replicated_exchange.harness.deadlines import scaled, strict


class Echo:
    """Answers with the body, and records who was asked."""

    def __init__(self) -> None:
        self.asked: list[str] = []
        self.may_answer = asyncio.Event()
        self.may_answer.set()
        self.has_second = asyncio.Event()

    def _record(self, way: str) -> None:
        self.asked.append(way)
        if len(self.asked) == 2:
            self.has_second.set()

    async def first(self, request: web.Request) -> web.Response:
        self._record("aiohttp")
        request[REPEAT] = self.again
        reply = await self._reply(request, await request.read())
        return web.Response(status=reply.status, headers=reply.headers, body=reply.body)

    async def again(self, request: web.Request, body: bytes) -> Reply:
        self._record("repeat")
        return await self._reply(request, body)

    async def _reply(self, request: web.Request, body: bytes) -> Reply:
        await self.may_answer.wait()
        if body == b"bug":
            raise KeyError(body)
        return Reply(201, {"Content-Type": "text/plain", "Who": request.headers["Who"]}, body)


async def page(_: web.Request) -> web.Response:
    return web.Response(text="a page")


def post(body: bytes, who: str = "a", more: str = "") -> bytes:
    head = f"POST /echo HTTP/1.1\r\nHost: localhost\r\nWho: {who}\r\n{more}"
    return f"{head}Content-Length: {len(body)}\r\n\r\n".encode() + body


def chunked(body: bytes) -> bytes:
    head = b"POST /echo HTTP/1.1\r\nHost: localhost\r\nWho: a\r\nTransfer-Encoding: chunked\r\n\r\n"
    return head + b"%x\r\n%b\r\n0\r\n\r\n" % (len(body), body)


GET = b"GET /page HTTP/1.1\r\nHost: localhost\r\n\r\n"


class Client:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer

    async def send(self, *pieces: bytes) -> None:
        for piece in pieces:
            self.writer.write(piece)
            await asyncio.sleep(0.002)

    async def answer(self) -> tuple[str, dict[str, str], bytes]:
        async with asyncio.timeout(scaled(10)):
            status, *lines = (await self.reader.readuntil(b"\r\n\r\n")).decode().split("\r\n")
            headers = dict(line.split(": ", 1) for line in lines if line)
            assert headers.pop("Date").endswith(" GMT")
            return status, headers, await self.reader.readexactly(int(headers["Content-Length"]))

    async def ask(self, *pieces: bytes) -> tuple[str, dict[str, str], bytes]:
        await self.send(*pieces)
        return await self.answer()

    async def is_closed(self) -> bool:
        return await asyncio.wait_for(self.reader.read(), strict(10)) == b""


@asynccontextmanager
async def connected(idle_s: float = 60) -> AsyncIterator[tuple[Client, Echo, HttpServer]]:
    echo, application = Echo(), web.Application()
    application.router.add_post("/echo", echo.first)
    application.router.add_get("/page", page)
    server = HttpServer(application, idle_s=idle_s)
    await server.start(Address("127.0.0.1", 0))
    client = Client(*await asyncio.open_connection(*server.address))
    try:
        yield client, echo, server
    finally:
        client.writer.close()
        await server.close()


def test_a_repeated_head_gets_the_same_answer_without_aiohttp(monkeypatch):
    monkeypatch.setattr(repeated_requests, "BODY_WAIT_S", 60)

    async def run():
        async with connected() as (client, echo, _):
            first = await client.ask(post(b"one"))
            assert first[0] == "HTTP/1.1 201 Created"
            assert await client.ask(post(b"one")) == first
            assert (await client.ask(GET))[2] == b"a page"
            assert (await client.ask(post(b"two")[:-3], b"tw", b"o"))[2] == b"two"
            assert echo.asked == ["aiohttp", "repeat", "repeat"]
            assert (await client.ask(post(b"one", who="b")))[1]["Who"] == "b"
            assert (await client.ask(post(b"one")))[1]["Who"] == "a"
            assert echo.asked[3:] == ["aiohttp", "repeat"]

    uvloop.run(run())


def test_a_body_that_is_overdue_when_its_connection_ends_causes_no_failure(monkeypatch):
    monkeypatch.setattr(repeated_requests, "BODY_WAIT_S", 60)

    async def run():
        async with connected() as (client, _, server):
            await client.ask(post(b"one"))
            ((inner, requests),) = server._connections.items()
            handler = inner._task_handler
            requests.data_received(post(b"two")[:-1])
            inner.transport.abort()
            requests._pass_held()  # its timer is due in the same turn of the loop
            await asyncio.wait([handler], timeout=scaled(10))
            assert handler.cancelled() or handler.exception() is None

    asyncio.run(run())


def test_a_connection_remembers_few_heads():
    async def run():
        async with connected() as (client, echo, _):
            for number in [*range(HEADS_MAX + 1), HEADS_MAX, 0]:
                await client.ask(post(b"x", who=str(number)))
            assert echo.asked[-2:] == ["repeat", "aiohttp"]

    uvloop.run(run())


@pytest.mark.parametrize(
    "wrap", [post, chunked, lambda inner: post(b"x" * 5_000 + inner)], ids=["body", "chunk", "long"]
)
def test_a_known_request_inside_a_body_is_no_request(wrap):
    async def run():
        async with connected() as (client, echo, _):
            inner = post(b"one")
            await client.ask(inner)
            for _ in range(2):
                before, _, after = wrap(inner).partition(inner)
                assert (await client.ask(before, inner, after))[2].endswith(inner)
            assert (await client.ask(GET))[2] == b"a page"
            assert len(echo.asked) == 3

    uvloop.run(run())


@pytest.mark.parametrize("seed", seeds(range(20)))
def test_answers_keep_the_order_of_requests_however_the_bytes_are_cut(seed: int):
    draw = random.Random(seed)

    def a_request() -> tuple[bytes, bytes]:
        body = str(draw.randrange(5, 200)).encode()
        choices = [(post(body), body), (GET, b"a page"), (chunked(body), body)]
        return draw.choices(choices, [30, 5, 1])[0]

    async def run():
        async with connected() as (client, _, _):
            for _ in range(25):
                requests = [a_request() for _ in range(draw.choices([1, 2, 3], [20, 1, 1])[0])]
                data = b"".join(request for request, _ in requests)
                cut = draw.choice([0, len(data) - 1, draw.randrange(len(data))])
                await client.send(data[:cut], data[cut:])
                for _, body in requests:
                    assert (await client.answer())[2] == body

    uvloop.run(run())


@pytest.mark.parametrize(("behind", "body"), [(post(b"six"), b"six"), (GET, b"a page")])
def test_a_request_behind_a_repeated_one_waits_for_its_answer(behind: bytes, body: bytes):
    async def run():
        async with connected() as (client, echo, _):
            await client.ask(post(b"one"))
            echo.may_answer.clear()
            await client.send(post(b"two"))
            await echo.has_second.wait()
            await client.send(behind[:20], behind[20:])
            assert echo.asked == ["aiohttp", "repeat"]
            echo.may_answer.set()
            assert [(await client.answer())[2] for _ in range(2)] == [b"two", body]

    uvloop.run(run())


def test_a_slow_body_is_left_to_aiohttp(monkeypatch):
    monkeypatch.setattr(repeated_requests, "BODY_WAIT_S", 0.01)

    async def run():
        async with connected() as (client, echo, _), asyncio.timeout(scaled(10)):
            await client.ask(post(b"one"))
            await client.send(post(b"two")[:-1])
            await echo.has_second.wait()
            assert (await client.ask(b"o"))[2] == b"two"
            assert (await client.ask(post(b"six")))[2] == b"six"
            assert echo.asked == ["aiohttp", "aiohttp", "repeat"]

    uvloop.run(run())


def test_a_failure_gets_the_same_answer_on_both_ways(bug):
    bug.expect(KeyError)

    async def run():
        async with connected() as (client, echo, _):
            first = await client.ask(post(b"bug"))
            assert first[0] == "HTTP/1.1 503 Service Unavailable"
            assert await client.ask(post(b"bug")) == first
            assert echo.asked == ["aiohttp", "repeat"]

    uvloop.run(run())


def test_a_request_that_asks_to_close_is_followed_by_the_end():
    async def run():
        async with connected() as (client, _, _):
            await client.ask(post(b"one"))
            await client.ask(post(b"one", more="Connection: close\r\n"))
            assert await client.is_closed()

    uvloop.run(run())


@pytest.mark.parametrize("last", [b"", b"POST /echo HTT"])
def test_silence_ends_a_connection_and_a_request_in_progress_does_not(last: bytes):
    idle_s = strict(0.5)

    async def run():
        async with connected(idle_s) as (client, echo, _):
            await client.ask(post(b"one"))
            await client.ask(post(b"two"))
            echo.may_answer.clear()
            asyncio.get_running_loop().call_later(1.5 * idle_s, echo.may_answer.set)
            assert (await client.ask(post(b"six")))[2] == b"six"
            await client.send(last)
            assert await client.is_closed()

    uvloop.run(run())


def test_a_server_that_stops_answers_the_request_in_progress():
    async def run():
        async with connected() as (client, echo, server):
            await client.ask(post(b"one"))
            echo.may_answer.clear()
            await client.send(post(b"two"))
            await echo.has_second.wait()
            closing = asyncio.create_task(server.close())
            await asyncio.sleep(0.01)
            echo.may_answer.set()
            assert (await client.answer())[2] == b"two"
            await closing

    uvloop.run(run())
