"""The rules of a change of the safety settings or of the waiting site, without a cluster."""

from pathlib import Path
from random import Random

import pytest

from replicated_exchange.cluster.codec import pack, unpack
from replicated_exchange.cluster.members.membership import Membership, Safety, membership_of
from replicated_exchange.cluster.replication.node_plans import (
    added_member,
    planned,
    without_leavers,
)
from replicated_exchange.cluster.settings import Address, WaitForDisk
from replicated_exchange.cluster.sites import safety
from replicated_exchange.cluster.sites.fence import FORMER_WITNESS, WITNESS
from replicated_exchange.cluster.sites.messages import Renew, question_of
from replicated_exchange.cluster.sites.waiting_nodes import change_problem
from replicated_exchange.cluster.sites.witness import Witness
from replicated_exchange.harness.simulation.disk import SimulatedDisk

FIRST = Safety(Address("first", 7300), 10, WaitForDisk.NEVER)
MOVED = FIRST._replace(witness=Address("second", 7300))
WITHOUT = FIRST._replace(witness=None)


def node(node_id, site="west"):
    return added_member((node_id, f"host-{node_id}", 7001, 7101, 7201, site))


def nodes(*waiting):
    voters = tuple(node(each, "east") for each in (1, 2, 3))
    return Membership(1, 0, voters, tuple(map(node, waiting)), "east", last_id=max(waiting))


@pytest.mark.parametrize(
    ("values", "new", "kept"),
    [
        ((FIRST,), FIRST._replace(lease_s=5), ()),
        ((FIRST,), FIRST._replace(wait_for_disk=WaitForDisk.ALWAYS), ()),
        ((WITHOUT,), FIRST, ()),
        ((FIRST,), FIRST._replace(lease_s=20), (FIRST,)),
        ((FIRST,), WITHOUT, (FIRST,)),
        ((FIRST, MOVED), FIRST, (MOVED,)),
        ((FIRST, MOVED), WITHOUT, (FIRST, MOVED)),
    ],
)
def test_a_value_stays_while_the_other_site_may_rely_on_it(values, new, kept):
    assert safety.changed(values, new) == (*kept, new)


def test_force_holds_for_one_witness():
    forced = safety.changed((FIRST,), MOVED, forces=True)
    assert safety.witnesses_of(forced) == {WITNESS: MOVED.witness, FORMER_WITNESS: FIRST.witness}
    assert not safety.depends_on_other_site(safety.changed(forced, MOVED._replace(lease_s=5)))
    assert safety.depends_on_other_site(safety.changed(forced, WITHOUT))
    assert safety.changed((FIRST,), FIRST._replace(lease_s=20), forces=True)[-1].is_forced is False


@pytest.mark.parametrize("after", [(None, 0, "never"), (("", 1), 1, "never"), (None, 1, "often")])
def test_a_node_refuses_values_that_no_file_could_have(after):
    with pytest.raises(ValueError, match="malformed"):
        question_of(("set", "", (None, 1, "never"), after, False, False, "", ""))


def test_programs_of_rules_5_can_read_what_is_written_under_their_rules():
    old = planned(nodes(4, 5, 6), [node(7)], [5], vote=False, rules=5)
    assert (old.observer_ids, old.is_changing, len(old.row())) == ((4, 6, 7), False, 13)
    new = old.changed(safety=(FIRST, WITHOUT))
    assert membership_of(unpack(pack(new.row()))) == new
    assert membership_of(new.directory_row()) == new._replace(safety=())


def test_nodes_of_the_waiting_site_leave_one_at_a_time():
    first = planned(nodes(4, 5, 6, 7, 8), [], [5, 6])
    steps = [first, second := without_leavers(first), without_leavers(second)]
    assert [each.observer_ids for each in steps] == [(4, 5, 6, 7, 8), (4, 6, 7, 8), (4, 7, 8)]
    assert not steps[-1].is_changing
    assert planned(second, [], []).leaving == ()
    assert without_leavers(planned(nodes(4, 5, 6), [], [4, 5, 6])).observers == ()


@pytest.mark.parametrize(
    ("after", "failing", "problem"),
    [
        ((4, 6, 7), (6,), None),
        ((4, 6, 7), (6, 7), "of which 2 must work"),
        ((4, 6, 7), (5, 6), None),
        ((5, 6, 7), (5, 6), "of which 2 must work"),
        ((4, 5), (6,), "would have 2 nodes"),
        ((4, 5, 6, 7, 8, 9, 10, 11), (), "would have 8 nodes"),
        ((), (), "depend on it"),
    ],
)
def test_the_waiting_site_keeps_its_working_nodes(after, failing, problem):
    found = change_problem((4, 5, 6), after, dict.fromkeys(failing, "is down"), is_needed=True)
    assert found is None if problem is None else problem in found


def test_a_restarted_witness_holds_a_hand_over_back_for_the_lease_of_the_log(caplog):
    disk, now_s = SimulatedDisk(Random(1)), 0.0

    def start():
        return Witness(disk, Path("witness"), "id", 2, lambda: now_s, lambda: int(now_s * 1e9))

    def granted_s(witness, site_epoch, site):
        return witness.answer(Renew("id", 0, "", 20, 20, site, site_epoch, site)).granted_s

    witness, now_s = start(), 30.0
    assert granted_s(witness, 0, "east") == 20
    assert "sites.lease_s = 2, but the log has 20" in caplog.text
    witness, now_s = start(), 45.0
    assert granted_s(witness, 1, "west") == 0
    now_s = 55.0
    assert granted_s(witness, 1, "west") == 20
