"""Every kind of call to either web process is on record, without secrets."""

from __future__ import annotations

import asyncio
import json

import pytest
from support.embedded import entered
from support.operations_lab import operations_lab
from support.web_lab import close_code, log_in, page

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.http_server import HttpServer
from replicated_exchange.exchange.data_files import unknown_files
from replicated_exchange.gateway.http.access_files import moment, read
from replicated_exchange.gateway.web.v1.orders import OrderHandlers
from replicated_exchange.gateway.web.v1.orders import request_of as real_request_of

pytestmark = pytest.mark.embedded
ORDER = {"symbol": "AAPL", "side": "BUY", "type": "LIMIT", "quantity": 1, "price": "99"}
SETTINGS = {
    "access_log.enabled": "true",
    "web.trusted_proxies": '["127.0.0.1"]',
    "web.burst": "20",
    "web.requests_per_minute": "1",
}


@pytest.fixture(scope="module")
def lab(tmp_path_factory, embedded_loop):
    context = operations_lab(tmp_path_factory.mktemp("access"), SETTINGS)
    with entered(embedded_loop, context) as found:
        yield found


class Since:
    """The lines from now on."""

    def __init__(self, lab):
        self._data, self._start = lab.web.exchange.config.data_dir, moment(system.time_ns())

    async def lines(self, *fields):
        await asyncio.sleep(0.5)
        found = read(self._data, self._start, "9999", pytest.fail)
        return [tuple(map(line.get, fields)) if fields else line for line in found]


async def user_and_log(lab, name):
    user = await lab.web.add_user(name)
    await asyncio.sleep(0.01)
    return user, Since(lab)


def order_bytes(key):
    body = json.dumps(ORDER)
    headers = "".join(f"{name}: {value}\r\n" for name, value in key.headers.items())
    headers += f"X-Forwarded-For: 192.0.2.1, 198.51.100.7\r\nContent-Length: {len(body)}\r\n"
    return f"POST /v1/orders HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n{body}".encode()


async def send(lab, *requests, last=b""):
    """Send each request after the answer before it, then `last`, and leave."""
    reader, writer = await asyncio.open_connection(*lab.web.exchange.config.addresses.web[0])
    for each in requests:
        writer.write(each)
        await reader.read(65_536)
        await asyncio.sleep(0.01)
    writer.write(last)
    writer.close()


async def test_orders_are_on_record_also_when_repeated_failed_or_limited(lab, monkeypatch, bug):
    bug.expect(AssertionError)
    ann, log = await user_and_log(lab, "ann")
    calls = []

    def failing(asked):
        calls.append(asked)
        assert len(calls) != 3, "a bug"
        return real_request_of(asked)

    monkeypatch.setattr(f"{OrderHandlers.__module__}.request_of", failing)
    await send(lab, *[order_bytes(ann)] * 21)
    lines = await log.lines()
    assert [each["status"] for each in lines] == [201, 201, 503, *[201] * 16, 429, 429]
    assert [each.get("code") for each in lines[1:4]] == [None, 50310009, None]
    assert len({each["order"] for each in lines if each["status"] == 201}) == 18
    fields = "user", "role", "account", "key", "address", "method", "route", "aborted"
    assert {*await log.lines(*fields)} == {
        ("ann", "trader", "ACC1", ann.key_id, "198.51.100.7", "POST", "/v1/orders", None)
    }


async def test_an_order_of_alpacas_interface_has_its_name(lab):
    eve, log = await user_and_log(lab, "eve")
    order = {"symbol": "AAPL", "qty": 1, "side": "buy", "type": "limit", "limit_price": 99}
    order |= {"time_in_force": "day", "client_order_id": "mine"}
    path = f"/v2/orders/{(await lab.web.ask(eve, 'POST', '/v2/orders', order)).body['id']}"
    await lab.web.ask(eve, "DELETE", path)
    assert await log.lines("path", "order") == [("/v2/orders", "mine"), (path, None)]


async def test_orders_changes_and_cancels_bypass_the_router_and_keep_their_routes(lab, monkeypatch):
    gus, log = await user_and_log(lab, "gus")
    routed, handle = [], HttpServer._handle

    def noting(server, handler, request):
        routed.extend([request.method] if "/orders" in request.path else [])
        return handle(server, handler, request)

    monkeypatch.setattr(HttpServer, "_handle", noting)
    ask = lab.web.ask
    path = f"/v1/orders/{(await ask(gus, 'POST', '/v1/orders', ORDER)).body['orderId']}"
    await ask(gus, "PATCH", path, {"price": "98"})
    await ask(gus, "DELETE", path, {"quantity": 1})
    await ask(gus, "DELETE", path)
    await ask(gus, "GET", path)
    assert routed == ["GET"]
    assert await log.lines("method", "route", "path", "status") == [
        ("POST", "/v1/orders", "/v1/orders", 201),
        ("PATCH", "/v1/orders/{orderId}", path, 200),
        ("DELETE", "/v1/orders/{orderId}", path, 422),
        ("DELETE", "/v1/orders/{orderId}", path, 200),
        ("GET", "/v1/orders/{orderId}", path, 200),
    ]


async def test_calls_that_are_malformed_or_aborted_are_on_record(lab):
    bob, log = await user_and_log(lab, "bob")
    order = order_bytes(bob)
    await send(lab, b"\x16\x03 no HTTP\r\n\r\n")
    await send(lab, b"GET /v1/\xff%ff%0a?symbol=%ff HTTP/1.1\r\nHost: localhost\r\n\r\n")
    await send(lab, b"GET /v1/me HTTP/1.1\r\nHost: other.example\r\n\r\n")
    await send(lab, b"GET /v1/%ff%0a?symbol=%ff HTTP/1.1\r\nHost: localhost\r\n\r\n")
    assert await log.lines("status") == [(400,), (400,), (421,), (404,)]
    assert all(each.startswith("127.0.0.1:") for (each,) in await log.lines("address"))
    for before, last in (((), order[:-5]), ((order,), order[:-5]), ((order,), order)):
        log = Since(lab)
        await send(lab, *before, last=last)
        lines = await log.lines("address", "aborted", "order")
        assert len(lines) == len(before) + 1
        assert (*lines[-1][:2], bool(lines[-1][2])) == ("198.51.100.7", True, last == order)


async def test_logins_are_on_record_and_no_secret_is(lab):
    web, (cyd, log) = lab.web, await user_and_log(lab, "cyd")
    cookie = await log_in(web, cyd)
    token = cookie.partition("=")[2]
    form = {"grant_type": "client_credentials", "client_id": cyd[1], "client_secret": cyd.secret}
    for key, method, path, more in (
        (None, "POST", "/v1/login", {"json": {"user": "cyd", "password": "mistyped"}}),
        (None, "POST", "/v1/login", {"json": {"user": cyd.password, "password": "cyd"}}),
        (None, "POST", "/oauth2/token", {"data": form}),
        (cyd._replace(secret="mistyped"), "GET", "/v1/orders?symbol=AAPL&code=mistyped", {}),
        (cyd._replace(key_id=cyd.secret), "GET", f"/v1/orders/{token}?symbol={cyd.secret}", {}),
        (None, "POST", "/v1/logout", {"headers": page(web, cookie)}),
    ):
        await asyncio.sleep(0.01)
        web.http.cookie_jar.clear()
        await web.ask(key, method, path, **more)
    assert await log.lines("user", "claimed", "path", "status") == [
        ("cyd", None, "/v1/login", 200),
        (None, "cyd", "/v1/login", 401),
        (None, None, "/v1/login", 401),
        ("cyd", None, "/oauth2/token", 200),
        (None, "cyd", "/v1/orders?symbol=AAPL", 401),
        (None, None, "/v1/orders/*?symbol=*", 401),
        ("cyd", None, "/v1/logout", 204),
    ]
    text = str(await log.lines())
    assert not any(each in text for each in (cyd.secret, cyd.password, token[-20:], "mistyped"))


async def test_websockets_and_their_messages_are_on_record(lab):
    web, (dan, _) = lab.web, await user_and_log(lab, "dan")
    login = {"action": "auth", "key": dan.key_id, "secret": dan.secret}
    subscribe, order = {"action": "subscribe"}, {"action": "order", **ORDER}
    listen = {"action": "listen", "data": {"streams": []}}
    for path, headers, messages in (
        ("/v1/stream", dan.headers, [subscribe, order]),
        ("/stream", {}, [login, listen, order]),
        ("/v2/iex", {}, [login, subscribe, order]),
    ):
        log = Since(lab)
        async with web.http.ws_connect(web.url(path), headers=headers) as socket:
            for message in messages:
                await socket.send_json(message)
                await asyncio.sleep(0.01)
        assert {*await log.lines("user", "event", "action", "code")} == {
            ("dan", "open", None, None),
            ("dan", "message", messages[-2]["action"], None),
            ("dan", "message", None, 40010001),
            ("dan", "close", None, None),
        }
    log = Since(lab)
    async with web.http.ws_connect(web.url("/stream")) as socket:
        await socket.send_json(login | {"secret": "wrong"})
        await socket.receive()
    assert await log.lines("user", "event", "code") == [(None, "close", 40110000)]


async def test_a_revoked_key_and_the_close_code_of_its_stream_are_on_record(lab):
    web, (fay, log) = lab.web, await user_and_log(lab, "fay")
    async with web.http.ws_connect(web.url("/v1/stream"), headers=fay.headers) as socket:
        await web.verb("users", "revoke", "--key", fay.key_id)
        assert await close_code(socket) == 4401
    assert (await log.lines("event", "close_code"))[-1] == ("close", 4401)
    log = Since(lab)
    form = {"grant_type": "client_credentials", "client_id": fay[1], "client_secret": fay.secret}
    await web.ask(fay, "GET", "/v1/orders")
    await web.ask(None, "POST", "/oauth2/token", data=form)
    for path in ("/stream", "/v2/iex"):
        async with web.http.ws_connect(web.url(path)) as socket:
            await socket.send_json({"action": "auth", "key": fay.key_id, "secret": fay.secret})
            async for _ in socket:
                pass
    assert await log.lines("user", "key") == [(None, fay.key_id)] * 4


async def test_an_officer_sees_who_did_what_on_the_operations_page(lab):
    await asyncio.sleep(2)
    await lab.ask("", "GET", "/healthz")
    await lab.overview("vera")
    await lab.ask("vera", "POST", "/v1/logout", {}, Origin="http://other.example")
    await asyncio.sleep(0.01)
    await lab.ask("vera", "POST", "/v1/logout", {})
    await asyncio.sleep(0.5)

    async def calls(*options):
        rows = await lab.web.verb("audit", "calls", "--from=2s", *options)
        return [(row["process"], row["user"], row["route"] or row["code"]) for row in rows]

    read_it, left = ("operations", "vera", "/v1/overview"), ("operations", "vera", "/v1/logout")
    assert await calls() == [read_it, ("operations", None, 40320001), left]
    assert await calls("--user=vera", "--changes", "--address=127.0.0.1") == [left]
    assert await calls("--address=127.0.0.2") == []
    for options in ((), ("--csv",)):
        code, text, _ = await lab.web.exchange.command("audit", "calls", *options)
        assert (code, "/v1/logout" in text) == (0, True)
    assert [*unknown_files(lab.web.exchange.config.data_dir)] == []
