"""Many seeds of the whole, on as many processes as asked for."""

from __future__ import annotations

import multiprocessing
from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, TypeVar

from replicated_exchange.harness.whole.partitions import run as with_partitions
from replicated_exchange.harness.whole.run import ROUNDS, Outcome, run_seed
from replicated_exchange.harness.whole.slips import run as with_slips

Say = Callable[[str], None]
T = TypeVar("T")


def _each(work: Callable[[int], T], numbers: range, jobs: int) -> Iterator[T]:
    if min(jobs, len(numbers)) <= 1:
        yield from map(work, numbers)
        return
    with multiprocessing.get_context("spawn").Pool(min(jobs, len(numbers))) as pool:
        yield from pool.imap(work, numbers)


def run_campaign(
    seeds: range,
    rounds: int,
    jobs: int,
    say: Say,
    *,
    slips: bool,
    spares: bool = False,
    sites: bool = False,
    partitions: bool = False,
) -> dict[str, Any]:
    """Return what `exchange dev simulate --whole --json` prints. `say` gets a line for each
    seed."""
    counts: Counter[str] = Counter()
    runs, violations = [], []
    play = with_slips.run_seed if slips else partial(run_seed, spares=spares, sites=sites)
    play = with_partitions.run_seed if partitions else play
    for outcome in _each(partial(play, rounds=rounds), seeds, jobs):
        counts.update(outcome.counts)
        runs.append({"seed": outcome.seed, "cpu_s": round(outcome.cpu_s, 1), **outcome.digests})
        if outcome.failure:
            violations.append({"seed": outcome.seed, "violation": outcome.failure})
            for line in describe(
                outcome, rounds, slips=slips, spares=spares, sites=sites, partitions=partitions
            ).splitlines():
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


def run_mutations(
    seeds: range, jobs: int, say: Say, *, slips: bool, partitions: bool = False
) -> list[dict[str, Any]]:
    """Return one row for each mistake, with the keys of harness.simulation.campaign."""
    from replicated_exchange.harness.whole import mutations  # noqa: PLC0415  it loads both simulations
    from replicated_exchange.harness.whole.partitions import mutations as of_partitions  # noqa: PLC0415
    from replicated_exchange.harness.whole.slips import mutations as of_slips  # noqa: PLC0415

    rows = []
    chosen = of_partitions if partitions else of_slips if slips else mutations
    mistakes, find = chosen.MISTAKES, chosen.find
    found = _each(partial(find, seeds=seeds), range(len(mistakes)), jobs)
    for mistake, (seed, tried, failure) in zip(mistakes, found, strict=True):
        noticed = f"NOT noticed in {tried} seeds" if seed is None else f"seed {seed}"
        say(f"{mistake.rule}: {noticed}")
        rows.append(
            {
                "rule": mistake.rule,
                "without it": mistake.story,
                "noticed at seed": seed,
                "seeds tried": tried,
                "violation": failure.partition("\n")[0][:100],
                "unneeded": "",
            }
        )
    return rows


def describe(
    outcome: Outcome,
    rounds: int = ROUNDS,
    *,
    slips: bool = False,
    spares: bool = False,
    sites: bool = False,
    partitions: bool = False,
) -> str:
    """The last actions of a seed that has failed, its failure, and the command that repeats it."""
    command = "exchange dev simulate --whole" + " --slips" * slips + " --spares" * spares
    command += " --sites" * sites + " --partitions" * partitions
    command += f" --seed {outcome.seed} --seeds 1"
    command += f" --rounds {rounds}" * (rounds != ROUNDS)
    log = [f"    {line}" for line in outcome.log]
    head = f"seed {outcome.seed} has failed after these actions:"
    return "\n".join([head, *log, outcome.failure, f"repeat it: {command}"])
