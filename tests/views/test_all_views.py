"""Every view equals what the nodes have, whatever has failed and whatever operators have done."""

from __future__ import annotations

import asyncio
import os
import time
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from itertools import zip_longest
from math import inf

import pytest
from actions import FAILURES, OPERATIONS, delete_old_events
from followers import DropCopy, followers, set_routing
from traders import traders
from views import MARKET_VIEWS, WEB_VIEWS, Gateway, MarketData, store_rows, volumes_of_the_model
from world import NO_ANSWER, USERS, a_world

from harness.deadlines import scaled
from oms.events import OrderActivated, OrderExecutedAway, OrderReleased

SEED = int(os.environ.get("VIEWS_SEED", "1"))
ROUNDS = int(os.environ.get("VIEWS_ROUNDS", "2"))
"""Two rounds together have each operation and each failure."""
TRADING_S = 1.0
"""Undisturbed trading before each action."""
AGREEMENT_S = 30.0
"""How long a view may lag behind. Candles and the list of instruments take a few seconds."""
READERS = 8
"""Views that are read at the same time."""


@asynccontextmanager
async def running(parts, *, finishes_steps):
    """Repeat the steps of all parts. An error in one of them ends the test."""
    is_over = False

    async def repeat(part):
        while not is_over:
            await part.step()

    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(repeat(part)) for part in parts]
        yield
        is_over = True
        for task in () if finishes_steps else tasks:
            task.cancel()


def halves(actions, chance):
    """Endlessly: a random half of the actions, and then the other half."""
    while True:
        shuffled = chance.sample(actions, len(actions))
        yield from (shuffled[::2], shuffled[1::2])


async def one_by_one(world, actions, chance):
    for action in actions:
        await asyncio.sleep(TRADING_S * chance.uniform(0.5, 1.5))
        print(f"{time.strftime('%X')} {action.__name__}")
        await action(world, chance)
    await asyncio.sleep(TRADING_S)


def views_of(gateways, market_data):
    """The views of these processes, by name."""
    views = {}
    for place, gateway in gateways.items():
        for view in WEB_VIEWS:
            views |= {
                f"{view.__name__} of {a} at {place}": partial(view, gateway, a) for a in USERS
            }
    for place, process in market_data.items():
        for view in MARKET_VIEWS:
            views[f"{view.__name__} at {place}"] = partial(view, process)
    return views


async def difference(view):
    """The first row in which a view is wrong; "" if there is none."""
    try:
        seen, expected = await view()
    except NO_ANSWER as error:
        return repr(error)
    for place, (one, other) in enumerate(zip_longest(seen, expected)):
        if one != other:
            counts = f"it has {len(seen)} rows and should have {len(expected)}"
            return f"{counts}; row {place}\n    is        {one}\n    should be {other}"
    return ""


async def differences(views, names):
    """The differences of those of the named views that have one."""
    found, waiting = {}, iter(names)

    async def read():
        for name in waiting:
            found[name] = await difference(views[name])

    async with asyncio.TaskGroup() as group:
        for _ in range(READERS):
            group.create_task(read())
    return {name: found[name] for name in names if found[name]}


async def check(world, views):
    """Each view must agree with the nodes at one and the same event of an order."""
    wrong, checked_at, deadline_s, was_late = {}, None, inf, False
    while True:
        await world.catch_up()
        if checked_at != len(world.truth.records):  # at first, and after a late request
            wrong, checked_at, deadline_s = views, len(world.truth.records), inf
        elif not wrong:
            return
        elif was_late:
            raise AssertionError("\n".join(f"{name}: {text}" for name, text in wrong.items()))
        was_late = time.monotonic() > deadline_s
        wrong = await differences(views, wrong)
        deadline_s = min(deadline_s, time.monotonic() + scaled(AGREEMENT_S))
        await asyncio.sleep(0.2)


async def play_rounds(world, trading, following):
    operations, failures = world.chance("operations"), world.chance("failures")
    plans = zip(halves(OPERATIONS, operations), halves(FAILURES, failures), strict=False)
    gateways = {"web gateway 1": Gateway(world, 1), "web gateway 2": Gateway(world, 2)}
    market_data = {
        "the witness": MarketData(world, world.witness.config.addresses),
        "market data": MarketData(world, world.config.addresses),
    }
    views = views_of(gateways, market_data)
    views["the model"] = partial(volumes_of_the_model, world)
    views["the store"] = partial(store_rows, world)
    views |= {part.name: part.told for part in (*trading, *following)}
    for number in range(ROUNDS):
        if number % 2:
            await delete_old_events(world)
        if number >= 2:
            set_routing(world, protects=number % 4 >= 2)
        to_operate, to_fail = next(plans)
        async with running(trading, finishes_steps=True), asyncio.TaskGroup() as group:
            group.create_task(one_by_one(world, to_operate, operations))
            group.create_task(one_by_one(world, to_fail, failures))
        await check(world, views)
        print(f"{time.strftime('%X')} {len(views)} views agree at event {world.truth.last_seq}")
        world.symbols += world.resting
        world.resting.clear()


async def check_new_processes(world):
    """They have lost their folders, and the nodes no longer have the first events."""
    names = ("gateway-web-2", "marketdata", "gateway-drop-copy")
    for name in names:
        await world.exchange.kill(name)
    await asyncio.gather(*(world.restart(name, is_new=True) for name in names))
    gateways = {"a new web gateway": Gateway(world, 2, world.first_kept, world.first_whole_day)}
    market_data = MarketData(world, world.config.addresses, world.first_whole_day)
    views = views_of(gateways, {"new market data": market_data})
    drop_copy = DropCopy(world, since=world.first_kept)
    await drop_copy.start()
    try:
        await check(world, views | {"a new drop copy": drop_copy.told})
    finally:
        await drop_copy.stop()


async def play(folder, seed):
    async with a_world(folder, seed) as world:
        async with AsyncExitStack() as stack:
            trading, following = traders(world), followers(world)
            for part in (*following, *trading):
                await part.start()
                stack.push_async_callback(part.stop)
            async with running(following, finishes_steps=False):
                await play_rounds(world, trading, following)
        await check_new_processes(world)
        return world


def first_error(error):
    return first_error(error.exceptions[0]) if isinstance(error, ExceptionGroup) else error


@pytest.mark.processes
@pytest.mark.parametrize("seed", [SEED])
def test_every_view_equals_what_the_nodes_have(tmp_path, seed):
    try:
        world = asyncio.run(play(tmp_path, seed))
    except ExceptionGroup as group:
        raise first_error(group) from None
    truth = world.truth
    orders = truth.orders.values()
    print(f"{len(orders)} orders, {len(truth.trades)} trades, {truth.day} days; {world.counts}")
    # A run in which little has happened proves little.
    replaced = {order.now.owner for order in orders if len(order.versions) > 1}
    assert len(replaced) >= 5, f"only {replaced} have replaced orders"
    assert len(truth.trades) > 100
    assert truth.busted
    assert truth.records_of(OrderActivated), "no exit was activated"
    assert truth.records_of(OrderReleased), "no order was delayed"
    away = truth.records_of(OrderExecutedAway)
    assert away, "no order was filled at another venue"
    assert ROUNDS < 4 or any(each.event.link for each in away), "no linked order was routed"
    assert world.counts["lists read during trading"] > 10
    assert world.first_kept > 1
