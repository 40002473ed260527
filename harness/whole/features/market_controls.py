"""Listings, halts and the kill switch."""

from __future__ import annotations

import asyncio
from random import Random

from replicated_exchange.harness.whole.days import night
from replicated_exchange.harness.whole.registry import operation
from replicated_exchange.harness.whole.world import BETWEEN_S, World


@operation
async def list_an_instrument_overnight(world: World, chance: Random) -> None:
    symbol = f"NEW{world.truth.day}"
    async with night(world):
        await world.operate_once(f"instruments add {symbol} --reference-price 100.00")
        await world.operate(f"market halt {symbol}")
    await world.operate(f"market resume {symbol}")
    world.symbols.append(symbol)


@operation
async def halt_and_reopen(world: World, chance: Random) -> None:
    symbol = chance.choice(world.symbols)
    for verb in ("halt", "auction", "resume"):
        await world.operate(f"market {verb} {symbol}")
        await asyncio.sleep(BETWEEN_S)


@operation
async def stop_an_account(world: World, chance: Random) -> None:
    account = chance.choice(sorted(world.keys))
    for status in ("halted", "active"):
        await world.operate(f"kill-switch --account {account} --status {status}")
        await asyncio.sleep(BETWEEN_S)
