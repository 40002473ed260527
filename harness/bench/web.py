"""`exchange dev bench web`: orders over REST or the stream at a rate, beside readers of ticks
and idle connections."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
import secrets
import time
from collections import Counter, deque
from dataclasses import dataclass, field
from functools import partial
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any, Final, NamedTuple, cast

from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.output import say
from replicated_exchange.exchange.processes import resident_bytes
from replicated_exchange.gateway.http.amounts import parse_time
from replicated_exchange.gateway.http.api_keys import NewKey
from replicated_exchange.harness.bench.child import Child, child
from replicated_exchange.harness.bench.figures import (
    NS_PER_MS,
    NS_PER_US,
    Facts,
    host_facts,
    percentiles,
)
from replicated_exchange.harness.bench.rig import hashes_equal, temporary_exchange, with_durability
from replicated_exchange.harness.bench.usage import count_commands, cpu_by_process, python_share
from replicated_exchange.harness.bench.web_readers import (
    SHARES,
    SYMBOLS,
    Heard,
    StreamClient,
    read_ticks,
    stay_idle,
)
from replicated_exchange.harness.local import WITH_WEB, LocalExchange, LocalExchangeError
from replicated_exchange.harness.users import add_user

ACCOUNTS: Final = ("ACC1", "ACC2")
_IDLE_ACCOUNT: Final = "ACC3"
_IDLE_PER_KEY: Final = 10_000
_GATEWAY: Final = "gateway-web-1"
_CHANGES: Final = WITH_WEB | {
    "web.requests_per_minute": "100000000",
    "web.burst": "1000000",
    "web.max_streams_per_key": "10000",
}
_LATE_S: Final = 30.0
_LAST_TICK_S: Final = 1.5
_ANSWER: Final = re.compile(rb'{"type":"ANSWER","id":(\d+),"status":(\d+)')
_ORDER: Final = re.compile(rb'"orderId":"(\d+)".*"symbol":"(\w+)".*"timestamp":"([^"]+)"')


class WebLoad(NamedTuple):
    """The load: `rate` orders a second over so many connections, while `readers` follow the
    ticks of one symbol each, and `idle` WebSockets get only heartbeats."""

    rate: int
    seconds: float
    warm_up_s: float
    connections: int
    readers: int
    durability: str
    program: Path | None = None
    """The `exchange` command of another installation; None: this one."""
    access_log: bool = False
    stream: bool = False
    """The orders go over one WebSocket for each account, instead of over REST."""
    request_ids: bool = False
    """Each REST request has a header of its own, so none repeats the head of another."""
    interval_ms: int = 20
    idle: int = 0


@dataclass
class Result:
    """The measurements of the clients. Times in ns, from when an order was due to its answer."""

    latencies_ns: list[int] = field(default_factory=list)
    answers: Counter[str] = field(default_factory=Counter)  # by HTTP status
    order_ids: int = 0  # different ones, of the answers 201
    sent: int = 0
    took_s: float = 0.0
    entered_ns: dict[str, list[int]] = field(default_factory=dict)
    """By symbol, the time that the leader has given to each order, also of the warm-up."""

    @property
    def duplicated(self) -> int:
        """Accepted orders that got the id of an earlier one."""
        return self.answers["201"] - self.order_ids


async def run_web(load: WebLoad) -> Facts:
    """Start an exchange and measure. Raises LocalExchangeError."""
    changes = _CHANGES | with_durability(load.durability)
    changes |= {"access_log.enabled": "true"} if load.access_log else {}
    changes |= {"web.max_connections": str(15_000 + load.idle + load.readers)}
    async with temporary_exchange(changes, program=load.program) as exchange:
        keys = [(await add_user(exchange, f"bench-{name}", name)).key for name in ACCOUNTS]
        names = (f"idle-{first}" for first in range(0, load.idle, _IDLE_PER_KEY))
        watching = [(await add_user(exchange, name, _IDLE_ACCOUNT)).key for name in names]
        say(f"ready: {load.rate} orders/s for {load.seconds:g} s, {load.readers} readers")
        counts = await count_commands(exchange)
        try:
            facts = await asyncio.to_thread(_measure, exchange, keys, watching, load)
        except EOFError:
            raise LocalExchangeError("the clients have died: see the trace above") from None
        facts["python_share"] = await python_share(exchange, counts)
        return facts | {"hash_equal": await hashes_equal(exchange)}


def _measure(
    exchange: LocalExchange, keys: list[NewKey], watching: list[NewKey], load: WebLoad
) -> Facts:
    address, gateway = exchange.config.addresses.web[0], exchange.pid(_GATEWAY)
    assert gateway is not None, "the exchange has started"
    with contextlib.ExitStack() as children:

        def start(*work: Any) -> Child:
            return children.enter_context(child(*work, timeout_s=None))

        empty_bytes = resident_bytes(gateway)
        idle = start(stay_idle, address, watching, load.idle) if load.idle else None
        idle_bytes = resident_bytes(gateway) - empty_bytes
        readers = None
        if load.readers:
            readers = start(read_ticks, address, keys, load.readers, load.interval_ms)
        clients = start(_send_orders, address, keys, load)  # returns after the warm-up
        before = cpu_by_process(exchange)
        if readers is not None:
            readers.pipe.send("measure")
        result: Result = clients.pipe.recv()
        after = cpu_by_process(exchange)
        heard = Heard()
        if readers is not None:
            time.sleep(_LAST_TICK_S + load.interval_ms / 1_000)
            readers.pipe.send(result.entered_ns)
            heard = readers.pipe.recv()
        closed = heard.closed + (idle.result() if idle else 0)
    count = len(result.latencies_ns)
    used = {name: after[name] - before[name] for name in after}
    used["nodes"] = sum(value for name, value in used.items() if name.startswith("node-"))
    p95 = sorted(result.latencies_ns)[int(0.95 * count)] / NS_PER_MS if count else None
    problems = [
        f"{number} requests were answered {status!r}"
        for status, number in result.answers.items()
        if status != "201"
    ]
    problems += [f"the gateway has closed {closed} WebSockets"] if closed else []
    problems += [f"{heard.unseen} changes have not reached a reader"] if heard.unseen else []
    return {
        "rate": load.rate,
        "entry": "stream" if load.stream else "rest",
        "orders_per_s": round(count / result.took_s),
        "latency_ms": {
            key: None if value is None else round(value / 1_000, 2)
            for key, value in percentiles(result.latencies_ns, NS_PER_US).items()
        }
        | {"p95": None if p95 is None else round(p95, 2)},
        "readers": load.readers,
        "interval_ms": load.interval_ms,
        "messages_heard": heard.messages,
        "ticks_per_s": round(heard.ticks / result.took_s),
        "tick_us": percentiles(heard.delays_ns, NS_PER_US),
        "tick_interval_ms": percentiles(heard.intervals_ns, NS_PER_MS),
        "idle": load.idle,
        "idle_connection_bytes": round(idle_bytes / load.idle) if load.idle else None,
        "gateway_cpu_percent": round(100 * used[_GATEWAY] / result.took_s, 1),
        "cpu_us_per_order": {
            name: round(1e6 * value / max(1, count), 1) for name, value in used.items()
        },
        "lost": result.sent - result.answers.total(),
        "duplicated": result.duplicated,
        "problems": problems,
        "durability": load.durability,
        "host": host_facts(),
    }


async def _send_orders(
    address: Address, keys: list[NewKey], load: WebLoad, pipe: Connection
) -> None:
    """The process of the clients: connect, warm up, measure."""
    loop = asyncio.get_running_loop()
    orders = _Orders(address, keys, load)
    for key in keys if load.stream else ():
        _, socket = await loop.create_connection(partial(_Socket, orders, address, key), *address)
        await socket.ready
        orders.sockets.append(socket)
    for _ in range(0 if load.stream else load.connections):
        _, client = await loop.create_connection(lambda: _Client(orders), *address)
        orders.free.append(client)
    await orders.send_for(load.warm_up_s)
    pipe.send("warm")
    pipe.send(await orders.send_for(load.seconds))


class _Orders:
    """Sends orders when they are due, each on the WebSocket of its account or on a connection that
    waits for nothing. Two in a row trade with each other."""

    def __init__(self, address: Address, keys: list[NewKey], load: WebLoad) -> None:
        self._rate, self._has_ids = load.rate, load.request_ids
        self._heads = [
            f"POST /v1/orders HTTP/1.1\r\nHost: {address}\r\nContent-Type: application/json\r\n"
            f"APCA-API-KEY-ID: {key.key_id}\r\nAPCA-API-SECRET-KEY: {key.secret}\r\n"
            "Content-Length: "
            for key in keys
        ]
        self.free: deque[_Client] = deque()
        self.sockets: list[_Socket] = []
        self._accepted: list[bytes] = []
        self._due: deque[tuple[int, bytes]] = deque()
        self._run = secrets.token_hex(4)

    async def send_for(self, seconds: float) -> Result:
        """Send what is due, then wait for the answers."""
        self._result = result = Result()
        earlier = len(self._accepted)
        self._complete = asyncio.Event()
        self.begun_ns = time.perf_counter_ns()
        count = int(self._rate * seconds)
        interval_ns = 1e9 / self._rate
        while result.sent < count:
            self._complete.clear()
            due = min(count, int((time.perf_counter_ns() - self.begun_ns) / interval_ns) + 1)
            while result.sent < due:
                due_ns = self.begun_ns + int(result.sent * interval_ns)
                self._add(result.sent, due_ns)
                result.sent += 1
            self.send()
            await asyncio.sleep(0.0005)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_LATE_S):
                await self._complete.wait()
        result.took_s = (time.perf_counter_ns() - self.begun_ns) / 1e9
        orders = [found.groups() for found in map(_ORDER.search, self._accepted) if found]
        result.order_ids = len({order_id for order_id, _, _ in orders[earlier:]})
        for _, symbol, entered in orders:
            times_ns = result.entered_ns.setdefault(symbol.decode(), [])
            times_ns.append(parse_time(entered.decode()) or 0)
        return result

    def _add(self, number: int, due_ns: int) -> None:
        order = {
            "symbol": SYMBOLS[number // 2 % len(SYMBOLS)],
            "side": ("SELL", "BUY")[number % 2],
            "quantity": SHARES,
            "price": "100.00",
            "clientOrderId": f"{self._run}-{self.begun_ns}-{number}",
        }
        body = json.dumps(order)
        if self.sockets:
            message = f'{{"action":"enter","id":{due_ns - self.begun_ns},"order":{body}}}'
            self.sockets[number % 2].write(message.encode())
        else:
            own = f"X-Request-Id: {due_ns}\r\n" if self._has_ids else ""
            request = f"{self._heads[number % 2]}{len(body)}\r\n{own}\r\n{body}"
            self._due.append((due_ns, request.encode()))

    def send(self) -> None:
        """Give what is due to connections that are free."""
        while self._due and self.free:
            due_ns, request = self._due.popleft()
            self.free.popleft().send(due_ns, request)

    def answered(self, due_ns: int, status: str, body: bytes) -> None:
        """An order has its answer."""
        self._result.latencies_ns.append(time.perf_counter_ns() - due_ns)
        self._result.answers[status] += 1
        if status == "201":
            self._accepted.append(body)
        if len(self._result.latencies_ns) == self._result.sent:
            self._complete.set()


class _Client(asyncio.Protocol):
    """One connection, with at most one request under way."""

    def __init__(self, orders: _Orders) -> None:
        self._orders = orders
        self._data = b""
        self._due_ns = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def send(self, due_ns: int, request: bytes) -> None:
        """Send a request that was due at this time."""
        self._due_ns = due_ns
        self._transport.write(request)

    def data_received(self, data: bytes) -> None:
        self._data += data
        head, end, body = self._data.partition(b"\r\n\r\n")
        if not end:
            return
        length = int(head.lower().partition(b"content-length: ")[2].partition(b"\r\n")[0])
        if len(body) >= length:
            self._data = b""
            self._orders.answered(self._due_ns, head[9:12].decode(), body)
            self._orders.free.append(self)
            self._orders.send()

    def connection_lost(self, exc: Exception | None) -> None:
        if self._data or exc is not None:
            raise ConnectionError(f"a connection broke: {exc}")


class _Socket(StreamClient):
    """The WebSocket of one account, with any number of orders under way."""

    def __init__(self, orders: _Orders, address: Address, key: NewKey) -> None:
        super().__init__(address, key)
        self._orders = orders

    def on_text(self, text: bytes) -> None:
        if answer := _ANSWER.match(text):
            self._orders.answered(self._orders.begun_ns + int(answer[1]), answer[2].decode(), text)
        elif b'"ERROR"' in text:  # an earlier release
            self._orders.answered(time.perf_counter_ns(), "ERROR", text)
