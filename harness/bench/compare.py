"""`exchange dev bench compare`: one measurement of this installation and of another, in turns.

The clients of this installation drive both. Each run has its own process and its own exchange.
"""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path
from statistics import median
from typing import Final

from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.exchange.terminal.output import say
from replicated_exchange.harness.bench.figures import Facts, host_facts, problems_of
from replicated_exchange.harness.bench.machine_use import REPEATS_MAX, is_disturbed

SIDES: Final = ("other", "this")
_FIGURES: Final = (
    *("orders_per_s", "python_share", "ack_us.p50", "ack_us.p99", "ack_us.max"),
    *("written_bytes_per_order", "stolen_share"),
)
_TABLES: Final = ("cpu_us_by_role", "cpu_us_caught_up", "commit_to_socket_us.A")


class RunFailed(Exception):
    """A run ended without a result; it has written the reason to stderr."""

    def __init__(self, exit_code: int) -> None:
        super().__init__(f"a run ended with code {exit_code} and without a result")
        self.exit_code = exit_code


def run_comparison(program: Path, runs: int, arguments: Sequence[str]) -> Facts:
    """Run `exchange dev bench ARGUMENTS` so many times for each side. Raises RunFailed."""
    results: dict[str, list[Facts]] = {side: [] for side in SIDES}
    problems, discarded = [], 0
    for run in range(1, runs + 1):
        for side, option in zip(SIDES, (["--program", str(program)], []), strict=True):
            for repeats_left in reversed(range(REPEATS_MAX + 1)):
                say(f"--- run {run} of {runs}: {side} program")
                result = _run([*arguments, *option])
                problems += [f"{side} program, run {run}: {each}" for each in problems_of(result)]
                if not (repeats_left and is_disturbed(result)):
                    break
                discarded += 1
                say(f"the host took {result['stolen_share']:.0%} of the time: this run is repeated")
            results[side].append(result)
    return {
        "measurement": list(arguments),
        "program": str(program),
        "runs": runs,
        "discarded_runs": discarded,
        "figures": compared(results),
        "problems": problems,
        "host": host_facts(),
    }


def _run(arguments: Sequence[str]) -> Facts:
    line = [*run_module("replicated_exchange"), "bench", *arguments, "--json"]
    done = subprocess.run(line, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, check=False)
    try:
        result: Facts = json.loads(done.stdout)
    except ValueError:
        result = {}
    if "ack_us" not in result:
        raise RunFailed(done.returncode)
    return result


def compared(results: dict[str, list[Facts]]) -> Facts:
    """For each figure: the median and the single values of each side, and `ratio`, which is this
    program's median divided by the other's. A missing value is None."""
    runs = {side: [dict(_figures(result)) for result in results[side]] for side in SIDES}
    names = dict.fromkeys(name for side in SIDES for run in runs[side] for name in run)
    figures: Facts = {}
    for name in names:
        values = {side: [run[name] for run in runs[side] if name in run] for side in SIDES}
        other, this = (round(median(values[side]), 4) if values[side] else None for side in SIDES)
        ratio = round(this / other, 3) if other and this is not None else None
        figures[name] = {"other": other, "this": this, "ratio": ratio, "values": values}
    return figures


def _figures(result: Facts, prefix: str = "") -> Iterator[tuple[str, float]]:
    for key, value in result.items():
        if isinstance(value, dict):
            yield from _figures(value, f"{prefix}{key}.")
        elif value is not None and (prefix + key in _FIGURES or prefix[:-1] in _TABLES):
            yield prefix + key, value
