"""A database that is gone, events that no node can read, and damage in the archive."""

import asyncio
import json
import shutil

import pytest
from running_store import SESSIONS
from support.damaged_files import flip_at, ruin
from support.embedded import new_embedded_exchange, started
from test_damaged_databases import ALERTS, ALONE, HISTORY, STORE, until_repaired
from test_posttrade_spare import FIRST, NODES, PAIR, SPARE, check_store

from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.reader import EventReader, Position
from replicated_exchange.cluster.storage.database import damage_of
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.exchange.data_files import unknown_files
from replicated_exchange.exchange.supervision.obstacles import why_no_records
from replicated_exchange.harness.bench.reader import fill
from replicated_exchange.harness.local import WITH_WEB
from replicated_exchange.posttrade import file_transfer

pytestmark = pytest.mark.embedded
WITH_ARCHIVE = ALONE | {"archive.folder": '"archive"'}


@pytest.fixture(autouse=True)
def any_disk_has_room(monkeypatch):
    monkeypatch.setattr(file_transfer, "ROOM_BYTES", 0)


def remove(data, pattern):
    paths = [*data.glob(f"{pattern}*")]
    assert paths
    for path in paths:
        path.unlink()


async def damage(exchange):
    return [each for each in (await exchange.verb("status"))["warnings"] if "damaged" in each]


@pytest.mark.parametrize("runs", [True, False], ids=["running", "stopped"])
@pytest.mark.parametrize(
    ("name", "file"), [("gateway-web-1", "events.db"), ("marketdata", "candles-")]
)
async def test_a_backup_says_that_it_lacks_a_removed_database(tmp_path, name, file, runs):
    async with started(new_embedded_exchange(tmp_path / "x", WITH_WEB), *NODES) as exchange:
        assert (await exchange.verb("backup", tmp_path / "never started"))["damaged"] == []
        await exchange.start_only(name)
        await fill(exchange.config, SESSIONS, 5, 10)
        assert (await exchange.verb("backup", tmp_path / "whole"))["damaged"] == []
        assert await damage(exchange) == []
        if not runs:
            await exchange.terminate(name)
        remove(folder := exchange.config.data_dir / name, file)
        refusal = await exchange.refusal("backup", tmp_path / "b")
        assert "is NOT in the backup: the file is missing" in refusal
        assert [*folder.glob("damage-*")]
        verified = await exchange.command("recovery", "verify", str(tmp_path / "b"))
        assert (verified.returncode, "the file is missing" in verified.stdout) == (1, True)
        [warning] = await damage(exchange)
        assert f"--process {name}" in warning

        if runs:
            await exchange.terminate(name)
        await exchange.verb("recovery", "set-aside", name, "--yes")
        assert await damage(exchange) == []
        await exchange.verb("restore", tmp_path / "whole", "--process", name, "--yes")
        await exchange.start_only(name)
        assert (await exchange.verb("backup", tmp_path / "again"))["damaged"] == []


async def test_status_misses_the_whole_folder_of_a_running_gateway(tmp_path):
    async with started(new_embedded_exchange(tmp_path, WITH_WEB), *NODES, "gateway-web-1") as one:
        shutil.rmtree(one.config.data_dir / "gateway-web-1")
        [warning] = await damage(one)
        assert "the file is missing" in warning


async def test_the_post_trade_process_rebuilds_what_is_removed_while_it_runs(tmp_path):
    async with started(new_embedded_exchange(tmp_path / "x", ALONE), *NODES, FIRST) as exchange:
        data, names = exchange.config.data_dir, (STORE, HISTORY, ALERTS)
        await fill(exchange.config, SESSIONS, 20, 10)
        trades = (await check_store(exchange, FIRST))["trades"]
        await asyncio.sleep(10)
        for name in names:
            remove(data, name)
        await exchange.until(
            lambda: all((data / e).exists() and not damage_of(data / e) for e in names), "repaired"
        )
        assert all((data / name).with_name("damaged").is_dir() for name in names)
        assert (await check_store(exchange, FIRST))["trades"] == trades

        await exchange.terminate(FIRST)
        for name in names:
            remove(data, name)
        refusal = await exchange.refusal("backup", tmp_path / "b")
        assert refusal.count("the file is missing") == len(await damage(exchange)) == 3


async def test_a_backup_takes_the_store_of_the_spare_for_a_removed_one(tmp_path):
    async with started(new_embedded_exchange(tmp_path / "x", PAIR), *NODES, FIRST, SPARE) as one:
        await fill(one.config, SESSIONS, 20, 10)
        await asyncio.sleep(5)
        assert await damage(one) == []
        await one.terminate(SPARE)
        await one.terminate(FIRST)
        remove(one.config.data_dir, STORE)
        assert (await one.verb("backup", tmp_path / "b"))["damaged"] == []
        assert (tmp_path / "b" / STORE).exists()
        assert len(await damage(one)) == 1


async def last_event(exchange):
    return (await EventReader("test", node_addresses(exchange.config)).extent()).end.number


async def trade_around_a_block(exchange):
    """Return each node's file of events, with the end of a block in its middle."""
    ends = []
    for _ in range(3):
        await fill(exchange.config, SESSIONS, 20, 10)
        await asyncio.sleep(5)
        await exchange.verb("cluster", "snapshot")
        ends.append([(path, path.stat().st_size) for path in event_files(exchange)])
    return ends[1]


def event_files(exchange):
    return sorted(exchange.config.data_dir.glob("node-*/events/events-*.evt"))


async def damage_everywhere(exchange, block_ends):
    """Return the numbers of the events that no node can read afterwards."""
    for path, size in block_ends:
        flip_at(path, size - 20)
    for name in NODES:  # they have recent events in memory
        await exchange.terminate(name)
    await exchange.start_only(*NODES)
    reader, lost = EventReader("test", node_addresses(exchange.config)), []
    for number in range(1, await last_event(exchange) + 1):
        try:
            [_ async for _ in reader.batches(Position(number=number - 1), Position(number=number))]
        except ClientRefused:
            lost.append(number)
    assert lost
    return lost


async def test_a_rebuild_takes_unreadable_events_from_the_archive(tmp_path):
    async with started(new_embedded_exchange(tmp_path, WITH_ARCHIVE), *NODES, FIRST) as exchange:
        data, block = exchange.config.data_dir, await trade_around_a_block(exchange)
        before = await exchange.output("report", "trades", "--csv")
        await exchange.verb("records", "archive", "flush")
        await exchange.terminate(FIRST)
        await damage_everywhere(exchange, block)
        for name, table in ((STORE, "trades"), (HISTORY, "chunks")):
            ruin(data / name, table)
            await exchange.command("recovery", "verify", str((data / name).parent))
        exchange.spawn(FIRST)
        for name in (STORE, HISTORY):
            await until_repaired(data / name)
        await asyncio.sleep(10)
        assert await exchange.output("report", "trades", "--csv") == before


async def test_without_an_archive_the_advice_leads_past_unreadable_events(tmp_path):
    async with started(new_embedded_exchange(tmp_path, ALONE), *NODES, FIRST) as exchange:
        config, block = exchange.config, await trade_around_a_block(exchange)

        async def obstacle():
            await asyncio.sleep(20)
            return await asyncio.to_thread(why_no_records, config, FIRST)

        assert await obstacle() == ""
        end = await last_event(exchange)
        await exchange.terminate(FIRST)
        lost = await damage_everywhere(exchange, block)
        ruin(config.data_dir / STORE, "trades")
        await exchange.command("recovery", "verify", str(config.data_dir / "store"))
        exchange.spawn(FIRST)
        advice = await obstacle()
        assert "No good copy is in reach" in advice
        assert f"`exchange recovery set-aside {config.data_dir / 'store'}`" in advice

        await exchange.terminate(FIRST)
        await exchange.verb("recovery", "set-aside", config.data_dir / "store", "--yes")
        exchange.spawn(FIRST)
        advice = await obstacle()
        assert ("skip-gap" in advice, "\n" in advice) == (True, False)
        done = await exchange.verb("recovery", "skip-gap", "--yes")
        gaps = {each["part"]: (each["first_event_seq"], each["event_seq"]) for each in done["gaps"]}
        assert gaps["store"] == gaps["clearing"] == (lost[0], lost[-1])
        assert await obstacle() == ""
        parts = (await exchange.verb("status"))["posttrade"]["parts"]
        assert min(parts[name]["event_seq"] for name in ("store", "clearing")) >= end


async def test_status_warns_of_a_damaged_archive_until_that_day_passes(tmp_path):
    async with started(new_embedded_exchange(tmp_path, WITH_ARCHIVE), *NODES, FIRST) as exchange:
        verify, folder = ("records", "archive", "verify"), exchange.config.archive.folder
        await fill(exchange.config, SESSIONS, 20, 10)
        await exchange.verb("records", "archive", "flush")
        await exchange.verb(*verify)
        copy = shutil.copytree(folder, tmp_path / "copy")
        name = min(folder.glob("days/**/*events*")).relative_to(folder)
        for each in (folder, copy):
            (each / name).chmod(0o600)

        flip_at(copy / name, 30)
        assert (await exchange.command(*verify, str(copy))).returncode == 1
        assert await damage(exchange) == []
        flip_at(copy / name, 30)

        flip_at(folder / name, 30)
        done = await exchange.command(*verify)
        assert (done.returncode, "The archive is damaged" in done.stdout) == (1, True)
        await exchange.verb(*verify, copy)
        await exchange.command(*verify, "--to", "2000-01-01")
        [warning] = await damage(exchange)
        assert (name.name in warning, "The archive is damaged" in warning) == (True, True)
        assert [*unknown_files(exchange.config.data_dir)] == []

        flip_at(folder / name, 30)
        await exchange.verb(*verify, folder)
        assert await damage(exchange) == []


async def test_the_restore_of_a_process_names_only_its_own_destinations(tmp_path):
    keys = WITH_WEB | ALONE | {"archive.folder": json.dumps(str(tmp_path / "shared"))}
    exchange = new_embedded_exchange(tmp_path / "x", keys)
    async with started(exchange, *NODES, FIRST, "gateway-web-1"):
        await exchange.verb("backup", tmp_path / "b")
    restore = "restore", str(tmp_path / "b"), "--yes"
    await exchange.verb("recovery", "set-aside", "gateway-web-1", "--yes")
    assert "TAKEN OVER" not in await exchange.output(*restore, "--process", "gateway-web-1")
    said = await exchange.output(*restore, "--process", "posttrade")
    assert ("TAKEN OVER" in said, "archive: " in said, "feed " in said) == (True, True, False)
    shutil.rmtree(exchange.config.data_dir)
    refusal = await exchange.refusal(*restore)
    assert ("--take-over" in refusal, "\\n" in refusal) == (True, False)
