"""Many seeds of the whole, on as many processes as asked for."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from functools import partial
from importlib import import_module
from typing import Any, Final, NamedTuple

from replicated_exchange.harness.campaigns import Finding, Outcome, Say, in_processes
from replicated_exchange.harness.honest import run as honest
from replicated_exchange.harness.honest.partitions.run import compare, with_outages
from replicated_exchange.harness.whole.partitions import run as with_partitions
from replicated_exchange.harness.whole.run import ROUNDS, run_seed
from replicated_exchange.harness.whole.slips import run as with_slips


class Simulation(NamedTuple):
    run_seed: Callable[[int, int], Outcome]
    """Takes the seed and the number of rounds."""
    mutations: str = ".mutations"
    """The module of its MISTAKES. It loads the simulation of the nodes, so it is imported late."""


SIMULATIONS: Final = {
    "--whole": Simulation(run_seed),
    "--whole --spares": Simulation(partial(run_seed, spares=True)),
    "--whole --sites": Simulation(partial(run_seed, sites=True)),
    "--whole --spares --sites": Simulation(partial(run_seed, spares=True, sites=True)),
    "--whole --slips": Simulation(with_slips.run_seed, ".slips.mutations"),
    "--whole --partitions": Simulation(with_partitions.run_seed, ".partitions.mutations"),
    "--honest": Simulation(honest.run_seed),
    "--honest --partitions": Simulation(compare, "..honest.partitions.mutations"),
    "--honest --partitions --outages": Simulation(with_outages, "..honest.partitions.mutations"),
}
"""By their options of `exchange dev simulate`."""


def _play(options: str, rounds: int, seed: int) -> Outcome:
    return SIMULATIONS[options].run_seed(seed, rounds)


def run_campaign(options: str, seeds: range, rounds: int, jobs: int, say: Say) -> dict[str, Any]:
    """Return what `exchange dev simulate --whole --json` prints. `say` gets a line for each
    seed."""
    counts: Counter[str] = Counter()
    runs, violations = [], []
    for outcome in in_processes(partial(_play, options, rounds), seeds, jobs):
        counts.update(outcome.counts)
        runs.append({"seed": outcome.seed, "cpu_s": round(outcome.cpu_s, 1), **outcome.digests})
        if outcome.failure:
            violations.append({"seed": outcome.seed, "violation": outcome.failure})
            for line in describe(outcome, rounds, options).splitlines():
                say(line)
        else:
            say(f"seed {outcome.seed} has passed in {outcome.cpu_s:.1f} s of CPU time")
    return {
        "seeds": len(seeds),
        "first_seed": seeds.start,
        "counts": dict(sorted(counts.items())),
        "runs": runs,
        "violations": violations,
    }


def run_mutations(options: str, seeds: range, jobs: int, say: Say) -> list[dict[str, Any]]:
    """Return one row for each mistake."""
    chosen, rows = import_module(SIMULATIONS[options].mutations, __package__), []
    found = in_processes(partial(chosen.find, seeds=seeds), range(len(chosen.MISTAKES)), jobs)
    for mistake, (seed, tried, failure) in zip(chosen.MISTAKES, found, strict=True):
        finding = Finding(seed, tried, failure.partition("\n")[0])
        say(f"{mistake.rule}: {finding.text}")
        rows.append(finding.row(mistake.rule, mistake.story))
    return rows


def describe(outcome: Outcome, rounds: int = ROUNDS, options: str = "--whole") -> str:
    """The last actions of a seed that has failed, its failure, and the command that repeats it."""
    command = f"exchange dev simulate {options} --seed {outcome.seed} --seeds 1"
    command += f" --rounds {rounds}" * (rounds != ROUNDS)
    log = [f"    {line}" for line in outcome.log]
    head = f"seed {outcome.seed} has failed after these actions:"
    return "\n".join([head, *log, outcome.failure, f"repeat it: {command}"])
