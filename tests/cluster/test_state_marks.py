"""State hashes at marks: where they are taken, and what bounds their cost."""

import pytest
from register_service import Register
from snapshot_lab import ManualRuntime

from replicated_exchange.cluster.codec import (
    MARK_STATE,
    ClientFrame,
    encode_batch,
    opening_frame,
    pack_commands,
)
from replicated_exchange.cluster.machine.forks import ChildFailed
from replicated_exchange.cluster.replication.hash_points import (
    CHILDREN_MAX,
    MARKS_MAX,
    MarkGate,
    StateHashes,
)
from replicated_exchange.cluster.replication.replica import Replica, StateMark


def mark(name, client=""):
    return ClientFrame(client, 0, 0, pack_commands([(MARK_STATE, name)]))


def change(value, client=""):
    return ClientFrame(client, 0, 0, pack_commands([(1, "s", "x", value)]))


class Lab:
    def __init__(self, replica=None, is_started=True):
        self.runtime = ManualRuntime()
        self.replica = replica or Replica(Register())
        self.behind = 0
        self.hashes = StateHashes(self.replica, self.runtime, lambda: self.behind)
        self.queued = []
        self.gate = MarkGate(self.hashes, self.runtime, self.queued.append)
        if is_started:
            self.hashes.start()

    def apply(self, *frames):
        payload = encode_batch(1, list(frames), Register.rules_version)
        self.replica.apply(self.replica.log_index + 1, 1, payload)
        return self.replica.service.state_hash()


def test_a_mark_has_the_hash_at_its_place_once_the_child_is_done():
    lab = Lab()
    lab.apply(change(1), mark("m"), change(2), mark("n"), change(3))
    assert (lab.hashes.get("m"), lab.hashes.latest, lab.hashes.running) == (None, None, 2)
    lab.runtime.jobs.reverse()
    lab.runtime.run_jobs()
    assert lab.hashes.get("m") == StateMark(1, 1, Lab().apply(change(1)))
    assert lab.hashes.get("n") == StateMark(2, 1, Lab().apply(change(1), change(2)))
    assert lab.hashes.latest == lab.hashes.get("n")


def test_marks_side_by_side_share_a_child_and_later_ones_look_again():
    lab = Lab()
    lab.apply(*(mark(str(number)) for number in range(500)))
    assert len(lab.runtime.jobs) == 1
    lab.apply(mark("later"))
    assert len(lab.runtime.jobs) == 2
    lab.runtime.run_jobs()
    assert lab.hashes.get("0") == lab.hashes.get("499") != lab.hashes.get("later")


def test_children_and_remembered_marks_are_bounded():
    lab = Lab()
    for number in range(MARKS_MAX + 1):
        lab.apply(mark(str(number)))
    assert len(lab.runtime.jobs) == CHILDREN_MAX
    lab.runtime.run_jobs()
    assert lab.hashes.get("0") is None
    assert lab.hashes.get("1").state_hash
    with pytest.raises(ValueError, match=r"computing 2 other hashes\. Set a new mark"):
        lab.hashes.get("2")


@pytest.mark.parametrize(("is_started", "behind"), [(False, None), (True, 5_000)])
def test_a_node_that_replays_or_lags_does_not_hash(is_started, behind):
    lab = Lab(is_started=is_started)
    lab.behind = behind
    lab.apply(mark("m"))
    assert lab.runtime.jobs == []
    with pytest.raises(ValueError, match="was catching up"):
        lab.hashes.get("m")


def test_a_child_that_fails_is_a_refusal_with_its_reason():
    lab = Lab()
    lab.apply(mark("m"))
    lab.runtime.jobs.pop()[1](None, ChildFailed("the node cannot fork"))
    assert lab.hashes.running == 0
    with pytest.raises(ValueError, match="no state hash at this mark: the node cannot fork"):
        lab.hashes.get("m")


def test_snapshots_do_not_depend_on_which_marks_a_node_has_hashed():
    labs = Lab(), Lab(is_started=False)
    for lab in labs:
        lab.apply(change(1), mark("m"))
        lab.runtime.run_jobs()
    assert list(labs[0].replica.snapshot_parts()) == list(labs[1].replica.snapshot_parts())


@pytest.mark.parametrize(("version", "later"), [(1, ()), (2, (("", ()), (), ()))])
def test_the_marks_in_a_snapshot_of_a_release_are_answered(version, later):
    (_, clients, _, counters, *_), *parts = Replica(Register()).snapshot_parts()
    first = (version, clients, (("old", 7, 9, "ab"),), counters, *later)
    hashes = Lab(Replica.restore(Register, [first, *parts])).hashes
    assert hashes.get("old") == hashes.latest == StateMark(7, 9, "ab")


@pytest.mark.parametrize(("hash_s", "forks_max"), [(0.01, 100), (0.3, 17), (1.5, 10)])
def test_a_flood_of_marks_is_spaced_out_and_every_mark_is_hashed(hash_s, forks_max):
    lab, entries = Lab(), 0
    for number in range(1_000 + 300):
        if number < 1_000:
            assert lab.gate.holds(mark(str(number), f"admin-{number}"))
        if lab.queued:
            lab.apply(*(frame._replace(client_id="") for frame in lab.queued))
            lab.queued.clear()
            lab.runtime.call_later(hash_s, lab.runtime.run_job)
            entries += 1
        lab.runtime.advance(0.01)
    assert 10 <= entries <= forks_max + 1
    assert all(lab.hashes.get(str(number)) for number in range(1_000))


@pytest.mark.parametrize("following", [change(1, "b"), opening_frame("b", 5, 1)])
def test_a_mark_that_waits_is_not_overtaken_by_its_own_client(following):
    lab = Lab()
    assert lab.gate.holds(mark("first", "a"))
    assert lab.gate.holds(mark("second", "b"))
    assert not lab.gate.holds(change(1, "c"))
    assert lab.queued == [mark("first", "a")]
    assert not lab.gate.holds(following)
    assert lab.queued == [mark("first", "a"), mark("second", "b")]


def test_marks_that_wait_are_bounded_and_go_with_the_leadership():
    lab = Lab()
    for number in range(MARKS_MAX + 5):
        lab.gate.holds(mark("m", f"admin-{number}"))
    assert len(lab.queued) == MARKS_MAX + 1
    lab.gate.clear()
    lab.runtime.advance(5)
    assert len(lab.queued) == MARKS_MAX + 1
