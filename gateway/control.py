"""Operator commands for a running gateway: HTTP over a Unix socket in its data folder.

The gateway's TCP port for HTTP has no authentication, so it is read-only. Only the gateway's user
can open this socket (mode 0600).

    POST /disconnect  {"session": "CLIENT1"}    200 {"session": "CLIENT1"}
    POST /reset       {"session": "CLIENT1"}    409 and a sentence: that cannot be done
    POST /reload                                200 with a ReloadAnswer, or 409
    POST /remove                                the same, but it only removes clients
    POST /enable-faults                         200 {}, or 409; only a FIX gateway has it
    POST /news        {"session", "headline", "text"}   the same; it needs enabled faults
"""

from __future__ import annotations

import asyncio
import os
import socket
import sys
import tempfile
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final, TypedDict

from replicated_exchange.cluster.machine import system

if TYPE_CHECKING:
    from replicated_exchange.cluster.server.http_library import web

FILE_NAME: Final = "control.sock"
ENABLE_FAULTS: Final = "enable-faults"
NEWS: Final = "news"

_MAX_BODY_BYTES: Final = 4_096
_SHUTDOWN_TIMEOUT_S: Final = 0.5

logger = system.logger(__name__)


class Refused(Exception):
    """The operator's command cannot be carried out; the text gives the reason."""


class ReloadAnswer(TypedDict):
    """The answer to /reload and /remove: see gateway.reload.Changes."""

    added: list[str]
    changed: list[str]
    removed: list[str]
    needs_restart: list[str]


Order = Callable[[str], None]
"""Takes the name of a session. Raises Refused."""

Switch = Callable[[Mapping[str, object]], None]
"""A command of one protocol. Takes the fields of the request. Raises Refused."""

Reload = Callable[[bool], Awaitable[ReloadAnswer]]
"""See gateway/reload.py. Raises Refused."""


@contextmanager
def short_name(path: Path) -> Iterator[str]:
    """A temporary short path to a file. A socket's path is limited to about 100 bytes, but a data
    folder's is not. Raises OSError if the folder does not exist."""
    if sys.platform != "linux":
        with tempfile.TemporaryDirectory(dir="/tmp") as short:  # TMPDIR is long on macOS
            os.symlink(path.parent.resolve(strict=True), f"{short}/folder")
            yield f"{short}/folder/{path.name}"
        return
    folder = os.open(path.parent, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        yield f"/proc/self/fd/{folder}/{path.name}"
    finally:
        os.close(folder)


def bind_privately(listening: socket.socket, path: Path) -> None:
    """Bind a Unix socket to a file that only this user can open. Raises OSError.

    Serve it with `cleanup_socket=False`. Otherwise asyncio looks up the short name, which may lead
    to a file of another thread by then."""
    path.unlink(missing_ok=True)  # left by a killed process
    with short_name(path) as name:
        listening.bind(name)
    path.chmod(0o600)  # nobody can connect before listen()


class Control:
    """The control socket of one gateway. `orders` and `switches` have a function for each route."""

    def __init__(
        self,
        path: Path,
        orders: Mapping[str, Order],
        reload: Reload | None = None,
        switches: Mapping[str, Switch] | None = None,
    ) -> None:
        self._path = path
        self._orders = orders
        self._reload = reload
        self._switches = switches or {}
        self._runner: web.AppRunner | None = None
        self._server: asyncio.AbstractServer | None = None

    async def start(self) -> None:
        """Start listening. Raises OSError if the socket cannot be created."""
        from replicated_exchange.cluster.server.http_library import AppRunner, web

        application = web.Application(client_max_size=_MAX_BODY_BYTES)
        for page, order in self._orders.items():
            application.router.add_post(f"/{page}", partial(_handle_order, page, order))
        for page, switch in self._switches.items():
            application.router.add_post(f"/{page}", partial(_handle_switch, page, switch))
        if self._reload is not None:
            application.router.add_post("/reload", partial(_handle_reload, self._reload, False))
            application.router.add_post("/remove", partial(_handle_reload, self._reload, True))
        # A request whose handler hit a bug is never answered, so shutdown must not wait for it.
        runner = AppRunner(application, access_log=None, shutdown_timeout=_SHUTDOWN_TIMEOUT_S)
        await runner.setup()
        assert runner.server is not None, "setup() makes it"
        self._runner = runner
        listening = socket.socket(socket.AF_UNIX)
        bind_privately(listening, self._path)
        loop = asyncio.get_running_loop()
        self._server = await loop.create_unix_server(
            runner.server, sock=listening, cleanup_socket=False
        )

    async def close(self) -> None:
        """Stop listening, and remove the socket. Can be called twice."""
        if self._server is not None:
            self._server.close()
            self._path.unlink(missing_ok=True)
        if self._runner is not None:
            await self._runner.cleanup()


async def _handle_reload(reload: Reload, only_removes: bool, request: web.Request) -> web.Response:
    from replicated_exchange.cluster.server.http_library import web

    try:
        return web.json_response(await reload(only_removes))
    except Refused as refusal:
        logger.warning("reload refused: %s", refusal)
        return web.Response(text=f"{refusal}\n", status=409)


async def _handle_order(page: str, order: Order, request: web.Request) -> web.Response:
    from replicated_exchange.cluster.server.http_library import web

    try:
        name = str((await request.json())["session"])
    except ValueError, KeyError, TypeError:
        return web.Response(text='send {"session": NAME}\n', status=400)
    logger.info("operator command: %s %r", page, name)
    if refusal := await _carry_out(partial(order, name)):
        return web.Response(text=f"{refusal}\n", status=409)
    return web.json_response({"session": name})


async def _handle_switch(page: str, switch: Switch, request: web.Request) -> web.Response:
    from replicated_exchange.cluster.server.http_library import web

    try:
        fields = dict(await request.json()) if request.can_read_body else {}
    except ValueError, TypeError:
        return web.Response(text="send a JSON object\n", status=400)
    logger.info("operator command: %s", page)
    if refusal := await _carry_out(partial(switch, fields)):
        return web.Response(text=f"{refusal}\n", status=409)
    return web.json_response({})


async def _carry_out(command: Callable[[], None]) -> Refused | None:
    """Run a command and return its refusal, if any. It runs in a loop callback, so an exception (a
    full disk, a bug) stops the gateway instead of becoming an HTTP 500."""
    loop = asyncio.get_running_loop()
    done: asyncio.Future[Refused | None] = loop.create_future()

    def act() -> None:
        found = None
        try:
            command()
        except Refused as refusal:
            found = refusal
        if not done.done():  # cancelled if the operator's connection was lost
            done.set_result(found)

    loop.call_soon(act)
    return await done
