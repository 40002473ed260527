"""A connection gets the same answers whether aiohttp gives them or not."""

import asyncio
import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
import uvloop
from support.seeds import seeds

from replicated_exchange.cluster.server import direct_requests
from replicated_exchange.cluster.server.direct_requests import (
    DIRECT,
    HEADS_MAX,
    DirectRoutes,
    Reply,
)
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.cluster.server.http_server import HttpServer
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

    async def routed(self, request: web.Request) -> web.Response:
        self._record("aiohttp")
        reply = await self._reply(request, dict(request.match_info), await request.read())
        return web.Response(status=reply.status, headers=reply.headers, body=reply.body or None)

    async def direct(
        self, request: web.Request, parts: dict[str, str], body: bytes | None
    ) -> Reply:
        self._record("direct")
        return await self._reply(request, parts, await request.read() if body is None else body)

    async def _reply(self, request: web.Request, parts: dict[str, str], body: bytes) -> Reply:
        await self.may_answer.wait()
        if body == b"bug":
            raise KeyError(body)
        headers = {"Who": request.headers["Who"], "Path": request.path, **parts}
        if request.method == "DELETE":
            return Reply(204, headers, b"")
        return Reply(201, headers | {"Content-Type": "text/plain"}, body)


async def page(_: web.Request) -> web.Response:
    return web.Response(text="a page")


def post(body: bytes, who: str = "a", more: str = "") -> bytes:
    head = f"POST /echo HTTP/1.1\r\nHost: localhost\r\nWho: {who}\r\n{more}"
    return f"{head}Content-Length: {len(body)}\r\n\r\n".encode() + body


def chunked(body: bytes) -> bytes:
    head = b"POST /echo HTTP/1.1\r\nHost: localhost\r\nWho: a\r\nTransfer-Encoding: chunked\r\n\r\n"
    return head + b"%x\r\n%b\r\n0\r\n\r\n" % (len(body), body)


def delete(part: str) -> bytes:
    return f"DELETE /echo/{part} HTTP/1.1\r\nHost: localhost\r\nWho: a\r\n\r\n".encode()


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
            size = int(headers.get("Content-Length", 0))
            return status, headers, await self.reader.readexactly(size)

    async def ask(self, *pieces: bytes) -> tuple[str, dict[str, str], bytes]:
        await self.send(*pieces)
        return await self.answer()

    async def is_closed(self) -> bool:
        return await asyncio.wait_for(self.reader.read(), strict(10)) == b""


@asynccontextmanager
async def connected(
    idle_s: float = 60, *, has_direct: bool = True
) -> AsyncIterator[tuple[Client, Echo, HttpServer]]:
    echo, application = Echo(), web.Application()
    application[DIRECT] = routes = DirectRoutes()
    for method, path in ("POST", "/echo"), ("DELETE", "/echo/{Part}"):
        application.router.add_route(method, path, echo.routed)
        if has_direct:
            routes.add(method, path, echo.direct)
    application.router.add_get("/page", page)
    server = HttpServer(application, idle_s=idle_s)
    await server.start(Address("127.0.0.1", 0))
    client = Client(*await asyncio.open_connection(*server.address))
    try:
        yield client, echo, server
    finally:
        client.writer.close()
        await server.close()


def both_ways(*pieces: bytes) -> tuple[str, list[str]]:
    """Check that a request, and one behind it, get the answers of a server without direct routes.
    Return the status of the first, and the ways by which both have reached their handlers."""

    async def run(has_direct: bool):
        async with connected(has_direct=has_direct) as (client, echo, _):
            answers = [await client.ask(*pieces)]
            if " 400 " not in answers[0][0]:
                answers.append(await client.ask(post(b"next")))
            return answers, echo.asked

    answers, asked = uvloop.run(run(True))
    assert answers == uvloop.run(run(False))[0]
    return answers[0][0].split()[1], asked


@pytest.mark.parametrize(
    ("pieces", "status"),
    [
        ([post(b"one", who="b", more="X-Request-Id: 17\r\nConnection: keep-alive\r\n")], "201"),
        ([post(b"two")[:-3], b"tw", b"o"], "201"),
        ([post(b"one").replace(b"Content-Length:", b"content-length:  ")], "201"),
        ([delete("17")], "204"),
        ([delete("0b0e6f5c-52d2-4a39-8c9b-0123456789ab")], "204"),
    ],
)
def test_a_plain_request_gets_the_same_answer_without_aiohttp(monkeypatch, pieces, status):
    monkeypatch.setattr(direct_requests, "BODY_WAIT_S", 60)
    assert both_ways(*pieces) == (status, ["direct", "direct"])


@pytest.mark.parametrize(
    ("request_bytes", "status", "asked"),
    [
        (delete("%31"), "204", ["aiohttp", "direct"]),
        (delete("1?a=b"), "204", ["aiohttp", "direct"]),
        (delete("1/2"), "404", ["direct"]),
        (delete(""), "404", ["direct"]),
        (post(b"x" * 5_000), "201", ["aiohttp", "direct"]),
        (post(b"one", more="Content-Encoding: gzip\r\n"), "201", ["aiohttp", "direct"]),
        (post(b"one").replace(b"localhost", b"other.example"), "421", ["direct"]),
        (post(b"one", more="Expect: much\r\n"), "417", ["aiohttp"]),
        (chunked(b"one"), "201", ["aiohttp", "aiohttp"]),
        (post(b"one", more="Content-Length: 3\r\n"), "400", []),
        (post(b"one", more="Transfer-Encoding: chunked\r\n"), "400", []),
        (post(b"x" * 3_000, more=f"X-Request-Id: {'1' * 2_000}\r\n"), "201", ["aiohttp", "direct"]),
        (post(b"one", more="X-Request-Id: 1\x01\r\n"), "400", []),
        (post(b"one", more="X-Request-Id: 1\r\n 2\r\n"), "400", []),
        (post(b"one", more="X-Request-Id: 1\r\n" * 130), "400", []),
        (post(b"one", more="No colon\r\n"), "400", []),
        (post(b"one").replace(b"Length: 3", b"Length: +3"), "400", []),
        (post(b"one").replace(b"Host: localhost\r\n", b""), "400", []),
    ],
    ids=lambda value: "" if isinstance(value, bytes) else None,
)
def test_any_other_request_is_left_to_aiohttp(request_bytes, status, asked):
    assert both_ways(request_bytes) == (status, asked)


def test_requests_with_the_same_headers_keep_their_own_paths_and_bodies():
    async def run():
        async with connected() as (client, echo, server):
            for number in map(str, range(2 * HEADS_MAX)):
                _, headers, _ = await client.ask(delete(number))
                assert (headers["Path"], headers["Part"]) == (f"/echo/{number}", number)
                assert (await client.ask(post(number.encode())))[2] == number.encode()
                assert (await client.ask(post(b"x", who=number)))[1]["Who"] == number
            assert set(echo.asked) == {"direct"}
            (requests,) = server._connections.values()
            assert len(requests._parsed) <= HEADS_MAX

    uvloop.run(run())


def test_heads_that_differ_only_in_their_tracing_headers_are_parsed_once():
    async def run():
        async with connected() as (client, echo, server):
            for number in range(10):
                ids = f"x-request-id: {'7' * (number + 1)}\r\ntraceparent: 00-{number}\r\n"
                assert (await client.ask(post(b"%d" % number, more=ids)))[2] == b"%d" % number
            assert set(echo.asked) == {"direct"}
            (requests,) = server._connections.values()
            assert len(requests._parsed) == 1

    uvloop.run(run())


def test_a_body_that_is_overdue_when_its_connection_ends_causes_no_failure(monkeypatch):
    monkeypatch.setattr(direct_requests, "BODY_WAIT_S", 60)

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


@pytest.mark.parametrize(
    "wrap", [post, chunked, lambda inner: post(b"x" * 5_000 + inner)], ids=["body", "chunk", "long"]
)
def test_a_request_inside_a_body_is_no_request(wrap):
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
def test_a_request_behind_a_direct_one_waits_for_its_answer(behind: bytes, body: bytes):
    async def run():
        async with connected() as (client, echo, _):
            await client.ask(post(b"one"))
            echo.may_answer.clear()
            await client.send(post(b"two"))
            await echo.has_second.wait()
            await client.send(behind[:20], behind[20:])
            assert echo.asked == ["direct", "direct"]
            echo.may_answer.set()
            assert [(await client.answer())[2] for _ in range(2)] == [b"two", body]

    uvloop.run(run())


def test_a_slow_body_is_left_to_aiohttp(monkeypatch):
    monkeypatch.setattr(direct_requests, "BODY_WAIT_S", 0.01)

    async def run():
        async with connected() as (client, echo, _), asyncio.timeout(scaled(10)):
            await client.ask(post(b"one"))
            await client.send(post(b"two")[:-1])
            await echo.has_second.wait()
            assert (await client.ask(b"o"))[2] == b"two"
            assert (await client.ask(post(b"six")))[2] == b"six"
            assert echo.asked == ["direct", "aiohttp", "direct"]

    uvloop.run(run())


def test_a_failure_gets_the_same_answer_on_both_ways(bug):
    bug.expect(KeyError)

    assert both_ways(post(b"bug")) == ("503", ["direct", "direct"])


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
