"""`exchange dev bench sustained`: the highest rate that the exchange of `exchange init` sustains
with all its records, and its latency at half of that rate.

Each run has a new exchange. Short runs find the rates that are too high, and only a long one can
confirm a rate.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path
from typing import Final

from replicated_exchange.exchange.terminal.output import say
from replicated_exchange.harness.bench.figures import Facts, host_facts, problems_of
from replicated_exchange.harness.bench.machine_use import REPEATS_MAX, is_disturbed
from replicated_exchange.harness.bench.throughput import Load, run_throughput

_DECADE: Final = 100, 110, 125, 140, 160, 180, 200, 225, 250, 280, 320, 360, 400, 450, 500, 560
RATES: Final = [step * 10**power for power in range(4) for step in (*_DECADE, 630, 710, 800, 900)]
"""Each is about 12 % above the one before."""
MIXED: Final = Load(
    entry="fix", flow="mixed", clients=8, symbols=100, whole=True, seconds=20, warm_up_s=2
)
"""A short run."""
_LONG_S: Final = 150.0
"""Checkpoints are due every minute, and the second one must be finished."""
_OF_EACH_RUN: Final = "rate", "seconds", "kept_up", "behind", "stolen_share"
_AT_THE_RATE: Final = (
    *("ack_us", "written_bytes_per_order", "cpu_us_by_role", "followed", "resident_mib"),
    *("checkpoints", "snapshots"),
)

Measure = Callable[[Load], Awaitable[Facts]]


class _Runs:
    """The runs of one search."""

    def __init__(self, short: Load, measure: Measure) -> None:
        self._short = replace(short, gives_up=True)
        self._measure = measure
        self.counted: list[Facts] = []
        self.discarded = 0
        self.problems: list[str] = []

    async def at(self, rate: int, *, is_long: bool) -> Facts:
        load = replace(self._short, rate=rate)
        if is_long:
            load = replace(load, seconds=_LONG_S, snapshot=True)
        for repeats_left in reversed(range(REPEATS_MAX + 1)):
            say(f"--- {rate:,} requests/s for {load.seconds:g} s")
            run = await self._measure(load)
            wrong = [each for each in problems_of(run) if each not in run["behind"]]
            self.problems += [f"at {rate:,} requests/s: {each}" for each in wrong]
            if not (repeats_left and is_disturbed(run)):
                break
            self.discarded += 1
            say(f"the host took {run['stolen_share']:.0%} of the time, so this run is repeated")
        self.counted.append({key: run[key] for key in _OF_EACH_RUN})
        return run

    async def candidates(self, start: int) -> list[int]:
        """The rates up to the highest one that passes a short run. The steps double until one rate
        has passed and one has failed."""
        passes, fails, step = -1, len(RATES), 1
        place = RATES.index(min(RATES, key=lambda rate: abs(rate - start)))
        while fails - passes > 1 and not self.problems:
            if (await self.at(RATES[place], is_long=False))["kept_up"]:
                passes = place
                place = min(passes + step, (passes + fails) // 2)
            else:
                fails = place
                place = max(fails - step, (passes + fails) // 2)
            step *= 2
        return RATES[: passes + 1]


async def run_sustained(
    start: int, program: Path | None = None, measure: Measure = run_throughput, load: Load = MIXED
) -> Facts:
    """Search from the rate `start`. Raises LocalExchangeError."""
    runs = _Runs(replace(load, program=program), measure)
    facts: Facts = {"orders_per_s": None, "ack_us": None}
    rates = await runs.candidates(start)
    while rates and not runs.problems:
        rate = rates.pop()
        full = await runs.at(rate, is_long=True)
        if full["kept_up"] and not runs.problems:
            half = await runs.at(rate // 2, is_long=True)
            runs.problems += half["behind"]
            facts = {
                "orders_per_s": rate,
                "ack_us": half.get("ack_us"),
                "stolen_share": max(full["stolen_share"], half["stolen_share"]),
                **{key: full[key] for key in ("written_bytes_per_order", "cpu_us_by_role")},
                "at_the_rate": {key: full[key] for key in _AT_THE_RATE},
                "at_half": {key: half.get(key) for key in _AT_THE_RATE},
            }
            break
    if not (facts["orders_per_s"] or runs.problems):
        runs.problems.append(f"the exchange does not sustain {RATES[0]} requests/s")
    return facts | {
        "flow": load.flow,
        "clients": load.clients,
        "runs": runs.counted,
        "discarded_runs": runs.discarded,
        "problems": runs.problems,
        "host": host_facts(),
    }


def headline(facts: Facts) -> list[list[str]]:
    """The rows of a result that has no problems."""
    rate = facts["orders_per_s"]
    times = (f"{name} {facts['ack_us'][name] / 1000:.1f} ms" for name in ("p50", "p99", "max"))
    return [
        ["sustained rate", f"{rate:,} requests/s"],
        [f"acknowledged at {rate // 2:,} requests/s", ", ".join(times)],
        ["written to the disk", f"{facts['written_bytes_per_order']:,} bytes per request"],
        ["time that the host took away", f"{100 * facts['stolen_share']:.1f} %"],
        ["runs repeated because of the host", str(facts["discarded_runs"])],
    ]
