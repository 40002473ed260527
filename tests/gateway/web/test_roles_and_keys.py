"""A change of role, and the end of an API key, reach all gateways and their open streams."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest
from support.embedded import entered
from support.web_lab import TWO_GATEWAYS, Key, close_code, log_in, page, web_lab

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.config.warnings import exchange_warnings
from replicated_exchange.exchange.folders.new_folder import new_config
from replicated_exchange.gateway.http.api_keys import new_key
from replicated_exchange.oms.commands import CommandKind

pytestmark = pytest.mark.embedded
ORDER = {"symbol": "AAPL", "side": "BUY", "type": "LIMIT", "quantity": 1, "price": "99"}
POLICY = {
    "login.second_factor_roles": '["viewer"]',
    "login.second_factor_limits_keys": "true",
    "login.roles_without_keys": '["risk"]',
}


@pytest.fixture(scope="module")
def lab(tmp_path_factory, embedded_loop):
    context = web_lab(tmp_path_factory.mktemp("roles"), TWO_GATEWAYS | POLICY)
    with entered(embedded_loop, context) as found:
        yield found


async def add(lab, name, *options):
    added = await lab.verb("users", "add", name, *options)
    await asyncio.sleep(0.1)
    return Key(name, added.get("key_id"), added.get("secret"), added["password"])


async def status(lab, key, **more):
    return (await lab.ask(key, "GET", "/v1/me", gateway=2, **more)).status


async def bearer(lab, key):
    form = {"grant_type": "client_credentials", "client_id": key[1], "client_secret": key.secret}
    token = (await lab.ask(None, "POST", "/oauth2/token", data=form)).body["access_token"]
    return {"Authorization": f"Bearer {token}"}


async def test_sessions_and_streams_lose_the_old_rights_at_once(lab):
    ann = await add(lab, "ann", "--account=ACC1", "--key-days=30")
    cookie, token = page(lab, await log_in(lab, ann), 2), await bearer(lab, ann)
    url = lab.url("/v1/stream", 2)
    streams = [
        await lab.http.ws_connect(url, headers=each) for each in (ann.headers, cookie, token)
    ]
    for _ in range(2):  # the second one repeats a head
        assert (await lab.ask(ann, "POST", "/v1/orders", ORDER)).status == 201

    await lab.verb("users", "role", "ann", "viewer")
    assert [await close_code(each) for each in streams] == [4401] * 3
    assert [await status(lab, None, headers=each) for each in (cookie, token)] == [401, 401]
    assert (await lab.ask(ann, "POST", "/v1/orders", ORDER)).status == 403
    assert len((await lab.ask(ann, "GET", "/v1/orders")).body["orders"]) == 2

    said = await lab.exchange.output("users", "role", "ann", "trader", "--account=ACC2")
    assert f"from account ACC1 to account ACC2\nrevoked API keys: {ann.key_id}" in said
    await asyncio.sleep(0.1)
    assert await status(lab, ann) == 401
    cookie = page(lab, await log_in(lab, ann))
    assert (await lab.ask(None, "POST", "/v1/orders", ORDER, headers=cookie)).status == 201
    assert len((await lab.ask(None, "GET", "/v1/orders", headers=cookie)).body["orders"]) == 1


async def test_a_key_expires_with_its_tokens_and_streams(lab):
    bob, key = await add(lab, "bob", "--account=ACC3", "--no-key"), new_key()
    assert bob.key_id is None
    await lab.act((CommandKind.ADD_USER_KEY, "bob", (key[0], key.digest), int(system.time()) + 3))
    await asyncio.sleep(0.1)
    bob = bob._replace(key_id=key.key_id, secret=key.secret)
    token = await bearer(lab, bob)
    stream = await lab.http.ws_connect(lab.url("/v1/stream"), headers=bob.headers)
    assert (await lab.ask(bob, "GET", "/v1/me")).body["expires"]
    assert await status(lab, None, headers=token) == 200
    assert await close_code(stream) == 4401
    assert [await status(lab, bob), await status(lab, None, headers=token)] == [401, 401]
    another = await lab.verb("users", "key", "bob", "--key-days=2")
    (row,) = (each for each in await lab.verb("users", "list") if each["name"] == "bob")
    assert row["keys_expire"][another["key_id"]] == another["expires"]
    assert another["expires"][:10] in (await lab.exchange.command("users", "list"))[1]


async def test_the_settings_keep_keys_from_bypassing_the_second_factor(lab):
    assert (await add(lab, "vic", "--account=ACC4", "--role=viewer")).key_id is None
    assert (await add(lab, "rita", "--firm=FIRM1", "--role=risk")).key_id is None
    for words in (["vic"], ["rita", "--key-days=1"]):
        code, _, errors = await lab.exchange.command("users", "key", *words)
        assert (code, "would refuse the key" in errors) == (2, True)
    tom = await add(lab, "tom", "--account=ACC4")
    assert await status(lab, tom) == 200
    await lab.verb("users", "role", "tom", "viewer")
    await asyncio.sleep(0.1)
    assert await status(lab, tom) == 401


def test_a_new_exchange_limits_keys_and_an_old_file_is_warned(lab):
    assert new_config(with_pages=True).login.second_factor_limits_keys
    config = lab.exchange.config
    old = replace(config, login=replace(config.login, second_factor_limits_keys=False))
    assert ["bypass" in " ".join(exchange_warnings(each)) for each in (config, old)] == [
        False,
        True,
    ]
