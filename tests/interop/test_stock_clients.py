"""QuickFIX/J and alpaca-py trade with each other at the exchange of `exchange init`, while its
leader is killed. Neither client is changed, and neither has to repeat anything."""

from __future__ import annotations

import asyncio
import contextlib
import subprocess
from collections import Counter

import aiohttp
import pytest
from fix_quickfix import FixVersion, QuickFixJ
from support.web_lab import WebLab

from replicated_exchange.clients.fix_client import new_order_single
from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.config.file import load
from replicated_exchange.harness.local import LocalExchange, wait_for

pytestmark = pytest.mark.interop
alpaca = pytest.importorskip("alpaca.trading")

ORDERS = 60
"""Of each client. The default rate limit of the web gateway allows them."""
KILL_AT = 20


@pytest.fixture
def config(tmp_path):
    init = "init", tmp_path / "exchange", "--base-port", str(free_base_port())
    subprocess.run([*run_module("replicated_exchange"), *init], check=True)
    return load(tmp_path / "exchange" / "exchange.toml")


async def test_nothing_is_lost_or_doubled_when_the_leader_is_killed(config, tmp_path):
    exchange, names = LocalExchange(config), [f"order-{n}" for n in range(ORDERS)]
    seller = QuickFixJ(
        FixVersion("FIX.4.4", ()), "CLIENT2", config.fix_address("CLIENT2"), tmp_path
    )
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(exchange.stop)
        await exchange.start()
        lab = WebLab(exchange, await stack.enter_async_context(aiohttp.ClientSession()))
        key = await lab.add_user("ann")
        buyer = alpaca.TradingClient(key.key_id, key.secret, url_override=lab.url(""))
        stack.push_async_callback(seller.stop)
        await seller.start()

        terms = {"symbol": "AAPL", "qty": 1, "side": "buy", "time_in_force": "day"}
        for number, name in enumerate(names):
            killing = (
                [exchange.kill(f"node-{await exchange.leader()}")] if number == KILL_AT else []
            )
            seller.send("D", new_order_single(name, "AAPL", "2", 1, "100"))
            order = alpaca.LimitOrderRequest(**terms, limit_price=100, client_order_id=name)
            await asyncio.gather(asyncio.to_thread(buyer.submit_order, order), *killing)
        await seller.answer("8", _11=names[-1], _150="F")
        await wait_for(lambda: not buyer.get_orders(), "no order is open", 20, poll_s=0.5)

        reports = Counter(
            (one.get(11), one.get(150)) for one in seller.heard if one.msg_type == "8"
        )
        assert reports == Counter((name, exec_type) for name in names for exec_type in "0F")
        assert (seller.logons, seller.blotter.problems) == (1, [])
        orders = buyer.get_orders(alpaca.GetOrdersRequest(status="all", limit=500, direction="asc"))
        assert [(one.client_order_id, one.filled_qty) for one in orders] == [
            (n, "1") for n in names
        ]
        assert buyer.get_open_position("AAPL").qty == str(ORDERS)
