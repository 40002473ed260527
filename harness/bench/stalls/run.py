"""Runs the scenarios on one exchange, and compares the waits of the probes with the limit."""

from __future__ import annotations

import asyncio
import gc
import time
from collections.abc import Awaitable, Collection
from contextlib import AsyncExitStack
from typing import Any, Final

from replicated_exchange.cluster.errors import NoQuorum, Unreachable
from replicated_exchange.exchange.terminal.output import say
from replicated_exchange.harness.bench.figures import Facts, host_facts
from replicated_exchange.harness.bench.rig import temporary_exchange, with_durability
from replicated_exchange.harness.bench.stalls.market import Market
from replicated_exchange.harness.bench.stalls.probes import Probes
from replicated_exchange.harness.bench.stalls.scenarios import SCENARIOS, Stage
from replicated_exchange.harness.local import LocalExchangeError

_SETTINGS: Final = {"cluster.suspect_after_ms": "10000"}
"""A stall must show as a wait at this leader, and not end in an election."""
_FAILURES: Final = (LocalExchangeError, NoQuorum, Unreachable, TimeoutError, ValueError)


async def run_stalls(orders: int, only: Collection[str], limit_ms: float, durability: str) -> Facts:
    """The figures of each scenario; with `only`, of those. `problems` names each that is above the
    limit or has not done its work."""
    begun_s = time.monotonic()
    results: dict[str, Facts] = {}
    problems: list[str] = []
    async with AsyncExitStack() as stack:
        changes = with_durability(durability) | _SETTINGS
        exchange = await stack.enter_async_context(temporary_exchange(changes))
        market = Market(exchange, await exchange.leader())
        probes, stage = Probes(market), Stage(market, orders)
        for each in (market, probes):
            await each.start()
            stack.push_async_callback(each.stop)
        say(f"entering {orders:,} orders")
        await stage.rest_orders()
        await probes.during(asyncio.sleep(0.5))  # warm up
        for name in (each for each in SCENARIOS if not only or each in only):
            results[name] = result = await _run_scenario(name, stage, probes)
            say(f"{name}: " + ", ".join(f"{key} {value}" for key, value in result.items()))
            if "problem" in result:
                problems.append(f"{name}: {result['problem']}")
            if result.get("wait_cpu_ms", 0) > limit_ms:
                waited = f"an order has waited for {result['wait_cpu_ms']} ms of the leader's CPU"
                problems.append(f"{name}: {waited}, and the limit is {limit_ms:g} ms")
            if exchange.exited or await exchange.leader() != market.leader_id:
                problems.append(f"{name}: a process or the leader was lost; {exchange.log_tails()}")
                break
    return {
        "open_orders": stage.many * 10,
        "limit_ms": limit_ms,
        "scenarios": results,
        "seconds": round(time.monotonic() - begun_s, 1),
        "problems": problems,
        "host": host_facts(),
    }


async def _run_scenario(name: str, stage: Stage, probes: Probes) -> Facts:
    result: Facts = {}

    async def measure(work: Awaitable[Any], *, is_closed: bool = False) -> Any:
        answers: list[Any] = []

        async def to_its_end() -> None:
            begun_s = time.perf_counter()
            answers.append(await work)
            await stage.market.rest()
            result["seconds"] = round(time.perf_counter() - begun_s, 2)

        gc.collect()
        gc.freeze()  # a collection in this process would count as a wait
        waits = await probes.during(to_its_end(), is_closed=is_closed)
        result.update(wait_ms=waits.wall_ms, wait_cpu_ms=waits.cpu_ms, probes=waits.orders)
        if waits.rejected and not is_closed:
            result["problem"] = f"{waits.rejected} orders of the probes were rejected"
        return answers[0]

    try:
        await SCENARIOS[name](stage, measure)
    except _FAILURES as error:
        result["problem"] = str(error) or type(error).__name__
    return result
