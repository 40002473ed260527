"""`/v2` without Alpaca's clients, which judge it in tests/interop."""

from __future__ import annotations

import asyncio
from functools import partial
from pathlib import Path

import pytest
from support.web_lab import Site, web_lab

from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import wait_for


@pytest.mark.quick
async def test_a_margin_account_sells_short_with_side_sell(site: Site) -> None:
    lab, ann, bob = site.lab, site.ann, site.bob
    await lab.verb("accounts", "type", "ACC1", "margin")
    order = {"symbol": "MSFT", "qty": 10, "type": "limit", "limit_price": 100}
    short = order | {"side": "sell", "client_order_id": "short"}
    sold = await lab.ask(ann, "POST", "/v2/orders", short)
    assert (sold.status, sold.body["side"]) == (200, "sell"), sold.body
    bought = (await lab.ask(bob, "POST", "/v2/orders", order | {"side": "buy"})).body
    later = (await lab.ask(bob, "GET", f"/v2/orders/{bought['id']}")).body
    assert (bought["status"], bought["filled_qty"]) == ("new", "0"), "as Alpaca answers"
    assert (later["status"], later["filled_qty"]) == ("filled", "10")
    position = (await lab.ask(ann, "GET", "/v2/positions/MSFT")).body
    assert (position["side"], position["qty"]) == ("short", "-10")

    await lab.ask(bob, "POST", "/v2/orders", order | {"side": "sell", "qty": 30})
    await lab.ask(ann, "POST", "/v2/orders", order | {"side": "buy", "qty": 30})
    assert (await lab.ask(ann, "POST", "/v2/orders", short)).body["id"] == sold.body["id"]
    await lab.ask(ann, "POST", "/v2/orders", order | {"side": "sell"})
    orders = (await lab.ask(ann, "GET", "/v1/orders")).body["orders"]
    assert [each["side"] for each in orders] == ["SELL", "BUY", "SELL_SHORT"]
    newest = (await lab.ask(ann, "GET", "/v2/orders?status=all&limit=2")).body
    assert [(each["side"], each["qty"]) for each in newest] == [("sell", "10"), ("buy", "30")]


async def test_a_revoked_key_loses_a_stream_that_does_not_listen_yet(site: Site) -> None:
    lab = site.lab
    made = await lab.verb("users", "key", "bob")
    async with lab.http.ws_connect(lab.url("/stream")) as socket:
        key = {"key_id": made["key_id"], "secret_key": made["secret"]}
        await socket.send_json({"action": "authenticate", "data": key})
        assert (await socket.receive_json())["data"]["status"] == "authorized"
        await lab.verb("users", "revoke", "--key", made["key_id"])
        assert (await socket.receive(timeout=scaled(10))).data == 4401


async def test_the_data_stream_reports_no_trade_from_before_the_subscription(site: Site) -> None:
    lab, ann, bob = site.lab, site.ann, site.bob

    async def trade(quantity: int) -> None:
        order = {"symbol": "NVDA", "quantity": quantity, "price": 100}
        await lab.ask(bob, "POST", "/v1/orders", order | {"side": "SELL"})
        await lab.ask(ann, "POST", "/v1/orders", order | {"side": "BUY"})

    async def has_traded(volume: int) -> bool:
        return bool((await lab.ask(ann, "GET", "/v1/quotes/NVDA")).body["volume"] == volume)

    for volume in (0, 57):
        async with (
            asyncio.timeout(scaled(20)),
            lab.http.ws_connect(lab.url("/v2/iex")) as socket,
        ):
            await wait_for(partial(has_traded, volume), "the feed has the trades", 20)
            await socket.send_json({"action": "auth", "key": ann.key_id, "secret": ann.secret})
            symbols = ["NVDA", "NOPE"]
            await socket.send_json({"action": "subscribe", "trades": symbols, "quotes": symbols})
            while (await socket.receive_json())[0]["T"] != "q":
                pass
            await trade(7)
            while (message := (await socket.receive_json())[0])["T"] != "t":
                pass
            assert (message["S"], message["s"], message["p"]) == ("NVDA", 7, 100)
        await trade(50)


@pytest.mark.embedded
async def test_pages_and_programs_are_told_the_date_at_the_exchange(tmp_path: Path) -> None:
    """At 15:00 UTC, this zone has the next date."""
    zone, today = "Etc/GMT-14", "2027-03-02"

    async with web_lab(tmp_path, {"trading_day.time_zone": f'"{zone}"'}) as lab:
        ann = await lab.add_user("ann")
        assert (await lab.ask(ann, "GET", "/v1/history?interval=1d")).body["today"] == today
        assert (await lab.ask(ann, "GET", "/v2/calendar")).body[0]["date"] == today
