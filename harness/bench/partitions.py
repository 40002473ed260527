"""`exchange dev bench partitions`: what further partitions gain, on a machine with two cores.

Each partition gets the mixed flow over its own FIX gateway, from clients in a process of their own.
"""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, aclosing
from dataclasses import dataclass
from functools import partial
from multiprocessing.connection import Connection
from pathlib import Path
from statistics import median
from typing import Final

from replicated_exchange.exchange.config import file as configuration
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.machine.processes import cpu_seconds
from replicated_exchange.exchange.terminal.output import say
from replicated_exchange.harness.bench.child import child
from replicated_exchange.harness.bench.figures import NS_PER_S, Facts, host_facts
from replicated_exchange.harness.bench.fix_load import FIX_REQUESTS_MAX
from replicated_exchange.harness.bench.load import MARGIN_CASH, Market, Setup
from replicated_exchange.harness.bench.partition_rig import (
    UNIT,
    divided_exchange,
    keep_cash,
    pids_of,
    pin,
    posted_messages,
    prefix_of,
)
from replicated_exchange.harness.bench.partition_stories import lose_each_partition, measure_waits
from replicated_exchange.harness.bench.usage import node_status
from replicated_exchange.harness.local import LocalExchange, LocalExchangeError

WINDOW: Final = 400
BURST: Final = 400
BURST_EVERY_NS: Final = 100_000_000
_WARM_UP_NS: Final = 3 * NS_PER_S // 2


@dataclass(frozen=True)
class Case:
    """Exchanges under load at the same time."""

    partitions: tuple[int, ...]
    """The number of partitions of each."""
    is_pinned: bool = False
    """Each partition has one core."""
    has_bursts: bool = False
    """One client of each partition sends BURST requests at a time, and the partitions take turns.
    So a leader has the same batches however many partitions there are."""

    def market(self, number: int) -> Market:
        clients = 1 if self.has_bursts else 8
        prefix = prefix_of(number)
        return Market(entry="fix", clients=clients, symbols=100, flow="mixed", prefix=prefix)


SCALING: Final = {
    "one partition": Case((1,), is_pinned=True),
    "two partitions": Case((2,), is_pinned=True),
    "two exchanges": Case((1, 1), is_pinned=True),
    "one partition on all cores": Case((1,)),
}
LEADERS: Final = {str(count): Case((count,), has_bursts=True) for count in (1, 2, 4)}


async def run_partitions(parts: Sequence[str], rounds: int, seconds: float) -> Facts:
    """Run these parts, or all. Raises LocalExchangeError."""
    known: dict[str, Callable[[], Awaitable[Facts]]] = {
        "scaling": partial(_scaling, rounds, seconds),
        "leaders": partial(_leaders, rounds, seconds),
        "waits": partial(measure_waits, seconds),
        "isolation": partial(lose_each_partition, seconds),
    }
    facts = {name: await known[name]() for name in parts or known}
    problems = [f"{name}: {each}" for name in facts for each in facts[name].pop("problems")]
    return facts | {"problems": problems, "host": host_facts()}


async def _scaling(rounds: int, seconds: float) -> Facts:
    if len(os.sched_getaffinity(0)) < 2:
        raise LocalExchangeError("scaling needs two cores: leave it out with --only")
    runs = await _in_turns(SCALING, rounds, seconds)
    rates = {
        name: [sum(each["orders_per_s"] for each in run) for run in runs[name]] for name in runs
    }
    two = median(rates["two partitions"])
    return {
        "orders_per_s": rates,
        "ratio_to_one": round(two / median(rates["one partition"]), 2),
        "ratio_to_two_exchanges": round(two / median(rates["two exchanges"]), 2),
    } | _shared(runs)


async def _leaders(rounds: int, seconds: float) -> Facts:
    runs = await _in_turns(LEADERS, rounds, seconds)
    facts: Facts = {
        key: {name: [[each[key] for each in run] for run in runs[name]] for name in runs}
        for key in ("leader_cpu_us", "requests_per_entry")
    }
    of_leaders = (zip(*each, strict=True) for each in facts["leader_cpu_us"].values())
    medians = [median(values) for each in of_leaders for values in each]
    return facts | {"highest_ratio": round(max(medians) / min(medians), 2)} | _shared(runs)


def _shared(runs: dict[str, list[list[Facts]]]) -> Facts:
    loads = [each for of_case in runs.values() for run in of_case for each in run]
    return {
        "acked": sum(each["acked"] for each in loads),
        "relayed_messages": sum(each["relayed_messages"] for each in loads),
        "problems": [problem for each in loads for problem in each["problems"]],
    }


async def _in_turns(
    cases: dict[str, Case], rounds: int, seconds: float
) -> dict[str, list[list[Facts]]]:
    """By case and round: the facts of each partition."""
    runs: dict[str, list[list[Facts]]] = {name: [] for name in cases}
    for number in range(rounds):
        for name, case in cases.items():
            say(f"round {number + 1}: {name}")
            runs[name].append(await _run(case, seconds))
    return runs


async def _run(case: Case, seconds: float) -> list[Facts]:
    async with AsyncExitStack() as stack:
        configs: list[Config] = []
        for count in case.partitions:
            markets = [case.market(number) for number in range(count)]
            tied = [[*each.client_names, each.keeper] for each in markets]
            members = "".join(each.members() for each in markets)
            exchange = await stack.enter_async_context(divided_exchange(tied, members))
            configs += exchange.config.all_partitions()
        for config in (each for each in configs if each.partition):
            accounts = case.market(config.partition).account_names
            for amount in (MARGIN_CASH * UNIT, 0):  # no other part wants it back
                await keep_cash(config, dict.fromkeys(accounts, amount))
        clients = []
        for config, core in zip(configs, _cores(case, len(configs)), strict=True):
            pin(pids_of(config), core)
            load = child(_load, case, config.source, config.partition, core, timeout_s=120)
            clients.append(await asyncio.to_thread(stack.enter_context, load))
        begun_ns = time.perf_counter_ns() + _WARM_UP_NS
        for place, each in enumerate(clients):
            turn_ns = place * BURST_EVERY_NS // len(clients) if case.has_bursts else 0
            each.pipe.send((begun_ns + turn_ns, seconds))
        try:
            return [await asyncio.to_thread(each.pipe.recv) for each in clients]
        except EOFError as error:
            raise LocalExchangeError("the clients of a partition have failed") from error


def _cores(case: Case, count: int) -> list[list[int]]:
    usable = sorted(os.sched_getaffinity(0))
    return [[usable[place]] if case.is_pinned else usable for place in range(count)]


async def _load(case: Case, path: Path, number: int, cores: list[int], pipe: Connection) -> None:
    """The process of one partition's clients."""
    pin([os.getpid()], cores)
    exchange = LocalExchange(configuration.load(path).of_partition(number))
    async with aclosing(Setup(case.market(number), exchange, FIX_REQUESTS_MAX, 1)) as setup:
        await setup.connect()
        posted, leader = await posted_messages(exchange.config), await exchange.leader()
        pipe.send("ready")
        begun_ns, seconds = await asyncio.to_thread(pipe.recv)
        ended_ns, driver = begun_ns + int(seconds * NS_PER_S), setup.driver
        if case.has_bursts:
            send = partial(driver.bursts, BURST, BURST_EVERY_NS, begun_ns - _WARM_UP_NS, ended_ns)
        else:
            send = partial(driver.closed, WINDOW, lambda: time.perf_counter_ns() >= ended_ns)
        leader_at = partial(_leader_at, exchange, leader)
        problems, first, last = await asyncio.gather(
            setup.drive(send), leader_at(begun_ns), leader_at(ended_ns)
        )
        cpu_s, entries, commands = (after - at for at, after in zip(first, last, strict=True))
        relayed = await posted_messages(exchange.config) - posted
        await asyncio.sleep(0.5)  # the audit would slow the last turn of another partition
        audit, facts = await setup.reconcile(begun_ns, ended_ns, problems)
        facts["problems"] += [] if facts["hash_equal"] else ["the nodes have different states"]
        facts["orders_per_s"] = round(audit.answered / seconds)
        facts["leader_cpu_us"] = round(1e6 * cpu_s / max(commands, 1), 2)
        facts["requests_per_entry"] = round(commands / max(entries, 1))
        pipe.send(facts | {"relayed_messages": relayed})


async def _leader_at(exchange: LocalExchange, node_id: int, time_ns: int) -> tuple[float, int, int]:
    """The CPU time, the log entries and the commands of a node, just before this time."""
    await asyncio.sleep(max(0, time_ns - BURST_EVERY_NS // 4 - time.perf_counter_ns()) / NS_PER_S)
    status, pid = await node_status(exchange, node_id), exchange.pid(f"node-{node_id}")
    return cpu_seconds(pid or 0), status["applied_index"], status["executed_commands"]
