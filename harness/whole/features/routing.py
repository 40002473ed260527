"""Orders that are routed to other venues."""

from __future__ import annotations

import asyncio
from random import Random

from replicated_exchange.harness.whole.client import Client, Rows
from replicated_exchange.harness.whole.features.best_price import report_of
from replicated_exchange.harness.whole.features.protection import report_prices, set_routing
from replicated_exchange.harness.whole.registry import before_round, clients, operation, tally
from replicated_exchange.harness.whole.trader import TICK
from replicated_exchange.harness.whole.truth import money
from replicated_exchange.harness.whole.world import BETWEEN_S, PATIENCE_S, World
from replicated_exchange.oms import events as e


class Venues(Client):
    """Stands in for the router and two venues. They quote around the last trade. venue_fills.py has
    their reports about children."""

    def __init__(self, world: World) -> None:
        super().__init__(world, "prices of venues")

    async def step(self) -> None:
        world, chance = self.world, self.chance
        await asyncio.sleep(chance.uniform(0.05, 0.3))
        if world.is_trading and chance.random() < 0.5:
            self._quote()

    def _quote(self) -> None:
        world, chance = self.world, self.chance
        last = {each: world.truth.prices.get(each, 100_0000) // TICK for each in world.symbols}
        middles = {symbol: (ticks + chance.randint(-1, 1)) * TICK for symbol, ticks in last.items()}
        venue, sizes = chance.choice(
            (("NORTH", (chance.choice((7, 60)), 60, 60)), ("SOUTH", (60,)))
        )
        report_prices(world, report_of(venue, middles, sizes))

    async def told(self) -> Rows:
        return [], []


@clients
def venues(world: World) -> list[Client]:
    return [Venues(world)]


@before_round
async def choose_protection(world: World) -> None:
    """With protection of the venues' prices, brackets and the orders of /v2 are routed too."""
    set_routing(world, protects=world.draw.pick(f"protection {world.round}", True, False))


@operation
async def route_a_bracket(world: World, chance: Random) -> None:
    """A user sends brackets through the venues' prices until a venue fills one."""
    set_routing(world, protects=True)
    async with asyncio.timeout(PATIENCE_S):
        while not _linked_fills(world):
            symbol = chance.choice(world.symbols)
            price = money(world.truth.prices.get(symbol, 100_0000) // 100 * 100 + 500)
            exits = {
                "takeProfit": {"price": f"{price + 1}"},
                "stopLoss": {"stopPrice": f"{price - 1}"},
            }
            order = {"symbol": symbol, "side": "BUY", "quantity": 200, "price": f"{price}"}
            await world.ask(world.keys["ACC1"], "POST", "/v1/orders", order | exits, gateway=1)
            await asyncio.sleep(BETWEEN_S / 2)


def _linked_fills(world: World) -> int:
    return sum(bool(each.event.link) for each in world.truth.records_of(e.OrderExecutedAway))


@tally
def routed_orders(world: World) -> dict[str, int]:
    fills = world.truth.records_of(e.OrderExecutedAway)
    return {"fills at venues": len(fills), "fills of linked orders at venues": _linked_fills(world)}
