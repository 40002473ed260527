"""Nodes whose disks are full: trading goes on, snapshots wait, messages say what is needed."""

from __future__ import annotations

import asyncio
import json
import re
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest
from support.small_disks import needs_mounts, small_disk

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import LocalExchange, new_local_exchange, wait_for
from replicated_exchange.harness.report import settle
from replicated_exchange.harness.trading.ledger import Ledger
from replicated_exchange.harness.trading.reconcile import check_sessions

SEGMENT_BYTES = 8 << 20
NODES = (1, 2, 3)


def fill(folder: Path) -> Path:
    """Leave no room on a disk; whoever removes the file makes some."""
    path = folder / "of somebody else"
    with path.open("wb", buffering=0) as file:
        for size in (1 << 20, 4096):
            try:
                while file.write(bytes(size)) == size:
                    pass
            except OSError:
                continue
    return path


def log_of(exchange: LocalExchange, node: int) -> str:
    return (exchange.config.data_dir / "log" / f"node-{node}.log").read_text()


def command(exchange: LocalExchange, *words: str) -> subprocess.CompletedProcess[str]:
    line = [
        sys.executable,
        "-m",
        "replicated_exchange",
        *words,
        "--config",
        str(exchange.config.source),
    ]
    return subprocess.run(line, capture_output=True, text=True, timeout=scaled(60), check=False)


async def trade(ledger: Ledger, count: int) -> None:
    """Every order is answered, and leaves more in the files of events than one write takes."""
    for number in range(count):
        ledger.enter(f"{len(ledger.reports)} {number}", "AAPL", "12"[number % 2], 1, "90.00")
        if number % 200 == 199:
            await settle([ledger], 20)
    await settle([ledger], 20)


async def story(exchange: LocalExchange) -> None:
    ledger = Ledger("CLIENT1")
    client = FixClient(exchange.config.addresses.fix[0], "CLIENT1", ledger.receive)
    ledger.attach(client)
    await client.start()
    await trade(ledger, 1_000)
    folders = [exchange.config.data_dir / f"node-{node}" for node in NODES]
    fillers = [fill(folder) for folder in folders]

    refused = await asyncio.to_thread(command, exchange, "snapshot", "--json")
    assert refused.returncode == 1, refused.stderr
    first, *others = json.loads(refused.stdout)
    assert re.search(r"no room for a snapshot: .* has 0.0 MiB free", first["problem"])
    assert ["skipped because of node 1" in other["problem"] for other in others] == [True, True]
    await trade(ledger, 3_000)
    assert exchange.exited == []
    for node in NODES:
        assert "No space left on device; trading continues" in log_of(exchange, node)

    for filler in fillers:
        filler.unlink()
    taken = await asyncio.to_thread(command, exchange, "snapshot")
    assert taken.returncode == 0, taken.stderr
    for node in NODES:
        await exchange.terminate(f"node-{node}")
        await exchange.restart(f"node-{node}")
        await exchange.wait_until_whole()
    await trade(ledger, 10)
    same = await asyncio.to_thread(command, exchange, "hash")
    assert "equal" in same.stdout, same.stdout
    for node in NODES:  # no event and no message is missing in its files
        assert "damaged" not in log_of(exchange, node)

    fillers = [fill(folders[2])]
    await exchange.terminate("node-3")
    child = await exchange.spawn("node-3")
    assert await child.wait() == 70
    sentence = "needs 8 MiB for the next file of its log, and 0.0 MiB are free"
    assert sentence in log_of(exchange, 3)
    fillers[0].unlink()
    await exchange.restart("node-3")
    await wait_for(lambda: exchange.pid("node-3"), "node 3 is back", 10)
    await client.stop()


@pytest.mark.processes
@pytest.mark.slow
@needs_mounts
def test_a_gateway_on_a_full_disk_stops_and_owes_no_report_when_it_is_back(tmp_path: Path) -> None:
    exchange = new_local_exchange(tmp_path / "x")
    folder = exchange.config.data_dir / "gateway-fix"

    async def run() -> None:
        try:
            await exchange.start()
            ledger = Ledger("CLIENT1")
            client = FixClient(exchange.config.addresses.fix[0], "CLIENT1", ledger.receive)
            ledger.attach(client)
            await client.start()
            await trade(ledger, 100)
            filler = fill(folder)
            for number in range(9_000):  # their reports exceed the reserve of 2 MiB
                ledger.enter(f"late {number}", "AAPL", "1", 1, "90.00")
            await wait_for(lambda: exchange.exited, "the gateway stops", 20)
            assert [each["process"] for each in exchange.exited] == ["gateway-fix"]
            filler.unlink()
            await exchange.restart("gateway-fix")
            await settle([ledger], 30)
            assert check_sessions([ledger]) == []
            await client.stop()
        finally:
            await exchange.stop()

    with small_disk(folder):
        asyncio.run(run())


@pytest.mark.long
@pytest.mark.processes
@needs_mounts
def test_nodes_on_full_disks_trade_and_take_their_snapshots_later(tmp_path: Path) -> None:
    changes = {"cluster.segment_bytes": str(SEGMENT_BYTES), "cluster.disk_reserve_segments": "0"}
    exchange = new_local_exchange(tmp_path / "x", changes)

    async def run() -> None:
        try:
            await exchange.start()
            await story(exchange)
        finally:
            await exchange.stop()

    with ExitStack() as disks:
        for node in NODES:
            disks.enter_context(small_disk(exchange.config.data_dir / f"node-{node}"))
        asyncio.run(run())
