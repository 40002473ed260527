"""`exchange dev bench failover`: breaks the leader or the FIX gateway repeatedly while clients
keep trading."""

from __future__ import annotations

import asyncio
import signal
import time
from collections.abc import Awaitable, Callable
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from typing import Protocol

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.config import file as configuration
from replicated_exchange.exchange.config.process_table import FIX
from replicated_exchange.exchange.machine.processes import find_process
from replicated_exchange.exchange.terminal.output import say
from replicated_exchange.harness.bench.figures import NS_PER_MS, Facts, host_facts, percentiles
from replicated_exchange.harness.bench.rig import temporary_folder, with_durability
from replicated_exchange.harness.bench.usage import python_share
from replicated_exchange.harness.drill.story import CLIENTS, GAP_POLL_S, Drill, run_drill
from replicated_exchange.harness.local import (
    WITH_FIX_SPARES,
    LocalExchange,
    new_local_exchange,
    wait_for,
)
from replicated_exchange.harness.machines import (
    Machines,
    SpreadExchange,
    machines,
    write_spread_folder,
)
from replicated_exchange.harness.trading.ledger import first_answer_after
from replicated_exchange.harness.trading.reconcile import lost_and_duplicated, shortened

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


@dataclass
class Takeovers:
    """Kills the FIX gateway that serves. The gaps of a trial are those of its slowest client."""

    port_gaps_ns: list[int] = field(default_factory=list)
    logon_gaps_ns: list[int] = field(default_factory=list)

    async def trial(self, drill: Drill) -> int:
        """Return the gap until the next acknowledgement. The killed process is then the spare."""
        exchange = drill.exchange
        clients = [one.client for one in drill.traders if isinstance(one.client, FixClient)]
        serves, waits = await exchange.whole_pair(FIX.name)
        address = find_process(exchange.config, waits).addresses["fix"]
        reports_before, disconnects = drill.reports, [each.disconnects for each in clients]

        def are_back() -> bool:
            counts = zip(clients, disconnects, strict=True)
            return all(each.is_logged_on and each.disconnects > old for each, old in counts)

        def last_answer_ns() -> int:
            times_ns = [first_answer_after([each], fault_ns) or 0 for each in drill.ledgers]
            return max(times_ns) if all(times_ns) else 0

        until = partial(wait_for, timeout_s=GAP_TIMEOUT_S, poll_s=GAP_POLL_S)
        fault_ns = drill.fault(partial(exchange.signal, serves, signal.SIGKILL))
        await until(partial(_is_open, address), f"{waits} has opened its port")
        self.port_gaps_ns.append(system.monotonic_ns() - fault_ns)
        await until(are_back, "all clients are logged on again")
        self.logon_gaps_ns.append(system.monotonic_ns() - fault_ns)
        drill.gaps_ns.append(await until(last_answer_ns, "each client has an answer") - fault_ns)
        await exchange.gone(serves)
        await exchange.restart(serves)
        await drill.more_reports(REPORTS_BETWEEN_FAULTS, since=reports_before)
        return drill.gaps_ns[-1]

    def facts(self) -> Facts:
        return {
            "port_open_ms": percentiles(self.port_gaps_ns, NS_PER_MS),
            "logged_on_ms": percentiles(self.logon_gaps_ns, NS_PER_MS),
        }


async def _is_open(address: Address) -> bool:
    try:
        _, writer = await asyncio.open_connection(*address)
    except OSError:
        return False
    writer.close()
    return True


async def run_failover(trials: int, fault: str, durability: str) -> Facts:
    """Start an exchange and do `fault` to its leader `trials` times. The gap of a trial is from the
    fault to the first acknowledgement, at any client, of a request that was sent after the fault.
    The fault "gateway" is that of Takeovers. Raises NoMachines, LocalExchangeError."""
    begun_s, trials_s = time.monotonic(), 0.0
    share: float | None = None
    changes = with_durability(durability)

    async def story(drill: Drill) -> None:
        nonlocal trials_s, share
        first_s = time.monotonic()
        for trial in range(1, trials + 1):
            say(f"trial {trial}: {await run_trial(drill) / NS_PER_MS:.1f} ms")
        trials_s = time.monotonic() - first_s
        share = await python_share(drill.exchange)

    run_trial: Callable[[Drill], Awaitable[int]]
    takeovers = Takeovers()
    exchange: LocalExchange
    with temporary_folder() as folder, ExitStack() as stack:
        if fault == "partition":
            net = stack.enter_context(machines())
            config = configuration.load(write_spread_folder(folder, net, changes))
            run_trial, exchange = partial(_trial, fault=Partition(net)), SpreadExchange(config, net)
        elif fault == "gateway":
            run_trial = takeovers.trial
            exchange = new_local_exchange(folder, changes | WITH_FIX_SPARES)
        else:
            run_trial = partial(_trial, fault=Kill() if fault == "kill" else Stop())
            exchange = new_local_exchange(folder, changes)
        drill = Drill(exchange, with_feed=False)
        await run_drill(drill, story)
    lost, duplicated = lost_and_duplicated(drill.ledgers)
    return {
        "trials": trials,
        **(takeovers.facts() if fault == "gateway" else {}),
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
