"""Damage in a database of the post-trade process is reported, and repaired where that loses
nothing."""

import asyncio
import pickle
import shutil
import sqlite3
from contextlib import closing
from dataclasses import replace

import pytest
from clearing_lab import rows_in
from running_store import SESSIONS
from support.damaged_files import ruin
from support.embedded import new_embedded_exchange, started
from test_posttrade_spare import FIRST, NODES, PAIR, SPARE, check_store, process, until_it_says

from replicated_exchange.cluster.storage import slow_reading
from replicated_exchange.cluster.storage.database import damage_of, mark_damaged
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.exchange.connections.http_client import get_text
from replicated_exchange.exchange.data_files import unknown_files
from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.exchange.wiring.posttrade_parts import store_writer
from replicated_exchange.harness.bench.reader import fill
from replicated_exchange.harness.local import WITH_POST_TRADE, new_local_exchange, wait_for
from replicated_exchange.harness.old_events import small_event_files
from replicated_exchange.posttrade import file_transfer, repair
from replicated_exchange.posttrade.consumer import Unavailable

STORE, HISTORY, ALERTS = "store/store.db", "history/days.db", "surveillance/alerts.db"
ALONE = WITH_POST_TRADE | {"risk.enabled": "true", "surveillance.enabled": "true"}


@pytest.fixture(autouse=True)
def any_disk_has_room(monkeypatch):
    monkeypatch.setattr(file_transfer, "ROOM_BYTES", 0)


def count(path, table):
    with closing(sqlite3.connect(f"file:{path}?immutable=1", uri=True)) as db:
        return db.execute(f"SELECT count(*) FROM {table}").fetchone()[0]


async def until_repaired(path):
    async def is_whole():
        return (path.parent / "damaged" / path.name).exists() and not damage_of(path)

    await wait_for(is_whole, f"{path} is repaired", 120, poll_s=0.1)


async def gauge(exchange, name, part):
    page = await get_text(process(exchange, name).http, "/metrics")
    return float(page.partition(f'exchange_copy_damaged{{part="{part}"}} ')[2].split()[0])


async def damage_warnings(exchange):
    return [each for each in (await exchange.verb("status"))["warnings"] if ": damaged " in each]


async def start_with_small_files(exchange):
    with small_event_files(2_048):
        await asyncio.gather(*map(exchange.restart, NODES))


async def trade_until_events_are_deleted(exchange):
    for _ in range(6):
        await fill(exchange.config, SESSIONS, 100, 10)
        await asyncio.sleep(2)
    await exchange.until(
        lambda: min(node.events.first_event_seq for node in exchange.nodes()) > 1, "events are gone"
    )


async def serve_with_a_ruined_store(exchange, table="trades"):
    await exchange.terminate(SPARE)
    await exchange.terminate(FIRST)
    ruin(path := exchange.config.data_dir / STORE, table)
    await exchange.start_only(FIRST)
    return path


@pytest.mark.embedded
async def test_the_spare_takes_over_and_sends_what_no_event_has_any_more(tmp_path):
    exchange = new_embedded_exchange(tmp_path, PAIR)
    await start_with_small_files(exchange)
    async with started(exchange, FIRST, SPARE):
        await trade_until_events_are_deleted(exchange)
        before = (await exchange.output("report", "trades", "--csv")).splitlines()
        path = await serve_with_a_ruined_store(exchange)
        ruined = path.stat().st_ino
        assert (await gauge(exchange, FIRST, "store"), await damage_warnings(exchange)) == (0, [])

        assert "is damaged" in await exchange.refusal("report", "trades")
        await asyncio.sleep(30)
        [warning] = await damage_warnings(exchange)
        assert "sends none" in warning
        assert "exchange restore BACKUP --process store" in warning
        assert await gauge(exchange, FIRST, "store") == 1

        exchange.spawn(SPARE)
        await until_repaired(path)
        assert await exchange.whole_pair(FIRST) == (SPARE, FIRST)
        assert (await gauge(exchange, FIRST, "store"), await damage_warnings(exchange)) == (0, [])
        assert (path.parent / "damaged" / path.name).stat().st_ino == ruined
        await exchange.terminate(SPARE)
        await until_it_says(exchange, FIRST, "serves")
        assert (await exchange.output("report", "trades", "--csv")).splitlines() == before
        assert (await exchange.verb("clearing", "check"))["is_ok"]
        assert [*unknown_files(exchange.config.data_dir)] == []


@pytest.mark.embedded
async def test_a_spare_on_another_machine_finds_its_damage_and_fetches_copies(
    tmp_path, monkeypatch
):
    exchange = new_embedded_exchange(tmp_path, PAIR, tls=True)
    there = replace(exchange.config, data_dir=tmp_path / "another machine")
    async with started(exchange, *NODES, FIRST):
        exchange.spawn(SPARE, there)
        await until_it_says(exchange, SPARE, "ready to take over")
        await exchange.terminate(SPARE)
        tables = {STORE: "clearing_netted", HISTORY: "busts", ALERTS: "account_changes"}
        for name, table in tables.items():
            ruin(there.data_dir / SPARE / name, table)

        async def fail(*_):
            raise Unavailable("no rebuild")

        monkeypatch.setattr(repair._Repair, "_rebuild", fail)
        monkeypatch.setattr(slow_reading, "is_wanted", lambda: True)
        monkeypatch.setattr(slow_reading, "FIRST_PASS_S", 1)
        exchange.pause(FIRST)
        exchange.spawn(SPARE, there)
        await until_it_says(exchange, SPARE, "is damaged")
        exchange.resume(FIRST)
        for name in tables:
            await until_repaired(there.data_dir / SPARE / name)
        await until_it_says(exchange, SPARE, "ready to take over")
        assert await damage_warnings(exchange) == []


@pytest.mark.embedded
async def test_without_a_spare_all_three_are_rebuilt_after_verify_has_found_them(tmp_path):
    async with started(new_embedded_exchange(tmp_path, ALONE), *NODES, FIRST) as exchange:
        data, location = exchange.config.data_dir, store_location(exchange.config)
        await fill(exchange.config, SESSIONS, 50, 10)
        for words in (("market", "end-day"), ("clearing", "settle")):
            await exchange.verb(*words)
        await check_store(exchange, FIRST)
        ledger = rows_in(location)
        await exchange.terminate(FIRST)
        chunks = count(data / HISTORY, "chunks")
        for name, table in ((STORE, "trades"), (HISTORY, "chunks"), (ALERTS, "notes")):
            ruin(data / name, table)
            assert (
                await exchange.command("recovery", "verify", str((data / name).parent))
            ).returncode
        assert len(await damage_warnings(exchange)) == 3
        assert "is damaged" in await exchange.refusal("clearing", "fails")

        exchange.spawn(FIRST)
        for name in (STORE, HISTORY, ALERTS):
            await until_repaired(data / name)
        assert (await check_store(exchange, FIRST))["trades"]
        assert rows_in(location) == ledger
        assert (await damage_warnings(exchange), [*unknown_files(data)]) == ([], [])
        await exchange.terminate(FIRST)
        assert bool(count(data / HISTORY, "chunks")) == bool(chunks) is True


@pytest.mark.embedded
async def test_the_only_copy_stays_until_the_remedy_that_status_names(tmp_path):
    exchange = new_embedded_exchange(tmp_path, ALONE | {"store.holds_events": "true"})
    await start_with_small_files(exchange)
    async with started(exchange, FIRST):
        await trade_until_events_are_deleted(exchange)
        before = await exchange.output("report", "trades", "--csv")
        await exchange.verb("backup", tmp_path / "backup")
        await exchange.terminate(FIRST)
        ruin(path := exchange.config.data_dir / STORE, "trades")
        await exchange.start_only(FIRST)
        assert "store.db is NOT in the backup" in await exchange.refusal(
            "backup", tmp_path / "next"
        )
        await asyncio.sleep(20)
        [warning] = await damage_warnings(exchange)
        assert "run `exchange restore BACKUP --process store`" in warning
        assert "is damaged" in await exchange.refusal("report", "orders")
        assert not (path.parent / "damaged").exists()

        await exchange.terminate(FIRST)
        await exchange.verb("restore", tmp_path / "backup", "--process", "store", "--yes")
        await exchange.start_only(FIRST)
        assert await exchange.output("report", "trades", "--csv") == before
        assert await damage_warnings(exchange) == []


@pytest.mark.embedded
async def test_a_backup_takes_the_intact_copy_and_says_if_there_is_none(tmp_path):
    async with started(
        new_embedded_exchange(tmp_path / "x", PAIR), *NODES, FIRST, SPARE
    ) as exchange:
        data = exchange.config.data_dir
        await fill(exchange.config, SESSIONS, 20, 10)
        trades = (await check_store(exchange, FIRST))["trades"]
        await asyncio.sleep(5)
        await exchange.terminate(SPARE)
        await exchange.terminate(FIRST)
        ruin(data / STORE, "trades")
        for name in ("finds it", "knows it"):
            facts = await exchange.verb("backup", tmp_path / name)
            assert (facts["damaged"], count(tmp_path / name / STORE, "trades")) == ([], trades)
            assert damage_of(data / STORE)
            await exchange.verb("recovery", "verify", tmp_path / name)
        ruin(data / SPARE / STORE, "orders")
        assert "is NOT in the backup" in await exchange.refusal("backup", tmp_path / "none")
        assert len(await damage_warnings(exchange)) == 2
        shutil.rmtree(data / SPARE / "store")
        with closing(store_writer(replace(exchange.config, of_spare=True))) as empty:
            empty.open()
        assert "is NOT in the backup" in await exchange.refusal("backup", tmp_path / "empty")


@pytest.mark.embedded
async def test_a_backup_prefers_the_store_without_a_gap_and_else_names_the_gap(tmp_path):
    async with started(
        new_embedded_exchange(tmp_path / "x", PAIR), *NODES, FIRST, SPARE
    ) as exchange:
        await fill(exchange.config, SESSIONS, 5, 10)
        await asyncio.sleep(5)
        for gaps, folder in enumerate((exchange.config.data_dir, exchange.config.data_dir / SPARE)):
            with closing(sqlite3.connect(folder / STORE)) as db, db:
                db.execute("INSERT INTO gaps VALUES (9, 3, 0, 0, 1)")
            done = await exchange.command("backup", str(backup := tmp_path / str(gaps)))
            assert count(backup / STORE, "gaps") == gaps
            assert ("lack 7 events" in done.stderr) == bool(gaps)


@pytest.mark.embedded
async def test_damage_in_the_source_of_a_copy_is_noted_there_and_never_passed_on(tmp_path):
    exchange = new_embedded_exchange(tmp_path, PAIR)
    await start_with_small_files(exchange)
    async with started(exchange, FIRST, SPARE):
        await trade_until_events_are_deleted(exchange)
        path = await serve_with_a_ruined_store(exchange)
        mark_damaged(of_spare := exchange.config.data_dir / SPARE / STORE, "a finding")
        exchange.spawn(SPARE)
        await asyncio.sleep(40)
        warnings = await damage_warnings(exchange)
        assert ["No good copy" in each for each in warnings] == [True, True]
        assert not any((each.parent / "damaged").exists() for each in (path, of_spare))


def test_a_helper_process_can_report_the_refusal(tmp_path):
    error = mark_damaged(tmp_path / "alerts.db", "a finding")
    copy = pickle.loads(pickle.dumps(error))  # noqa: S301
    assert (type(copy), str(copy)) == (type(error), str(error))


@pytest.mark.parametrize("renames", range(4))
def test_a_replacement_that_is_interrupted_leaves_the_note(tmp_path, monkeypatch, renames):
    path, copy, rename = tmp_path / "store.db", tmp_path / "copy", RealDisk.rename
    for name in ("store.db", "store.db-wal", "store.db-shm"):
        (tmp_path / name).write_text("old")
    copy.write_text("new")
    mark_damaged(path, "a finding")
    allowed = iter(range(renames))

    def failing(disk, source, target):
        if next(allowed, None) is None:
            raise OSError("the power fails")
        rename(disk, source, target)

    with monkeypatch.context() as patch, pytest.raises(OSError, match="power"):  # noqa: PT012
        patch.setattr(RealDisk, "rename", failing)
        repair.replace_file(path, copy)
    assert damage_of(path)
    kept = repair.replace_file(path, copy)
    assert (path.read_text(), damage_of(path), len([*kept.iterdir()])) == ("new", None, 3)
    assert sorted(each.name for each in tmp_path.iterdir()) == ["damaged", "store.db"]


@pytest.mark.processes
async def test_real_processes_repair_a_store_under_load(tmp_path):
    exchange = new_local_exchange(tmp_path, PAIR)
    try:
        await asyncio.gather(*map(exchange.restart, NODES))
        await exchange.wait_until_whole()
        await asyncio.gather(*map(exchange.spawn, (FIRST, SPARE)))
        serving, waiting = await exchange.whole_pair(FIRST)
        await fill(exchange.config, SESSIONS, 300, 10)
        path = store_location(replace(exchange.config, of_spare=serving == SPARE)).path
        mark_damaged(path, "a finding")
        await fill(exchange.config, SESSIONS, 1_000, 10)
        await until_repaired(path)
        assert await exchange.whole_pair(FIRST) == (waiting, serving)
        await exchange.kill(waiting)
        await until_it_says(exchange, serving, "serves")
        assert (await check_store(exchange, serving))["trades"] > 100
    finally:
        await exchange.stop()
