"""Faults of nodes under load, and the account afterwards. Tests of signals, of blocked loops and
of uvloop use processes."""

import asyncio
import contextlib
import random
import shutil
import signal
from collections.abc import Awaitable, Callable
from typing import Any

import pytest
from local_cluster import ALSO_IN_PROCESSES, Load, LocalCluster, until, verified_cluster
from node_process import LONG_ENTRY_MARK, LONG_ENTRY_S, NODES

from replicated_exchange.cluster.client import ClusterClient, ConnectionState
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.journal import JournalError
from replicated_exchange.cluster.storage.marker import read_marker
from replicated_exchange.cluster.tools import admin
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.oms.commands import CommandKind, SetTradingState
from replicated_exchange.oms.events import TradingState


@pytest.fixture
def cluster(tmp_path, request):
    with verified_cluster(request, tmp_path) as made:
        yield made


@ALSO_IN_PROCESSES
async def test_nothing_is_lost_or_doubled_when_the_leader_is_killed_again_and_again(cluster):
    load = Load(cluster)
    await load.start()
    for _ in range(3):
        await load.new_order_is_answered()
        leader = load.client.leader_id
        cluster.send_signal(leader, signal.SIGKILL)
        await load.new_order_is_answered()
        assert load.client.leader_id != leader
        cluster.start(leader)
        await cluster.caught_up(leader)
    await load.finish()
    hashes = await cluster.state_hashes()
    assert len(hashes) == 1, hashes
    assert None not in hashes


@pytest.mark.processes
async def test_a_leader_that_hangs_is_replaced_and_takes_nothing_back_when_it_goes_on(cluster):
    load = Load(cluster)
    await load.start()
    await load.new_order_is_answered()
    leader = load.client.leader_id
    cluster.send_signal(leader, signal.SIGSTOP)
    await load.new_order_is_answered()
    assert load.client.leader_id != leader
    cluster.send_signal(leader, signal.SIGCONT)
    await load.new_order_is_answered()
    await cluster.caught_up(leader)
    await load.finish()
    assert len(await cluster.state_hashes()) == 1


@pytest.mark.embedded
async def test_leadership_is_handed_over_under_load_without_an_outage(cluster):
    load = Load(cluster)
    await load.start()
    await load.new_order_is_answered()
    for _ in range(5):
        old, new, _ = await admin.transfer(cluster.addresses, None)
        assert old != new
        await load.new_order_is_answered()
    target = next(node for node in NODES if node != load.client.leader_id)
    assert (await admin.transfer(cluster.addresses, target))[1] == target
    with pytest.raises(ValueError, match="is already the leader"):
        await admin.transfer(cluster.addresses, target)
    await load.finish()
    assert len(await cluster.state_hashes()) == 1


@pytest.mark.embedded
async def test_without_a_majority_nothing_is_acknowledged_and_with_one_again_everything_is(cluster):
    load = Load(cluster)
    await load.start()
    await load.new_order_is_answered()
    leader = load.client.leader_id
    followers = [node for node in NODES if node != leader]
    for node in followers:
        cluster.send_signal(node, signal.SIGKILL)
    await until(lambda: load.client.state is ConnectionState.SEARCHING, "the leader steps down")
    answered = len(load.answers)
    with pytest.raises(admin.NoQuorum):
        await admin.state_hash(cluster.addresses, timeout_s=0.5)
    assert len(load.answers) == answered
    cluster.start(followers[0])
    await load.new_order_is_answered()
    cluster.start(followers[1])
    await cluster.caught_up(followers[1])
    await load.finish()
    assert len(await cluster.state_hashes()) == 1


@pytest.mark.embedded
async def test_a_node_that_lost_its_disk_comes_back_by_itself(cluster):
    load = Load(cluster)
    await load.start()
    await load.new_order_is_answered()
    lost = next(node for node in NODES if node != load.client.leader_id)
    cluster.send_signal(lost, signal.SIGKILL)
    shutil.rmtree(cluster.data_dir / f"node-{lost}")
    cluster.start(lost)
    await cluster.caught_up(lost)
    await cluster.votes(lost)
    await load.new_order_is_answered()
    cluster.send_signal(load.client.leader_id, signal.SIGKILL)
    await load.new_order_is_answered()
    cluster.start(next(n for n in NODES if not cluster.runs(n)))
    await load.finish()
    assert len(await cluster.state_hashes()) == 1


@pytest.mark.embedded
async def test_a_node_that_lost_its_disk_elects_nobody_who_may_lack_what_it_forgot(cluster):
    load = Load(cluster)
    await load.start()
    await load.new_order_is_answered()
    leader = load.client.leader_id
    lost = next(node for node in NODES if node != leader)
    for node in (leader, lost):
        cluster.send_signal(node, signal.SIGKILL)
    shutil.rmtree(cluster.data_dir / f"node-{lost}")
    cluster.start(lost)
    await cluster.answers(lost)
    with pytest.raises(admin.NoQuorum):
        await admin.state_hash(cluster.addresses, timeout_s=1.0)
    cluster.start(leader)
    await load.new_order_is_answered()
    await load.finish()
    assert len(await cluster.state_hashes()) == 1


@pytest.mark.long
@pytest.mark.processes
def test_an_uncross_of_100_000_orders_costs_no_election(cluster):
    """It runs in pieces that follow each other without a break."""

    async def collect_orders(load: Load) -> None:
        wanted = len(load.sent) + 100_000
        put_into(load, TradingState.PRE_OPEN)
        while len(load.sent) < wanted:
            load.enter(500)
            await until(lambda: load.client.pending < 10_000, "orders are taken", 60)

    asyncio.run(opening_elects_nobody(cluster, collect_orders, reason=""))


@pytest.mark.processes
def test_an_entry_that_keeps_every_node_busy_costs_no_election(cluster):
    """The leader needs three times as long as its followers, as on a slower machine."""

    async def slow_down(load: Load) -> None:
        put_into(load, TradingState.PRE_OPEN)
        load.enter(100)
        await until(lambda: len(load.answers) == len(load.sent), "all are answered")
        for node in NODES:
            cluster.fault(node, "longer entry" if node == load.client.leader_id else "long entry")

    for status in asyncio.run(opening_elects_nobody(cluster, slow_down, LONG_ENTRY_MARK)):
        assert status["longest_pause_ms"] >= 1000 * LONG_ENTRY_S["long entry"], "none was long"


async def opening_elects_nobody(
    cluster: LocalCluster, prepare: Callable[[Load], Awaitable[None]], reason: str
) -> list[dict[str, Any]]:
    """Open the market; 8,000 orders arrive meanwhile. Return the nodes' statuses after that."""
    opening = SetTradingState(CommandKind.SET_TRADING_STATE, "", TradingState.TRADING, reason)
    load = Load(cluster)
    await load.start()
    load.stop_sending()

    async def settled() -> list[dict[str, Any]]:
        await until(lambda: len(load.answers) == len(load.sent), "all are answered", 120)
        for node in NODES:
            await cluster.caught_up(node)
        return [await cluster.answers(node) for node in NODES]

    # Three times, since where others want the processor too a node may be kept from it for
    # seconds. Without the rule for long entries each time costs an election.
    for _ in range(3):
        await prepare(load)
        terms = [status["term"] for status in await settled()]
        # A batch right behind the opening would announce its commit, whatever the rule.
        asyncio.get_running_loop().call_later(0.2, load.enter, 8_000)
        wanted = len(load.sent) + 8_000
        await admin.submit(cluster.addresses, opening, timeout_s=scaled(30))
        await until(lambda wanted=wanted: len(load.sent) == wanted, "the orders are sent")
        after = await settled()
        if [status["term"] for status in after] == terms:
            break
    else:
        pytest.fail("each of three openings cost an election")
    await load.finish()
    assert len(await cluster.state_hashes()) == 1
    return after


def put_into(load: Load, state: TradingState) -> None:
    load.client.submit(SetTradingState(CommandKind.SET_TRADING_STATE, "", state, ""))


@pytest.mark.embedded
async def test_a_folder_of_another_node_is_refused(cluster):
    load = Load(cluster)
    await load.start()
    await load.new_order_is_answered()
    await load.finish()
    await asyncio.gather(*(cluster.votes(node) for node in NODES))
    with pytest.raises(JournalError, match="folder of node 2, not of node 1"):
        read_marker(RealDisk(), cluster.data_dir / "node-2" / "wal", 1)


@ALSO_IN_PROCESSES
async def test_a_cluster_that_was_killed_as_a_whole_comes_back_with_everything(cluster):
    load = Load(cluster)
    await load.start()
    await load.new_order_is_answered()
    for node in NODES:
        cluster.send_signal(node, signal.SIGKILL)
    for node in NODES:
        cluster.start(node)
    await load.new_order_is_answered(20.0)
    await load.finish()
    assert len(await cluster.state_hashes()) == 1


@pytest.mark.processes
async def test_random_bytes_and_nonsense_on_every_port_disturb_nobody(cluster):
    async def shout(host: str, port: int, data: bytes) -> None:
        reader, writer = await asyncio.open_connection(host, port)
        writer.write(data)
        with contextlib.suppress(TimeoutError, ConnectionError):
            await asyncio.wait_for(reader.read(), 0.2)
        writer.close()

    def frame_of(body: bytes) -> bytes:
        return len(body).to_bytes(4, "big") + body

    rng = random.Random(7)
    load = Load(cluster)
    await load.start()
    leader = load.client.leader_id
    addresses = [*cluster.addresses.values(), *cluster.raft_addresses.values()]
    for size in (1, 4, 5, 100, 5_000, 70_000):
        await asyncio.gather(
            *(shout(*address, rng.randbytes(size)) for address in addresses),
            *(shout(*address, b"\0\0\0\x05" + rng.randbytes(size)) for address in addresses),
        )
    # A sound query but for its arrays, which stand in one another so deep that repr raises.
    deep = b"\x94\x03\x01\xa4node\x92\xa8nonsense" + b"\x91" * 1_000 + b"\x90"
    await asyncio.gather(
        *(shout(*address, frame_of(deep)) for address in cluster.addresses.values())
    )
    hello = b"\x82\xa4type\xa5hello\xa7version" + b"\x91" * 1_000 + b"\xc0"
    await asyncio.gather(
        *(shout(*address, frame_of(hello)) for address in cluster.raft_addresses.values())
    )
    await load.new_order_is_answered()
    assert load.client.leader_id == leader
    await load.finish()
    assert len(await cluster.state_hashes()) == 1


@pytest.mark.embedded
async def test_a_second_process_with_the_same_name_takes_over_and_the_first_is_told(cluster):
    first = Load(cluster)
    await first.start()
    await first.new_order_is_answered()
    second = ClusterClient("fix-1", cluster.addresses, on_batch=lambda batch: None)
    await second.start()
    await until(lambda: first.client.state is ConnectionState.REFUSED, "the first one is refused")
    assert second.state is ConnectionState.READY
    await second.close()
    await first.client.close()


@pytest.mark.embedded
async def test_a_client_that_comes_late_reads_all_events_from_the_first(cluster):
    load = Load(cluster)
    await load.start()
    await until(lambda: len(load.answers) > 300, "some orders are answered")
    await load.finish()
    seen: list[int] = []
    late = ClusterClient(
        "late",
        cluster.addresses,
        on_batch=lambda batch: seen.extend(event_seq for event_seq, _ in batch.events),
        owners=None,
    )
    await late.start()
    await until(lambda: bool(seen) and seen[-1] >= load.event_seqs[-1], "it has caught up")
    assert seen == list(range(1, seen[-1] + 1))
    await late.close()
