"""/v1/stream: every event once, from any number on, the same bytes at every gateway."""

from __future__ import annotations

import asyncio
import hashlib
import json
import signal
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Any

from support.web_lab import Key, Site, WebLab, next_answer

from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.harness.deadlines import scaled, strict


@asynccontextmanager
async def stream(
    lab: WebLab, key: Key, request: dict[str, Any], gateway: int = 1
) -> AsyncIterator[aiohttp.ClientWebSocketResponse]:
    """A reader that has sent its request."""
    url = lab.url("/v1/stream", gateway)
    async with lab.http.ws_connect(url, headers=key.headers) as socket:
        await socket.send_json({"action": "subscribe"} | request)
        yield socket


async def updates(socket: aiohttp.ClientWebSocketResponse, count: int) -> list[str]:
    """The next ORDER_UPDATEs, as they came."""
    found: list[str] = []
    async with asyncio.timeout(scaled(20)):
        while len(found) < count:
            text = await socket.receive_str()
            if '"type":"ORDER_UPDATE"' in text:
                found.append(text)
    return found


async def next_of(socket: aiohttp.ClientWebSocketResponse, kind: str, **fields: Any) -> Any:
    """The next message of a type that has these values."""
    async with asyncio.timeout(scaled(20)):
        while True:
            message = await socket.receive_json()
            if message["type"] == kind and fields.items() <= message.items():
                return message


def digest(messages: list[str]) -> str:
    """A hash over the bytes of a stream."""
    return hashlib.sha256("\n".join(messages).encode()).hexdigest()


async def trade(lab: WebLab, seller: Key, buyer: Key, price: str) -> None:
    """Two events for each: accepted, executed."""
    order = {"symbol": "AAPL", "quantity": 10, "price": price}
    await lab.ask(seller, "POST", "/v1/orders", order | {"side": "SELL"})
    await lab.ask(buyer, "POST", "/v1/orders", order | {"side": "BUY"})


async def test_a_stream_goes_on_from_any_number_at_any_gateway(site: Site) -> None:
    lab, ann = site.lab, site.ann
    async with stream(lab, ann, {"orders": {}}) as live:
        assert (await next_answer(live)).json()["type"] == "SUBSCRIBED"
        for price in ("100.01", "100.02", "100.03"):
            await trade(lab, site.bob, ann, price)
        seen = await updates(live, 6)
    facts = [json.loads(text) for text in seen]
    assert [each["event"] for each in facts] == ["ACCEPTED", "EXECUTED"] * 3
    numbers = [each["sequence"] for each in facts]
    assert numbers == sorted(set(numbers))
    for gateway in (1, 2):
        for place in (0, 3, 5):
            after = {"orders": {"after": numbers[place]}}
            async with stream(lab, ann, after, gateway) as later:
                assert await updates(later, 5 - place) == seen[place + 1 :]
                await trade(lab, site.bob, ann, "100.04")
                seen += await updates(later, 2)
                seen = seen[:6]


async def test_a_reader_hears_nothing_twice_from_a_gateway_that_is_behind(site: Site) -> None:
    lab, ann = site.lab, site.ann
    async with (
        stream(lab, ann, {"orders": {}}) as steady,
        lab.http.ws_connect(lab.url("/v1/stream", 2), headers=ann.headers) as later,
    ):
        await next_of(steady, "SUBSCRIBED")
        lab.exchange.signal("gateway-web-2", signal.SIGSTOP)
        try:
            await trade(lab, site.bob, ann, "100.04")
            after = json.loads((await updates(steady, 2))[-1])["sequence"]
            await later.send_json({"action": "subscribe", "orders": {"after": after}})
        finally:
            lab.exchange.signal("gateway-web-2", signal.SIGCONT)
        assert (await next_of(later, "SUBSCRIBED"))["sequence"] == after
        await trade(lab, site.bob, ann, "100.04")
        assert await updates(later, 2) == await updates(steady, 2)


async def test_a_reader_resumes_from_its_confirmation_and_not_from_the_future(site: Site) -> None:
    lab, ann = site.lab, site.ann
    async with stream(lab, ann, {"orders": {}}) as socket:
        after = (await next_of(socket, "SUBSCRIBED"))["sequence"]
    await trade(lab, site.bob, ann, "100.04")
    async with stream(lab, ann, {"orders": {"after": after}}, gateway=2) as socket:
        first, second = map(json.loads, await updates(socket, 2))
    assert (first["event"], first["orderType"], first["timeInForce"]) == (
        "ACCEPTED",
        "LIMIT",
        "DAY",
    )
    for future in (second["sequence"] + 1_000, 2**63 - 1):
        async with stream(lab, ann, {"orders": {"after": future}}) as socket:
            assert (await next_answer(socket)).data == 4410


async def test_a_reader_misses_nothing_while_a_leader_is_killed(site: Site) -> None:
    """One reader stays, the other one changes between the gateways all the time."""

    lab, ann, bob = site.lab, site.ann, site.bob
    rounds = 60

    async def restless(after: int) -> list[str]:
        found: list[str] = []
        gateway = 1
        while len(found) < 2 * rounds:
            gateway = 3 - gateway
            last = json.loads(found[-1])["sequence"] if found else after
            async with stream(lab, ann, {"orders": {"after": last}}, gateway) as socket:
                found += await updates(socket, min(7, 2 * rounds - len(found)))
        return found

    async with stream(lab, ann, {"orders": {}}) as live:
        await next_of(live, "SUBSCRIBED")
        first = int((await lab.ask(ann, "GET", "/v1/me")).headers["Exchange-Sequence"])
        other = asyncio.create_task(restless(first))
        steady = asyncio.create_task(updates(live, 2 * rounds))
        for number in range(rounds):
            if number == rounds // 2:
                leader = await lab.exchange.leader()
                await lab.exchange.kill(f"node-{leader}")
            await trade(lab, bob, ann, "100.05")
        undisturbed, moved = await steady, await other
        assert moved == undisturbed
        assert digest(moved) == digest(undisturbed)
        events = [json.loads(text)["event"] for text in moved]
        assert events == ["ACCEPTED", "EXECUTED"] * rounds
        await lab.exchange.restart(f"node-{leader}")
        await lab.exchange.wait_until_whole()


async def test_who_is_revoked_loses_the_stream_and_the_key_everywhere(site: Site) -> None:
    lab = site.lab
    tom = await lab.add_user("tom", "ACC3")
    async with stream(lab, tom, {"orders": {}}, gateway=2) as socket:
        await next_of(socket, "SUBSCRIBED")
        await lab.verb("users", "revoke", "tom")
        async with asyncio.timeout(strict(10)):
            while (message := await socket.receive()).type == aiohttp.WSMsgType.TEXT:
                pass
        assert message.data == 4401
    for gateway in (1, 2):
        assert (await lab.ask(tom, "GET", "/v1/me", gateway=gateway)).status == 401


async def test_wrong_requests_are_answered_and_change_nothing(site: Site) -> None:
    async with stream(site.lab, site.eve, {"symbols": []}) as socket:
        await next_of(socket, "SUBSCRIBED")
        for text in (
            "",
            "{",
            "[]",
            '{"action": "dance"}',
            '{"action":"subscribe","symbols":7}',
        ):
            await socket.send_str(text)
            answer = (await next_answer(socket)).json()
            assert answer["type"] == "ERROR", text
        await socket.send_str("[" * 100_000)
        assert (await next_answer(socket)).data == aiohttp.WSCloseCode.MESSAGE_TOO_BIG


async def test_a_plain_request_for_the_stream_is_told_what_it_is(site: Site) -> None:
    lab = site.lab
    plain = await lab.ask(site.eve, "GET", "/v1/stream")
    assert (plain.status, plain.body["code"]) == (422, 40010001)
    assert (await lab.ask(None, "GET", "/v1/stream")).status == 401


async def test_one_reader_cannot_stop_the_ticks_of_another(site: Site) -> None:
    """The gateway has one subscription at the market-data process for all of its readers."""

    lab, ann, bob = site.lab, site.ann, site.bob
    async with (
        stream(lab, bob, {"symbols": ["NOPE", "MSFT"]}) as careless,
        stream(lab, ann, {"symbols": ["AAPL"]}) as careful,
    ):
        assert "'NOPE' is not listed" in (await next_of(careless, "ERROR"))["message"]
        assert (await next_of(careless, "SUBSCRIBED"))["symbols"] == ["MSFT"]
        await next_of(careless, "TICK", symbol="MSFT")
        await next_of(careful, "TICK", symbol="AAPL")

        await careless.send_json({"action": "subscribe", "symbols": ["*"]})
        await next_of(careless, "TICK", symbol="AAPL")
        await careless.send_json({"action": "unsubscribe", "symbols": ["*"]})
        await next_of(careless, "SUBSCRIBED", symbols=[])
        await trade(lab, bob, ann, "100.11")
        await next_of(careful, "TICK", price="100.11")

        await careless.send_json({"action": "subscribe", "symbols": ["NOPE"]})
        await lab.exchange.kill("marketdata")
        await lab.exchange.restart("marketdata")
        bid = {"symbol": "AAPL", "side": "BUY", "quantity": 7, "price": "99.12"}
        await lab.ask(ann, "POST", "/v1/orders", bid)
        await next_of(careful, "TICK", bid="99.12", bidSize=7)
        await lab.ask(ann, "DELETE", "/v1/orders")


async def test_each_reader_has_its_own_interval_and_gets_the_last_state(site: Site) -> None:
    lab, ann, loop = site.lab, site.ann, asyncio.get_running_loop()
    bid = {"symbol": "NVDA", "side": "BUY", "quantity": 1, "price": "99.00"}

    async def ticks(socket: aiohttp.ClientWebSocketResponse, key: str) -> list[tuple[int, float]]:
        found = [(0, 0.0)]
        while found[-1][0] != 30:
            message = await socket.receive_json()
            if size := (message[0] if key == "bs" else message).get(key):
                found.append((size, loop.time() - begun_s))
        return found[1:]

    async with AsyncExitStack() as sockets:
        alpaca = await sockets.enter_async_context(lab.http.ws_connect(lab.url("/v2/iex")))
        await alpaca.send_json({"action": "auth", "key": ann.key_id, "secret": ann.secret})
        await alpaca.send_json({"action": "subscribe", "quotes": ["NVDA"]})
        readers = [ticks(alpaca, "bs")]
        for asked in ({}, {"intervalMs": 1_000}, {"intervalMs": 50}, {"intervalMs": 0}):
            socket = await sockets.enter_async_context(stream(lab, ann, {"symbols": ["NVDA"]}))
            await next_of(socket, "TICK")
            await socket.send_json({"action": "subscribe", "symbols": ["NVDA"]} | asked)
            assert (await next_of(socket, "SUBSCRIBED")).get("intervalMs") == asked.get(
                "intervalMs"
            )
            readers.append(ticks(socket, "bidSize"))
        await asyncio.sleep(2)
        begun_s, reading = loop.time(), asyncio.gather(*readers)
        for number in range(1, 31):
            await lab.ask(ann, "POST", "/v1/orders", bid)
            await asyncio.sleep(begun_s + number * 0.019 - loop.time())
        heard = await reading
        for wrong in (-1, 60_001, 0.5, "20"):
            await socket.send_json({"action": "subscribe", "intervalMs": wrong})
            assert "intervalMs must be" in (await next_of(socket, "ERROR"))["message"]
    assert [len(each) for each in heard] == [7, 7, 2, 13, 30]
    assert all(size == 1 and time_s < 0.019 for (size, time_s), *_ in heard), "the first at once"
    await lab.ask(ann, "DELETE", "/v1/orders")

    async with stream(lab, ann, {"symbols": ["NVDA"], "intervalMs": 60_000}):
        for _ in range(3):
            await lab.ask(ann, "POST", "/v1/orders", bid)
            await asyncio.sleep(0.2)
        async with stream(lab, ann, {"symbols": ["NVDA"]}) as later:
            assert (await next_of(later, "TICK"))["bidSize"] == 3, "not the slow reader's state"
    await lab.ask(ann, "DELETE", "/v1/orders")


async def test_each_of_many_idle_readers_gets_its_heartbeats(site: Site, monkeypatch: Any) -> None:
    monkeypatch.setattr("replicated_exchange.gateway.web.v1.stream._HEARTBEATS_PER_TURN", 2)
    loop = asyncio.get_running_loop()
    async with AsyncExitStack() as stack:
        sockets = [
            await stack.enter_async_context(stream(site.lab, site.eve, {})) for _ in range(7)
        ]
        for _ in range(2):
            begun_s = loop.time()
            await asyncio.gather(*(next_of(each, "HEARTBEAT") for each in sockets))
            assert 4.8 < loop.time() - begun_s < 5.2


async def test_a_silent_reader_is_pinged_and_dropped_unless_it_answers(site: Site) -> None:
    loop, url, kinds = asyncio.get_running_loop(), site.lab.url("/v1/stream"), aiohttp.WSMsgType

    async def life(answers: bool) -> list[tuple[str, int]]:
        """The frames other than text in a minute, with their times in steps of 5 s."""
        seen, begun_s = [], loop.time()
        async with site.lab.http.ws_connect(url, headers=site.eve.headers, autoping=False) as ws:
            await ws.ping(b"there?")
            assert (await ws.receive())[:2] == (kinds.PONG, b"there?")
            while not ws.closed and loop.time() - begun_s < 59:
                if (kind := (await ws.receive()).type) != kinds.TEXT:
                    seen.append((kind.name, 5 * int((loop.time() - begun_s) / 5)))
                if kind == kinds.PING and answers:
                    await ws.pong()
        return seen

    alive, dead = await asyncio.gather(life(answers=True), life(answers=False))
    assert alive == [("PING", 35)]
    assert dead == [("PING", 35), ("PING", 40), ("PING", 45), ("CLOSED", 50)]
