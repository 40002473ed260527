"""Splits and dividends."""

from __future__ import annotations

from random import Random

from replicated_exchange.harness.whole.days import night
from replicated_exchange.harness.whole.features.busts import bust, until_traded
from replicated_exchange.harness.whole.registry import operation
from replicated_exchange.harness.whole.world import SYMBOLS, World


async def _follow_price(world: World, symbol: str) -> None:
    """Tell the traders about an adjusted price."""
    instruments = (await world.ask_nodes("market"))["instruments"]
    if price := next(one["last_price"] for one in instruments if one["symbol"] == symbol):
        world.truth.prices[symbol] = price


@operation
async def split_and_bust(world: World, chance: Random) -> None:
    symbol = chance.choice(SYMBOLS)
    await until_traded(world, 3)
    bid = {"symbol": symbol, "side": "BUY", "quantity": 7, "price": "20.01", "timeInForce": "GTC"}
    await world.ask(world.keys["ACC1"], "POST", "/v1/orders", bid, gateway=1)  # it meets the split
    async with night(world):
        ratio = "2 1" if world.truth.prices.get(symbol, 100_0000) > 70_0000 else "1 2"
        await world.operate(f"market split {symbol} {ratio} --force")
        await bust(world, chance, 3)
        await _follow_price(world, symbol)


@operation
async def pay_a_dividend(world: World, chance: Random) -> None:
    """Nobody trades the instrument afterwards, so no trade hides a price that was not adjusted."""
    symbol = world.symbols.pop(chance.randrange(len(world.symbols)))
    async with night(world):
        await world.operate(f"instruments dividend {symbol} 0.40 --force")
        await _follow_price(world, symbol)
    world.resting.append(symbol)
