"""`exchange dev bench web`: orders over REST or the stream at a rate, beside readers of ticks
and idle connections."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import re
import time
from collections import Counter, defaultdict, deque
from dataclasses import dataclass, field
from functools import partial
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any, Final, NamedTuple, cast

from replicated_exchange.cluster.server.http_library import aiohttp, tcp_connector
from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.machine.processes import resident_bytes
from replicated_exchange.exchange.terminal.output import say
from replicated_exchange.gateway.http.amounts import parse_time
from replicated_exchange.gateway.http.api_keys import NewKey
from replicated_exchange.gateway.http.authentication import KEY_HEADER, SECRET_HEADER
from replicated_exchange.harness.bench.child import Child, child
from replicated_exchange.harness.bench.figures import (
    NS_PER_MS,
    NS_PER_US,
    Facts,
    host_facts,
    percentiles,
)
from replicated_exchange.harness.bench.rig import hashes_equal, temporary_exchange, with_durability
from replicated_exchange.harness.bench.usage import (
    by_role,
    count_commands,
    cpu_by_process,
    python_share,
)
from replicated_exchange.harness.bench.web_flow import ACCOUNTS, FLOWS
from replicated_exchange.harness.bench.web_readers import (
    Heard,
    StreamClient,
    read_ticks,
    stay_idle,
)
from replicated_exchange.harness.local import WITH_WEB, LocalExchange, LocalExchangeError
from replicated_exchange.harness.users import add_user

_IDLE_ACCOUNT: Final = "ACC3"
_IDLE_PER_KEY: Final = 10_000
_GATEWAY: Final = "gateway-web-1"
_CHANGES: Final = WITH_WEB | {
    "web.requests_per_minute": "100000000",
    "web.burst": "1000000",
    "web.max_streams_per_key": "10000",
}
_LATE_S: Final = 30.0
_STEP_S: Final = 0.001
"""uvloop does not sleep at all for a shorter time, so the clients would take a core from the
exchange. The latency includes the wait for the next step."""
_LAST_TICK_S: Final = 1.5
_METHODS: Final = {"enter": "POST", "replace": "PATCH", "cancel": "DELETE"}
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
    flow: str = "pairs"
    """One of FLOWS."""
    window: int = 0
    """If not 0, so many requests are in flight, and `rate` has no effect."""


@dataclass
class Result:
    """The measurements of the clients. Times in ns, from when an order was due to its answer."""

    latencies_ns: list[int] = field(default_factory=list)
    answers: Counter[str] = field(default_factory=Counter)  # by HTTP status
    wrong: Counter[str] = field(default_factory=Counter)  # by their fault, also of the warm-up
    open_orders: int | None = None  # that the exchange must have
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
        pace = f"{load.window} requests in flight" if load.window else f"{load.rate} orders/s"
        say(f"ready: {pace} for {load.seconds:g} s, {load.readers} readers")
        counts = await count_commands(exchange)
        leader_id = await exchange.leader()
        try:
            facts, expected = await asyncio.to_thread(_measure, exchange, keys, watching, load)
        except EOFError:
            raise LocalExchangeError("the clients have died: see the trace above") from None
        used = {name: us for name, us in facts["cpu_us_per_order"].items() if name != "nodes"}
        facts["cpu_us_by_role"] = by_role(used | {"total": sum(used.values())}, leader_id)
        if expected is not None and (listed := await _open_orders(exchange, keys)) != expected:
            facts["problems"].append(f"the gateway lists {listed} open orders, not {expected}")
        facts["python_share"] = await python_share(exchange, counts)
        return facts | {"hash_equal": await hashes_equal(exchange)}


async def _open_orders(exchange: LocalExchange, keys: list[NewKey]) -> int:
    """The open orders of these users, according to the gateway's journal."""
    url, count = f"http://{exchange.config.addresses.web[0]}/v1/orders?status=OPEN&limit=1", 0
    async with aiohttp.ClientSession(connector=tcp_connector()) as http:
        for key in keys:
            headers = {KEY_HEADER: key.key_id, SECRET_HEADER: key.secret}
            async with http.get(url, headers=headers) as answer:
                count += (await answer.json()).get("total", 0)
    return count


def _measure(
    exchange: LocalExchange, keys: list[NewKey], watching: list[NewKey], load: WebLoad
) -> tuple[Facts, int | None]:
    """The figures, and the number of orders that must be open."""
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
    problems = [f"{number} requests {fault}" for fault, number in result.wrong.items()]
    problems += [f"the gateway has closed {closed} WebSockets"] if closed else []
    problems += [f"{heard.unseen} changes have not reached a reader"] if heard.unseen else []
    facts = {
        "flow": load.flow,
        "rate": None if load.window else load.rate,
        "window": load.window or None,
        "entry": "stream" if load.stream else "rest",
        "orders_per_s": round(count / result.took_s),
        "latency_ms": {
            key: None if value is None else round(value / 1_000, 2)
            for key, value in percentiles(result.latencies_ns, NS_PER_US).items()
        }
        | {"p95": None if p95 is None else round(p95, 2)},
        "ack_us": percentiles(result.latencies_ns, NS_PER_US),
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
    return facts, result.open_orders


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
    for _ in range(0 if load.stream else max(load.connections, load.window)):
        _, client = await loop.create_connection(lambda: _Client(orders), *address)
        orders.free.append(client)
    await orders.send_for(load.warm_up_s)
    gc.freeze()  # a collection in this process would count as latency
    pipe.send("warm")
    pipe.send(await orders.send_for(load.seconds))


class _Orders:
    """Sends requests when they are due, each on the WebSocket of its account or on a connection
    that waits for nothing. A request that needs an earlier answer waits for it, and that time
    counts as its latency."""

    def __init__(self, address: Address, keys: list[NewKey], load: WebLoad) -> None:
        self._rate, self._has_ids = load.rate, load.request_ids or load.flow == "market"
        self._window = load.window
        self._flow = FLOWS[load.flow]()
        self._headers = [
            f"Host: {address}\r\n{KEY_HEADER}: {key.key_id}\r\n{SECRET_HEADER}: {key.secret}\r\n"
            for key in keys
        ]
        self.free: deque[_Client] = deque()
        self.sockets: list[_Socket] = []
        self._accepted: list[bytes] = []
        self._wrong = Counter[str]()
        self._count = 0
        self._due_ns: dict[int, int] = {}
        """By the number of each request that has no answer."""
        self._waiting_for: defaultdict[int, list[int]] = defaultdict(list)
        self._unsent: deque[tuple[int, bytes]] = deque()

    async def send_for(self, seconds: float) -> Result:
        """Send what is due, then wait for the answers."""
        self._result = result = Result(wrong=self._wrong)
        earlier = len(self._accepted)
        self._complete = asyncio.Event()
        self._complete.set()
        begun_ns = time.perf_counter_ns()
        await (self._fill_window if self._window else self._keep_rate)(begun_ns, seconds)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_LATE_S):
                await self._complete.wait()
        result.took_s = (time.perf_counter_ns() - begun_ns) / 1e9
        result.open_orders = self._flow.open_orders
        orders = [found.groups() for found in map(_ORDER.search, self._accepted) if found]
        result.order_ids = len({order_id for order_id, _, _ in orders[earlier:]})
        for _, symbol, entered in orders:
            times_ns = result.entered_ns.setdefault(symbol.decode(), [])
            times_ns.append(parse_time(entered.decode()) or 0)
        return result

    async def _keep_rate(self, begun_ns: int, seconds: float) -> None:
        count, interval_ns = int(self._rate * seconds), 1e9 / self._rate
        while (sent := self._result.sent) < count:
            due = min(count, int((time.perf_counter_ns() - begun_ns) / interval_ns) + 1)
            await self._step([begun_ns + int(each * interval_ns) for each in range(sent, due)])

    async def _fill_window(self, begun_ns: int, seconds: float) -> None:
        while (now_ns := time.perf_counter_ns()) < begun_ns + seconds * 1e9:
            await self._step([now_ns] * (self._window - len(self._due_ns)))

    async def _step(self, times_ns: list[int]) -> None:
        """Send requests that were due at these times."""
        for due_ns in times_ns:
            self._complete.clear()
            self._due_ns[self._count] = due_ns
            self._add(self._count)
            self._count += 1
            self._result.sent += 1
        self.send()
        await asyncio.sleep(_STEP_S)

    def _add(self, number: int) -> None:
        for earlier in self._flow.needs(number):
            if earlier in self._due_ns:
                self._waiting_for[earlier].append(number)
                return
        action, order_id, body = self._flow.request(number)
        if self.sockets:
            fields = f',"orderId":"{order_id}"' if order_id else ""
            fields += f',"order":{body}' if body else ""
            message = f'{{"action":"{action}","id":{number}{fields}}}'
            self.sockets[number % 2].write(message.encode())
            return
        path = f"/v1/orders/{order_id}" if order_id else "/v1/orders"
        head = f"{_METHODS[action]} {path} HTTP/1.1\r\n{self._headers[number % 2]}"
        if body:
            head += f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n"
        if self._has_ids:
            head += f"X-Request-Id: {self._due_ns[number]}\r\n"
        self._unsent.append((number, f"{head}\r\n{body}".encode()))

    def send(self) -> None:
        """Give what is due to connections that are free."""
        while self._unsent and self.free:
            self.free.popleft().send(*self._unsent.popleft())

    def answered(self, number: int | None, status: str, body: bytes) -> None:
        """A request has its answer. None: the answer does not say which one."""
        number = next(iter(self._due_ns)) if number is None else number
        self._result.latencies_ns.append(time.perf_counter_ns() - self._due_ns.pop(number))
        self._result.answers[status] += 1
        if fault := self._flow.check(number, status, body):
            self._wrong[fault] += 1
        if status == "201":
            self._accepted.append(body)
        for later in self._waiting_for.pop(number, ()):
            self._add(later)
        if len(self._result.latencies_ns) == self._result.sent:
            self._complete.set()


class _Client(asyncio.Protocol):
    """One connection, with at most one request under way."""

    def __init__(self, orders: _Orders) -> None:
        self._orders = orders
        self._data = b""
        self._number = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def send(self, number: int, request: bytes) -> None:
        """Send the request with this number."""
        self._number = number
        self._transport.write(request)

    def data_received(self, data: bytes) -> None:
        self._data += data
        head, end, body = self._data.partition(b"\r\n\r\n")
        if not end:
            return
        length = int(head.lower().partition(b"content-length: ")[2].partition(b"\r\n")[0])
        if len(body) >= length:
            self._data = b""
            self._orders.answered(self._number, head[9:12].decode(), body)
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
            self._orders.answered(int(answer[1]), answer[2].decode(), text)
        elif b'"ERROR"' in text:  # an earlier release
            self._orders.answered(None, "ERROR", text)
