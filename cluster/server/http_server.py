"""The HTTP server of every process, with limits on host names and connections.

No exception of a handler reaches aiohttp, which would answer with status 500 in its own format.
"""

from __future__ import annotations

import asyncio
import logging
import resource
import socket
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from typing import Final, cast

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.garbage import ConnectionGc
from replicated_exchange.cluster.server import bugs
from replicated_exchange.cluster.server.connection_slots import ConnectionSlots
from replicated_exchange.cluster.server.direct_requests import (
    DIRECT,
    DirectRequests,
    DirectRoutes,
    Observer,
    Shared,
)
from replicated_exchange.cluster.server.http_library import AppRunner, aiohttp, web
from replicated_exchange.cluster.server.known_hosts import KnownHosts
from replicated_exchange.cluster.server.limited_log import LimitedLog, LimitedRecords
from replicated_exchange.cluster.server.reader_share import MAX_WAITING, ReaderShare, TooManyReaders
from replicated_exchange.cluster.settings import HTTP_IDLE_S, Address

CONNECTIONS_MAX: Final = 200
"""Limit for monitoring clients, which need only a few."""
_SHARE_OF_ONE: Final = 4
"""One address may use at most 1/4 of all connections."""
_OTHER_FILES: Final = 500
"""Of the limit on open files, so many are kept for databases, logs and other ports."""
_CLOSE_S: Final = 1.0
"""How long a stopping process waits, twice, for clients that do not read their answers. aiohttp's
default of two minutes would get the process killed. The rest of a refused body is read for the same
time."""
_QUIET_S: Final = 0.1
"""A client that has sent nothing for so long is unlikely to have a request on its way."""

_Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]
_Protocol = web.RequestHandler
ErrorPage = Callable[[web.BaseRequest, web.HTTPError], web.StreamResponse]
"""Turns an error into an answer in the format of an application."""

logger = system.logger(__name__)
_of_strangers = LimitedLog(logger)
_of_requests = system.logger(f"{__name__}.requests")
"""aiohttp logs each request that it cannot read, with a traceback."""


def _as_warning(record: logging.LogRecord) -> bool:
    """A request that is no HTTP is its sender's mistake, and must not look like a bug."""
    if record.exc_info and getattr(error := record.exc_info[1], "code", 0) == 400:
        record.msg = f"{record.msg}: {type(error).__name__}"
        record.levelno, record.levelname, record.exc_info = logging.WARNING, "WARNING", None
    return True


_of_requests.addFilter(LimitedRecords())
_of_requests.addFilter(_as_warning)


class HandlerFailed(web.HTTPServiceUnavailable):
    """A handler has raised an exception that it did not expect."""

    def __init__(self) -> None:
        super().__init__(text="This process could not answer the request; see its log.\n")


def _as_text(request: web.BaseRequest, error: web.HTTPError) -> web.StreamResponse:
    return web.Response(status=error.status, text=error.text, headers=error.headers)


def _not_ascii(request: web.BaseRequest) -> str | None:
    """The header of a WebSocket handshake that makes aiohttp raise ValueError, if there is one."""
    names = ("Upgrade", "Connection", "Sec-WebSocket-Version", "Sec-WebSocket-Key")
    return next((name for name in names if not request.headers.get(name, "").isascii()), None)


def spare_files(connections: int, wanted: int) -> int:
    """How many of `wanted` further descriptors the process can use beside its connections."""
    files, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    if not system.owns_process() or files == resource.RLIM_INFINITY:
        return wanted
    return max(0, min(wanted, files - _OTHER_FILES - connections))


def _within_file_limit(connections: int) -> int:
    """Connections must not take the last descriptors: a file that cannot be opened stops a
    process."""
    files, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    room = max(CONNECTIONS_MAX, files - _OTHER_FILES)
    if not system.owns_process() or files == resource.RLIM_INFINITY or connections <= room:
        return connections
    logger.warning(
        "the limit of %d open files allows %d connections instead of %d: raise `ulimit -Hn`",
        *(files, room, connections),
    )
    return room


def _logger_for(observer: Observer) -> type[aiohttp.abc.AbstractAccessLogger]:
    """Only its access logger learns of the requests that aiohttp cannot parse."""

    class ToObserver(aiohttp.abc.AbstractAccessLogger):
        def log(self, request: web.BaseRequest, response: web.StreamResponse, time: float) -> None:
            observer(request, response, time)

    return ToObserver


class HttpServer:
    """Serves an application. Connections that ask for nothing are closed after `idle_s`, or
    HTTP_IDLE_S; beyond `connections_max` a new one replaces the oldest of the address with most."""

    def __init__(
        self,
        application: web.Application,
        names: Iterable[str] = (),
        connections_max: int = CONNECTIONS_MAX,
        idle_s: float | None = None,
        *,
        error_page: ErrorPage = _as_text,
        observer: Observer | None = None,
    ) -> None:
        """`names` are host names under which requests are answered: see KnownHosts. `observer`
        learns the end of each request."""
        self._observer = observer
        self._hosts = KnownHosts(names)
        self._error_page = error_page
        self.slots: ConnectionSlots[HttpConnection] = ConnectionSlots(
            _within_file_limit(connections_max), max(1, connections_max // _SHARE_OF_ONE)
        )
        self._runner = AppRunner(
            application,
            access_log=None if observer is None else logger,
            access_log_class=_logger_for(observer or (lambda *_: None)),
            logger=_of_requests,
            keepalive_timeout=HTTP_IDLE_S if idle_s is None else idle_s,
            shutdown_timeout=_CLOSE_S,
            lingering_time=_CLOSE_S,
            auto_decompress=False,
            # aiohttp would round timers to seconds, and ping thousands of WebSockets in one turn.
            timeout_ceil_threshold=float("inf"),
        )
        self._server: asyncio.Server | None = None
        self._connections: dict[asyncio.Protocol, DirectRequests] = {}
        """By aiohttp's protocol."""
        assert not (DIRECT in application and application.middlewares), "see DIRECT"
        routes = application.get(DIRECT) or DirectRoutes()
        self._direct = Shared(routes, self._hosts, self._on_failed_handler, observer)
        self._busy: dict[asyncio.Protocol, web.BaseRequest] = {}
        """The requests that aiohttp is answering, including WebSockets."""
        self._gc = ConnectionGc(self._connections)

    async def start(self, bind: Address | socket.socket) -> None:
        """Listen at an address, or on a socket that is bound. Raises OSError when the port is
        taken."""
        await self.set_up()
        loop = asyncio.get_running_loop()
        if isinstance(bind, Address):
            self._server = await loop.create_server(self.connection, bind.host, bind.port)
        else:
            self._server = await loop.create_server(self.connection, sock=bind)

    async def set_up(self) -> None:
        """Prepare for connections. Sufficient for a caller with its own listener, as with TLS."""
        await self._runner.setup()
        server = self._runner.server
        assert server is not None, "setup() makes it"
        # A middleware would not see the errors of the router and of the header Expect.
        server.request_handler = partial(self._observe, server.request_handler)

    async def _observe(
        self,
        handler: Callable[[web.BaseRequest], Awaitable[web.StreamResponse]],
        request: web.BaseRequest,
    ) -> web.StreamResponse:
        connection = self._connections.get(request.protocol)
        if connection is None:  # it has ended
            return await self._handle(handler, request)
        connection.on_request()
        self._busy[request.protocol] = request
        try:
            response = await self._handle(handler, request)
        finally:
            del self._busy[request.protocol]
        if self._direct.is_draining:
            response.force_close()
        connection.on_answer(cast(web.Request, request), response)
        return response

    async def _handle(
        self,
        handler: Callable[[web.BaseRequest], Awaitable[web.StreamResponse]],
        request: web.BaseRequest,
    ) -> web.StreamResponse:
        # Only browsers can be misused by foreign pages, and they always send Host.
        for header in request.headers.getall("Host", ()):
            refusal = self._hosts.refusal(header)
            if refusal is not None:
                return web.Response(status=421, text=f"{refusal}\n")
        if request.headers.get("Expect", "").lower() not in ("", "100-continue"):
            unknown = web.HTTPExpectationFailed(text="Expect may only be 100-continue.\n")
            return self._error_page(request, unknown)
        try:
            return await handler(request)
        except web.HTTPError as error:
            return self._error_page(request, error)
        except web.HTTPException:
            raise  # a redirection
        except asyncio.CancelledError:  # the process stops
            if self._observer is not None:
                self._observer(request, None, 0)
            raise
        except Exception as error:
            if isinstance(error, ValueError) and (name := _not_ascii(request)):
                invalid = web.HTTPBadRequest(text=f"{name} may have only ASCII characters.\n")
                return self._error_page(request, invalid)
            transport = request.transport
            if transport is not None and not transport.is_closing():  # else the client has left
                bugs.report(error, f"{request.method} {request.path!a:.200} failed")
                if request.writer.output_size:  # the answer has started
                    transport.abort()
            return self._error_page(request, HandlerFailed())

    def _on_failed_handler(self, request: web.Request, error: Exception) -> web.StreamResponse:
        bugs.report(error, f"{request.method} {request.path!a:.200} failed")
        return self._error_page(request, HandlerFailed())

    async def drain(self, timeout_s: float) -> None:
        """End each connection with its next answer, and return when only WebSockets remain or the
        time is over. A client that finds its connection closed cannot know whether its request has
        arrived, so one is closed without an answer only after a silence."""
        self._direct.is_draining = True
        loop = asyncio.get_running_loop()
        end_s, quiet_s = loop.time() + timeout_s, loop.time() + _QUIET_S
        while (now_s := loop.time()) < end_s:
            sockets = sum("Upgrade" in request.headers for request in self._busy.values())
            if self._direct.tasks or len(self._busy) > sockets:
                quiet_s = now_s + _QUIET_S
            elif now_s >= quiet_s or len(self._connections) == sockets:
                break
            await asyncio.tasks.sleep(_QUIET_S / 5)
        for inner, requests in list(self._connections.items()):
            if inner not in self._busy:
                requests.close_if_idle()

    async def close(self) -> None:
        """Stop listening, and end all connections."""
        if self._server is not None:
            self._server.close()
        if self._direct.tasks:
            await asyncio.wait(self._direct.tasks, timeout=_CLOSE_S)
        await self._runner.cleanup()
        for task in self._direct.tasks:
            task.cancel()

    @property
    def address(self) -> Address:
        """Where it listens (the real port when it was started on 0)."""
        assert self._server is not None, "start() comes first"
        return Address(*self._server.sockets[0].getsockname()[:2])

    @property
    def has_connections(self) -> bool:
        return bool(self._connections)

    def connection(self) -> HttpConnection:
        """The protocol of a new connection, after set_up()."""
        assert self._runner.server is not None, "setup() makes it"
        return HttpConnection(self, self._runner.server())

    def enter(self, transport: asyncio.Transport, inner: _Protocol) -> DirectRequests:
        """Register a connection that has begun."""
        requests = DirectRequests(transport, inner, self._direct)
        self._connections[inner] = requests
        self._gc.on_connection()
        return requests

    def leave(self, inner: _Protocol) -> None:
        """Forget a connection that has ended."""
        self._connections.pop(inner).close()


class HttpConnection(asyncio.Protocol):
    """A connection with a slot."""

    def __init__(self, server: HttpServer, inner: _Protocol) -> None:
        self._server = server
        self._inner = inner
        self._transport: asyncio.Transport | None = None
        self._requests: DirectRequests

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports are no subclasses of asyncio's
        self._transport = cast(asyncio.Transport, transport)
        host = (transport.get_extra_info("peername") or ("",))[0]
        self._inner.connection_made(transport)
        self._requests = self._server.enter(self._transport, self._inner)
        displaced = self._server.slots.enter(self, host)
        if displaced is not None:
            displaced.give_way()

    def connection_lost(self, exc: Exception | None) -> None:
        self._server.slots.leave(self)
        self._server.leave(self._inner)
        self._inner.connection_lost(exc)
        self._inner._data_received_cb = None  # a cycle with its WebSocket: see ConnectionGc

    def data_received(self, data: bytes) -> None:
        self._requests.data_received(data)

    def eof_received(self) -> None:
        self._inner.eof_received()

    def pause_writing(self) -> None:
        self._requests.can_write = False
        self._inner.pause_writing()

    def resume_writing(self) -> None:
        self._requests.can_write = True
        self._inner.resume_writing()

    def give_way(self) -> None:
        """Close: a newer connection has taken the slot."""
        assert self._transport is not None, "only open connections have slots"
        host = (self._transport.get_extra_info("peername") or ("",))[0]
        _of_strangers.warning("HTTP: %s has too many connections open: the oldest is closed", host)
        self._transport.abort()


def in_turn(share: ReaderShare, page: _Handler) -> _Handler:
    """Wrap a long page that any client may request repeatedly."""

    async def after_others(request: web.Request) -> web.StreamResponse:
        try:
            async with share.turn():
                return await page(request)
        except TooManyReaders:
            text = f"{MAX_WAITING} readers are waiting for a page; ask again later."
            raise web.HTTPServiceUnavailable(text=text) from None

    return after_others
