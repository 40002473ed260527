"""`exchange dev bench latency`: one order in flight, and the machine's floor for the same path."""

from __future__ import annotations

import asyncio
import time
from typing import Any

from replicated_exchange.exchange.terminal.output import say
from replicated_exchange.harness.bench.figures import NS_PER_US, Facts, percentiles
from replicated_exchange.harness.bench.floor import measure_floor_ns, measure_group_ns
from replicated_exchange.harness.bench.load import Market, Setup, set_up
from replicated_exchange.harness.bench.stages import STAGES, read_clocks, stages_us
from replicated_exchange.harness.bench.usage import count_commands, python_share

SEED = 2
WARM_UP_ORDERS = 300
TIMEOUT_S = 120.0


async def run_latency(orders: int, durability: str, entry: str, **more: Any) -> Facts:
    """Start an exchange and send `orders` one after the other. `more` are further fields of its
    Market. Raises LocalExchangeError."""
    market = Market(entry=entry, clients=1, symbols=1, durability=durability, **more)
    async with set_up(market, WARM_UP_ORDERS + orders, seed=SEED) as setup:
        say(f"ready: node {setup.exchange.ready['leader']} leads; {orders} orders, one in flight")
        facts: Facts = await _measure(setup) | {"tls": market.tls}
        say("measuring the machine's floor")
        for name, measure in (("limit", measure_floor_ns), ("group", measure_group_ns)):
            times_ns = await asyncio.to_thread(measure, setup.exchange.config.data_dir)
            found = percentiles(times_ns, NS_PER_US)
            facts |= {f"{name}_us": found["p50"], f"{name}_detail_us": found}
            if facts["ack_us"]["p50"] and found["p50"]:
                facts[f"ratio_to_{name}"] = round(facts["ack_us"]["p50"] / found["p50"], 2)
    return facts


async def _measure(setup: Setup) -> Facts:
    exchange, entry, (session,) = setup.exchange, setup.market.entry, setup.sessions
    counts = await count_commands(exchange)
    clocks = await read_clocks(exchange, entry)
    deadline_s = time.perf_counter() + TIMEOUT_S

    def is_done() -> bool:
        return session.answered >= session.count or time.perf_counter() > deadline_s

    problems = await setup.drive(lambda: setup.driver.closed(1, is_done), TIMEOUT_S)
    begun_ns = session.sent_ns[min(WARM_UP_ORDERS, len(session.sent_ns) - 1)]
    share = await python_share(exchange, counts)
    stages = await stages_us(exchange, entry, clocks)
    audit, shared = await setup.reconcile(begun_ns, time.perf_counter_ns(), problems)
    # The means add up to the client's latency. Those of gateway and leader include the warm-up.
    way = {name: stages[name]["mean_us"] for name in STAGES}
    total = sum(audit.latencies_ns) / len(audit.latencies_ns) / NS_PER_US
    way = {"client_to_gateway_and_back": total - sum(way.values()), **way, "total": total}
    return {
        "orders": len(audit.latencies_ns),
        "in_flight": 1,
        "stages_us": {name: round(value, 1) for name, value in way.items()},
        "leader_stages_us": stages,
        "python_share": share,
        **shared,
    }
