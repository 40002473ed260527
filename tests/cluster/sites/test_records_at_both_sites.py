"""Each site of an old exchange has all records of its own, whichever site has traded."""

import asyncio
import shutil
import sqlite3
from contextlib import asynccontextmanager, closing

import pytest
from embedded_sites import EmbeddedNetwork, embedded_sites
from support.resetting_client import ResettingClient

from replicated_exchange.exchange.connections.http_client import get_text, readiness
from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.old_events import small_event_files
from replicated_exchange.posttrade.store.connect import read_store

pytestmark = pytest.mark.embedded

KEYS = {
    "audit.checkpoint_s": "0",
    "clearing.settled_cash": "true",
    "cluster.disk_reserve_segments": "0",
    "cluster.heartbeat_ms": "200",
    "cluster.segment_bytes": str(1 << 16),
    "cluster.suspect_after_ms": "600",
    "sites.lease_s": "2",
    "sites.reopening_call_s": "1",
    "surveillance.enabled": "true",
}
PARTS = {"store", "clearing", "surveillance", "history"}


@pytest.fixture(autouse=True)
def frequent_reports(monkeypatch):
    monkeypatch.setattr("replicated_exchange.posttrade.retention_holds.REPORT_EVERY_S", 1.0)


@asynccontextmanager
async def old_exchange(folder, changes=None):
    """ACC2 fails to deliver 40 shares, and no node has the events of that day."""
    net = EmbeddedNetwork(asyncio.get_running_loop())
    with small_event_files(1 << 10):
        async with embedded_sites(folder, net, KEYS | (changes or {})) as places:
            east, west = places["east"], places["west"]
            await trade(east, "old", 40, seller="CLIENT2")
            await settle(east)
            await forget(east, west)
            yield east, west, net


async def trade(site, name, quantity, seller="CLIENT3"):
    await site.until_ready("gateway-fix")
    for comp_id, side in (("CLIENT1", "1"), (seller, "2")):
        client = await ResettingClient(comp_id).log_on(site.config.fix_address(comp_id))
        await client.order(name, side, quantity)
        await client.drop()


async def typed(site, line):
    done = await site.verb(*line.split(), "--json")
    assert done.returncode == 0, f"{done}\n{site.log_tails(12)}"
    return done.json()


async def settle(site):
    for line in ("market end-day", "clearing settle", "market open"):
        await typed(site, line)


def first_events(*sites):
    return [node.events.first_event_seq for site in sites for node in site.nodes()]


async def forget(active, *others):
    """Make all nodes delete the events so far."""
    last = max(node.events.next_event_seq for node in active.nodes())

    async def is_done():
        for _ in range(2):
            for line in ("market end-day", "market open"):
                await typed(active, line)
        await asyncio.sleep(0.5)  # an observer that lacks deleted entries restarts on a snapshot
        for node in (node for site in (active, *others) for node in site.nodes()):
            await typed(active, f"snapshot --node {node.core.node_id}")
        if active.config.archive.is_configured:
            await typed(active, "archive flush")
        await asyncio.sleep(5)
        return min(first_events(active, *others)) > last

    await wait_for(is_done, "the nodes have deleted these events", 120)


async def parts_at(site):
    parts = (await typed(site, "status"))["posttrade"]["parts"]
    return {name: parts[name] for name in PARTS & parts.keys()}


async def records(site):
    """Once all parts have caught up: the rows that they have."""

    async def is_level():
        await asyncio.sleep(2)
        parts = await parts_at(site)
        lacks = (one["behind"] or one["problem"] or one.get("alert") for one in parts.values())
        return parts.keys() == PARTS and not any(lacks)

    await wait_for(is_level, f"the records of {site.name} follow", 40)
    with read_store(store_location(site.config)) as store:
        tables = "orders", "trades", "bookings", "clearing_transfers", "gaps"
        found = {name: sorted(store.rows(f"SELECT * FROM {name}")) for name in tables}
        found["names"] = {name for (name,) in store.rows("SELECT first_cl_ord_id FROM orders")}
    with closing(sqlite3.connect(site.config.data_dir / "history" / "days.db")) as history:
        query = "SELECT max(last_match) FROM chunks WHERE series = 1"
        return found | {"history": history.execute(query).fetchall()}


async def owed(site):
    """The shares that the sellers lack, as the ledger has stated them to the nodes."""
    await asyncio.sleep(2)
    fails = (await site.leading_node()).core.service.state.clearing.fails
    return sum(each["AAPL"][1] for each in fails.values())


async def test_the_waiting_site_writes_its_records_and_nothing_else(tmp_path, embedded_loop):
    changes = KEYS | {"archive.folder": '"archive"'}
    async with embedded_sites(tmp_path, EmbeddedNetwork(embedded_loop), changes) as places:
        east, west = places["east"], places["west"]
        await trade(east, "first", 40)
        await east.terminate("posttrade")
        await settle(west)  # the command waits for the ledger of its own site
        assert (await records(west))["names"] == {"first"}
        assert (await parts_at(west))["clearing"]["fails"]
        assert await owed(east) == 0
        assert not west.config.archive.folder.exists()

        held = [
            {one.status()["holds"]["clearing"]["event_seq"] for one in site.nodes()}
            for site in (east, west)
        ]
        assert max(held[0]) < min(held[1])
        address = west.config.addresses.posttrade
        assert (await readiness(address, 1)).reason == "waits until site west takes orders"
        assert 'exchange_posttrade_behind{part="store"} 0' in await get_text(address, "/metrics")
        with pytest.raises(ConnectionRefusedError):
            await asyncio.open_connection(*west.config.addresses.posttrade_web)

        await typed(west, "promote --planned")
        assert await owed(west) == 40


async def test_a_hand_over_continues_the_records_and_the_debts(tmp_path):
    async with old_exchange(tmp_path) as (east, west, _):
        assert await records(west) == (original := await records(east))
        assert original["names"] == {"old"}

        assert (await typed(west, "promote --planned"))["incomplete_records"] == []
        await trade(west, "new", 2)
        await settle(west)
        assert await owed(west) == 42
        assert await records(east) == (later := await records(west))
        assert later["names"] == {"old", "new"}


@pytest.mark.parametrize("changes", [{}, {"archive.folder": '"archive"'}], ids=["none", "own"])
async def test_a_hand_back_leaves_no_gap_without_a_common_archive(tmp_path, changes):
    async with old_exchange(tmp_path, changes) as (east, west, _):
        promoted = await west.verb("promote", "--planned")
        assert ("Keep the archive of that site" in promoted.stderr) == bool(changes)
        await trade(west, "new", 2)
        await settle(west)

        # Only the nodes of the site whose process is stopped hold the events.
        await east.terminate("posttrade")
        await forget(west)
        assert max(first_events(east)) < min(first_events(west))
        east.spawn("posttrade")
        await forget(west, east)

        await typed(east, "promote --planned")
        for name in east.names:
            await east.until_ready(name)
        await trade(east, "last", 3, seller="CLIENT4")
        await settle(east)
        assert await owed(east) == 45
        assert await records(east) == (found := await records(west))
        assert found["names"] == {"old", "new", "last"}
        if changes:
            await typed(east, "archive flush")


async def restore_the_records(site, active, backup):
    """The site has a gap, says so, and gets the records of the one that trades."""
    await asyncio.sleep(5)
    remedy = "exchange restore BACKUP --process posttrade"
    assert remedy in (await site.verb("status")).stdout
    assert remedy in " ".join((await site.verb("doctor", "--only", "peers")).stdout.split())
    asked = await site.verb("promote")  # nobody confirms
    assert "the part clearing of this site's records is incomplete" in asked.stderr
    await typed(active, f"backup {backup}")
    await trade(active, "after the backup", 1, seller="CLIENT5")
    await site.terminate("posttrade")
    await typed(site, f"restore {backup} --process posttrade --yes")
    site.spawn("posttrade")


async def test_a_site_with_empty_disks_gets_its_records_from_a_backup(tmp_path):
    async with old_exchange(tmp_path) as (east, west, _):
        await west.destroy()
        shutil.rmtree(west.config.data_dir)
        west.config.data_dir.mkdir(0o700)
        await west.spawn_all()
        await restore_the_records(west, east, tmp_path / "backup")
        assert await records(west) == (original := await records(east))
        await east.destroy()
        await typed(west, "promote --yes")
        assert (await records(west))["trades"] == original["trades"]
        await typed(west, "recovery confirm-restore --yes")
        await settle(west)
        assert await owed(west) == 41


@pytest.mark.parametrize("is_late", [False, True], ids=["soon", "late"])
async def test_the_old_site_undoes_its_lost_events_and_catches_up(tmp_path, is_late):
    async with old_exchange(tmp_path) as (east, west, net):
        await west.terminate("posttrade")  # so its nodes keep the events from here on
        await settle(east)
        await asyncio.sleep(1)
        net.cut(("east", "west"))
        await trade(east, "lost", 5)
        assert (await records(east))["names"] == {"old", "lost"}
        await east.destroy()
        net.cut()
        await typed(west, "promote --yes")
        await asyncio.sleep(2)
        if is_late:
            west.spawn("posttrade")
        await trade(west, "new", 2)
        for node in west.nodes():
            await typed(west, f"snapshot --node {node.core.node_id}")
        if is_late:
            await forget(west)

        for name in ("node-1", "node-2", "node-3"):
            east.spawn(name)
        await asyncio.sleep(5)
        await typed(east, "rejoin --yes")
        await east.spawn_all()
        if is_late:
            await restore_the_records(east, west, tmp_path / "backup")
        else:
            await records(east)
            west.spawn("posttrade")
        assert await records(east) == (found := await records(west))
        assert found["names"] - {"after the backup"} == {"old", "new"}
        await typed(west, "recovery confirm-restore --yes")
        await typed(east, "promote --planned")
        await settle(east)
        assert await owed(east) == 42 + is_late
