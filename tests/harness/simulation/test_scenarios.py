"""Situations that random faults meet rarely, each once a finding of its own."""

from collections.abc import Iterator
from itertools import pairwise

import pytest

from replicated_exchange.cluster.consensus import disk_gate
from replicated_exchange.cluster.interface import AppliedBatch, NodeRole
from replicated_exchange.harness.simulation.clocks import with_limit
from replicated_exchange.harness.simulation.gateway import Gateway
from replicated_exchange.harness.simulation.member import SimulatedNode
from replicated_exchange.harness.simulation.options import SESSIONS, Options
from replicated_exchange.harness.simulation.run import Run, as_it_was
from replicated_exchange.harness.simulation.world import EPOCH_NS


@pytest.fixture
def quiet() -> Iterator[Run]:
    """Three nodes and one gateway; nothing fails by itself. A second has passed."""
    with as_it_was():
        run = Run(1, Options())
        run.world.run_until(1.0)
        yield run


def leader_of(run: Run):
    return next(member for member in run.members if member.core and member.core.is_ready)


def answers(run: Run) -> int:
    return len(run.gateways[0].answers)


def test_a_leader_whose_disk_hangs_is_replaced(quiet: Run):
    leader = leader_of(quiet)
    leader.disk_hangs = True
    quiet.world.run_until(4.0)
    before = answers(quiet)
    quiet.world.run_until(6.0)
    assert answers(quiet) > before
    assert leader_of(quiet) is not leader
    leader.disk_hangs = False
    quiet.world.run_until(8.0)
    assert leader.core.raft.applied_index >= leader_of(quiet).core.raft.applied_index - 5


@pytest.mark.slow
@pytest.mark.parametrize("who", ["leader", "follower"])
def test_a_disk_that_hangs_for_long_costs_little_memory_and_its_node_goes_on_when_it_does(
    quiet: Run, who: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
):
    monkeypatch.setattr(disk_gate, "_WAITING_BYTES_MAX", 5_000)
    leader = leader_of(quiet)
    node = next(member for member in quiet.members if (member is leader) == (who == "leader"))
    node.disk_hangs = True
    quiet.world.run_until(20.0)
    raft, journal = node.core.raft, node.journal
    assert journal.waiting_bytes < 6_000
    assert len(raft._gate._messages) < 10
    assert caplog.text.count("the disk does not keep up") == 1
    other = next(member for member in quiet.members if member not in (leader, node))
    assert other.journal.last_index > journal.last_index + 100
    node.disk_hangs = False
    quiet.world.run_until(21.0)
    assert journal.durable_index >= other.journal.last_index - 5


class Publisher:
    """What a member publishes, as log entries: (member, the next entry or the one published)."""

    def __init__(self, member: SimulatedNode, lines: dict[NodeRole, list[tuple[int, int]]]) -> None:
        self._member = member
        self._lines = lines
        self._role = NodeRole.FOLLOWER
        member.core.applier.sinks["lines"] = self
        self.on_role(member.core.role)

    def on_batch(self, batch: AppliedBatch) -> None:
        if self._role in self._lines:
            self._lines[self._role].append((self._member.node_id, batch.log_index))

    def on_role(self, role: NodeRole) -> None:
        self._role = role
        if role in self._lines:
            line, following = self._lines[role], self._member.core.raft.applied_index + 1
            assert all(index < following for _, index in line), "a heartbeat goes back"


def test_a_node_that_returns_leaves_the_line_to_the_standby_and_no_line_goes_back(quiet: Run):
    lines: dict[NodeRole, list[tuple[int, int]]] = {NodeRole.LEADER: [], NodeRole.STANDBY: []}
    line_b = lines[NodeRole.STANDBY]
    for member in quiet.members:
        Publisher(member, lines)
    leader = leader_of(quiet)
    first, second = sorted(
        (member for member in quiet.members if member is not leader),
        key=lambda member: member.core.role is not NodeRole.STANDBY,
    )
    quiet.world.run_until(2.0)
    assert {node_id for node_id, _ in line_b} == {first.node_id}
    first.crash(power_loss=False)
    quiet.world.run_until(6.0)
    assert line_b[-1][0] == second.node_id
    missed = line_b[-1][1] - first.journal.last_index
    assert missed > 100
    first.start()
    Publisher(first, lines)
    quiet.world.run_until(8.0)
    assert first.core.role is NodeRole.FOLLOWER
    assert first.core.raft.applied_index > line_b[-1][1] - 5
    leader.crash(power_loss=False)
    quiet.world.run_until(10.0)
    assert {first.core.role, second.core.role} == {NodeRole.LEADER, NodeRole.STANDBY}
    for line in lines.values():
        published = [index for _, index in line]
        assert published == sorted(set(published)), "entries are published again"


def test_a_standby_that_is_cut_off_leaves_its_line_to_another_one(quiet: Run):
    leader = leader_of(quiet)
    cut_off = next(each for each in quiet.members if each.core.role is NodeRole.STANDBY)
    (third,) = (each for each in quiet.members if each not in (leader, cut_off))
    for other in (leader, third):
        quiet.fabric.block(cut_off.node_id, other.node_id)
        quiet.fabric.block(other.node_id, cut_off.node_id)
    quiet.world.run_until(quiet.world.now_s + 2.0)
    assert leader.core.role is NodeRole.LEADER
    assert third.core.role is NodeRole.STANDBY
    assert cut_off.core.role is NodeRole.FOLLOWER, "it would send heartbeats with old numbers"


@pytest.mark.slow
@pytest.mark.parametrize("latency_s", [0.08, 0.2])
def test_a_leader_is_elected_however_slow_the_disks_are(quiet: Run, latency_s: float):
    for member in quiet.members:
        member.slow_for_good_s = latency_s
    quiet.world.run_until(3.0)
    leader_of(quiet).crash(power_loss=False)
    quiet.world.run_until(13.0)
    before = answers(quiet)
    quiet.world.run_until(16.0)
    assert answers(quiet) > before


def test_a_gateway_that_is_away_twice_for_a_moment_keeps_its_session(quiet: Run):
    gateway = quiet.gateways[0]
    leader = leader_of(quiet)
    grace_s = leader.core.settings.gateway_grace_ms / 1000
    for away_s in (1.2, 1.0 + grace_s):
        quiet.world.run_until(away_s)
        gateway.reset_stalled(leader.node_id)
    quiet.world.run_until(3.0 + grace_s)
    session = leader.core.replica.service.state.sessions[gateway.session]
    assert session.is_open


def test_an_old_leader_that_knows_nothing_of_a_new_gateway_does_not_turn_it_away(quiet: Run):
    old = leader_of(quiet)
    others = [member for member in quiet.members if member is not old]
    for other in others:
        quiet.fabric.block(old.node_id, other.node_id)
        quiet.fabric.block(other.node_id, old.node_id)
    used = {gateway.session for gateway in quiet.gateways}
    while not any(member.core.is_ready for member in others):
        quiet.world.run_until(quiet.world.now_s + 0.001)
    Gateway.unreachable[old.node_id] = None
    newcomer = Gateway(
        quiet.world, quiet.members, next(name for name in SESSIONS if name not in used)
    )
    quiet.world.run_until(quiet.world.now_s + 0.004)
    Gateway.unreachable.clear()
    newcomer.reset_stalled(old.node_id)
    quiet.world.run_until(quiet.world.now_s + 3.0)
    assert newcomer.answers, "a refusal would have ended the run as a violation"


@pytest.mark.parametrize("pause_s", [0.13, 0.16])
def test_a_machine_that_stands_still_for_a_moment_elects_nobody(quiet: Run, pause_s: float):
    leader = leader_of(quiet)
    term = leader.core.term
    for _ in range(5):
        for member in quiet.members:  # all of them: one machine, or one host of virtual ones
            member.runtime.pause(pause_s)
        quiet.world.run_until(quiet.world.now_s + 1.0)
        assert leader_of(quiet) is leader
    assert leader.core.term == term


def test_a_leader_that_stood_still_for_long_finds_out_that_it_was_replaced(quiet: Run):
    old = leader_of(quiet)
    old.runtime.pause(0.5)
    quiet.world.run_until(quiet.world.now_s + 1.0)
    assert leader_of(quiet) is not old
    assert not old.core.is_ready


@pytest.mark.parametrize(
    ("leader_s", "followers_s"),
    [(3.0, (2.9, 3.1)), (3.0, (1.2, 1.4)), (1.0, (2.5, 2.9)), (0.2, (0.1, 0.5)), (0.1, (0.1, 0.1))],
)
def test_a_log_entry_that_takes_long_elects_nobody(
    quiet: Run, leader_s: float, followers_s: tuple[float, float]
):
    leader = leader_of(quiet)
    term, followers = leader.core.term, [m for m in quiet.members if m is not leader]
    for _ in range(3):
        index = quiet.checks.newest_committed + 2
        for member, seconds in zip([leader, *followers], [leader_s, *followers_s], strict=True):
            member.long_entries[index] = seconds
        before = answers(quiet)
        quiet.world.run_until(quiet.world.now_s + max(leader_s, *followers_s) + 1.0)
        assert not any(member.long_entries for member in quiet.members)
        assert leader_of(quiet) is leader
        assert answers(quiet) > before
    assert leader.core.term == term
    assert leader.core.raft.pauses.longest_s >= leader_s


def test_a_leader_that_dies_during_a_long_log_entry_is_replaced_when_it_is_over(quiet: Run):
    leader = leader_of(quiet)
    index = quiet.checks.newest_committed + 2
    for member in quiet.members:
        member.long_entries[index] = 1.0
    while index in leader.long_entries:
        quiet.world.run_until(quiet.world.now_s + 0.001)
    begun_s = quiet.world.now_s
    leader.crash(power_loss=False)
    quiet.world.run_until(begun_s + 1.2)
    assert leader_of(quiet) is not leader


def test_a_leader_that_has_lost_its_connections_does_not_wait_for_those_who_may_be_busy(quiet: Run):
    leader = leader_of(quiet)
    index = quiet.checks.newest_committed + 2
    for member in quiet.members:
        member.long_entries[index] = 1.0
    quiet.world.run_until(quiet.world.now_s + 1.2)
    assert not leader.long_entries
    assert leader.core.is_ready
    for other in quiet.members:
        if other is not leader:
            quiet.fabric.block(leader.node_id, other.node_id)
            quiet.fabric.break_link(leader.node_id, other.node_id)
    quiet.world.run_until(quiet.world.now_s + 0.3)
    assert not leader.core.is_ready, "its clients would wait"
    assert any(member.core.is_ready for member in quiet.members)


@pytest.mark.slow
@pytest.mark.parametrize("ahead_s", [7_200, -7_200])
@pytest.mark.parametrize("place", [0, 1])
def test_a_follower_whose_clock_is_wrong_is_not_elected_and_delays_nobody(place: int, ahead_s: int):
    for seed in range(1, 7):
        with as_it_was():
            run = Run(seed, with_limit(Options()))
            run.world.run_until(1.0)
            leader = leader_of(run)
            followers = run.nemesis.others(leader)
            followers[place].clock_offset_ns = ahead_s * 10**9
            run.world.run_until(1.5)
            leader.crash(power_loss=False)
            run.world.run_until(1.55)
            assert leader_of(run) is followers[1 - place], f"seed {seed}"


def restart_two_with_one_clock_behind(run: Run) -> None:
    for member in run.members:
        member.crash(power_loss=False)
    run.members[1].clock_offset_ns = -30 * 86_400 * 10**9
    for member in run.members[:2]:
        member.start()
    run.world.run_until(run.world.now_s + 2.0)


def log_behind_s(run: Run) -> float:
    return run.world.now_s - (leader_of(run).core.replica.last_time_ns - EPOCH_NS) / 1e9


def test_a_new_exchange_with_two_clocks_that_differ_waits_for_the_third():
    with as_it_was():
        run = Run(1, with_limit(Options()))
        while not all(member.is_voter for member in run.members):
            run.world.run_until(run.world.now_s + 0.001)
        assert run.checks.log == []
        restart_two_with_one_clock_behind(run)
        assert run.checks.log == []
        for member in run.members[:2]:
            assert (
                "takes no orders while the clocks of its nodes disagree"
                in member.core.clock.warnings[-1]
            )
        run.members[2].start()
        run.world.run_until(run.world.now_s + 2.0)
        assert answers(run) > 0
        assert min(batch.time_ns for batch in run.checks.log) > EPOCH_NS
        assert abs(log_behind_s(run)) < 1


def test_clocks_that_split_between_the_role_and_the_first_entry_change_nothing():
    with as_it_was():
        run = Run(1, with_limit(Options()))
        run.world.run_until(1.0, lambda: all(member.is_voter for member in run.members))
        for member in run.members:
            member.crash(power_loss=False)
        two = run.members[:2]
        for member in two:
            member.start()
        run.world.run_until(2.0, lambda: any(m.core.role is NodeRole.LEADER for m in two))
        assert run.checks.log == []
        other, leader = sorted(two, key=lambda member: member.core.role is NodeRole.LEADER)
        other.clock_offset_ns = behind_ns = -30 * 86_400 * 10**9
        now_ns = int(run.world.time() * 1e9)
        answer = {"type": "clock", "asked_ns": now_ns, "agrees": True}
        leader.core.clock.handle(other.node_id, answer | {"time_ns": EPOCH_NS + behind_ns})
        run.world.run_until(run.world.now_s + 0.05)
        assert run.checks.log[0].time_ns > EPOCH_NS
        assert leader.core.clock.knows_time, "or it would take no orders after its next election"


def test_a_leader_takes_no_client_before_it_has_its_role(quiet: Run):
    """Only a node with that role drops its queue and its clients when it is deposed."""
    leader = leader_of(quiet)
    cores = [member.core for member in quiet.nemesis.others(leader)]
    leader.crash(power_loss=False)
    quiet.world.run_until(2.0, lambda: any(core.is_ready for core in cores))
    assert [core.role for core in cores if core.is_ready] == [NodeRole.LEADER]


def test_time_continues_from_a_snapshot_that_no_entry_follows():
    with as_it_was():
        run = Run(1, with_limit(Options()))
        run.world.run_until(1.0)
        run.gateways[0].trading = False
        run.world.run_until(1.2)
        for member in run.members:
            member.take_snapshot()
        run.world.run_until(1.5)
        assert all(
            m.journal.last_index == m.core.snapshots.status()["snapshot_index"] for m in run.members
        )
        restart_two_with_one_clock_behind(run)
        run.gateways[0].trading = True
        run.gateways[0].enter()
        run.world.run_until(run.world.now_s + 1.0)
        assert 0 < log_behind_s(run) < 1


def test_garbage_is_collected_once_per_so_many_events(quiet: Run, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("replicated_exchange.cluster.applier.EVENTS_PER_COLLECTION", 100)
    core, events = leader_of(quiet).core, []
    core.applier._collect_at_event = 0
    core.applier._collect_garbage = lambda: events.append(core.replica.next_event_seq)
    quiet.world.run_until(5.0)
    assert len(events) > 2
    assert all(100 <= after - before < 130 for before, after in pairwise(events))


def test_in_the_normal_case_no_entry_ticks_a_follower(quiet: Run):
    ticks: list[int] = []
    for member in quiet.nemesis.others(leader_of(quiet)):
        core = member.core.raft._core
        core.doTick = lambda timeout, tick=core.doTick: (ticks.append(1), tick(timeout))
    before = quiet.checks.newest_committed
    quiet.world.run_until(7.0)
    entries = quiet.checks.newest_committed - before
    assert entries > 100
    assert len(ticks) < entries / 10, (len(ticks), entries)


def test_a_leader_ticks_only_when_a_heartbeat_is_due(quiet: Run):
    ticks: list[int] = []
    core = leader_of(quiet).core.raft._core
    core.doTick = lambda timeout, tick=core.doTick: (ticks.append(1), tick(timeout))
    quiet.gateways[0].pause_s = 0.002
    quiet.world.run_until(1.2)
    ticks.clear()
    quiet.world.run_until(1.5)
    beats = 300 / leader_of(quiet).core.settings.heartbeat_ms
    assert len(ticks) < 0.75 * beats
    quiet.gateways[0].trading = False
    ticks.clear()
    quiet.world.run_until(1.8)
    assert len(ticks) > beats / 3
    assert core.is_leader


def test_followers_learn_of_a_commit_that_no_entry_follows(quiet: Run):
    leader = leader_of(quiet)
    quiet.gateways[0].trading = False
    quiet.world.run_until(1.5)
    for _ in range(10):  # at different moments between two heartbeats
        before = quiet.checks.newest_committed
        quiet.gateways[0].enter()
        while quiet.checks.newest_committed == before:
            quiet.world.run_until(quiet.world.now_s + 0.0005)
        quiet.world.run_until(quiet.world.now_s + 0.004)
        for member in quiet.members:
            assert member.core.raft.applied_index == leader.core.raft.commit_index


def test_the_leader_knows_how_many_entries_each_follower_lacks(quiet: Run):
    leader = leader_of(quiet)
    slow, level = (member for member in quiet.members if member is not leader)
    slow.disk_hangs = True
    quiet.world.run_until(quiet.world.now_s + 0.5)
    raft = leader.core.raft
    assert raft.lag(level.node_id) <= 1
    assert raft.lag(slow.node_id) == raft.journal.last_index - slow.journal.durable_index > 1
