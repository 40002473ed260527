"""The web gateway times its answers, without the waits that are not its own."""

from __future__ import annotations

import asyncio
import json
import re

import pytest
from support.web_lab import next_answer, web_lab

from replicated_exchange.exchange.connections.http_client import get_text

pytestmark = pytest.mark.embedded
ORDER = {"symbol": "NVDA", "side": "BUY", "quantity": 1, "price": "99.00"}


async def timely_and_all(lab, name="answer"):
    page = await get_text(lab.exchange.config.addresses.web_http[0], "/metrics")
    series = rf'^exchange_web_{name}_seconds_(?:bucket{{le="0.05"}}|count) (.*)'
    return [*map(float, re.findall(series, page, re.MULTILINE))]


@pytest.mark.parametrize("partitions", [1, 2])
async def test_each_order_and_each_read_counts_once(tmp_path, partitions):
    async with web_lab(tmp_path, partitions=partitions) as lab:
        ann = await lab.add_user("ann")
        _, reads = await timely_and_all(lab, "read")
        for _ in range(2):  # the second one takes the path of repeated requests
            order = (await lab.ask(ann, "POST", "/v1/orders", ORDER)).body
        await lab.ask(ann, "DELETE", f"/v1/orders/{order['orderId']}")
        await lab.ask(ann, "GET", "/v1/orders")
        async with lab.http.ws_connect(lab.url("/v1/stream"), headers=ann.headers) as socket:
            await socket.send_json({"action": "enter", "id": 1, "order": ORDER})
            while (await next_answer(socket)).json().get("id") != 1:
                pass
        assert await timely_and_all(lab) == [4, 4]
        assert (await timely_and_all(lab, "read"))[1] == reads + 1

        gateway = lab.exchange.running["gateway-web-1"].host
        lab.exchange.loop.delay_delivery(lambda sender, _: 0.06 * (sender is gateway))
        await lab.ask(ann, "POST", "/v1/orders", ORDER)
        assert await timely_and_all(lab) == [4, 5]


async def test_a_slow_client_and_a_speed_bump_make_no_answer_late(tmp_path):
    async def slowly():
        yield b" "
        await asyncio.sleep(0.5)
        yield json.dumps(ORDER).encode()

    async with web_lab(tmp_path) as lab:
        ann, bob = await lab.add_user("ann"), await lab.add_user("bob", "ACC2")
        await lab.verb("market", "fair-access", "set", "NVDA", "--delay-ms", "300")
        headers = {"Content-Type": "application/json"}
        await lab.ask(ann, "POST", "/v1/orders", data=slowly(), headers=headers)
        sold = await lab.ask(bob, "POST", "/v1/orders", ORDER | {"side": "SELL"})
        assert sold.body["status"] == "FILLED"
        assert await timely_and_all(lab) == [2, 2]
