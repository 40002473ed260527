"""A trader for each interface. Each enters, replaces, cancels and repeats requests at random, and
checks what it was told against the truth."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from decimal import Decimal
from itertools import count

from truth import OF_AN_ORDER, average, money
from world import NO_ANSWER, PATIENCE_S

from harness.deadlines import scaled
from oms import events as e
from protocols import ouch50
from protocols import ouch50_messages as ouch
from replicated_exchange.clients import fix_client
from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.clients.ouch_client import OuchClient

TICK = 100
PAUSE_S = 0.06
"""The longest pause of a trader between two requests."""
REMEMBERED = 12


@dataclass
class Ticket:
    """An order as its trader believes it to be. `kind` is day, gtc, ioc, market, hidden, stop,
    bracket or routable; `key` is what the interface needs to find the order."""

    name: str
    symbol: str
    is_buy: bool
    kind: str
    quantity: int
    price: int
    key: object = None

    @property
    def price_text(self):
        return f"{money(self.price):.2f}"

    def exit_text(self, ticks_gained):
        return f"{money(self.price + ticks_gained * (TICK if self.is_buy else -TICK)):.2f}"


class Trader:
    """A subclass has `enter`, `replace`, `cancel` and `told`."""

    kinds = ("day",) * 5 + ("gtc", "gtc", "ioc", "market")

    def __init__(self, world, name):
        self.world, self.name = world, name
        self.chance = world.chance(name)
        self._numbers = count(1)
        self._tickets = []
        self._trend = 0

    async def start(self):
        pass

    async def stop(self):
        pass

    def new_name(self):
        return f"{self.name}-{next(self._numbers)}"

    def _price(self, symbol, is_buy):
        """Near the last trade; one order in three crosses it. The market moves with the trend."""
        self._trend = self.chance.choice((self._trend,) * 20 + (-2, 0, 2))
        ticks = self.chance.randint(-3, 6) * (-1 if is_buy else 1) + self._trend
        return (self.world.truth.prices.get(symbol, 100_0000) // TICK + ticks) * TICK

    async def step(self):
        chance, tickets = self.chance, self._tickets
        await asyncio.sleep(chance.uniform(0, PAUSE_S))
        quantity, copies = chance.randint(1, 40) * 5, 1 + (chance.random() < 0.2)
        if tickets and chance.random() < 0.4:
            ticket, what = chance.choice(tickets), chance.random()
            if what < 0.7:
                ticket.quantity, ticket.price = quantity, self._price(ticket.symbol, ticket.is_buy)
                await self.replace(ticket, self.new_name(), copies)
            if what > 0.5:  # some cancels come right behind a replace
                tickets.remove(ticket)
                await self.cancel(ticket, copies)
            return
        symbol, is_buy = chance.choice(self.world.symbols), chance.random() < 0.5
        kind, price = chance.choice(self.kinds), self._price(symbol, is_buy)
        ticket = Ticket(self.new_name(), symbol, is_buy, kind, quantity, price)
        await self.enter(ticket, copies)
        if kind in ("day", "gtc", "hidden", "routable") and ticket.key is not None:
            self._tickets = [*tickets[-REMEMBERED:], ticket]


# --- FIX ------------------------------------------------------------------------------------------

_EXEC_TYPES = {
    e.OrderAccepted: "0",
    e.OrderExecuted: "F",
    e.OrderExecutedAway: "F",
    e.OrderReplaced: "5",
    e.OrderReduced: "5",
    e.OrderModified: "5",
    e.OrderTriggered: "D",
    e.OrderActivated: "D",
    e.OrderRestated: "D",
    e.OrderDelayed: "D",
    e.OrderReleased: "D",
    e.OrderRejected: "8",
    e.ExecutionBusted: "H",
}


def fix_reports(messages):
    """The reports of events. A status and a refusal by the gateway have no event of their own, and
    a duplicate may be answered with either a status or a rejection."""
    rows = []
    for get in (message.get for message in messages):
        if get(35) == "9":
            rows.append((get(11), get(41), get(39)))
        elif get(35) == "8" and get(17).isdigit() and get(150) != "I" and get(103) != "6":
            numbers = (Decimal(get(tag) or 0) for tag in (17, 38, 44, 14, 151, 6, 32, 31, 12))
            texts = (get(tag) for tag in (11, 37, 1, 55, 54, 59, 150, 39))
            rows.append((*texts, *numbers, get(30) or ""))
    return rows


def expected_fix_reports(truth, owner=None, since=0):
    rows = []
    kinds = (*OF_AN_ORDER, e.OrderRejected, e.CancelRejected, e.CancelPending)
    for seq, _, _, event in truth.records_of(*kinds, owner=owner, since=since):
        status = "C" if event.ord_status == e.OrdStatus.EXPIRED else str(event.ord_status)
        name = event.cl_ord_id
        if isinstance(event, e.CancelPending):
            status, name = "6", event.request or name
        if isinstance(event, e.CancelRejected):
            rows.append((event.cl_ord_id, event.orig_cl_ord_id, status))
        elif not is_duplicate(event):
            order = (name, str(event.order_id or "NONE"), event.account, event.symbol)
            follows = isinstance(event, e.OrderReduced) and event.link
            exec_type = "D" if follows else _EXEC_TYPES.get(type(event), status)
            kind = (str(event.side), str(event.time_in_force), exec_type)
            sums = (event.quantity, money(event.price), event.cum_qty, event.leaves_qty)
            last = (getattr(event, "last_qty", 0), money(getattr(event, "last_price", 0)))
            fee = money(getattr(event, "fee", 0))
            venue = getattr(event, "venue", "")
            rows.append((*order, *kind, status, seq, *sums, average(event), *last, fee, venue))
    return rows


def is_duplicate(event):
    return isinstance(event, e.OrderRejected) and event.reason == e.RejectReason.DUPLICATE_CL_ORD_ID


class FixTrader(Trader):
    """Its replaces leave out TimeInForce(59), and its copies have PossResend(97)."""

    kinds = (*Trader.kinds, "hidden", "routable", "routable")

    async def start(self):
        self._messages = []
        address = self.world.config.fix_address(self.name)
        self.client = FixClient(address, self.name, lambda one, _: self._messages.append(one))
        await self.client.start(scaled(PATIENCE_S))

    async def stop(self):
        await self.client.stop()

    async def enter(self, ticket, copies):
        ticket.key = "1" if ticket.is_buy else "2"
        price = None if ticket.kind == "market" else ticket.price_text
        time = {"gtc": "1", "ioc": "3", "market": "3"}.get(ticket.kind, "0")
        order = (ticket.name, ticket.symbol, ticket.key, ticket.quantity, price)
        fields = fix_client.new_order_single(*order, time_in_force=time)
        fields += [(111, 0)] * (ticket.kind == "hidden")
        fields += [(100, "SMART")] * (ticket.kind == "routable")
        for copy in range(copies):
            self.client.send("D", [(97, "Y")] * copy + fields)

    async def replace(self, ticket, name, copies):
        order = (ticket.name, ticket.symbol, ticket.key, ticket.quantity, ticket.price_text)
        ticket.name = name
        for _ in range(copies):
            self.client.send("G", fix_client.order_cancel_replace_request(name, *order))

    async def cancel(self, ticket, copies):
        names = (self.new_name(), ticket.name)
        for _ in range(copies):
            self.client.send(
                "F", fix_client.order_cancel_request(*names, ticket.symbol, ticket.key)
            )

    async def told(self):
        return fix_reports(self._messages), expected_fix_reports(self.world.truth, self.name)


# --- OUCH -----------------------------------------------------------------------------------------


class OuchTrader(Trader):
    """Its names are UserRefNums."""

    kinds = ("day",) * 5 + ("ioc",)

    async def start(self):
        self._messages = []
        self.client = OuchClient(self.world.config.addresses.ouch, self.name, self._receive)
        await self.client.start(scaled(PATIENCE_S))
        self.world.before_night.append(self.has_joined_todays_session)

    def has_joined_todays_session(self):
        """A gateway keeps two sessions, so a client that is away for a whole day loses messages."""
        return self.client.session and self.client.days_ended == self.world.truth.day - 1

    async def stop(self):
        await self.client.stop()

    def new_name(self):
        return str(next(self._numbers))

    def _receive(self, _, data):
        message = ouch50.decode_outbound(data)
        self._messages.append(message)
        self.client.answered(getattr(message, "user_ref_num", None))

    async def enter(self, ticket, copies):
        ticket.key = number = int(ticket.name)
        order = ("B" if ticket.is_buy else "S", ticket.quantity, ticket.symbol, ticket.price)
        time = "3" if ticket.kind == "ioc" else "0"
        for _ in range(copies):
            message = ouch.EnterOrder(number, *order, time, "Y", "A", "N", "N", "")
            self.client.send(message, until=number)

    async def replace(self, ticket, name, copies):
        terms = (ticket.quantity, ticket.price, "0", "Y", "N", "")
        for _ in range(copies):
            self.client.send(ouch.ReplaceOrder(ticket.key, int(name), *terms))
        ticket.key = int(name)

    async def cancel(self, ticket, copies):
        for _ in range(copies):
            self.client.send(ouch.CancelOrder(ticket.key, 0))

    async def told(self):
        fields = {
            ouch.OrderAccepted: ("quantity", "price"),
            ouch.OrderReplaced: ("quantity", "price"),
            ouch.OrderExecuted: ("quantity", "price", "match_number"),
            ouch.OrderCanceled: ("quantity",),
            ouch.BrokenTrade: ("match_number",),
        }
        seen = [
            (one.user_ref_num, *(getattr(one, name) for name in fields[type(one)]))
            for one in self._messages
            if type(one) in fields
        ]
        fields = {
            e.OrderAccepted: ("quantity", "price"),
            e.OrderReplaced: ("leaves_qty", "price"),
            e.OrderExecuted: ("last_qty", "last_price", "match_number"),
            e.OrderCanceled: ("canceled_qty",),
            e.ExecutionBusted: ("match_number",),
        }
        expected = [
            (self._user_ref_num(one, day), *(getattr(one, name) for name in fields[type(one)]))
            for *_, day, one in self.world.truth.records_of(*fields, owner=self.name)
            if day >= self.first_day()
        ]
        return seen, expected

    def first_day(self):
        """The trading day on which it has first logged in."""
        return 1

    def _user_ref_num(self, event, day):
        """The bust of a trade of the previous day has 0, because the numbers have started again."""
        is_bust = isinstance(event, e.ExecutionBusted)
        is_old = is_bust and self.world.truth.trades[event.match_number].day < day
        return 0 if is_old else int(event.cl_ord_id)


# --- the web --------------------------------------------------------------------------------------


class WebTrader(Trader):
    """Sends each request to any gateway, and again until it has a final answer.

    Ids are free again on the next day, so a request that meets the start of a day proves nothing.
    """

    kinds = (*Trader.kinds, "stop", "bracket", "bracket")

    def __init__(self, world, name, account):
        super().__init__(world, name)
        self.account = account
        self._outcomes = {}
        """The name of each order and replace -> whether it was carried out."""
        self._canceled = []

    async def _ask(self, method, path, body):
        key = self.world.keys[self.account]
        async with asyncio.timeout(scaled(PATIENCE_S)):
            while True:
                gateway = self.chance.randint(1, 2)
                try:
                    reply = await self.world.web.ask(key, method, path, body, gateway=gateway)
                    if reply.status not in (202, 503, 504):
                        assert reply.status < 500, (method, path, body, reply)
                        return reply
                except NO_ANSWER:
                    pass
                self.world.counts["web requests without a final answer"] += 1
                await asyncio.sleep(0.05)

    async def request(self, method, path, body, copies):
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

    async def enter(self, ticket, copies):
        reply = await self.request("POST", self.path, self.new_order(ticket), copies)
        if reply is not None and reply.status < 300:
            ticket.key = reply.body[self.id_field]
            sequence = reply.headers["Exchange-Sequence"]
            self.world.acknowledged[self.account][ticket.name] = int(sequence)

    async def replace(self, ticket, name, copies):
        body = self.change(ticket) | {self.name_field: name}
        reply = await self.request("PATCH", f"{self.path}/{ticket.key}", body, copies)
        assert reply is None or reply.status != 404, (ticket, reply)
        if reply is not None and reply.status < 300:
            ticket.key, ticket.name = reply.body[self.id_field], name

    async def cancel(self, ticket, copies):
        reply = await self.request("DELETE", f"{self.path}/{ticket.key}", None, copies)
        assert reply is None or reply.status != 404, (ticket, reply)
        if reply is not None and reply.status < 300:
            self._canceled.append(ticket.name)

    async def told(self):
        """How often each request was carried out, and the open shares of canceled orders."""
        orders = {}
        for order in self.world.truth.orders_of(self.account):
            for version in order.versions:
                orders.setdefault(version.event.cl_ord_id, []).append(order)
        told = [(name, int(is_done)) for name, is_done in self._outcomes.items()]
        done = [(name, len(orders.get(name, ()))) for name in self._outcomes]
        told += [(name, [0]) for name in self._canceled]
        for name in self._canceled:
            done.append((name, [order.now.leaves_qty for order in orders.get(name, ())]))
        return told, done


class V1Trader(WebTrader):
    path, id_field, name_field = "/v1/orders", "orderId", "clientOrderId"
    kinds = (*WebTrader.kinds, "routable", "routable")

    def new_order(self, ticket):
        kind = {
            "market": {"type": "MARKET", "timeInForce": "IOC"},
            "routable": {"price": ticket.price_text, "routable": True},
            "stop": {"type": "STOP", "stopPrice": ticket.price_text},
            "bracket": {
                "price": ticket.price_text,
                "takeProfit": {"price": ticket.exit_text(3)},
                "stopLoss": {"stopPrice": ticket.exit_text(-6)},
            },
        }.get(ticket.kind) or {"price": ticket.price_text, "timeInForce": ticket.kind.upper()}
        order = {"symbol": ticket.symbol, "side": "BUY" if ticket.is_buy else "SELL"}
        return order | kind | {"quantity": ticket.quantity, "clientOrderId": ticket.name}

    def change(self, ticket):
        change = {"quantity": ticket.quantity, "price": ticket.price_text}
        return dict(self.chance.sample(sorted(change.items()), self.chance.randint(1, 2)))


class V2Trader(WebTrader):
    path, id_field, name_field = "/v2/orders", "id", "client_order_id"

    def new_order(self, ticket):
        kind = {
            "market": {"type": "market", "time_in_force": "ioc"},
            "stop": {"type": "stop", "stop_price": ticket.price_text, "time_in_force": "day"},
            "bracket": {
                "type": "limit",
                "limit_price": ticket.price_text,
                "time_in_force": "gtc",
                "order_class": "bracket",
                "take_profit": {"limit_price": ticket.exit_text(3)},
                "stop_loss": {"stop_price": ticket.exit_text(-6)},
            },
        }.get(ticket.kind)
        kind = kind or {
            "type": "limit",
            "limit_price": ticket.price_text,
            "time_in_force": ticket.kind,
        }
        order = {"symbol": ticket.symbol, "side": "buy" if ticket.is_buy else "sell"}
        return order | kind | {"qty": ticket.quantity, "client_order_id": ticket.name}

    def change(self, ticket):
        return {"qty": ticket.quantity, "limit_price": ticket.price_text}


def traders(world):
    return [
        FixTrader(world, "CLIENT1"),
        FixTrader(world, "CLIENT3"),
        OuchTrader(world, "OUCH2"),
        V1Trader(world, "ann1", "ACC1"),
        V2Trader(world, "ann2", "ACC1"),
        V1Trader(world, "bob1", "ACC2"),
        V2Trader(world, "bob2", "ACC2"),
    ]
