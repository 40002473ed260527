"""`exchange dev bench guard`: counts that show a slow exchange on any machine, and their bounds."""

from __future__ import annotations

import json
import shutil
import time
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import replace
from itertools import islice
from pathlib import Path
from typing import Any, Final

from replicated_exchange.exchange.terminal.output import say
from replicated_exchange.harness.bench import counters, dirty_pages
from replicated_exchange.harness.bench.disk_guard import DISK_BOUNDS, count_writes
from replicated_exchange.harness.bench.figures import Facts
from replicated_exchange.harness.bench.flow import CYCLE, NS_PER_REQUEST
from replicated_exchange.harness.bench.load import BOTH, Market, Setup, set_up
from replicated_exchange.harness.bench.market_flow import INSTRUMENTS, MARKET, SESSIONS
from replicated_exchange.harness.bench.rig import feed_facts, temporary_folder
from replicated_exchange.harness.bench.usage import count_commands, python_share
from replicated_exchange.harness.local import LocalExchange, wait_for

BOUNDS: Final = {"python_share": 0.002, "most_waiting": 200, "calls_per_request": 0.3}
MARKET_BOUNDS: Final = {"python_share": 0.035, "most_waiting": 200, "calls_per_request": 10}
"""The flow `market` has triggers, lists and rare rejections, which are left to Python: 2.9 % of
its commands. A slow machine adds to that share, because the clock's ticks run in Python too."""
CLIENTS, SYMBOLS, WINDOW = 8, 100, 400
LEAST_REQUESTS: Final = 50_000
TICKS: Final = 3
"""The leader's clock ticks at each full second."""
_AFTER_TICK_S: Final = 0.2
FREQUENT_PER_REQUEST, FREQUENT_PER_S = 0.1, 3_000
"""Calls from one function to another. Rarer ones belong to a batch, a heartbeat or a tick, and
their share depends on the speed of the machine. Of a tick's calls, about 900 are of one pair."""
_DISK_FLOW: Final = "mixed"
_CALLS_SHOWN: Final = 10
_TIMEOUT_S: Final = 120.0


async def run_guard(flows: Iterable[str], program: Path | None, *, spares: bool = False) -> Facts:
    """Count each flow on an exchange of its own, and with the mixed one the writes of a whole
    exchange. Raises LocalExchangeError."""
    found, problems = {}, []
    for flow in flows:
        market = _market(flow, program, spares)
        say(f"{flow}: {market.clients} sessions, {CLIENTS * WINDOW} requests in flight")
        with temporary_folder() as folder:
            shutil.copy(counters.__file__, folder / "sitecustomize.py")
            async with set_up(market, python_path=folder) as setup:
                found[flow] = facts = await _count(setup, folder)
        beyond = excesses(facts, MARKET_BOUNDS if flow == MARKET else BOUNDS)
        problems += [f"{flow}: {each}" for each in facts.pop("problems") + beyond]
    disk = await _count_disk(program) if _DISK_FLOW in found else None
    if disk is not None:
        problems += [f"disk: {each}" for each in disk.pop("problems") + excesses(disk, DISK_BOUNDS)]
    return {
        "flows": found,
        "disk": disk,
        "bounds": BOUNDS | DISK_BOUNDS,
        "market_bounds": MARKET_BOUNDS,
        "problems": problems,
    }


async def _count_disk(program: Path | None) -> Facts | None:
    if not dirty_pages.are_visible():
        say("disk: NOT counted. That needs Linux 6.5 or later, and TMPDIR on a disk")
        return None
    say(f"disk: the {_DISK_FLOW} flow and a backup, with all processes")
    market = replace(_market(_DISK_FLOW, program, spares=False), whole=True)
    async with set_up(market) as setup:
        return await count_writes(setup)


def _market(flow: str, program: Path | None, spares: bool) -> Market:
    market = Market(
        entry=BOTH, clients=CLIENTS, symbols=SYMBOLS, flow=flow, program=program, spares=spares
    )
    if flow == MARKET:
        return replace(market, entry="fix", clients=SESSIONS, symbols=INSTRUMENTS)
    return market


async def _count(setup: Setup, folder: Path) -> Facts:
    exchange, driver = setup.exchange, setup.driver
    window = WINDOW * CLIENTS // len(driver.sessions)

    def sent() -> int:
        return sum(session.sent for session in driver.sessions)

    # The share of the sweeps must not grow on a slow machine.
    driver.sweep_clock_ns = lambda: sent() * NS_PER_REQUEST

    def warm_up() -> None:
        driver.closed(window, lambda: all(each.sent >= CYCLE for each in driver.sessions))

    problems = await setup.drive(warm_up, _TIMEOUT_S, is_last=False)
    await _signal_all(exchange, folder, 1)
    counts, before, begun_s = await count_commands(exchange), sent(), time.time()
    end_s = int(begun_s) + TICKS + _AFTER_TICK_S

    def is_done() -> bool:
        return time.time() > end_s and sent() - before >= LEAST_REQUESTS

    problems += await setup.drive(lambda: driver.closed(window, is_done), _TIMEOUT_S)
    counted = await _signal_all(exchange, folder, 2)
    share, requests = await python_share(exchange, counts), sent() - before
    seconds = time.time() - begun_s
    feed = await feed_facts(exchange)
    _, shared = await setup.reconcile(0, 0, problems + feed["problems"])
    calls = {
        name: frequent_calls(each["calls"], requests, seconds) for name, each in counted.items()
    }
    waiting = (each["most_waiting"] for each in counted.values())
    busiest = max(calls, key=lambda name: sum(calls[name].values()))
    return {
        "requests": requests,
        "python_share": share,
        "most_waiting": max((count for count in waiting if count is not None), default=None),
        "calls_per_request": round(sum(calls[busiest].values()), 2),
        "frequent_calls": {busiest: dict(islice(calls[busiest].items(), _CALLS_SHOWN))},
        "all_calls_per_request": {
            name: round(sum(each["calls"].values()) / requests, 2) for name, each in counted.items()
        },
        "problems": shared["problems"] + ([] if shared["hash_equal"] else ["the nodes differ"]),
    }


async def _signal_all(exchange: LocalExchange, folder: Path, signals: int) -> dict[str, Any]:
    """Start or stop the counters; returns what each process has counted."""
    paths = {}
    for process in exchange.config.processes():
        exchange.signal(process.name, counters.SIGNAL)
        paths[process.name] = counters.answer_path(folder, exchange.pid(process.name) or 0, signals)
    what = "each process has written its counts"
    await wait_for(lambda: all(path.exists() for path in paths.values()), what, _TIMEOUT_S)
    return {name: json.loads(path.read_text()) for name, path in paths.items()}


def frequent_calls(calls: Mapping[str, int], requests: int, seconds: float) -> dict[str, float]:
    """The calls per request of each pair of functions that is frequent, the most frequent first."""
    least = max(FREQUENT_PER_REQUEST * requests, FREQUENT_PER_S * seconds)
    pairs = Counter(calls).most_common()
    return {pair: round(count / requests, 2) for pair, count in pairs if count >= least}


def excesses(facts: Facts, bounds: Mapping[str, float] = BOUNDS) -> list[str]:
    """A sentence for each count that is missing or exceeds its bound."""
    return [
        f"{key} is {json.dumps(facts[key])}, and at most {bound} is allowed"
        for key, bound in bounds.items()
        if facts[key] is None or facts[key] > bound
    ]
