"""A user whose role changes, with a key that expires."""

from __future__ import annotations

from random import Random

from replicated_exchange.harness.whole.registry import operation
from replicated_exchange.harness.whole.world import World


@operation
async def change_a_role(world: World, chance: Random) -> None:
    name = f"guest{world.truth.last_seq}"
    await world.operate_once(f"users add {name} --account ACC1 --role viewer --key-days 1")
    await world.operate_once(f"users role {name} trader --account ACC2")
