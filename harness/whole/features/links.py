"""Links break, are cut for a while, or become slow."""

from __future__ import annotations

import asyncio
from functools import partial
from random import Random

from replicated_exchange.embedded.host import Host
from replicated_exchange.harness.whole.registry import fault
from replicated_exchange.harness.whole.world import BETWEEN_S, NEVER_KILLED, World


@fault
async def break_links(world: World, chance: Random) -> None:
    """All connections of a few services, but not the streams that must stay open."""
    for name in chance.sample(sorted({*world.exchange.running} - {NEVER_KILLED}), 4):
        world.note(f"  break the links of {name}")
        world.exchange.loop.break_links(partial(_is_of, world.exchange.running[name].host))
        await asyncio.sleep(chance.uniform(0, BETWEEN_S))


def _is_of(host: Host, one: Host | None, other: Host | None) -> bool:
    return host in (one, other)


@fault
async def cut_off_the_leader(world: World, chance: Random) -> None:
    """Its clients still reach it, and the other nodes do not."""
    leader = world.exchange.running[await world.leader()].host

    def is_cut(*ends: Host | None) -> bool:
        return leader in ends and all(each and "node-" in each.name for each in ends)

    await world.network.cut(is_cut, chance.uniform(0.3, 2))


@fault
async def cut_off_a_service(world: World, chance: Random) -> None:
    """Its links hold their bytes for a while, and then half of the time they break."""
    name = chance.choice(sorted({*world.exchange.running} - {NEVER_KILLED}))
    world.note(f"  cut off {name}")
    is_cut = partial(_is_of, world.exchange.running[name].host)
    cut_s = chance.uniform(0.3, 2)
    if chance.random() < 0.5:
        loop = world.exchange.loop
        loop.call_later(0.99 * cut_s, loop.break_links, is_cut)
    await world.network.cut(is_cut, cut_s)


@fault
async def congest_the_network(world: World, chance: Random) -> None:
    network = world.network
    usual = network.mean_delay_s, network.datagram_loss
    network.mean_delay_s, network.datagram_loss = 0.08, chance.uniform(0.4, 0.9)
    await asyncio.sleep(3 * BETWEEN_S)
    network.mean_delay_s, network.datagram_loss = usual
