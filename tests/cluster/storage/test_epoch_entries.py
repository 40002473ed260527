"""The entries at the end of an epoch, and what a node concludes from them."""

from dataclasses import replace
from functools import partial
from pathlib import Path
from random import Random
from types import SimpleNamespace
from unittest.mock import MagicMock, call

import pytest

from replicated_exchange.cluster.codec import STOP, ClientFrame, encode_batch, pack_commands
from replicated_exchange.cluster.consensus.epochs import Epochs
from replicated_exchange.cluster.members.identity import (
    Identity,
    Introductions,
    PeerMismatch,
    PeerRemoved,
)
from replicated_exchange.cluster.members.membership import Member, Membership, change_command
from replicated_exchange.cluster.settings import Address
from replicated_exchange.cluster.storage.epoch_entries import (
    FIRST_ENTRY,
    is_void,
    open_stop,
    proven_commit_index,
)
from replicated_exchange.cluster.storage.journal import Journal
from replicated_exchange.harness.simulation.disk import SimulatedDisk


def batch_of(frame: ClientFrame) -> bytes:
    return b"\0" + encode_batch(1, [frame], 5)


STOP_COMMAND = pack_commands([(STOP, *change_command(Membership(1, 1))[1:])])
ENTRIES = {
    "empty": FIRST_ENTRY,
    "batch": batch_of(ClientFrame("fix-1", 1, 1, pack_commands([(1, "order")]))),
    "stop": batch_of(ClientFrame("", 0, 0, STOP_COMMAND)),
    "imitation": batch_of(ClientFrame("fix-1", 1, 1, pack_commands([(1, STOP_COMMAND)]))),
}


def journal_of(*entries: str, committed: int = 1) -> Journal:
    """Each entry is a kind and a term."""
    journal = Journal(Path("wal"), segment_bytes=4096, disk=SimulatedDisk(Random(1)))
    for index, entry in enumerate(("empty 1", *entries), 1):
        kind, term = entry.split()
        journal.add(ENTRIES[kind], index, int(term))
    journal.setRaftCommitIndex(committed)
    journal.flush_sync()
    return journal


@pytest.mark.parametrize(
    ("entries", "stop", "proven"),
    [
        (("batch 1", "empty 2"), 0, 1),
        (("imitation 1",), 0, 1),
        (("stop 1",), 2, 1),
        (("stop 1", "empty 2", "empty 3"), 2, 1),
        (("stop 1", "empty 1"), 0, 2),
        (("stop 1", "empty 1", "empty 2", "stop 2", "empty 3"), 5, 2),
        (("stop 1", "empty 1", "empty 2", "stop 2", "empty 2", "empty 3"), 0, 5),
    ],
)
def test_a_stop_entry_is_open_until_the_first_entry_proves_it(entries, stop, proven):
    journal = journal_of(*entries)
    assert (open_stop(journal), proven_commit_index(journal, 1)) == (stop, proven)


def node_with(journal: Journal, epoch: int, nodes: Membership | None = None) -> Introductions:
    return Introductions(
        *(Identity("prod", (1, 2, 3)), "majority-disk", journal, Identity, 5),
        nodes=lambda: nodes or Membership(),
        epoch=lambda: epoch,
        is_void=partial(is_void, journal),
    )


def test_a_void_entry_is_not_compared_with_that_of_the_next_epoch():
    """E5: both have an entry 5 of term 4."""
    old = node_with(journal_of("stop 1", "empty 2", "empty 3", "empty 4"), 0)
    new = node_with(journal_of("stop 1", "empty 1", "empty 4", "batch 4", committed=5), 1)
    old.check(2, new.introduction(1))
    new.check(1, old.introduction(2))
    with pytest.raises(PeerMismatch, match="a different log entry 5"):
        replace(old, is_void=lambda index: False).check(2, new.introduction(1))


def test_a_peer_is_new_or_removed_by_the_later_membership():
    behind = node_with(journal_of(), 0, Membership(last_id=3))
    ahead = node_with(journal_of(), 1, Membership(serial=4, last_id=5))
    assert behind.is_new_node(5, ahead.introduction(3))
    assert not behind.is_new_node(5, behind.introduction(3))
    with pytest.raises(PeerRemoved, match="node 3 has been removed"):
        ahead.is_new_node(3, behind.introduction(5))
    assert not ahead.is_new_node(3, behind.introduction(5)._replace(cluster_id="test"))


def test_a_node_votes_only_once_it_has_applied_what_it_knows_to_be_committed():
    """E4: the entries that it has not applied may end the epoch in which it would vote."""
    address = Address("host", 1)
    voters = tuple(Member(node_id, address, address, address) for node_id in (1, 2, 4))
    raft = MagicMock(applied_index=3, commit_index=9, journal=journal_of(), site=None)
    members = SimpleNamespace(current=Membership(serial=3, epoch=1, voters=voters))
    epochs = Epochs(raft, 4, members, SimpleNamespace(membership_index=2), Random(1))
    epochs.settle()
    assert (raft.reconfigure.call_args, epochs.is_unsettled) == (
        call((1, 2, 4), observes=True),
        True,
    )
    raft.applied_index = 9
    epochs.settle()
    assert raft.reconfigure.call_args == call((1, 2, 4), observes=False)
