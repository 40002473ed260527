"""A rescue gives up the log of voters that have used event numbers again, but not its payments."""

import asyncio
import shutil

import pytest
from support.embedded import embedded_exchange, new_embedded_exchange, started
from support.lost_history import CONFIRM, gained, restore, run

from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.marker import find_marker, write_marker
from replicated_exchange.harness.local import WITH_OBSERVER

pytestmark = pytest.mark.embedded
VOTERS = "node-1", "node-2", "node-3"
IN_BOTH = "accounts deposit ACC2 5 --reference BOTH"


def put_back(image, data):
    """As the snapshot of a virtual machine does, so that no node notices it."""
    for name in VOTERS:
        shutil.rmtree(data / name)
        wal = shutil.copytree(image / name, data / name) / "wal"
        marker = find_marker(RealDisk(), wal)
        write_marker(RealDisk(), wal, marker.node_id, marker.identity)


@pytest.mark.parametrize(("original", "other", "is_moved"), [(9, 0, True), (0, 9, False)])
async def test_its_payments_hold_the_confirmation_until_they_are_recorded(
    tmp_path, original, other, is_moved
):
    async def deposit(count):
        await run(exchange, IN_BOTH, *(f"accounts deposit ACC3 {n + 1}" for n in range(count)))

    exchange = new_embedded_exchange(tmp_path / "x", WITH_OBSERVER)
    data = exchange.config.data_dir
    async with started(exchange, *VOTERS, "node-4"):
        await run(exchange, "accounts withdraw ACC1 1 --reference SHARED")
    image = shutil.copytree(data, tmp_path / "image")
    async with started(exchange, *VOTERS, "node-4"):
        await deposit(original)
        await asyncio.sleep(1)
    put_back(image, data)
    await asyncio.sleep(5)
    async with started(exchange, *VOTERS):
        await run(exchange, "accounts withdraw ACC1 700 --reference PAID", "market halt MSFT")
        await deposit(other)
        for node in (1, 2, 3) * is_moved:
            await run(exchange, f"cluster snapshot --node {node}")
    assert "needs no rescue" in await exchange.refusal("recovery", "rescue", "--yes")
    await run(exchange, f"recovery set-aside {' '.join(VOTERS)} --yes")
    assert "ACC1 pays 700.00" in await exchange.output("recovery", "rescue", "--yes")
    confirm = [*CONFIRM, "--yes"]
    if is_moved:
        shutil.move(data / "aside", tmp_path / "old")
        confirm += "--copy", next(tmp_path.glob("old/*/node-2"))

    async with started(exchange, *VOTERS, "node-4"):
        facts = await exchange.verb(*confirm, "--list")
        assert [(each.get("reference"), each["standing"]) for each in facts["diverged"]] == [
            ("PAID", "not repeated"),
            ("BOTH", "done"),
            *[("", "not repeated")] * other,
            (None, "not repeated"),
        ]
        assert "record-payment" in await exchange.refusal(*confirm)
        await run(exchange, "recovery record-payment withdrawal ACC1 700 --reference PAID")
        for n in range(other):
            await run(exchange, f"recovery record-payment deposit ACC3 {n + 1} --reference D{n}")
        assert (await exchange.verb(*confirm))["confirmed"]
        assert [gained(exchange, f"ACC{n}") for n in (1, 2, 3)] == [-701, 5, 45]


async def test_the_log_of_an_exchange_that_was_reset_has_not_diverged(tmp_path):
    async with embedded_exchange(tmp_path / "x", {"cluster.id": '"same"'}) as exchange:
        await run(exchange, "accounts deposit ACC1 1", "accounts deposit ACC1 2")
        await run(exchange, f"backup {tmp_path}/b")
        await exchange.stop()
        await run(exchange, "reset --yes")
        await asyncio.sleep(5)
        await exchange.start()
        await run(exchange, "accounts deposit ACC1 70")
        await restore(exchange, tmp_path / "b")
        facts = await exchange.verb(*CONFIRM, "--yes")
        assert (facts["diverged"], gained(exchange)) == ([], 3)
