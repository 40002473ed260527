"""Days with a schedule and without, and what every run has in them."""

from __future__ import annotations

from collections import Counter
from datetime import datetime
from typing import Any

from replicated_exchange.harness.whole.client import Rows
from replicated_exchange.harness.whole.days import night
from replicated_exchange.harness.whole.draw import Draw
from replicated_exchange.harness.whole.registry import before_round, settings, tally, view
from replicated_exchange.harness.whole.world import World
from replicated_exchange.oms import events as e


@settings
def schedule(draw: Draw) -> dict[str, Any]:
    """In both zones, the scheduled hours have the date of UTC."""
    zone = draw.pick("time zone", "UTC", "America/New_York")
    return {"trading_day": {"enabled": draw.pick("schedule", True, False), "time_zone": zone}}


@before_round
async def start_another_day(world: World) -> None:
    """Round N starts on day N or later, and not on a day whose first events are gone."""
    if world.truth.day < max(world.round, world.first_whole_day):
        async with night(world):
            pass


@before_round
async def wait_for_midnight(world: World) -> None:
    """Without a schedule, every second round has a midnight among its first trades and faults."""
    if world.round % 2 == 0 and not world.config.trading_day.enabled:
        await world.catch_up()
        early_ns = world.draw.chance(f"midnight {world.round}").randrange(5 * 10**8, 2 * 10**9)
        await world.jump_to(world.truth.date_ends_ns - early_ns)


@view
async def trade_dates(world: World) -> Rows:
    """Each trade has the date of its time."""
    truth, zone = world.truth, world.config.trading_day.time_zone
    times = {number: trade.time_ns // 10**9 for number, trade in truth.trades.items()}
    dates = [(n, int(f"{datetime.fromtimestamp(at, zone):%Y%m%d}")) for n, at in times.items()]
    return [*truth.dates.items()], dates


@view
async def accepted_once(world: World) -> Rows:
    """No copy of a request has made a second order."""
    records = world.truth.records_of(e.OrderAccepted, e.OrderReplaced)
    names = Counter((each.day, each.event.owner, each.event.cl_ord_id) for each in records)
    return [name for name, times in names.items() if times > 1], []


@tally
def trading(world: World) -> dict[str, int]:
    truth = world.truth
    replaced = {order.now.owner for order in truth.orders.values() if len(order.versions) > 1}
    return {
        "days with a schedule": truth.day * world.config.trading_day.enabled,
        "days without a schedule": truth.day * (not world.config.trading_day.enabled),
        "midnights in a trading day": truth.midnights,
        "orders": len(truth.orders),
        "trades": len(truth.trades),
        "sessions that replaced orders": len(replaced),
        "activated exits": len(truth.records_of(e.OrderActivated)),
    }
