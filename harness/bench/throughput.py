"""`exchange dev bench throughput`: answered requests per second of several sessions, or their
latency at a fixed rate."""

from __future__ import annotations

import asyncio
import os
import signal
import time
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from replicated_exchange.exchange.output import say
from replicated_exchange.exchange.processes import cpu_seconds
from replicated_exchange.harness.bench.figures import (
    NS_PER_S,
    NS_PER_US,
    Facts,
    over_time,
    percentiles,
)
from replicated_exchange.harness.bench.flow import MIX
from replicated_exchange.harness.bench.followed import (
    count_checkpoints,
    fallen_behind,
    followed,
    places,
)
from replicated_exchange.harness.bench.load import Market, Setup, set_up
from replicated_exchange.harness.bench.rig import feed_facts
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


async def run_throughput(load: Load) -> Facts:
    """Start an exchange, load it, reconcile. Raises LocalExchangeError."""
    async with set_up(load) as setup:
        say(f"ready: node {setup.exchange.ready['leader']} leads")
        return await _measure(setup, load)


async def _measure(setup: Setup, load: Load) -> Facts:
    exchange, entry, driver = setup.exchange, load.entry, setup.driver
    how = f"window {load.window}" if load.rate is None else f"{load.rate} requests/s"
    say(f"{load.clients} sessions, {how}: {load.seconds:g} s after a warm-up")
    clocks = await read_clocks(exchange, entry)
    begun_ns = time.perf_counter_ns() + int(load.warm_up_s * NS_PER_S)
    ended_ns = begun_ns + int(load.seconds * NS_PER_S)
    if load.rate is None:
        send = partial(driver.closed, load.window, lambda: time.perf_counter_ns() >= ended_ns)
    else:
        send = partial(driver.opened, load.rate, ended_ns)
    driving = asyncio.create_task(setup.drive(send))
    try:
        watched, checkpoints = await asyncio.gather(
            _watch(exchange, load, begun_ns, ended_ns),
            count_checkpoints(exchange, ended_ns if load.whole else 0),
        )
    finally:
        problems = await driving
    if load.kill_leader:
        await exchange.wait_until_whole()
    stages = await stages_us(exchange, entry, clocks)
    snapshots = await snapshot_figures(exchange, watched.cpu_s)
    say("reconciling")
    feed = await feed_facts(exchange)
    audit, shared = await setup.reconcile(begun_ns, ended_ns, problems + feed.pop("problems"))
    kept_up = None
    if watched.readers is not None and load.rate is not None:
        behind = fallen_behind(watched.readers, load.rate, audit.answered, load.seconds)
        shared["problems"] += behind
        kept_up = not behind
        for line in behind or [f"all readers have kept up with {load.rate:,} requests/s"]:
            say(line)
    sent = audit.mix.total()
    facts: Facts = {
        "orders_per_s": round(audit.answered / load.seconds),
        "python_share": watched.python_share,
        "executions": audit.executions,
        "over_time": over_time(audit.sent_offsets_ns, audit.latencies_ns, load.seconds),
        "loop": "closed" if load.rate is None else "open",
        "rate": load.rate,
        "window": load.window if load.rate is None else None,
        "send_lag_us": percentiles(driver.lags_ns, NS_PER_US) if load.rate else None,
        "gateways": load.gateways,
        "tls": load.tls,
        "clients": load.clients,
        "symbols": load.symbols,
        "mix": {kind: round(audit.mix[kind] / max(1, sent), 3) for kind in MIX},
        "seconds": load.seconds,
        "warm_up_s": load.warm_up_s,
        **_cpu_figures(watched, audit.answered),
        "snapshots": snapshots,
        "checkpoints": checkpoints if load.whole else None,
        "whole": load.whole,
        "followed": watched.readers,
        "kept_up": kept_up,
        "stages_us": stages,
        "feed": feed,
        "killed_after_s": watched.killed_after_s,
    }
    return facts | shared


class _Watched(NamedTuple):
    """The exchange during the measured time. `leader_id` is the node that led at its start."""

    cpu_s: dict[str, float]
    python_share: float | None
    leader_id: int
    killed_after_s: float | None
    readers: Facts | None


async def _watch(exchange: LocalExchange, load: Load, begun_ns: int, ended_ns: int) -> _Watched:
    def used_s() -> dict[str, float]:
        return cpu_by_process(exchange) | {"clients": cpu_seconds(os.getpid())}

    leader_id = await exchange.leader()
    follower_id = next(each for each in exchange.config.node_ids if each != leader_id)
    await _sleep_until(begun_ns)
    before, killed_after_s = used_s(), None
    counts = await count_commands(exchange, follower_id)
    first_places = await places(exchange, follower_id) if load.whole else None
    if load.kill_leader:
        leader = f"node-{leader_id}"
        await _sleep_until((begun_ns + ended_ns) // 2)
        alive = used_s()
        exchange.signal(leader, signal.SIGKILL)
        killed_after_s = round((time.perf_counter_ns() - begun_ns) / NS_PER_S, 3)
        await exchange.gone(leader)
        dead = used_s()
        for name in (leader, NODE_CHILDREN):  # keep what the ended processes have used
            before[name] -= alive[name] - dead[name]
        await exchange.restart(leader)
    await _sleep_until(ended_ns)
    cpu_s = {name: round(used - before[name], 3) for name, used in used_s().items()}
    readers = None
    if first_places is not None:
        readers = followed(first_places, await places(exchange, follower_id), load.seconds)
    return _Watched(cpu_s, await python_share(exchange, counts), leader_id, killed_after_s, readers)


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
