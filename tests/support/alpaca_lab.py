"""A user who sends requests to `/v2` of one gateway."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any
from zoneinfo import ZoneInfo

from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.harness.local import wait_for
from support.web_lab import Key, Reply, WebLab

NEW_YORK = ZoneInfo("America/New_York")
"""The time zone of a new exchange."""


class Desk:
    def __init__(self, lab: WebLab, key: Key, gateway: int = 1) -> None:
        self._lab, self._key, self._gateway = lab, key, gateway

    async def ask(self, method: str, path: str, body: Any = None) -> Reply:
        return await self._lab.ask(self._key, method, path, body, gateway=self._gateway)

    async def ok(self, method: str, path: str, body: Any = None) -> Any:
        """The body of an answer that must be a success."""
        reply = await self.ask(method, path, body)
        assert reply.status < 300, (method, path, reply.body)
        return reply.body

    async def get(self, path: str) -> Any:
        return await self.ok("GET", path)

    async def refusal(self, method: str, path: str, body: Any = None, status: int = 422) -> str:
        """The text of an answer that must be an error."""
        reply = await self.ask(method, path, body)
        assert reply.status == status, (method, path, body, reply.body)
        return str(reply.body["message"])

    async def until(self, path: str, holds: Callable[[Any], Any]) -> Any:
        """The first answer for which a condition holds. A process may be starting meanwhile."""
        found = []

        async def is_true() -> bool:
            try:
                reply = await self.ask("GET", path)
            except aiohttp.ClientConnectionError:
                return False
            found[:] = [reply.body]
            return reply.status == 200 and bool(holds(reply.body))

        await wait_for(is_true, f"{path} has the expected answer", 30)
        return found[0]

    async def order(self, symbol: str, side: str, qty: int, price: str, **more: Any) -> Any:
        """Enter a limit order."""
        order = {"symbol": symbol, "side": side, "qty": qty, "type": "limit", "limit_price": price}
        return await self.ok("POST", "/v2/orders", order | more)

    async def buys_from(self, seller: Desk, symbol: str, qty: int, price: str) -> None:
        await seller.order(symbol, "sell", qty, price)
        await self.order(symbol, "buy", qty, price)
