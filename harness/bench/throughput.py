"""`exchange bench throughput`: answered requests per second of several sessions, or their latency
at a fixed rate."""

from __future__ import annotations

import asyncio
import os
import signal
import time
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

from exchange.processes import cpu_seconds
from harness.bench.audit import Audit
from harness.bench.driver import NS_PER_S, Driver
from harness.bench.figures import NS_PER_US, over_time, percentiles
from harness.bench.flow import MIX
from harness.bench.frames import OUCH_REQUESTS_MAX
from harness.bench.load import Setup, drive, set_up
from harness.bench.market import make_market
from harness.bench.stages import read_clocks, stages_us
from harness.bench.state import feed_facts
from harness.local import LocalExchange

FIX_PER_S_PLANNED = 40_000
"""FIX requests prepared per second of a closed loop; well above the measured throughput."""


class Load(NamedTuple):
    """The parameters of the load. `rate` requests per second of all clients together, or None: a
    closed loop, in which each client keeps `window` requests unanswered."""

    clients: int
    symbols: int
    window: int
    seconds: float
    warm_up_s: float
    durability: str
    tls: bool = False
    entry: str = "fix"
    rate: int | None = None
    gateways: int = 1
    kill_leader: bool = False
    """SIGKILL to the leader in the middle of the measurement."""


class _Clock(NamedTuple):
    """The measured interval, in time.perf_counter_ns."""

    begun_ns: int
    ended_ns: int


async def run_throughput(load: Load, say: Callable[[str], None]) -> dict[str, Any]:
    """Start an exchange, load it, reconcile; returns the JSON of docs/performance.md. Raises
    LocalExchangeError."""
    market = make_market(
        load.entry,
        load.clients,
        load.symbols,
        gateways=load.gateways,
        durability=load.durability,
        tls=load.tls,
    )
    async with set_up(market, _requests_planned(load), tls=load.tls) as setup:
        say(f"ready: node {setup.exchange.ready['leader']} leads")
        return await _measure(setup, load, say)


def _requests_planned(load: Load) -> int:
    """Requests of one client."""
    if load.entry == "ouch":
        return OUCH_REQUESTS_MAX
    per_s = FIX_PER_S_PLANNED if load.rate is None else load.rate
    return int(per_s * (load.seconds + load.warm_up_s) / load.clients) + load.window


async def _measure(setup: Setup, load: Load, say: Callable[[str], None]) -> dict[str, Any]:
    exchange, market, sessions = setup
    driver = await setup.connect()
    how = f"window {load.window}" if load.rate is None else f"{load.rate} requests/s"
    say(f"{load.clients} sessions, {how}: {load.seconds:g} s after a warm-up")
    clocks = await read_clocks(exchange, market)
    begun_ns = time.perf_counter_ns() + int(load.warm_up_s * NS_PER_S)
    clock = _Clock(begun_ns, begun_ns + int(load.seconds * NS_PER_S))
    if load.rate is None:
        send = partial(driver.closed, load.window, lambda: time.perf_counter_ns() >= clock.ended_ns)
    else:
        send = partial(driver.opened, load.rate, clock.ended_ns)
    driving = asyncio.create_task(drive(driver, send))
    before, after, killed_ns = await _watch(exchange, load, clock)
    problems = await driving
    if load.kill_leader:
        await exchange.wait_until_whole()
    exhausted = [session.name for session in sessions if not session.left]
    if exhausted:
        problems.append(f"{', '.join(exhausted)} ran out of requests")
    say("reconciling")
    audit = await setup.audit(*clock)
    facts = _figures(load, audit, driver)
    facts |= _cpu_figures(before, after, audit.answered)
    facts["stages_us"] = await stages_us(exchange, market, clocks)
    facts["feed"] = await feed_facts(exchange)
    facts["killed_after_s"] = killed_ns and round((killed_ns - clock.begun_ns) / NS_PER_S, 3)
    return facts | await setup.facts(audit, problems + facts["feed"].pop("problems"))


async def _watch(
    exchange: LocalExchange, load: Load, clock: _Clock
) -> tuple[dict[str, float], dict[str, float], int | None]:
    """CPU seconds of all processes at the start and end of the measurement, and when the leader was
    killed."""
    leader = await exchange.leader()
    await _sleep_until(clock.begun_ns)
    before = _cpu_seconds(exchange)
    killed_ns = None
    if load.kill_leader:
        await _sleep_until((clock.begun_ns + clock.ended_ns) // 2)
        exchange.signal(f"node-{leader}", signal.SIGKILL)
        killed_ns = time.perf_counter_ns()
        before[f"node-{leader}"] = 0.0  # the restarted process starts at zero
        await exchange.gone(f"node-{leader}")
        await exchange.restart(f"node-{leader}")
    await _sleep_until(clock.ended_ns)
    return before, _cpu_seconds(exchange), killed_ns


async def _sleep_until(time_ns: int) -> None:
    await asyncio.sleep(max(0, time_ns - time.perf_counter_ns()) / NS_PER_S)


def _figures(load: Load, audit: Audit, driver: Driver) -> dict[str, Any]:
    sent = audit.mix.total()
    return {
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
    }


def _cpu_figures(before: dict[str, float], after: dict[str, float], orders: int) -> dict[str, Any]:
    cpu_s = {name: round(after[name] - before[name], 2) for name in after}
    per_order = {name: round(1e6 * used / max(1, orders), 2) for name, used in cpu_s.items()}
    per_order["total"] = round(1e6 * sum(cpu_s.values()) / max(1, orders), 2)
    servers = [name for name in after if name != "clients"]
    busiest = max(servers, key=lambda name: cpu_s[name])
    return {
        "cpu_s": cpu_s,
        "cpu_us_per_order": per_order,
        "busiest": {
            "process": busiest,
            "cpu_us_per_order": per_order[busiest],
            "orders_per_s": round(orders / cpu_s[busiest]) if cpu_s[busiest] else None,
        },
    }


def _cpu_seconds(exchange: LocalExchange) -> dict[str, float]:
    """CPU time so far of every process, and of this one, which plays the clients."""
    found = {}
    for process in exchange.config.processes():
        pid = exchange.pid(process.name)
        found[process.name] = cpu_seconds(pid) if pid is not None else 0.0
    return {**found, "clients": cpu_seconds(os.getpid())}
