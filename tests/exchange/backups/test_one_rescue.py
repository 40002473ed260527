"""A rescue is one command, which changes nothing unless it is needed and can succeed."""

import asyncio
import errno
import os
import shutil

import pytest
from support.embedded import embedded_exchange, new_embedded_exchange, started

from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.exchange.backups import rescue
from replicated_exchange.harness.local import WITH_OBSERVER

pytestmark = pytest.mark.embedded
NODES = "node-1", "node-2", "node-3"
RESCUE = "recovery", "rescue", "--yes"


def destroy(exchange, *names):
    for name in names:
        shutil.rmtree(exchange.config.data_dir / name)


async def test_it_replaces_the_lost_nodes_and_the_gateways_that_know_more(tmp_path):
    async with embedded_exchange(tmp_path, with_pages=True) as exchange:
        await exchange.kill("node-3")
        await asyncio.sleep(2)
        await exchange.verb("accounts", "withdraw", "ACC1", "4321")
        await asyncio.sleep(5)
        assert "needs no rescue" in await exchange.refusal(*RESCUE)
    data = exchange.config.data_dir
    assert "nodes 1, 2, 3 are intact" in await exchange.refusal(*RESCUE, "--force")
    destroy(exchange, "node-1")
    assert "nodes 2, 3 are intact" in await exchange.refusal(*RESCUE)
    next(data.glob("node-2/wal/*.seg")).write_bytes(b"destroyed" * 100)

    declined = await exchange.command("recovery", "rescue", stdin="n\n")
    assert (declined.returncode, (data / "aside").exists()) == (1, False)
    assert f"{data}/node-1 has no log" in declined.stdout
    assert f"{data}/node-2 cannot be used" in declined.stdout
    assert "4,321.00" in declined.stdout
    facts = await exchange.verb(*RESCUE)
    assert facts["created"] == ["node-1", "node-2"]
    assert "gateway-web-1" in facts["gateways_set_aside"]
    moved = {each.name for each in data.glob("aside/*/*")}
    assert moved == {"node-2", *facts["gateways_set_aside"]}
    assert "are intact" in await exchange.refusal(*RESCUE), "a second rescue"
    async with started(exchange):
        assert "halted" in await exchange.output("market", "status", "AAPL")
        assert (await exchange.verb("cluster", "hash"))["equal"]


async def test_it_takes_the_longest_log_even_of_an_observer(tmp_path):
    exchange = new_embedded_exchange(tmp_path, WITH_OBSERVER)
    async with started(exchange, *NODES, "node-4"):
        await exchange.kill("node-3")
        await asyncio.sleep(2)
        await exchange.verb("accounts", "deposit", "ACC1", "5", "--yes")
        await asyncio.sleep(1)
    destroy(exchange, "node-1", "node-2")
    facts = await exchange.verb(*RESCUE)
    assert (facts["folder"][-6:], facts["created"]) == ("node-4", ["node-1", "node-2"])
    async with started(exchange, *NODES, "node-4"):
        await exchange.wait_until_whole()
        assert (await exchange.verb("cluster", "hash"))["equal"]


async def test_a_longer_log_that_cannot_be_used_is_given_up_only_by_force(tmp_path):
    async with started(exchange := new_embedded_exchange(tmp_path), *NODES):
        await exchange.kill("node-3")
        await asyncio.sleep(2)
        for _ in range(3):
            await exchange.verb("accounts", "deposit", "ACC1", "5", "--yes")
            await exchange.verb("cluster", "snapshot", "--node", 2)
    destroy(exchange, "node-1")
    for path in exchange.config.data_dir.glob("node-2/snapshots/*"):
        path.write_bytes(b"damaged")
    refused = await exchange.command(*RESCUE)
    assert ("node-2 has a longer log" in refused.stdout, refused.returncode) == (True, 1)
    await exchange.verb(*RESCUE, "--force")


async def test_nothing_moves_after_a_slip_or_a_failed_copy(tmp_path, monkeypatch):
    async with started(exchange := new_embedded_exchange(tmp_path), *NODES):
        await exchange.verb("accounts", "deposit", "ACC1", "5", "--yes")
    data = exchange.config.data_dir
    destroy(exchange, "node-1", "node-2")
    exchange.spawn("node-1")
    await asyncio.sleep(1)
    assert "Nothing was stopped" in await exchange.refusal(*RESCUE)
    await exchange.kill("node-1")
    before = sorted(data.iterdir())
    for words in (("--as", 2), (data / "node-3",), ("--to", tmp_path / "new")):
        assert "give both DIR and --as" in await exchange.refusal(*RESCUE, *words, code=2)
    with monkeypatch.context() as patch:
        patch.setattr(RealDisk, "free_bytes", lambda *_: 5)
        assert "and 5 are free" in await exchange.refusal(*RESCUE)

    def fails(*_):
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    with monkeypatch.context() as patch:
        patch.setattr(rescue, "fill_member", fails)
        assert "Nothing was moved" in await exchange.refusal(*RESCUE)
    assert sorted(data.iterdir()) == before
    (data / "node-3").rename(tmp_path / "elsewhere")
    assert "no node has a usable log" in await exchange.refusal(*RESCUE)
    (tmp_path / "elsewhere").rename(data / "node-3")
    await exchange.verb(*RESCUE)


async def test_several_machines_are_rescued_node_by_node(tmp_path):
    hosts = {
        f"addresses.node_{name}": str([f"192.0.2.{n}:{port + n}" for n in (1, 2, 3)])
        for name, port in (("raft", 7000), ("client", 7100), ("http", 7200))
    }
    exchange = new_embedded_exchange(tmp_path, hosts | {"allow_plaintext_on_network": "true"})
    assert "rescue DIR --as N" in await exchange.refusal(*RESCUE)


async def test_one_partition_is_rescued(tmp_path):
    async with embedded_exchange(tmp_path, partitions=2) as exchange:
        await exchange.settle()
    destroy(exchange.partitions[1], "node-2", "node-3")
    assert "are intact" in await exchange.refusal(*RESCUE)
    assert (await exchange.verb(*RESCUE, "--partition", 1))["created"] == ["node-2", "node-3"]
    async with started(exchange):
        await exchange.settle()
        await exchange.verb("recovery", "confirm-restore", "--yes")
        await exchange.verb("partitions", "check")
