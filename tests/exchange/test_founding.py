"""Voters with empty folders found an exchange only if nothing knows an earlier log of it."""

import asyncio
import shutil

import pytest
from support.embedded import new_embedded_exchange, started

from replicated_exchange.exchange.config.file import load
from replicated_exchange.harness.local import WITH_OBSERVER, WITH_POST_TRADE

pytestmark = pytest.mark.embedded
VOTERS = ("node-1", "node-2", "node-3")


async def lose_disks(exchange, *names):
    for name in names:
        await exchange.kill(name)
    for name in names:
        shutil.rmtree(exchange.config.data_dir / name)


async def why_no_leader(exchange, *names):
    """Start these nodes, and return the output of `exchange status`."""
    for name in names:
        exchange.spawn(name)
    await asyncio.sleep(3)
    outcome = await exchange.command("status")
    assert outcome.returncode == 4, outcome
    return outcome.stdout


async def test_a_new_exchange_waits_for_its_observer_unless_it_is_bootstrapped(tmp_path):
    exchange = new_embedded_exchange(tmp_path, WITH_OBSERVER)
    try:
        assert "start node 3" in await why_no_leader(exchange, *VOTERS[:2])
        assert "all voters must answer" in await exchange.refusal("bootstrap", "--yes")
        assert "they wait for node 4" in await why_no_leader(exchange, "node-3")
        assert (await exchange.verb("bootstrap", "--yes"))["nodes"] == [1, 2, 3]
        await exchange.until_ready("node-1")
        await exchange.start_only("node-4")
        assert "no voter waits" in await exchange.refusal("bootstrap", "--yes")
    finally:
        await exchange.stop()
    exchange.check()


async def test_an_observer_with_the_only_copy_keeps_it(tmp_path):
    async with started(new_embedded_exchange(tmp_path, WITH_OBSERVER), *VOTERS, "node-4") as one:
        await one.verb("market", "halt", "AAPL")
        await asyncio.sleep(0.5)
        await lose_disks(one, *VOTERS)
        status = await why_no_leader(one, *VOTERS)
        assert "has a log on node 4" in status
        assert "its disk has entries that the voters lack" in status
        assert "exchange recovery rescue" in await one.refusal("bootstrap", "--yes")

        data = one.config.data_dir
        for name in (*VOTERS, "node-4"):
            await one.kill(name)
        for node in (1, 2):
            shutil.rmtree(data / f"node-{node}")
            await one.output("rescue", data / "node-4", "--as", node, "--yes")
        await one.start_only(*VOTERS, "node-4")
        assert "halted" in await one.output("market", "status", "AAPL")


async def test_two_empty_voters_do_not_continue_the_log_of_the_third(tmp_path):
    async with started(new_embedded_exchange(tmp_path), *VOTERS) as exchange:
        await exchange.kill("node-3")
        await asyncio.sleep(2)
        await exchange.verb("market", "halt", "AAPL")
        await lose_disks(exchange, *VOTERS[:2])
        status = await why_no_leader(exchange, *VOTERS)
        assert "has a log on node 3" in status
        assert "`exchange recovery rescue`" in status


async def test_the_folder_of_a_gateway_prevents_a_founding_until_a_reset(tmp_path):
    async with started(new_embedded_exchange(tmp_path), *VOTERS, "gateway-fix") as exchange:
        await exchange.kill("gateway-fix")
        await lose_disks(exchange, *VOTERS)
        assert "has gateway-fix from an earlier log" in await why_no_leader(exchange, *VOTERS)
        assert "gateway-fix" in await exchange.refusal("bootstrap", "--yes")
        for name in VOTERS:
            await exchange.kill(name)
        await exchange.verb("reset", "--yes")
        await exchange.start_only(*VOTERS, "gateway-fix")


async def test_replaced_nodes_found_nothing_beside_the_present_ones(tmp_path):
    async with started(new_embedded_exchange(tmp_path), *VOTERS) as exchange:
        data, present = exchange.config.data_dir, ("node-4", "node-5", "node-6")
        await exchange.verb("nodes", "add", "--observer", *3 * ["127.0.0.1"])
        exchange.config = load(exchange.config.source)
        await exchange.start_only(*present)
        for name in present:
            await exchange.kill(name)
        await lose_disks(exchange, *VOTERS)

        (data / "nodes.json").write_bytes(b"")
        assert load(exchange.config.source).node_ids == (1, 2, 3, 4, 5, 6)
        (data / "nodes.json").unlink()
        exchange.config = load(exchange.config.source)
        status = await why_no_leader(exchange, *VOTERS)
        assert "has node-4, node-5, node-6 from an earlier log" in status
        assert "copy nodes.json from the folder of a current node" in status


@pytest.mark.parametrize("remaining", ["store", "archive"])
async def test_records_that_have_outlived_the_nodes_prevent_a_new_exchange(tmp_path, remaining):
    changes = WITH_POST_TRADE | ({"archive.folder": '"archive"'} if remaining == "archive" else {})
    async with started(new_embedded_exchange(tmp_path, changes)) as exchange:
        if remaining == "store":
            await exchange.settle()
            await exchange.stop()
            await exchange.verb("reset", "--for-restore", "--yes")
        else:
            await exchange.verb("archive", "flush")
            await exchange.stop()
            shutil.rmtree(exchange.config.data_dir)
            exchange.config.data_dir.mkdir(0o700)
        assert f"{remaining} from an earlier log" in await why_no_leader(exchange, *VOTERS)

        await exchange.stop()
        await exchange.verb("reset", "--yes")
        await exchange.start_only(*VOTERS)
