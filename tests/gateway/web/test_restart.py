"""A killed gateway keeps its orders, names and streams. Its clients speak TLS."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from typing import Any

import pytest
from support.web_lab import Key, WebLab, web_lab

from replicated_exchange.exchange.connections.http_client import is_ready
from replicated_exchange.exchange.folders.certificates import make_certificates
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import wait_for


async def restart(lab: WebLab) -> None:
    """Kill the gateway, and wait until another process has taken its place."""
    await lab.exchange.kill("gateway-web-1")
    await lab.exchange.restart("gateway-web-1")
    http = lab.exchange.config.addresses.web_http[0]
    await wait_for(lambda: is_ready(http), "the gateway is ready", 30)


async def enter(lab: WebLab, key: Key, name: str, **fields: Any) -> Any:
    """Status and body of the answer to an order."""
    plain = {"symbol": "AAPL", "side": "BUY", "quantity": 10, "price": "90", "clientOrderId": name}
    answer = await lab.ask(key, "POST", "/v1/orders", plain | fields)
    return answer.status, answer.body


@pytest.mark.processes
def test_orders_names_and_streams_survive_a_kill(tmp_path: Path) -> None:
    make_certificates(tmp_path / "tls", ["localhost"])
    certificate = {
        "web.tls_certificate": f'"{tmp_path}/tls/localhost.pem"',
        "web.tls_key": f'"{tmp_path}/tls/localhost.key"',
    }

    async def run() -> None:
        async with web_lab(tmp_path, certificate, tls=True) as lab:
            ann = await lab.add_user("ann")
            assert lab.url("").startswith("https://")
            login = await lab.ask(
                None, "POST", "/v1/login", {"user": "ann", "password": ann.password}
            )
            assert "; Secure" in login.headers["Set-Cookie"]
            path = "/v1/orders?limit=500"
            _, opened = await enter(lab, ann, "open")
            _, gone = await enter(lab, ann, "gone")
            await lab.ask(ann, "DELETE", f"/v1/orders/{gone['orderId']}")
            _, rejected = await enter(lab, ann, "bad", price="90.001")
            before = await lab.ask(ann, "GET", path)
            async with lab.http.ws_connect(lab.url("/v1/stream"), headers=ann.headers) as socket:
                await socket.send_json({"action": "subscribe", "orders": {"after": 1}})
                seen = [text async for text in _updates(socket, 4)]
            for _ in range(2):
                await restart(lab)
                assert (await lab.ask(ann, "GET", path)).body == before.body
                for name, status in (("open", "OPEN"), ("gone", "CANCELLED"), ("bad", "REJECTED")):
                    named = await lab.ask(ann, "GET", f"/v1/orders?clientOrderId={name}")
                    assert [each["status"] for each in named.body["orders"]] == [status]
                by_name = "/v2/orders:by_client_order_id?client_order_id="
                assert (await lab.ask(ann, "GET", f"{by_name}gone")).body["status"] == "canceled"
                assert (await lab.ask(ann, "GET", f"{by_name}gon")).status == 404
                assert await enter(lab, ann, "open") == (200, opened)
                status, again = await enter(lab, ann, "gone")
                assert (status, again["status"]) == (200, "CANCELLED")
                assert (await enter(lab, ann, "bad", price="90.001"))[1] == rejected
                assert (await enter(lab, ann, "gone", quantity=7))[0] == 422
                url = lab.url("/v1/stream")
                async with lab.http.ws_connect(url, headers=ann.headers) as socket:
                    await socket.send_json({"action": "subscribe", "orders": {"after": 1}})
                    assert [text async for text in _updates(socket, 4)] == seen
            await lab.exchange.kill("gateway-web-1")
            for file in (lab.exchange.config.data_dir / "gateway-web-1").glob("events.db*"):
                file.unlink()
            await lab.exchange.restart("gateway-web-1")
            http = lab.exchange.config.addresses.web_http[0]
            await wait_for(lambda: is_ready(http), "the gateway is ready", 30)
            assert (await lab.ask(ann, "GET", path)).body == before.body

    asyncio.run(run())


async def _updates(socket: Any, count: int) -> Any:
    async with asyncio.timeout(scaled(20)):
        while count:
            text = await socket.receive_str()
            if json.loads(text)["type"] == "ORDER_UPDATE":
                count -= 1
                yield text
