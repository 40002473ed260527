"""The mail address of a customer, and the mails about changes of that customer's access."""

from __future__ import annotations

import asyncio
import json
from contextlib import suppress
from typing import Final, NamedTuple

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.limited_log import LimitedLog
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.web.post_trade import PostTrade
from replicated_exchange.gateway.web.signup.links import Links
from replicated_exchange.gateway.web.signup.registry import Registry

WAITING_MAX: Final = 10_000
_PATIENCE_S: Final = 2.0
_PAUSE_S: Final = 2.0
_AWAY: Final = Code.NO_POST_TRADE, Code.EXCHANGE_AWAY

_of_mails = LimitedLog(system.logger(__name__))


class _Report(NamedTuple):
    kind: str
    user: str
    address: str


class Mailboxes:
    """Customers can change their access while the post-trade process is away, so no method raises,
    and their mails wait here."""

    def __init__(self, links: Links, registry: Registry, post_trade: PostTrade) -> None:
        self._links, self._registry, self._post_trade = links, registry, post_trade
        self._waiting: asyncio.Queue[_Report] = asyncio.Queue(WAITING_MAX)

    async def address_of(self, user: str) -> str:
        """The destination with which the user also logs in, or ""."""
        with suppress(ApiError, TimeoutError):
            async with asyncio.timeout(_PATIENCE_S):
                return await self._address_of(user)
        return ""

    async def report(self, kind: str, user: str, address: str = "") -> None:
        """Mail a user about a change that has been made, by default at `address_of`."""
        report = _Report(kind, user, address)
        with suppress(TimeoutError):
            async with asyncio.timeout(_PATIENCE_S):
                if await self._hand_over(report):
                    return
        try:
            self._waiting.put_nowait(report)
        except asyncio.QueueFull:
            _of_mails.warning("%s gets no mail %r: start the post-trade process", user, kind)

    async def send_waiting(self) -> None:
        """Run until canceled."""
        while True:
            report = await self._waiting.get()
            while not await self._hand_over(report):
                await asyncio.tasks.sleep(_PAUSE_S)

    async def _hand_over(self, report: _Report) -> bool:
        """Return False if it must be repeated."""
        try:
            if address := report.address or await self._address_of(report.user):
                await self._links.mail(report.kind, address, user=report.user)
        except ApiError as error:
            if error.code == Code.TOO_MANY_REQUESTS:
                _of_mails.warning("%s gets no mail %r: %s", report.user, report.kind, error)
            return error.code not in _AWAY
        return True

    async def _address_of(self, user: str) -> str:
        for address in json.loads(await self._post_trade.call("GET", "/mailboxes", {"user": user})):
            if (await self._registry.look_up(address))[1].user == user:
                return str(address)
        return ""
