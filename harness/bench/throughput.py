"""`exchange bench throughput`: answered requests per second of several sessions, or their latency
at a fixed rate."""

from __future__ import annotations

import asyncio
import os
import signal
import time
from dataclasses import dataclass
from functools import partial

from exchange.output import say
from exchange.processes import cpu_seconds
from harness.bench.audit import Audit
from harness.bench.figures import NS_PER_S, NS_PER_US, Facts, over_time, percentiles
from harness.bench.flow import MIX
from harness.bench.load import Market, Setup, drive, set_up
from harness.bench.ouch_load import OUCH_REQUESTS_MAX
from harness.bench.rig import feed_facts, per_process
from harness.bench.stages import read_clocks, stages_us
from harness.local import LocalExchange

FIX_PER_S_PLANNED = 40_000
"""FIX requests prepared per second of a closed loop; well above the measured throughput."""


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
    per_s = FIX_PER_S_PLANNED if load.rate is None else load.rate
    fix_requests = int(per_s * (load.seconds + load.warm_up_s) / load.clients) + load.window
    async with set_up(load, OUCH_REQUESTS_MAX if load.entry == "ouch" else fix_requests) as setup:
        say(f"ready: node {setup.exchange.ready['leader']} leads")
        return await _measure(setup, load)


async def _measure(setup: Setup, load: Load) -> Facts:
    exchange, entry, sessions = setup
    driver = await setup.connect()
    how = f"window {load.window}" if load.rate is None else f"{load.rate} requests/s"
    say(f"{load.clients} sessions, {how}: {load.seconds:g} s after a warm-up")
    clocks = await read_clocks(exchange, entry)
    begun_ns = time.perf_counter_ns() + int(load.warm_up_s * NS_PER_S)
    ended_ns = begun_ns + int(load.seconds * NS_PER_S)
    if load.rate is None:
        send = partial(driver.closed, load.window, lambda: time.perf_counter_ns() >= ended_ns)
    else:
        send = partial(driver.opened, load.rate, ended_ns)
    driving = asyncio.create_task(drive(driver, send))
    cpu_s, killed_after_s = await _watch(exchange, load, begun_ns, ended_ns)
    problems = await driving
    if load.kill_leader:
        await exchange.wait_until_whole()
    if exhausted := [session.name for session in sessions if not session.left]:
        problems.append(f"{', '.join(exhausted)} ran out of requests")
    say("reconciling")
    audit = await asyncio.to_thread(Audit, sessions, begun_ns, ended_ns)
    sent = audit.mix.total()
    facts: Facts = {
        "orders_per_s": round(audit.answered / load.seconds),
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
        **_cpu_figures(cpu_s, audit.answered),
        "stages_us": await stages_us(exchange, entry, clocks),
        "feed": await feed_facts(exchange),
        "killed_after_s": killed_after_s,
    }
    return facts | await setup.facts(audit, problems + facts["feed"].pop("problems"))


async def _watch(
    exchange: LocalExchange, load: Load, begun_ns: int, ended_ns: int
) -> tuple[dict[str, float], float | None]:
    """The CPU seconds of each process in the measured time, and when the leader was killed."""

    def used_s() -> dict[str, float]:
        down = {process.name: 0.0 for process in exchange.config.processes()}
        return down | per_process(exchange, cpu_seconds) | {"clients": cpu_seconds(os.getpid())}

    leader = f"node-{await exchange.leader()}"
    await _sleep_until(begun_ns)
    before, killed_after_s = used_s(), None
    if load.kill_leader:
        await _sleep_until((begun_ns + ended_ns) // 2)
        exchange.signal(leader, signal.SIGKILL)
        killed_after_s = round((time.perf_counter_ns() - begun_ns) / NS_PER_S, 3)
        before[leader] = 0.0  # the restarted process starts at zero
        await exchange.gone(leader)
        await exchange.restart(leader)
    await _sleep_until(ended_ns)
    return {name: round(used - before[name], 2) for name, used in used_s().items()}, killed_after_s


async def _sleep_until(time_ns: int) -> None:
    await asyncio.sleep(max(0, time_ns - time.perf_counter_ns()) / NS_PER_S)


def _cpu_figures(cpu_s: dict[str, float], orders: int) -> Facts:
    per_order = {name: round(1e6 * used / max(1, orders), 2) for name, used in cpu_s.items()}
    per_order["total"] = round(1e6 * sum(cpu_s.values()) / max(1, orders), 2)
    busiest = max((name for name in cpu_s if name != "clients"), key=lambda name: cpu_s[name])
    return {
        "cpu_s": cpu_s,
        "cpu_us_per_order": per_order,
        "busiest": {
            "process": busiest,
            "cpu_us_per_order": per_order[busiest],
            "orders_per_s": round(orders / cpu_s[busiest]) if cpu_s[busiest] else None,
        },
    }
