"""When the leader leaves pauses between its log entries."""

from functools import partial

import pytest
from snapshot_lab import ManualRuntime

from replicated_exchange.cluster.leader.spacing import LASTS_S, SPACE_S, Spacing
from replicated_exchange.cluster.machine.cores import CoreTimes, core_times


class Leader:
    def __init__(self) -> None:
        self.runtime, self.times, self.calls = ManualRuntime(), CoreTimes(0, 0), []
        go_on = partial(self.calls.append, "go on")
        self.spacing = Spacing(self.runtime, self.calls.append, go_on, lambda: self.times)

    def hears_of_lag(self, ran_ns: int = 100, waited_ns: int = 100) -> None:
        self.times = CoreTimes(self.times.ran_ns + ran_ns, self.times.waited_ns + waited_ns)
        self.spacing.records_lag()


@pytest.mark.parametrize(("waited_ns", "calls"), [(0, []), (25, []), (26, [True])])
def test_only_a_leader_that_waits_for_its_core_yields_to_the_records(waited_ns, calls):
    leader = Leader()
    leader.hears_of_lag(ran_ns=10**6, waited_ns=0)
    leader.hears_of_lag(ran_ns=100, waited_ns=waited_ns)
    assert leader.calls == calls


def test_the_spacing_ends_after_the_last_report():
    leader = Leader()
    for _ in range(3):
        leader.hears_of_lag()
        leader.runtime.advance(LASTS_S - 1)
    assert leader.calls == [True]
    leader.runtime.advance(1.1)
    assert leader.calls == [True, False]


def test_an_entry_waits_once_for_the_rest_of_its_space():
    leader = Leader()
    leader.spacing.proposed(has_backlog=False)
    leader.runtime.advance(SPACE_S / 2)
    assert (leader.spacing.delays_entry(), leader.spacing.delays_entry()) == (True, True)
    leader.runtime.advance(SPACE_S * 0.6)
    assert (leader.calls, leader.spacing.delays_entry()) == (["go on"], False)


def test_neither_a_backlog_nor_an_order_after_a_quiet_time_waits():
    leader = Leader()
    leader.spacing.proposed(has_backlog=True)
    assert not leader.spacing.delays_entry()
    leader.spacing.proposed(has_backlog=False)
    leader.runtime.advance(SPACE_S)
    assert not leader.spacing.delays_entry()


def test_a_waiting_entry_leaves_although_the_spacing_ends():
    leader = Leader()
    leader.hears_of_lag()
    leader.spacing.proposed(has_backlog=False)
    assert leader.spacing.delays_entry()
    leader.spacing.stop()
    leader.runtime.advance(2 * SPACE_S)
    assert leader.calls == [True, False, "go on"]


def test_the_kernel_counts_the_time_of_a_thread():
    assert core_times().ran_ns > 0
