"""The HTTP ports of all processes: no request makes a handler fail, and headers follow RFC 9110."""

from __future__ import annotations

import asyncio
import gzip
import json
import random
import re
from collections import Counter
from urllib.parse import quote

import pytest
from support.operations_lab import OperationsLab
from support.web_lab import Site

from replicated_exchange.cluster.settings import Address
from replicated_exchange.gateway.http.errors import Code
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import wait_for

ORDER = {"symbol": "AAPL", "side": "BUY", "quantity": 1, "price": 90}
TEXTS = (
    *(
        "",
        " ",
        "0",
        "-1",
        "null",
        "AAPL",
        "ACC1",
        "*",
        "..",
        "a,b",
        ",",
        "\x00",
        "\u00e9",
        "\u0661",
    ),
    *("9" * 19, "9" * 5_000, "1e999", "NaN", "0001-01-01", "9999-12-31T23:59:59-23:59", "%", "{0}"),
    *("0001-01-01T00:00:00+23:59", "1969-12-31", "2026-02-30", "9223372036854775807", "1Day"),
)
VALUES = (*TEXTS, None, True, 0, -1, 1.5, 2**63, 2**64, [], {}, [[]], {"a": 1})
HEADERS = {
    "Origin": (b"http://[", b"http://]:x", b"null", b"://", b"http://\xff"),
    "Content-Encoding": (b"gzip", b"deflate", b"br", b"zstd", b"\xff"),
    "Content-Type": (b"", b";", b"a/b; charset=\xff", b'application/json; x="', b"multipart/x"),
    "Authorization": (b"Bearer", b"Bearer \xff", b"Bearer ..", b"Basic \xff", b"Basic /w=="),
    "Cookie": (b"=", b'a="', b"exchange_login=\xff", b"exchange_operations=\xff;$x", b"a b=c"),
    "Expect": (b"\xff", b"200-ok"),
    "Exchange-Sequence": (b"-1", b"\xff", b"9" * 5_000),
    "If-None-Match": (b'"', b"W/", b'"\xff"'),
    "Accept-Encoding": (b";", b"gzip;q=", b"\xff"),
    "Range": (b"bytes=x",),
    "Upgrade": (b"websocket", b"\xff"),
    "Upgrade: websocket\r\nConnection: upgrade\r\nSec-WebSocket-Version": (b"13", b"\xff"),
    "Upgrade: websocket\r\nConnection: upgrade\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key": (
        *(b"\xff", b"=", b"AAAA"),
    ),
    "Upgrade: websocket\r\nConnection": (b"\xff",),
    "Host": (b"[", b"\xff", b":", b"a:b:c", b"x:99999999"),
    "APCA-API-SECRET-KEY": (b"\xff",),
}


async def raw(address: Address, request: bytes) -> tuple[int, bytes]:
    """Status and body of the answer to any bytes."""
    reader, writer = await asyncio.open_connection(*address)
    try:
        async with asyncio.timeout(scaled(20)):
            writer.write(request)
            head = await reader.readuntil(b"\r\n\r\n")
            length = re.search(rb"Content-Length: (\d+)", head)
            has_body = length and not request.startswith(b"HEAD")
            return int(head[9:12]), await reader.readexactly(int(length[1])) if has_body else b""
    finally:
        writer.close()


def request_of(method: str, target: str, headers: dict[str, bytes], body: bytes = b"") -> bytes:
    lines = [f"{method} {target} HTTP/1.1".encode("latin-1")]
    lines += [name.encode() + b": " + value for name, value in headers.items()]
    return b"\r\n".join([*lines, b"Content-Length: %d" % len(body), b"", body])


async def routes_of_ports(lab: OperationsLab) -> list[tuple[Address, dict, list[tuple]]]:
    """(address, valid credentials, routes) of every HTTP port. A route is (method, path, names of
    parameters, a body)."""
    web, addresses = lab.web, lab.web.exchange.config.addresses
    of_gateway = [("GET", path, [], {}) for path in ("/", "/main.js", "/errors", "/reference")]
    for version in ("v1", "v2"):
        document = (await web.ask(None, "GET", f"/{version}/openapi.json")).body
        for path, methods in document["paths"].items():
            for method, operation in methods.items():
                names = [
                    one["name"] for one in operation.get("parameters", ()) if one["in"] == "query"
                ]
                found = re.search(r"schemas/(\w+)", json.dumps(operation.get("requestBody")))
                schema = document["components"]["schemas"][found[1]] if found else {}
                body = dict.fromkeys(schema.get("required", ()), "1")
                body |= {name: ORDER[name] for name in body if name in ORDER}
                of_gateway.append(
                    (method.upper(), path, names or [*schema.get("properties", ())], body)
                )
    reason = {"reason": "test"}
    of_page = [
        *(("GET", path, ["find", "first"], {}) for path in ("/v1/overview", "/v1/accounts")),
        *(
            ("GET", f"/v1/accounts/{{name}}{more}", ["first"], {})
            for more in ("", "/positions", "/limits")
        ),
        *(("GET", path, [], {}) for path in ("/", "/readyz", "/v1/firms/{name}/limits")),
        ("POST", "/v1/login", ["user"], {}),
        ("POST", "/v1/market", ["action", "symbol", "reason"], reason | {"action": "open"}),
        ("POST", "/v1/status", ["name", "symbol"], reason | {"scope": "firm", "status": "active"}),
        ("POST", "/v1/changes/{number}", ["isApproved"], reason | {"isApproved": True}),
        (
            "POST",
            "/v1/deposits",
            ["account", "amount"],
            reason | {"account": "ACC9", "amount": "1"},
        ),
        (
            "POST",
            "/v1/limits",
            ["maxOrders", "maxNetValue"],
            reason | {"scope": "account", "name": "ACC9"},
        ),
    ]
    async with web.http.get(f"http://{addresses.marketdata_http[0]}/") as answer:
        names = ["symbols", "depth", "limit", "interval", "from", "to"]
        of_market = [("GET", path, names, {}) for path in (await answer.json())["paths"]]
    paths = ("/", "/healthz", "/readyz", "/metrics", "/status", "/sessions", "/{any}")
    monitoring = [("GET", path, ["x"], {}) for path in paths]
    cookie = (await lab.log_in("olga")).headers["Set-Cookie"].partition(";")[0]
    page = {"Cookie": cookie, "Origin": "http://x", "Content-Type": "application/json"}
    others = (addresses.node_http, addresses.fix_http, addresses.ouch_http, addresses.web_http)
    return [
        (addresses.web[0], (await web.add_user("fay")).headers, of_gateway),
        (addresses.operations[0], page, of_page),
        (addresses.marketdata_http[0], {}, of_market),
        *((each[0], {}, monitoring) for each in others),
    ]


@pytest.mark.slow
async def test_no_request_to_any_port_makes_a_handler_fail(lab: OperationsLab) -> None:
    rng = random.Random(1)

    def requests(valid: dict[str, str], method: str, path: str, names: list[str], body: dict):
        headers = {"Host": b"x"} | {name: value.encode() for name, value in valid.items()}
        usual, data = re.sub(r"{\w+}", "AAPL", path), json.dumps(body).encode() if body else b""
        for name, values in HEADERS.items():
            yield request_of(method, usual, headers | {name: rng.choice(values)}, data)
        yield request_of(rng.choice(["HEAD", "PUT", "OPTIONS", "TRACE"]), usual, headers)
        for text in (*map(quote, rng.sample(TEXTS, 8)), "%ff", "%ed%a0%80") if "{" in path else ():
            yield request_of(method, re.sub(r"{\w+}", text, path), headers, data)
        symbols = "symbols=AAPL&" * ("symbols" in names)
        for name in names:
            for value in rng.sample(VALUES, 5):
                if method in ("GET", "DELETE"):
                    query = f"{symbols * (name != 'symbols')}{name}={quote(str(value))}"
                    yield request_of(method, f"{usual}?{query}", headers)
                else:
                    changed = json.dumps(body | {name: value}).encode()
                    yield request_of(method, usual, headers, changed)

    for address, valid, routes in await routes_of_ports(lab):
        seen = Counter()
        for route in routes:
            # Wrong passwords are answered late, on purpose.
            for request in requests(valid, *route[:3], {} if "password" in route[3] else route[3]):
                status, body = await raw(address, request)
                assert status < 500, (address, request[:400], body)
                seen[status] += 1
        assert (seen[200] > 10, seen[429]) == (True, 0), (address, seen)
    for path in (lab.web.exchange.config.data_dir / "log").glob("*.log"):
        assert not re.search(r"[A-Z]+ '/.* failed", path.read_text()), path


@pytest.mark.parametrize(
    ("path", "encoding", "body"),
    [
        ("/v1/orders", "gzip", json.dumps(ORDER).encode()),
        ("/v1/orders", "gzip", gzip.compress(json.dumps(ORDER).encode(), mtime=0)[:-8]),
        ("/v1/login", "deflate", b"{}"),
    ],
    ids=["plain", "without its checksum", "login"],
)
async def test_a_compressed_body_is_refused(
    site: Site, path: str, encoding: str, body: bytes
) -> None:
    headers = {"Content-Encoding": encoding}
    answer = await site.lab.ask(site.ann, "POST", path, data=body, headers=headers)
    assert (answer.status, answer.body["code"]) == (415, Code.COMPRESSED)
    assert (await site.lab.ask(site.ann, "GET", "/v1/orders")).body["orders"] == []


@pytest.mark.parametrize("origin", ["http://[", "http://]", "", "http://"])
async def test_an_invalid_origin_is_a_foreign_one(lab: OperationsLab, origin: str) -> None:
    login, headers = {"user": "olga", "password": lab.passwords["olga"]}, {"Origin": origin}
    at_gateway = await lab.web.ask(None, "POST", "/v1/login", login, headers=headers)
    at_page = await lab.ask("", "POST", "/v1/login", login, **headers)
    assert [at_gateway.body["code"], at_page.body["code"]] == [Code.FOREIGN_PAGE] * 2
    url = f"http://{lab.web.exchange.config.addresses.marketdata_http[0]}/v1/ticks"
    async with lab.web.http.get(url, headers=headers) as answer:
        assert (answer.status, "Origin" in (await answer.json())["error"]) == (403, True)


@pytest.mark.parametrize("path", ["/v1/portfolio", "/v2/account", "/v1/time", "/v1/orders/7"])
async def test_no_cache_keeps_an_answer_and_head_is_like_get(site: Site, path: str) -> None:
    get, head = [await site.lab.ask(site.ann, method, path) for method in ("GET", "HEAD")]
    assert (head.status, head.body) == (get.status, None)
    assert get.headers["Cache-Control"] == head.headers["Cache-Control"] == "no-store"


async def test_each_body_of_a_file_has_its_own_tag(site: Site) -> None:
    async def ask(accepted: str, **more: str) -> tuple[int, str | None, str]:
        headers = {"Accept-Encoding": accepted, **more}
        async with site.lab.http.get(site.lab.url("/main.js"), headers=headers) as answer:
            assert answer.headers["Vary"] == "Accept-Encoding"
            return answer.status, answer.headers.get("Content-Encoding"), answer.headers["ETag"]

    (_, _, of_gzip), (_, _, of_plain) = await ask("gzip"), await ask("identity")
    assert of_gzip != of_plain
    for accepted in ("br, GZIP;q=0.5", "*"):
        assert await ask(accepted) == (200, "gzip", of_gzip)
    for accepted in ("gzip;q=0", "*, gzip; q=0.000", "br", ""):
        assert await ask(accepted) == (200, None, of_plain)
    assert (await ask("gzip", **{"If-None-Match": f'"x", W/{of_gzip}'}))[0] == 304
    assert (await ask("identity", **{"If-None-Match": of_gzip}))[0] == 200


@pytest.mark.parametrize(
    ("method", "path", "body", "allowed"),
    [
        ("POST", "/v1/orders", ORDER | {"side": "buy"}, {"BUY", "SELL", "SELL_SHORT"}),
        ("POST", "/v1/orders", ORDER | {"timeInForce": "x` - at `$.side"}, {"DAY", "GTC"}),
        ("POST", "/v1/orders", ORDER | {"selfTradeAction": "none"}, {"CANCEL_BOTH"}),
        ("GET", "/v1/orders?status=DONE", None, {"OPEN", "CANCELLED"}),
        ("GET", "/v2/orders?direction=up", None, {"asc", "desc"}),
    ],
)
async def test_a_wrong_choice_is_answered_with_the_allowed_values(
    site: Site, method, path, body, allowed
):
    answer = await site.lab.ask(site.ann, method, path, body)
    assert answer.status == 422
    named = answer.body["detail"].partition("; the allowed values are ")[2].split(", ")
    assert allowed <= set(named)
    assert "" not in named


@pytest.mark.parametrize(
    ("path", "order", "status"),
    [
        ("/v1/orders", ORDER, 201),
        (
            "/v2/orders",
            {"symbol": "AAPL", "side": "buy", "qty": 1, "type": "limit", "limit_price": 90}
            | {"time_in_force": "day"},
            200,
        ),
    ],
)
async def test_each_order_of_one_connection_is_checked_like_the_first(
    site: Site, path: str, order: dict, status: int
) -> None:
    lab = site.lab
    key = await lab.add_user(f"repeats{status}")
    headers = {name: value.encode() for name, value in key.headers.items()}
    reader, writer = await asyncio.open_connection(*lab.exchange.config.addresses.web[0])

    async def post(body: dict) -> tuple[int, set[bytes]]:
        padded = json.dumps(body).encode().ljust(200)
        writer.write(request_of("POST", path, headers | {"Host": b"localhost"}, padded))
        head = await asyncio.wait_for(reader.readuntil(b"\r\n\r\n"), scaled(20))
        json.loads(await reader.readexactly(int(re.search(rb"Length: (\d+)", head)[1])))
        return int(head[9:12]), set(re.findall(rb"\r\n([\w-]+):", head))

    async def is_refused() -> bool:
        return (await lab.ask(key, "GET", "/v1/orders")).status == 401

    try:
        first = await post(order)
        assert first[0] == status
        assert await post(order) == first
        assert (await post(order | {"side": "up"}))[0] == 422
        await lab.verb("users", "revoke", key.name)
        await wait_for(is_refused, "the gateway knows of the revocation", 30)
        assert (await post(order))[0] == 401
    finally:
        writer.close()


@pytest.mark.parametrize(
    "name", ["Upgrade", "Connection", "Sec-WebSocket-Version", "Sec-WebSocket-Key"]
)
@pytest.mark.parametrize("value", [b"\xff", b"13\xc3"])
async def test_a_handshake_with_bytes_that_are_no_text_gets_400(
    site: Site, name: str, value: bytes
) -> None:
    headers = {key: text.encode() for key, text in site.ann.headers.items()} | {
        "Host": b"x",
        "Upgrade": b"websocket",
        "Connection": b"upgrade",
        "Sec-WebSocket-Version": b"13",
        "Sec-WebSocket-Key": b"A" * 22 + b"==",
    }
    request = request_of("GET", "/v1/stream", headers | {name: value})
    assert (await raw(site.lab.exchange.config.addresses.web[0], request))[0] == 400
