"""Programs of neighbouring releases in one cluster. The simulation has them under faults."""

from dataclasses import replace

import pytest
from members import member

from replicated_exchange.cluster import codec
from replicated_exchange.cluster.codec import (
    OPERATE,
    ClientFrame,
    CodecError,
    pack_commands,
    unpack_commands,
)
from replicated_exchange.cluster.members.identity import PeerMismatch, read_introduction
from replicated_exchange.cluster.members.membership import Member, Membership
from replicated_exchange.cluster.replication.new_history import loss_in
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.replication.upgrades import TooNew, Upgrades
from replicated_exchange.cluster.service import Loss
from replicated_exchange.cluster.settings import Address
from replicated_exchange.cluster.snapshots import store
from replicated_exchange.cluster.storage import day_files, segment
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.harness.simulation.upgrades import NEXT_RULES, NextRelease
from replicated_exchange.oms.state.snapshots import snapshot
from replicated_exchange.oms.version import RULES_VERSION, SHARED_RULES_VERSION

NODES = [Member(number, *[Address("localhost", number)] * 3) for number in (1, 2, 3, 4)]
MEMBERS = Membership(voters=tuple(NODES[:3]), observers=(NODES[3],))
ORDER = (1, "CLIENT1", 1, "", "a", "AAPL", 1, 2, 0, 100, 100_0000, None, b"")
NEW_KIND = (250,)


def program(oldest, newest, logged=0):
    return replace(member(), rules_version=newest, oldest_rules=oldest, logged_rules=lambda: logged)


def apply(replica, rules, *commands):
    frames = [ClientFrame("", 0, 0, pack_commands([each])) for each in commands]
    replica.apply(replica.log_index + 1, 1, codec.encode_batch(1, frames, rules))


def leader(peers, *, has_log=True):
    """Node 1 with the next release. `peers` has the newest rules of those that it has met."""
    replica, introductions = Replica(NextRelease()), program(RULES_VERSION, NEXT_RULES)
    for node, newest in peers.items():
        introductions.check(node, program(RULES_VERSION, newest).introduction(1))
    if has_log:
        apply(replica, RULES_VERSION)
    return Upgrades(replica, introductions, lambda: MEMBERS), replica


@pytest.mark.parametrize(
    ("one", "other", "problem"),
    [
        ((5, 5, 5), (5, 6, 5), None),
        ((5, 5, 0), (5, 6, 0), None),
        ((5, 6, 0), (6, 7, 6), None),
        ((5, 5, 4), (5, 6, 4), None),
        ((5, 5, 0), (5, 6, 6), "runs under rules 6, so upgrade the older program"),
        ((5, 6, 5), (6, 7, 5), "finish each upgrade before the next"),
        ((0, 4, 0), (5, 5, 4), "run the same release on all nodes"),
    ],
)
def test_two_programs_meet_if_they_would_propose_under_the_same_rules(one, other, problem):
    for ours, theirs in ((one, other), (other, one)):
        hello = program(*theirs).introduction(1)
        if problem is None:
            program(*ours).check(2, hello)
        else:
            with pytest.raises(PeerMismatch, match=problem):
                program(*ours).check(2, hello)


def test_the_hello_of_an_earlier_and_of_a_later_release_is_read():
    hello = program(5, 6, 5).introduction(1)
    assert read_introduction((*hello, "a later field")) == hello
    assert read_introduction(hello[:7])[:9] == (*hello[:7], 0, 0)
    with pytest.raises(PeerMismatch, match="unexpected fields"):
        read_introduction(hello[:6])


def test_a_finish_names_every_node_that_is_not_known_to_have_the_rules():
    upgrades, _ = leader({2: NEXT_RULES, 3: RULES_VERSION, 4: NEXT_RULES})
    reasons = f"node 3 knows rules up to {RULES_VERSION}, and node 4 is not connected"
    with pytest.raises(ValueError, match=reasons):
        upgrades.finish(NEXT_RULES, 1, [2, 3])


def test_a_finish_is_recorded_survives_a_snapshot_and_stops_the_old_program():
    upgrades, replica = leader(dict.fromkeys((2, 3, 4), NEXT_RULES))
    command = upgrades.finish(NEXT_RULES, 1, [2, 3, 4], "ann", "release day", "")
    assert upgrades.proposed(1) == RULES_VERSION
    Replica.restore(ExchangeService, replica.snapshot_parts())

    apply(replica, RULES_VERSION, command)
    assert upgrades.proposed(1) == NEXT_RULES
    assert upgrades.finish(NEXT_RULES, 1, []) is None
    assert replica.audit()[-1][1:3] == ("ann", "release day")
    assert Replica.restore(NextRelease, replica.snapshot_parts()).rules == NEXT_RULES
    with pytest.raises(ValueError, match=f"it has rules {NEXT_RULES}; this program has rules"):
        Replica.restore(ExchangeService, replica.snapshot_parts())
    with pytest.raises(CodecError, match="update this node"):
        apply(Replica(ExchangeService()), RULES_VERSION, command)


@pytest.mark.parametrize(
    ("peers", "rules"),
    [
        ({2: NEXT_RULES, 3: NEXT_RULES}, NEXT_RULES),
        ({2: NEXT_RULES, 3: NEXT_RULES, 4: RULES_VERSION}, RULES_VERSION),
        ({2: NEXT_RULES, 4: NEXT_RULES}, RULES_VERSION),
    ],
)
def test_a_new_exchange_starts_under_the_newest_rules_that_all_know(peers, rules):
    assert leader(peers, has_log=False)[0].proposed(1) == rules


def test_newer_commands_stay_out_of_the_log_until_the_finish():
    upgrades, replica = leader({})
    orders = pack_commands([ORDER, (*ORDER, 7)])
    assert unpack_commands(upgrades.admitted(orders, 1)) == (ORDER, (*ORDER[:9], 0, ORDER[10]))
    assert upgrades.known_among([NEW_KIND, ORDER], 1) == [ORDER]
    with pytest.raises(TooNew, match="run `exchange cluster upgrade --finish` first"):
        upgrades.admitted(pack_commands([(OPERATE, "ann", "", NEW_KIND)]), 1)

    apply(replica, NEXT_RULES)
    assert upgrades.admitted(orders, 1) == orders
    assert upgrades.known_among([NEW_KIND], 1) == [NEW_KIND]


def test_the_formats_are_those_that_every_program_of_the_shared_rules_reads():
    """Nodes exchange these, and a node that goes back finds them in its folder. A release with
    another format must write the old one until the finish, or raise SHARED_RULES_VERSION."""
    files = (store.FORMAT_VERSION, segment.FORMAT_VERSION, day_files.FORMAT_VERSION)
    formats = (codec.PROTOCOL_VERSION, codec.BATCH_VERSION, snapshot.SNAPSHOT_VERSION, *files)
    assert formats == {5: (1, 2, 5, 1, 1, 2)}[SHARED_RULES_VERSION]


def test_all_releases_have_the_same_state_before_the_first_entry():
    """A node that changes its program in that state checks its journal against its own hash."""
    ours, following = (Replica(each()).hashed_parts() for each in (ExchangeService, NextRelease))
    assert (ours[0], list(ours[1])) == (following[0], list(following[1]))
    assert Replica(ExchangeService()).service.followed_rules() == 5


def test_the_deeper_levels_of_a_venue_stay_out_of_a_log_of_rules_5():
    replica = Replica(ExchangeService())
    apply(replica, 5)
    best = (212, "router=venues", "B", True, 0, (("AAPL", 0, 0, 100, 7),))
    commands = pack_commands([(*best, (("AAPL", (), ((200, 1),)),))])
    upgrades = Upgrades(replica, program(5, RULES_VERSION), lambda: MEMBERS)
    assert unpack_commands(upgrades.admitted(commands, 1)) == (best,)


@pytest.mark.parametrize(("newest", "holds"), [(6, False), (RULES_VERSION, True)])
def test_a_loss_is_recorded_in_a_form_that_all_nodes_can_apply(newest, holds):
    replica, introductions = Replica(ExchangeService()), program(5, RULES_VERSION)
    introductions.check(2, program(5, newest).introduction(1))
    apply(replica, 6)
    command = Upgrades(replica, introductions, lambda: MEMBERS).recording(Loss.RESCUE)
    assert loss_in(command) == (Loss.RESCUE, holds)
    assert holds or command == (codec.RENUMBER, 2)
