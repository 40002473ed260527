"""The mail address of a customer who is logged in, for the routes of passkeys."""

from __future__ import annotations

import asyncio
import json
from contextlib import suppress
from typing import Final

from replicated_exchange.gateway.http.errors import ApiError
from replicated_exchange.gateway.web.post_trade import PostTrade
from replicated_exchange.gateway.web.signup.links import Links
from replicated_exchange.gateway.web.signup.registry import Registry

_PATIENCE_S: Final = 2.0


class Mailboxes:
    """A passkey can be added while the post-trade process is away, so no method raises."""

    def __init__(self, links: Links, registry: Registry, post_trade: PostTrade) -> None:
        self._links, self._registry, self._post_trade = links, registry, post_trade

    async def address_of(self, user: str) -> str:
        """The destination with which the user also logs in, or ""."""
        with suppress(ApiError, TimeoutError):
            async with asyncio.timeout(_PATIENCE_S):
                found = await self._post_trade.call("GET", "/mailboxes", {"user": user})
                for address in json.loads(found):
                    if (await self._registry.look_up(address))[1].user == user:
                        return str(address)
        return ""

    async def report_passkey(self, user: str) -> None:
        if address := await self.address_of(user):
            await self._links.notify("passkey", address, user)
