"""Shares, summed limits and an index with real relays, verbs and the market-data process."""

from __future__ import annotations

import asyncio
import json

import aiohttp
import pytest
from support.embedded import embedded_exchange

from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.commands import CommandKind as Kind

pytestmark = pytest.mark.embedded


async def test_an_index_and_a_limit_follow_both_partitions_and_a_silent_one_shows(tmp_path):
    async def verb(line: str) -> str:
        done = await exchange.command(*line.split())
        assert done.returncode == 0, done.stderr
        return done.stdout

    async def buy(number: int, symbol: str, price: int) -> None:
        config = exchange.partitions[number].config
        for session, side in (("CLIENT2", 2), ("CLIENT1", 1)):
            order = Kind.ENTER_ORDER, session, 1, "", "A", symbol, side, 2, 0, 100, price * 10_000
            await admin.submit(node_addresses(config), order, tls=client_tls(config))

    async def served(**wanted) -> None:
        async def has_it() -> bool:
            async with http.get(url) as reply:
                rows = (await reply.json())["indices"] if reply.status == 200 else []
            return [{key: each.get(key) for key in wanted} for each in rows] == [wanted]

        await wait_for(has_it, f"the index has {wanted}", 30, 0.5)

    async with (
        embedded_exchange(tmp_path, partitions=2, with_pages=True) as exchange,
        aiohttp.ClientSession() as http,
    ):
        url = f"http://{exchange.config.addresses.marketdata_http[0]}/v1/indices"
        shares = json.loads(await verb("partitions shares 3 1 --json"))["shares"]
        assert shares[1] == {"partition": 1, "today_bps": 5_000, "next_day_bps": 2_500}
        await verb("risk set ACC1 --max-net-value 15000 --breach-action kill")
        added = await verb("market indices add BOTH AAPL NVDA --by price")
        assert added == "BOTH stands at 1000.00 with 2 members; its divisor is 0.2\n"
        await buy(0, "AAPL", 101)
        await buy(1, "NVDA", 103)
        await served(level="1020.00", stale=None)
        await asyncio.sleep(1.5)
        for each in exchange.partitions:
            assert not each.leader_now().state.sessions["CLIENT1"].takes_orders

        for node in (1, 2, 3):
            await exchange.kill(f"partition-1/node-{node}")
        await served(level="1020.00", stale=True, silentPartitions=[1])
        assert "1020.00 (stale)" in (await verb("market indices show")).replace(",", "")
