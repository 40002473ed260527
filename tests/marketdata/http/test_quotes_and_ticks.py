"""The pages under /v1 and the tick stream, over real sockets."""

from __future__ import annotations

import asyncio
import json
import re
from collections import defaultdict
from pathlib import Path
from typing import Any

import aiohttp
import pytest
import uvloop
from multicast_lab import Lab, a_lab, a_server, run, until
from order_flow import START_NS, SYMBOLS

from replicated_exchange.cluster.server.websockets import INTERVAL_MS, TOO_SLOW
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.marketdata.candles import history
from replicated_exchange.marketdata.http import ticks
from replicated_exchange.marketdata.server import MarketDataServer
from replicated_exchange.oms.events import EventKind, Liquidity, OrderExecuted
from replicated_exchange.oms.local_time import time_text
from replicated_exchange.oms.price import format_price
from replicated_exchange.protocols.itch50 import NS_PER_DAY, dated


async def get(server: MarketDataServer, path: str) -> tuple[int, Any]:
    async with (
        aiohttp.ClientSession() as session,
        session.get(f"http://{server.http.address}{path}") as response,
    ):
        return response.status, await response.json()


async def traded(lab: Lab, server: MarketDataServer, batches: int) -> None:
    """Something trades, and the server has seen it."""
    await lab.publish_many(batches, commands=20)
    await until(lambda: server.books.depth.next_sequence_number == lab.position, "caught up")


def expected_days(server: MarketDataServer) -> dict[str, tuple[str, int, int]]:
    """Last price, volume and number of trades, from the books, which the exchange agrees with."""
    found = {}
    for symbol in SYMBOLS:
        book = server.books.depth.book(symbol)
        assert book is not None
        found[symbol] = (book.last_price, book.volume)
    return found  # type: ignore[return-value]


async def days(server: MarketDataServer) -> dict[str, tuple[int, int]]:
    _, page = await get(server, "/v1/history?interval=1d")
    found = {}
    for each in page["history"]:
        [candle] = each["candles"] or [{"close": "0", "volume": 0}]
        found[each["symbol"]] = (round(float(candle["close"]) * 10_000), candle["volume"])
    return found


async def until_days(server: MarketDataServer) -> None:
    """Wait until the daily candles are those of the books."""
    for _ in range(150):
        if await days(server) == expected_days(server):
            return
        await asyncio.sleep(0.1)
    assert await days(server) == expected_days(server)


def test_quotes_and_books_of_one_and_of_many(tmp_path: Path) -> None:
    async def test() -> None:
        async with a_lab(tmp_path) as lab, a_server(lab) as server:
            lab.publish(0)
            await traded(lab, server, 30)
            book = server.books.depth.book("AAPL")
            assert book is not None
            assert book.bids() or book.asks()
            code, quote = await get(server, "/v1/quotes/AAPL")
            assert code == 200
            for side, best in (("bid", book.best_bid()), ("ask", book.best_ask())):
                assert quote[side] == (format_price(best.price) if best else None)
                assert quote[f"{side}Size"] == (best.shares if best else 0)
            assert (quote["volume"], quote["sequence"]) == (book.volume, lab.position - 1)
            assert quote["tradingState"] == "TRADING"
            assert quote["timestamp"].endswith("Z")
            _, page = await get(server, "/v1/quotes?symbols=MSFT,AAPL")
            assert [each["symbol"] for each in page["quotes"]] == ["MSFT", "AAPL"]
            assert page["quotes"][1] == quote
            _, page = await get(server, "/v1/quotes")
            assert [each["symbol"] for each in page["quotes"]] == list(SYMBOLS)
            _, page = await get(server, "/v1/book/AAPL?depth=2")
            assert [level["quantity"] for level in page["bids"]] == [
                level.shares for level in book.bids(2)
            ]
            _, pages = await get(server, "/v1/book?symbols=AAPL&depth=2")
            assert pages["books"] == [page]

    run(test)


@pytest.mark.parametrize(
    ("path", "code", "text"),
    [
        ("/v1/quotes/NONE", 404, "known symbols: AAPL"),
        ("/v1/quotes?symbols=AAPL,NONE", 404, "'NONE'"),
        ("/v1/quotes?symbols=" + "A," * 600, 400, "exceed the limit of 500"),
        ("/v1/book/AAPL?depth=0", 400, "depth='0'"),
        ("/v1/book?depth=1000", 400, "smaller depth"),
        ("/v1/history/AAPL?interval=2m", 400, "1m, 5m, 15m, 1h, 1d"),
        ("/v1/history/AAPL?from=yesterday", 400, "from=2026-01-02T14:30:00Z"),
        ("/v1/history/AAPL?to=2026-13-01", 400, "to='2026-13-01'"),
        ("/v1/history/AAPL?limit=1001", 400, "from 1 to 1000"),
    ],
)
def test_a_wrong_request_is_told_what_is_allowed(
    tmp_path: Path, path: str, code: int, text: str
) -> None:
    async def test() -> None:
        async with a_lab(tmp_path) as lab, a_server(lab) as server:
            lab.publish(0)
            await until(
                lambda: server.books.depth.next_sequence_number == lab.position, "caught up"
            )
            status, answer = await get(server, path)
            assert (status, text in answer["error"]) == (code, True), answer

    run(test)


def test_candles_go_on_after_a_restart_with_all_trades_in_between(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(history, "INTERVAL_S", 0.05)

    async def test() -> None:
        async with a_lab(tmp_path) as lab:
            lab.publish(0)
            await lab.publish_many(10, commands=20)  # before the first start
            async with a_server(lab) as server:
                await traded(lab, server, 20)
                await until_days(server)
            await lab.publish_many(30, commands=20)  # while it is down
            async with a_server(lab) as server:
                await traded(lab, server, 20)
                await until_days(server)
                assert server.books.history._store is not None
                assert server.books.history._store.gaps == []
                _, page = await get(server, "/v1/history/AAPL?interval=1d")
                assert page["interval"] == "1d"
                [candle] = page["candles"]
                assert candle["timestamp"] == "2026-01-01T00:00:00Z"  # as the nodes say
                assert float(candle["low"]) <= float(candle["vwap"]) <= float(candle["high"])
                _, page = await get(server, "/v1/history/AAPL?from=2026-01-02&interval=1d")
                assert page["candles"] == []

    run(test)


def test_every_trade_is_in_the_candle_of_its_minute_and_date(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(history, "INTERVAL_S", 0.05)
    expected = defaultdict(lambda: (0, 0))

    async def trade_for_two_days(lab: Lab) -> None:
        for _ in range(7):
            lab.flow._time_ns += NS_PER_DAY // 3
            batch = lab.flow.batch(60)
            for publisher in lab.publishers.values():
                publisher.on_batch(batch)
            minute = time_text(batch.time_ns)[:16] + ":00Z"
            executions = [each for each in batch.events if each[0] == EventKind.ORDER_EXECUTED]
            for event in (OrderExecuted(*each) for each in executions):
                if event.liquidity == Liquidity.ADDED:
                    trades, volume = expected[event.symbol, minute]
                    expected[event.symbol, minute] = trades + 1, volume + event.last_qty
            await asyncio.sleep(0.01)

    async def stored(server: MarketDataServer) -> dict[tuple[str, str], tuple[int, int]]:
        _, page = await get(server, "/v1/history?interval=1m")
        return {
            (each["symbol"], candle["timestamp"]): (candle["trades"], candle["volume"])
            for each in page["history"]
            for candle in each["candles"]
        }

    async def test() -> None:
        async with a_lab(tmp_path) as lab:
            lab.publish(0)
            for _ in range(2):
                await trade_for_two_days(lab)  # while the process is down
                async with a_server(lab) as server:
                    _, quote = await get(server, "/v1/quotes/AAPL")
                    assert quote["timestamp"] == time_text(lab.flow._time_ns)
                    await trade_for_two_days(lab)
                    for _ in range(100):
                        if await stored(server) == expected:
                            break
                        await asyncio.sleep(0.1)
                    assert await stored(server) == expected
        assert len({minute[:10] for _, minute in expected}) == 10

    run(test)


def test_a_feed_that_starts_again_gets_new_candles(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(history, "INTERVAL_S", 0.05)
    monkeypatch.setattr(history, "FEED_WAIT_S", 0.2)

    async def test() -> None:
        for batches in (40, 10):
            async with a_lab(tmp_path / str(batches)) as lab:
                lab.folder = tmp_path
                lab.publish(0)
                async with a_server(lab) as server:
                    await traded(lab, server, batches)
                    await until_days(server)

    run(test)


async def read(socket: aiohttp.ClientWebSocketResponse, kind: str) -> dict[str, Any]:
    while True:
        message = json.loads(await socket.receive_str(timeout=scaled(10)))
        if message["type"] == kind:
            return message  # type: ignore[no-any-return]


@pytest.mark.slow
def test_ticks_and_books_are_the_newest_state(tmp_path: Path) -> None:
    async def test() -> None:
        async with (
            a_lab(tmp_path) as lab,
            a_server(lab) as server,
            aiohttp.ClientSession() as session,
            session.ws_connect(f"http://{server.http.address}/v1/ticks") as socket,
        ):
            lab.publish(0)
            await until(
                lambda: server.books.depth.next_sequence_number == lab.position, "caught up"
            )
            await socket.send_json({"action": "subscribe", "symbols": ["*"], "books": ["MSFT"]})
            newest: dict[tuple[str, str], dict[str, Any]] = {}
            count: dict[tuple[str, str], int] = defaultdict(int)
            subscribed = await read(socket, "SUBSCRIBED")
            assert (subscribed["symbols"], subscribed["books"]) == (list(SYMBOLS), ["MSFT"])
            begun_s = asyncio.get_running_loop().time()
            await traded(lab, server, 400)
            seconds = asyncio.get_running_loop().time() - begun_s
            await asyncio.sleep(3 * ticks.SWEEP_S)
            await socket.send_json({"action": "unsubscribe", "symbols": ["*"], "books": ["*"]})
            while (message := json.loads(await socket.receive_str(timeout=scaled(10))))[
                "type"
            ] != "SUBSCRIBED":
                if message["type"] != "HEARTBEAT":
                    newest[message["type"], message["symbol"]] = message
                    count[message["type"], message["symbol"]] += 1
            assert message["symbols"] == message["books"] == []
            assert set(newest) == {("BOOK", "MSFT"), *(("TICK", symbol) for symbol in SYMBOLS)}
            assert max(count.values()) <= seconds * 1_000 / INTERVAL_MS + 6
            for symbol in SYMBOLS:
                _, quote = await get(server, f"/v1/quotes/{symbol}")
                tick = newest["TICK", symbol]
                assert tick["price"] == quote["last"]
                assert {name: tick[name] for name in ("bid", "ask", "bidSize", "volume")} == {
                    name: quote[name] for name in ("bid", "ask", "bidSize", "volume")
                }
            _, book = await get(server, "/v1/book/MSFT?depth=20")
            assert newest["BOOK", "MSFT"]["bids"] == [list(each.values()) for each in book["bids"]]

    run(test)


def test_a_new_subscription_does_not_hide_a_change_from_other_readers(tmp_path: Path) -> None:
    async def test() -> None:
        async with (
            a_lab(tmp_path) as lab,
            a_server(lab) as server,
            aiohttp.ClientSession() as session,
            session.ws_connect(f"http://{server.http.address}/v1/ticks") as socket,
        ):
            lab.publish(0)
            await traded(lab, server, 0)
            await socket.send_json({"action": "subscribe", "books": ["AAPL"]})
            before = await read(socket, "BOOK")
            lab.publish(50)
            server.books.receiver.read_waiting()
            async with session.ws_connect(f"http://{server.http.address}/v1/ticks") as other:
                await other.send_json({"action": "subscribe", "books": ["AAPL"]})
                changed = await read(socket, "BOOK")
                assert changed["sequence"] > before["sequence"]
                assert changed == await read(other, "BOOK") or changed == await read(other, "BOOK")

    run(test)


def test_wrong_requests_to_the_stream_are_explained(tmp_path: Path) -> None:
    async def test() -> None:
        async with (
            a_lab(tmp_path) as lab,
            a_server(lab) as server,
            aiohttp.ClientSession() as session,
        ):
            lab.publish(0)
            await until(
                lambda: server.books.depth.next_sequence_number == lab.position, "caught up"
            )
            url = f"http://{server.http.address}/v1/ticks"
            async with session.ws_connect(url) as socket:
                for text, problem in (
                    ("[" * 10_000, "action must be"),
                    ('{"action": "buy"}', "action must be"),
                    ('{"action": "subscribe", "intervalMs": -1}', "intervalMs must be"),
                    ('{"action": "subscribe", "intervalMs": true}', "intervalMs must be"),
                    ('{"action": "subscribe", "symbols": "AAPL"}', "list of symbols"),
                    ('{"action": "subscribe", "books": ["AAPL", "X"]}', "'X'; known: AAPL"),
                ):
                    await socket.send_str(text)
                    assert problem in (await read(socket, "ERROR"))["message"]
            with pytest.raises(aiohttp.WSServerHandshakeError, match="403"):
                await session.ws_connect(url, origin="http://elsewhere.example")

    run(test)


def test_a_reader_that_reads_nothing_is_dropped_with_its_last_number(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ticks, "SEND_TIMEOUT_S", 0.3)

    async def test() -> None:
        async with (
            a_lab(tmp_path) as lab,
            a_server(lab) as server,
            aiohttp.ClientSession() as session,
        ):
            lab.publish(0)
            await until(
                lambda: server.books.depth.next_sequence_number == lab.position, "caught up"
            )
            url = f"http://{server.http.address}/v1/ticks"
            slow = await session.ws_connect(url, max_msg_size=1 << 20)
            quick = await session.ws_connect(url)
            for reader in (slow, quick):
                await reader.send_json({"action": "subscribe", "symbols": ["*"], "books": ["*"]})
            assert slow._response.connection is not None
            assert slow._response.connection.transport is not None
            await read(slow, "SUBSCRIBED")
            slow._response.connection.transport.pause_reading()  # type: ignore[attr-defined]

            async def read_on() -> int:
                messages = 0
                async for _ in quick:
                    messages += 1
                return messages

            reading = asyncio.create_task(read_on())
            for reader in server.ticks._readers:
                for number in range(200):  # more than the kernel takes for a reader: 4 MB and some
                    reader.put_state(f"instrument {number}", b'"%s"' % (b"x" * 50_000))
            await traded(lab, server, 5)
            await until(lambda: server.ticks.dropped == 1, "the slow one is dropped")
            assert not reading.done()
            slow._response.connection.transport.resume_reading()  # type: ignore[attr-defined]
            while (message := await slow.receive()).type is aiohttp.WSMsgType.TEXT:
                pass
            assert message.data == TOO_SLOW
            assert re.fullmatch(r"too slow; last sequence \d+", str(message.extra))
            await until(lambda: server.ticks.readers == 1, "only the quick one is left")
            await quick.close()
            assert await reading >= 200

    run(test, uvloop.new_event_loop)


def test_a_message_is_dated_by_the_clock_of_a_node() -> None:
    midnight = START_NS // NS_PER_DAY * NS_PER_DAY
    now_ns = midnight + 5_000_000_000
    just_before, just_after = NS_PER_DAY - 1_000_000_000, 1_000_000_000
    assert dated(just_before, now_ns) == midnight - 1_000_000_000
    assert dated(just_after, now_ns) == midnight + just_after
