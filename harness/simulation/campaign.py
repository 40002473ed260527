"""Many seeds, on as many processes as asked for, with progress and totals."""

from __future__ import annotations

import multiprocessing
import time
from collections import Counter
from typing import Any

from replicated_exchange.harness.campaigns import Finding, Say, in_processes
from replicated_exchange.harness.simulation.mutants import why_not
from replicated_exchange.harness.simulation.mutations import MUTATIONS, notice
from replicated_exchange.harness.simulation.run import Outcome, run_seed

_VIOLATIONS_SHOWN = 20
_SEEDS_AT_A_TIME = 8


def run_campaign(seeds: range, jobs: int, say: Say) -> dict[str, Any]:
    """Run the seeds; returns what `exchange dev simulate --json` prints.

    Progress goes to `say`, a line every ten seconds. A failing seed adds its trace and the command
    that repeats it."""
    started_s = told_s = time.monotonic()
    totals: Counter[str] = Counter()
    violations: list[dict[str, Any]] = []
    done = steps = 0
    virtual_s = healing_s_max = 0.0
    for outcome in in_processes(run_seed, seeds, jobs, at_a_time=4):
        done += 1
        steps += outcome.steps
        virtual_s += outcome.virtual_s
        healing_s_max = max(healing_s_max, outcome.healing_s)
        totals.update(outcome.statistics)
        if outcome.violation is not None:
            violations.append({"seed": outcome.seed, "violation": outcome.violation})
            if len(violations) <= _VIOLATIONS_SHOWN:
                for line in describe(outcome).splitlines():
                    say(line)
        now_s = time.monotonic()
        if now_s - told_s > 10:
            told_s = now_s
            rate = done / (now_s - started_s)
            say(f"{done} of {len(seeds)} seeds, {rate:.1f}/s, {len(violations)} violations")
    wall_s = time.monotonic() - started_s
    work = dict(sorted(totals.items()))
    kinds = [what for what in work if what.startswith("fault: ")]
    faults = {what.removeprefix("fault: "): work.pop(what) for what in kinds}
    return {
        "seeds": done,
        "first_seed": seeds.start,
        "steps": steps,
        "virtual_s": round(virtual_s, 1),
        "healing_s_max": round(healing_s_max, 2),
        "wall_s": round(wall_s, 1),
        "seeds_per_s": round(done / wall_s, 2) if wall_s else 0.0,
        "faults": faults,
        "work": work,
        "violations": violations,
    }


def run_mutations(
    seeds: range, jobs: int, seconds_max: float | None, say: Say
) -> list[dict[str, Any]]:
    """Return one row per rule, with the first seed that detects its removal. Each rule gets at most
    `seconds_max`."""
    rows: list[dict[str, Any]] = []
    with multiprocessing.get_context("spawn").Pool(jobs) as pool:
        for number, mutation in enumerate(MUTATIONS):
            if mutation.is_steady and (reason := why_not()):
                say(f"{mutation.rule}: left out, because {reason}")
                continue
            started_s = time.monotonic()
            found: tuple[int, str] | None = None
            tried = 0
            own = [*filter(mutation.suits, seeds)]
            while found is None and tried < len(own):
                if seconds_max is not None and time.monotonic() - started_s > seconds_max:
                    break
                wave = own[tried : tried + jobs * _SEEDS_AT_A_TIME]
                notices = pool.starmap(_notice, [(number, seed) for seed in wave], chunksize=1)
                noticed = [(seed, text) for seed, text in zip(wave, notices, strict=True) if text]
                found = noticed[0] if noticed else None
                tried += len(wave)
            seed, violation = found or (None, "")
            finding = Finding(seed, tried if seed is None else own.index(seed) + 1, violation)
            rows.append(finding.row(mutation.rule, mutation.story, mutation.unneeded))
            say(f"{mutation.rule}: {finding.text} ({time.monotonic() - started_s:.0f} s)")
    return rows


def _notice(number: int, seed: int) -> str | None:
    """In a process of the pool: return a seed's violation without one rule."""
    return notice(MUTATIONS[number], seed)


def describe(outcome: Outcome) -> str:
    """Return the violation and trace of a failing seed, and the command that repeats it."""
    trace = [f"    {line}" for line in outcome.trace[-80:]]
    repeat = f"repeat it: exchange dev simulate --seed {outcome.seed} --seeds 1"
    return "\n".join([f"seed {outcome.seed}: {outcome.violation}", *trace, repeat])
