"""`exchange dev bench recovery`: the restart time of a node with many open orders, and the pause of
matching during a snapshot."""

from __future__ import annotations

import asyncio
import gc
import os
import re
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from replicated_exchange.cluster.client import ClusterClient, EventBatch
from replicated_exchange.cluster.node.http import CONDITION_S
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.snapshots.store import SnapshotStore
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.tools.admin import take_snapshot
from replicated_exchange.exchange.config.members import DEFAULT_SYMBOLS
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.exchange.machine.processes import has_started, resident_bytes
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.exchange.terminal.output import say
from replicated_exchange.harness.bench.child import in_new_process
from replicated_exchange.harness.bench.figures import (
    NS_PER_MS,
    NS_PER_US,
    Facts,
    host_facts,
    percentiles,
)
from replicated_exchange.harness.bench.flow import QUANTITY, priced
from replicated_exchange.harness.bench.history import DAY_LIMIT, write_history
from replicated_exchange.harness.bench.rig import temporary_folder, with_durability
from replicated_exchange.harness.bench.usage import cpu_of_children, python_share
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import LocalExchange, new_local_exchange, wait_for
from replicated_exchange.oms.commands import CancelOrder, Command, CommandKind, EnterOrder
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.table import decode

CLIENT: Final = "bench"
START_TIMEOUT_S: Final = 300.0
ANSWER_TIMEOUT_S: Final = scaled(10.0)


class Loaded(NamedTuple):
    """The cost of loading a snapshot. `memory_bytes` stays in RAM afterwards."""

    read_s: float
    restore_s: float
    cpu_s: float
    memory_bytes: int
    open_orders: int


async def run_recovery(
    *,
    orders: int,
    symbols: int,
    special: int,
    names: int,
    commands: int,
    per_entry: int,
    seconds: float,
    durability: str,
) -> Facts:
    """Start nodes on folders with a snapshot of open `orders` and a journal of `commands` after it,
    `per_entry` in one log entry. They trade for `seconds` before they take a snapshot."""
    with temporary_folder() as folder:
        further = range(len(DEFAULT_SYMBOLS) + 1, symbols + 1)
        more = "".join(f'[[instruments]]\nsymbol = "S{number}"\n' for number in further)
        exchange = new_local_exchange(folder, with_durability(durability), more=more)
        say(f"writing a snapshot of {orders} open orders and {commands} commands after it")
        assert exchange.config.source is not None
        sizes = orders, commands, per_entry, special, names
        work = partial(write_history, exchange.config.source, *sizes)
        history = await asyncio.to_thread(in_new_process, work)
        say("loading the snapshot")
        snapshots = exchange.config.data_dir / "node-1" / "snapshots"
        read_s, restore_s, cpu_s, memory_bytes, open_orders = await asyncio.to_thread(
            in_new_process, measure_load, snapshots
        )
        try:
            return {
                "open_orders": open_orders,
                "symbols": len(exchange.config.instruments),
                "special_percent": special,
                "names": orders + names,
                "commands": commands,
                "commands_per_entry": per_entry,
                "snapshot_bytes": history.snapshot_bytes,
                "load_s": round(read_s + restore_s, 3),
                "load_cpu_s": round(cpu_s, 3),
                "load_detail_s": {"read": round(read_s, 3), "restore": round(restore_s, 3)},
                "bytes_per_open_order": round(memory_bytes / orders),
                **await _measure_restart(exchange),
                **await _measure_pause(exchange, seconds),
                "python_share": await python_share(exchange),
                "nodes": 3,
                "durability": durability,
                "host": host_facts(),
            }
        finally:
            await exchange.stop()


def measure_load(snapshots: Path) -> Loaded:
    """Load the newest snapshot of a folder, as a node does."""
    gc.collect()
    memory_before = resident_bytes(os.getpid())
    begun_s, cpu_before_s = time.perf_counter(), time.process_time()
    snapshot = SnapshotStore(RealDisk(), snapshots).newest()
    read_s = time.perf_counter()
    assert snapshot is not None, f"no snapshot in {snapshots}"
    replica = Replica.restore(ExchangeService, snapshot.parts)
    restored_s, cpu_s = time.perf_counter(), time.process_time() - cpu_before_s
    del snapshot
    memory_bytes = resident_bytes(os.getpid()) - memory_before
    assert replica.next_event_seq > 1, "an empty replica came out of a snapshot"
    open_orders = sum(len(each.open_orders) for each in replica.service.state.sessions.values())
    return Loaded(read_s - begun_s, restored_s - read_s, cpu_s, memory_bytes, open_orders)


async def _measure_restart(exchange: LocalExchange) -> Facts:
    """Start node 1 alone: it loads the snapshot and replays committed entries before it connects to
    peers."""
    say("starting a node on it")
    begun_s = time.perf_counter()
    child = await exchange.spawn("node-1")
    started = partial(has_started, exchange.config, "node-1", child.pid)
    await wait_for(started, "node 1 has started", START_TIMEOUT_S, poll_s=0.005)
    restart_s = time.perf_counter() - begun_s
    memory_peak_bytes = _peak_bytes(child.pid)
    status = (await wait_for(exchange.statuses, "node 1 answers over HTTP", ANSWER_TIMEOUT_S))[1]
    return {
        "restart_s": round(restart_s, 3),
        "restart_detail_s": {"load": status["load_s"], "replay": status["replay_s"]},
        "replay_commands_per_s": round(status["replayed_commands"] / status["replay_s"]),
        "memory_peak_bytes": memory_peak_bytes,
    }


def _peak_bytes(pid: int) -> int:
    """The most memory that a process has had in RAM."""
    (kib,) = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
    return int(kib) << 10


class OneByOne:
    """A client of the leader with one command in flight: an order, its cancel, the next order."""

    def __init__(self, exchange: LocalExchange) -> None:
        config = exchange.config
        self._session = config.fix_sessions[-1].comp_id
        self._symbol = config.instruments[0].symbol
        self.cluster = ClusterClient(
            CLIENT,
            node_addresses(config),
            on_batch=self._on_batch,
            owners=[self._session],
            from_event_seq=0,
            tls=client_tls(config),
        )
        self._answer: asyncio.Future[None] | None = None
        self._expected = 0
        self.sent = 0
        self.events: list[tuple[int, str]] = []

    async def run(self, until: Callable[[], bool]) -> list[int]:
        """Times in ns from each command to its answer."""
        times_ns: list[int] = []
        while not until():
            self.sent += 1
            command = self._command(self.sent)
            self._answer = asyncio.get_running_loop().create_future()
            begun_ns = time.perf_counter_ns()
            self._expected = self.cluster.submit(command)
            await asyncio.wait_for(self._answer, ANSWER_TIMEOUT_S)
            times_ns.append(time.perf_counter_ns() - begun_ns)
        return times_ns

    def _command(self, number: int) -> Command:
        name, order = f"P{number}", f"P{number - 1}"
        if number % 2:
            head = (self._session, number, "", name, self._symbol, 1)
            return EnterOrder(
                CommandKind.ENTER_ORDER, *head, *DAY_LIMIT, QUANTITY, priced("1", 950)
            )
        head = (self._session, number, name, order, self._symbol, 1)
        return CancelOrder(CommandKind.CANCEL_ORDER, *head)

    def _on_batch(self, batch: EventBatch) -> None:
        self.events += [
            (event[0], getattr(decode(event), "cl_ord_id", "")) for _, event in batch.events
        ]
        answer = self._answer
        if answer is not None and not answer.done() and batch.answered >= self._expected:
            answer.set_result(None)

    def problems(self) -> list[str]:
        """Missing or duplicate answers."""
        expected = [
            (int(EventKind.ORDER_ACCEPTED if n % 2 else EventKind.ORDER_CANCELED), f"P{n}")
            for n in range(1, self.sent + 1)
        ]
        if self.events == expected:
            return []
        return [f"{len(self.events)} answers to {self.sent} commands, or others than expected"]


async def _pauses(exchange: LocalExchange, leader: int) -> dict[str, int]:
    """The leader's event loop pauses so far, by length. It updates them once a second."""
    await asyncio.sleep(CONDITION_S)
    found: dict[str, int] = (await exchange.statuses())[leader]["pauses_longer_than_ms"]
    return {f"over_{limit_ms}_ms": count for limit_ms, count in found.items()}


async def _measure_pause(exchange: LocalExchange, seconds: float) -> Facts:
    """Trade on all nodes and take a snapshot on the leader meanwhile. The pause is the longest
    latency of a client with one command in flight; `leader_pauses` covers only the leader's event
    loop."""
    for node_id in exchange.config.node_ids[1:]:
        await exchange.spawn(f"node-{node_id}")
    await exchange.wait_until_whole(START_TIMEOUT_S)
    client = OneByOne(exchange)
    await asyncio.wait_for(client.cluster.start(), START_TIMEOUT_S)
    say(f"one command in flight: {seconds:g} s without a snapshot, then while one is taken")
    leader = await exchange.leader()
    at_start = await _pauses(exchange, leader)
    end_s = time.monotonic() + seconds
    without_ns = await client.run(lambda: time.monotonic() > end_s)
    between = await _pauses(exchange, leader)
    addresses, tls = node_addresses(exchange.config), client_tls(exchange.config)
    leader_pid = exchange.pid(f"node-{leader}")
    assert leader_pid is not None, "the leader has ended"
    cpu_before_s = cpu_of_children([leader_pid])
    taking = asyncio.create_task(take_snapshot(addresses[leader], leader, tls=tls))
    during_ns = await client.run(taking.done)
    snapshot = await taking
    cpu_s = cpu_of_children([leader_pid]) - cpu_before_s
    at_end = await _pauses(exchange, leader)
    await client.cluster.close()
    times_ns = {"without": without_ns, "during": during_ns}
    return {
        "snapshot_s": snapshot["snapshot_seconds"],
        "snapshot_cpu_s": round(cpu_s, 2),
        "pause_ms": {when: round(max(each) / NS_PER_MS, 1) for when, each in times_ns.items()},
        "leader_pauses": {
            "without": {limit: between[limit] - at_start[limit] for limit in between},
            "during": {limit: at_end[limit] - between[limit] for limit in between},
        },
        "ack_us": {when: percentiles(each, NS_PER_US) for when, each in times_ns.items()},
        "lost": client.sent - len(set(client.events)),
        "duplicated": len(client.events) - len(set(client.events)),
        "problems": client.problems(),
    }
