"""Seeds of the simulation of the whole with partitions, and the mistakes that they must find."""

from __future__ import annotations

from collections import Counter

import pytest

from replicated_exchange.harness.simulation.mutations import without
from replicated_exchange.harness.whole.campaign import describe
from replicated_exchange.harness.whole.partitions.mutations import MISTAKES, find
from replicated_exchange.harness.whole.partitions.run import run_seed

pytestmark = pytest.mark.slow


def counts_of(seed, rounds=2):
    outcome = run_seed(seed, rounds)
    assert not outcome.failure, describe(outcome, rounds, "--whole --partitions")
    return Counter(outcome.counts)


def test_a_short_seed_passes_while_cash_moves_and_pages_repeat():
    counts = counts_of(1, rounds=1)
    assert counts["cash moves: from home to another"] > 2
    assert counts["pages: repeated"] > 2
    assert counts["trades"] > 10


@pytest.mark.long
def test_a_group_of_seeds_passes_and_has_every_action_and_fault():
    counts = Counter()
    for seed in (1, 2, 3):
        counts.update(counts_of(seed))
    assert [what for what, times in counts.items() if not times] == []
    assert counts["restores: home"] == counts["restores: another partition"] == 1


@pytest.mark.mutation
@pytest.mark.parametrize("number", range(len(MISTAKES)), ids=[each.rule for each in MISTAKES])
def test_a_seed_finds_the_mistake(number):
    seed, tried, _ = find(number, range(1, 10))
    assert seed is not None, f"{tried} seeds have not noticed that {MISTAKES[number].story}"


def test_each_mistake_fits_the_code():
    for mistake in MISTAKES:
        real = getattr(mistake.owner, mistake.name)
        with without(mistake):
            assert getattr(mistake.owner, mistake.name) != real
