"""Clients that read while the others trade. `told` returns what they have seen, and what they
should have seen."""

from __future__ import annotations

import asyncio
import json
from contextlib import suppress
from decimal import Decimal

from traders import expected_fix_reports, fix_reports, is_duplicate
from truth import OF_AN_ORDER, average, money, repeats_a_rejection
from views import V1_STATUSES, Gateway, expected_levels, expected_quotes, number, v1_pages
from world import NO_ANSWER, PATIENCE_S, USERS

from cluster.server.http_library import aiohttp
from gateway.http.amounts import average_text
from harness.deadlines import scaled
from oms import events as e
from oms.commands import CommandKind
from oms.events.routing import OF_THE_ROUTER
from replicated_exchange.clients.fix_client import FixClient

TEXTS = (aiohttp.WSMsgType.TEXT, aiohttp.WSMsgType.BINARY)


class Follower:
    """`step` is called again and again. An error in it fails the test."""

    def __init__(self, world, name):
        self.world, self.name = world, name
        self.chance = world.chance(name)

    async def start(self):
        pass

    async def stop(self):
        pass

    async def step(self):
        await asyncio.Event().wait()


class DropCopy(Follower):
    """`since` is the first event that its gateway can know."""

    def __init__(self, world, since=0):
        super().__init__(world, "drop copy")
        self._since, self._messages = since, []

    async def start(self):
        address = self.world.config.addresses.drop_copy
        self._client = FixClient(address, "RISK1", lambda one, _: self._messages.append(one))
        await self._client.start(scaled(PATIENCE_S))

    async def stop(self):
        await self._client.stop()

    async def told(self):
        sessions = sorted({record.event.owner for record in self.world.truth.records})
        seen, expected = [], []
        for name in sessions:
            seen += fix_reports(one for one in self._messages if one.get(115) == name)
            expected += expected_fix_reports(self.world.truth, name, self._since)
        return seen, expected


class OrderStream(Follower):
    """/v1/stream. It changes the gateway now and then, and continues after its last event."""

    EVENTS = {e.OrderCanceled: "CANCELLED", e.ExecutionBusted: "BUSTED"}
    EVENTS |= {e.OrderExecutedAway: "EXECUTED"}

    def __init__(self, world, account):
        super().__init__(world, f"/v1/stream of {account}")
        self._account, self._updates = account, []

    async def step(self):
        url = self.world.web.url("/v1/stream", self.chance.randint(1, 2))
        headers = self.world.keys[self._account].headers
        with suppress(*NO_ANSWER):  # TimeoutError is one of them
            async with (
                self.world.http.ws_connect(url, headers=headers) as socket,
                asyncio.timeout(self.chance.uniform(0.2, 2)),
            ):
                after = self._updates[-1]["sequence"] if self._updates else self.world.began_at
                await socket.send_json({"action": "subscribe", "orders": {"after": after}})
                async for message in socket:
                    if message.type in TEXTS and message.json()["type"] == "ORDER_UPDATE":
                        self._updates.append(message.json())
        await asyncio.sleep(0.05)

    async def told(self):
        names = ("sequence", "ts", "event", "symbol", "status", "quantity", "filledQty")
        seen = [
            (
                *(one[name] for name in names),
                *(number(one.get(name)) for name in ("price", "avgPrice", "lastQty", "lastPrice")),
                number(one.get("fee")),
                one["event"] != "REJECTED" and (one["orderId"], one["clientOrderId"]),
            )
            for one in self._updates
        ]
        expected, names = [], {}
        records = self.world.truth.records_of(*OF_AN_ORDER, e.OrderRejected, account=self._account)
        for seq, time_ns, _, event in records:
            if is_duplicate(event) or repeats_a_rejection(event):
                continue
            if isinstance(event, e.OrderAccepted | e.OrderReplaced):
                names[event.order_id] = event.cl_ord_id
            kind = self.EVENTS.get(type(event), type(event).__name__.removeprefix("Order").upper())
            head = (seq, time_ns // 10**6, kind, event.symbol, V1_STATUSES[event.ord_status])
            sums = (event.quantity, event.cum_qty, money(event.price), average(event))
            last = (getattr(event, "last_qty", 0), money(getattr(event, "last_price", 0)))
            ids = kind != "REJECTED" and (str(event.order_id), names[event.order_id])
            expected.append((*head, *sums, *last, money(getattr(event, "fee", 0)), ids))
        return seen, expected


class _Socket(Follower):
    """A WebSocket at the gateway that is never killed. It must stay open."""

    async def connect(self, path, *requests, headers=None):
        """Send each request, and wait for its answer."""
        self.socket = await self.world.http.ws_connect(self.world.web.url(path), headers=headers)
        for request in requests:
            await self.socket.send_json(request)
            await self.step()

    async def stop(self):
        await self.socket.close()

    async def step(self):
        message = await self.socket.receive()
        assert message.type in TEXTS, f"{self.name}: {message}"
        self.take(json.loads(message.data))


class TradeUpdates(_Socket):
    """Alpaca's stream. It has no message for a bust."""

    def __init__(self, world, account):
        super().__init__(world, f"/stream of {account}")
        self._account, self._updates = account, []

    async def start(self):
        key = self.world.keys[self._account]
        login = {"action": "auth", "key": key.key_id, "secret": key.secret}
        listen = {"action": "listen", "data": {"streams": ["trade_updates"]}}
        await self.connect("/stream", login, listen)

    def take(self, message):
        if message["stream"] == "trade_updates":
            self._updates.append(message["data"])

    async def told(self):
        seen = [
            (
                one["event"],
                one["order"]["symbol"],
                int(one["order"]["filled_qty"]),
                number(one.get("qty")),
                number(one.get("price")),
            )
            for one in self._updates
            if one["event"] in ("fill", "partial_fill", "canceled", "expired")
        ]
        expected = []
        kinds = (e.OrderExecuted, e.OrderExecutedAway, e.OrderCanceled, e.OrderReplaced)
        for *_, event in self.world.truth.records_of(*kinds, account=self._account):
            if isinstance(event, e.OrderReplaced):
                if event.ord_status != e.OrdStatus.FILLED:
                    continue
                kind, last = "fill", (0, number(average_text(event.cum_value, event.cum_qty)))
            elif isinstance(event, e.OrderExecuted | e.OrderExecutedAway):
                kind = "partial_fill" if event.leaves_qty else "fill"
                last = (event.last_qty, money(event.last_price))
            else:
                kind = "expired" if event.ord_status == e.OrdStatus.EXPIRED else "canceled"
                last = (0, 0)
            expected.append((kind, event.symbol, event.cum_qty, *last))
        return seen, expected


class Ticks(_Socket):
    """The newest tick and book of each instrument that was listed at the start."""

    def __init__(self, world):
        super().__init__(world, "ticks")
        self._symbols, self._newest = list(world.symbols), {}

    async def start(self):
        request = {"action": "subscribe", "symbols": self._symbols, "books": self._symbols}
        await self.connect("/v1/stream", request, headers=self.world.keys["ACC1"].headers)

    def take(self, message):
        self._newest[message["type"], message.get("symbol")] = message

    async def told(self):
        seen, expected, quotes = [], [], await expected_quotes(self.world)
        for symbol in self._symbols:
            tick, book = self._newest["TICK", symbol], self._newest["BOOK", symbol]
            names = ("price", "volume", "bid", "bidSize", "ask", "askSize")
            seen.append((symbol, *(number(tick[name]) for name in names)))
            seen += [[(Decimal(p), *rest) for p, *rest in book[side]] for side in ("bids", "asks")]
            expected += [quotes[symbol], *expected_levels(self.world, symbol, 20)]
        return seen, expected


class ListReader(Follower):
    """Reads the newest pages of the orders. They have each order once, and every order that was
    acknowledged before the first page was requested."""

    PAGES = 3

    def __init__(self, world, account):
        super().__init__(world, f"lists of {account}")
        self._account, self._missed = account, []

    async def step(self):
        world = self.world
        await asyncio.sleep(self.chance.uniform(0.05, 0.3))
        acknowledged = dict(world.acknowledged[self._account])
        headers = {"Exchange-Sequence": str(max(acknowledged.values(), default=0))}
        gateway = Gateway(world, self.chance.randint(1, 2), headers=headers)
        with suppress(*NO_ANSWER):
            rows = await v1_pages(gateway, self._account, "/v1/orders", "orders", 20, self.PAGES)
            await world.catch_up()
            ids = [int(row["orderId"]) for row in rows if row["status"] != "REJECTED"]
            due = [
                order.now.order_id
                for order in reversed(world.truth.orders_of(self._account))
                if order.now.order_id >= min(ids, default=0)
                and (
                    order.now.order_id <= max(ids, default=0)
                    or order.versions[0].event.cl_ord_id in acknowledged
                )
            ]
            if ids and ids != due:
                self._missed.append((gateway.number, ids, due))
            world.counts["lists read during trading"] += 1

    async def told(self):
        return self._missed, []


def set_routing(world, *, protects):
    fees = ("NORTH", 3_000, 0), ("SOUTH", -1_000, 0)
    world.nodes.submit((CommandKind.SET_ROUTING, protects, 600_000, fees))


class Venues(Follower):
    """Stands in for the router and two venues. They quote around the last trade, fill all, some or
    none of a child, and repeat their reports until the child has ended."""

    def __init__(self, world):
        super().__init__(world, "venues")
        self._filled = {}

    async def start(self):
        set_routing(self.world, protects=False)

    async def step(self):
        world, chance, submit = self.world, self.chance, self.world.nodes.submit
        await asyncio.sleep(chance.uniform(0.02, 0.15))
        for child in world.truth.children.values():
            shares = chance.choice((0, child.quantity // 2, child.quantity, child.quantity))
            shares = self._filled.setdefault(child.child_id, shares)
            head = OF_THE_ROUTER, child.venue, child.child_id
            if shares:
                submit((CommandKind.FILL_CHILD, *head, "E1", shares, child.price))
            submit((CommandKind.END_CHILD, *head, shares, 0))
        rows = []
        for symbol in world.symbols:
            bid = (world.truth.prices.get(symbol, 100_0000) // 100 + chance.randint(-2, 1)) * 100
            rows.append((symbol, bid, 60, bid + 100, 60))
        venue = chance.choice(("NORTH", "SOUTH"))
        submit((CommandKind.REPORT_VENUE, OF_THE_ROUTER, venue, True, 300, tuple(rows)))

    async def told(self):
        """Each venue's fills are booked once, and no child stays open."""
        fills = self.world.truth.records_of(e.OrderExecutedAway)
        booked = sorted((each.event.child_id, each.event.last_qty) for each in fills)
        filled = sorted(each for each in self._filled.items() if each[1])
        return [*booked, *self.world.truth.children], filled


def followers(world):
    of_accounts = (OrderStream, TradeUpdates, ListReader)
    return [
        DropCopy(world),
        Ticks(world),
        Venues(world),
        *(one(world, name) for one in of_accounts for name in USERS),
    ]
