"""Commands on an exchange of processes under FIX load, and the pauses that they cause."""

from __future__ import annotations

import asyncio
import json
import subprocess
import time
from collections.abc import Callable
from itertools import pairwise
from typing import Any

from click.testing import CliRunner

from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.exchange.commands.options import cli
from replicated_exchange.harness.drill.story import Drill, run_drill
from replicated_exchange.harness.local import (
    LocalExchange,
)


async def verb(exchange: LocalExchange, *words: object) -> Any:
    """The JSON of a verb, which runs in this process. Raises ExitWith."""
    line = [*map(str, words), "--json", "--config", str(exchange.config.source)]
    options = {"standalone_mode": False, "catch_exceptions": False}
    return json.loads((await asyncio.to_thread(CliRunner().invoke, cli, line, **options)).stdout)


def under_load(exchange: LocalExchange, story: Callable[[Drill], Any]) -> Drill:
    drill = Drill(exchange)
    asyncio.run(run_drill(drill, story))
    assert drill.problems == [], drill.problems
    return drill


def longest_gap_ms(drill: Drill, begun_ns: int, ended_ns: int) -> float:
    """The longest time in which no client got a report, among those that touch this period."""
    times = sorted(report.received_ns for ledger in drill.ledgers for report in ledger.reports)
    gaps = (b - a for a, b in pairwise(times) if b > begun_ns and a < ended_ns)
    return max(gaps) / 1e6


async def measured(drill: Drill, *words: object) -> None:
    """Run a verb as a process, and print each of its lines with the gap since the line before."""
    line = [
        *run_module("replicated_exchange"),
        *map(str, words),
        "--config",
        str(drill.exchange.config.source),
    ]
    print(f"\n$ exchange {' '.join(map(str, words))}")
    times, lines = [time.perf_counter_ns()], []
    child = await asyncio.create_subprocess_exec(*line, stdout=subprocess.PIPE)
    async for text in child.stdout:
        lines.append(text.decode().rstrip())
        times.append(time.perf_counter_ns())
    assert await child.wait() == 0, lines
    await drill.more_reports(100)
    for text, period in zip(lines, pairwise(times), strict=True):
        print(f"{text:<80} gap {longest_gap_ms(drill, *period):.0f} ms")
