"""Backups are made under load and restored elsewhere. Every view of each copy equals the original
at the backup's position. Meanwhile every file that a process writes must have a kind."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import sqlite3
import subprocess
import time
from contextlib import AsyncExitStack, closing
from functools import partial
from itertools import cycle

import pytest
from actions import OPERATIONS, delete_old_events
from followers import OrderStream, Ticks
from test_all_views import check, first_error, running, views_of
from traders import OuchTrader, expected_fix_reports, fix_reports, traders
from views import Gateway, MarketData, store_rows, volumes_of_the_model
from world import CHANGES, DROP_COPY, FEES, USERS, World, a_world

from cluster.build import run_module
from cluster.server.http_library import aiohttp
from exchange.config.process_table import PROCESSES, WITNESS
from exchange.data_files import unknown_files
from exchange.records.store_location import store_location
from gateway.fix.session_layer.store import SessionStore
from harness.deadlines import scaled
from harness.local import WITH_FIX_MARKET_DATA, new_local_exchange, wait_for
from protocols.fix import parse_message

SEED = int(os.environ.get("VIEWS_SEED", "1"))
BACKUPS = int(os.environ.get("VIEWS_BACKUPS", "2"))
"""Every second one is encrypted. The nodes lose their old events before the second, and then
before every eighth."""
TRADING_S = 0.5
OTHER_PROCESSES = WITH_FIX_MARKET_DATA | {
    "addresses.operations": '["127.0.0.1:8090"]',
    "addresses.router_http": '"127.0.0.1:9206"',
}


class Copy(World):
    """A restored exchange. Its truth is that of the original up to the position."""

    def __init__(self, original, exchange, position):
        super().__init__(original.seed, exchange, None, original.http)
        self.keys, self.began_at = original.keys, original.began_at
        for seq, time_ns, event in original.events:
            if seq <= position:
                self.truth.take(seq, time_ns, event)
                self.events.append((seq, time_ns, event))
        assert self.truth.last_seq == position

    async def catch_up(self):
        """Nobody trades."""


class TodaysOuchMessages(OuchTrader):
    """Logs in, and reads the day from its first message."""

    def first_day(self):
        return self.world.truth.day


async def stored_reports(copy, folder, name, owners):
    """What a FIX client gets if it asks for all messages again."""
    path = copy.config.data_dir / folder / f"{name}.store"
    store = SessionStore(path, is_read_only=True)
    try:
        sent = store.read_sent(1, store.next_out - 1) if store.next_out > 1 else ()
        messages = [parse_message(each.frame) for each in sent if not each.is_admin]
    finally:
        store.close()
    seen, expected = [], []
    for owner in owners:
        seen += fix_reports(one for one in messages if one.get(115) in (None, owner))
        expected += expected_fix_reports(copy.truth, owner)
    return seen, expected


async def typed(*words):
    """The JSON of a verb, which must succeed without a warning about files."""
    line = [*run_module("exchange"), *map(str, words), "--json"]
    run = partial(subprocess.run, line, capture_output=True, text=True, timeout=scaled(120))
    done = await asyncio.to_thread(run)
    assert done.returncode == 0, done
    assert "left out" not in done.stderr, done.stderr
    return json.loads(done.stdout)


async def watch_files(data, unknown):
    """Also finds most files that exist only for a moment."""
    while True:
        unknown.update(await asyncio.to_thread(lambda: list(unknown_files(data))))
        await asyncio.sleep(0.05)


async def back_up_under_load(world, operation, chance, words):
    """The market trades before and after the position."""
    trades = len(world.truth.trades)
    await wait_for(lambda: len(world.truth.trades) > trades + 20, "the market trades", 60)
    await operation(world, chance)
    await asyncio.sleep(TRADING_S)
    facts = await typed("backup", *words, "--config", world.config.source)
    await wait_for(lambda: world.truth.last_seq > facts["event_seq"] + 50, "it trades on", 60)
    return facts


async def make_backups(world, trading, folder):
    """Returns the words that name each backup, and its facts."""
    made, chance, key = [], world.chance("operations"), folder / "key"
    operations = cycle(chance.sample(OPERATIONS, len(OPERATIONS)))
    await typed("backup-key", key)
    for number in range(BACKUPS):
        operation, target = next(operations), folder / f"backup-{number}"
        if number % 8 == 1:
            await delete_old_events(world)
        options = ["--encrypt", "--key", f"{key}.pub"] * (number % 2)
        async with running(trading, finishes_steps=True):
            facts = await back_up_under_load(world, operation, chance, [target, *options])
        assert (facts["unknown"], facts["elsewhere"]) == ([], [])
        print(f"{time.strftime('%X')} {operation.__name__}, backup at event {facts['event_seq']}")
        made.append(([target, *["--key", key] * (number % 2)], facts))
        await check(world, {"the store": partial(store_rows, world)})  # before events are deleted
        world.symbols += world.resting
        world.resting.clear()
    return made


async def check_copy(original, folder, backup, facts):
    verified = await typed("verify", *backup)
    assert verified["ok"]
    exchange = new_local_exchange(folder, CHANGES, more=DROP_COPY + FEES)
    await typed("restore", *backup, "--as-copy", "--yes", "--config", exchange.config.source)
    # The original's store is ahead of the backup, as after a restore in place, and must undo that.
    location = store_location(exchange.config)
    shutil.copytree(store_location(original.config).path.parent, location.path.parent)
    with closing(sqlite3.connect(location.path)) as store, store:
        store.execute("UPDATE store SET exchange_id = ?", (location.exchange_id,))
    async with AsyncExitStack() as stack:
        stack.push_async_callback(exchange.stop)
        await exchange.start()
        copy = Copy(original, exchange, facts["event_seq"])
        views = views_of(
            {f"web gateway {number}": Gateway(copy, number) for number in (1, 2)},
            {"market data": MarketData(copy, copy.config.addresses)},
        )
        views["the model"] = partial(volumes_of_the_model, copy)
        views["the store"] = partial(store_rows, copy)
        owners = sorted({record.event.owner for record in copy.truth.records})
        views["drop copy"] = partial(stored_reports, copy, "gateway-drop-copy", "RISK1", owners)
        for name in (owner for owner in owners if owner.startswith("CLIENT")):
            views[name] = partial(stored_reports, copy, "gateway-fix", name, [name])
        following = [Ticks(copy), *(OrderStream(copy, account) for account in USERS)]
        ouch = [TodaysOuchMessages(copy, name) for name in owners if name.startswith("OUCH")]
        for part in (*following, *ouch):
            await part.start()
            stack.push_async_callback(part.stop)
            views[part.name] = part.told
        async with running(following, finishes_steps=False):
            await check(copy, views)
    assert not list(unknown_files(exchange.config.data_dir))
    print(f"{time.strftime('%X')} {len(views)} views agree at event {facts['event_seq']}")
    shutil.rmtree(folder)
    return len(copy.truth.trades)


async def play(folder, seed):
    unknown = set()
    async with AsyncExitStack() as clients:
        async with a_world(folder, seed, OTHER_PROCESSES) as world, AsyncExitStack() as stack:
            data = world.config.data_dir
            assert {process.kind for process in world.config.processes()} == {*PROCESSES} - {
                WITNESS
            }
            stack.callback(asyncio.create_task(watch_files(data, unknown)).cancel)
            trading = traders(world)
            for part in trading:
                await part.start()
                stack.push_async_callback(part.stop)
            made = await make_backups(world, trading, folder)
        unknown.update(unknown_files(data))
        assert not unknown, "each kind of file needs a row in exchange/data_files.py"
        assert (await typed("verify", data))["ok"]
        world.http = await clients.enter_async_context(aiohttp.ClientSession())
        return [await check_copy(world, folder / "copy", *backup) for backup in made]


@pytest.mark.long
@pytest.mark.processes
@pytest.mark.parametrize("seed", [SEED])
def test_every_view_of_a_restored_backup_equals_the_original(tmp_path, seed):
    try:
        trades = asyncio.run(play(tmp_path, seed))
    except ExceptionGroup as group:
        raise first_error(group) from None
    assert len(set(trades)) == BACKUPS, "the market has traded between all backups"
