"""`exchange bench latency`: one order in flight, and the machine's floor for the same path."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Any

from harness.bench.driver import NS_PER_S
from harness.bench.figures import NS_PER_US, percentiles
from harness.bench.floor import measure_floor_ns, measure_group_ns
from harness.bench.load import Setup, drive, set_up
from harness.bench.market import make_market
from harness.bench.stages import LEADER_STAGES, read_clocks, stages_us

SEED = 2
WARM_UP_ORDERS = 300
TIMEOUT_S = 120.0


async def run_latency(
    orders: int,
    durability: str,
    say: Callable[[str], None],
    *,
    tls: bool = False,
    entry: str = "fix",
) -> dict[str, Any]:
    """Start an exchange and send `orders` one after the other; returns the JSON of
    docs/performance.md. Raises LocalExchangeError."""
    market = make_market(entry, clients=1, symbols=1, durability=durability, tls=tls)
    count = WARM_UP_ORDERS + orders
    async with set_up(market, count, seed=SEED, tls=tls) as setup:
        say(f"ready: node {setup.exchange.ready['leader']} leads; {orders} orders, one in flight")
        facts = await _measure(setup, count)
        facts["tls"] = tls
        say("measuring the machine's floor")
        data_dir = setup.exchange.config.data_dir
        floor_ns = await asyncio.to_thread(measure_floor_ns, data_dir)
        group_ns = await asyncio.to_thread(measure_group_ns, data_dir)
    for name, times_ns in (("limit", floor_ns), ("group", group_ns)):
        found = percentiles(times_ns, NS_PER_US)
        facts |= {f"{name}_us": found["p50"], f"{name}_detail_us": found}
        if facts["ack_us"]["p50"] and found["p50"]:
            facts[f"ratio_to_{name}"] = round(facts["ack_us"]["p50"] / found["p50"], 2)
    return facts


async def _measure(setup: Setup, count: int) -> dict[str, Any]:
    exchange, market, (session,) = setup
    driver = await setup.connect()
    clocks = await read_clocks(exchange, market)
    deadline_ns = time.perf_counter_ns() + int(TIMEOUT_S * NS_PER_S)

    def is_done() -> bool:
        return session.answered >= count or time.perf_counter_ns() > deadline_ns

    problems = await drive(driver, lambda: driver.closed(1, is_done), TIMEOUT_S)
    begun_ns = session.sent_ns[min(WARM_UP_ORDERS, len(session.sent_ns) - 1)]
    audit = await setup.audit(begun_ns, time.perf_counter_ns())
    stages = await stages_us(exchange, market, clocks)
    return {
        "orders": len(audit.latencies_ns),
        "in_flight": 1,
        "stages_us": _way_us(stages, sum(audit.latencies_ns) / len(audit.latencies_ns)),
        "leader_stages_us": stages,
        **await setup.facts(audit, problems),
    }


def _way_us(stages: dict[str, Any], client_mean_ns: float) -> dict[str, float]:
    """Mean times of an order's stages; they add up to the client's latency. The clocks of gateway
    and leader include the warm-up."""
    names = ("gateway_in", "wire", *LEADER_STAGES, "gateway_out")
    way = {name: stages[name]["mean_us"] for name in names}
    total = client_mean_ns / NS_PER_US
    way = {"client_to_gateway_and_back": total - sum(way.values()), **way, "total": total}
    return {name: round(value, 1) for name, value in way.items()}
