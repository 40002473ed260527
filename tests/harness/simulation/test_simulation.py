"""The simulation finds nothing in the real code, finds what is taken out of it, and repeats."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from replicated_exchange.harness.simulation.campaign import run_campaign
from replicated_exchange.harness.simulation.damage import PLOTS, damage_seeds
from replicated_exchange.harness.simulation.fault_scenarios import SCENARIOS, TWO_CLOCKS
from replicated_exchange.harness.simulation.faults import FAULT_KINDS
from replicated_exchange.harness.simulation.mistakes import MISTAKES
from replicated_exchange.harness.simulation.mutants import why_not
from replicated_exchange.harness.simulation.mutations import (
    AUTOMATIC,
    EPOCHS,
    MUTATIONS,
    OBSERVERS,
    REPAIRS,
    SITES,
    UPGRADES,
    Mutation,
    notice,
)
from replicated_exchange.harness.simulation.options import SCENARIO_NAMES
from replicated_exchange.harness.simulation.run import run_seed
from replicated_exchange.harness.simulation.upgrades import has_upgrade

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[3]
SEEDS = range(1, 2_001)
JOBS = 2
MUTATION_SEEDS = range(1, 401)
CHANGING_SEEDS = range(14, 16_000, 40)
"""As many seeds, all of which change their nodes."""
OBSERVER_SEEDS = range(4, 8_000, 20)
NOTICED_BY = {
    "core: A4, opened early": 238,
    "core: A5": 2,
    "core: A20": 5,
    "core: C6": 15,
    "core: clock: jumps": 833,
    "core: commit within the log": 17,
    "core: disk first": 2,
    "core: group commit": 6,
    "core: majority": 2,
    "core: next entry": 81,
    "core: own term, opened early": 81,
    "core: room before the disk": 237,
    "core: upgrade: commands of clients": 827,
    "E1": 54,
    "E2": 134,
    "E2 propose": 94,
    "E3": 654,
    "E4": 2074,
    "E4 restart": 2114,
    "E5": 4074,
    "E6": 694,
    "E7": 1334,
    "O1": 4,
    "O2": 44,
    "O3": 2264,
    "O4": 24,
    "O5": 864,
    "R1": 4163,
    "R2": 4183,
    "R3": 4363,
    "R4": 4143,
    "R5": 4223,
    "R6": 4263,
    "files are read in the background": 4003,
    "copies": 143,
    "A1 cap": 716,
    "A12": 15,
    "A13": 6,
    "A18, with A13 out": 42,
    "A19, with disk first out": 2331,
    "A20": 36,
    "A4": 238,
    "C2": 9,
    "disk first, abstain": 352,
    "disk first, hear all": 561,
    "next entry, own term": 81,
    "removed in order": 270,
    "disk first, vote": 19,
    "copies of all folders": 35,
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
    "members": 19,
    "next entry": 81,
    "room before the disk": 237,
    "snapshot is loaded first": 4,
    "snapshot is synced": 10,
    "strangers": 20,
    "sync before a new segment": 22,
    "sync before rename": 49,
    "sync marks": 281,
    "sync of the folder": 22,
    "torn tail": 12,
    "upgrade: active rules": 810,
    "upgrade: all are connected": 1180,
    "upgrade: all know the rules": 810,
    "upgrade: commands of clients": 827,
    "upgrade: commands of the leader": 900,
    "upgrade: hello": 850,
    "upgrade: new exchange": 1180,
    "upgrade: snapshots keep the rules": 810,
    "upgrade: the finish stops old programs": 1140,
    "written anew": 20,
}
"""The seed that is tried first, because it was the first to notice when this was written."""
OF_THE_CORE = (
    pytest.mark.xdist_group("mutants"),
    pytest.mark.skipif(bool(why_not()), reason=why_not()),
)
"""One worker compiles the files that the mutations share."""


def campaign_of(seeds: range) -> dict:
    """The totals of seeds that break no promise."""
    said: list[str] = []
    campaign = run_campaign(seeds, JOBS, said.append)
    assert not campaign["violations"], "\n".join(said)
    assert campaign["seeds"] == len(seeds)
    return campaign


def check_that_every_kind_of_fault_really_happened(campaign: dict):
    assert set(campaign["faults"]) == set(FAULT_KINDS)
    assert min(campaign["faults"].values()) > campaign["seeds"] / 10, campaign["faults"]


def check_that_every_scenario_came_to_its_end(campaign: dict):
    ended = {name: campaign["work"].get(f"plot: {name}", 0) for name in SCENARIOS}
    assert min(ended[name] for name in (*SCENARIO_NAMES, TWO_CLOCKS)) > 20, ended
    assert min(ended.values()) > 5, ended


def check_that_operators_made_every_mistake(campaign: dict):
    made = {kind: campaign["work"].get(f"mistake: {kind}", 0) for kind in MISTAKES}
    assert min(made.values()) > 20, made
    assert campaign["work"]["mistaken starts refused"] > 20
    assert campaign["work"]["peers refused"] > 100


def check_that_work_was_done_meanwhile(campaign: dict):
    work = campaign["work"]
    assert work["batches committed"] > 20_000, work
    assert work["answers"] > 50_000, work
    for what in (
        "campaigns",
        "changes of part",
        "children killed",
        "faults of observers",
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
        "snapshots spoiled",
        "snapshots taken",
        "torn writes",
        "transfers",
        "unruly messages",
        "upgrades finished",
    ):
        assert work.get(what, 0) > 100, f"hardly any {what} in {len(SEEDS)} seeds: {work}"


def check_that_nodes_were_changed(campaign: dict):
    for what in ("epochs ended", "leaders removed", "removed nodes started"):
        assert campaign["work"].get(what, 0) > 10, campaign["work"]


@pytest.mark.xdist_group("sample of seeds")
def test_in_a_sample_of_the_seeds_every_kind_of_fault_really_happened():
    """A seed's kind of run follows from its remainder, and a step of seven meets them all."""
    check_that_every_kind_of_fault_really_happened(campaign_of(SEEDS[::7]))


@pytest.mark.long
def test_no_seed_breaks_a_promise_and_every_case_occurs():
    campaign = campaign_of(SEEDS)
    check_that_every_kind_of_fault_really_happened(campaign)
    check_that_every_scenario_came_to_its_end(campaign)
    check_that_operators_made_every_mistake(campaign)
    check_that_work_was_done_meanwhile(campaign)
    check_that_nodes_were_changed(campaign)


@pytest.mark.long
@pytest.mark.parametrize("quarter", range(4))
def test_many_seeds_that_change_their_nodes(quarter: int):
    campaign_of(range(14, 40_000, 40)[quarter::4])


@pytest.mark.parametrize("count", [24, pytest.param(300, marks=pytest.mark.long)])
def test_damage_is_repaired_without_an_operator_or_reported(count: int):
    work = campaign_of(damage_seeds(count))["work"]
    assert {work[f"plot: {name}"] for name in PLOTS} == {count // len(PLOTS)}
    for what in ("files damaged", "logs set aside", "states outvoted"):
        assert work[what] > count / 6, work


def test_a_seed_gives_the_same_run_in_every_process():
    code = (
        "from replicated_exchange.harness.simulation.run import run_seed\n"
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


@pytest.mark.mutation
@pytest.mark.parametrize(
    "mutation",
    [
        pytest.param(mutation, marks=OF_THE_CORE if mutation.is_steady else ())
        for mutation in MUTATIONS
        if not (mutation.unneeded or mutation in (*SITES, *AUTOMATIC))
    ],
    ids=lambda mutation: mutation.rule,
)
def test_a_rule_that_is_taken_out_is_noticed(mutation: Mutation):
    others = CHANGING_SEEDS if mutation in EPOCHS else MUTATION_SEEDS
    others = OBSERVER_SEEDS if mutation in OBSERVERS else others
    others = damage_seeds(60) if mutation in REPAIRS else others
    others = filter(has_upgrade, range(5_000)) if mutation in UPGRADES else others
    seeds = [NOTICED_BY.get(mutation.rule, 1), *others]
    seed = next((seed for seed in seeds if notice(mutation, seed)), None)
    assert seed is not None, (
        f"{mutation.rule} taken out, {len(MUTATION_SEEDS)} seeds notice nothing"
    )
    assert run_seed(seed).violation is None, "the rule is back, and with it the safety"


@pytest.mark.parametrize(
    "seed",
    [2784, 25693, 32502, 60386, 63862, 91168, 95055, 1104219, 1164466, 1210275, 2024205, 5025311],
)
def test_seeds_that_found_something_find_it_no_more(seed: int):
    """A snapshot before the first commit (the simulator knew no term for it), two lists of one
    snapshot (twice), a power loss in a call of the simulator's own, a failed
    disk told by an error without its cause, acknowledgements of a member that lost its disk, a log
    begun anew with a snapshot while a flush was under way that would have reached it, a start whose
    only sync fails (the simulator took the disk for a good one), a vote in a term that only two
    lost disks knew, a first entry stamped by the earlier of two clocks."""
    assert run_seed(seed).violation is None
