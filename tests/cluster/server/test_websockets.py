"""WebSocket readers: a slow one is dropped, and ticks leave room for orders."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

import pytest

from replicated_exchange.cluster.server.http_library import aiohttp, web
from replicated_exchange.cluster.server.http_server import HttpServer
from replicated_exchange.cluster.server.websockets import (
    SHARE_MAX,
    SHARE_MIN,
    TOO_SLOW,
    Pacer,
    SharedState,
    WebSocketReader,
    _frame,
    new_socket,
)
from replicated_exchange.cluster.settings import Address
from replicated_exchange.harness.deadlines import scaled

Pair = tuple[WebSocketReader, aiohttp.ClientWebSocketResponse]
WRITE_S = 0.000_02
ORDER_S = 0.000_2


@asynccontextmanager
async def connected(count: int, pacer: Pacer) -> AsyncIterator[list[Pair]]:
    """Readers of one server, each with its client."""
    readers = asyncio.Queue[WebSocketReader]()

    async def serve(request: web.Request) -> web.StreamResponse:
        socket = new_socket()
        await socket.prepare(request)
        reader = WebSocketReader(socket, request.transport, pacer)
        readers.put_nowait(reader)
        async for _ in socket:
            pass
        await reader.end()
        return socket

    application = web.Application()
    application.router.add_get("/", serve)
    server = HttpServer(application)
    await server.start(Address("127.0.0.1", 0))
    try:
        async with asyncio.timeout(scaled(30)), aiohttp.ClientSession() as http:
            url = f"http://{server.address}/"
            clients = [await http.ws_connect(url, compress=15) for _ in range(count)]
            yield [(await readers.get(), client) for client in clients]
    finally:
        await server.close()


def test_a_slow_reader_is_dropped_with_the_last_number_that_it_got() -> None:
    async def run() -> None:
        async with connected(1, Pacer()) as [(reader, client)]:
            sequence = 0
            while not reader.is_dropped:
                sequence += 1
                reader.put(b"%10000d" % sequence, sequence)
                await asyncio.sleep(0)
            got = []
            while (message := await client.receive()).type == aiohttp.WSMsgType.TEXT:
                got.append(int(message.data))
            assert got == list(range(1, len(got) + 1))
            assert (message.data, message.extra) == (TOO_SLOW, f"too slow; last sequence {got[-1]}")

    asyncio.run(run())


def test_paced_messages_are_bounded_too() -> None:
    async def run() -> None:
        async with connected(1, Pacer()) as [(reader, client)]:
            for _ in range(500):
                reader.put_paced(b"x" * 10_000)
            assert reader.is_dropped
            assert (await client.receive()).data == TOO_SLOW

    asyncio.run(run())


def test_events_go_first_and_only_states_are_replaced() -> None:
    async def run() -> None:
        pacer = Pacer()
        async with connected(2, pacer) as [(reader, client), (other, its_client)]:
            apple, ford = SharedState(pacer), SharedState(pacer)
            for follower, state in ((reader, apple), (reader, ford), (other, apple)):
                follower.follow(state)
            for number in (1, 2):
                apple.publish(b"apple %d" % number)
                reader.put_state("beat", b"beat %d" % number)
                reader.put_paced(b"trade %d" % number)
                reader.put(b"fill %d" % number)
            got = [await client.receive_str() for _ in range(6)]
            assert got == ["fill 1", "fill 2", "trade 1", "trade 2", "beat 2", "apple 2"]
            assert await its_client.receive_str() == "apple 2"

            reader.unfollow(apple)
            apple.publish(b"apple 3")
            ford.publish(b"ford 1")
            assert await client.receive_str() == "ford 1"
            assert await its_client.receive_str() == "apple 3"

    asyncio.run(run())


def test_a_reader_that_was_behind_gets_the_last_state_without_a_further_change() -> None:
    async def run() -> None:
        pacer = Pacer()
        async with connected(1, pacer) as [(reader, client)]:
            state = SharedState(pacer)
            reader.follow(state)
            events = 0
            client._response.connection.transport.pause_reading()
            while not reader._events:
                reader.put(b"x" * 100_000)
                events += 1
            for number in range(100):  # its interval is 0
                state.publish(b"%d" % number)
                await asyncio.sleep(0)
            state.publish(b"last")
            client._response.connection.transport.resume_reading()
            got = [await client.receive_str() for _ in range(events + 1)]
            assert got[-1] == "last"

    asyncio.run(run())


class Process:
    """An event loop with simulated clocks, on which orders and writes take fixed times."""

    def __init__(self) -> None:
        self.now_s = self.cpu_s = 0.0
        self._calls: list[tuple[float, Callable[[], None]]] = []

    def time(self) -> float:
        return self.now_s

    def work(self, seconds: float) -> None:
        self.now_s += seconds
        self.cpu_s += seconds

    def call_soon(self, call: Callable[[], None]) -> None:
        self.call_later(0.0, call)

    def call_later(self, delay_s: float, call: Callable[[], None]) -> None:
        self._calls.append((self.now_s + delay_s, call))

    def every(self, interval_s: float, call: Callable[[float], None], until_s: float) -> None:
        """`call` receives the time at which it was due."""
        for number in range(int(until_s / interval_s)):
            self._calls.append((number * interval_s, lambda at=number * interval_s: call(at)))

    def run(self) -> None:
        while self._calls:
            self._calls.sort(key=lambda each: -each[0])
            due_s, call = self._calls.pop()
            self.now_s = max(self.now_s, due_s)
            call()


class Wire:
    """A transport that records its writes."""

    def __init__(self, process: Process) -> None:
        self.writes: list[bytes] = []
        self._process = process

    def write(self, data: bytes) -> None:
        if data:
            self._process.work(WRITE_S)
            self.writes.append(data)

    def is_closing(self) -> bool:
        return False

    def get_write_buffer_size(self) -> int:
        return 0


@pytest.mark.slow
@pytest.mark.parametrize(
    ("readers", "orders_per_s", "share", "rounds"),
    [
        (1_000, 10, SHARE_MAX, range(20, 21)),
        (1_000, 500, 0.3, range(20, 21)),
        (1_000, 1_500, SHARE_MIN, range(3, 6)),
        (50, 1_500, SHARE_MIN, range(20, 21)),
    ],
)
def test_ticks_give_way_to_orders(
    monkeypatch: pytest.MonkeyPatch, readers: int, orders_per_s: int, share: float, rounds: range
) -> None:
    """Two instruments change ten times a second for two seconds."""
    process = Process()
    monkeypatch.setattr(asyncio, "get_running_loop", lambda: process)
    pacer = Pacer(lambda: process.now_s, lambda: process.cpu_s)
    states = [SharedState(pacer), SharedState(pacer)]
    wires: list[Any] = [Wire(process) for _ in range(readers)]
    for wire in wires:
        reader = WebSocketReader(new_socket(), wire, pacer)
        for state in states:
            reader.follow(state)
    waits_s, shares = [], []

    def order(due_s: float) -> None:
        waits_s.append(process.now_s - due_s)
        process.work(ORDER_S)

    def tick(due_s: float) -> None:
        shares.append(pacer.share)
        for state in states:
            state.publish(b"%.1f" % due_s)

    process.every(0.1, tick, 2.0)
    process.every(1 / orders_per_s, order, 2.0)
    process.run()
    assert shares[-1] == pytest.approx(share, abs=0.01)
    assert max(waits_s) < 0.000_5
    for wire in wires:
        assert len(wire.writes) in rounds
        assert wire.writes[-1] == b"\x81\x031.9" * 2, "one write has the newest of both states"


def test_frames_written_past_aiohttp_never_land_inside_one_of_its_own() -> None:
    """aiohttp must write each frame at once and uncompressed, whatever the client offers."""

    async def run() -> None:
        async with connected(1, Pacer()) as [(reader, client)]:
            large = b"x" * (3 << 20)
            sending = asyncio.create_task(reader.socket.send_frame(large, aiohttp.WSMsgType.TEXT))
            await asyncio.sleep(0)
            for count in range(1, 101):  # as a reader does, while aiohttp waits for the client
                reader._transport.write(_frame(b"%d" % count, aiohttp.WSMsgType.TEXT))
                await asyncio.sleep(0)
            assert await client.receive_str() == large.decode()
            assert [await client.receive_json() for _ in range(count)] == [*range(1, count + 1)]
            await sending
            assert client.compress == 0

    asyncio.run(run())
