"""Two market-data processes: their readers move to the other one when theirs fails."""

from __future__ import annotations

import asyncio
import json
import tomllib
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from pathlib import Path

import pytest
from multicast_lab import LOOPBACK, Lab, a_lab, a_server, until

from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import resolved
from replicated_exchange.exchange.config.settings import marketdata_settings
from replicated_exchange.exchange.connections.http_client import one_ready
from replicated_exchange.gateway.http.errors import ApiError
from replicated_exchange.gateway.web.market_data import MarketData
from replicated_exchange.marketdata.glimpse_client import GlimpseError, fetch_snapshot
from replicated_exchange.marketdata.http.quotes import top_of_book
from replicated_exchange.marketdata.server import MarketDataServer
from replicated_exchange.marketdata.stream_client import read_stream
from replicated_exchange.marketdata.tools.tape import live

pytestmark = pytest.mark.embedded

TWO = """
[addresses]
glimpse = ["a:5201", "b:5201"]
marketdata_http = ["a:8081", "b:8081"]
"""


class Machine:
    """A process whose TCP ports are reached through relays, which can freeze."""

    def __init__(self, server: MarketDataServer, stack: AsyncExitStack) -> None:
        self.server, self._stack = server, stack
        self._is_frozen = False

    async def relay(self, target: Address) -> Address:
        async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            self._stack.callback(writer.transport.abort)
            while data := await reader.read(1 << 16):
                if not self._is_frozen:
                    writer.write(data)
            if not self._is_frozen:
                writer.close()

        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            try:
                answers, requests = await asyncio.open_connection(*target)
                await asyncio.gather(copy(reader, requests), copy(answers, writer))
            except OSError:
                writer.close()

        listener = await asyncio.start_server(serve, LOOPBACK, 0)
        self._stack.callback(listener.close)
        return Address(*listener.sockets[0].getsockname())

    async def fail(self, fault: str) -> None:
        if fault == "killed":
            await self.server.close()
        elif fault == "frozen":
            self._is_frozen = True
        else:
            self.server.books.receiver.pause()


@asynccontextmanager
async def two(folder: Path) -> AsyncIterator[tuple[Lab, list[Machine]]]:
    async with a_lab(folder) as lab, AsyncExitStack() as stack:
        lab.publish(0)
        servers = [await stack.enter_async_context(a_server(lab, name)) for name in "ab"]
        await lab.publish_many(10)
        await until(lambda: not any(each.books.not_ready() for each in servers), "both are ready")
        yield lab, [Machine(each, stack) for each in servers]


@asynccontextmanager
async def a_gateway(machines: list[Machine], symbol: str) -> AsyncIterator[tuple[MarketData, list]]:
    client = MarketData([await each.relay(each.server.http.address) for each in machines])
    ticks: list[dict] = []
    client.listeners.append(lambda _, data: ticks.append(json.loads(data)))
    await client.start()
    try:
        client.want(("TICK", symbol))
        await until(lambda: bool(ticks), "the first tick")
        yield client, ticks
    finally:
        await client.close()


async def shows_the_book(ticks: list[dict], lab: Lab, machine: Machine) -> None:
    books = machine.server.books
    await until(lambda: books.sequence == lab.position - 1, "the process has all messages")
    wanted = top_of_book(books.depth.book(ticks[0]["symbol"]))
    await until(lambda: wanted.items() <= ticks[-1].items(), "the last tick is the book")
    for name in ("sequence", "volume"):
        assert [each[name] for each in ticks] == sorted(each[name] for each in ticks)


@pytest.mark.parametrize("fault", ["killed", "frozen", "without the feed"])
async def test_a_web_gateway_moves_its_requests_and_ticks(tmp_path: Path, fault: str) -> None:
    async with two(tmp_path) as (lab, machines):
        symbol = machines[0].server.books.depth.symbols[0]
        async with a_gateway(machines, symbol) as (client, ticks):
            await machines[0].fail(fault)
            async with asyncio.timeout(3):
                assert (await client.read(f"/v1/quotes/{symbol}", {}))["symbol"] == symbol
            await lab.publish_many(20)
            await shows_the_book(ticks, lab, machines[1])
            assert ticks[-1]["volume"] > ticks[0]["volume"]
            assert (await client.read("/status", {}))["sequence"] == lab.position - 1
            assert not client.is_interrupted

            for each in machines:
                await each.fail("killed")
            with pytest.raises(ApiError):
                await client.read("/status", {})


@pytest.mark.parametrize("has_another_reader", [False, True])
async def test_a_process_that_is_behind_takes_no_stream_back(
    tmp_path: Path, has_another_reader: bool
) -> None:
    async with two(tmp_path) as (lab, (first, second)), AsyncExitStack() as stack:
        symbol = first.server.books.depth.symbols[0]
        if has_another_reader:
            await stack.enter_async_context(a_gateway([second], symbol))
        client, ticks = await stack.enter_async_context(a_gateway([first, second], symbol))
        await second.fail("without the feed")
        await lab.publish_many(20)
        await shows_the_book(ticks, lab, first)
        await first.fail("killed")
        await asyncio.sleep(3)
        assert client.is_interrupted
        second.server.books.receiver.resume()
        await until(lambda: not client.is_interrupted, "the stream continues")
        await lab.publish_many(20)
        await shows_the_book(ticks, lab, second)


@pytest.mark.parametrize("fault", ["killed", "frozen"])
async def test_receivers_and_commands_move(tmp_path: Path, fault: str) -> None:
    async with two(tmp_path) as (lab, machines):
        itch = [await each.relay(each.server.stream.listener.address) for each in machines]
        glimpse = [await each.relay(each.server.glimpse.listener.address) for each in machines]
        http = [await each.relay(each.server.http.address) for each in machines]
        rerequest = [each.server.rerequests.address for each in machines]

        async def read(stream: AsyncIterator, found: list) -> list:
            while len(found) < lab.position - 1:
                found.append(await anext(stream))
            return found

        async with aclosing(read_stream(itch, "GLIMPS", "password", start_at=1)) as stream:
            found = await read(stream, [])
            await machines[0].fail(fault)
            machines[0].server.rerequests.close()
            await lab.publish_many(5)
            wanted = list(enumerate(lab.all_messages(), 1))
            assert await read(stream, found) == wanted
        async with aclosing(read_stream(itch, "GLIMPS", "password", start_at=1)) as stream:
            assert await read(stream, []) == wanted
        async with aclosing(live(lab.lines, rerequest=rerequest, start_at=1)) as stream:
            assert await read(stream, []) == wanted
        snapshot = await fetch_snapshot(glimpse, "GLIMPS", "password", silence_s=2)
        assert snapshot.next_sequence_number == lab.position
        with pytest.raises(GlimpseError, match="login refused"):
            await fetch_snapshot(glimpse, "GLIMPS", "wrong", silence_s=2)
        assert await one_ready(http) == http[1]


def test_each_process_has_its_own_name_folder_and_ports() -> None:
    config = resolved(tomllib.loads(TWO + 'rerequest = ["a:5101", "b:5102"]'), Path("/x"))
    found = [marketdata_settings(config, number) for number in (1, 2)]
    assert [(each.client_id, each.store_dir.name, str(each.rerequest_bind)) for each in found] == [
        ("md-1", "marketdata", "a:5101"),
        ("md-2", "marketdata-2", "b:5102"),
    ]


@pytest.mark.parametrize(
    ("more", "key"),
    [
        ("", "rerequest"),
        ('rerequest = ["a:1", "b:1"]\nitch = "a:2"', "itch"),
        ('rerequest = ["a:1", "b:1"]\nmarketdata_feed = "a:2"', "marketdata_feed"),
    ],
)
def test_a_key_with_too_few_addresses_is_refused(more: str, key: str) -> None:
    with pytest.raises(ConfigError, match=f"{key}: 1 addresses, but addresses.glimpse has 2"):
        resolved(tomllib.loads(TWO + more), Path("/x"))
