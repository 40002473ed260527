"""The faults that only an exchange with partitions has, and those of one partition in any."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator
from functools import wraps
from random import Random
from typing import Any, Final
from unittest.mock import patch

from replicated_exchange.embedded.host import Host
from replicated_exchange.gateway.relay.carrier import Carrier
from replicated_exchange.harness.whole.features import crashes, links, nodes
from replicated_exchange.harness.whole.partitions.operations import Action
from replicated_exchange.harness.whole.partitions.world import Partition, Partitioned
from replicated_exchange.harness.whole.registry import Action as OfOne
from replicated_exchange.harness.whole.world import BETWEEN_S
from replicated_exchange.oms.commands import TakeMessages


@contextlib.contextmanager
def counting_pages(world: Partitioned) -> Iterator[None]:
    """Count the pages that a partition applies when it already has their messages."""
    deliver, newest = Carrier._deliver, dict[tuple[int, int], tuple[int, int]]()

    async def counted(carrier: Carrier, page: Any) -> None:
        await deliver(carrier, page)
        command, way = TakeMessages(0, "", *page), (carrier.source, carrier._target)
        if command.messages:
            last, before = (command.since_ns, command.messages[-1][0]), newest.get(way, (0, 0))
            newest[way] = max(last, before)
            kind = "new" if last > before else "repeated" if last == before else "overtaken"
            world.counts[f"pages: {kind}"] += 1

    world.counts.update({f"pages: {kind}": 0 for kind in ("new", "repeated", "overtaken")})
    with patch.object(Carrier, "_deliver", counted):
        yield


def relays_of(part: Partition) -> list[str]:
    return [name for name in part.exchange.running if name.startswith("relay")]


def nodes_of(part: Partition) -> list[str]:
    return [f"node-{node}" for node in part.config.node_ids]


def _hosts(part: Partition, names: list[str]) -> list[Host]:
    return [part.exchange.running[name].host for name in names]


async def kill_relays(world: Partitioned, chance: Random) -> None:
    part = chance.choice(world.parts)
    names = relays_of(part)[: chance.randint(1, 2)]
    await part.kill(*names)
    await asyncio.sleep(chance.uniform(0.2, 1.5))
    await part.restart(*names)


async def hold_back_the_pages_of_a_relay(world: Partitioned, chance: Random) -> None:
    """Its partition gets them after the newer pages of the other relay."""
    part = max(world.parts, key=lambda each: len(relays_of(each)))
    relay, own = _hosts(part, relays_of(part))[0], _hosts(part, nodes_of(part))
    for _ in range(3):
        await world.network.cut(
            lambda one, other: one is relay and other in own, chance.uniform(0.3, 0.9)
        )


async def cut_a_partition_from_another(world: Partitioned, chance: Random) -> None:
    """Its relays cannot read the other one. Half of the time, neither can read."""
    one, other = chance.sample(world.parts, 2)
    ways = [(one, other), (other, one)][: chance.randint(1, 2)]
    sides = [(_hosts(own, relays_of(own)), _hosts(far, nodes_of(far))) for own, far in ways]

    def is_cut(*ends: Host | None) -> bool:
        return any(all(any(end in side for end in ends) for side in pair) for pair in sides)

    cut_s = chance.uniform(0.5, 3)
    if chance.random() < 0.5:
        world.exchange.loop.call_later(0.99 * cut_s, world.exchange.loop.break_links, is_cut)
    await world.network.cut(is_cut, cut_s)


async def kill_the_fix_gateways(world: Partitioned, chance: Random) -> None:
    """Those of the common sessions, and sometimes that of the tied one."""
    await crashes.kill_the_fix_gateways(world.parts[0], chance)
    if chance.random() < 0.5:
        await world.parts[-1].kill("gateway-fix")
        await asyncio.sleep(BETWEEN_S)
        await world.parts[-1].restart("gateway-fix")


def _at_home(fault: OfOne) -> Action:
    @wraps(fault)
    async def at_home(world: Partitioned, chance: Random) -> None:
        await fault(world.parts[0], chance)

    return at_home


def _in_any(fault: OfOne) -> Action:
    @wraps(fault)
    async def in_any(world: Partitioned, chance: Random) -> None:
        await fault(chance.choice(world.parts), chance)

    return in_any


DIVIDED: Final[tuple[Action, ...]] = (
    *(kill_relays, hold_back_the_pages_of_a_relay, cut_a_partition_from_another),
    kill_the_fix_gateways,
    _at_home(crashes.kill_a_web_gateway),
    *map(_in_any, (crashes.kill_the_leader, crashes.kill_the_ouch_gateway)),
    *map(_in_any, (crashes.kill_market_data_and_post_trade, crashes.cut_the_power_of_all)),
    *map(_in_any, (crashes.pause_services, nodes.restart_a_node_from_a_snapshot)),
    *map(_in_any, (links.break_links, links.cut_off_the_leader, links.cut_off_a_service)),
    _at_home(links.congest_the_network),
)
"""Among the seeds of a group."""
