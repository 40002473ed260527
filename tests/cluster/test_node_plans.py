"""The steps of a change of the nodes, its refusals, and how a client learns its result."""

import threading
from pathlib import Path

import pytest

from replicated_exchange.cluster.codec import CodecError
from replicated_exchange.cluster.members.membership import Member, Membership
from replicated_exchange.cluster.network.directory import (
    FILE_NAME,
    Learned,
    NodeDirectory,
    keep_learned,
    read_learned,
)
from replicated_exchange.cluster.replication.node_plans import (
    added_member,
    added_row,
    planned,
    without_leavers,
)
from replicated_exchange.harness.simulation.options import Options
from replicated_exchange.harness.simulation.run import Run, as_it_was


def node(node_id: int, host: str = "") -> Member:
    return added_member((node_id, host or f"host-{node_id}", 7001, 7101, 7201, ""))


THREE = Membership(serial=1, voters=(node(1), node(2), node(3)), last_id=3)
JOINING = planned(THREE, [node(4)], [3])
REPLACED = without_leavers(JOINING.with_voters(JOINING.wanted))


def test_a_new_node_observes_first_and_a_former_voter_last():
    assert (JOINING.voter_ids, JOINING.observer_ids, JOINING.epoch) == ((1, 2, 3), (4,), 0)
    second = JOINING.with_voters(JOINING.wanted)
    assert (second.voter_ids, second.observer_ids, second.epoch) == ((1, 2, 4), (3,), 1)
    assert (REPLACED.observer_ids, REPLACED.has_removed(3), REPLACED.epoch) == ((), True, 1)


def test_observers_come_and_go_without_an_epoch_and_a_canceled_number_is_not_used_again():
    added = planned(THREE, [node(4)], [], vote=False)
    assert (added.observer_ids, added.wanted) == ((4,), ())
    assert planned(added, [], [4])._replace(serial=1, last_id=3) == THREE
    assert planned(JOINING, [], [])._replace(serial=1) == THREE._replace(last_id=4)


@pytest.mark.parametrize(
    ("current", "added", "removed", "reason"),
    [
        (
            THREE,
            [],
            [3],
            "2 nodes would vote; 3 to 7 are allowed: to replace a node, use `exchange cluster "
            "nodes replace`",
        ),
        (THREE, [*map(node, range(4, 9))], [], "8 nodes would vote"),
        (THREE, [*map(node, range(4, 18))], [], "at most 16 nodes"),
        (THREE, [], [9], "there is no node 9: the nodes are 1, 2, 3"),
        (THREE, [node(4, "host-2")], [], "host-2:7001 is an address of node 2"),
        (THREE, [node(4, "Host-2.")], [], "Host-2.:7001 is an address of node 2"),
        (THREE, [node(4, "127.0.0.1"), node(5, "localhost")], [], "is an address of node 4"),
        (THREE, [added_member((4, "h", 1, 2, 70_000, ""))], [], "a port from 1 to 65535"),
        (THREE, [], [], "nothing to cancel"),
        (REPLACED, [node(3)], [], "the next node has the number 5, not 3"),
        (JOINING, [node(5)], [], "another change of the nodes is under way"),
    ],
)
def test_a_wrong_change_is_refused_with_the_reason(current, added, removed, reason):
    with pytest.raises(ValueError, match=reason):
        planned(current, added, removed)


def test_the_leader_refuses_voters_without_a_working_majority():
    with as_it_was():
        run = Run(1, Options(members=(1, 2, 3, 4, 5)))
        run.world.run_until(0.5)
        leader = run.nemesis.leader
        down, dead, *well = run.nemesis.others(leader)
        for member in (down, dead):
            member.crash(power_loss=False)
        run.world.run_until(0.6)
        plan = leader.core.changes.answer
        both = f"2 must work, but node {down.node_id} is not connected to the leader; node"
        with pytest.raises(ValueError, match=both):
            plan(("plan", (), tuple(each.node_id for each in well), True))
        assert plan(("plan", (), (down.node_id, dead.node_id), True))
        assert plan(("plan", (added_row(node(6)),), (dead.node_id,), True))


def test_a_directory_follows_its_own_exchange_forwards_and_keeps_it(tmp_path: Path):
    nodes, heard = NodeDirectory(THREE, [node(1, "here")], "prod", tmp_path), []
    nodes.listeners.append(lambda: heard.append(sorted(nodes)))
    nodes.heard(1, "test", JOINING.row())
    nodes.heard(2, "prod", REPLACED.row())
    nodes.heard(3, "prod", JOINING.row())
    assert (heard, nodes[1].host, nodes[4].host) == ([[1, 2, 4]], "here", "host-4")
    for thread in threading.enumerate():
        if thread.name == "keep nodes":
            thread.join()
    keep_learned(tmp_path, Learned("prod", JOINING))
    assert read_learned(tmp_path) == ("prod", REPLACED)
    with pytest.raises(CodecError):
        nodes.heard(1, "prod", (9, "x"))


def test_without_an_exchange_id_one_node_cannot_mislead_a_directory():
    nodes = NodeDirectory(THREE)
    nodes.heard(1, "test", JOINING.row())
    nodes.heard(2, "prod", REPLACED.row())
    assert sorted(nodes) == [1, 2, 3]
    nodes.heard(3, "prod", REPLACED.row())
    assert sorted(nodes) == [1, 2, 4]


@pytest.mark.parametrize(
    "damage", [("host-4", "host-5"), ('"version": 1', '"version": 2'), ("{", "")]
)
def test_a_damaged_file_is_not_used_and_is_replaced(tmp_path: Path, damage):
    keep_learned(tmp_path, Learned("prod", REPLACED))
    path = tmp_path / FILE_NAME
    path.write_text(path.read_text().replace(*damage))
    with pytest.raises(ValueError, match=r"nodes\.json is not used"):
        read_learned(tmp_path)
    keep_learned(tmp_path, Learned("prod", JOINING))
    assert read_learned(tmp_path) == ("prod", JOINING)
