"""Services are killed, paused, replaced, and lose their power."""

from __future__ import annotations

import asyncio
import shutil
from random import Random
from typing import Final

from replicated_exchange.harness.whole.registry import fault
from replicated_exchange.harness.whole.world import BETWEEN_S, NEVER_KILLED, World

_FIX_GATEWAYS: Final = ("gateway-fix", "gateway-drop-copy")


async def _kill(world: World, *names: str, power: Random | None = None) -> None:
    await world.kill(*names, power=power)
    await asyncio.sleep(BETWEEN_S)
    await world.restart(*names)


def _power_or_not(chance: Random) -> Random | None:
    return chance if chance.random() < 0.5 else None


@fault
async def kill_the_leader(world: World, chance: Random) -> None:
    await _kill(world, await world.leader(), power=_power_or_not(chance))


@fault
async def kill_a_web_gateway(world: World, chance: Random) -> None:
    await _kill(world, "gateway-web-2", power=_power_or_not(chance))


@fault
async def replace_a_web_gateway(world: World, chance: Random) -> None:
    """It drains. A new one takes its place, while the nodes have all events that it must show."""
    name = "gateway-web-2"
    await world.exchange.terminate(name)
    if world.first_kept <= 1:
        shutil.rmtree(world.config.data_dir / name)
    await asyncio.sleep(BETWEEN_S)
    await world.restart(name)
    world.write_back()


@fault
async def kill_the_fix_gateways(world: World, chance: Random) -> None:
    if world.loses_fix_messages:  # a kill alone must not break the numbers
        await _kill(world, *_FIX_GATEWAYS)
        await asyncio.sleep(BETWEEN_S)
    await _kill(world, *_FIX_GATEWAYS, power=chance)


@fault
async def kill_the_ouch_gateway(world: World, chance: Random) -> None:
    await _kill(world, "gateway-ouch-1", power=_power_or_not(chance))


@fault
async def kill_market_data_and_post_trade(world: World, chance: Random) -> None:
    await _kill(world, "marketdata", "posttrade", power=_power_or_not(chance))


@fault
async def cut_the_power_of_all(world: World, chance: Random) -> None:
    names = (name for name in world.exchange.running if name != NEVER_KILLED)
    await _kill(world, *names, power=chance)


@fault
async def pause_services(world: World, chance: Random) -> None:
    """The leader or not, and two others; some for longer than an election takes."""
    names = chance.sample([*world.exchange.running], 2)
    names = [*dict.fromkeys(names + [await world.leader()] * chance.randint(0, 1))]
    world.note(f"  pause {', '.join(names)}")
    for name in names:
        world.exchange.pause(name)
    for name in names:
        await asyncio.sleep(chance.uniform(0.1, 0.8))
        world.exchange.resume(name)
