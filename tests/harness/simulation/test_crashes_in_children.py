"""A node crashes in the middle of a snapshot and of a replay check."""

from collections import Counter

import pytest

from replicated_exchange.harness.simulation.options import Options
from replicated_exchange.harness.simulation.run import Run, as_it_was


@pytest.mark.slow
def test_a_crash_at_any_moment_of_a_snapshot_breaks_no_promise():
    seen = Counter()
    for seed in range(1, 5):
        with as_it_was():
            run = Run(seed, Options(safety_s=1.0))
            world = run.world
            world.run_until(0.3)
            for attempt in range(12):
                member = run.members[attempt % len(run.members)]
                member.take_snapshot()
                if member.core.raft.applied_index:
                    member.core.raft.snapshots.check.begin()
                world.run_until(world.now_s + 0.003 * world.rng.random())
                member.crash(power_loss=attempt % 2 == 0)
                member.start()
                world.run_until(world.now_s + 0.05)
            outcome = run.go()
        assert outcome.violation is None, (seed, outcome.violation)
        seen.update(outcome.statistics)
    assert min(seen["snapshots interrupted"], seen["snapshots taken"]) > 2, seen
