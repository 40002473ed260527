"""Whatever a client sends wrongly gets the documented error, quickly, and disturbs nobody."""

from __future__ import annotations

import asyncio
import json
import time
from typing import Any

import pytest
from support.web_lab import Reply, Site, next_answer

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.harness.deadlines import strict

GOOD: dict[str, Any] = {"symbol": "AAPL", "side": "BUY", "quantity": 10, "price": "90.05"}
QUICK_S = strict(2.0)
"""On a machine that does other work, too."""


async def send(site: Site, body: bytes, path: str = "/v1/orders", method: str = "POST") -> Reply:
    """Send any bytes as ann; the answer must come soon. Only the real clock shows computing."""
    begun_s, virtual_s = time.monotonic(), system.monotonic()
    answer = await site.lab.ask(site.ann, method, path, data=body)
    assert max(time.monotonic() - begun_s, system.monotonic() - virtual_s) < QUICK_S, body[:80]
    return answer


def text_of(**changes: str) -> bytes:
    """An order as JSON, with the text of some values replaced."""
    fields = {key: json.dumps(value) for key, value in GOOD.items()} | changes
    return ("{" + ",".join(f'"{key}":{value}' for key, value in fields.items()) + "}").encode()


@pytest.mark.parametrize(
    "changes",
    [
        {"price": "1e999999999"},
        {"price": '"1e999999999"'},
        {"price": "-1"},
        {"price": "0.00001"},
        {"price": '"NaN"'},
        {"price": '"Infinity"'},
        {"price": '"1_000"'},
        {"price": '"٩٠"'},
        {"price": "[]"},
        {"price": "true"},
        {"price": "9" * 50_000},
        {"quantity": "1e999999999"},
        {"quantity": "-5"},
        {"quantity": "1.5"},
        {"quantity": "4294967296"},
        {"quantity": '"ten"'},
        {"quantity": "{}"},
        {"quantity": "null"},
        {"side": '"LONG"'},
        {"side": "1"},
        {"type": '"ICEBERG"'},
        {"symbol": "7"},
        {"symbol": '""'},
        {"symbol": '"TOOLONGASYMBOL"'},
        {"clientOrderId": '""'},
        {"clientOrderId": '"a\\n"'},
        {"clientOrderId": '"a\\u0001b"'},
        {"clientOrderId": f'"{"x" * 65}"'},
        {"expireTime": '"tomorrow"', "timeInForce": '"GTD"'},
        {"expireTime": '"9999-12-31T00:00:00Z"', "timeInForce": '"GTD"'},
        {"selfTradeGroup": "70000"},
        {"unknown": "1"},
        {"type": '"TRAILING_STOP"'},
    ],
    ids=lambda changes: str(changes)[:40],
)
async def test_a_wrong_field_is_named(site: Site, changes: dict[str, str]) -> None:
    answer = await send(site, text_of(**changes))
    assert (answer.status, answer.body["code"]) == (422, 40010001), answer.body
    assert answer.body["detail"]
    wrong = {"TRAILING_STOP": "trailAmount"}.get(str(changes.get("type", "")).strip('"'))
    names = [wrong] if wrong else list(changes)
    assert any(name in answer.body["detail"] for name in names), answer.body["detail"]


@pytest.mark.parametrize(
    ("body", "status"),
    [
        (b"", 400),
        (b"{", 400),
        (b"[" * 60_000, 422),
        (b'{"a":' * 10_000, 422),
        (b'{"price":' + b"[" * 60_000, 400),
        (b"\xff\xfe", 400),
        (b'{"symbol":"\\ud800"}', 400),
        (b"[]", 422),
        (b"null", 422),
        (b"7", 422),
        (b"{}", 422),
        (b" " * 70_000, 413),
    ],
    ids=lambda value: repr(value)[:20],
)
async def test_what_is_no_order_is_refused(site: Site, body: bytes, status: int) -> None:
    answer = await send(site, body)
    assert answer.status == status, answer.body
    assert answer.body["status"] == status


@pytest.mark.parametrize(
    ("path", "status"),
    [
        ("/v1/orders?limit=0", 422),
        ("/v1/orders?limit=1e99", 422),
        ("/v1/orders?status=open", 422),
        ("/v1/orders?cursor=-1", 422),
        ("/v1/orders?cursor=null", 422),
        ("/v1/orders?symbol=AAPL&symbol=MSFT", 422),
        ("/v1/orders?cursor=" + "9" * 5_000, 422),
        ("/v1/orders?nonsense=1", 422),
        ("/v1/orders/0", 404),
        ("/v1/orders/" + "9" * 5_000, 404),
        ("/v1/orders/%00", 404),
        ("/v1/orders/-7", 404),
        ("/v1/orders/R1", 404),
        ("/v1/portfolio/history?from=yesterday", 422),
        ("/v1/nothing", 404),
        ("/v2/orders/6f726465-7200-4000-8000-000000000001", 404),
        ("/v2/orders/x", 404),
        ("/v2/orders?after=now", 422),
        ("/v2/account/activities?page_token=x", 422),
        ("/v2/stocks/bars?symbols=AAPL&timeframe=61Min", 422),
        ("/v2/calendar?start=soon", 422),
        ("/v2/stocks/bars?symbols=AAPL&page_token=AAPL@x", 422),
        ("/v1/quotes/NOPE", 404),
        ("/v1/book/AAPL?depth=0", 422),
        ("/v1/history/AAPL?intervall=1d", 422),
    ],
    ids=lambda value: str(value)[:40],
)
async def test_wrong_paths_and_parameters(site: Site, path: str, status: int) -> None:
    answer = await send(site, b"", path, "GET")
    assert (answer.status, answer.body["status"]) == (status, status), answer.body


async def test_who_has_no_valid_key_learns_nothing(site: Site) -> None:
    lab, ann = site.lab, site.ann
    bodies = set()
    for headers in (
        {},
        {"APCA-API-KEY-ID": ann.key_id},
        {"APCA-API-KEY-ID": ann.key_id, "APCA-API-SECRET-KEY": "x" * 7_000},
        {"APCA-API-KEY-ID": "nobody", "APCA-API-SECRET-KEY": ann.secret},
        {"APCA-API-KEY-ID": ann.key_id, "APCA-API-SECRET-KEY": "gehe\u00efm"},
        {"Authorization": "Basic YW5uOg=="},
        {"Cookie": "exchange_login=x"},
    ):
        answer = await lab.ask(None, "GET", "/v1/orders", headers=headers)
        assert answer.status == 401, headers
        bodies.add(json.dumps(answer.body))
    assert len(bodies) == 1
    viewer = await lab.ask(site.eve, "POST", "/v1/orders", GOOD)
    assert (viewer.status, viewer.body["code"]) == (403, 40320000)


async def test_slow_clients_are_given_up_and_delay_nobody(site: Site) -> None:
    address = site.lab.exchange.config.addresses.web[0]
    head = "".join(f"{name}: {value}\r\n" for name, value in site.ann.headers.items())
    request = f"POST /v1/orders HTTP/1.1\r\nHost: x\r\n{head}Content-Length: 900\r\n\r\n{{"
    slow = [await asyncio.open_connection(*address) for _ in range(50)]
    for number, (_, writer) in enumerate(slow):
        path = ("/v1/orders", "/v2/orders", "/v1/login", "/oauth2/token")[number % 4]
        writer.write(request.replace("/v1/orders", path).encode())
    begun_s = system.monotonic()
    answer = await site.lab.ask(site.ann, "POST", "/v1/orders", GOOD)
    assert (answer.status, system.monotonic() - begun_s < QUICK_S) == (201, True)
    for reader, writer in slow:
        text = await asyncio.wait_for(reader.read(), strict(15))
        assert text.startswith(b"HTTP/1.1 408"), text[:80]
        writer.close()
    await site.lab.ask(site.ann, "DELETE", "/v1/orders")


async def test_the_rate_limit_says_when_to_come_back(site: Site) -> None:
    """The first gateway allows 10,000 requests at once, 1,000 a second."""

    lab = site.lab
    made = await lab.verb("users", "key", "eve")
    key = site.eve._replace(key_id=made["key_id"], secret=made["secret"])
    first = await lab.ask(key, "GET", "/v1/me")
    assert int(first.headers["X-RateLimit-Remaining"]) == 9_999
    assert int(first.headers["X-RateLimit-Limit"]) == 10_000
    assert abs(int(first.headers["X-RateLimit-Reset"]) - system.time()) < 10
    assert "X-RateLimit-Remaining" in (await lab.ask(key, "GET", "/v1/quotes/AAPL")).headers


async def test_too_many_streams_are_refused_and_end_none(site: Site) -> None:
    lab = site.lab
    url, headers = lab.url("/v1/stream", 2), site.bob.headers
    open_ones = [await lab.http.ws_connect(url, headers=headers) for _ in range(10)]
    with pytest.raises(aiohttp.WSServerHandshakeError) as refusal:
        await lab.http.ws_connect(url, headers=headers)
    assert refusal.value.status == 429
    for_operators = lab.exchange.config.addresses.web_http[1]
    async with lab.http.get(f"http://{for_operators}/sessions") as answer:
        peers = {row["account"]: row["peer"] for row in await answer.json()}
    assert peers == {"ACC1": None, "ACC2": "10 streams"}
    async with lab.http.ws_connect(lab.url("/stream", 2)) as socket:
        key = {"key": site.bob.key_id, "secret": site.bob.secret}
        await socket.send_json({"action": "auth"} | key)
        assert "10 streams are open" in (await socket.receive_json())["data"]["message"]
    for socket in open_ones:
        await socket.send_json({"action": "subscribe"})
        assert (await next_answer(socket)).json()["type"] == "SUBSCRIBED"
        await socket.close()


async def test_after_all_that_the_gateways_have_met_no_bug(site: Site) -> None:
    folder = site.lab.exchange.config.data_dir / "log"
    for path in folder.glob("gateway-web-*.log"):
        assert "Traceback" not in path.read_text(), path
    answer = await send(site, json.dumps(GOOD).encode())
    assert answer.status == 201
