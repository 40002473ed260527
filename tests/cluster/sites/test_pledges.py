"""The witness decides between a promotion and the end of the waiting, whichever comes first."""

import random
from pathlib import Path

import pytest

from replicated_exchange.cluster.sites.fence import Fence, write_fence
from replicated_exchange.cluster.sites.messages import Look, Pledge, Renew, Seal
from replicated_exchange.cluster.sites.witness import Witness
from replicated_exchange.harness.simulation.disk import SimulatedDisk

FOLDER, LEASE_S = Path("witness"), 10
AUTOMATIC = Seal("x", 1_000, "west", is_automatic=True)
WAITS = Pledge(term=5, number=1, serial=2, site="west", reading_site="north")
WITHDRAWN = Pledge(term=5, number=2, serial=2)


class Lab:
    def __init__(self):
        self.now_s, self.disk = 0.0, SimulatedDisk(random.Random(1))
        self.disk.make_directory(FOLDER)
        write_fence(self.disk, FOLDER, Fence("x", is_settled=True))
        self.restart()
        self.report(WAITS)

    def restart(self):
        clocks = lambda: self.now_s, lambda: 1 + int(self.now_s * 1e9)
        self.witness = Witness(self.disk, FOLDER, "x", LEASE_S, *clocks)

    def report(self, pledge):
        return self.witness.answer(Renew("x", 0, "", LEASE_S, pledge=pledge)).pledge

    def ask_later(self, question):
        self.now_s += 1.2 * LEASE_S
        return self.witness.answer(question)


def test_it_agrees_only_when_the_last_lease_has_ended():
    lab = Lab()
    lab.now_s += LEASE_S
    with pytest.raises(ValueError, match="still hears"):
        lab.witness.answer(AUTOMATIC)
    assert lab.ask_later(AUTOMATIC).fence_site == "west"


@pytest.mark.parametrize("late", [WAITS, Pledge(term=4, number=9, site="west")])
def test_a_withdrawal_outlasts_a_late_pledge_and_a_power_failure(late):
    lab = Lab()
    lab.report(WITHDRAWN)
    lab.disk.lose_power()
    lab.restart()
    lab.report(late)
    with pytest.raises(ValueError, match="cannot confirm"):
        lab.ask_later(AUTOMATIC)


def test_a_sealed_witness_takes_no_withdrawal_and_lets_the_site_try_again():
    lab = Lab()
    lab.ask_later(AUTOMATIC)
    assert lab.report(WITHDRAWN) == WAITS
    lab.restart()
    assert lab.witness.answer(Seal("x", 2_000, "west", is_automatic=True)).fence_epoch == 2_000


def test_the_nodes_do_not_finish_the_promotion_of_an_operator():
    lab = Lab()
    lab.witness.answer(Seal("x", 1_000, "west"))
    lab.report(WAITS)
    with pytest.raises(ValueError, match="an operator has started a promotion of site west"):
        lab.ask_later(Seal("x", 2_000, "west", is_automatic=True))


def test_an_old_record_agrees_to_nothing_until_a_leader_repeats_its_pledge():
    lab = Lab()
    lab.now_s += 2 * LEASE_S
    lab.restart()
    assert lab.witness.answer(Look("")).pledge.site == ""
    assert lab.report(WAITS) == WAITS


def test_the_reading_site_stays_barred_after_a_withdrawal():
    lab = Lab()
    lab.report(WITHDRAWN)
    with pytest.raises(ValueError, match="site north only reads"):
        lab.ask_later(Seal("x", 1_000, "north"))
    assert lab.ask_later(Seal("x", 1_000, "north", may_be_reading=True)).fence_site == "north"
