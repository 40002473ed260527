"""Few entries that take long bring a snapshot, and `exchange status` explains their replay."""

import asyncio

import pytest
from support.embedded import embedded_exchange

from replicated_exchange.cluster.consensus.member import Consensus
from replicated_exchange.cluster.snapshots import keeper

pytestmark = pytest.mark.embedded


@pytest.mark.embedded(start=None)
async def test_each_node_counts_the_time_of_its_entries(tmp_path, monkeypatch):
    async with embedded_exchange(tmp_path) as exchange:
        nodes = [exchange.running[f"node-{number}"].service for number in (1, 2, 3)]
        keepers = [node.core.snapshots for node in nodes]
        assert not any(each.taken for each in keepers)
        monkeypatch.setattr(keeper, "_APPLYING_S", 1e-6)
        await exchange.until(lambda: all(each.taken for each in keepers), "all have a snapshot")


async def test_status_names_a_node_that_replays(tmp_path, monkeypatch):
    replay, may_end = Consensus._replay, asyncio.Event()

    async def long_replay(self):
        await replay(self)
        await may_end.wait()

    async with embedded_exchange(tmp_path) as exchange:
        monkeypatch.setattr(Consensus, "_replay", long_replay)
        await exchange.kill("node-2")
        exchange.spawn("node-2")
        await asyncio.sleep(3)
        assert "node 2 is replaying its journal" in await exchange.output("status")
        may_end.set()
        await exchange.until_ready("node-2")
        assert "replaying" not in await exchange.output("status")
