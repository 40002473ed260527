"""A routable order takes no worse price while a venue has a better one, or may have."""

from __future__ import annotations

import asyncio
from collections import Counter
from itertools import count
from random import Random
from typing import Any, Final

from replicated_exchange.harness.whole.client import Rows
from replicated_exchange.harness.whole.features.protection import in_log_order, report_prices
from replicated_exchange.harness.whole.registry import operation, tally, view
from replicated_exchange.harness.whole.trader import TICK
from replicated_exchange.harness.whole.truth import IN_AUCTIONS, SECOND_NS
from replicated_exchange.harness.whole.world import BETWEEN_S, World
from replicated_exchange.matching.types import BUY, SELL, OrderType, TimeInForce
from replicated_exchange.oms import events as e
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events.routing import OF_THE_ROUTER, ChildEnded, OrderRouted
from replicated_exchange.oms.terms import Instruction, Terms

_MEMBER: Final = "CLIENT3"
_NAME: Final = "depth-"
_LIVE_NS: Final = 2 * SECOND_NS


def report_of(venue: str, middles: dict[str, int], sizes: tuple[int, ...]) -> tuple[Any, ...]:
    """A ReportVenue whose sides have these sizes, at every second tick from the middle on."""
    best, depth = [], []
    for symbol, middle in middles.items():
        bids, asks = (
            tuple((middle + step * (2 * place + 1), shares) for place, shares in enumerate(sizes))
            for step in (-TICK, TICK)
        )
        best.append((symbol, *bids[0], *asks[0]))
        depth.append((symbol, bids[1:], asks[1:]))
    return CommandKind.REPORT_VENUE, OF_THE_ROUTER, venue, True, 300, tuple(best), tuple(depth)


@operation
async def sweep_the_venues(world: World, chance: Random) -> None:
    """A member hides an order far from the market, and hopes that a large routable order passes the
    venues and meets it. NORTH shows several levels, and SOUTH only its best prices."""
    names = (f"{_NAME}{world.round}-{number}" for number in count())

    def enter(side: int, time: int, price: int, instruction: Instruction) -> None:
        order = symbol, int(side), int(OrderType.LIMIT), int(time), 700, price
        terms = tuple(Terms(instructions=int(instruction)))
        world.nodes.submit((CommandKind.ENTER_ORDER, _MEMBER, 0, "", next(names), *order, terms))

    for _ in range(4):
        async with world.step():
            symbol = chance.choice(world.symbols)
            side, other, step = chance.choice(((BUY, SELL, TICK), (SELL, BUY, -TICK)))
            middle = world.truth.prices.get(symbol, 100_0000) // TICK * TICK
            report_prices(world, report_of("NORTH", {symbol: middle}, (7, 60, 60)))
            report_prices(world, report_of("SOUTH", {symbol: middle}, (60,)))
            enter(other, TimeInForce.DAY, middle + 9 * step, Instruction.HIDDEN)
            enter(side, TimeInForce.IOC, middle + 9 * step, Instruction.ROUTABLE)
            await asyncio.sleep(BETWEEN_S)
            world.nodes.submit((CommandKind.CANCEL_ORDERS, _MEMBER, 0, next(names), symbol, 0))


class _Judge:
    """Judges the trades and the children of that member's routable orders, whose account covers
    each of them. All fees differ by less than a tick, so a better price is a better offer."""

    def __init__(self) -> None:
        self.wrong: list[tuple[Any, str, int]] = []
        self.count = 0
        self._levels: dict[tuple[str, str, int], dict[int, int]] = {}
        """By venue, symbol and the taker's step towards worse prices: the shares at each price."""
        self._alive_ns: dict[str, int] = {}
        self._children: dict[int, tuple[OrderRouted, int]] = {}
        self._missed: dict[int, list[tuple[str, int]]] = {}  # of the judged orders

    def report(self, command: Any, time_ns: int) -> None:
        _, _, venue, _, _, rows, *more = command
        self._alive_ns[venue] = time_ns
        depth = {symbol: sides for symbol, *sides in (more[0] if more else ())}
        for symbol, bid, bid_qty, ask, ask_qty in rows:
            bids, asks = depth.get(symbol, ((), ()))
            self._levels[venue, symbol, -TICK] = {bid: bid_qty, **dict(bids)} if bid_qty else {}
            self._levels[venue, symbol, TICK] = {ask: ask_qty, **dict(asks)} if ask_qty else {}

    def take(self, event: Any, time_ns: int) -> None:
        match event:
            case e.OrderAccepted() if event.cl_ord_id.startswith(_NAME):
                if Terms(*event.terms).instructions & Instruction.ROUTABLE:
                    self._missed[event.order_id] = []
            case OrderRouted():
                self._judge(event, event.price, time_ns)
                self._children[event.child_id] = event, time_ns
                if event.price in (levels := self._side(event.venue, event)):
                    levels[event.price] = max(levels[event.price] - event.quantity, 0)
            case ChildEnded():
                child, _ = self._children.pop(event.child_id)
                levels = self._side(child.venue, child)
                if event.returned_qty or not levels.get(child.price):
                    levels.pop(child.price, None)
                if event.returned_qty and child.order_id in self._missed:
                    self._missed[child.order_id].append((child.venue, child.price))
            case e.OrderExecuted() if event.liquidity not in IN_AUCTIONS:
                self._judge(event, event.last_price, time_ns)

    def _side(self, venue: str, event: Any) -> dict[int, int]:
        return self._levels.get((venue, event.symbol, _step(event)), {})

    def _judge(self, event: Any, price: int, time_ns: int) -> None:
        if (missed := self._missed.get(event.order_id)) is None:
            return
        self.count += 1
        step, children = _step(event), self._children.values()
        slow = Counter(each.venue for each, sent_ns in children if time_ns - sent_ns >= SECOND_NS)
        for venue, alive_ns in self._alive_ns.items():
            levels = self._side(venue, event) if time_ns - alive_ns < _LIVE_NS else {}
            prices = [each for each, shares in levels.items() if shares]
            if levels and not slow[venue]:
                prices.append(max(levels, key=lambda each: each * step) + step)
            better = (each for each in prices if each * step < price * step)
            self.wrong += [(event, venue, each) for each in better if (venue, each) not in missed]


def _step(event: Any) -> int:
    return TICK if event.side == BUY else -TICK


def _judged(world: World) -> _Judge:
    judge = _Judge()
    in_log_order(world, judge.report, judge.take)
    return judge


@view
async def better_prices_that_routing_passed(world: World) -> Rows:
    return _judged(world).wrong, []


@tally
def sweeps_of_venues(world: World) -> dict[str, int]:
    return {"trades and children judged by the venues' depth": _judged(world).count}
