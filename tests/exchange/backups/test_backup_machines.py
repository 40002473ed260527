"""A web gateway and market data that run apart from the nodes, as on another machine or in
containers: how their history is saved, and what happens when it is damaged or the exchange is lost.
"""

from __future__ import annotations

import asyncio
import json
import shutil
from contextlib import AsyncExitStack, suppress

import pytest
from support.damaged_files import ruin
from support.embedded import (
    EmbeddedExchange,
    new_embedded_exchange,
)
from support.lost_history import resumed
from support.old_exchange import delete_events
from support.web_lab import WebLab

from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.exchange.config.file import load
from replicated_exchange.harness.local import WITH_WEB, wait_for
from replicated_exchange.marketdata.candles.store import file_name

WEB, MARKET_DATA = "gateway-web-1", "marketdata"
NODES = ("node-1", "node-2", "node-3")


class Machines:
    """`nodes` and `apart` have the same exchange.toml and different data folders."""

    def __init__(self, folder, http):
        self.nodes = new_embedded_exchange(folder / "nodes", WITH_WEB)
        (folder / "apart").mkdir()
        settings = shutil.copyfile(self.nodes.config.source, folder / "apart" / "exchange.toml")
        self.apart = EmbeddedExchange(load(settings))
        self.data = self.apart.config.data_dir
        self.web, self.http, self.keys = WebLab(self.apart, http), http, []

    async def start(self):
        await asyncio.gather(*map(self.nodes.restart, NODES))
        await self.nodes.wait_until_whole()
        await self.apart.start_only(WEB, MARKET_DATA)

    async def stop(self):
        await self.apart.stop()
        await self.nodes.stop()

    async def type(self, machine, *words):
        """What a verb prints, which must succeed."""
        done = await machine.command(*map(str, words))
        assert done.returncode == 0, done
        return done.stdout + done.stderr

    async def trade(self, quantity, price):
        for key, side in zip(self.keys, ("BUY", "SELL"), strict=True):
            order = {"symbol": "AAPL", "side": side, "quantity": quantity, "price": price}
            assert (await self.web.ask(key, "POST", "/v1/orders", order)).status == 201

    async def market_data(self, path):
        address = self.apart.config.addresses.marketdata_http[0]
        async with self.http.get(f"http://{address}{path}") as response:
            return response.status, json.loads(await response.read())

    async def shows(self, quantities, high):
        """Wait until the order history and the candles have exactly these trades."""

        async def is_shown():
            history = await self.web.ask(self.keys[0], "GET", "/v1/portfolio/history")
            candles = (await self.market_data("/v1/history/AAPL?interval=1d"))[1].get("candles")
            return (
                [each["quantity"] for each in history.body.get("trades", ())][::-1] == quantities
                and sum(each["volume"] for each in candles or ()) == sum(quantities)
                and max(float(each["high"]) for each in candles) == high
            )

        await wait_for(is_shown, f"the history is {quantities}", 30)


async def damage_and_repair(machines, backup):
    """Both processes start, because they read no old rows until somebody asks for them."""
    apart, data = machines.apart, machines.data
    await asyncio.gather(apart.terminate(WEB), apart.terminate(MARKET_DATA))
    ruin(data / WEB / "events.db", "fills_by_symbol")
    ruin(data / MARKET_DATA / file_name(apart.config.marketdata.feed_session), "trades")
    await apart.start_only(WEB, MARKET_DATA)

    await machines.market_data("/trades/AAPL")
    assert (await machines.market_data("/v1/history/AAPL?interval=1h"))[0] == 503
    status, readiness = await machines.market_data("/readyz")
    assert status == 503
    assert "exchange restore BACKUP --process marketdata" in readiness["reason"]
    assert (await machines.market_data("/book/AAPL"))[0] == 200
    await apart.terminate(MARKET_DATA)

    with suppress(aiohttp.ClientError):  # the gateway may stop before it answers
        await machines.trade(3, "101.00")
    assert await apart.ended(WEB) == 70
    apart.spawn(WEB)
    assert await apart.ended(WEB) == 2
    log = (data / "log" / f"{WEB}.log").read_text()
    for verdict in ("stops", "cannot run"):
        assert f"{WEB} {verdict}: {data / WEB / 'events.db'} is damaged" in log

    shutil.rmtree(data / WEB)
    await machines.type(
        apart, "restore", backup, "--process", WEB, "--process", MARKET_DATA, "--yes"
    )
    await apart.start_only(WEB, MARKET_DATA)


@pytest.mark.embedded
async def test_history_survives_damage_and_a_restore_in_place(tmp_path):
    async with AsyncExitStack() as stack:
        machines = Machines(tmp_path, await stack.enter_async_context(aiohttp.ClientSession()))
        nodes, apart = machines.nodes, machines.apart
        stack.push_async_callback(machines.stop)
        await machines.start()
        machines.keys = [
            await machines.web.add_user(*each) for each in (("a", "ACC1"), ("b", "ACC2"))
        ]
        await machines.trade(10, "100.00")
        await machines.shows([10], 100)
        await delete_events(nodes)

        alone = await machines.type(nodes, "backup", tmp_path / "alone")
        assert f"{WEB}, {MARKET_DATA}. For processes on other machines" in alone
        await machines.trade(2, "100.50")
        await machines.type(nodes, "backup", tmp_path / "of volumes", "--include", machines.data)
        await machines.type(
            apart, "backup", tmp_path / "no node", "--include", nodes.config.data_dir
        )
        assert "node" in {path.name for path in (tmp_path / "no node").iterdir()}
        await machines.trade(7, "102.00")
        await machines.shows([10, 2, 7], 102)

        await machines.stop()
        for machine in (nodes, apart):
            await machines.type(machine, "reset", "--yes")
        await machines.type(nodes, "restore", tmp_path / "of volumes", "--no-gateways", "--yes")
        words = ("restore", tmp_path / "of volumes", "--process", WEB, "--process", MARKET_DATA)
        await machines.type(apart, *words, "--yes")
        await machines.start()
        await resumed(nodes)
        await machines.shows([10, 2], 100.5)

        await machines.type(nodes, "market", "end-day")
        await machines.type(nodes, "market", "open")
        await machines.type(apart, "backup", tmp_path / "part", "--no-node")
        await machines.type(nodes, "backup", tmp_path / "of parts", "--include", tmp_path / "part")
        await damage_and_repair(machines, tmp_path / "of parts")
        await machines.shows([10, 2, 3], 101)
