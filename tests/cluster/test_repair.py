"""Nodes under load repair their files and their states, and say what they cannot repair. The
simulation (harness/simulation/damage.py) adds crashes and the other kinds of files."""

import asyncio
import signal
from pathlib import Path

import pytest
from local_cluster import until, verified_cluster
from node_process import NODES
from support.damaged_files import flip
from test_runbooks import (
    Operator,
    events_from_the_first,
    follower_of,
    leader_of,
    quoted,
    stop,
    trading,
)

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.repair.comparison import Digest, Verdict, judge
from replicated_exchange.cluster.storage.damage import Damage, note_damage, noted_damage
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.event_store import stored_records
from replicated_exchange.cluster.storage.synced_end import read_synced_end
from replicated_exchange.harness.deadlines import scaled

DISK = RealDisk()


@pytest.fixture
def cluster(tmp_path, request, monkeypatch):
    monkeypatch.setenv("COLUMNS", "1000")
    if seconds := getattr(request, "param", 1):
        monkeypatch.setenv("TEST_REPAIR_INTERVAL_S", str(seconds))
    with verified_cluster(request, tmp_path) as made:
        yield made


def oldest(cluster, node: int, pattern: str) -> Path:
    return min((cluster.data_dir / f"node-{node}").glob(pattern))


async def with_snapshot(cluster, orders: int = 3_000):
    """Enough orders for several blocks of events and of the feed, which no start computes again."""
    operator, load = Operator(cluster), await trading(cluster)
    await until(lambda: len(load.answers) > orders, "the orders are answered", scaled(60))
    await operator.sees("exchange cluster snapshot", 0)
    return operator, load


async def repaired(cluster, node: int, part: str, timeout_s: float = 30.0) -> None:
    sentence = f"the damaged {part} is repaired"
    await until(lambda: sentence in cluster.log(node), sentence, timeout_s)


async def is_clean(operator: Operator) -> None:
    await operator.sees_everything_equal()
    assert "damaged" not in await operator.sees("exchange status", 0)


@pytest.mark.embedded
@pytest.mark.parametrize(("part", "pattern"), [("events", "events/*.evt"), ("itch", "itch/*")])
async def test_one_changed_bit_on_each_node_survives_a_roll(cluster, part, pattern):
    operator, load = await with_snapshot(cluster, 6_000)
    last = load.event_seqs[-1]
    events = await events_from_the_first(cluster, last)
    for node in NODES:
        await stop(cluster, node)
        damaged = flip(path := oldest(cluster, node, pattern), node / 5)
        cluster.start(node)
        await repaired(cluster, node, part)
        kept = cluster.data_dir / f"node-{node}/damaged/files/{path.name}.damaged"
        assert kept.read_bytes() == damaged
        await cluster.caught_up(node)
    for node in NODES:
        records = stored_records(cluster.data_dir / f"node-{node}/events", 1, 6_000)
        assert sum(record.events for record in records) >= 5_999
    assert await events_from_the_first(cluster, last) == events
    await is_clean(operator)
    await load.finish()


@pytest.mark.embedded
async def test_a_node_fetches_a_file_that_was_deleted(cluster):
    operator, load = await with_snapshot(cluster)
    node = await follower_of(cluster, load)
    await stop(cluster, node)
    oldest(cluster, node, "events/*.evt").unlink()
    cluster.start(node)
    await repaired(cluster, node, "events")
    assert (await cluster.answers(node))["first_event_seq"] == 1
    await is_clean(operator)
    await load.finish()


@pytest.mark.embedded
async def test_a_repair_names_the_node_that_it_waits_for(cluster):
    operator, load = await with_snapshot(cluster)
    await load.finish()
    await stop(cluster, *NODES)
    for node in 1, 2:
        flip(oldest(cluster, node, "events/*.evt"), 0.01)
        cluster.start(node)
    shown = await operator.sees("exchange status", 0, "The repair waits for node 3, which may have")
    assert "damaged events" in shown
    cluster.start(3)
    for node in 1, 2:
        await repaired(cluster, node, "events")
    await is_clean(operator)


@pytest.mark.embedded
@pytest.mark.parametrize("is_true", [True, False])
async def test_a_note_of_another_program_makes_the_node_read_its_files(cluster, is_true):
    operator, load = await with_snapshot(cluster)
    node = await leader_of(load)
    folder = cluster.data_dir / f"node-{node}"
    if is_true:
        flip(oldest(cluster, node, "events/*.evt"))
    note_damage(DISK, folder, Damage("events", "a backup could not read them"))
    await repaired(cluster, node, "events")
    assert (noted_damage(DISK, folder), (folder / "damaged").exists()) == ({}, is_true)
    await is_clean(operator)
    await load.finish()


@pytest.mark.embedded
@pytest.mark.parametrize("pattern", ["wal/*.seg", "wal/voter", "snapshots/*.snapshot"])
async def test_a_node_that_cannot_start_on_its_files_fetches_the_log_and_votes(cluster, pattern):
    operator, load = await with_snapshot(cluster, 300)
    await load.new_order_is_answered()
    await operator.sees("exchange cluster snapshot", 0)
    node = await follower_of(cluster, load)
    await load.new_order_is_answered()
    await stop(cluster, node)
    folder = cluster.data_dir / f"node-{node}"
    damaged = {flip(path) for path in folder.glob(pattern)}
    cluster.start(node)
    await repaired(cluster, node, "journal")
    assert (await cluster.answers(node))["may_vote"]
    assert damaged <= {path.read_bytes() for path in folder.glob("damaged/*/*")}
    await is_clean(operator)
    await load.finish()


@pytest.mark.embedded
async def test_a_node_without_its_journal_waits_for_the_node_that_is_down(cluster):
    operator, load = await with_snapshot(cluster, 300)
    await load.finish()
    await stop(cluster, *NODES)
    flip(oldest(cluster, 1, "wal/*.seg"))
    for node in 1, 2:
        cluster.start(node)
    shown = await operator.sees("exchange status", 4, "The repair waits, because")
    assert "start node 3" in shown
    assert not (await cluster.answers(1))["may_vote"]
    await stop(cluster, 1)
    await operator.sees("exchange status", 4, "Start the node, which repairs it")
    for node in 1, 3:
        cluster.start(node)
    await repaired(cluster, 1, "journal")
    await is_clean(operator)


def zero_the_end(path: Path) -> None:
    content = path.read_bytes()
    kept = (len(content.rstrip(b"\0")) - 2_000) // 512 * 512
    with path.open("r+b") as file:
        file.seek(kept)
        file.write(bytes(len(content) - kept))


@pytest.mark.parametrize("cluster", [0], indirect=True)
@pytest.mark.parametrize(
    ("spoil", "number"),
    [
        *(
            pytest.param(spoil, signal.SIGTERM, marks=pytest.mark.embedded)
            for spoil in (zero_the_end, Path.unlink, None)
        ),
        pytest.param(
            zero_the_end,
            signal.SIGKILL,
            marks=[pytest.mark.processes, pytest.mark.embedded(start=None)],
        ),
    ],
)
async def test_a_journal_that_has_lost_its_end_is_no_torn_one(cluster, spoil, number):
    """Only nodes 1 and 2 have the orders, so nodes 1 and 3 alone must not continue without them."""
    operator, load = Operator(cluster), await trading(cluster)
    await stop(cluster, 3)
    folder = cluster.data_dir / "node-1"
    await until(lambda: len(load.answers) > 500, "orders are answered")
    if spoil is Path.unlink:  # a further file begins
        while len([*folder.glob("wal/*.seg")]) < 2:
            cluster.exchange.service("node-1").service.core.raft.journal.end_segment()
            await load.new_order_is_answered()
    await load.finish()
    if number is signal.SIGKILL:
        written = len(max(folder.glob("wal/*.seg")).read_bytes().rstrip(b"\0")) - 100
        await until(
            lambda: (end := read_synced_end(DISK, folder / "wal")) and end.offset > written,
            "the node has noted the end of its journal",
        )
    for node in 2, 1:
        cluster.send_signal(node, number)
        await cluster.ended(node)
    if spoil:
        spoil(max(folder.glob("wal/*.seg")))
    for node in 1, 3:
        cluster.start(node)
    if spoil:
        shown = await operator.sees("exchange status", 4, "The repair waits, because")
        assert ("was synced up to" if spoil is zero_the_end else "2 is missing") in shown
    else:
        assert "damaged" not in await operator.sees("exchange status", 0)
    cluster.start(2)
    await cluster.votes(1)
    last = load.event_seqs[-1]
    assert (await events_from_the_first(cluster, last))[last][2].startswith("o")
    await operator.sees_everything_equal()


@pytest.mark.embedded
async def test_status_names_why_a_node_does_not_start_and_its_folder_stays(cluster):
    operator, load = await with_snapshot(cluster, 300)
    await stop(cluster, 2, 3)
    own, other = (cluster.data_dir / f"node-{node}" for node in (3, 2))
    kept = own.rename(own.with_name("kept"))
    other.copy(own)
    flip(oldest(cluster, 3, "wal/*.seg"))
    cluster.start(2)
    cluster.start(3)
    assert await cluster.ended(3) != 0
    assert "not of node 3" in await operator.sees("exchange status", 0, "node 3 stopped: ")
    assert not (own / "damaged").exists()
    own.rename(own.with_name("wrong"))
    kept.rename(own)
    cluster.start(3)
    await cluster.caught_up(3)
    assert "stopped" not in await operator.sees("exchange status", 0)
    await load.finish()


# --- real processes, which also look for damage by themselves ---


@pytest.mark.processes
@pytest.mark.embedded(start=None)
async def test_the_leader_finds_damage_in_its_files_and_repairs_it_while_it_leads(cluster):
    operator, load = await with_snapshot(cluster)
    await operator.sees("exchange cluster snapshot", 0)
    node = await leader_of(load)
    flip(oldest(cluster, node, "events/*.evt"))
    flip(oldest(cluster, node, "snapshots/*.snapshot"))
    await repaired(cluster, node, "snapshots", 60)
    flip(max((cluster.data_dir / f"node-{node}").glob("wal/*.seg")), 0)
    for part in "events", "journal":
        await repaired(cluster, node, part, 60)
    assert "starts again" not in cluster.log(node)
    assert all("damaged" not in cluster.log(other) for other in NODES if other != node)
    await is_clean(operator)
    await load.finish()


@pytest.mark.processes
@pytest.mark.embedded(start=None)
@pytest.mark.parametrize(
    "cluster", [1, pytest.param(0, marks=pytest.mark.long, id="default pace")], indirect=True
)
async def test_a_flipped_bit_in_the_state_of_a_follower_is_found_and_repaired(cluster):
    operator, load = await with_snapshot(cluster)
    node = await follower_of(cluster, load)
    begun_s = system.monotonic()
    cluster.processes[node].send_signal(signal.SIGUSR1)
    await until(lambda: quoted("damaged state") in cluster.log(node), "it is found", 120)
    found_s = system.monotonic() - begun_s
    await until(lambda: cluster.log(node).count("is up, data in") > 1, "it starts again", 120)
    await cluster.votes(node, 180)
    print(f"found after {found_s:.1f} s, votes after {system.monotonic() - begun_s:.1f} s")
    await repaired(cluster, node, "state", 150)
    evidence = cluster.data_dir / f"node-{node}/damaged"
    assert all(any(evidence.glob(f"{name}/*")) for name in ("state", "wal", "snapshots", "events"))
    assert "damaged reports: a wrong state gave" in cluster.log(node)
    assert all("damaged" not in cluster.log(other) for other in NODES if other != node)
    await operator.sees_everything_equal()
    await load.finish()


@pytest.mark.processes
@pytest.mark.embedded(start=None)
async def test_healthy_nodes_confirm_each_other_through_a_failover(cluster):
    _, load = await with_snapshot(cluster, 300)
    leader = await leader_of(load)
    cluster.send_signal(leader, signal.SIGKILL)
    await cluster.ended(leader)
    cluster.start(leader)
    async with asyncio.timeout(scaled(60)):
        while True:
            facts = await cluster.answers(leader)
            if facts["confirmed_state_count"] > 2 and facts["scrub_pass_count"]:
                break
            await asyncio.sleep(0.2)
    assert all("damaged" not in cluster.log(node) for node in NODES)
    await load.finish()


@pytest.mark.parametrize(
    ("hashes", "voters", "verdict"),
    [
        ("aa-", 3, Verdict.CONFIRMED),
        ("aba", 3, Verdict.CONFIRMED),
        ("abb", 3, Verdict.OUTVOTED),
        ("ab-", 3, Verdict.UNDECIDED),
        ("abc", 3, Verdict.NO_MAJORITY),
        ("a--", 3, None),
        ("-bb", 3, None),
        ("ab-bb", 3, Verdict.UNDECIDED),  # observers do not count
        ("abb--", 5, Verdict.UNDECIDED),
        ("abbb-", 5, Verdict.OUTVOTED),
        ("aabbc", 5, Verdict.NO_MAJORITY),
    ],
)
def test_a_node_judges_its_own_state_by_a_majority_of_the_voters(hashes, voters, verdict):
    digests = {node: Digest(7, each) for node, each in enumerate(hashes, 1) if each != "-"}
    assert judge(1, digests, range(1, voters + 1)) is verdict
