"""A running exchange with a web gateway, its users, and requests to it."""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
from collections.abc import AsyncIterator, Coroutine
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, NamedTuple

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.admission.passwords import hash_password
from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.cluster.tools import admin
from replicated_exchange.embedded.loop import EmbeddedLoop
from replicated_exchange.exchange.commands.users.users import ROLES
from replicated_exchange.exchange.config.process_table import WEB
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.gateway.http.api_keys import new_key
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import WITH_WEB, LocalExchange, local_exchange, wait_for
from replicated_exchange.oms.commands import AddUser, CommandKind
from support.embedded import EmbeddedExchange, embedded_exchange

TWO_GATEWAYS = {
    "addresses.web": '["127.0.0.1:8080", "127.0.0.1:8082"]',
    "addresses.web_http": '["127.0.0.1:8091", "127.0.0.1:8092"]',
}


class Key(NamedTuple):
    """What `exchange users add` prints."""

    name: str
    key_id: str
    secret: str
    password: str

    @property
    def headers(self) -> dict[str, str]:
        """Those that each request has."""
        return {"APCA-API-KEY-ID": self.key_id, "APCA-API-SECRET-KEY": self.secret}


class Reply(NamedTuple):
    """Status, JSON and headers of an answer."""

    status: int
    body: Any
    headers: Any


async def next_answer(socket: aiohttp.ClientWebSocketResponse) -> aiohttp.WSMessage:
    """The next frame of /v1/stream that is not a heartbeat, which can come at any moment."""
    async with asyncio.timeout(scaled(20)):
        while True:
            frame = await socket.receive()
            if frame.type != aiohttp.WSMsgType.TEXT or frame.json()["type"] != "HEARTBEAT":
                return frame


class OrderStream:
    """A subscription to /v1/stream that is read all the time. aiohttp answers a ping only while it
    reads, and the gateway closes a stream whose ping has no answer after 15 s."""

    def __init__(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        self._socket = socket
        self._messages: asyncio.Queue[Any] = asyncio.Queue()
        self._reading = asyncio.create_task(self._read())

    async def _read(self) -> None:
        try:
            async for message in self._socket:
                self._messages.put_nowait(message.json())
        finally:
            self._messages.put_nowait(None)

    async def send(self, message: Any) -> None:
        await self._socket.send_json(message)

    async def next_with(self, **wanted: Any) -> Any:
        """The next message that has these values."""
        async with asyncio.timeout(scaled(30)):
            while (message := await self._messages.get()) is not None:
                if wanted.items() <= message.items():
                    return message
        raise AssertionError(f"the stream closed with {self._socket.close_code} before {wanted}")

    async def close(self) -> None:
        await self._socket.close()
        await self._reading


class WebLab:
    """An exchange and a client of its web gateways."""

    def __init__(
        self, exchange: EmbeddedExchange | LocalExchange, http: aiohttp.ClientSession
    ) -> None:
        self.exchange = exchange
        self.http = http

    def url(self, path: str, gateway: int = 1) -> str:
        """Where a gateway has a path."""
        config = self.exchange.config
        scheme = "http" if config.web.tls_certificate is None else "https"
        return f"{scheme}://{config.addresses.web[gateway - 1]}{path}"

    async def listens(self, gateway: int = 1) -> bool:
        """Whether a gateway takes requests."""
        try:
            return (await self.ask(None, "GET", "/v1/me", gateway=gateway)).status == 401
        except aiohttp.ClientConnectionError:
            return False

    async def follow_orders(self, user: Key) -> OrderStream:
        """Subscribe to a user's orders from the first event."""
        socket = await self.http.ws_connect(self.url("/v1/stream"), headers=user.headers)
        await socket.send_json({"action": "subscribe", "orders": {"after": 0}})
        return OrderStream(socket)

    async def verb(self, *arguments: str) -> Any:
        """What a verb of `exchange` prints."""
        if isinstance(self.exchange, EmbeddedExchange):
            return await self.exchange.verb(*arguments)
        command = [sys.executable, "-m", "replicated_exchange", *arguments, "--json"]
        command += ["--config", str(self.exchange.config.source)]
        done = await asyncio.to_thread(
            subprocess.run, command, capture_output=True, text=True, timeout=scaled(60)
        )
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    async def act(self, command: Any) -> None:
        """Give an operator's command, as a verb does, without starting a process."""
        config = self.exchange.config
        await admin.submit_operator_command(
            node_addresses(config), command, operator="operator", tls=client_tls(config)
        )

    async def add_user(
        self, name: str, account: str = "ACC1", role: str = "trader", firm: str = ""
    ) -> Key:
        """Make a user with a key, as `exchange users add` does."""
        key, password = new_key(), system.token_urlsafe(9)
        credentials = (str(hash_password(password)), key.key_id, key.digest)
        command = AddUser(CommandKind.ADD_USER, name, account, ROLES[role], credentials)
        await self.act((*command, firm) if firm else command)
        user = Key(name, key.key_id, key.secret, password)

        async def is_known() -> bool:
            gateways = [each.number for each in self.exchange.config.processes(WEB)]
            answers = [await self.ask(user, "GET", "/v1/me", gateway=each) for each in gateways]
            return all(answer.status == 200 for answer in answers)

        await wait_for(is_known, f"all gateways know {name}", 30)
        return user

    async def ask(
        self,
        key: Key | None,
        method: str,
        path: str,
        body: Any = None,
        *,
        gateway: int = 1,
        **more: Any,
    ) -> Reply:
        """Send a request."""
        headers = {**(key.headers if key else {}), **more.pop("headers", {})}
        if body is not None:
            more["json"] = body
        async with self.http.request(
            method, self.url(path, gateway), headers=headers, **more
        ) as response:
            data = await response.read()
            return Reply(response.status, json.loads(data) if data else None, response.headers)


class Site:
    """An exchange with two web gateways, two traders and a viewer, driven from plain functions."""

    def __init__(self, runner: Any, lab: WebLab, keys: list[Key]) -> None:
        """`runner` is an asyncio.Runner, or `cluster.machine.system` in an embedded test."""
        self._runner = runner
        self.lab = lab
        self.ann, self.bob, self.eve = keys

    def run(self, work: Coroutine[Any, Any, Any]) -> Any:
        """Run a coroutine on the loop of the exchange."""
        return self._runner.run(work)


async def log_in(lab: WebLab, key: Key, password: str = "") -> str:
    """The cookie of a new login at the first gateway."""
    login = {"user": key.name, "password": password or key.password}
    answer = await lab.ask(None, "POST", "/v1/login", login)
    assert answer.status == 200, answer.body
    return answer.headers["Set-Cookie"].partition(";")[0]


def page(lab: WebLab, cookie: str, gateway: int = 1) -> dict[str, str]:
    return {"Cookie": cookie, "Origin": lab.url("", gateway)}


async def close_code(socket: aiohttp.ClientWebSocketResponse) -> int:
    """The code that the server sends. `socket.close_code` is 1006 if the reply comes too late."""
    async with asyncio.timeout(scaled(10)):
        while (message := await socket.receive()).type == aiohttp.WSMsgType.TEXT:
            pass
    assert message.type == aiohttp.WSMsgType.CLOSE, message
    return message.data


@asynccontextmanager
async def web_lab(
    folder: Path,
    changes: dict[str, str] | None = None,
    *,
    tls: bool = False,
    more: str = "",
    **options: Any,
) -> AsyncIterator[WebLab]:
    """Start an exchange with a web gateway, unless `changes` say otherwise. It is embedded if
    the test is, and consists of processes otherwise."""
    is_embedded = isinstance(asyncio.get_running_loop(), EmbeddedLoop)
    start = embedded_exchange if is_embedded else local_exchange
    async with (
        start(folder / "x", WITH_WEB | (changes or {}), tls=tls, more=more, **options) as exchange,
        aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=False)) as http,
    ):
        yield WebLab(exchange, http)
