"""The HTTP pages of a node, for people and machines that watch it: /healthz /readyz /status
/metrics. Runs in a process of its own beside the node (cluster/node/http.py), and ends with it.

    python -m replicated_exchange.cluster.node.pages PORT_DESCRIPTOR [HOST_NAME ...]

Its stdin is the socket of the node.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import signal
import socket
import sys
from collections.abc import Sequence
from typing import Final, NoReturn

from replicated_exchange.cluster.codec import unpack
from replicated_exchange.cluster.machine import priority, system
from replicated_exchange.cluster.machine.timings import Pauses, Timings, histograms
from replicated_exchange.cluster.monitoring.status import Condition, Progress, not_ready, status_of
from replicated_exchange.cluster.node.http import (
    ANSWER_BYTES_MAX,
    CONDITION,
    LINE_BYTES_MAX,
    QUESTION,
)
from replicated_exchange.cluster.node.metrics import CONTENT_TYPE, metrics_page
from replicated_exchange.cluster.node_status import NodeStatus
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.cluster.server.http_server import HttpServer

ANSWER_S: Final = 1.0
"""A node that takes longer counts as one that hangs."""
_QUESTION_EVERY_S: Final = 0.05
_ELECTION_S: Final = 0.1


def _not_ready(why: str = f"the node has not answered for {ANSWER_S:g} s") -> web.HTTPException:
    return web.HTTPServiceUnavailable(text=f"not ready: {why}\n")


def _end() -> NoReturn:
    """The node has ended. Free its port and all connections at once, but the memory later: that
    takes a core for some milliseconds, and other nodes on this machine may be electing a leader."""
    try:
        os.closerange(0, max(map(int, os.listdir("/proc/self/fd"))) + 1)
        system.sleep(_ELECTION_S)
    finally:  # listing fails when no descriptor is left
        os._exit(0)


class NodeLink:
    """Queries the node, one request at a time and at a limited rate. A page uses the answer to a
    query sent after the page was requested, so it never shows stale progress."""

    def __init__(self, node: socket.socket) -> None:
        self.condition: Condition | None = None
        self.has_ended = asyncio.Event()
        self._node = node
        self._loop = asyncio.get_running_loop()
        self._wanted: asyncio.Future[Progress] | None = None
        """The answer to the next query, if a page waits for it."""
        self._asked: asyncio.Future[Progress] | None = None
        """The answer to the last question, while it is missing."""
        self._next_s = 0.0
        """When the next query may be sent."""
        node.setblocking(False)
        self._loop.add_reader(node, self._on_readable)

    async def progress(self) -> Progress:
        """Return the node's current progress. Raises status 503 if it does not answer."""
        if self._wanted is None:
            self._wanted = self._loop.create_future()
            if self._asked is None:
                self._loop.call_at(self._next_s, self._ask)
        try:
            async with asyncio.timeout(ANSWER_S):
                return await asyncio.shield(self._wanted)
        except TimeoutError:
            raise _not_ready() from None

    def close(self) -> None:
        """Stop reading from the node."""
        self._loop.remove_reader(self._node)
        self.has_ended.set()

    def _ask(self) -> None:
        if self.has_ended.is_set():
            return
        self._next_s = self._loop.time() + _QUESTION_EVERY_S
        self._asked, self._wanted = self._wanted, None
        with contextlib.suppress(ConnectionError):  # the node has just ended
            self._node.send(QUESTION)

    def _on_readable(self) -> None:
        try:
            data = self._node.recv(ANSWER_BYTES_MAX)
        except OSError:
            data = b""
        if not data:
            if system.owns_process():
                _end()
            self.close()
            return
        values = unpack(data[1:])
        if data[:1] == CONDITION:
            self.condition = Condition(*values)
            return
        assert self._asked is not None, "an answer without a question"
        self._asked.set_result(Progress(*values))
        self._asked = None
        if self._wanted is not None:
            self._loop.call_at(self._next_s, self._ask)


class Pages:
    """The handlers of the pages."""

    def __init__(self, node: NodeLink) -> None:
        self._node = node
        self._timings: dict[str, Timings] = {}
        self._pauses = Pauses()

    def application(self) -> web.Application:
        """Every page."""
        application = web.Application()
        application.router.add_get("/healthz", self._healthz)
        application.router.add_get("/readyz", self._readyz)
        application.router.add_get("/status", self._status)
        application.router.add_get("/metrics", self._metrics)
        application.router.add_route("*", "/{path:.*}", self._not_found)
        return application

    async def _not_found(self, _: web.Request) -> web.Response:
        raise web.HTTPNotFound(text="not found; the pages are /healthz /readyz /status /metrics\n")

    async def _healthz(self, _: web.Request) -> web.Response:
        await self._node.progress()
        return web.Response(text="ok\n")

    async def _readyz(self, _: web.Request) -> web.Response:
        """200 when another node may be stopped without harm, as far as this one is concerned."""
        if reason := not_ready(await self._node.progress()):
            raise _not_ready(reason)
        return web.Response(text="ready\n")

    async def _status(self, _: web.Request) -> web.Response:
        return web.json_response(await self._read_status())

    async def _metrics(self, _: web.Request) -> web.Response:
        page = metrics_page(await self._read_status(), histograms(self._timings, self._pauses))
        page += self._node.condition.process_metrics if self._node.condition else b""
        return web.Response(body=page, headers={"Content-Type": CONTENT_TYPE})

    async def _read_status(self) -> NodeStatus:
        """Return the same status that the node gives on its client port."""
        progress = await self._node.progress()
        condition = self._node.condition
        if condition is None:  # it precedes the first answer, unless it failed
            raise _not_ready()
        for stage, counted in condition.stages.items():
            self._timings.setdefault(stage, Timings()).copy(counted)
        self._pauses.copy(condition.pauses)
        return status_of(progress, condition, self._timings, self._pauses)


class _NodeLog(logging.Handler):
    """Forwards log records to the node."""

    def __init__(self, node: socket.socket) -> None:
        super().__init__(logging.WARNING)
        self._node = node

    def emit(self, record: logging.LogRecord) -> None:
        line = record.getMessage()
        error = record.exc_info[1] if record.exc_info else None
        if error is not None:
            line += f": {type(error).__name__}: {error}"
        with contextlib.suppress(OSError):  # a node that hangs logs nothing
            self._node.send(line.encode("utf-8", "replace")[:LINE_BYTES_MAX])


async def _serve(node: socket.socket, port: socket.socket, names: Sequence[str]) -> None:
    link = NodeLink(node)
    server = HttpServer(Pages(link).application(), names)
    try:
        await server.start(port)
        await link.has_ended.wait()
    finally:
        link.close()
        await server.close()


def serve(node: socket.socket, port: str, *names: str) -> None:
    """Serve until the node ends. `port` is the descriptor of a listening socket."""
    with socket.socket(fileno=os.dup(int(port))) as listening:
        system.run(_serve(node, listening, names))


def _main(port: str, *names: str) -> None:
    priority.give_way_as_helper()  # not before the imports: the supervisor waits for the pages
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.SIG_IGN)  # this process ends with the node
    node = socket.socket(fileno=os.dup(sys.stdin.fileno()))
    logging.basicConfig(handlers=[_NodeLog(node)])
    serve(node, port, *names)


if __name__ == "__main__":
    _main(*sys.argv[1:])
