"""A web journal of release d73f73d that lacks rows is repaired, and keeps the rows that the nodes
no longer have. ABOUT.txt in the archive describes it."""

from __future__ import annotations

import json
import shutil

from release_lab import (
    AT_ANY_DATE,
    SECOND_NS,
    ExchangeAtDate,
    assert_keeps,
    on_free_ports,
    unpacked,
)
from support.embedded import (
    started,
)
from support.old_exchange import delete_events
from support.web_lab import Key, WebLab

from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.exchange.connections.http_client import is_ready
from replicated_exchange.harness.local import wait_for

GATEWAY = "gateway-web-1"
MICROSECOND_TEXT = len("2026-12-26T05:45:33.062540")


async def listed(lab, key):
    orders, cursor = {}, ""
    while cursor is not None:
        page = (await lab.ask(key, "GET", f"/v1/orders?limit=250{cursor}")).body
        orders |= {order["orderId"]: order for order in page["orders"]}
        cursor = page["nextCursor"] and f"&cursor={page['nextCursor']}"
    assert page["total"] == len(orders)
    return orders


def assert_as_answered(orders, answered):
    """The one correction: orders that shared a microsecond now have one each."""
    assert orders.keys() == answered.keys()
    assert len({order["timestamp"][:MICROSECOND_TEXT] for order in orders.values()}) == len(orders)
    times = set()
    for order_id in sorted(answered, key=int):
        order, before = orders[order_id], answered[order_id]
        if before["timestamp"] in times:
            assert before["timestamp"] < order["timestamp"] == order["updated"]
            order = order | {key: before[key] for key in ("timestamp", "updated")}
        times.add(before["timestamp"])
        assert_keeps(order, before, order_id)


@AT_ANY_DATE
async def test_the_lost_orders_are_listed_again(tmp_path):
    folder = unpacked("d73f73d-gaps", tmp_path)
    expected = json.loads((folder / "expected.json").read_text())
    answered, ann = expected["answered"], Key(**expected["user"])
    lost = answered.keys() - set(expected["listed"])
    assert {answered[each]["status"] for each in lost} == {"OPEN", "CANCELLED"}
    config = on_free_ports(folder / "exchange.toml")
    journal = config.data_dir / GATEWAY / "events.db"
    of_release = shutil.copy(journal, tmp_path)
    exchange = ExchangeAtDate(config, expected["killed_at_ns"] + 60 * SECOND_NS)

    async with started(exchange), aiohttp.ClientSession() as http:
        lab = WebLab(exchange, http)
        assert_as_answered(await listed(lab, ann), answered)

        # The same journal, on nodes that have deleted its events and have one later order.
        await delete_events(exchange)
        order = {"symbol": "AAPL", "side": "BUY", "quantity": 1, "price": "95"}
        later = (await lab.ask(ann, "POST", "/v1/orders", order)).body
        await exchange.terminate(GATEWAY)
        shutil.copy(of_release, journal)
        await exchange.restart(GATEWAY)
        await wait_for(lambda: is_ready(config.addresses.web_http[0]), "it is ready", 30)
        orders = await listed(lab, ann)
        assert orders.pop(later["orderId"]) == later
        gone = {each for each in lost if answered[each]["status"] != "OPEN"}
        assert orders.keys() == answered.keys() - gone
        assert not any("adopted" in each for each in orders.values())
        for order_id, order in orders.items():
            assert order["clientOrderId"] == answered[order_id]["clientOrderId"]
            if answered[order_id]["status"] == "OPEN":
                assert order["status"] == "OPEN"
            else:
                assert order["status"] == "CANCELLED"
