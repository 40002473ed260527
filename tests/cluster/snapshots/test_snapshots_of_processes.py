"""Nodes that take snapshots all the time: restarts, nodes left far behind, lost disks. The tests
of forks use processes."""

import asyncio
import shutil
import signal
from functools import partial
from pathlib import Path

import pytest
from local_cluster import (
    ALSO_IN_PROCESSES,
    Cluster,
    EmbeddedCluster,
    Load,
    until,
    verified_cluster,
)
from node_process import NODES

from replicated_exchange.cluster.client import ClusterClient, EventBatch
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.snapshots.store import snapshot_index
from replicated_exchange.cluster.tools import admin
from replicated_exchange.harness.deadlines import scaled

AFTER_BYTES = 64 << 10


@pytest.fixture
def cluster(tmp_path, request):
    with verified_cluster(request, tmp_path, AFTER_BYTES) as made:
        yield made


async def trimmed(cluster: Cluster, node: int, beyond: int = 1) -> int:
    """Wait until a node's journal begins behind `beyond`; where it begins."""
    deadline_s = system.monotonic() + scaled(60)
    while (first := (await cluster.answers(node))["first_log_index"]) <= beyond:
        assert system.monotonic() < deadline_s, f"node {node} has not trimmed its journal"
        await asyncio.sleep(0.05)
    return int(first)


def snapshots_of(cluster: Cluster, node: int) -> list[int]:
    names = (path.name for path in (cluster.data_dir / f"node-{node}" / "snapshots").iterdir())
    return sorted(index for name in names if (index := snapshot_index(name)) is not None)


async def all_events(cluster: Cluster, node: int) -> list[tuple[int, tuple]]:
    """Every event of the day, from a leader."""
    events: list[tuple[int, tuple]] = []

    def on_batch(batch: EventBatch) -> None:
        events.extend(batch.events)

    last = (await cluster.answers(node))["event_seq"]
    client = ClusterClient(
        "admin-reader", cluster.addresses, on_batch=on_batch, owners=None, from_event_seq=1
    )
    await client.start()
    await until(lambda: bool(events) and events[-1][0] >= last, "all events are read")
    await client.close()
    return events


async def hashing(cluster: Cluster, node: int, children: int) -> None:
    deadline_s = system.monotonic() + scaled(20)
    while (await cluster.answers(node))["hashes_running"] != children:
        assert system.monotonic() < deadline_s, f"node {node} does not run {children} hashes"
        await asyncio.sleep(0.02)


@pytest.mark.processes
async def test_no_hash_holds_a_node_and_many_at_once_share_their_children(cluster):
    load = Load(cluster)
    await load.start()
    await load.new_order_is_answered()
    for node in NODES:
        await cluster.votes(node)
        cluster.fault(node, "slow hash")
    compare = partial(admin.state_hash, cluster.addresses, timeout_s=scaled(20))
    comparing = asyncio.ensure_future(compare())
    for node in NODES:
        await hashing(cluster, node, 1)
    await load.new_order_is_answered()

    # Its child is still at work, and its journal has the mark.
    cluster.send_signal(1, signal.SIGKILL)
    cluster.start(1)
    await load.new_order_is_answered()
    await load.finish()
    await cluster.caught_up(1)
    for node in NODES:
        cluster.heal(node)
    found = await comparing
    assert found[2] == found[3] is not None

    before = await cluster.answers(2)
    for found in await asyncio.gather(*(compare() for _ in range(25))):
        assert found[1] == found[2] == found[3] is not None
    after = await cluster.answers(2)
    forks = after["forks"] - before["forks"]
    seconds = after["uptime_s"] - before["uptime_s"]
    assert 1 <= forks <= 3 + seconds / 0.1
    assert after["cpu_of_hashes_s"] > 0


@ALSO_IN_PROCESSES
async def test_nodes_restart_on_their_snapshots_and_stay_equal(cluster):
    load = Load(cluster)
    await load.start()
    for node in NODES:
        await trimmed(cluster, node)
    for node in (1, 2, 3, 1):
        cluster.send_signal(node, signal.SIGKILL)
        await load.new_order_is_answered()
        cluster.start(node)
        await cluster.caught_up(node)
        # The journal may begin at 1 again: where it begins is written with the next entries.
        assert (await cluster.answers(node))["snapshot_index"] > 0
    await load.finish()
    assert len(await cluster.state_hashes()) == 1
    # The oldest is removed when a new one is whole.
    for node in NODES:
        await until(lambda node=node: len(snapshots_of(cluster, node)) <= 2, "two are kept")


@pytest.mark.embedded
async def test_a_node_that_was_away_for_too_long_gets_a_snapshot_and_the_day_files(cluster):
    load = Load(cluster)
    await load.start()
    await load.new_order_is_answered()
    away = next(node for node in NODES if node != load.client.leader_id)
    cluster.send_signal(away, signal.SIGKILL)
    others = [node for node in NODES if node != away]
    behind = max([(await cluster.answers(node))["last_log_index"] for node in others])
    for node in others:
        await trimmed(cluster, node, behind)
    cluster.start(away)
    await cluster.caught_up(away)
    await load.finish()
    assert len(await cluster.state_hashes()) == 1
    assert (await cluster.answers(away))["first_log_index"] > behind
    await admin.transfer(cluster.addresses, away)
    events = await all_events(cluster, away)
    assert [event_seq for event_seq, _ in events] == list(range(1, len(events) + 1))


@pytest.mark.embedded
def test_what_others_leave_in_the_folders_of_a_node_is_left_alone(tmp_path: Path) -> None:
    """Each folder on a file system of its own has a folder lost+found, and people leave notes."""
    folders = [
        tmp_path / "data" / f"node-{node}" / name
        for node in (1, 2, 3)
        for name in ("wal", "snapshots", "incoming", "events", "itch")
    ]
    for folder in folders:
        (folder / "lost+found").mkdir(parents=True, mode=0o700)
        (folder / "old.tmp").mkdir()
        (folder / "notes.txt").write_text("the disk was replaced in May")

    async def run(cluster: Cluster) -> None:
        load = Load(cluster)
        await load.start()
        away = next(node for node in NODES if node != load.client.leader_id)
        cluster.send_signal(away, signal.SIGKILL)
        others = [node for node in NODES if node != away]
        behind = max([(await cluster.answers(node))["last_log_index"] for node in others])
        for node in others:
            await trimmed(cluster, node, behind)
        cluster.start(away)  # it gets a snapshot and the day files of another node
        await cluster.caught_up(away)
        await load.finish()
        assert (await cluster.answers(away))["first_log_index"] > behind
        assert len(await cluster.state_hashes()) == 1

    cluster = EmbeddedCluster(tmp_path, AFTER_BYTES)
    try:
        system.run(run(cluster))
    finally:
        codes = cluster.close()
    assert set(codes.values()) <= {0, -signal.SIGKILL}, codes
    for folder in folders:
        assert {"lost+found", "old.tmp", "notes.txt"} <= {path.name for path in folder.iterdir()}


@pytest.mark.embedded
async def test_a_node_that_lost_its_disk_gets_everything_back_and_votes_only_then(cluster):
    load = Load(cluster)
    await load.start()
    for node in NODES:
        await trimmed(cluster, node)
    lost = load.client.leader_id
    cluster.send_signal(lost, signal.SIGKILL)
    shutil.rmtree(cluster.data_dir / f"node-{lost}")
    cluster.start(lost)
    first = await cluster.answers(lost)
    assert not first["may_vote"] or first["applied_index"] > 1
    await cluster.votes(lost)
    await cluster.caught_up(lost)
    await load.finish()
    assert len(await cluster.state_hashes()) == 1
    await admin.transfer(cluster.addresses, lost)
    events = await all_events(cluster, lost)
    assert events[0][0] == 1


@pytest.mark.embedded
async def test_a_damaged_snapshot_is_passed_over_for_the_one_before_it(cluster):
    load = Load(cluster)
    await load.start()
    await trimmed(cluster, 2)
    cluster.send_signal(2, signal.SIGKILL)
    newest = snapshots_of(cluster, 2)[-1]
    path = cluster.data_dir / "node-2" / "snapshots" / f"{newest:020d}.snapshot"
    content = bytearray(path.read_bytes())
    content[len(content) // 2] ^= 1
    path.write_bytes(content)
    cluster.start(2)
    await cluster.caught_up(2)
    await load.finish()
    assert len(await cluster.state_hashes()) == 1
    assert "sha256" in cluster.log(2)
    path.unlink(missing_ok=True)  # verify would find it, as it should


@pytest.mark.embedded
async def test_replay_shows_the_state_at_an_event(cluster):
    load = Load(cluster)
    await load.start()
    for node in NODES:
        await trimmed(cluster, node)
    ((event_seq, state_hash),) = await cluster.state_hashes()
    await load.new_order_is_answered()
    await load.finish()
    cluster.close()
    for node in NODES:
        folder = cluster.data_dir / f"node-{node}"
        facts = await cluster.exchange.verb("replay", folder, "--at", event_seq)
        assert facts["event_seq"] >= event_seq
        if facts["event_seq"] == event_seq:
            assert facts["state_hash"] == state_hash
