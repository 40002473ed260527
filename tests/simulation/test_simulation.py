"""The simulation finds nothing in the real code, finds what is taken out of it, and repeats."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from harness.simulation.campaign import run_campaign
from harness.simulation.fault_scenarios import SCENARIOS, TWO_CLOCKS
from harness.simulation.faults import FAULT_KINDS
from harness.simulation.mistakes import MISTAKES
from harness.simulation.mutations import MUTATIONS, Mutation, notice
from harness.simulation.options import SCENARIO_NAMES
from harness.simulation.run import run_seed

ROOT = Path(__file__).parents[2]
SEEDS = range(1, 2_001)
JOBS = 2
MUTATION_SEEDS = range(1, 401)
NOTICED_BY = {
    "copies": 396,
    "A1 cap": 716,
    "A13": 6,
    "A18, with A13 out": 42,
    "A19, with disk first out": 392,
    "A20": 36,
    "A4": 238,
    "C2": 9,
    "disk first, abstain": 352,
    "disk first, hear all": 561,
    "next entry, own term": 81,
    "removed in order": 259,
    "snapshot's folder is synced": 12,
    "A3": 10,
    "clock: but not for ever": 575,
    "clock: hand over": 65,
    "clock: jumps": 137,
    "clock: the earlier of two": 41,
    "clock: the first time": 47,
    "clock: the time that counts, with hand over out": 47,
    "clock: time goes on": 59,
    "day files are synced once": 31,
    "dirty end": 37,
    "disk first, match": 19,
    "durable_index goes back": 77,
    "next entry": 81,
    "room before the disk": 237,
    "snapshot is synced": 10,
    "sync before a new segment": 22,
    "sync before rename": 49,
    "sync marks": 47,
    "sync of the folder": 22,
    "torn tail": 12,
    "written anew": 20,
}
"""The seed that is tried first, because it was the first to notice when this was written."""


@pytest.fixture(scope="module")
def campaign() -> dict:
    said: list[str] = []
    facts = run_campaign(SEEDS, JOBS, said.append)
    assert not facts["violations"], "\n".join(said)
    return facts


@pytest.mark.slow
def test_no_seed_breaks_a_promise(campaign: dict):
    assert campaign["seeds"] == len(SEEDS)


@pytest.mark.slow
def test_every_kind_of_fault_really_happened(campaign: dict):
    assert set(campaign["faults"]) == set(FAULT_KINDS)
    assert min(campaign["faults"].values()) > 200, campaign["faults"]


@pytest.mark.slow
def test_every_scenario_came_to_its_end(campaign: dict):
    ended = {name: campaign["work"].get(f"plot: {name}", 0) for name in SCENARIOS}
    assert min(ended[name] for name in (*SCENARIO_NAMES, TWO_CLOCKS)) > 20, ended
    assert min(ended.values()) > 5, ended


@pytest.mark.slow
def test_operators_made_every_mistake(campaign: dict):
    made = {kind: campaign["work"].get(f"mistake: {kind}", 0) for kind in MISTAKES}
    assert min(made.values()) > 20, made
    assert campaign["work"]["mistaken starts refused"] > 20
    assert campaign["work"]["peers refused"] > 100


@pytest.mark.slow
def test_work_was_done_meanwhile(campaign: dict):
    work = campaign["work"]
    assert work["batches committed"] > 20_000, work
    assert work["answers"] > 50_000, work
    for what in (
        "campaigns",
        "children killed",
        "clocks set",
        "disk failures",
        "disks lost",
        "elections won",
        "flipped bits noticed",
        "gateway kills",
        "hashes compared",
        "kills",
        "plot: an entry that takes long",
        "power losses",
        "power losses in a call",
        "replay checks",
        "snapshots installed",
        "snapshots taken",
        "torn writes",
        "transfers",
        "unruly messages",
    ):
        assert work.get(what, 0) > 100, f"hardly any {what} in {len(SEEDS)} seeds: {work}"


def test_a_seed_gives_the_same_run_in_every_process():
    code = (
        "from harness.simulation.run import run_seed\n"
        "for seed in (3, 4, 5):\n"
        "    o = run_seed(seed)\n"
        "    print(o.steps, o.virtual_s, sorted(o.statistics.items()))"
    )
    runs = {
        subprocess.run(
            [sys.executable, "-c", code],
            env=os.environ | {"PYTHONHASHSEED": seed, "PYTHONPATH": str(ROOT)},
            capture_output=True,
            text=True,
            check=True,
        ).stdout
        for seed in ("0", "7")
    }
    assert len(runs) == 1, runs


def test_a_seed_gives_the_same_run_after_others():
    first = run_seed(11)
    run_seed(12)
    assert run_seed(11) == first


@pytest.mark.slow
@pytest.mark.parametrize(
    "mutation",
    [mutation for mutation in MUTATIONS if not mutation.unneeded],
    ids=lambda mutation: mutation.rule,
)
def test_a_rule_that_is_taken_out_is_noticed(mutation: Mutation):
    seeds = [NOTICED_BY.get(mutation.rule, 1), *MUTATION_SEEDS]
    seed = next((seed for seed in seeds if notice(mutation, seed)), None)
    assert seed is not None, (
        f"{mutation.rule} taken out, {len(MUTATION_SEEDS)} seeds notice nothing"
    )
    assert run_seed(seed).violation is None, "the rule is back, and with it the safety"


@pytest.mark.parametrize(
    "seed", [25693, 32502, 60386, 63862, 91168, 95055, 1104219, 1164466, 1210275, 2024205, 5025311]
)
def test_seeds_that_found_something_find_it_no_more(seed: int):
    """Two lists of one snapshot (twice), a power loss in a call of the simulator's own, a failed
    disk told by an error without its cause, acknowledgements of a member that lost its disk, a log
    begun anew with a snapshot while a flush was under way that would have reached it, a start whose
    only sync fails (the simulator took the disk for a good one), a vote in a term that only two
    lost disks knew, a first entry stamped by the earlier of two clocks."""
    assert run_seed(seed).violation is None
