"""In a seed with spares, the process that serves is lost, frozen, cut off or stopped."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from random import Random
from typing import Final

from replicated_exchange.embedded.folders import folders_of
from replicated_exchange.embedded.host import Host
from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.whole.registry import spare_fault
from replicated_exchange.harness.whole.world import BETWEEN_S, PATIENCE_S, World

_CUT_S: Final = 3.0


@asynccontextmanager
async def _replaced(world: World, chance: Random) -> AsyncIterator[str]:
    """Gives the process of a pair that serves. The block must disable it, and its spare must serve
    afterwards. Sometimes the leader is killed too."""
    name, spare = await world.exchange.whole_pair(chance.choice(world.pairs), PATIENCE_S)
    leader = [await world.leader()] * (chance.random() < 0.3)
    world.note(f"  {spare} is to replace {name}")
    if leader:
        await world.kill(*leader)
    yield name
    lost, other = (world.exchange.running[each] for each in (name, spare))
    await wait_for(lambda: other.has_started, f"{spare} serves", PATIENCE_S)
    world.counts["takeovers"] += 1
    world.exchange.loop.resume(lost.host)
    await world.restart(*leader, *[name] * (not lost.runs))
    await world.exchange.whole_pair(name, PATIENCE_S)


@spare_fault
async def lose_a_process_and_its_disk(world: World, chance: Random) -> None:
    async with _replaced(world, chance) as name:
        await world.kill(name)
        folders = folders_of(world.config, world.exchange.running[name].process)
        for folder in filter(Path.exists, folders if world.first_kept <= 1 else ()):
            shutil.rmtree(folder)


@spare_fault
async def cut_the_power_of_the_process_that_serves(world: World, chance: Random) -> None:
    async with _replaced(world, chance) as name:
        await world.kill(name, power=chance)


@spare_fault
async def freeze_the_process_that_serves(world: World, chance: Random) -> None:
    async with _replaced(world, chance) as name:
        world.exchange.pause(name)


@spare_fault
async def stop_the_process_that_serves(world: World, chance: Random) -> None:
    async with _replaced(world, chance) as name:
        await world.exchange.terminate(name)
        await asyncio.sleep(BETWEEN_S)


@spare_fault
async def cut_the_process_that_serves_from_the_nodes(world: World, chance: Random) -> None:
    """Its clients still reach it."""
    async with _replaced(world, chance) as name:
        host = world.exchange.running[name].host

        def is_cut(*ends: Host | None) -> bool:
            return host in ends and any(each and each.name.startswith("node-") for each in ends)

        await world.network.cut(is_cut, _CUT_S)
