"""The cluster: snapshots, handovers and the state of the nodes."""

from __future__ import annotations

import asyncio
from random import Random
from typing import Any

from replicated_exchange.harness.whole.client import Rows
from replicated_exchange.harness.whole.draw import Draw
from replicated_exchange.harness.whole.registry import fault, settings, view
from replicated_exchange.harness.whole.world import BETWEEN_S, World


@settings
def cluster_settings(draw: Draw) -> dict[str, Any]:
    return {
        "cluster.heartbeat_ms": 150,
        "cluster.suspect_after_ms": 450,
        "cluster.segment_bytes": 1 << 16,
        "cluster.snapshot_after_bytes": draw.pick("snapshots", 1 << 16, 1 << 27),
    }


@fault
async def restart_a_node_from_a_snapshot(world: World, chance: Random) -> None:
    node = chance.choice(world.config.node_ids)
    await world.operate(f"snapshot --node {node}")
    await asyncio.sleep(BETWEEN_S)
    await world.kill(f"node-{node}", power=chance)
    await world.restart(f"node-{node}")


@fault
async def hand_leadership_over(world: World, chance: Random) -> None:
    await world.operate("transfer")


@view
async def state_hashes(world: World) -> Rows:
    hashes = [*(await world.exchange.state_hashes()).values()]
    return hashes, [hashes[0] or "an answer"] * len(hashes)
