"""The normal case: what counts as committed, and which entry a follower takes without pysyncobj."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from snapshot_lab import MemoryDisk

from replicated_exchange.cluster.consensus.raft import RaftCore
from replicated_exchange.cluster.storage.journal import Journal


class Member:
    """Member 1 of three or five, connected to all others. Its log has one entry, of term 1."""

    def __init__(self, members: int = 3) -> None:
        self.sent: list[tuple[int, dict[str, Any]]] = []
        self.applied: list[tuple[int, int, bytes]] = []
        self.long = False
        self.next: list[bytes] = []
        self.journal = Journal(Path("wal"), segment_bytes=4096, disk=MemoryDisk())
        self.journal.add(b"\x01", 1, 1)
        settings: Any = SimpleNamespace(node_id=1, heartbeat_ms=10, suspect_after_ms=50)
        network: Any = SimpleNamespace(
            send=lambda *sent: self.sent.append(sent), backlog=lambda _: 0
        )
        self.core = RaftCore(
            settings,
            self.journal,
            network,
            base_index=1,
            voters=tuple(range(1, members + 1)),
            apply=lambda *entry: self.applied.append(entry),
            on_commit=self.propose_next,
            may_take_long=lambda: self.long,
            reply=network.send,
            offer_snapshot=lambda _: None,
        )
        for peer in range(2, members + 1):
            self.core.connected(peer)

    def propose_next(self) -> None:
        while self.next:
            self.core.append(self.next.pop())

    def lead(self, term: int) -> None:
        self.core._SyncObj__setCurrentTerm(term, "1")
        self.core._SyncObj__onBecomeLeader()
        self.sent.clear()

    def hear(self, peer: int, index: int, *, success: bool = True) -> None:
        self.core.acknowledged(
            peer, {"next_node_idx": index + 1, "reset": False, "success": success}
        )


def test_an_entry_counts_when_a_majority_and_our_own_disk_have_it():
    member = Member()
    member.lead(2)
    member.core.append(b"order")
    assert not member.core.advance(3), "nobody else has it"
    member.hear(2, 3)
    assert not member.core.advance(1), "our own disk does not have it"
    assert member.core.advance(2)
    assert member.core.commit_index == 2
    assert member.core.advance(3)
    member.core.apply_committed()
    assert member.applied == [(3, 2, b"order")]


def test_of_five_members_three_must_have_it():
    member = Member(members=5)
    member.lead(2)
    member.core.append(b"order")
    member.hear(2, 3)
    member.hear(3, 3, success=False)
    assert not member.core.advance(3), "a sign of life is no promise"
    member.hear(4, 2)
    assert member.core.advance(3)
    assert member.core.commit_index == 2
    member.hear(5, 3)
    assert member.core.advance(3)
    assert member.core.commit_index == 3


def test_entries_of_an_earlier_term_count_only_with_one_of_our_own():
    member = Member()
    member.journal.add(b"\0earlier", 2, 1)
    member.lead(3)
    member.hear(2, 2)
    assert not member.core.advance(3), "another leader may replace it"
    member.hear(2, 3)
    assert member.core.advance(3)
    member.core.apply_committed()
    assert member.applied == [(2, 1, b"earlier")]


def test_what_was_acknowledged_to_an_earlier_leadership_counts_no_more():
    member = Member()
    member.lead(2)
    member.hear(2, 9)
    member.lead(3)
    assert not member.core.advance(9)


@pytest.mark.parametrize("long", [False, True])
def test_followers_hear_at_once_of_an_entry_that_may_take_long(long: bool):
    member = Member()
    member.lead(2)
    member.core.append(b"order")
    member.sent.clear()
    member.long = long
    member.hear(2, 3)
    member.core.advance(3)
    member.core.apply_committed()
    told = [message["commit_index"] for _, message in member.sent]
    assert told == ([3, 3] if long else [])
    assert member.core.has_unannounced_commit is not long


def test_the_next_batch_carries_the_news_and_a_large_one_comes_behind_them():
    for payload, messages in ((b"next", 1), (b"x" * 100_000, 2)):
        member = Member()
        member.lead(2)
        member.core.append(b"order")
        member.sent.clear()
        member.next = [payload]
        member.hear(2, 3)
        member.core.advance(3)
        member.core.apply_committed()
        of_peer = [message for peer, message in member.sent if peer == 2]
        assert len(of_peer) == messages
        assert {message["commit_index"] for message in of_peer} == {3}
        assert [index for _, index, _ in of_peer[-1]["entries"]] == [4]


def test_a_peer_that_lacks_more_is_not_sent_the_next_entry_alone():
    member = Member()
    member.lead(2)
    member.core.acknowledged(3, {"next_node_idx": 1, "reset": True, "success": False})
    member.core.append(b"order")
    assert [peer for peer, _ in member.sent] == [2]


def test_a_leader_adopts_a_higher_term_without_giving_its_vote():
    member = Member()
    member.lead(2)
    member.core.adopt_term(3, 9)
    assert (member.core.term, member.core.is_leader, member.sent) == (9, False, [])


def append_entries(**changes: Any) -> dict[str, Any]:
    message = {
        "type": "append_entries",
        "term": 2,
        "commit_index": 1,
        "entries": [(b"\0order", 2, 2)],
        "prevLogIdx": 1,
        "prevLogTerm": 1,
    }
    return message | changes


@pytest.mark.parametrize(
    "changes",
    [
        {"term": 1},
        {"term": 3},
        {"prevLogTerm": 2},
        {"prevLogIdx": 0},
        {"prevLogIdx": 2},
        {"entries": [(b"", 3, 2)]},
        {"entries": [(b"", 2, 2), (b"", 3, 2)]},
    ],
)
def test_a_follower_takes_nothing_but_the_next_entry_of_its_leader(changes: dict[str, Any]):
    member = Member()
    member.core.deliver(2, append_entries(entries=[], prevLogIdx=1))
    assert member.core.follows(2, append_entries())
    assert member.core.follows(2, append_entries(entries=[]))
    assert not member.core.follows(3, append_entries()), "node 3 does not lead"
    assert not member.core.follows(2, append_entries(**changes))
    member.lead(3)
    assert not member.core.follows(2, append_entries(term=3))
