"""Operators make mistakes, and no promise breaks unless a guard is taken out."""

from __future__ import annotations

import pytest

from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.harness.simulation.mutations import without
from replicated_exchange.harness.whole.campaign import describe
from replicated_exchange.harness.whole.slips import of_records, of_sites
from replicated_exchange.harness.whole.slips.mutations import MISTAKES, find
from replicated_exchange.harness.whole.slips.promises import Broken, Promises
from replicated_exchange.harness.whole.slips.run import run_seed, stories_of

SEEDS = range(1, 22)
IN_EVERY_RUN = (2, 3, 6)


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed", [pytest.param(n, marks=() if n in IN_EVERY_RUN else pytest.mark.long) for n in SEEDS]
)
def test_no_promise_breaks(seed):
    outcome = run_seed(seed)
    assert not outcome.failure, describe(outcome, options="--whole --slips")
    assert outcome.counts["acknowledged orders"] > 10


def test_these_seeds_have_every_story():
    assert {stories_of(seed)[0] for seed in SEEDS} == {*of_sites.STORIES, *of_records.STORIES}


@pytest.mark.slow
def test_a_seed_repeats():
    first, second = run_seed(4), run_seed(4)
    assert (first.digests, first.counts) == (second.digests, second.counts)


@pytest.mark.mutation
@pytest.mark.parametrize("number", range(len(MISTAKES)), ids=[each.rule for each in MISTAKES])
def test_a_seed_notices_a_missing_guard(number):
    seed, tried, _ = find(number, SEEDS)
    assert seed is not None, f"{tried} seeds have not noticed that {MISTAKES[number].story}"


def test_each_mistake_fits_the_code():
    for mistake in MISTAKES:
        real = getattr(mistake.owner, mistake.name)
        with without(mistake):
            assert getattr(mistake.owner, mistake.name) != real


def test_only_the_operators_own_mistake_may_destroy_the_last_copy(tmp_path):
    promises = Promises("east")
    for number, name in enumerate(("slip-1.", "slip-11."), 1):
        promises.reported(name, number, number)
        (tmp_path / f"{number}.seg").write_text(name)
    (tmp_path / "2.seg").unlink()
    promises.excuse_copies([tmp_path])
    promises.check_copies([tmp_path])
    (tmp_path / "1.seg").rename(tmp_path / "1.log")
    with pytest.raises(Broken, match="the last copy is discarded"):
        promises.check_copies([tmp_path])


def test_a_loss_counts_as_announced_only_behind_the_event_that_was_named():
    promises = Promises("east")
    promises.reported("kept", 10, 1)
    promises.reported("lost", 20, 2)
    promises.announced.add(15)
    assert promises.kept(Gaps([(15, 1_000)]), 1_001) == {"kept"}
    for gaps, last in ((Gaps([(12, 1_000)]), 1_001), (Gaps(), 15)):
        with pytest.raises(Broken, match="a loss was not announced"):
            promises.kept(gaps, last)
