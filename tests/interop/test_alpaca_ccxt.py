"""Unmodified ccxt trades here through its class for Alpaca: only the address is ours."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
from support.web_lab import Key, WebLab, web_lab

from replicated_exchange.harness.deadlines import scaled

pytestmark = pytest.mark.interop
ccxt = pytest.importorskip("ccxt")
pro = pytest.importorskip("ccxt.pro")


def test_ccxt_trades(tmp_path: Path) -> None:
    async def run() -> None:
        async with web_lab(tmp_path) as lab:
            ann = await lab.add_user("ann")
            client = ccxt.alpaca({"apiKey": ann.key_id, "secret": ann.secret})
            client.urls["api"] = dict.fromkeys(client.urls["api"], lab.url(""))
            await asyncio.to_thread(trade, client)
            await watch_a_fill(lab, ann, await lab.add_user("bob", "ACC2"))

    asyncio.run(run())


def trade(client: ccxt.Exchange) -> None:
    """Enter, list, replace and cancel an order."""
    markets = client.load_markets(params={"asset_class": "us_equity"})
    symbol = next(name for name, market in markets.items() if market["id"] == "AAPL")
    order = client.create_order(symbol, "limit", "buy", 10, 90.05)
    assert client.fetch_order(order["id"])["status"] == "open"
    assert [each["id"] for each in client.fetch_open_orders(symbol)] == [order["id"]]
    order = client.edit_order(order["id"], symbol, "limit", "buy", 20, 90.1)
    assert (order["amount"], order["price"], order["status"]) == (20, 90.1, "open")
    client.cancel_order(order["id"])
    today = client.create_order(symbol, "limit", "buy", 10, 90.05, {"timeInForce": "day"})
    assert today["info"]["time_in_force"] == "day"
    client.cancel_order(client.edit_order(today["id"], symbol, "limit", "buy", 20, 90.1)["id"])
    assert client.fetch_order(order["id"])["status"] == "canceled"
    assert client.fetch_open_orders(symbol) == []
    assert client.fetch_balance()["USD"]["total"] == 1_000_000
    with pytest.raises(ccxt.BaseError, match="above the limit"):
        client.create_order(symbol, "limit", "buy", 5_000_000, 90.05)


async def watch_a_fill(lab: WebLab, ann: Key, bob: Key) -> None:
    """ccxt.pro reads order events from the stream."""
    client = pro.alpaca({"apiKey": ann.key_id, "secret": ann.secret})
    stream = lab.url("/stream").replace("http", "ws")
    sockets = {"ws": dict.fromkeys(client.urls["api"]["ws"], stream)}
    client.urls["api"] = dict.fromkeys(client.urls["api"], lab.url("")) | sockets
    try:
        markets = await client.load_markets(params={"asset_class": "us_equity"})
        symbol = next(name for name, market in markets.items() if market["id"] == "AAPL")
        watching = asyncio.ensure_future(client.watch_my_trades())
        offer = {"symbol": "AAPL", "side": "SELL", "quantity": 10, "price": "100.02"}
        async with asyncio.timeout(scaled(30)):
            while not watching.done():  # ccxt does not report when it has subscribed
                await lab.ask(bob, "POST", "/v1/orders", offer)
                await client.create_order(symbol, "limit", "buy", 10, 100.02)
                await asyncio.wait({watching}, timeout=0.5)
        fill = watching.result()[-1]
        assert (fill["symbol"], fill["side"]) == (symbol, "buy")
        assert (fill["amount"], fill["price"]) == (10, 100.02)
    finally:
        await client.close()
