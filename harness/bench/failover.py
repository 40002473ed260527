"""`exchange dev bench failover`: breaks the leader repeatedly while clients keep trading."""

from __future__ import annotations

import signal
import time
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Protocol

from exchange.config import file as configuration
from exchange.output import say
from harness.bench.figures import NS_PER_MS, Facts, host_facts, percentiles
from harness.bench.rig import temporary_folder, with_durability
from harness.bench.usage import python_share
from harness.drill import CLIENTS, Drill, run_drill
from harness.local import LocalExchange, new_local_exchange
from harness.machines import Machines, SpreadExchange, machines, write_spread_folder
from harness.trading.reconcile import lost_and_duplicated, shortened

REPORTS_BETWEEN_FAULTS = 100
GAP_TIMEOUT_S = 10.0


class Fault(Protocol):
    """A fault of the leader that is repaired after each trial."""

    def strike(self, exchange: LocalExchange, node_id: int) -> None:
        """Inject the fault at once."""

    async def repair(self, exchange: LocalExchange, node_id: int) -> None:
        """Undo it."""


class Kill:
    """SIGKILL: its connections break."""

    def strike(self, exchange: LocalExchange, node_id: int) -> None:
        exchange.signal(f"node-{node_id}", signal.SIGKILL)

    async def repair(self, exchange: LocalExchange, node_id: int) -> None:
        await exchange.gone(f"node-{node_id}")
        await exchange.restart(f"node-{node_id}")


class Stop:
    """SIGSTOP: the process and its connections exist but are silent."""

    def strike(self, exchange: LocalExchange, node_id: int) -> None:
        exchange.signal(f"node-{node_id}", signal.SIGSTOP)

    async def repair(self, exchange: LocalExchange, node_id: int) -> None:
        exchange.signal(f"node-{node_id}", signal.SIGCONT)


@dataclass
class Partition:
    """A pulled cable: the node runs and considers itself leader, but exchanges no packets with
    peers or gateways."""

    net: Machines

    def strike(self, exchange: LocalExchange, node_id: int) -> None:
        self.net.unplug(node_id)

    async def repair(self, exchange: LocalExchange, node_id: int) -> None:
        self.net.plug_in(node_id)


async def run_failover(trials: int, fault: str, durability: str) -> Facts:
    """Start an exchange and do `fault` to its leader `trials` times. The gap of a trial is from the
    fault to the first acknowledgement, at any client, of a request that was sent after the fault.
    Raises NoMachines, LocalExchangeError."""
    begun_s, trials_s = time.monotonic(), 0.0
    share: float | None = None
    changes = with_durability(durability)

    async def story(drill: Drill) -> None:
        nonlocal trials_s, share
        first_s = time.monotonic()
        for trial in range(1, trials + 1):
            say(f"trial {trial}: {await _trial(drill, injected) / NS_PER_MS:.1f} ms")
        trials_s = time.monotonic() - first_s
        share = await python_share(drill.exchange)

    injected: Fault
    exchange: LocalExchange
    with temporary_folder() as folder, ExitStack() as stack:
        if fault == "partition":
            net = stack.enter_context(machines())
            config = configuration.load(write_spread_folder(folder, net, changes))
            injected, exchange = Partition(net), SpreadExchange(config, net)
        else:
            injected = Kill() if fault == "kill" else Stop()
            exchange = new_local_exchange(folder, changes)
        drill = Drill(exchange, with_feed=False)
        await run_drill(drill, story)
    lost, duplicated = lost_and_duplicated(drill.ledgers)
    return {
        "trials": trials,
        "gap_ms": percentiles(drill.gaps_ns, NS_PER_MS),
        "gaps_ms": [round(gap_ns / NS_PER_MS, 1) for gap_ns in drill.gaps_ns],
        "lost": lost,
        "duplicated": duplicated,
        "requests": drill.requests,
        "python_share": share,
        "elections": drill.elections,
        "hash_equal": not drill.findings["state hash"],
        "entry": "fix",
        "nodes": len(exchange.config.node_ids),
        "clients": CLIENTS,
        "seconds_per_trial": round(trials_s / trials, 2),
        "problems": shortened(drill.problems),
        "fault": fault,
        "durability": durability,
        "seconds": round(time.monotonic() - begun_s, 1),
        "host": host_facts(),
    }


async def _trial(drill: Drill, fault: Fault) -> int:
    """Break the leader, measure the gap, repair it, and wait until the cluster is whole."""
    exchange = drill.exchange
    leader = await exchange.leader()
    reports_before = drill.reports
    gap_ns = await drill.strike(lambda: fault.strike(exchange, leader), GAP_TIMEOUT_S)
    await fault.repair(exchange, leader)
    await exchange.wait_until_whole()
    # The next fault must also hit a busy market.
    await drill.more_reports(REPORTS_BETWEEN_FAULTS, since=reports_before)
    return gap_ns
