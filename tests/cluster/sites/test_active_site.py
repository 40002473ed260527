"""The witness's record of the active site: which site gets a lease, and when."""

import pytest

from replicated_exchange.cluster.codec import pack, unpack
from replicated_exchange.cluster.sites.fence import Fence, read_fence, write_fence
from replicated_exchange.cluster.sites.later_history import later_site
from replicated_exchange.cluster.sites.messages import Facts, Look, Renew, Seal, question_of
from replicated_exchange.cluster.sites.witness import Witness
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.segment import JournalError

DISK = RealDisk()
FENCE_OF_RULES_5 = bytes.fromhex("4558434846454e4301000000722faacb94a178cd03e8a477657374c3")
"""Release 21407493 has written it: site west has had leases for the promotion 1,000."""


class Lab:
    def __init__(self, folder):
        self.folder, self.now_s = folder, 1_000.0
        write_fence(DISK, folder, Fence("x", is_settled=True))
        self.start()

    def start(self):
        clocks = (lambda: self.now_s), (lambda: int(self.now_s * 1e9))
        self.witness = Witness(DISK, self.folder, "x", 10, *clocks)

    def ask(self, node, site_epoch, wanted_s=10):
        """East is active in even epochs."""
        report = f"node {node}", site_epoch, ("east", "west")[site_epoch % 2], 5, 1
        return self.witness.answer(Renew("x", 0, "", wanted_s, 0, *report)).granted_s

    def ask_as_rules_5(self, epoch, site):
        question = question_of(unpack(pack(("renew", "x", epoch, site, 10.0))))
        return self.witness.answer(question).granted_s

    def later_than(self, site):
        return later_site(Facts(site=site), {0: self.witness.answer(Look("x"))})


@pytest.fixture
def lab(tmp_path):
    return Lab(tmp_path)


def test_the_new_site_has_a_lease_as_soon_as_the_old_one_has_released_all(lab):
    assert (lab.ask(1, 0), lab.ask(2, 0)) == (10, 10)
    lab.ask(1, 1, wanted_s=0)
    assert (lab.ask(4, 1), lab.ask(2, 0)) == (0, 0)
    lab.ask(2, 1, wanted_s=0)
    assert (lab.ask(4, 1), lab.ask(3, 0)) == (10, 0)
    lab.start()
    assert (lab.ask(1, 0), lab.ask(4, 1)) == (0, 10)


@pytest.mark.parametrize("restarts", [False, True])
def test_a_lease_that_is_not_released_must_expire(lab, restarts):
    assert lab.ask(1, 0) == 10
    assert lab.ask(4, 1) == 0
    if restarts:
        lab.start()
    lab.now_s += 11.9
    assert lab.ask(4, 1) == 0
    lab.now_s += 0.2
    assert lab.ask(4, 1) == 10


def test_a_witness_with_an_old_record_first_listens_for_a_later_one(lab):
    assert lab.ask(1, 0) == 10
    lab.now_s += 60
    lab.start()
    assert (lab.ask(1, 0), lab.ask(4, 1)) == (0, 0)
    lab.now_s += 12
    assert (lab.ask(1, 0), lab.ask(4, 1)) == (0, 10)


def test_a_promotion_that_has_only_sealed_is_no_later_history(lab):
    lab.ask(1, 0)
    lab.witness.answer(Seal("x", 1_000, "west"))
    lab.start()
    assert lab.later_than("east") == ""


def test_the_fence_and_the_nodes_of_rules_5_keep_their_meaning(lab):
    (lab.folder / "fence").write_bytes(FENCE_OF_RULES_5)
    lab.start()
    assert "the promotion of epoch 1000 to site west" in lab.later_than("east")
    assert (lab.ask_as_rules_5(0, ""), lab.ask_as_rules_5(1_000, "west")) == (0, 10)
    lab.witness.answer(Renew("x", 1_000, "west", 10, 0, "node 1", 1_001, "east", 5, 1))
    assert lab.ask_as_rules_5(1_000, "west") == 10, "it cannot name the hand-over that it has"
    assert (lab.folder / "fence").read_bytes() == FENCE_OF_RULES_5
    assert read_fence(DISK, lab.folder) == Fence("x", 1_000, "west", True)


def test_a_damaged_record_stops_the_witness(lab):
    lab.ask(1, 0)
    path = lab.folder / "fence-activity"
    path.write_bytes(path.read_bytes()[:-1])
    with pytest.raises(JournalError, match="fence-activity: damaged"):
        lab.start()
