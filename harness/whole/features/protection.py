"""No trade is worse than a protected price that the log knew."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from itertools import count
from random import Random
from typing import Any, Final

from replicated_exchange.harness.whole.client import Rows
from replicated_exchange.harness.whole.protected_prices import PricesAfterActions, ProtectedPrices
from replicated_exchange.harness.whole.registry import operation, tally, view
from replicated_exchange.harness.whole.trader import TICK
from replicated_exchange.harness.whole.world import BETWEEN_S, World
from replicated_exchange.matching.types import BUY, SELL, OrderType, PegType, TimeInForce
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events.routing import OF_THE_ROUTER, VenueReportRefused
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.terms import Instruction, Terms

ROUND_LOT: Final = 50
_FEES: Final = ("NORTH", 3_000, 0), ("SOUTH", -1_000, 0)
_NO_CHILD: Final = 0
_MEMBER: Final = "CLIENT3"
_ALL_AHEAD: Final = 1_000
"""Shares that reach the member's own order behind those of the traders."""
_HIDDEN: Final = int(Instruction.HIDDEN)
_SWEEP: Final = int(Instruction.INTERMARKET_SWEEP)
_BAITS: Final = (
    (OrderType.LIMIT, Terms(instructions=_HIDDEN)),
    (OrderType.LIMIT, Terms(instructions=_HIDDEN, min_qty=5)),
    (OrderType.LIMIT, Terms(instructions=_HIDDEN | int(Instruction.ROUTABLE))),
    (OrderType.LIMIT, Terms()),
    (OrderType.PEGGED, Terms(instructions=_HIDDEN, peg=int(PegType.MIDPOINT))),
    (OrderType.PEGGED, Terms(instructions=_HIDDEN, peg=int(PegType.MARKET))),
)


def set_routing(world: World, *, protects: bool) -> None:
    world.nodes.submit((CommandKind.SET_ROUTING, protects, 600_000, _FEES, (("", ROUND_LOT),)))


def report_prices(world: World, report: tuple[Any, ...]) -> None:
    """Submit a ReportVenue. It has no event, so a refused fill in the same frame marks its place
    among the events. The leader may end a log entry between the two."""
    mark = str(len(world.price_reports))
    fill = CommandKind.FILL_CHILD, OF_THE_ROUTER, report[2], _NO_CHILD, mark, 1, 1
    world.price_reports.append((world.nodes.submit_all((fill, report)), report))


@operation
async def trade_through_a_venue(world: World, chance: Random) -> None:
    """A member rests an order of each kind. When the venues have moved past it, the member trades
    against it, and then tries to pass their price behind a crossing order of one share."""
    set_routing(world, protects=True)
    names = (f"through-{world.round}-{number}" for number in count())

    def enter(side: int, kind: int, time: int, shares: int, price: int, terms: Terms) -> None:
        order = symbol, int(side), int(kind), int(time), shares, price, tuple(terms)
        world.nodes.submit((CommandKind.ENTER_ORDER, _MEMBER, 0, "", next(names), *order))

    def quote(middle: int) -> None:
        row = symbol, middle - 2 * TICK, ROUND_LOT, middle + 2 * TICK, ROUND_LOT
        for venue, *_ in _FEES:
            report_prices(
                world, (CommandKind.REPORT_VENUE, OF_THE_ROUTER, venue, True, 300, (row,))
            )

    for kind, terms in chance.sample(_BAITS * 2, 2 * len(_BAITS)):
        async with world.step():
            symbol = chance.choice(world.symbols)
            side, other, step = chance.choice(((BUY, SELL, TICK), (SELL, BUY, -TICK)))
            price = world.truth.prices.get(symbol, 100_0000) // TICK * TICK
            quote(price)
            enter(side, kind, TimeInForce.DAY, 10, price, terms)
            quote(price - 8 * step)
            taker = Terms(instructions=chance.choice((0, _SWEEP)))
            enter(other, OrderType.LIMIT, TimeInForce.IOC, _ALL_AHEAD, price - 6 * step, taker)
            enter(
                side,
                OrderType.LIMIT,
                TimeInForce.DAY,
                1,
                price - 5 * step,
                Terms(instructions=_SWEEP),
            )
            enter(side, OrderType.LIMIT, TimeInForce.IOC, 10, price + 9 * step, Terms())
            quote(price)
            world.nodes.submit((CommandKind.CANCEL_ORDERS, _MEMBER, 0, next(names), symbol, 0))
            await asyncio.sleep(BETWEEN_S / 4)


def in_log_order(
    world: World, report: Callable[[Any, int], None], take: Callable[[Any, int], None]
) -> None:
    """Give each ReportVenue to `report` and each event to `take`, with their times. A corporate
    action appears as further reports that empty its instrument."""
    actions = PricesAfterActions(report)
    late, before = None, 0
    for seq, time_ns, values in world.events:
        if late is not None and seq > before:
            actions.report(late, time_ns)
            late = None
        event = decode(values)
        if isinstance(event, VenueReportRefused) and event.child_id == _NO_CHILD:
            number, command = world.price_reports[int(event.exec_id)]
            if before := world.before_command.get(number, 0):
                late = command
            else:
                actions.report(command, time_ns)
        else:
            actions.take(event)
            take(event, time_ns)


def _judged(world: World) -> ProtectedPrices:
    prices = ProtectedPrices()
    in_log_order(world, prices.report, prices.take)
    return prices


@view
async def trades_through_protected_prices(world: World) -> Rows:
    return _judged(world).wrong, []


@tally
def protected_trades(world: World) -> dict[str, int]:
    counts = _judged(world).counts
    return {
        name: counts[name]
        for name in ("trades under protection", "orders that protection has canceled")
    }
