"""The nodes of the waiting site change under the guards of voters."""

import asyncio
import shutil

import pytest
from embedded_sites import HOSTS
from site_nodes import site_nodes

from replicated_exchange.cluster.network.directory import FILE_NAME

pytestmark = pytest.mark.embedded
WEST = HOSTS["west"]


def start_new(east, west, *nodes):
    """As the manual says: the new machine has the list of the nodes."""
    shutil.copy(east.config.data_dir / FILE_NAME, west.config.data_dir)
    for node in nodes:
        west.spawn(f"node-{node}")


async def test_a_mistyped_replacement_does_not_stop_trading(tmp_path):
    async with site_nodes(tmp_path, "always") as (_, east, west, _):
        await west.kill("node-6")
        said = await east.run("nodes", "replace", 5, WEST, "--wait", 2, code=1)
        assert "continues" in said
        assert "node 7 is not connected" in said
        await east.run("market", "halt", "AAPL")
        assert (await east.json("nodes", "cancel"))["observers"] == [4, 5, 6]
        assert "would have 2 nodes" in await east.run("nodes", "remove", 5, code=1)
        assert "depend on it" in await east.run("nodes", "remove", 4, 5, 6, code=1)

        await east.run("nodes", "replace", 6, WEST, "--wait", 0)
        assert "under way" in await west.run("promote", "--planned", code=1)
        start_new(east, west, 8)
        await east.until_all("8 replaces 6", lambda one: one["observer_ids"] == [4, 5, 8])
        await west.kill("node-5")
        await east.run("market", "resume", "AAPL")  # with the disks of nodes 4 and 8
        await east.destroy()
        await west.run("promote", "--yes")
        assert (await west.statuses())[8]["voters"] == [4, 5, 8]


async def test_the_waiting_site_grows_and_keeps_enough_working_nodes(tmp_path):
    async with site_nodes(tmp_path, "while-connected") as (_, east, west, _):
        assert "the sites are east, west" in await east.run(
            "nodes", "add", WEST, "--site", "north", code=2
        )
        await east.run("nodes", "add", WEST, WEST, "--site", "west", "--wait", 0)
        await east.run("market", "halt", "AAPL")
        await east.until_all("7 and 8 do not count", lambda one: one["waits_for_second_site"])
        start_new(east, west, 7, 8)
        await east.until_all("west has five", lambda one: len(one["sites"]["west"]) == 5)
        await west.kill("node-4")
        await west.kill("node-5")
        await asyncio.sleep(2)
        said = await east.run("nodes", "remove", 7, 8, code=1)
        assert "would have the nodes 4, 5, 6, of which 2 must work, but node 4 is not" in said
        west.spawn("node-4")
        await east.until_it_takes_orders()
        await asyncio.sleep(2)
        assert (await east.json("nodes", "remove", 5, 6))["observers"] == [4, 7, 8]
        assert await west.ended("node-6") == 0


async def test_a_promotion_during_a_replacement_makes_the_old_nodes_the_voters(tmp_path):
    async with site_nodes(tmp_path) as (_, east, west, _):
        await east.run("nodes", "replace", 5, WEST, "--wait", 0)
        await asyncio.sleep(1)
        await east.destroy()
        await west.kill("node-6")
        await west.run("promote", "--yes")
        assert (await west.json("nodes", "cancel"))["voters"] == [4, 5, 6]
