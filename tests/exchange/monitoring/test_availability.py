"""The trading time and the outages that the nodes export, in virtual time."""

from __future__ import annotations

import asyncio
import itertools
import re
import shutil
from collections import Counter, defaultdict
from contextlib import asynccontextmanager
from datetime import datetime

import pytest
from support.embedded import embedded_exchange, new_embedded_exchange, started
from support.lost_history import restore
from support.web_lab import TWO_GATEWAYS

from replicated_exchange.cluster.consensus.member import Consensus
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.monitoring.availability import Availability
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.exchange.connections.http_client import get_text
from replicated_exchange.harness.local import WITH_FIX_SPARES

pytestmark = pytest.mark.embedded
SCHEDULE = {"trading_day.enabled": "true"}
"""From 07:00 to 16:00 in New York."""


def about(seconds, more=1.0):
    """After the fault has ended, processes need up to `more` to connect and to elect a leader."""
    return pytest.approx(seconds + more / 2, abs=more / 2 + 0.21)


async def seconds_of(exchange, node_id=None):
    """By "trading", "uncounted", each cause, and "outage" for all causes."""
    await asyncio.sleep(3)
    node_id = node_id or (await exchange.leading_node()).node_id
    page = await get_text(exchange.config.node_addresses("node_http")[node_id], "/metrics")
    found = Counter()
    series = r'^exchange_node_(trading|outage|uncounted)_seconds\w*(?:\{cause="(.*)"\})? (.*)'
    for name, cause, value in re.findall(series, page, re.MULTILINE):
        found.update(dict.fromkeys({name, cause or name}, float(value)))
    assert "trading" in found
    return found


@asynccontextmanager
async def growth(exchange):
    """The growth of those seconds in a block, and the time that has "passed"."""
    grown, before, start_s = Counter(), await seconds_of(exchange), system.time()
    yield grown
    grown.update(await seconds_of(exchange), passed=system.time() - start_s)
    grown.subtract(before)


async def nodes_of(exchange):
    """The leader comes first."""
    leader = await exchange.leader()
    return [f"node-{each}" for each in sorted((1, 2, 3), key=lambda each: each != leader)]


@asynccontextmanager
async def without(exchange, *names):
    await asyncio.gather(*map(exchange.kill, names))
    yield
    await exchange.start_only(*names)


async def kill_for(seconds, exchange, *names):
    async with without(exchange, *names):
        await asyncio.sleep(seconds)


async def freeze_for(seconds, exchange, *names):
    for name in names:
        exchange.pause(name)
    await asyncio.sleep(seconds)
    for name in names:
        exchange.resume(name)


def skip_to(exchange, moment):
    time_s = datetime.fromisoformat(f"2027-03-{moment}-05:00").timestamp()
    exchange.loop.own_clock.suspend(int((time_s - system.time()) * 1e9))


@pytest.mark.parametrize("fault", [kill_for, freeze_for])
@pytest.mark.parametrize(
    "lost", [slice(0, 2), slice(1, 3), slice(0, 3)], ids=["leader", "followers", "all"]
)
async def test_ten_seconds_without_a_majority_are_ten_seconds_of_outage(tmp_path, fault, lost):
    async with embedded_exchange(tmp_path) as exchange:
        async with growth(exchange) as grown:
            names = (await nodes_of(exchange))[lost]
            await asyncio.sleep(1.05 - system.monotonic() % 1)  # the files have just been written
            start_s = system.time()
            await fault(10, exchange, *names)
            await exchange.leading_node()
            with_election_s = system.time() - start_s
        assert with_election_s == about(10)
        assert grown["no-leader"] == pytest.approx(with_election_s, abs=0.25)
        assert grown["outage"] == pytest.approx(with_election_s, abs=0.25)
        assert grown["trading"] == pytest.approx(grown["passed"], abs=0.3)
        for node_id in exchange.config.node_ids:
            assert (await seconds_of(exchange, node_id))["outage"] == grown["outage"]


@pytest.mark.parametrize("fault", [kill_for, freeze_for])
@pytest.mark.parametrize("lost", [slice(0, 1), slice(0, 2), slice(1, 3), slice(0, 3)], ids=str)
async def test_no_total_ever_falls(tmp_path, monkeypatch, fault, lost):
    """Prometheus would take that for a restart, and add the whole total again."""
    status, seen, jitter = Availability.status, defaultdict(list), itertools.cycle((0, 1e-3))

    def noted(self):
        facts = (found := status(self)).get("availability", {"outage_s": {}})
        for name, value in (facts["outage_s"] | {"trading": facts.get("trading_s")}).items():
            seen[self._path.parent.name, name] += [value] if value is not None else []
        return found

    def contact(self):  # two readings of real clocks are never simultaneous
        term, heard_s = leader_contact.fget(self)
        return term, heard_s - next(jitter)

    leader_contact = Consensus.leader_contact
    monkeypatch.setattr(Consensus, "leader_contact", property(contact))
    monkeypatch.setattr(Availability, "status", noted)
    async with embedded_exchange(tmp_path) as exchange:
        await asyncio.sleep(3.9 - system.monotonic() % 1)
        await fault(5, exchange, *(await nodes_of(exchange))[lost])
        assert (await seconds_of(exchange))["trading"] > 10
    assert [key for key, values in seen.items() if values != sorted(values)] == []


async def test_a_start_a_halt_and_the_loss_of_a_follower_are_no_outage(tmp_path):
    nodes = "node-1", "node-2", "node-3"
    async with started(new_embedded_exchange(tmp_path), *nodes) as exchange:
        await asyncio.sleep(5)
        await exchange.start_only("gateway-fix", "gateway-ouch-1")
        await exchange.verb("market", "halt", "AAPL")
        await kill_for(5, exchange, (await nodes_of(exchange))[1])
        await freeze_for(5, exchange, (await nodes_of(exchange))[2])
        found = await seconds_of(exchange)
        assert found["trading"] > 15
        assert found["outage"] == found["uncounted"] == 0


async def test_the_loss_of_the_leader_costs_only_its_failover(tmp_path):
    async with embedded_exchange(tmp_path) as exchange:
        for fault, least_s, most_s in (kill_for, 0, 0.25), (freeze_for, 0.4, 1):
            async with growth(exchange) as grown:
                await asyncio.sleep(1.7 - system.monotonic() % 1)  # long after the last tally
                await fault(10, exchange, (await nodes_of(exchange))[0])
            assert least_s < grown["outage"] < most_s


async def test_an_outage_shows_while_it_lasts_and_outlives_disks_and_all_processes(tmp_path):
    async with embedded_exchange(tmp_path) as exchange:
        data = exchange.config.data_dir
        await asyncio.sleep(2)
        async with without(exchange, "node-1", "node-2"):
            await asyncio.sleep(7)
            lasting = await seconds_of(exchange, 3)
            assert lasting["outage"] + lasting["uncounted"] == about(10, more=0)
        async with growth(exchange) as grown, without(exchange, *exchange.running):
            (data / "node-1" / "availability").write_bytes(b"torn by a power failure")
            shutil.rmtree(data / "node-2")
            await asyncio.sleep(20)
        assert grown["outage"] == about(20, more=2)


@pytest.mark.parametrize("fault", [kill_for, freeze_for])
async def test_gateways_count_once_and_only_if_no_other_one_serves(tmp_path, fault):
    async with embedded_exchange(tmp_path, TWO_GATEWAYS | WITH_FIX_SPARES) as exchange:
        async with growth(exchange) as grown:
            await fault(5, exchange, "gateway-web-1", "gateway-fix-spare", "marketdata")
        assert grown["outage"] == 0
        async with growth(exchange) as grown:
            await fault(10, exchange, "gateway-web-1", "gateway-web-2")
        assert grown["outage"] == grown["gateway-web"] == about(10)
        async with growth(exchange) as grown:
            await fault(10, exchange, "gateway-web-1", "gateway-web-2", "gateway-ouch-1")
        assert grown["outage"] == about(10)
        async with growth(exchange) as grown:
            await kill_for(10, exchange, "gateway-fix")
        assert 0 < grown["gateway-fix"] < 1


async def test_a_full_disk_is_an_outage(tmp_path, monkeypatch):
    async with embedded_exchange(tmp_path) as exchange:
        monkeypatch.setattr(RealDisk, "free_bytes", lambda *_: 100 << 20)
        async with growth(exchange) as grown:
            with monkeypatch.context() as patch:
                patch.setattr(RealDisk, "free_bytes", lambda *_: 5 << 20)
                await asyncio.sleep(10)
        assert grown["outage"] == grown["full-disk"] == about(10, more=0.4)


async def test_a_leader_that_commits_nothing_is_an_outage(tmp_path, monkeypatch):
    async with embedded_exchange(tmp_path) as exchange:
        async with growth(exchange) as grown:
            raft = (await exchange.leading_node()).core.raft
            propose, later = raft.propose, exchange.loop.call_later
            with monkeypatch.context() as patch:
                patch.setattr(raft, "propose", lambda batch: later(10, propose, batch))
                (await exchange.leading_node()).core.restate()
                await asyncio.sleep(9)
        assert grown["no-leader"] == about(10, more=0.2)


@pytest.mark.embedded(start="2027-03-05T15:59:40-05:00")
@pytest.mark.parametrize(
    ("back", "outage_s"),
    [("06T12:00:00", 10), ("08T07:00:30", 40), ("09T06:00:00", 10 + 9 * 3_600)],
    ids=["on Saturday", "after Monday's open", "before Tuesday's open"],
)
async def test_only_the_hours_of_the_schedule_count(tmp_path, back, outage_s):
    async with embedded_exchange(tmp_path, SCHEDULE) as exchange:
        await asyncio.sleep(50.1 - system.time() % 60)
        async with without(exchange, *exchange.running):
            skip_to(exchange, back)
        found = await seconds_of(exchange)
        assert found["outage"] == about(outage_s, more=2)
        assert 8 < found["trading"] - found["outage"] < 14


async def test_without_a_schedule_the_time_after_the_end_of_the_day_does_not_count(tmp_path):
    async with embedded_exchange(tmp_path) as exchange:
        await exchange.verb("market", "end-day")
        async with growth(exchange) as grown:
            await kill_for(60, exchange, *exchange.running)
        assert grown["trading"] == grown["outage"] == 0
        async with growth(exchange) as grown:
            await exchange.verb("market", "open")
        assert (grown["trading"], grown["outage"]) == (about(3), 0)


async def test_each_partition_counts_its_own_outages(tmp_path):
    async with embedded_exchange(tmp_path, TWO_GATEWAYS, partitions=2) as exchange:
        other = exchange.partitions[1]
        async with (
            growth(exchange) as of_home,
            growth(other) as grown,
            without(exchange, "partition-1/relay"),
        ):
            await kill_for(10, exchange, "partition-1/node-1", "partition-1/node-2")
            await asyncio.sleep(5)
        assert of_home["outage"] == 0
        assert (grown["no-leader"], grown["other-partition"]) == (about(10), about(5, more=2))
        async with growth(other) as grown:
            await kill_for(5, exchange, "gateway-web-1", "gateway-web-2")
        assert grown["gateway-web"] == about(5)


@pytest.mark.parametrize("has_old_folders", [True, False])
async def test_a_restore_keeps_the_totals(tmp_path, has_old_folders):
    async with embedded_exchange(tmp_path / "x") as exchange:
        await kill_for(20, exchange, "node-1", "node-2")
        saved = await seconds_of(exchange)
        await exchange.verb("backup", tmp_path / "b")
        await kill_for(40, exchange, "node-1", "node-2")
        await asyncio.sleep(100)
        last = await seconds_of(exchange)
        await exchange.stop()
        await asyncio.sleep(300)
        if not has_old_folders:
            shutil.rmtree(exchange.config.data_dir)
        await restore(exchange, tmp_path / "b")
        now = await seconds_of(exchange)
        # Only the old folders show when the exchange stopped working.
        before, down_s = (last, 300) if has_old_folders else (saved, 0)
        assert saved["outage"] > 19
        assert now["outage"] - before["outage"] == about(down_s, more=10)
        assert now["trading"] - before["trading"] == about(down_s, more=15)
