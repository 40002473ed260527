"""A user who trades and has webhooks, at whichever exchange or site a test names."""

import json
from contextlib import asynccontextmanager

from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.embedded.ports import free_port
from replicated_exchange.harness.local import wait_for
from support.web_lab import WebLab


@asynccontextmanager
async def webhooks():
    """Yields the URL of a receiver, the notifications that it has taken, and its failing paths."""
    taken, failing, port = [], set(), free_port()

    async def handle(request):
        if request.path in failing:
            return web.Response(status=500)
        taken.append((request.path, json.loads(await request.read())))
        return web.Response(status=204)

    runner = web.ServerRunner(web.Server(handle))
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", port).start()
    try:
        yield f"http://127.0.0.1:{port}", taken, failing
    finally:
        await runner.cleanup()


class Story:
    def __init__(self, http, url, taken):
        self.http, self.url, self.taken, self.users = http, url, taken, {}

    async def ask(self, site, method, path, body=None, user="ann"):
        async def answered():
            lab = WebLab(site, self.http)
            reply = await lab.listens() and await lab.ask(self.users[user], method, path, body)
            return reply and reply.status != 503 and reply

        reply = await wait_for(answered, f"{path} is answered", 60, poll_s=0.2)
        assert reply.status < 300, reply.body
        return reply.body

    async def add_hook(self, site, path):
        hook = {"channel": "WEBHOOK", "address": self.url + path}
        return await self.ask(site, "POST", "/v1/notifications/destinations", hook)

    async def hooks(self, site):
        found = (await self.ask(site, "GET", "/v1/notifications"))["destinations"]
        return sorted(each["address"].removeprefix(self.url) for each in found)

    async def trade(self, site, price, symbol="AAPL"):
        for user, side in (("bob", "SELL"), ("ann", "BUY")):
            order = {"symbol": symbol, "side": side, "quantity": 1, "price": str(price)}
            await self.ask(site, "POST", "/v1/orders", order, user)

    async def gets(self, path, *prices):
        """The receiver has taken exactly these fills, each under one id."""

        def fills():
            bodies = [b for at, b in self.taken if (at, b["type"]) == (path, "fill.executed")]
            return sorted({b["id"]: float(b["data"]["price"]) for b in bodies}.values())

        await wait_for(lambda: len(fills()) >= len(prices), f"{path} gets {prices}", 60, poll_s=0.2)
        assert fills() == list(prices)
