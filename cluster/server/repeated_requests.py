"""Answers a request without aiohttp when its connection has sent the same head before.

A trading program sends the same request line and headers with each order, and aiohttp takes longer
to parse, route and answer them than the gateway takes for the order. So aiohttp gets the first
request with a head, and the connection remembers what came of it. There is no second parser that
could disagree with aiohttp about where a request ends. Credentials are checked for each request.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from email.utils import formatdate
from functools import lru_cache
from http import HTTPStatus
from typing import Final, NamedTuple

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.http_library import aiohttp, web

HEADS_MAX: Final = 16
"""Per connection. The heads of one client differ in their Content-Length."""
BYTES_MAX: Final = 4_096
"""Of a remembered head and its body together."""
BODY_WAIT_S: Final = 0.5
"""Some clients write head and body apart. A body that takes longer is left to aiohttp."""
_END_OF_HEAD: Final = b"\r\n\r\n"
_STATUS_LINES: Final = {
    int(each): f"HTTP/1.1 {each.value} {each.phrase}\r\n" for each in HTTPStatus
}


class Reply(NamedTuple):
    """An answer with a body. `headers` include Content-Type."""

    status: int
    headers: Mapping[str, str]
    body: bytes


def reply_of(response: web.StreamResponse) -> Reply:
    """The status, headers and body of a response in one piece."""
    assert isinstance(response, web.Response)
    assert isinstance(response.body, bytes)
    return Reply(response.status, response.headers, response.body)


Repeat = Callable[[web.Request, bytes], Awaitable[Reply]]
"""Answers another body, given the first request with the same head."""
REPEAT: Final = web.RequestKey[Repeat]("repeat")
"""A handler sets this key of a request if further requests with its head may go to a Repeat."""


class _Known(NamedTuple):
    request: web.Request
    repeat: Repeat
    size: int
    """Of head and body."""


class RepeatedRequests:
    """Stands between one connection and aiohttp.

    It takes a request only when aiohttp has answered all bytes that it got. After anything that
    leaves this in doubt (chunks, pipelined requests, a WebSocket), aiohttp keeps the connection.
    """

    def __init__(
        self,
        transport: asyncio.Transport,
        inner: web.RequestHandler,
        tasks: set[asyncio.Task[None]],
        on_failure: Callable[[web.Request, Exception], Reply],
    ) -> None:
        """`tasks` holds the requests in progress, for the server to wait for when it stops."""
        self._transport = transport
        self._inner = inner
        self._tasks = tasks
        self._on_failure = on_failure
        self._loop = asyncio.get_running_loop()
        self._known: dict[bytes, _Known] = {}
        self._passed = 0
        """Bytes that aiohttp has got and not answered."""
        self._first_bytes = b""
        """The first of those."""
        self._held = b""
        """Bytes that wait: for the rest of their body, or for the answer before them."""
        self._task: asyncio.Task[None] | None = None
        self._body_timer: asyncio.TimerHandle | None = None
        self._idle_timer: asyncio.TimerHandle | None = None
        self._answered_at = 0.0
        self.can_write = True
        """False while the client does not read its answers. aiohttp then holds back the next."""

    def data_received(self, data: bytes) -> None:
        """Take the next bytes of the connection."""
        if self._task is not None:
            self._held += data
            self._transport.pause_reading()
            return
        if self._held:
            data, self._held = self._held + data, b""
        if self._known and not self._passed and self.can_write:
            end = data.find(_END_OF_HEAD, 0, BYTES_MAX) + len(_END_OF_HEAD)
            known = self._known.get(data[:end])
            if known is not None and len(data) == known.size:
                self._start(known, data[end:])
                return
            if known is not None and len(data) < known.size:
                self._held = data
                if self._body_timer is None:
                    self._body_timer = self._loop.call_later(BODY_WAIT_S, self._pass_held)
                return
        self._pass(data)

    def forget(self) -> None:
        """Leave the next request to aiohttp."""
        self._known.clear()

    def close_if_idle(self) -> None:
        """Close the connection, unless a repeated request waits for its answer."""
        if self._task is None:
            self._transport.close()

    def close(self) -> web.Request | None:
        """The connection has ended. A request in progress is still carried out. If another one was
        held back, returns the first request with its head."""
        head, found, _ = self._held.partition(_END_OF_HEAD)
        known = self._known.get(head + found)
        self._stop_body_timer()
        self._stop_idle_timer()
        self._known.clear()
        return None if known is None else known.request

    # --- requests that aiohttp answers ---

    def _pass(self, data: bytes) -> None:
        self._stop_body_timer()
        if self._passed < BYTES_MAX:
            self._first_bytes += data[: BYTES_MAX - self._passed]
        self._passed += len(data)
        self._inner.data_received(data)

    def _pass_held(self) -> None:
        # aiohttp fails if a connection ends between the bytes of a request and its next turn.
        if not self._transport.is_closing():
            data, self._held = self._held, b""
            self._pass(data)

    def on_request(self) -> None:
        """aiohttp starts to handle a request. It will then watch for silence itself."""
        self._stop_idle_timer()

    def on_answer(self, request: web.Request, response: web.StreamResponse) -> None:
        """aiohttp has this answer, and writes it before the connection is read again."""
        head, found, _ = self._first_bytes.partition(_END_OF_HEAD)
        size = len(head) + len(found) + (request.content_length or 0)
        if not (found and size == self._passed and _is_plain(request, head, response)):
            self._passed, self._first_bytes = BYTES_MAX, b""  # for good: no head is found again
            self._known.clear()
            return
        self._passed, self._first_bytes = 0, b""
        repeat = request.get(REPEAT)
        if repeat is not None and size <= BYTES_MAX:
            self._known[head + found] = _Known(request, repeat, size)
            if len(self._known) > HEADS_MAX:
                del self._known[next(iter(self._known))]

    # --- repeated requests ---

    def _start(self, known: _Known, body: bytes) -> None:
        self._stop_body_timer()
        self._inner.keep_alive(True)  # stops its timer: it would take the connection for silent
        self._task = self._loop.create_task(self._answer(known, body))
        self._tasks.add(self._task)

    async def _answer(self, known: _Known, body: bytes) -> None:
        try:
            reply = await known.repeat(known.request, body)
        except Exception as error:
            reply = self._on_failure(known.request, error)
        finally:
            self._tasks.discard(self._task)
            self._task = None
        if self._transport.is_closing():
            return
        self._transport.write(_as_bytes(reply))
        self._answered_at = self._loop.time()
        if self._idle_timer is None:
            self._close_when_idle()
        if self._held:
            self._transport.resume_reading()
            self.data_received(b"")

    def _close_when_idle(self) -> None:
        left_s = self._inner.keepalive_timeout
        if self._task is None:
            left_s -= self._loop.time() - self._answered_at
        if left_s > 0:
            self._idle_timer = self._loop.call_later(left_s, self._close_when_idle)
        else:
            self._transport.close()

    def _stop_body_timer(self) -> None:
        if self._body_timer is not None:
            self._body_timer.cancel()
            self._body_timer = None

    def _stop_idle_timer(self) -> None:
        if self._idle_timer is not None:
            self._idle_timer.cancel()
            self._idle_timer = None


def _is_plain(request: web.Request, head: bytes, response: web.StreamResponse) -> bool:
    """Whether `head` is exactly the head of this request, its Content-Length tells where it ends,
    and the connection goes on with HTTP/1.1 after an answer in one piece."""
    return (
        head.count(b"\n") == head.count(b"\r\n") == len(request.raw_headers)
        and request.version == aiohttp.HttpVersion11
        and request.keep_alive
        and request.content.is_eof()
        and not any(name in request.headers for name in ("Transfer-Encoding", "Upgrade", "Expect"))
        and isinstance(response, web.Response)
        and response.keep_alive is not False
    )


def _as_bytes(reply: Reply) -> bytes:
    lines = "".join([f"{name}: {value}\r\n" for name, value in reply.headers.items()])
    head = f"{_STATUS_LINES[reply.status]}{lines}Content-Length: {len(reply.body)}\r\n"
    return head.encode() + _last_lines(int(system.time())) + reply.body


@lru_cache(maxsize=1)
def _last_lines(now_s: int) -> bytes:
    date = formatdate(now_s, usegmt=True)
    return f"Date: {date}\r\nServer: {aiohttp.http.SERVER_SOFTWARE}\r\n\r\n".encode()
