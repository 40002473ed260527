"""Observers beside three voters: where their entries come from, and that nobody waits for them."""

from collections.abc import Iterator

import pytest

from replicated_exchange.cluster.interface import NodeRole
from replicated_exchange.cluster.node.node import observer_facts
from replicated_exchange.cluster.replication.new_history import TERM_STEP
from replicated_exchange.harness.simulation.member import SimulatedNode
from replicated_exchange.harness.simulation.options import Options
from replicated_exchange.harness.simulation.run import Run, as_it_was
from replicated_exchange.harness.simulation.world import Violation


@pytest.fixture
def run() -> Iterator[Run]:
    """Nodes 4 and 5 observe, one gateway trades, and nothing fails by itself."""
    with as_it_was():
        run = Run(1, Options(observers=(4, 5)))
        run.world.run_until(0.8)
        yield run


def wait(run: Run, seconds: float) -> None:
    run.world.run_until(run.world.now_s + seconds)


def source_of(run: Run, observer: SimulatedNode) -> SimulatedNode:
    return (run.members + run.observers)[observer.core.raft.observer.source - 1]


def behind(run: Run, node: SimulatedNode) -> int:
    return run.checks.newest_committed - node.core.raft.applied_index


def test_observers_follow_a_follower_and_name_the_leader(run: Run):
    leader = run.nemesis.leader
    assert {source_of(run, each) for each in run.observers} <= {*run.nemesis.others(leader)}
    for observer in run.observers:
        assert observer.core.role is NodeRole.OBSERVER
        assert observer.port.leader_elsewhere == leader.node_id
        assert behind(run, observer) < 5
        with pytest.raises(ValueError, match=f"not the leader; node {leader.node_id} is"):
            observer.core.transfer()
    with pytest.raises(ValueError, match="node 4"):
        leader.core.transfer(4)


@pytest.mark.slow
def test_an_observer_leaves_a_follower_that_has_lost_its_leader(run: Run):
    observer = run.observers[0]
    run.nemesis.cut([stale := source_of(run, observer)], run.nemesis.others(stale))
    wait(run, 0.7)
    assert source_of(run, observer) not in (stale, run.nemesis.leader)
    assert behind(run, observer) < 5 < behind(run, stale)


@pytest.mark.slow
def test_an_observer_follows_the_leader_only_while_it_reaches_no_follower(run: Run):
    observer, leader = run.observers[0], run.nemesis.leader
    run.nemesis.cut([observer], run.nemesis.others(leader))
    wait(run, 0.7)
    assert source_of(run, observer) is leader
    assert behind(run, observer) < 5
    run.fabric.heal()
    wait(run, 0.4)
    assert source_of(run, observer) in run.nemesis.others(leader)


@pytest.mark.slow
def test_a_stopped_observer_gets_one_answer_and_its_lag_grows(run: Run, monkeypatch):
    observer, leader, sent = run.observers[0], run.nemesis.leader, []
    answered, watch = len(run.gateways[0].answers), run.checks.sent

    def note(member, peer_id, message):
        sent.extend([message["type"]] if peer_id == observer.node_id and member.is_voter else [])
        watch(member, peer_id, message)

    monkeypatch.setattr(run.checks, "sent", note)
    observer.runtime.pause(0.9)
    wait(run, 0.8)
    assert sent.count("committed_entries") <= 1
    assert len(sent) <= 7, "and one position and one time from each voter"
    assert len(run.gateways[0].answers) > 1.8 * answered
    stopped, running = observer_facts(leader.core)["observers"].values()
    assert stopped["lag_entries"] >= behind(run, observer) > 10
    assert running["lag_s"] < 0.15
    assert 0.7 < stopped["lag_s"] < 1.0
    wait(run, 0.3)
    assert behind(run, observer) < 5


def test_observers_are_no_majority(run: Run):
    for follower in run.nemesis.others(run.nemesis.leader):
        follower.crash(power_loss=False)
    wait(run, 0.05)
    committed = run.checks.newest_committed
    wait(run, 1.0)
    assert (run.nemesis.leader, run.checks.newest_committed) == (None, committed)
    assert [each.core.leader_id for each in run.observers] == [None, None]
    assert [each.core.behind_leader for each in run.observers] == [None, None]


def test_without_voters_an_observer_gets_the_rest_from_another_one(run: Run):
    late, other = run.observers
    late.crash(power_loss=True)
    wait(run, 0.3)
    for voter in run.members:
        voter.crash(power_loss=True)
    late.start()
    assert late.core.raft.applied_index < other.core.raft.applied_index
    wait(run, 0.5)
    assert late.core.service.state_hash() == other.core.service.state_hash()
    assert late.core.raft.observer.durable_index == other.core.raft.applied_index


@pytest.mark.slow
def test_a_leader_observes_and_leads_again_with_the_same_state_in_memory(run: Run):
    node = run.nemesis.leader
    replica = node.core.replica
    node.set_observing(True)
    wait(run, 0.6)
    assert node.core.role is NodeRole.OBSERVER
    assert run.nemesis.leader is not None
    assert behind(run, node) < 5
    node.set_observing(False)
    wait(run, 0.1)
    assert run.nemesis.transfer(node)
    wait(run, 0.2)
    assert run.nemesis.leader is node
    assert node.core.replica is replica


@pytest.mark.parametrize(
    ("step", "advice"),
    [(7, "keep this folder: it may be the only copy"), (TERM_STEP, "exchange recovery set-aside")],
)
def test_an_observer_stops_at_entries_of_another_history(run: Run, step: int, advice: str):
    observer = run.observers[0]
    index, term = observer.core.raft.commit_index, observer.core.term + step
    message = {"prevLogIdx": index, "prevLogTerm": term, "entries": ((b"\1", index + 1, term),)}
    with pytest.raises(Violation, match=f"has diverged.*{advice}"):
        observer.core.raft._received(1, 0, {"type": "committed_entries", **message})


def test_a_snapshot_after_another_entry_commits_nothing_of_the_own_log(run: Run):
    """A former leader has an entry that was replaced, and the others have trimmed their logs."""
    node = run.nemesis.leader
    run.nemesis.cut([node], run.nemesis.others(node) + run.observers)
    raft = node.core.raft
    run.world.run_until(2.0, lambda: raft.journal.last_index > raft.commit_index)
    node.set_observing(True)
    raft.observer.source, committed = 4, raft.commit_index
    offer = {"type": "snapshot_offer", "term": 0, "source": 1, "index": committed + 1}
    raft.observer.handle(4, offer | {"snapshot_term": raft.term + 1})
    assert raft.commit_index == committed < raft.journal.last_index
