"""Files, definitions, and what a browser must and must not be able to do."""

from __future__ import annotations

import re
from base64 import b64encode
from pathlib import Path
from typing import Any

from support.web_lab import Site

from replicated_exchange.gateway.http.api_keys import digest_of
from replicated_exchange.gateway.http.errors import TITLES, Code, status_of

ROOT = Path(__file__).resolve().parents[3]


async def test_the_reference_and_its_files_come_from_here(site: Site) -> None:
    http, lab = site.lab.http, site.lab
    async with http.get(lab.url("/reference/")) as answer:
        assert answer.status == 200
        assert "default-src 'self'" in answer.headers["Content-Security-Policy"]
        names = re.findall(r'(?:src|href)="([^"]+\.(?:js|css))"', await answer.text())
    assert len(names) == 3
    for name in names:
        async with http.get(lab.url(f"/reference/{name}")) as answer:
            assert answer.status == 200, name
            assert len(await answer.read()) > 100
            tag = answer.headers["ETag"]
        async with http.get(
            lab.url(f"/reference/{name}"), headers={"If-None-Match": tag}
        ) as answer:
            assert answer.status == 304
    for path in ("/reference/../server.py", "/reference/%2e%2e/server.py", "/server.py"):
        assert (await lab.ask(None, "GET", path)).status == 404


async def test_the_definitions_say_that_a_cursor_may_be_gone(site: Site) -> None:
    orders = (await site.lab.ask(None, "GET", "/v1/openapi.json")).body["paths"]["/v1/orders"]
    assert "410" in orders["get"]["responses"]
    assert "410" not in orders["post"]["responses"]


async def test_the_definitions_name_each_route_once(site: Site) -> None:
    for version in ("v1", "v2"):
        document = (await site.lab.ask(None, "GET", f"/{version}/openapi.json")).body
        assert document["openapi"] == "3.1.0"
        operations = [each for path in document["paths"].values() for each in path.values()]
        ids = [each["operationId"] for each in operations]
        assert len(ids) == len(set(ids)) > 10
        for each in operations:
            status, answer = next(iter(each["responses"].items()))
            assert "content" in answer or status in ("101", "204"), each["operationId"]
        assert all("/" + version in path or path[1] in "os" for path in document["paths"])


async def test_a_page_logs_in_and_only_pages_from_here_can_use_that(site: Site) -> None:
    lab, ann = site.lab, site.ann
    origin = {"Origin": lab.url("")}
    login = {"user": "ann", "password": ann.password}
    wrong = await lab.ask(None, "POST", "/v1/login", login | {"password": "x"}, headers=origin)
    assert (wrong.status, wrong.body["code"]) == (401, Code.WRONG_PASSWORD)
    done = await lab.ask(None, "POST", "/v1/login", login, headers=origin)
    assert (done.status, done.body["account"], done.body["role"]) == (200, "ACC1", "trader")
    cookie = done.headers["Set-Cookie"]
    assert "HttpOnly" in cookie
    assert "SameSite=Strict" in cookie
    page = {"Cookie": cookie.partition(";")[0]}
    assert (await lab.ask(None, "GET", "/v1/me", headers=page, gateway=2)).status == 200
    order = {"symbol": "AAPL", "side": "BUY", "quantity": 1, "price": 90}
    for headers, status in (
        (page, 403),
        (page | {"Origin": "https://elsewhere.example"}, 403),
        (page | {"Origin": "null"}, 403),
        (page | origin, 201),
    ):
        answer = await lab.ask(None, "POST", "/v1/orders", order, headers=headers)
        assert answer.status == status, headers
    upgrade = page | {"Upgrade": "websocket", "Origin": "https://elsewhere.example"}
    assert (await lab.ask(None, "GET", "/v1/stream", headers=upgrade)).status == 403
    out = await lab.ask(None, "POST", "/v1/logout", headers=page | origin)
    assert (out.status, "Max-Age=0" in out.headers["Set-Cookie"]) == (204, True)
    await lab.ask(ann, "DELETE", "/v1/orders")


async def test_a_token_stands_for_a_key_until_that_is_revoked(site: Site) -> None:
    lab = site.lab
    made = await lab.verb("users", "key", "bob")
    form: dict[str, Any] = {
        "grant_type": "client_credentials",
        "client_id": made["key_id"],
        "client_secret": made["secret"],
    }
    token = (await lab.ask(None, "POST", "/oauth2/token", data=form)).body
    assert (token["token_type"], token["expires_in"]) == ("Bearer", 900)
    bearer = {"Authorization": f"Bearer {token['access_token']}"}
    basic = b64encode(f"{made['key_id']}:{made['secret']}".encode()).decode()
    grant, headers = {"grant_type": "client_credentials"}, {"Authorization": f"Basic {basic}"}
    other = await lab.ask(None, "POST", "/oauth2/token", data=grant, headers=headers)
    assert (other.status, other.headers["Cache-Control"]) == (200, "no-store")
    large = await lab.ask(None, "POST", "/oauth2/token", data=form | {"x": "x" * 70_000})
    assert (large.status, large.body["code"]) == (413, Code.TOO_LARGE)
    me = await lab.ask(None, "GET", "/v1/me", headers=bearer, gateway=2)
    assert (me.body["user"], me.status) == ("bob", 200)
    for changed in (bearer["Authorization"][:-2] + "xx", "Bearer ", "Bearer a.b.c"):
        answer = await lab.ask(None, "GET", "/v1/me", headers={"Authorization": changed})
        assert answer.status == 401
    await lab.verb("users", "revoke", "--key", made["key_id"])
    for gateway in (1, 2):
        answer = await lab.ask(None, "GET", "/v1/me", headers=bearer, gateway=gateway)
        assert answer.status == 401
    form["client_secret"] = "wrong"
    assert (await lab.ask(None, "POST", "/oauth2/token", data=form)).status == 401


def test_the_page_of_errors_and_the_docs_have_each_code() -> None:
    text = (ROOT / "docs/reference/reject-reasons.md").read_text()
    for code, (title, advice) in TITLES.items():
        assert f"| {int(code)} | {status_of(code)} | {title} | {advice} |" in text
    assert set(TITLES) == set(Code)
    assert len(digest_of("\ud800")) == 32


async def test_the_state_of_the_exchange_is_shown(site: Site) -> None:
    found = (await site.lab.ask(site.eve, "GET", "/v1/status")).body
    assert sorted(node["role"] for node in found["nodes"]) == ["follower", "leader", "standby"]
    assert {each["tradingState"] for each in found["instruments"]} == {"TRADING"}
    assert found["feed"]["missing"] == 0
    assert (await site.lab.ask(None, "GET", "/v1/status")).status == 401
