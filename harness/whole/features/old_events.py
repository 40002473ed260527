"""The nodes lose their old events, and services start with empty folders."""

from __future__ import annotations

import shutil
from typing import Final

from replicated_exchange.exchange.config.process_table import POST_TRADE
from replicated_exchange.harness.old_events import delete_events
from replicated_exchange.harness.whole.checks import check, views_of
from replicated_exchange.harness.whole.features.fix import DropCopy
from replicated_exchange.harness.whole.registry import after_rounds, before_round, tally
from replicated_exchange.harness.whole.views import Gateway, MarketData
from replicated_exchange.harness.whole.world import World

_EMPTIED: Final = ("gateway-web-2", "marketdata", "gateway-drop-copy")


def _losses(world: World) -> tuple[str, ...]:
    options: tuple[tuple[str, ...], ...] = (("events", "folders"), ("folders",), ())
    return world.draw.pick("losses", *options)


async def delete_old_events(world: World) -> None:
    """The nodes lose their events and feed messages in the middle of a day. A day must start next:
    market data cannot fill a gap before, because it needs the feed from a day's start."""
    await world.exchange.settle()
    world.note("the nodes lose their events")
    # Real events are days old when they go. By then surveillance has a later checkpoint, which it
    # also writes when it stops, and the disks have all files.
    for process in world.config.processes(POST_TRADE):
        await world.exchange.terminate(process.name)
        await world.restart(process.name)
    world.first_kept = await delete_events(world.exchange)
    world.first_whole_day = world.truth.day + 1
    for pair in world.pairs:  # by then the nodes have a later state of the FIX sessions, too
        name, _ = await world.exchange.whole_pair(pair)
        await world.exchange.terminate(name)
        await world.restart(name)
    world.write_back()


@before_round
async def lose_old_events(world: World) -> None:
    if world.round % 2 == 0 and "events" in _losses(world):
        await delete_old_events(world)


@after_rounds
async def start_with_empty_folders(world: World) -> None:
    if "folders" not in _losses(world):
        return
    emptied = [*_EMPTIED, *["marketdata-2"] * world.draw.has_spares]
    await world.kill(*emptied)
    for name in emptied:
        shutil.rmtree(world.config.data_dir / name)
    await world.restart(*emptied)
    gateway = Gateway(world, 2, world.first_kept, world.first_whole_day)
    market_data = MarketData(world, world.config.addresses, world.first_whole_day)
    views = views_of({"a new web gateway": gateway}, {"new market data": market_data})
    if world.draw.has_spares:  # the session of the drop copy continues
        await check(world, views)
        return
    drop_copy = DropCopy(world, since=world.first_kept)
    await drop_copy.start()
    try:
        await check(world, views | {"a new drop copy": drop_copy.told})
    finally:
        await drop_copy.stop()


@tally
def losses(world: World) -> dict[str, int]:
    return {
        "deleted events": world.first_kept - 1,
        "starts with empty folders": len(_EMPTIED) * ("folders" in _losses(world)),
    }
