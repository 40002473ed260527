"""A witness that has started grants a lease only when it knows the active site."""

from pathlib import Path
from random import Random

import pytest

from replicated_exchange.cluster.sites.messages import Renew, Seal
from replicated_exchange.cluster.sites.witness import Witness
from replicated_exchange.harness.simulation.disk import SimulatedDisk

EAST, WEST = (1, 2, 3), (4, 5, 6)


class Lab:
    """A new exchange whose site east has a lease."""

    def __init__(self):
        self.now_s, self.heard_ns = 1_000.0, {}
        self.start(SimulatedDisk(Random(1)))
        assert (self.ask(4), self.ask(1)) == (0, 0), "one node of west may have missed a change"
        assert (self.ask(5), self.ask(1)) == (0, 10)

    def start(self, disk, down_s=0, up_s=13):
        self.disk, self.now_s = disk, self.now_s + down_s
        clocks = lambda: self.now_s, lambda: int(self.now_s * 1e9)
        self.witness = Witness(disk, Path("witness"), "x", 10, *clocks)
        self.now_s += up_s

    def ask(self, node, active="east", site_epoch=0, promotion=0):
        waiting = WEST if active == "east" else EAST
        lease = promotion, active * bool(promotion), 10 * (node not in waiting), 10
        proofs = {"waiting_nodes": waiting, "witness_ns": self.heard_ns.get(node, 0)}
        facts = self.witness.answer(Renew("x", *lease, f"{node} 1", site_epoch, active, **proofs))
        if not facts.has_doubt:
            self.heard_ns[node] = facts.activity.current_ns
        return facts.granted_s


@pytest.mark.parametrize(("down_s", "node", "granted_s"), [(5, 2, 10), (99, 1, 10), (99, 2, 0)])
def test_its_own_folder_counts_if_it_is_recent_or_a_node_has_seen_its_end(down_s, node, granted_s):
    lab = Lab()
    lab.start(lab.disk, down_s)
    assert lab.ask(node) == granted_s


def test_a_recent_copy_stays_in_doubt_through_a_restart():
    lab = Lab()
    lab.start(lab.disk.copy(), up_s=1)
    assert lab.ask(1) == 0
    lab.start(lab.disk)
    assert lab.ask(1) == 0


def test_a_snapshot_from_before_a_hand_over_serves_only_the_new_site():
    lab = Lab()
    snapshot, lab.now_s = lab.disk.image(), lab.now_s + 60
    for node in (*EAST, *WEST):
        lab.ask(node, "west", 1)
    lab.start(snapshot)
    assert [lab.ask(node) for node in EAST] == [0, 0, 0]
    assert (lab.ask(4, "west", 1), lab.ask(1)) == (10, 0)


def test_a_forgotten_epoch_that_an_operator_takes_again_serves_one_site():
    lab = Lab()
    lab.start(SimulatedDisk(Random(2)))
    lab.witness.answer(Seal("x", 1_000, "east"))
    assert (lab.ask(1, "east", 1_000, 1_000), lab.ask(4, "west", 1_000, 1_000)) == (10, 0)
