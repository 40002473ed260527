"""Seeds of the simulation of the whole: every view equals what the nodes have, whatever has failed
and whatever operators have done."""

from __future__ import annotations

import json
import os
import subprocess
from collections import Counter
from functools import cache

import pytest

from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.harness.whole.campaign import describe
from replicated_exchange.harness.whole.draw import GROUP, Draw
from replicated_exchange.harness.whole.run import run_seed

SEEDS = range(1, GROUP + 1)
played = cache(run_seed)


@pytest.mark.slow
def test_a_group_of_seeds_passes_and_has_every_action_and_fault():
    counts = Counter()
    for outcome in map(played, SEEDS):
        assert not outcome.failure, describe(outcome)
        assert outcome.counts["lists read during trading"] > 10
        assert outcome.counts["settlement runs"]
        counts.update(outcome.counts)
    # A run in which little has happened proves little.
    assert counts["trades"] > 100 * GROUP
    assert max(played(seed).counts["sessions that replaced orders"] for seed in SEEDS) >= 5
    assert [what for what, times in counts.items() if not times] == []
    assert {"fault: cut the power of all", "operation: bust trades", "deleted events"} < {*counts}


@pytest.mark.slow
def test_a_seed_repeats_in_another_process_with_other_hashes():
    outcome = played(SEEDS[-1])
    words = ["simulate", "--whole", "--seed", str(outcome.seed), "--seeds", "1", "--json"]
    other = "2" if os.environ.get("PYTHONHASHSEED") == "1" else "1"
    done = subprocess.run(
        [*run_module("replicated_exchange"), *words],
        env=os.environ | {"PYTHONHASHSEED": other},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    facts = json.loads(done.stdout)
    (run,) = facts["runs"]
    assert {name: run[name] for name in ("events", "state", "store", "reports")} == outcome.digests
    assert facts["counts"] == outcome.counts


@pytest.mark.parametrize("first", [1, 1 + 7 * GROUP])
def test_each_group_of_seeds_divides_the_actions_and_tries_each_option(first):
    draws = [Draw(seed) for seed in range(first, first + GROUP)]
    assert sorted(each for one in draws for each in one.share("faults", range(8))) == [*range(8)]
    assert {one.pick("schedule", True, False) for one in draws} == {True, False}


@pytest.mark.slow
def test_every_view_is_right_after_a_site_has_promoted_itself():
    outcome = run_seed(2, spares=True, sites=True)
    assert not outcome.failure, describe(outcome, options="--whole --spares --sites")
    assert outcome.counts["automatic promotions"] == 1
