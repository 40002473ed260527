"""Backups are made under load and restored elsewhere. Every view of each copy equals the original
at the backup's position. Meanwhile every file that a process writes must have a kind."""

from __future__ import annotations

import asyncio
import os
import shutil
import sqlite3
import sys
from contextlib import AsyncExitStack, closing, contextmanager
from functools import partial
from itertools import cycle
from pathlib import Path

import pytest

from replicated_exchange.cluster.client import EventBatch
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.process_table import PROCESSES, RELAY, WITNESS
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.exchange.data_files import kind_of, unknown_files
from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.gateway.fix.session_layer.store import SessionStore
from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.whole import registry
from replicated_exchange.harness.whole.checks import check, views_of
from replicated_exchange.harness.whole.client import running
from replicated_exchange.harness.whole.days import night
from replicated_exchange.harness.whole.draw import Draw
from replicated_exchange.harness.whole.features.fair_access import change_fair_access
from replicated_exchange.harness.whole.features.fix import expected_fix_reports, fix_reports
from replicated_exchange.harness.whole.features.market_data import volumes_of_the_model
from replicated_exchange.harness.whole.features.old_events import delete_old_events
from replicated_exchange.harness.whole.features.ouch import OuchTrader
from replicated_exchange.harness.whole.features.records import the_store
from replicated_exchange.harness.whole.features.web_v1 import OrderStream, Ticks
from replicated_exchange.harness.whole.run import new_config
from replicated_exchange.harness.whole.trader import Trader
from replicated_exchange.harness.whole.views import Gateway, MarketData
from replicated_exchange.harness.whole.world import USERS, World
from replicated_exchange.protocols.fix import parse_message

SEED = int(os.environ.get("VIEWS_SEED", "1"))
BACKUPS = int(os.environ.get("VIEWS_BACKUPS", "2"))
"""Every second one is encrypted. The nodes lose their old events before the second, and then
before every eighth."""
TRADING_S = 0.5
WITHOUT_SCHEDULE = {"trading_day": {"time_zone": "UTC"}}
"""A copy with a schedule would end the day of its backup at once."""
WITH_ROUTER = {"addresses.router_http": "127.0.0.1:9206"}


class Copy(World):
    """A restored exchange. Its truth is that of the original up to the position."""

    def __init__(self, original, config, folder, position):
        super().__init__(original.draw, config, folder)
        self.keys, self.began_at = original.keys, original.began_at
        for seq, time_ns, event in original.events:
            if seq <= position:
                self.take(EventBatch(time_ns, seq, 0, [(seq, event)]))
        assert self.truth.last_seq == position

    async def catch_up(self):
        """Nobody trades."""

    async def ask_nodes(self, *question):
        return await admin.ask_leader(node_addresses(self.config), *question)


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


async def typed(world, *words):
    """The JSON of a command, which must succeed without a warning about files."""
    done = await world.exchange.command(*map(str, words), as_json=True)
    assert done.returncode == 0, done
    assert "left out" not in done.stderr, done.stderr
    return done.json()


@contextmanager
def created_files(data):
    """The names of all files that Python creates meanwhile, also of those that exist only for a
    moment."""
    names, is_watching = set(), True

    def note(event, arguments):
        if is_watching and event == "open" and arguments[2] & os.O_CREAT:
            path = Path(str(arguments[0]))
            if path.is_relative_to(data) and not path.is_dir():
                names.add(path.relative_to(data))

    sys.addaudithook(note)
    try:
        yield names
    finally:
        is_watching = False


async def watch_files(data, unknown):
    """For the files of SQLite."""
    while True:
        unknown.update(unknown_files(data))
        await asyncio.sleep(1)


async def back_up_under_load(world, operation, chance, words):
    """The market trades before and after the position."""
    trades = len(world.truth.trades)
    await wait_for(lambda: len(world.truth.trades) > trades + 20, "the market trades", 60)
    await operation(world, chance)
    await asyncio.sleep(TRADING_S)
    facts = await typed(world, "backup", *words)
    await wait_for(lambda: world.truth.last_seq > facts["event_seq"] + 50, "it trades on", 60)
    return facts


async def make_backups(world, trading, folder):
    """Returns the words that name each backup, and its facts."""
    made, chance, key = [], world.draw.chance("operations"), folder / "key"
    operations = [*registry.operation]
    chance.shuffle(operations)
    operations.remove(change_fair_access)  # a copy releases the delayed orders, which then trade
    operations = cycle(operations)
    await typed(world, "backup-key", key)
    for number in range(BACKUPS):
        operation, target = next(operations), folder / f"backup-{number}"
        if number % 8 == 1:
            await delete_old_events(world)
            async with night(world):
                pass
        options = ["--encrypt", "--key", f"{key}.pub"] * (number % 2)
        async with running(trading):
            facts = await back_up_under_load(world, operation, chance, [target, *options])
        assert (facts["unknown"], facts["elsewhere"]) == ([], [])
        print(f"{operation.__name__}, backup at event {facts['event_seq']}")
        made.append(([target, *["--key", key] * (number % 2)], facts))
        await check(world, {"the store": partial(the_store, world)})  # before events are deleted
        world.symbols += world.resting
        world.resting.clear()
    return made


async def check_copy(original, folder, backup, facts):
    verified = await typed(original, "verify", *backup)
    assert verified["ok"]
    config = new_config(original.draw, folder, WITHOUT_SCHEDULE)
    await typed(original, "restore", *backup, "--as-copy", "--yes", "--config", config.source)
    if "--key" not in backup:  # a store that a restore keeps is ahead, and must undo that
        location = store_location(config)
        shutil.rmtree(location.path.parent)
        shutil.copytree(store_location(original.config).path.parent, location.path.parent)
        with closing(sqlite3.connect(location.path)) as store, store:
            store.execute("UPDATE store SET exchange_id = ?", (location.exchange_id,))
    async with AsyncExitStack() as stack:
        copy = Copy(original, config, folder, facts["event_seq"])
        stack.push_async_callback(copy.exchange.stop)
        await stack.enter_async_context(copy.http)
        await copy.exchange.start()
        views = views_of(
            {f"web gateway {number}": Gateway(copy, number) for number in (1, 2)},
            {"market data": MarketData(copy, copy.config.addresses)},
        )
        views["the model"] = partial(volumes_of_the_model, copy)
        views["the store"] = partial(the_store, copy)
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
        async with running(following):
            await check(copy, views)
    copy.check_services()
    assert not list(unknown_files(config.data_dir))
    print(f"{len(views)} views agree at event {facts['event_seq']}")
    shutil.rmtree(folder)
    return len(copy.truth.trades)


async def play(folder, seed):
    draw, unknown = Draw(seed), set()
    world = World(draw, new_config(draw, folder, WITHOUT_SCHEDULE | WITH_ROUTER), folder)
    world.nights_change_the_date = False  # a copy would close the books of its backup's date
    data = world.config.data_dir
    assert {process.kind for process in world.config.processes()} == {*PROCESSES} - {WITNESS, RELAY}
    with created_files(data) as created:
        async with world.opened(), AsyncExitStack() as stack:
            stack.callback(asyncio.create_task(watch_files(data, unknown)).cancel)
            parts = (part for of_feature in registry.clients for part in of_feature(world))
            trading = [part for part in parts if isinstance(part, Trader)]
            for part in trading:
                await part.start()
                stack.push_async_callback(part.stop)
            made = await make_backups(world, trading, folder)
    assert len(created) > 50
    unknown.update(unknown_files(data), (name for name in created if kind_of(name) is None))
    assert not unknown, "each kind of file needs a row in exchange/data_files.py"
    assert (await typed(world, "verify", data))["ok"]
    return [await check_copy(world, folder / "copy", *backup) for backup in made]


@pytest.mark.embedded(seed=SEED)
async def test_every_view_of_a_restored_backup_equals_the_original(tmp_path):
    trades = await play(tmp_path, SEED)
    assert len(set(trades)) == BACKUPS, "the market has traded between all backups"
