"""The WebSocket clients of `exchange dev bench web`: readers of ticks, and idle connections."""

from __future__ import annotations

import asyncio
import json
import re
import resource
import time
from array import array
from bisect import bisect_left
from collections.abc import Sequence
from functools import partial
from itertools import pairwise
from multiprocessing.connection import Connection
from typing import Any, Final, NamedTuple, cast

from replicated_exchange.cluster.settings import Address
from replicated_exchange.gateway.http.api_keys import NewKey
from replicated_exchange.harness.deadlines import scaled

SYMBOLS: Final = ("AAPL", "MSFT", "GOOG", "AMZN")
SHARES: Final = 100
"""Of each order."""
_PER_ADDRESS: Final = 2_000
_OPENED_TOGETHER: Final = 50
_TIMED_READERS_MAX: Final = 400
_READY_S: Final = scaled(60.0)
_SIZES: Final = re.compile(rb'"bidSize":(\d+),.*?"askSize":(\d+),"volume":(\d+)')
_TEXT, _CLOSE, _PING, _PONG = 1, 8, 9, 10


class Heard(NamedTuple):
    """What the readers have received during the measurement."""

    messages: int = 0
    ticks: int = 0
    intervals_ns: Sequence[int] = ()
    """Between two ticks of a reader."""
    delays_ns: Sequence[int] = ()
    """For each order and reader of its symbol, until the first tick that includes the order."""
    unseen: int = 0
    """Pairs of order and reader without such a tick."""
    closed: int = 0


class StreamClient(asyncio.Protocol):
    """A connection to /v1/stream. It costs a fraction of one of aiohttp, and so leaves the CPU to
    the exchange."""

    def __init__(self, address: Address, key: NewKey) -> None:
        self.ready: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.is_closed = False
        self._address, self._key = address, key
        self._is_upgraded = False
        self._data = b""

    def on_open(self) -> None:
        self.ready.set_result(None)

    def on_text(self, text: bytes) -> None:
        raise NotImplementedError

    def write(self, text: bytes, opcode: int = _TEXT) -> None:
        """The mask is 0, which leaves the text as it is."""
        size = len(text)
        length = bytes((0x80 | size,)) if size < 126 else b"\xfe" + size.to_bytes(2)
        self._transport.write(b"%c%s\0\0\0\0%s" % (0x80 | opcode, length, text))

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._transport.write(
            f"GET /v1/stream HTTP/1.1\r\nHost: {self._address}\r\nUpgrade: websocket\r\n"
            "Connection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"
            "Sec-WebSocket-Key: MDEyMzQ1Njc4OTAxMjM0NQ==\r\n"
            f"APCA-API-KEY-ID: {self._key.key_id}\r\n"
            f"APCA-API-SECRET-KEY: {self._key.secret}\r\n\r\n".encode()
        )

    def connection_lost(self, exc: Exception | None) -> None:
        self.is_closed = True
        if not self.ready.done():
            self.ready.set_exception(ConnectionError(f"no WebSocket: {self._data[:400]!r}, {exc}"))

    def data_received(self, data: bytes) -> None:
        self._data = data = self._data + data
        at = 0
        if not self._is_upgraded:
            if not data.startswith(b"HTTP/1.1 101"):
                self._transport.close()
                return
            self._is_upgraded, at = True, data.index(b"\r\n\r\n") + 4
            self.on_open()
        while at + 2 <= len(data):
            start, size = at + 2, data[at + 1]
            if size == 126:  # no message of this load has 64 KiB
                start, size = at + 4, int.from_bytes(data[at + 2 : at + 4])
            if start + size > len(data):
                break
            opcode, text, at = data[at] & 15, data[start : start + size], start + size
            if opcode == _TEXT:
                self.on_text(text)
            elif opcode == _PING:
                self.write(text, _PONG)
            elif opcode == _CLOSE:
                self._transport.close()
        self._data = data[at:]


class _Reader(StreamClient):
    """Counts its messages, and notes each tick."""

    def __init__(self, address: Address, key: NewKey, subscription: dict[str, Any]) -> None:
        super().__init__(address, key)
        self._subscription = subscription
        self.messages = 0
        self.arrivals_ns = array("q")
        self.orders = array("q")
        """For each tick, the number of orders in its symbol so far. An order rests, or trades
        with one that has rested."""

    def on_open(self) -> None:
        self.write(json.dumps({"action": "subscribe", **self._subscription}).encode())

    def on_text(self, text: bytes) -> None:
        self.messages += 1
        if sizes := _SIZES.search(text):
            self.arrivals_ns.append(time.time_ns())
            self.orders.append((int(sizes[1]) + int(sizes[2]) + 2 * int(sizes[3])) // SHARES)
        elif b'"SUBSCRIBED"' in text:
            self.ready.set_result(None)
        elif b'"ERROR"' in text and self._subscription.pop("intervalMs", None) is not None:
            self.on_open()  # an earlier release


async def _open(
    address: Address, keys: list[NewKey], subscriptions: list[dict[str, Any]], network: int
) -> list[_Reader]:
    """Connect from the addresses 127.0.`network`.1 and up."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    loop, readers = asyncio.get_running_loop(), []
    for number, subscription in enumerate(subscriptions):
        make = partial(_Reader, address, keys[number % len(keys)], subscription)
        source = f"127.0.{network}.{1 + number // _PER_ADDRESS}", 0
        readers.append((await loop.create_connection(make, *address, local_addr=source))[1])
        if len(readers) % _OPENED_TOGETHER == 0 or len(readers) == len(subscriptions):
            async with asyncio.timeout(_READY_S):
                await asyncio.gather(*(each.ready for each in readers[-_OPENED_TOGETHER:]))
    return readers


async def stay_idle(address: Address, keys: list[NewKey], count: int, pipe: Connection) -> None:
    """Follow the orders of an account that has none. Report how many connections have ended."""
    readers = await _open(address, keys, [{"orders": {}} for _ in range(count)], network=1)
    pipe.send("ready")
    await asyncio.to_thread(pipe.recv)
    pipe.send(sum(reader.is_closed for reader in readers))


async def read_ticks(
    address: Address, keys: list[NewKey], count: int, interval_ms: int, pipe: Connection
) -> None:
    """Follow one symbol with each reader. The pipe starts the measurement, and ends it with the
    times of all orders by their symbol."""
    symbols = [SYMBOLS[number % len(SYMBOLS)] for number in range(count)]
    subscriptions = [{"symbols": [each], "intervalMs": interval_ms} for each in symbols]
    readers = await _open(address, keys, subscriptions, network=0)
    pipe.send("ready")
    await asyncio.to_thread(pipe.recv)
    begun_ns, before = time.time_ns(), sum(reader.messages for reader in readers)
    entered_ns: dict[str, list[int]] = await asyncio.to_thread(pipe.recv)
    ticks = [each.arrivals_ns[bisect_left(each.arrivals_ns, begun_ns) :] for each in readers]
    delays_ns, unseen = array("q"), 0
    step = count // _TIMED_READERS_MAX | 1  # odd, so that each symbol has its part
    for reader, symbol in zip(readers[::step], symbols[::step], strict=True):
        for number, time_ns in enumerate(sorted(entered_ns.get(symbol, ())), 1):
            if time_ns >= begun_ns:
                if (tick := bisect_left(reader.orders, number)) < len(reader.orders):
                    delays_ns.append(reader.arrivals_ns[tick] - time_ns)
                else:
                    unseen += 1
    messages = sum(reader.messages for reader in readers) - before
    intervals_ns = array("q", (b - a for each in ticks for a, b in pairwise(each)))
    closed = sum(reader.is_closed for reader in readers)
    pipe.send(Heard(messages, sum(map(len, ticks)), intervals_ns, delays_ns, unseen, closed))
