"""A user who logs in with a passkey, and shows each of its answers to both web gateways."""

from __future__ import annotations

import asyncio
import json
from contextlib import suppress
from typing import Any, Final

from replicated_exchange.harness.software_passkey import SoftwarePasskey
from replicated_exchange.harness.whole.client import Client, Rows
from replicated_exchange.harness.whole.draw import Draw
from replicated_exchange.harness.whole.registry import clients, settings
from replicated_exchange.harness.whole.world import BETWEEN_S, NO_ANSWER, Reply, World

_PAGE: Final = {"Origin": "http://localhost", "Host": "localhost"}


class PasskeyUser(Client):
    """Its passkey is synced, so no counter stops a second use."""

    def __init__(self, world: World) -> None:
        super().__init__(world, "a passkey")
        self._passkey = SoftwarePasskey(_PAGE["Origin"], is_synced=True)
        self._logins: list[int] = []
        """For each answer of the passkey."""

    async def _post(self, gateway: int, path: str, cookie: str = "", **body: Any) -> Reply:
        url, headers = self.world.url(path, gateway), _PAGE | {"Cookie": cookie}
        async with self.world.http.post(url, headers=headers, json=body) as answer:
            return Reply(answer.status, json.loads(await answer.read()), answer.headers)

    async def start(self) -> None:
        added = await self.world.operate("users add pat --account ACC1 --role viewer --json")
        await asyncio.sleep(BETWEEN_S)
        login = await self._post(1, "/v1/login", user="pat", password=json.loads(added)["password"])
        cookie = login.headers["Set-Cookie"].partition(";")[0]
        options = await self._post(1, "/v1/passkeys/enrolment", cookie)
        credential = self._passkey.create(options.body)
        answer = await self._post(2, "/v1/passkeys", cookie, credential=credential)
        assert answer.status == 200, answer

    async def _logs_in(self, gateway: int, signed: Any) -> bool:
        with suppress(*NO_ANSWER):
            return (await self._post(gateway, "/v1/login/passkey", passkey=signed)).status == 200
        return False

    async def step(self) -> None:
        with suppress(*NO_ANSWER):
            options = await self._post(self.chance.randint(1, 2), "/v1/login/challenge")
            if options.status == 200:
                signed = self._passkey.get(options.body)
                both = await asyncio.gather(self._logs_in(1, signed), self._logs_in(2, signed))
                await asyncio.sleep(self.chance.uniform(2, 5))
                self._logins.append(sum(both) + await self._logs_in(2, signed))
                self.world.counts["logins with a passkey"] += self._logins[-1]
        await asyncio.sleep(0.5)

    async def told(self) -> Rows:
        return [count for count in self._logins if count > 1], []


@settings
def passkey_settings(draw: Draw) -> dict[str, Any]:
    return {"login.passkeys": True}


@clients
def passkey_clients(world: World) -> list[Client]:
    return [PasskeyUser(world)]
