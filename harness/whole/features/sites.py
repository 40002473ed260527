"""In a seed with sites, the first site is lost, and the second one promotes itself."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from random import Random

from replicated_exchange.cluster.sites.fence import Fence, write_fence
from replicated_exchange.cluster.sites.losses import read_loss
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.embedded.host import Host
from replicated_exchange.exchange.config.process_table import WITNESS
from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.whole.registry import site_fault
from replicated_exchange.harness.whole.sites import CALL_S, FIRST_SITE, LEASE_S, SECOND_SITE
from replicated_exchange.harness.whole.world import PATIENCE_S, World


@asynccontextmanager
async def _promoted(world: World) -> AsyncIterator[None]:
    """The block must disable the first site. That returns after the promotion, and rejoins."""
    exchange = world.exchange

    def is_ready() -> bool:
        sites = (exchange.running[name].service.core.site for name in SECOND_SITE)
        return all(each.status().get("promotion_obstacle") == "" for each in sites)

    def has_taken_over() -> bool:
        leader = exchange.leader_now()
        return leader is not None and f"node-{leader.node_id}" in SECOND_SITE

    await wait_for(is_ready, "the second site is ready to promote itself", PATIENCE_S)
    yield
    await wait_for(has_taken_over, "the second site has promoted itself", PATIENCE_S)
    world.counts["automatic promotions"] += 1
    await _rejoin(world)
    await asyncio.sleep(CALL_S)


async def _rejoin(world: World) -> None:
    """As `exchange site rejoin` does it, which would also set the gateways' folders aside."""
    exchange, disk = world.exchange, RealDisk()
    for name in FIRST_SITE:
        exchange.loop.resume(exchange.running[name].host)
        if not exchange.running[name].runs and exchange.running[name].error is None:
            exchange.spawn(name)
    old = [exchange.running[name] for name in FIRST_SITE]
    await wait_for(lambda: all(each.error for each in old), "the old site stops", PATIENCE_S)
    for name in FIRST_SITE:
        folder = world.config.data_dir / name
        found = read_loss(disk, folder)
        assert found is not None, exchange.running[name].error
        shutil.rmtree(folder)
        disk.make_directory(folder / "wal")
        loss = found[0]
        write_fence(disk, folder / "wal", Fence(loss.cluster_id, loss.by.epoch, loss.by.site))
    members = (await exchange.leading_node()).core.members.current
    exchange.config = replace(exchange.config, learned=members)
    await world.restart(*FIRST_SITE)
    world.write_back()


@site_fault
async def cut_the_power_of_the_active_site(world: World, chance: Random) -> None:
    async with _promoted(world):
        await world.kill(*FIRST_SITE, power=chance)


@site_fault
async def freeze_the_active_site(world: World, chance: Random) -> None:
    async with _promoted(world):
        for name in FIRST_SITE:
            world.exchange.pause(name)


@site_fault
async def cut_off_the_active_site(world: World, chance: Random) -> None:
    """Its clients still reach it."""

    def is_cut(*ends: Host | None) -> bool:
        names = {each.name for each in ends if each}
        return bool(names & {*FIRST_SITE} and names & {*SECOND_SITE, WITNESS.name})

    async with _promoted(world):
        await world.network.cut(is_cut, 3 * LEASE_S)
