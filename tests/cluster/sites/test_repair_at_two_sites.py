"""The nodes of both sites repair their files, and a repaired site can be promoted."""

import asyncio

import pytest
from support.damaged_files import flip
from test_one_history import act, last_event, net, own_nodes, run, sites, until_ready  # noqa: F401

from replicated_exchange.cluster.storage.damage import noted_damage
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.event_store import stored_records

pytestmark = pytest.mark.embedded


def folder_of(site, node):
    return site.config.data_dir / f"node-{node}"


async def damage_and_wait_for_the_repair(site, nodes, pattern):
    for node in nodes:
        await site.terminate(f"node-{node}")
    damaged = {node: flip(min(folder_of(site, node).glob(pattern))) for node in nodes}
    for node in nodes:
        site.spawn(f"node-{node}")
    for node in nodes:
        folder = folder_of(site, node)
        await site.until(
            lambda at=folder: any(at.glob("damaged/*/*")) and not noted_damage(RealDisk(), at),
            f"node {node} is repaired",
        )
        assert damaged[node] in {path.read_bytes() for path in folder.glob("damaged/*/*")}


@pytest.mark.parametrize("pattern", ["wal/*.seg", "events/*.evt"])
@pytest.mark.parametrize("count", [1, 3])
async def test_the_waiting_site_repairs_itself_and_takes_over(tmp_path, net, pattern, count):  # noqa: F811
    async with sites(tmp_path, net) as (east, west, _):
        nodes = [*own_nodes(west)][:count]
        if pattern.startswith("events"):  # a start computes the events after its snapshot again
            for node in nodes:
                await run(west, "cluster", "snapshot", "--node", str(node))
        await damage_and_wait_for_the_repair(west, nodes, pattern)
        await act(east)
        last = await last_event(east)
        await east.destroy()
        await asyncio.sleep(5)
        await run(west, "promote", "--yes")
        await until_ready(west)
        await act(west)
        assert await last_event(west) > last
        await asyncio.sleep(2)
        for node in nodes:
            records = stored_records(folder_of(west, node) / "events", 1, last)
            assert sum(record.events for record in records) >= last


async def test_a_promoted_site_repairs_a_journal_without_the_lost_site(tmp_path, net):  # noqa: F811
    async with sites(tmp_path, net) as (east, west, _):
        await east.destroy()
        await asyncio.sleep(5)
        await run(west, "promote", "--yes")
        await until_ready(west)
        for node in own_nodes(west):
            await act(west)
            await damage_and_wait_for_the_repair(west, [node], "wal/*.seg")
        last = await last_event(west)
        await act(west)
        assert await last_event(west) > last
