"""Logouts and new passwords hold at every process, also after restarts."""

from __future__ import annotations

import asyncio
from base64 import b64encode

import pytest
from support.operations_lab import OperationsLab
from support.web_lab import Site, WebLab, close_code, log_in, page

from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.gateway.http.errors import Code
from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.state.users import ENDED_LOGINS_MAX

ORDER = {"symbol": "AAPL", "side": "BUY", "quantity": 1, "price": 90}


async def statuses(lab: WebLab, headers: dict[str, str]) -> list[int]:
    """What both gateways answer, once the second has seen as much as the first."""
    first = await lab.ask(None, "GET", "/v1/me", headers=headers)
    seen = (await lab.ask(None, "GET", "/v1/openapi.json")).headers["Exchange-Sequence"]
    await lab.ask(None, "GET", "/v1/openapi.json", headers={"Exchange-Sequence": seen}, gateway=2)
    return [first.status, (await lab.ask(None, "GET", "/v1/me", headers=headers, gateway=2)).status]


async def is_served(socket: aiohttp.ClientWebSocketResponse) -> bool:
    await socket.send_json({"action": "subscribe"})
    async for message in socket:
        if "SUBSCRIBED" in message.data:
            return True
    return False


@pytest.mark.quick
async def test_a_logout_ends_that_login_and_its_streams_everywhere_and_no_other(site: Site) -> None:
    lab = site.lab
    ended, other = await log_in(lab, site.ann), await log_in(lab, site.ann)
    streams = [
        await lab.http.ws_connect(lab.url("/v1/stream", at), headers=page(lab, cookie, at))
        for cookie, at in ((ended, 1), (ended, 2), (other, 2))
    ]
    for _ in range(2):  # the second one changes nothing
        out = await lab.ask(None, "POST", "/v1/logout", headers=page(lab, ended))
        assert (out.status, "Max-Age=0" in out.headers["Set-Cookie"]) == (204, True)
    assert [await close_code(socket) for socket in streams[:2]] == [4401, 4401]
    assert await is_served(streams[2])
    await streams[2].close()
    order = await lab.ask(None, "POST", "/v1/orders", ORDER, headers=page(lab, ended))
    assert order.status == 401
    assert await statuses(lab, {"Cookie": ended}) == [401, 401]

    await lab.exchange.kill("gateway-web-2")
    await lab.exchange.restart("gateway-web-2")
    await wait_for(lambda: lab.listens(2), "the gateway is back", 30)
    assert await statuses(lab, {"Cookie": ended}) == [401, 401]
    assert await statuses(lab, {"Cookie": other}) == [200, 200]


async def test_a_logout_ends_a_token_and_leaves_its_key(site: Site) -> None:
    lab, bob = site.lab, site.bob
    form = {"grant_type": "client_credentials", "client_id": bob.key_id}
    made = await lab.ask(None, "POST", "/oauth2/token", data=form | {"client_secret": bob.secret})
    bearer = {"Authorization": f"Bearer {made.body['access_token']}"}
    assert (await lab.ask(None, "POST", "/v1/logout", headers=bearer)).status == 204
    assert await statuses(lab, bearer) == [401, 401]
    refused = await lab.ask(bob, "POST", "/v1/logout")
    assert (refused.status, "API key" in refused.body["detail"]) == (422, True)
    assert await statuses(lab, bob.headers) == [200, 200]


async def test_no_login_comes_back_after_more_logouts_than_are_remembered(site: Site) -> None:
    lab, cookies = site.lab, []
    for _ in range(ENDED_LOGINS_MAX + 3):
        cookies.append(await log_in(lab, site.eve))
        assert (await lab.ask(None, "GET", "/v1/me", headers=page(lab, cookies[-1]))).status == 200
        await lab.ask(None, "POST", "/v1/logout", headers=page(lab, cookies[-1]))
    for cookie in cookies:
        assert await statuses(lab, {"Cookie": cookie}) == [401, 401]


async def test_a_new_password_ends_all_logins_and_keeps_the_keys(site: Site) -> None:
    lab = site.lab
    kim = await lab.add_user("kim", role="viewer")
    here, elsewhere = await log_in(lab, kim), await log_in(lab, kim)
    url = lab.url("/v1/stream", 2)
    of_login = await lab.http.ws_connect(url, headers=page(lab, elsewhere, 2))
    of_key = await lab.http.ws_connect(url, headers=kim.headers)
    change = {"password": kim.password, "newPassword": "correct horse"}
    for wrong, code in (
        ({"password": "a guess"}, Code.NOT_THE_PASSWORD),
        ({"newPassword": "short"}, Code.INVALID_FIELD),
        ({"newPassword": "x" * 129}, Code.INVALID_FIELD),
        ({"newPassword": "with a\ttab"}, Code.INVALID_FIELD),
        ({"user": "ann"}, Code.INVALID_FIELD),
    ):
        refused = await lab.ask(
            None, "POST", "/v1/password", change | wrong, headers=page(lab, here)
        )
        assert refused.body["code"] == code, wrong
    assert (await lab.ask(None, "POST", "/v1/password", change)).status == 401

    done = await lab.ask(None, "POST", "/v1/password", change, headers=page(lab, here))
    assert (done.status, done.body["user"]) == (200, "kim")
    assert await close_code(of_login) == 4401
    assert await is_served(of_key)
    await of_key.close()
    new = done.headers["Set-Cookie"].partition(";")[0]
    for cookie, status in ((here, 401), (elsewhere, 401), (new, 200)):
        assert await statuses(lab, {"Cookie": cookie}) == [status, status]
    for password, status in ((kim.password, 401), ("correct horse", 200)):
        login = {"user": "kim", "password": password}
        assert (await lab.ask(None, "POST", "/v1/login", login, gateway=2)).status == status


async def test_of_two_changes_at_once_exactly_one_holds(site: Site) -> None:
    lab = site.lab
    lee, passwords = await lab.add_user("lee"), ("first password", "second password")
    changes = ({"password": lee.password, "newPassword": each} for each in passwords)
    answers = await asyncio.gather(
        *(
            lab.ask(lee, "POST", "/v1/password", change, gateway=gateway)
            for gateway, change in enumerate(changes, 1)
        )
    )
    assert sorted(answer.status for answer in answers) == [200, 403]
    await statuses(lab, lee.headers)
    for answer, password in zip(answers, passwords, strict=True):
        login = await lab.ask(None, "POST", "/v1/login", {"user": "lee", "password": password})
        assert (login.status == 200) is (answer.status == 200)


async def test_the_operations_page_ends_logins_and_changes_passwords(lab: OperationsLab) -> None:
    assert (await lab.ask("olga", "POST", "/v1/logout", {})).status == 204
    assert (await lab.ask("olga", "GET", "/v1/me")).status == 401
    change = {"password": lab.passwords["vera"], "newPassword": "correct horse"}
    done = await lab.ask("vera", "POST", "/v1/password", change)
    assert (done.status, done.body) == (200, {"user": "vera", "role": "viewer"})
    assert (await lab.ask("vera", "GET", "/v1/me")).status == 401
    assert (await lab.log_in("vera")).status == 401
    lab.passwords["vera"] = "correct horse"
    assert (await lab.log_in("vera")).status == 200


@pytest.mark.parametrize("spelled", [str.lower, str.upper, "{} ".format])
async def test_the_scheme_of_authorization_may_have_any_case(site: Site, spelled) -> None:
    lab, bob = site.lab, site.bob
    basic = b64encode(f"{bob.key_id}:{bob.secret}".encode()).decode()
    made = await lab.ask(
        *(None, "POST", "/oauth2/token"),
        data={"grant_type": "client_credentials"},
        headers={"Authorization": f"{spelled('Basic')} {basic}"},
    )
    bearer = {"Authorization": f"{spelled('Bearer')} {made.body['access_token']}"}
    me = await lab.ask(None, "GET", "/v1/me", headers=bearer)
    assert (me.status, me.body["expires"] is None) == (200, False)


@pytest.mark.parametrize(
    ("form", "status", "error"),
    [
        ("", 400, "invalid_request"),
        ("grant_type=client_credentials&client_id=a&client_id=b", 400, "invalid_request"),
        ("grant_type=password", 400, "unsupported_grant_type"),
        ("grant_type=%22%5C%C3%A9", 400, "unsupported_grant_type"),
        ("grant_type=client_credentials", 401, "invalid_client"),
        ("grant_type=client_credentials&client_id=a&client_secret=b", 401, "invalid_client"),
    ],
)
async def test_errors_of_the_token_route_are_those_of_oauth(
    site: Site, form, status, error
) -> None:
    answer = await site.lab.ask(None, "POST", "/oauth2/token", data=form)
    assert (answer.status, answer.body["status"], answer.body["error"]) == (status, status, error)
    assert answer.headers["Content-Type"] == "application/json"
    text = answer.body["error_description"]
    assert text.isascii()
    assert not set(text) & set('"\\')
