"""The way from one trading day to the next, by the schedule or by an operator."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.whole.world import BETWEEN_S, PATIENCE_S, World

_DAY_NS: Final = 86_400 * 10**9


@asynccontextmanager
async def night(world: World) -> AsyncIterator[None]:
    """End the day, and settle. The next day starts with an opening auction."""
    await world.catch_up()
    for condition in world.before_night:
        await wait_for(condition, condition.__name__, PATIENCE_S)
    has_schedule = world.config.trading_day.enabled
    if has_schedule:
        while not (await world.ask_nodes("market"))["is_over"]:
            await _next_phase(world)
    else:
        await world.operate("market end-day")
    await wait_for(lambda: not world.truth.children, "the venues have answered", PATIENCE_S)
    if not has_schedule:
        await world.operate("clearing settle --no-wait")
    yield
    may_jump = world.nights_change_the_date and not has_schedule
    if may_jump and world.draw.chance(f"night {world.truth.day}").random() < 0.5:
        await world.jump_to(system.time_ns() + _DAY_NS)
    world.mornings += 1
    if has_schedule:
        await _next_phase(world)
        world.mornings += 1
        await _next_phase(world)
        await _next_phase(world)
    else:
        await asyncio.sleep(BETWEEN_S)
        await world.operate("market opening-auction")
        world.mornings += 1
        await asyncio.sleep(BETWEEN_S)
        await world.operate("market open")


async def _next_phase(world: World) -> None:
    await asyncio.sleep(BETWEEN_S / 3)
    leader = await wait_for(world.exchange.leader_now, "a node leads", PATIENCE_S)
    phase = leader.state.trading_day.next_phase
    assert phase is not None, "a schedule has no last phase"
    await world.jump_to(phase[0])
