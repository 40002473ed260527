"""Partitions whose nodes have deleted their first events."""

from __future__ import annotations

import shutil

import pytest
from support.embedded import EmbeddedExchange, embedded_exchange
from support.resetting_client import ResettingClient
from support.web_lab import WebLab
from trading_parts import BASE, trade

from replicated_exchange.clients.fix_client import new_order_single
from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.harness.old_events import delete_events

pytestmark = pytest.mark.embedded

WEB, UNIT = "gateway-web-1", 10_000


async def test_a_new_member_and_a_new_gateway_need_no_old_events(tmp_path):
    async with (
        embedded_exchange(tmp_path, partitions=2, with_pages=True) as exchange,
        aiohttp.ClientSession() as http,
    ):
        watched = EmbeddedExchange(exchange.partitions[1].config)
        watched.running, exchange.partitions[1] = exchange.partitions[1].running, watched
        await exchange.verb("accounts", "type", "ACC1", "cash")
        for symbol in ("AAPL", "NVDA"):
            await trade(exchange, 1, 2, 10, symbol, 100, symbol)
        await exchange.kill("partition-1/relay")
        await exchange.command("accounts", "add", "NEW", "--firm", "FIRM1", "--type", "cash")
        await exchange.verb("accounts", "deposit", "NEW", "5000")
        await exchange.kill(WEB)
        for each in exchange.partitions:
            assert await delete_events(each) > each.config.partition * BASE + 1
            shutil.rmtree(each.config.data_dir / WEB)
        await exchange.kill("gateway-fix")
        await exchange.start_only("partition-1/relay", WEB, "gateway-fix")

        lab = WebLab(exchange, http)
        ann, new = await lab.add_user("ann"), await lab.add_user("newcomer", "NEW")
        await exchange.catch_up()
        body = {"symbol": "NVDA", "side": "BUY", "quantity": 40, "price": "100.00"}
        assert (await lab.ask(new, "POST", "/v1/orders", body)).status == 201
        member = await ResettingClient("CLIENT3").log_on(exchange.config.fix_address("CLIENT3"))
        member.send("D", (21, 1), *new_order_single("S", "NVDA", 2, 40, "100"))
        await member.until(lambda: any(each.get(39) == "2" for each in member.reports))
        await member.drop()
        await exchange.settle()

        for user, account, cash in ((ann, "ACC1", 998_000), (new, "NEW", 1_000)):
            portfolio = await lab.ask(user, "GET", "/v1/portfolio")
            assert portfolio.body["cashBalance"] == f"{cash}.00"
            lines = await lab.ask(user, "GET", "/v1/statement")
            assert lines.body["cashBalance"] == f"{cash}.00"
            assert (await exchange.verb("accounts", "statement", account))["cash"] == cash * UNIT
            assert (await lab.ask(user, "GET", "/v2/account/activities")).status == 200
        await exchange.verb("partitions", "check")
        await exchange.verb("clearing", "check")
