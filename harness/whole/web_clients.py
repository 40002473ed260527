"""What the clients of /v1 and /v2 have in common."""

from __future__ import annotations

import asyncio
import json
from typing import Any

from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.harness.whole.client import Client, Rows
from replicated_exchange.harness.whole.trader import Ticket, Trader
from replicated_exchange.harness.whole.truth import Order
from replicated_exchange.harness.whole.world import NO_ANSWER, PATIENCE_S, Reply, World

TEXTS = (aiohttp.WSMsgType.TEXT, aiohttp.WSMsgType.BINARY)


class WebTrader(Trader):
    """Sends each request to any gateway, and again until it has a final answer.

    Ids are free again on the next day, so a request that meets the start of a day proves nothing.
    """

    kinds = (*Trader.kinds, "stop", "bracket", "bracket")
    path: str
    id_field: str
    name_field: str

    def __init__(self, world: World, name: str, account: str) -> None:
        super().__init__(world, name)
        self.account = account
        self._outcomes: dict[str, bool] = {}
        """The name of each order and replace -> whether it was carried out."""
        self._canceled: list[str] = []

    def new_order(self, ticket: Ticket) -> dict[str, Any]:
        raise NotImplementedError

    def change(self, ticket: Ticket) -> dict[str, Any]:
        raise NotImplementedError

    async def attempt(self, method: str, path: str, body: Any, gateway: int) -> Reply:
        """Send a request once. Raises NO_ANSWER."""
        key = self.world.keys[self.account]
        return await self.world.ask(key, method, path, body, gateway=gateway)

    async def _ask(self, method: str, path: str, body: Any) -> Reply:
        async with asyncio.timeout(PATIENCE_S):
            while True:
                gateway = self.chance.randint(1, 2)
                try:
                    reply = await self.attempt(method, path, body, gateway)
                    if reply.status not in (202, 503, 504):
                        assert reply.status < 500, (method, path, body, reply)
                        return reply
                except NO_ANSWER:
                    pass
                self.world.counts["web requests without a final answer"] += 1
                await asyncio.sleep(0.15)

    async def request(self, method: str, path: str, body: Any, copies: int) -> Reply | None:
        """The answer to a request whose copies have all got the same result; None if a day may have
        started meanwhile."""
        world = self.world
        mornings = world.mornings
        replies = [await self._ask(method, path, body) for _ in range(copies)]
        if mornings % 2 or world.mornings != mornings:
            return None
        if body is not None:
            results = {
                reply.body[self.id_field] if reply.status < 300 else reply.body["code"]
                for reply in replies
            }
            assert len(results) == 1, (method, path, body, replies)
            self._outcomes[body[self.name_field]] = replies[0].status < 300
        return replies[0]

    async def enter(self, ticket: Ticket, copies: int) -> None:
        reply = await self.request("POST", self.path, self.new_order(ticket), copies)
        if reply is not None and reply.status < 300:
            ticket.key = reply.body[self.id_field]
            sequence = reply.headers["Exchange-Sequence"].rpartition(",")[2]
            self.world.acknowledged[self.account][ticket.name] = int(sequence)

    async def replace(self, ticket: Ticket, name: str, copies: int) -> None:
        body = self.change(ticket) | {self.name_field: name}
        reply = await self.request("PATCH", f"{self.path}/{ticket.key}", body, copies)
        assert reply is None or reply.status != 404, (ticket, reply)
        if reply is not None and reply.status < 300:
            ticket.key, ticket.name = reply.body[self.id_field], name

    async def cancel(self, ticket: Ticket, copies: int) -> None:
        reply = await self.request("DELETE", f"{self.path}/{ticket.key}", None, copies)
        assert reply is None or reply.status != 404, (ticket, reply)
        if reply is not None and reply.status < 300:
            self._canceled.append(ticket.name)

    async def told(self) -> Rows:
        """How often each request was carried out, and the open shares of canceled orders."""
        orders: dict[str, list[Order]] = {}
        for order in self.world.truth.orders_of(self.account):
            for version in order.versions:
                orders.setdefault(version.event.cl_ord_id, []).append(order)
        told: list[Any] = [(name, int(is_done)) for name, is_done in self._outcomes.items()]
        done: list[Any] = [(name, len(orders.get(name, ()))) for name in self._outcomes]
        told += [(name, [0]) for name in self._canceled]
        for name in self._canceled:
            done.append((name, [order.now.leaves_qty for order in orders.get(name, ())]))
        return told, done


class Socket(Client):
    """A WebSocket at the gateway that is never killed. It must stay open."""

    async def connect(self, path: str, *requests: Any, headers: Any = None) -> None:
        """Send each request, and wait for its answer."""
        self.socket = await self.world.http.ws_connect(self.world.url(path), headers=headers)
        for request in requests:
            await self.socket.send_json(request)
            await self.step()

    async def stop(self) -> None:
        await self.socket.close()

    async def step(self) -> None:
        message = await self.socket.receive()
        assert message.type in TEXTS, f"{self.name}: {message}"
        self.take(json.loads(message.data))

    def take(self, message: Any) -> None:
        raise NotImplementedError
