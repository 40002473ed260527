"""The membership in the log, in a snapshot, and as a node sees it."""

from dataclasses import replace

import pytest

from replicated_exchange.cluster.codec import ClientFrame, encode_batch, pack, pack_commands, unpack
from replicated_exchange.cluster.members.membership import (
    Member,
    Membership,
    change_command,
    membership_of,
)
from replicated_exchange.cluster.replication.member_view import MemberView, configured_membership
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.harness.simulation.options import Options, with_members

SETTINGS = with_members(replace(Options().nodes, node_id=1), (1, 2, 3))
FIRST = configured_membership(SETTINGS)
FOURTH = Member(4, Address("d", 1), Address("d", 2), Address("d", 3))


def apply(replica: Replica, index: int, new: Membership) -> None:
    frame = ClientFrame("", 0, 0, pack_commands([change_command(new, "ann", "growth")]))
    replica.apply(index, 1, encode_batch(1, [frame], ExchangeService.rules_version))


def test_only_other_voters_start_an_epoch() -> None:
    joined = FIRST.changed(observers=(FOURTH,))
    assert (joined.serial, joined.epoch, joined.last_id) == (1, 0, 4)
    replaced = joined.with_voters((1, 2, 4))
    assert (replaced.serial, replaced.epoch, replaced.observer_ids) == (2, 1, (3,))


def test_a_change_of_an_outdated_value_has_no_effect() -> None:
    replica, heard = Replica(ExchangeService()), []
    view = MemberView(SETTINGS, replica)
    view.listen(lambda before, now: heard.append((before.serial, now.serial)))
    assert view.current == FIRST
    apply(replica, 5, FIRST.changed(observers=(FOURTH,)))
    apply(replica, 6, FIRST.changed(rules=9))
    assert (view.current.observers, view.current.rules, heard) == ((FOURTH,), 0, [(0, 1)])


def test_a_snapshot_keeps_it_and_the_configuration_keeps_its_addresses() -> None:
    replica = Replica(ExchangeService())
    assert Replica.restore(ExchangeService, list(replica.snapshot_parts())).membership is None
    apply(replica, 5, joined := FIRST.changed(observers=(FOURTH,)))
    apply(replica, 6, new := joined.with_voters((1, 2, 4)))
    parts = [unpack(pack(part)) for part in replica.snapshot_parts()]
    restored = Replica.restore(ExchangeService, parts)
    assert (restored.membership, restored.membership_index) == (new, 6)
    moved = replace(SETTINGS, raft_addresses=SETTINGS.raft_addresses | {2: Address("new", 7)})
    voters = MemberView(moved, restored).current.voters
    assert [member.raft.host for member in voters] == ["simulated", "new", "d"]


def test_a_malformed_value_is_refused() -> None:
    with pytest.raises(ValueError, match="list of nodes is malformed"):
        membership_of((1, 1, ("x",)))
