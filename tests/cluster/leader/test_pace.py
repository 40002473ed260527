"""When the leader spreads the work of a clock tick."""

import pytest
from snapshot_lab import ManualRuntime

from replicated_exchange.cluster.leader.pace import Pace
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.state.work import JobKind

TICK, CONTINUE = (Kind.CLOCK_TICK,), (Kind.CONTINUE_WORK,)
SMALL_TICK, SMALL_PIECE = (Kind.WORK_BRIEFLY, True, 300), (Kind.WORK_BRIEFLY, False, 300)
MS = 1_000_000


class Leader:
    def __init__(self, entries: int, rules: int = 6) -> None:
        self.service, self.runtime, self.log = ExchangeService(), ManualRuntime(), []
        self.service.follow_rules(rules)
        self.service.state.work.waiting[JobKind.TICK, ""] = ()
        self.pace = Pace(self.service, self.runtime, self.submit, lambda: self.applied(0))
        self.pace.ticked(entries, [TICK])

    def submit(self, *commands) -> None:
        self.log += commands

    def applied(self, took_ns: int) -> None:
        self.pace.continued(CONTINUE, took_ns)


def test_a_quiet_leader_goes_on_at_once_in_whole_pieces():
    leader = Leader(entries=99)
    leader.applied(10 * MS)
    assert leader.log == [TICK, CONTINUE]


def test_a_busy_leader_rests_once_between_small_pieces():
    leader = Leader(entries=100)
    leader.applied(2 * MS)
    leader.runtime.advance(0.005)
    leader.applied(2 * MS)
    assert leader.log == [SMALL_TICK]
    leader.runtime.advance(0.002)
    assert leader.log == [SMALL_TICK, SMALL_PIECE]


@pytest.mark.parametrize(("pieces", "rest_ms"), [(2, 25), (30, 10), (200, 1.5)])
def test_the_rests_spread_as_many_pieces_as_the_last_tick_had(pieces, rest_ms):
    leader = Leader(entries=100)
    for _ in range(pieces):
        leader.applied(MS // 10)
        leader.runtime.advance(0.001)
    leader.pace.ticked(200, [TICK])
    leader.applied(MS // 10)
    leader.runtime.advance(0.00099 * rest_ms)
    assert leader.log[-1] == SMALL_TICK
    leader.runtime.advance(0.00002 * rest_ms)
    assert leader.log[-1] == SMALL_PIECE


def test_other_work_does_not_wait_for_a_rest():
    leader = Leader(entries=100)
    leader.applied(2 * MS)
    leader.service.state.work.waiting[JobKind.SETTLE, "AAPL"] = ()
    leader.applied(2 * MS)
    assert leader.log == [SMALL_TICK, CONTINUE]


def test_long_work_continues_in_whole_pieces_after_half_a_second():
    leader = Leader(entries=100)
    leader.runtime.advance(0.5)
    leader.applied(2 * MS)
    assert leader.log == [SMALL_TICK, CONTINUE]


def test_a_former_leader_submits_nothing():
    leader = Leader(entries=100)
    leader.applied(2 * MS)
    leader.pace.stop()
    leader.runtime.advance(1)
    assert leader.log == [SMALL_TICK]


def test_the_rules_of_the_last_release_keep_their_commands():
    leader = Leader(entries=100, rules=5)
    leader.applied(0)
    assert leader.log == [TICK, CONTINUE]
