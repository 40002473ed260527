"""A running exchange with an operations page."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.admission.passwords import hash_password
from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.exchange.commands.users.users import ROLES
from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.commands import AddUser, CommandKind
from support.web_lab import Reply, WebLab, web_lab

PEOPLE = {"olga": "operator", "otto": "operator", "cleo": "compliance", "vera": "viewer"}
ADDRESS = {"addresses.operations": '["127.0.0.1:8090"]'}


class OperationsLab:
    """The exchange, its page, and who is logged in there."""

    def __init__(self, web: WebLab, passwords: dict[str, str]) -> None:
        self.web = web
        self.passwords = passwords
        tls = web.exchange.config.operations.tls_certificate is not None
        self.url = f"http{'s' if tls else ''}://{web.exchange.config.addresses.operations[0]}"
        self._cookies: dict[str, str] = {}

    async def log_in(self, name: str) -> Reply:
        """Log somebody in."""
        login = {"user": name, "password": self.passwords[name]}
        reply = await self.ask("", "POST", "/v1/login", login)
        self._cookies[name] = reply.headers.get("Set-Cookie", "").partition(";")[0]
        return reply

    async def ask(
        self, name: str, method: str, path: str, body: Any = None, **headers: str
    ) -> Reply:
        """Send what the page would send for somebody who has logged in; "" for nobody. `headers`
        take the place of those of the page."""
        if name and name not in self._cookies:
            await self.log_in(name)
        sent = {"Origin": self.url, "Cookie": self._cookies.get(name, ""), **headers}
        more = {} if body is None else {"json": body}
        async with (
            aiohttp.ClientSession(cookie_jar=aiohttp.DummyCookieJar()) as http,
            http.request(method, self.url + path, headers=sent, ssl=False, **more) as response,
        ):
            is_json = "json" in response.content_type
            found = await response.json(content_type=None) if is_json else await response.text()
            return Reply(response.status, found, response.headers)

    async def overview(self, name: str = "olga") -> Any:
        """What the page shows."""
        return (await self.ask(name, "GET", "/v1/overview")).body


@asynccontextmanager
async def operations_lab(
    folder: Path, changes: dict[str, str] | None = None, *, tls: bool = False, **options: Any
) -> AsyncIterator[OperationsLab]:
    """Start an exchange with risk control and an operations page."""
    settings = ADDRESS | {"risk.enabled": "true", "web.burst": "100000"} | (changes or {})
    async with web_lab(folder, settings, tls=tls, **options) as web:
        passwords = {name: system.token_urlsafe(9) for name in PEOPLE}
        for name, role in PEOPLE.items():
            credentials = (str(hash_password(passwords[name])), "", b"")
            await web.act(AddUser(CommandKind.ADD_USER, name, "", ROLES[role], credentials))
        lab = OperationsLab(web, passwords)

        async def knows_all() -> bool:
            return (await lab.log_in("vera")).status == 200

        await wait_for(knows_all, "the page knows its users", 30, poll_s=0.5)
        yield lab
