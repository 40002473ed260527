"""Operators declare trades void."""

from __future__ import annotations

from random import Random
from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.whole.registry import operation, tally
from replicated_exchange.harness.whole.world import PATIENCE_S, World

_NEAR_NS: Final = 10 * 10**9


async def until_traded(world: World, count: int) -> None:
    """Wait until more than so many trades can be busted."""
    await wait_for(lambda: len(_candidates(world)) > count, "there are trades to bust", PATIENCE_S)


def _candidates(world: World) -> list[int]:
    truth = world.truth
    numbers = (number for number, trade in truth.trades.items() if trade.seq > truth.books_since[0])
    # The command finds a trade in the events.
    kept = (each for each in numbers if truth.trades[each].seq >= world.first_kept)
    # The candles cannot subtract undisplayed shares from an auction
    # (docs/connect/market-data.md).
    return [each for each in kept if each not in truth.busted and each not in truth.undisplayed]


async def bust(world: World, chance: Random, count: int) -> None:
    """Bust the newest trade and some others, of today and of the day before."""
    truth = world.truth
    # A midnight would make the oldest candidates final.
    await wait_for(lambda: truth.date_ends_ns > system.time_ns() + _NEAR_NS, "midnight", PATIENCE_S)
    await until_traded(world, count)
    *older, newest = _candidates(world)
    numbers = [*chance.sample(older, count - 1), newest]
    await world.operate_once(f"bust {' '.join(map(str, numbers))}")
    await wait_for(lambda: truth.busted >= set(numbers), f"{numbers} are busted", PATIENCE_S)


@operation
async def bust_trades(world: World, chance: Random) -> None:
    await bust(world, chance, 8)


@tally
def busts(world: World) -> dict[str, int]:
    return {"busted trades": len(world.truth.busted)}
