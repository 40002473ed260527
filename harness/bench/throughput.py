"""`exchange dev bench throughput`: answered requests per second of several sessions, or their
latency at a fixed rate."""

from __future__ import annotations

import asyncio
import os
import signal
import time
from dataclasses import dataclass
from functools import partial
from typing import Final, NamedTuple

from replicated_exchange.exchange.machine.processes import cpu_seconds, resident_bytes
from replicated_exchange.exchange.terminal.output import say
from replicated_exchange.harness.bench.chores import back_up, take_snapshots
from replicated_exchange.harness.bench.figures import (
    NS_PER_S,
    NS_PER_US,
    Facts,
    over_time,
    percentiles,
)
from replicated_exchange.harness.bench.flow import MIX
from replicated_exchange.harness.bench.followed import (
    Progress,
    fallen_behind,
    places,
    wait_until_followed,
)
from replicated_exchange.harness.bench.load import Market, Setup, set_up
from replicated_exchange.harness.bench.machine_use import MachineUse, machine_use, use_between
from replicated_exchange.harness.bench.rig import feed_facts, per_process
from replicated_exchange.harness.bench.stages import read_clocks, stages_us
from replicated_exchange.harness.bench.usage import (
    NODE_CHILDREN,
    by_role,
    count_commands,
    cpu_by_process,
    python_share,
    snapshot_figures,
)
from replicated_exchange.harness.local import LocalExchange

_LOOK_EVERY_NS: Final = 5 * NS_PER_S
_PREPARED_PER_S: Final = 40_000
"""For a closed loop. If the exchange is faster, the clients make the other requests as they go."""
_HOPELESS_S: Final = 8.0
"""A load gives up when a reader is so much further behind than it may be at the end."""


@dataclass(frozen=True, kw_only=True)
class Load(Market):
    """`rate` requests per second of all clients together, or None: a closed loop, in which each
    client keeps `window` requests unanswered."""

    seconds: float
    warm_up_s: float
    window: int = 100
    rate: int | None = None
    kill_leader: bool = False
    """SIGKILL to the leader in the middle of the measurement."""
    snapshot: bool = False
    """Each node that has no snapshot in the middle of the measurement then takes one."""
    backup: bool = False
    """`exchange backup` starts in the middle of the measurement."""
    gives_up: bool = False
    """A whole exchange that does not keep up with the rate ends early, and without figures."""


async def run_throughput(load: Load) -> Facts:
    """Start an exchange, load it, reconcile. Raises LocalExchangeError."""
    async with set_up(load) as setup:
        await setup.prepare(round((load.rate or _PREPARED_PER_S) * (load.warm_up_s + load.seconds)))
        if load.whole:  # or the kernel writes what earlier programs have left during the load
            await asyncio.to_thread(os.sync)
        say(f"ready: node {setup.exchange.ready['leader']} leads")
        return await _measure(setup, load)


async def _measure(setup: Setup, load: Load) -> Facts:
    exchange, entry, driver = setup.exchange, load.entry, setup.driver
    how = f"window {load.window}" if load.rate is None else f"{load.rate} requests/s"
    say(f"{load.clients} sessions, {how}: {load.seconds:g} s after a warm-up")
    clocks = await read_clocks(exchange, entry)
    unloaded_s = None
    if load.whole and load.rate is None and not load.kill_leader:
        await wait_until_followed(exchange, await exchange.leader())
        unloaded_s = cpu_by_process(exchange)
    begun_ns = time.perf_counter_ns() + int(load.warm_up_s * NS_PER_S)
    ended_ns = begun_ns + int(load.seconds * NS_PER_S)
    if load.rate is None:
        window = load.window_of_sender(load.window)
        send = partial(driver.closed, window, lambda: time.perf_counter_ns() >= ended_ns)
    else:
        send = partial(driver.opened, load.rate, ended_ns)
    driving = asyncio.create_task(setup.drive(send))
    chores = asyncio.create_task(_do_chores(exchange, load, (begun_ns + ended_ns) // 2))
    try:
        watched = await _watch(setup, load, begun_ns, ended_ns)
        gives_up = load.gives_up and bool(watched.behind)
        backup_s = None if gives_up else await chores
    finally:
        driver.is_stopped = True
        chores.cancel()
        await asyncio.gather(chores, return_exceptions=True)
        problems = await driving
    verdict: Facts = {"rate": load.rate, "seconds": load.seconds, "behind": watched.behind}
    verdict["kept_up"] = not watched.behind if load.whole and load.rate else None
    if verdict["kept_up"] is not None:
        for line in watched.behind or [f"all readers have kept up with {load.rate:,} requests/s"]:
            say(line)
    if gives_up:
        return verdict | {"stolen_share": use_between(*watched.use, 0)["stolen_share"]}
    if load.kill_leader:
        await exchange.wait_until_whole()
    caught_up = unloaded_s and await _cpu_until_caught_up(setup, unloaded_s, watched.leader_id)
    stages = await stages_us(exchange, entry, clocks)
    snapshots = await snapshot_figures(exchange, watched.cpu_s)
    say("reconciling")
    feed = await feed_facts(exchange)
    audit, shared = await setup.reconcile(begun_ns, ended_ns, problems + feed.pop("problems"))
    shared["problems"] += watched.behind
    sent = audit.mix.total()
    facts: Facts = {
        "orders_per_s": round(audit.answered / load.seconds),
        "python_share": watched.python_share,
        "executions": audit.executions,
        "over_time": over_time(audit.sent_offsets_ns, audit.latencies_ns, load.seconds),
        "loop": "closed" if load.rate is None else "open",
        "window": load.window if load.rate is None else None,
        "send_lag_us": percentiles(driver.lags_ns, NS_PER_US) if load.rate else None,
        "gateways": load.gateways,
        "tls": load.tls,
        "clients": load.clients,
        "symbols": load.symbols,
        "mix": {kind: round(audit.mix[kind] / max(1, sent), 3) for kind in MIX},
        "warm_up_s": load.warm_up_s,
        **_cpu_figures(watched, audit.answered),
        "cpu_us_caught_up": caught_up,
        "snapshots": snapshots,
        **use_between(*watched.use, audit.answered),
        "resident_mib": watched.resident_mib,
        "backup_s": backup_s,
        "checkpoints": watched.progress and watched.progress.checkpoints,
        "whole": load.whole,
        "followed": watched.progress and watched.progress.readers,
        **verdict,
        "stages_us": stages,
        "feed": feed,
        "killed_after_s": watched.killed_after_s,
    }
    return facts | shared


async def _cpu_until_caught_up(setup: Setup, before_s: dict[str, float], leader_id: int) -> Facts:
    """The exchange's CPU time for each request, with the work that the readers had left undone."""
    say("waiting for the readers")
    await wait_until_followed(setup.exchange, leader_id)
    requests = max(1, sum(session.sent for session in setup.driver.sessions))
    used_s = cpu_by_process(setup.exchange)
    used_us = {name: 1e6 * (used_s[name] - before_s[name]) / requests for name in used_s}
    return by_role(used_us | {"total": sum(used_us.values())}, leader_id)


class _Watched(NamedTuple):
    """The exchange during the measured time. `leader_id` is the node that led at its start."""

    cpu_s: dict[str, float]
    python_share: float | None
    leader_id: int
    killed_after_s: float | None
    progress: Progress | None
    behind: list[str]
    use: tuple[MachineUse, MachineUse]
    resident_mib: dict[str, list[int]]


async def _do_chores(exchange: LocalExchange, load: Load, due_ns: int) -> float | None:
    """Returns the seconds of the backup."""
    await _sleep_until(due_ns)
    if load.snapshot:
        await take_snapshots(exchange)
    return await back_up(exchange) if load.backup else None


async def _watch(setup: Setup, load: Load, begun_ns: int, ended_ns: int) -> _Watched:
    exchange, middle_ns = setup.exchange, (begun_ns + ended_ns) // 2

    def answered() -> int:
        return sum(session.answered for session in setup.driver.sessions)

    def used_s() -> dict[str, float]:
        return cpu_by_process(exchange) | {"clients": cpu_seconds(os.getpid())}

    leader_id = await exchange.leader()
    follower_id = next(each for each in exchange.config.node_ids if each != leader_id)
    await _sleep_until(begun_ns)
    before, killed_after_s = used_s(), None
    use_before, answered_before = machine_use(setup.driver.recorded_bytes), answered()
    counts = await count_commands(exchange, follower_id)
    progress, behind = None, []
    if load.whole:
        progress = Progress(await places(exchange, follower_id), exchange.config.audit.checkpoint_s)
    resident_mib: dict[str, list[int]] = {}
    for due_ns in sorted({*range(ended_ns, begun_ns, -_LOOK_EVERY_NS), middle_ns}):
        await _sleep_until(due_ns)
        seconds = (min(ended_ns, time.perf_counter_ns()) - begun_ns) / NS_PER_S
        count, use = answered() - answered_before, machine_use(setup.driver.recorded_bytes)
        used = used_s() if due_ns == ended_ns else before
        if due_ns in (middle_ns, ended_ns):
            for name, size in per_process(exchange, resident_bytes).items():
                resident_mib.setdefault(name, []).append(int(size) >> 20)
        if progress is not None:
            progress.add(await places(exchange, follower_id), seconds)
        if progress is not None and load.rate is not None:
            grace_s = 0 if due_ns == ended_ns else _HOPELESS_S
            behind = fallen_behind(progress.readers, load.rate, count, seconds, grace_s)
            if behind and load.gives_up:
                break
        if load.kill_leader and due_ns == middle_ns:
            leader, alive = f"node-{leader_id}", used_s()
            exchange.signal(leader, signal.SIGKILL)
            killed_after_s = round((time.perf_counter_ns() - begun_ns) / NS_PER_S, 3)
            await exchange.gone(leader)
            dead = used_s()
            for name in (leader, NODE_CHILDREN):  # keep what the ended processes have used
                before[name] -= alive[name] - dead[name]
            await exchange.restart(leader)
    cpu_s = {name: round(used[name] - before[name], 3) for name in used}
    share, uses = await python_share(exchange, counts), (use_before, use)
    return _Watched(cpu_s, share, leader_id, killed_after_s, progress, behind, uses, resident_mib)


async def _sleep_until(time_ns: int) -> None:
    await asyncio.sleep(max(0, time_ns - time.perf_counter_ns()) / NS_PER_S)


def _cpu_figures(watched: _Watched, orders: int) -> Facts:
    cpu_s = watched.cpu_s
    per_order = {name: round(1e6 * used / max(1, orders), 2) for name, used in cpu_s.items()}
    per_order["total"] = round(1e6 * sum(cpu_s.values()) / max(1, orders), 2)
    servers = (name for name in cpu_s if name not in ("clients", NODE_CHILDREN))
    busiest = max(servers, key=lambda name: cpu_s[name])
    return {
        "cpu_s": cpu_s,
        "cpu_us_per_order": per_order,
        "cpu_us_by_role": by_role(per_order, watched.leader_id),
        "busiest": {
            "process": busiest,
            "cpu_us_per_order": per_order[busiest],
            "orders_per_s": round(orders / cpu_s[busiest]) if cpu_s[busiest] else None,
        },
    }
