"""A node that starts on a folder which is not its own, or is not what it was: nothing that was
acknowledged may be lost by it, and somebody has to be told why."""

import asyncio
import shutil
import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from pathlib import Path

import pytest
from local_cluster import Cluster, EmbeddedCluster, Load, until
from node_process import NODES

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.tools import admin

pytestmark = pytest.mark.embedded


@asynccontextmanager
async def trading(cluster: Cluster, session: str = "CLIENT1") -> AsyncIterator[Load]:
    """A cluster on which somebody trades; at the end every order must have one answer, and all
    nodes the same state."""
    load = Load(cluster, f"gateway-of-{session}", session)
    await load.start()
    await load.new_order_is_answered()
    yield load
    load.enter(1)
    await load.finish()
    for node in NODES:
        await cluster.votes(node)
    assert len(await cluster.state_hashes()) == 1


def put_folder(source: Path, target: Path) -> None:
    """As an operator does who restores by hand."""
    if target.exists():
        shutil.rmtree(target)
    shutil.copytree(source, target)


async def stopped(cluster: Cluster, node: int) -> None:
    cluster.send_signal(node, signal.SIGTERM)
    await cluster.ended(node)


def test_the_folder_of_another_exchange_takes_no_part(tmp_path: Path) -> None:
    """Both are young: their logs have the same terms and indexes, and other entries."""
    production = EmbeddedCluster(tmp_path / "production")
    system.run(production.answers(3))  # its ports are taken from now on
    other = EmbeddedCluster(tmp_path / "test")
    folders = production.data_dir, other.data_dir

    async def scenario() -> None:
        async with trading(production) as load:
            async with trading(other):
                pass
            for cluster in (production, other):
                await stopped(cluster, 3)
            own = folders[0] / "node-3.own"
            (folders[0] / "node-3").rename(own)
            put_folder(folders[1] / "node-3", folders[0] / "node-3")
            production.start(3)
            await until(lambda: "belongs to exchange" in production.log(3), "node 3 is told why")
            ours, theirs = [
                await admin.exchange_id(cluster.addresses[1]) for cluster in (production, other)
            ]
            assert ours != theirs
            assert f"it belongs to exchange {theirs}, this node to exchange {ours}" in (
                production.log(1) + production.log(2)
            )
            status = await production.answers(1)
            assert list(status["peers_connected"]) == [2]
            assert any("node 3 is not connected" in warning for warning in status["warnings"])
            await load.new_order_is_answered()
            await stopped(production, 3)
            shutil.rmtree(folders[0] / "node-3")
            own.rename(folders[0] / "node-3")
            production.start(3)

    try:
        system.run(scenario())
    finally:
        production.close()
        other.close()


async def test_last_nights_backup_elects_nobody_who_lacks_what_it_has_forgotten(
    tmp_path: Path,
) -> None:
    """Node 2 is put back to an earlier state while node 3, which was away since, is the only other
    one there. Together they are a majority that knows nothing of the latest orders."""
    with closing(EmbeddedCluster(tmp_path)) as cluster:
        async with trading(cluster) as load:
            load.stop_sending()
            await stopped(cluster, 2)
            shutil.copytree(cluster.data_dir / "node-2", tmp_path / "backup")
            cluster.start(2)
            await cluster.votes(2)
            await stopped(cluster, 3)
            load.enter(20)
            answered = len(load.sent)
            await until(lambda: len(load.answers) == answered, "nodes 1 and 2 have acknowledged")
            for node in (1, 2):
                await stopped(cluster, node)
            put_folder(tmp_path / "backup", cluster.data_dir / "node-2")
            for node in (2, 3):
                cluster.start(node)
            for node in (2, 3):
                await cluster.answers(node)
            await asyncio.sleep(1.0)  # ten times as long as an election takes
            for node in (2, 3):
                status = await cluster.answers(node)
                assert (status["leader_id"], status["may_vote"]) == (None, node == 3)
            assert "is a copy" in cluster.log(2)
            cluster.start(1)


def test_an_exchange_that_was_copied_as_a_whole_goes_on(tmp_path: Path) -> None:
    """All three folders are copies, taken one after the other while orders came in. No node may
    vote at first, and together they know what each of them has forgotten."""
    source, target = tmp_path / "source", tmp_path / "target"
    cluster = EmbeddedCluster(source)

    async def copy() -> None:
        async with trading(cluster) as load:
            for node in NODES:
                await cluster.votes(node)
                await cluster.caught_up(node)  # it has written its marker for the last time
                shutil.copytree(source / f"data/node-{node}", target / f"data/node-{node}")
                await load.new_order_is_answered()

    async def go_on(copied: Cluster) -> None:
        for node in NODES:
            await copied.votes(node)
            assert "is a copy" in copied.log(node)
        async with trading(copied, "CLIENT2"):
            pass

    try:
        system.run(copy())
    finally:
        cluster.close()
    copied = EmbeddedCluster(target)
    try:
        system.run(go_on(copied))
    finally:
        copied.close()


def put_back_in_place(folder: Path, before: dict[Path, bytes]) -> None:
    """As a snapshot of a virtual machine does it: every file is the same one as before, with what
    it held then."""
    marker = (folder / "wal" / "voter").read_bytes()
    for path in folder.rglob("*"):
        if path.is_file() and path not in before:
            path.unlink()
    for path, content in before.items():
        path.write_bytes(content)
    (folder / "wal" / "voter").write_bytes(marker)  # it was not made again since


async def test_a_disk_that_is_put_back_in_place_is_noticed_by_who_remembers_more(
    tmp_path: Path,
) -> None:
    """The leader remembers what the node has acknowledged since."""
    with closing(EmbeddedCluster(tmp_path)) as cluster:
        async with trading(cluster) as load:
            leader = (await cluster.answers(1))["leader_id"]
            node, third = (each for each in NODES if each != leader)
            cluster.send_signal(node, signal.SIGKILL)
            folder = cluster.data_dir / f"node-{node}"
            before = {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}
            cluster.start(node)
            await cluster.votes(node)
            await cluster.caught_up(node)
            # A node applies entries before its disk has them. Only an answer that needs this node
            # for its majority proves that the leader has its acknowledgement.
            await stopped(cluster, third)
            await load.new_order_is_answered()
            cluster.start(third)
            await cluster.caught_up(third)
            cluster.send_signal(node, signal.SIGKILL)
            put_back_in_place(folder, before)
            cluster.start(node)
            await until(
                lambda: "was rolled back to an earlier state" in cluster.log(node), "it is noticed"
            )


async def test_a_leader_that_had_to_step_down_remembers_as_much(tmp_path: Path) -> None:
    """A virtual machine that is put back hangs up on nobody. With the third node away the leader
    has no majority from then on, and steps down before it gives up the connection."""
    with closing(EmbeddedCluster(tmp_path)) as cluster:
        async with trading(cluster) as load:
            leader = (await cluster.answers(1))["leader_id"]
            node, third = (each for each in NODES if each != leader)
            cluster.send_signal(node, signal.SIGKILL)
            folder = cluster.data_dir / f"node-{node}"
            before = {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}
            cluster.start(node)
            await cluster.votes(node)
            await cluster.caught_up(node)
            await stopped(cluster, third)
            await load.new_order_is_answered()
            cluster.send_signal(node, signal.SIGSTOP)
            await until(
                lambda: f"node {node} is silent: connection closed" in cluster.log(leader),
                "it is cut",
            )
            assert "no longer the leader" in cluster.log(leader)
            cluster.send_signal(node, signal.SIGKILL)
            put_back_in_place(folder, before)
            cluster.start(node)
            await until(
                lambda: "was rolled back to an earlier state" in cluster.log(node), "it is noticed"
            )
            cluster.start(third)
