"""`exchange dev bench all`: every measurement once, and a line in the history of figures."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Awaitable, Callable
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

from replicated_exchange.exchange import VERSION
from replicated_exchange.exchange.terminal.output import say
from replicated_exchange.harness.bench.calibration import calibrate
from replicated_exchange.harness.bench.engine import run_engine
from replicated_exchange.harness.bench.failover import run_failover
from replicated_exchange.harness.bench.fanout import Fanout, run_fanout
from replicated_exchange.harness.bench.figures import Facts, host_facts, problems_of
from replicated_exchange.harness.bench.latency import run_latency
from replicated_exchange.harness.bench.rig import temporary_folder
from replicated_exchange.harness.bench.throughput import Load, run_throughput
from replicated_exchange.harness.local import LocalExchangeError

SCHEMA: Final = 1
"""Of a line of the history: rises when a key changes its meaning."""
WINDOWS: Final = (10, 100, 400)
PARTS_OF_PEAK: Final = (0.2, 0.5, 0.8)
"""Rates of the open loops."""
CLIENTS, SYMBOLS = 8, 100
_SMOKE: Final = Load(entry="ouch", clients=CLIENTS, symbols=SYMBOLS, seconds=1.0, warm_up_s=0.5)
ENGINE_MESSAGES, ENGINE_OPEN_ORDERS = 200_000, 300_000
_SUMMARY: Final = (
    ("{name}: orders/s", ("orders_per_s",), "/loop"),
    ("{name}: CPU us/order", ("cpu_us_per_order", "total"), "loops"),
    ("{name}: share in Python", ("python_share",), ""),
    ("{name}: p50 us", ("ack_us", "p50"), "hops"),
    ("{name}: p99 us", ("ack_us", "p99"), "hops"),
    ("matching: messages/s", ("matching", "messages_per_s"), "/loop"),
    ("state_machine: orders/s", ("state_machine", "orders_per_s"), "/loop"),
    ("{name}: gap p50 ms", ("gap_ms", "p50"), ""),
    ("{name}: line A p50 us", ("commit_to_socket_us", "A", "p50"), "hops"),
    ("{name}: line B p50 us", ("commit_to_socket_us", "B", "p50"), "hops"),
)
"""Label, keys in a result, and the unit of the ratio to the machine's calibration."""


async def run_all(
    seconds: float, warm_up_s: float, orders: int, trials: int, durability: str
) -> Facts:
    """Everything; about fifteen exchanges one after the other. Returns a line of the history."""
    facts = _begin()
    shared: Facts = {"seconds": seconds, "warm_up_s": warm_up_s, "durability": durability}

    async def throughput(name: str, **changes: Any) -> None:
        await _add(facts, name, run_throughput(replace(_SMOKE, **shared, **changes)))

    for window in WINDOWS:
        await throughput(f"ouch window {window}", window=window)
    await throughput("fix window 100", entry="fix", gateways=2)
    for entry in ("ouch", "fix"):
        await throughput(f"{entry} mixed", entry=entry, flow="mixed", window=WINDOWS[-1])
    peak = max(figure(facts, f"ouch window {window}", "orders_per_s") or 1 for window in WINDOWS)
    for part in PARTS_OF_PEAK:
        await throughput(f"ouch at {round(100 * part)} %", rate=max(1, round(part * peak)))
    half = max(1, peak // 2)
    await throughput("ouch, leader killed", rate=half, kill_leader=True)
    for entry in ("ouch", "fix"):
        await _add(facts, f"{entry}, one in flight", run_latency(orders, durability, entry))
    fanout = Fanout(rate=half, clients=CLIENTS, symbols=SYMBOLS, **shared)
    await _add(facts, "fanout", run_fanout(fanout))
    if trials:
        await _add(facts, "failover", run_failover(trials, "kill", durability))
    await _add(facts, "engine", asyncio.to_thread(run_engine, ENGINE_MESSAGES, ENGINE_OPEN_ORDERS))
    return facts


async def run_smoke() -> Facts:
    """A short run over each protocol that checks for lost or duplicate answers and unequal states.
    Its figures are not meaningful."""
    facts = _begin()
    for entry in ("ouch", "fix"):
        await _add(facts, f"{entry} window 100", run_throughput(replace(_SMOKE, entry=entry)))
    return facts


def _begin() -> Facts:
    with temporary_folder() as folder:
        calibration = calibrate(folder)
    return {
        "schema": SCHEMA,
        "at": datetime.now(UTC).isoformat(timespec="seconds"),
        "version": VERSION,
        "host": host_facts(),
        "calibration": calibration,
        "results": {},
    }


async def _add(facts: Facts, name: str, measurement: Awaitable[Facts]) -> None:
    """Run a measurement and store its result. If its exchange does not start, that is a problem of
    this measurement only."""
    say(f"--- {name}")
    begun_s = time.monotonic()
    try:
        found = await measurement
    except LocalExchangeError as error:
        say(str(error))
        found = {"problems": [str(error)]}
    found["took_s"] = round(time.monotonic() - begun_s, 1)
    facts["results"][name] = found


def problems(facts: Facts) -> list[str]:
    """The problems of all measurements."""
    results = facts["results"].items()
    return [f"{name}: {problem}" for name, result in results for problem in problems_of(result)]


def append_to_history(path: Path, facts: Facts) -> None:
    """Append a line. Raises OSError."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("a") as file:
        file.write(json.dumps(facts, separators=(",", ":")) + "\n")


def read_history(path: Path) -> list[Facts]:
    """All lines, oldest first. Raises OSError, or ValueError for an invalid line."""
    lines: list[Facts] = []
    for number, text in enumerate(path.read_text().splitlines(), 1):
        facts = json.loads(text)
        if not isinstance(facts, dict) or facts.get("schema") != SCHEMA:
            raise ValueError(f"{path}, line {number}: not a line of schema {SCHEMA}")
        lines.append(facts)
    return lines


def figure(facts: Facts, name: str, *keys: str) -> Any:
    """A figure of one measurement; None when it is not there."""
    found: Any = facts["results"].get(name)
    for key in keys:
        found = found.get(key) if isinstance(found, dict) else None
    return found


def summary(facts: Facts) -> list[list[str]]:
    """Table rows: measurement, figure, and its ratio to the machine's calibration."""
    calibration = facts["calibration"]
    rows = [[f"machine: {name}", f"{value:g}", ""] for name, value in calibration.items()]
    loop_us = 1e3 * calibration["python_loop_ms"]
    ratios: dict[str, Callable[[float], str]] = {
        "/loop": lambda per_s: f"{per_s * loop_us / 1e6:.1f} /loop",
        "loops": lambda us: f"{us / loop_us:.5f} loops",
        "hops": lambda us: f"{us / calibration['loopback_hop_us']:.0f} hops",
        "": lambda _: "",
    }
    for name in facts["results"]:
        for label, keys, unit in _SUMMARY:
            if (value := figure(facts, name, *keys)) is not None:
                rows.append([label.format(name=name), str(value), ratios[unit](value)])
    return rows
