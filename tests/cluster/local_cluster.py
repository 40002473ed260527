"""Three nodes, as processes or embedded, and a load that keeps account of all its orders."""

import asyncio
import os
import signal
import subprocess
import sys
from collections.abc import Callable
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from node_process import FAULTS, NODES, fault_path, node_settings
from support.embedded import new_embedded_exchange

from replicated_exchange.cluster.client import ClusterClient, EventBatch
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.settings import Address
from replicated_exchange.cluster.tools import admin
from replicated_exchange.cluster.tools.verify import verify
from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.harness.deadlines import on_this_loop, scaled
from replicated_exchange.oms.commands import CommandKind, EnterOrder, OpenSession
from replicated_exchange.oms.events import EventKind

ROOT = Path(__file__).parents[2]
ALSO_IN_PROCESSES = pytest.mark.parametrize(
    "cluster",
    [
        pytest.param("embedded", marks=pytest.mark.embedded),
        pytest.param("processes", marks=[pytest.mark.processes, pytest.mark.drill]),
    ],
    indirect=True,
)
"""For a test whose fixture `cluster` is a verified_cluster."""


async def until(fact: Callable[[], bool], what: str, timeout_s: float = 20.0) -> None:
    """Wait for a fact, with a deadline."""
    deadline_s = system.monotonic() + on_this_loop(timeout_s)
    while not fact():
        assert system.monotonic() < deadline_s, f"not in time: {what}"
        await asyncio.sleep(0.01)


class Cluster:
    """What the tests wait for."""

    data_dir: Path
    addresses: dict[int, Address]

    async def caught_up(self, node: int, timeout_s: float = 20.0) -> None:
        """Wait until a node has applied what the furthest node has committed now."""
        target = 0
        for address in self.addresses.values():
            try:
                target = max(target, (await admin.status(address, 1.0))["commit_index"])
            except admin.Unreachable:
                continue
        deadline_s = system.monotonic() + on_this_loop(timeout_s)
        while True:
            try:
                if (await admin.status(self.addresses[node], 1.0))["applied_index"] >= target:
                    return
            except admin.Unreachable:
                pass
            assert system.monotonic() < deadline_s, f"node {node} has not reached {target}"
            await asyncio.sleep(0.02)

    async def answers(self, node: int, timeout_s: float = 20.0) -> dict[str, Any]:
        """Wait until a node answers at all; its status."""
        deadline_s = system.monotonic() + on_this_loop(timeout_s)
        while True:
            try:
                return await admin.status(self.addresses[node], 1.0)
            except admin.Unreachable:
                assert system.monotonic() < deadline_s, f"node {node} does not answer"
            await asyncio.sleep(0.02)

    async def votes(self, node: int, timeout_s: float = 20.0) -> None:
        """Wait until a node has the right to vote."""
        deadline_s = system.monotonic() + on_this_loop(timeout_s)
        while not (await self.answers(node))["may_vote"]:
            assert system.monotonic() < deadline_s, f"node {node} may not vote yet"
            await asyncio.sleep(0.02)

    async def state_hashes(self) -> set[tuple[int, str] | None]:
        """(event_seq, hash) of all nodes at one place of the log; one element if all agree.
        Waits for nodes that are still starting or catching up."""
        for node in NODES:
            await self.caught_up(node)
        return set((await admin.state_hash(self.addresses)).values())


class LocalCluster(Cluster):
    """Node processes on loopback, which can be killed, stopped and started again."""

    def __init__(self, data_dir: Path, snapshot_after_bytes: int = 128 << 20) -> None:
        self.data_dir = data_dir
        self.snapshot_after_bytes = snapshot_after_bytes
        self.offset = free_base_port()
        self.addresses = node_settings(1, self.offset, data_dir).client_addresses
        self.raft_addresses = node_settings(1, self.offset, data_dir).raft_addresses
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        for node in NODES:
            self.start(node)

    def start(self, node: int) -> None:
        with (self.data_dir / f"node-{node}.log").open("ab") as log:
            self.processes[node] = subprocess.Popen(
                [
                    sys.executable,
                    str(Path(__file__).with_name("node_process.py")),
                    str(node),
                    str(self.offset),
                    str(self.data_dir),
                    str(self.snapshot_after_bytes),
                ],
                stdout=log,
                stderr=log,
                env=os.environ | {"PYTHONPATH": str(ROOT)},
            )

    def send_signal(self, node: int, number: signal.Signals) -> None:
        self.processes[node].send_signal(number)
        if number is signal.SIGKILL:
            self.processes[node].wait()

    def runs(self, node: int) -> bool:
        return self.processes[node].poll() is None

    def fault(self, node: int, fault: str) -> None:
        """Let something be wrong with a node from now on, one of FAULTS; see heal()."""
        assert fault in FAULTS, f"{fault!r} is not one of {FAULTS}"
        path = fault_path(self.data_dir, node)
        path.with_suffix(".new").write_text(fault)
        path.with_suffix(".new").rename(path)  # the node never sees half a word

    def heal(self, node: int) -> None:
        """Nothing is wrong any more."""
        fault_path(self.data_dir, node).unlink(missing_ok=True)

    def log(self, node: int) -> str:
        """All that a node has said."""
        return (self.data_dir / f"node-{node}.log").read_text()

    async def ended(self, node: int, timeout_s: float = 20.0) -> int:
        """Wait until a node has ended; its exit code."""
        process = self.processes[node]
        await until(lambda: process.poll() is not None, f"node {node} ends", timeout_s)
        return process.returncode

    def close(self) -> dict[int, int]:
        """Stop everything; exit codes by node."""
        for node in self.processes:
            self.heal(node)
        for process in self.processes.values():
            if process.poll() is None:
                process.send_signal(signal.SIGCONT)
                process.terminate()
        return {node: process.wait(scaled(10)) for node, process in self.processes.items()}


class EmbeddedCluster(Cluster):
    """The same in an embedded test, without faults of the disk. `folder` gets the exchange.toml."""

    def __init__(self, folder: Path, snapshot_after_bytes: int = 128 << 20) -> None:
        changes = {
            "cluster.id": '""',
            "cluster.clock_tick_ms": "0",
            "cluster.heartbeat_ms": "10",
            "cluster.suspect_after_ms": "100",
            "cluster.gateway_grace_ms": "1000",
            "cluster.segment_bytes": str(min(1 << 20, snapshot_after_bytes)),
            "cluster.snapshot_after_bytes": str(snapshot_after_bytes),
            "marketdata.feed_session": '"CLUSTER001"',
            "risk.enabled": "false",
        }
        self.exchange = new_embedded_exchange(folder, changes)
        config = self.exchange.config
        self.data_dir, self.addresses = config.data_dir, node_addresses(config)
        for node in NODES:
            self.start(node)

    def start(self, node: int) -> None:
        self.exchange.spawn(f"node-{node}")

    def send_signal(self, node: int, number: signal.Signals) -> None:
        name = f"node-{node}"
        if number is signal.SIGKILL:
            system.run(self.exchange.kill(name))
        elif number is signal.SIGTERM:
            system.run(self.exchange.terminate(name))
        else:
            self.exchange.signal(name, number)

    def runs(self, node: int) -> bool:
        return self.exchange.runs(f"node-{node}")

    def log(self, node: int) -> str:
        path = self.data_dir / "log" / f"node-{node}.log"
        return path.read_text() if path.exists() else ""

    async def ended(self, node: int) -> int:
        return await self.exchange.ended(f"node-{node}")

    def close(self) -> dict[int, int]:
        system.run(self.exchange.stop())
        return {node: self.exchange.running[f"node-{node}"].exit_code for node in NODES}


@contextmanager
def verified_cluster(request, folder: Path, snapshot_after_bytes: int = 128 << 20):
    """For a fixture: processes if the test has that marker, and else an embedded cluster. At the
    end, no node may have failed, and the folders must pass `exchange recovery verify`."""
    if request.node.get_closest_marker("processes"):
        (folder / "data").mkdir()
        cluster = LocalCluster(folder / "data", snapshot_after_bytes)
        close = cluster.close
    else:
        loop = request.getfixturevalue("embedded_loop")
        cluster = loop.call(partial(EmbeddedCluster, folder, snapshot_after_bytes))
        close = partial(loop.call, cluster.close)
    yield cluster
    codes = close()
    assert set(codes.values()) <= {0, -signal.SIGKILL}, codes
    report = verify(ExchangeService, [cluster.data_dir / f"node-{node}" for node in NODES])
    assert not report.problems, report


class Load:
    """Enters orders without pause on one session; every order must be answered exactly once."""

    def __init__(
        self, cluster: Cluster, client_id: str = "fix-1", session: str = "CLIENT1"
    ) -> None:
        self.client_id = client_id
        self.session = session
        self.sent: dict[str, float] = {}
        self.answers: dict[str, int] = {}
        self.event_seqs: list[int] = []
        self.doubled: list[str] = []
        self.client = ClusterClient(
            client_id, cluster.addresses, on_batch=self._on_batch, owners=[session]
        )
        self._task: asyncio.Task[None] | None = None

    def _on_batch(self, batch: EventBatch) -> None:
        for event_seq, event in batch.events:
            self.event_seqs.append(event_seq)
            if event[0] in (EventKind.ORDER_ACCEPTED, EventKind.ORDER_REJECTED):
                if event[2] in self.answers:
                    self.doubled.append(event[2])
                self.answers[event[2]] = event_seq

    async def start(self) -> None:
        async with asyncio.timeout(scaled(20)):
            await self.client.start()
        self.client.submit(
            OpenSession(CommandKind.OPEN_SESSION, self.session, self.client_id, False, False)
        )
        self._task = asyncio.create_task(self._run())

    def enter(self, count: int) -> None:
        for _ in range(count):
            number = len(self.sent) + 1
            cl_ord_id = f"o{number}"
            self.sent[cl_ord_id] = system.monotonic()
            self.client.submit(
                EnterOrder(
                    CommandKind.ENTER_ORDER,
                    self.session,
                    number,
                    "",
                    cl_ord_id,
                    ("AAPL", "MSFT")[number % 2],
                    1 + number // 2 % 2,
                    2,
                    0,
                    10,
                    1_000_000 + 100 * ((number * 7) % 11 - 5),
                )
            )

    async def _run(self) -> None:
        while True:
            if self.client.pending < 5_000:
                self.enter(5)
            await asyncio.sleep(0.005)

    async def new_order_is_answered(self, timeout_s: float = 10.0) -> None:
        """An order that is sent after now is answered."""
        wanted = len(self.sent) + 1
        await until(lambda: f"o{wanted}" in self.answers, "a new order is answered", timeout_s)

    def stop_sending(self) -> None:
        """Enter no more orders."""
        assert self._task is not None
        self._task.cancel()

    async def finish(self) -> None:
        """Stop sending; then nothing may be missing, doubled or out of order."""
        self.stop_sending()
        await until(lambda: len(self.answers) == len(self.sent), "every order is answered")
        await self.client.close()
        assert self.doubled == []
        assert self.event_seqs == sorted(set(self.event_seqs))
