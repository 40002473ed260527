"""Delays and batches."""

from __future__ import annotations

from random import Random

from harness.local import wait_for
from harness.whole.registry import operation, tally
from harness.whole.world import PATIENCE_S, SYMBOLS, World
from oms import events as e


@operation
async def change_fair_access(world: World, chance: Random) -> None:
    """The rules outlast the round. They are long enough for cancels to meet delayed orders."""
    delayed, batched = chance.sample(SYMBOLS, 2)
    await world.operate(f"fair-access set {delayed} --delay-ms 60")
    await world.operate(f"fair-access set {batched} --batch-ms 40")
    await wait_for(lambda: world.truth.records_of(e.OrderReleased), "a delayed order", PATIENCE_S)


@tally
def delayed_orders(world: World) -> dict[str, int]:
    return {"delayed orders": len(world.truth.records_of(e.OrderReleased))}
