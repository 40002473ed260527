"""`exchange bench web`: orders over REST at a rate, and readers of the stream meanwhile."""

from __future__ import annotations

import asyncio
import contextlib
import json
import multiprocessing
import secrets
import tempfile
import time
from collections import Counter, deque
from collections.abc import Callable
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any, Final, NamedTuple

import uvloop

from cluster.settings import Address
from exchange.processes import cpu_seconds
from gateway.web.api_keys import NewKey
from harness.bench.figures import NS_PER_MS, NS_PER_US, host_facts, percentiles
from harness.bench.state import hashes_equal
from harness.local import WITH_WEB, LocalExchange, LocalExchangeError, local_exchange
from harness.users import add_user

ACCOUNTS: Final = ("ACC1", "ACC2")
SYMBOLS: Final = ("AAPL", "MSFT", "GOOG", "AMZN")
_CHANGES: Final = WITH_WEB | {
    "web.requests_per_minute": "100000000",
    "web.burst": "1000000",
    "web.max_streams_per_key": "10000",
}
_LATE_S: Final = 30.0
_READY_S: Final = 60.0


class WebLoad(NamedTuple):
    """The load: `rate` orders a second over so many connections, while `readers` follow the
    ticks of one symbol each."""

    rate: int
    seconds: float
    warm_up_s: float
    connections: int
    readers: int
    durability: str


class Result(NamedTuple):
    """The measurements of the clients. Times in ns, from when an order was due to its answer."""

    latencies_ns: list[int]
    answers: dict[str, int]
    """How many of each status line."""
    order_ids: int
    """Different ones."""
    sent: int
    took_s: float


async def run_web(load: WebLoad, say: Callable[[str], None]) -> dict[str, Any]:
    """Start an exchange and measure; returns the JSON of docs/performance.md. Raises
    LocalExchangeError."""
    changes = _CHANGES | {"cluster.durability": f'"{load.durability}"'}
    with tempfile.TemporaryDirectory(prefix="exchange-bench-") as name:
        async with local_exchange(Path(name) / "exchange", changes) as exchange:
            users = [await add_user(exchange, f"bench-{account}", account) for account in ACCOUNTS]
            keys = [user.key for user in users]
            say(f"ready: {load.rate} orders/s for {load.seconds:g} s, {load.readers} readers")
            address = exchange.config.addresses.web[0]
            readers = None
            if load.readers:
                readers = _Process(_read_streams, (address, keys[0], load.readers))
                await asyncio.to_thread(readers.result)  # they are connected
            clients = _Process(_send_orders, (address, keys, load))
            try:
                await asyncio.to_thread(clients.result)  # the warm-up is over
                before = _cpu(exchange)
                result = await asyncio.to_thread(clients.result)
                after = _cpu(exchange)
                heard = 0
                if readers is not None:
                    readers.pipe.send("end")
                    heard = await asyncio.to_thread(readers.result)
            finally:
                clients.kill()
                if readers is not None:
                    readers.kill()
            is_equal = await hashes_equal(exchange)
    return _facts(load, result, before, after, heard) | {"hash_equal": is_equal}


def _facts(
    load: WebLoad, result: Result, before: dict[str, float], after: dict[str, float], heard: int
) -> dict[str, Any]:
    count = len(result.latencies_ns)
    used = {name: after[name] - before[name] for name in after}
    nodes = sum(value for name, value in used.items() if name.startswith("node-"))
    latencies = sorted(result.latencies_ns)
    p95 = latencies[int(0.95 * count)] / NS_PER_MS if count else None
    problems = [
        f"{number} requests were answered {status!r}"
        for status, number in result.answers.items()
        if status != "201"
    ]
    return {
        "rate": load.rate,
        "orders_per_s": round(count / result.took_s),
        "latency_ms": {
            key: None if value is None else round(value / 1_000, 2)
            for key, value in percentiles(result.latencies_ns, NS_PER_US).items()
        }
        | {"p95": None if p95 is None else round(p95, 2)},
        "readers": load.readers,
        "messages_heard": heard,
        "cpu_us_per_order": {
            name: round(1e6 * value / max(1, count), 1) for name, value in used.items()
        }
        | {"nodes": round(1e6 * nodes / max(1, count), 1)},
        "lost": result.sent - sum(result.answers.values()),
        "duplicated": sum(result.answers.values()) - result.order_ids - len(problems),
        "problems": problems,
        "durability": load.durability,
        "host": host_facts(),
    }


def _cpu(exchange: LocalExchange) -> dict[str, float]:
    pids = {each.name: exchange.pid(each.name) for each in exchange.config.processes()}
    return {name: cpu_seconds(pid) for name, pid in pids.items() if pid is not None}


class _Process:
    """A function in a process of its own, whose last argument is a pipe for its results."""

    def __init__(self, work: Callable[..., None], arguments: tuple[Any, ...]) -> None:
        context = multiprocessing.get_context("spawn")
        self.pipe, other = context.Pipe()
        self._process = context.Process(target=work, args=(*arguments, other), daemon=True)
        self._process.start()
        other.close()

    def result(self) -> Any:
        """The next one. Raises LocalExchangeError when the process has died."""
        try:
            return self.pipe.recv()
        except EOFError:
            raise LocalExchangeError("the clients have died: see the trace above") from None

    def kill(self) -> None:
        """Make sure that it is gone."""
        self._process.kill()
        self._process.join()


# --- orders ---


def _send_orders(address: Address, keys: list[NewKey], load: WebLoad, pipe: Connection) -> None:
    uvloop.run(_Orders(address, keys, load, pipe).run())


class _Orders:
    """Sends orders when they are due, each on a connection that waits for nothing. Two in a row
    trade with each other."""

    def __init__(
        self, address: Address, keys: list[NewKey], load: WebLoad, pipe: Connection
    ) -> None:
        self._address = address
        self._load = load
        self._pipe = pipe
        self._heads = [
            f"POST /v1/orders HTTP/1.1\r\nHost: {address}\r\nContent-Type: application/json\r\n"
            f"APCA-API-KEY-ID: {key.key_id}\r\nAPCA-API-SECRET-KEY: {key.secret}\r\n"
            "Content-Length: "
            for key in keys
        ]
        self._free: deque[_Client] = deque()
        self._due: deque[tuple[int, bytes]] = deque()
        self._run = secrets.token_hex(4)
        self._begin(0)

    def _begin(self, now_ns: int) -> None:
        self.latencies_ns: list[int] = []
        self.answers: Counter[str] = Counter()
        self.order_ids: set[bytes] = set()
        self._begun_ns = now_ns
        self._sent = 0
        self._complete = asyncio.Event()

    async def run(self) -> None:
        """Connect, warm up, measure."""
        loop = asyncio.get_running_loop()
        for _ in range(self._load.connections):
            _, client = await loop.create_connection(lambda: _Client(self), *self._address)
            self._free.append(client)
        await self._send_for(self._load.warm_up_s)
        self._pipe.send("warm")
        took_s = await self._send_for(self._load.seconds)
        result = Result(
            self.latencies_ns, dict(self.answers), len(self.order_ids), self._sent, took_s
        )
        self._pipe.send(result)

    async def _send_for(self, seconds: float) -> float:
        """Send what is due, then wait for the answers; returns how long all took."""
        self._begin(time.perf_counter_ns())
        count = int(self._load.rate * seconds)
        interval_ns = 1e9 / self._load.rate
        while self._sent < count:
            self._complete.clear()
            now_ns = time.perf_counter_ns()
            due = min(count, int((now_ns - self._begun_ns) / interval_ns) + 1)
            while self._sent < due:
                due_ns = self._begun_ns + int(self._sent * interval_ns)
                self._due.append((due_ns, self._request(self._sent)))
                self._sent += 1
            self.send()
            await asyncio.sleep(0.0005)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_LATE_S):
                await self._complete.wait()
        return (time.perf_counter_ns() - self._begun_ns) / 1e9

    def _request(self, number: int) -> bytes:
        order = {
            "symbol": SYMBOLS[number // 2 % len(SYMBOLS)],
            "side": ("SELL", "BUY")[number % 2],
            "quantity": 100,
            "price": "100.00",
            "clientOrderId": f"{self._run}-{self._begun_ns}-{number}",
        }
        body = json.dumps(order)
        return f"{self._heads[number % 2]}{len(body)}\r\n\r\n{body}".encode()

    def send(self) -> None:
        """Give what is due to connections that are free."""
        while self._due and self._free:
            due_ns, request = self._due.popleft()
            self._free.popleft().send(due_ns, request)

    def answered(self, client: _Client, due_ns: int, status: str, body: bytes) -> None:
        """A connection has its answer, and is free."""
        self.latencies_ns.append(time.perf_counter_ns() - due_ns)
        self.answers[status] += 1
        self.order_ids.add(body.partition(b'"orderId":"')[2].partition(b'"')[0])
        self._free.append(client)
        self.send()
        if len(self.latencies_ns) == self._sent:
            self._complete.set()


class _Client(asyncio.Protocol):
    """One connection, with at most one request under way."""

    def __init__(self, orders: _Orders) -> None:
        self._orders = orders
        self._transport: asyncio.Transport
        self._data = b""
        self._due_ns = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport  # type: ignore[assignment]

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
            self._orders.answered(self, self._due_ns, head[9:12].decode(), body)

    def connection_lost(self, exc: Exception | None) -> None:
        if self._data or exc is not None:
            raise ConnectionError(f"a connection broke: {exc}")


# --- readers ---


def _read_streams(address: Address, key: NewKey, count: int, pipe: Connection) -> None:
    uvloop.run(_read_all(address, key, count, pipe))


async def _read_all(address: Address, key: NewKey, count: int, pipe: Connection) -> None:
    """Open the readers, report that, read until the pipe ends it, and report the message count."""
    loop = asyncio.get_running_loop()
    readers = []
    async with asyncio.timeout(_READY_S):
        for number in range(count):
            symbol = SYMBOLS[number % len(SYMBOLS)]
            _, reader = await loop.create_connection(
                lambda symbol=symbol: _StreamReader(address, key, symbol),  # type: ignore[misc]
                *address,
            )
            readers.append(reader)
            await reader.ready
    pipe.send("ready")
    await asyncio.to_thread(pipe.recv)
    pipe.send(sum(reader.messages for reader in readers))


class _StreamReader(asyncio.Protocol):
    """A WebSocket that counts its messages and looks at nothing else."""

    def __init__(self, address: Address, key: NewKey, symbol: str) -> None:
        self.messages = 0
        self.ready: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._request = (
            f"GET /v1/stream HTTP/1.1\r\nHost: {address}\r\nUpgrade: websocket\r\n"
            "Connection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"
            "Sec-WebSocket-Key: MDEyMzQ1Njc4OTAxMjM0NQ==\r\n"
            f"APCA-API-KEY-ID: {key.key_id}\r\nAPCA-API-SECRET-KEY: {key.secret}\r\n\r\n"
        ).encode()
        self._subscription = json.dumps({"action": "subscribe", "symbols": [symbol]}).encode()
        self._transport: asyncio.Transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport  # type: ignore[assignment]
        self._transport.write(self._request)

    def data_received(self, data: bytes) -> None:
        if self.ready.done():
            self.messages += data.count(b'"type"')
            return
        if not data.startswith(b"HTTP/1.1 101"):
            self.ready.set_exception(ConnectionError(data[:200].decode("latin-1")))
            return
        mask = b"\0\0\0\0"  # which leaves the text as it is
        head = bytes((0x81, 0x80 | len(self._subscription)))
        self._transport.write(head + mask + self._subscription)
        self.ready.set_result(None)
