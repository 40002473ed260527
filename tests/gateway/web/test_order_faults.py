"""Orders over /v1 at two gateways, under load and while processes fail."""

from __future__ import annotations

import asyncio
import signal

from support.old_exchange import delete_events, next_day
from support.web_lab import Site

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.connections.http_client import is_ready
from replicated_exchange.harness.deadlines import strict
from replicated_exchange.harness.local import wait_for

BID = {"symbol": "AAPL", "side": "BUY", "quantity": 10, "price": "95.00"}


async def all_orders(lab, key, query="", gateway=1):
    orders, cursor = [], ""
    while cursor is not None:
        path = f"/v1/orders?limit=500{query}{cursor}"
        page = (await lab.ask(key, "GET", path, gateway=gateway)).body
        orders += page["orders"]
        cursor = page["nextCursor"] and f"&cursor={page['nextCursor']}"
    assert page["total"] == len(orders)
    return orders


async def restart(lab, number, *, is_new=False):
    name = f"gateway-web-{number}"
    await lab.exchange.kill(name)
    for file in (lab.exchange.config.data_dir / name).glob("events.db*") if is_new else ():
        file.unlink()
    await lab.exchange.restart(name)
    http = lab.exchange.config.addresses.web_http[number - 1]
    await wait_for(lambda: is_ready(http), "the gateway is ready", 30)


async def test_lists_have_every_order_that_was_entered_while_others_read(site: Site) -> None:
    lab, ann, entered = site.lab, site.ann, []

    async def write():
        for _ in range(200):
            entered.append((await lab.ask(ann, "POST", "/v1/orders", BID)).body["orderId"])

    async def read():
        while len(entered) < 800:
            assert (await lab.ask(site.eve, "GET", "/v1/orders?limit=1")).status == 200

    await asyncio.gather(*(work() for work in (write, read) * 4))
    assert (await lab.ask(ann, "DELETE", "/v1/orders", gateway=2)).body == {"canceled": 800}
    await restart(lab, 1)
    first, second = [await all_orders(lab, ann, gateway=each) for each in (1, 2)]
    assert first == second
    assert [each["orderId"] for each in first] == sorted(entered, key=int, reverse=True)
    assert len({each["timestamp"][:26] for each in first}) == 800


async def test_a_cancel_right_behind_a_change_cancels_the_order(site: Site) -> None:
    lab, ann = site.lab, site.ann
    for number in range(20):
        made = (await lab.ask(ann, "POST", "/v1/orders", BID)).body
        path, change = f"/v1/orders/{made['orderId']}", {"price": "95.01"}
        change |= {"clientOrderId": f"behind {number}"} if number % 4 < 2 else {}
        changed, canceled = await asyncio.gather(
            lab.ask(ann, "PATCH", path, change),
            lab.ask(ann, "DELETE", path, gateway=1 + number % 2),
        )
        assert (canceled.status, canceled.body["status"]) == (200, "CANCELLED")
        assert changed.status == 200 or changed.body["code"] == 42210000
    for status in ("CANCELLED", "CANCELED"):
        listed = await lab.ask(ann, "GET", f"/v1/orders?status={status}&limit=1", gateway=2)
        assert listed.body["orders"] == [canceled.body]


async def test_a_change_needs_a_value_keeps_the_name_and_can_be_repeated(site: Site) -> None:
    lab, ann, wanted = site.lab, site.ann, BID | {"clientOrderId": "first"}
    path = f"/v1/orders/{(await lab.ask(ann, 'POST', '/v1/orders', wanted)).body['orderId']}"
    for nothing in ({}, {"clientOrderId": "only a name"}):
        assert (await lab.ask(ann, "PATCH", path, nothing)).body["code"] == 40010001
    kept = (await lab.ask(ann, "PATCH", path, {"timeInForce": "GTC"})).body
    assert (kept["clientOrderId"], kept["timeInForce"]) == ("first", "GTC")
    refused = (await lab.ask(ann, "PATCH", path, {"timeInForce": "IOC"})).body
    assert refused["detail"].startswith("time in force GTC cannot change to IOC")
    change = {"price": "95.02", "clientOrderId": "second"}
    changed = await lab.ask(ann, "PATCH", path, change)
    await restart(lab, 1)
    for gateway in (1, 2):
        for request in (("POST", "/v1/orders", wanted), ("PATCH", path, change)):
            copy = await lab.ask(ann, *request, gateway=gateway)
            assert (copy.status, copy.body) == (200, changed.body)
    for gateway in (1, 2):
        all_gone = await lab.ask(ann, "DELETE", "/v1/orders?clientOrderId=x", gateway=gateway)
        assert all_gone.body == {"canceled": 1}


async def test_a_reducing_order_stops_at_zero(site: Site) -> None:
    lab, order = site.lab, BID | {"symbol": "MSFT", "price": "100"}
    await lab.ask(site.bob, "POST", "/v1/orders", order | {"side": "SELL"})
    await lab.ask(site.ann, "POST", "/v1/orders", order)
    await lab.ask(site.bob, "POST", "/v1/orders", order | {"quantity": 50})
    sale = order | {"side": "SELL", "quantity": 6, "reduceOnly": True}
    market = sale | {"type": "MARKET", "price": None}
    requests = (
        sale,
        market,
        market,
        market | {"side": "BUY"},
        market | {"quantity": 4},
        market,
    )
    answers = [await lab.ask(site.ann, "POST", "/v1/orders", each) for each in requests]
    assert [each.status for each in answers] == [422, 201, 403, 404, 201, 404]
    await lab.ask(site.bob, "DELETE", "/v1/orders")


async def test_without_a_majority_every_request_is_answered_in_time(site: Site) -> None:
    lab, ann, wanted = site.lab, site.ann, BID | {"clientOrderId": "in doubt"}
    path = f"/v1/orders/{(await lab.ask(ann, 'POST', '/v1/orders', BID)).body['orderId']}"
    leader = await lab.exchange.leader()
    followers = [f"node-{each}" for each in lab.exchange.config.node_ids if each != leader]
    alpaca = {"symbol": "NVDA", "side": "buy", "qty": 1, "type": "limit", "limit_price": 95}
    for name in followers:
        lab.exchange.signal(name, signal.SIGSTOP)
    try:
        since_s = system.monotonic()
        answers = await asyncio.gather(
            lab.ask(ann, "POST", "/v1/orders", wanted),
            lab.ask(ann, "PATCH", path, {"quantity": 5}),
            lab.ask(ann, "DELETE", path),
            lab.ask(ann, "DELETE", "/v1/orders?symbol=MSFT"),
            lab.ask(ann, "POST", "/v2/orders", alpaca),
            lab.ask(ann, "GET", "/v1/portfolio"),
        )
        assert [each.status for each in answers] == [202, 202, 202, 202, 503, 503]
        assert {each.body["status"] for each in answers[:4]} == {"PENDING"}
        assert answers[4].body["code"] == 50310004
        assert (await lab.ask(ann, "POST", "/v1/orders", wanted)).status == 202
        for query in ("clientOrderId=in doubt", "status=PENDING&symbol=AAPL"):
            (order,) = (await lab.ask(ann, "GET", f"/v1/orders?{query}")).body["orders"]
            assert (order["clientOrderId"], order["status"]) == ("in doubt", "PENDING")
        for request in (
            ("POST", "/v1/orders", wanted),
            ("GET", "/v1/orders?clientOrderId=in doubt"),
            ("GET", "/v1/orders?status=PENDING"),
            ("GET", "/v2/orders:by_client_order_id?client_order_id=in doubt"),
        ):
            assert (await lab.ask(ann, *request, gateway=2)).body["code"] == 50310004
        assert system.monotonic() - since_s < 10 + strict(12)
    finally:
        for name in followers:
            lab.exchange.signal(name, signal.SIGCONT)

    async def is_decided():
        answer = await lab.ask(ann, "POST", "/v1/orders", wanted)
        return answer.status == 200 or answer.body.get("reason") == "EXCHANGE_WAS_AWAY"

    await wait_for(is_decided, "the order has its result", 30)
    await lab.exchange.wait_until_whole()

    async def sends_again():  # the journal answers a copy even while the gateway sends nothing
        replies = [await lab.ask(ann, "GET", "/v1/portfolio", gateway=each) for each in (1, 2)]
        return all(reply.status == 200 for reply in replies)

    await wait_for(sends_again, "both gateways reach the exchange", 30)
    assert (await lab.ask(ann, "DELETE", path)).body["status"] == "CANCELLED"
    assert (await lab.ask(ann, "DELETE", "/v1/orders")).status == 200


async def test_a_new_gateway_on_an_old_exchange_lists_and_cancels_open_orders(site: Site) -> None:
    lab, ann, wanted = site.lab, site.ann, BID | {"timeInForce": "GTC", "clientOrderId": "gtc"}
    made = (await lab.ask(ann, "POST", "/v1/orders", wanted)).body
    await lab.ask(ann, "POST", "/v1/orders", BID | {"timeInForce": "GTC"})
    await next_day(lab.exchange)
    await delete_events(lab.exchange)
    await restart(lab, 2, is_new=True)
    old, new = [await all_orders(lab, ann, "&status=OPEN", gateway) for gateway in (1, 2)]
    own = {"timestamp": "", "updated": "", "sequence": 0, "adopted": True}
    assert [each | own for each in old] == [each | own for each in new]
    assert [each["adopted"] for each in new] == [True, True]
    copy = await lab.ask(ann, "POST", "/v1/orders", wanted, gateway=2)
    assert (copy.status, copy.body["orderId"]) == (200, made["orderId"])
    canceled = await lab.ask(ann, "DELETE", f"/v1/orders/{made['orderId']}", gateway=2)
    assert canceled.body["status"] == "CANCELLED"
    rest = await lab.ask(ann, "DELETE", "/v2/orders", gateway=2)
    assert [each["status"] for each in rest.body] == [200]
