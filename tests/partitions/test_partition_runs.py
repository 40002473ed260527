"""No order of messages, loss or restore makes or destroys cash (partition_runs.py)."""

from __future__ import annotations

from collections import Counter

import pytest
from partition_runs import Run
from support.seeds import seeds
from support.twins import python_only


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(range(8), in_ci=2))
def test_a_run_is_sound_and_the_same_without_the_compiled_core(seed):
    compiled = Run(seed).run(500).exchange
    with python_only():
        plain = Run(seed).run(500).exchange
    assert plain.logs == compiled.logs
    for ours, theirs in zip(plain.services, compiled.services, strict=True):
        assert ours.state_hash() == theirs.state_hash()


@pytest.mark.long
def test_many_runs_are_sound_and_meet_every_case():
    met = sum((Run(seed).run(800).met for seed in range(8, 40)), Counter())
    cases = ("wait", "restore", "paid", "refused", "compared", "OrderRejected", "AccountCalled")
    assert [case for case in cases if met[case] < 10] == []
