"""Orders over /v1/stream follow the rules of REST."""

from __future__ import annotations

import asyncio
import gc
from collections import Counter
from contextlib import asynccontextmanager

import pytest
from support.embedded import entered
from support.web_lab import TWO_GATEWAYS, close_code, log_in, next_answer, page, web_lab

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.gateway.http.access_files import moment, read
from replicated_exchange.gateway.login import logins
from replicated_exchange.gateway.web.v1 import stream_orders

pytestmark = pytest.mark.embedded
ORDER = {"symbol": "AAPL", "side": "BUY", "quantity": 10, "price": "99.00"}
SETTINGS = TWO_GATEWAYS | {
    "access_log.enabled": "true",
    "web.burst": "60",
    "web.requests_per_minute": "1",
}


@pytest.fixture(scope="module")
def lab(tmp_path_factory, embedded_loop):
    with entered(embedded_loop, web_lab(tmp_path_factory.mktemp("orders"), SETTINGS)) as found:
        yield found


def stream(lab, headers, gateway=1):
    return lab.http.ws_connect(lab.url("/v1/stream", gateway), headers=headers)


def enter(name, **changes):
    return {"action": "enter", "order": ORDER | {"clientOrderId": name} | changes}


async def send(socket, *requests):
    for number, request in enumerate(requests):
        await socket.send_json({"id": number} | request)


async def answers(socket, count):
    """In the order of their requests."""
    found = [(await next_answer(socket)).json() for _ in range(count)]
    return sorted(found, key=lambda each: each["id"])


async def ask(socket, *requests):
    await send(socket, *requests)
    return await answers(socket, len(requests))


def statuses(found):
    return [each["status"] for each in found]


@asynccontextmanager
async def no_majority(lab):
    exchange = lab.exchange
    followers = {"node-1", "node-2", "node-3"} - {f"node-{await exchange.leader()}"}
    for name in sorted(followers):
        await exchange.kill(name)
    try:
        yield
    finally:
        for name in sorted(followers):
            await exchange.restart(name)
        await exchange.wait_until_whole()


async def test_a_connection_that_has_ended_is_freed_without_the_collector(lab):
    """cluster/machine/garbage.py relies on this."""
    ida = await lab.add_user("ida")
    gc.collect()
    gc.set_debug(gc.DEBUG_SAVEALL)
    try:
        for ending in ("close", "abort", "refusal"):
            socket = await stream(lab, ida.headers)
            await ask(socket, enter(ending), enter(ending, quantity=1))
            await socket.send_json({"action": "subscribe", "symbols": ["AAPL"], "orders": {}})
            await asyncio.sleep(0.1)
            if ending == "abort":
                socket._response.connection.transport.abort()
            elif ending == "refusal":
                for _ in range(2):
                    await lab.ask(ida, "POST", "/v1/orders", ORDER)
                await lab.verb("users", "revoke", "ida")
            await socket.close()
        await asyncio.sleep(80)  # the idle connection of REST ends, too
        gc.collect()
        kinds = {type(each).__name__ for each in gc.garbage}
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
    assert not kinds & {"Request", "RequestHandler", "HttpConnection", "Socket", "Subscriber"}


async def test_an_answer_has_the_status_and_body_of_rest(lab):
    ann = await lab.add_user("ann")
    async with stream(lab, ann.headers) as socket:
        (first,) = await ask(socket, enter("a1"))
        order_id = first["body"]["orderId"]
        path = f"/v1/orders/{order_id}"
        assert (first["status"], first["sequence"] >= first["body"]["sequence"]) == (201, True)
        change = {"quantity": 5, "clientOrderId": "a2"}
        replace = {"action": "replace", "orderId": order_id}
        for request, method, at, status in (
            (enter("a1"), "POST", "/v1/orders", 200),
            (enter("a1", quantity=11), "POST", "/v1/orders", 422),
            (enter("a3", price="99.001"), "POST", "/v1/orders", 422),
            (enter("a4", side="LONG"), "POST", "/v1/orders", 422),
            (enter("a4", colour="red"), "POST", "/v1/orders", 422),
            (replace | {"order": change}, "PATCH", path, 200),
            (replace | {"order": {}}, "PATCH", path, 422),
            ({"action": "cancel", "orderId": order_id}, "DELETE", path, 200),
            ({"action": "cancel", "orderId": "x"}, "DELETE", "/v1/orders/x", 404),
        ):
            (answer,) = await ask(socket, request)
            copy = await lab.ask(ann, method, at, request.get("order"), gateway=2)
            assert (answer["status"], copy.status, answer["body"]) == (status, status, copy.body)


async def test_requests_reach_the_log_in_their_order_without_waiting_for_answers(lab):
    bob = await lab.add_user("bob", "ACC2")
    updates = await lab.follow_orders(bob)
    change = {"price": "98.00", "clientOrderId": "b2"}
    async with stream(lab, bob.headers) as socket:
        found = await ask(
            socket,
            enter("b1"),
            {"action": "replace", "origClientOrderId": "b1", "order": change},
            enter("b3"),
            {"action": "cancel", "origClientOrderId": "b1"},
            {"action": "cancel", "origClientOrderId": "nobody"},
            {"action": "cancel", "origClientOrderId": "b3"},
            enter("b4"),
            enter("b4"),
        )
    assert statuses(found) == [201, 200, 201, 200, 404, 200, 201, 200]
    seen = [await updates.next_with(type="ORDER_UPDATE") for _ in range(6)]
    assert [f"{each['event']} {each['clientOrderId']}" for each in seen] == [
        *("ACCEPTED b1", "REPLACED b2", "ACCEPTED b3"),
        *("CANCELLED b2", "CANCELLED b3", "ACCEPTED b4"),
    ]
    await updates.close()


async def test_a_wrong_message_is_explained_and_changes_nothing(lab):
    cyd = await lab.add_user("cyd", "ACC3")
    async with stream(lab, cyd.headers) as socket:
        for request, request_id, text in (
            (enter("c"), None, "id is missing"),
            (enter("c") | {"id": [1]}, None, "id must be"),
            (enter("c") | {"id": "x" * 65}, None, "at most 64"),
            ({"action": "enter", "id": "c", **ORDER}, "c", "unknown field `symbol`"),
            ({"action": "enter", "id": 1}, 1, "takes only `order`"),
            ({"action": "enter", "id": 1, "order": []}, 1, "must be an object"),
            (enter("c") | {"id": 1, "origClientOrderId": "c"}, 1, "takes only `order`"),
            ({"action": "cancel", "id": 2}, 2, "either orderId or"),
            ({"action": "cancel", "id": 2, "orderId": 1}, 2, "orderId must be a string"),
            ({"action": "cancel", "id": 2, "orderId": "1", "order": {}}, 2, "nothing else"),
        ):
            await socket.send_json(request)
            answer = (await next_answer(socket)).json()
            assert (answer["id"], answer["status"]) == (request_id, 422)
            assert text in answer["body"]["detail"]
        await socket.send_str(f'{{"action":"enter","id":3,"order":{"[" * 20_000}{"]" * 20_000}}}')
        assert (await next_answer(socket)).json()["status"] == 422
        await socket.send_json({"action": "buy", "id": 3})
        assert "unsubscribe, enter, replace" in (await next_answer(socket)).json()["message"]
    assert (await lab.ask(cyd, "GET", "/v1/orders")).body["orders"] == []


async def test_the_rate_limit_is_that_of_rest_and_each_request_is_on_record(lab):
    dan = await lab.add_user("dan", "ACC4")
    await asyncio.sleep(0.01)
    start = moment(system.time_ns())
    async with stream(lab, dan.headers) as socket:
        (first,) = await ask(socket, enter("d"))
        left = int((await lab.ask(dan, "GET", "/v1/me")).headers["X-RateLimit-Remaining"])
        found = await ask(socket, *[enter("d")] * (left + 1))
        await asyncio.sleep(0.5)
    assert (first["remaining"], statuses(found)) == (left + 1, [200] * left + [429])
    assert found[-1]["retryAfter"] > 0
    assert (await lab.ask(dan, "GET", "/v1/me")).status == 429
    lines = read(lab.exchange.config.data_dir, start, "9999", pytest.fail)
    fields = ("user", "action", "status", "order", "code")
    order_id = first["body"]["orderId"]
    assert Counter(tuple(map(each.get, fields)) for each in lines if "action" in each) == {
        ("dan", "enter", 201, order_id, None): 1,
        ("dan", "enter", 200, order_id, None): left,
        ("dan", "enter", 429, None, 42910000): 1,
    }
    shown = await lab.exchange.output("audit", "calls", "--user=dan", "--changes")
    assert f"201 order {order_id}" in shown


async def test_requests_in_flight_have_a_bound(lab, monkeypatch):
    monkeypatch.setattr(stream_orders, "IN_FLIGHT_MAX", 2)
    async with stream(lab, (await lab.add_user("eli")).headers) as socket:
        assert statuses(await ask(socket, *map(enter, ("e1", "e2", "e3")))) == [201, 201, 429]
        assert statuses(await ask(socket, enter("e3"))) == [201]
        cancel = {"action": "cancel", "origClientOrderId": "e3"}
        assert statuses(await ask(socket, enter("e4"), enter("e5"), cancel)) == [201, 201, 200]


async def test_only_a_trader_with_valid_credentials_has_orders(lab, monkeypatch):
    fay, viewer = await lab.add_user("fay"), await lab.add_user("vic", role="viewer")
    async with stream(lab, viewer.headers) as socket:
        cancel = {"action": "cancel", "origClientOrderId": "e1"}
        assert statuses(await ask(socket, enter("v"), cancel)) == [403, 403]
    monkeypatch.setattr(logins, "LOGIN_S", 3)
    cookie = page(lab, await log_in(lab, fay))
    with pytest.raises(aiohttp.WSServerHandshakeError, match="403"):
        await stream(lab, cookie | {"Origin": "http://elsewhere.example"})
    async with stream(lab, cookie) as socket:
        assert statuses(await ask(socket, enter("f1"))) == [201]
        await asyncio.sleep(3)
        assert statuses(await ask(socket, enter("f2"))) == [401]
    async with stream(lab, fay.headers) as socket:
        await lab.verb("users", "revoke", "fay")
        assert await close_code(socket) == 4401


async def test_a_broken_connection_loses_no_order_and_a_copy_doubles_none(lab):
    gus, names = await lab.add_user("gus"), [f"g{number}" for number in range(10)]
    async with stream(lab, gus.headers) as socket:
        await send(socket, *map(enter, names[:5]))
    await lab.exchange.kill(f"node-{(leader := await lab.exchange.leader())}")
    async with stream(lab, gus.headers, gateway=2) as socket:
        found = await ask(socket, *map(enter, names))
    await lab.exchange.restart(f"node-{leader}")
    await lab.exchange.wait_until_whole()
    orders = (await lab.ask(gus, "GET", "/v1/orders?limit=10")).body["orders"]
    assert [each["clientOrderId"] for each in reversed(orders)] == names
    assert [each["body"]["orderId"] for each in found] == [x["orderId"] for x in reversed(orders)]


async def test_without_a_majority_an_order_is_pending_and_a_stop_answers_before_it_closes(lab):
    hal = await lab.add_user("hal")
    async with stream(lab, hal.headers) as stays, stream(lab, hal.headers, 2) as stops:
        async with no_majority(lab):
            await send(stays, enter("h1"))
            await send(stops, enter("h2"))
            await asyncio.sleep(0.01)
            stopping = asyncio.create_task(lab.exchange.terminate("gateway-web-2"))
            await asyncio.sleep(0.2)
            await stops.send_json(enter("h3") | {"id": 1})
            assert statuses(await answers(stops, 2)) == [202, 503]
            assert await close_code(stops) == 1001
            (pending,) = await answers(stays, 1)
            assert (pending["status"], pending["body"]["status"]) == (202, "PENDING")
            await stopping
        await lab.exchange.restart("gateway-web-2")
        (final,) = await ask(stays, enter("h1"))
    listed = (await lab.ask(hal, "GET", "/v1/orders?clientOrderId=h1")).body["orders"]
    assert [each["orderId"] for each in listed] == [final["body"]["orderId"]]
