"""Takes a node from one set of voters to the next. docs/internals/safety-rules.md describes the
method.

1. The leader commits a stop entry, and nothing after it (`RaftCore.advance`).
2. A node that has applied it enters the next epoch (`_enter`). The new voters elect a leader.
3. A node that has missed this learns of the epoch from any peer. It observes until it has the stop
   entry, and then continues with step 2.

Raft messages carry their epoch under the key "era"; "epoch" is that of a connection.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from typing import Final, Protocol

from replicated_exchange import native
from replicated_exchange.cluster.consensus.election import Elections
from replicated_exchange.cluster.consensus.observer import Observer
from replicated_exchange.cluster.consensus.voter_links import VoterLinks
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.membership import Membership
from replicated_exchange.cluster.replication.member_view import MemberView
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.runtime import Links, Message
from replicated_exchange.cluster.storage.epoch_entries import FIRST_ENTRY, is_first_entry
from replicated_exchange.cluster.storage.journal import Journal

_OF_ONE_EPOCH: Final = frozenset({
    "append_entries", "next_node_idx", "higher_term", "snapshot_offer", "campaign_now",
    "pre_vote", "response_pre_vote", "request_vote", "response_vote",
    "position_request", "position",
})  # fmt: skip

logger = system.logger(__name__)


class Site(Protocol):
    """cluster.sites.member.SiteMember, which only a node of two sites loads."""

    second_site: Sequence[int]

    @property
    def is_sealed(self) -> bool: ...
    @property
    def is_awaited(self) -> bool: ...
    def may_stand(self) -> bool: ...
    def may_lead(self) -> bool: ...
    def commit_limit(self, agreed_index: int) -> int: ...
    def admits(self, peer_id: int, message: Message) -> bool: ...
    def connected(self, peer_id: int) -> None: ...
    def disconnected(self, peer_id: int) -> None: ...


class Raft(Protocol):
    """What a change of the epoch needs of member.Consensus."""

    journal: Journal
    links: Links
    network: VoterLinks
    elections: Elections
    observer: Observer | None
    site: Site | None

    @property
    def leader_id(self) -> int | None: ...
    @property
    def commit_index(self) -> int: ...
    @property
    def applied_index(self) -> int: ...
    def end_epoch(self) -> None: ...
    def reconfigure(self, voters: tuple[int, ...], *, observes: bool = False) -> None: ...
    def elect_now(self, first_id: int) -> None: ...


class Epochs:
    """The epoch of the node `raft`, and those of its peers."""

    __slots__ = native.slots_of("Epochs")

    def __init__(
        self,
        raft: Raft,
        node_id: int,
        members: MemberView,
        replica: Replica,
        rng: random.Random,
    ) -> None:
        self.current = 0
        """The epoch of this node's Raft messages. The replica may be ahead for a moment."""
        self.tokens: dict[int, int] = {}
        """A random number of each connected observer's process; see `_has_new_vote`."""
        self.is_unsettled = False
        """Whether `settle` has work left."""
        self._raft = raft
        self._node_id = node_id
        self._members = members
        self._replica = replica
        self._rng = rng
        self._token = 0
        self._of_peers: dict[int, int] = {}
        """The latest epoch that each connected peer has named."""

    @property
    def token(self) -> int:
        """That of this process, which must be observing."""
        if not self._token:
            self._token = self._rng.getrandbits(62) + 1  # 0 means none
        return self._token

    # --- events ---

    def connected(self, peer_id: int) -> None:
        """Send this node's epoch. Voters of the first epoch send nothing: their peer may run an
        older release."""
        token = self._token if self._raft.observer is None else self.token
        if self.current or token:
            message = {"type": "era", "era": self.current, "token": token}
            self._raft.links.send(peer_id, message)

    def disconnected(self, peer_id: int) -> None:
        """Forget a peer. It may be the only node in its epoch, and may never return."""
        self.tokens.pop(peer_id, None)
        if self._of_peers.pop(peer_id, 0) > self.current:
            self.is_unsettled = True

    def forget_token(self) -> None:
        """The disk was put back under this process, so its token proves nothing."""
        self._token = 0

    def admits(self, peer_id: int, message: Message) -> bool:
        """Process a message that names an epoch, or has another than this node. Return whether
        the node must handle it as usual.

        E1: Raft messages count only within one epoch. Story: (1) nodes 2 and 3 do not know that
        the stop entry is committed, and elect 2 in term 6; (2) the new voters 1, 4 and 5 have
        elected 1 in term 5; (3) node 1 follows 2, and drops the batches that it has committed."""
        kind = message["type"]
        theirs = message.get("era", 0)
        # A snapshot that is offered to an observer has no term, and is valid in any epoch.
        is_for_observer = kind == "snapshot_offer" and not message["term"]
        is_of_raft = kind in _OF_ONE_EPOCH and not is_for_observer
        if not is_of_raft and kind != "era":
            return True
        self._of_peers[peer_id] = max(theirs, self._of_peers.get(peer_id, 0))
        if theirs > self.current:
            self.settle()
        if kind != "era":
            if theirs < self.current:
                self.connected(peer_id)  # the peer learns that it has missed a stop entry
            return bool(theirs == self.current)
        self.tokens[peer_id] = message["token"]
        if theirs == self.current and self._raft.observer is None:
            self._raft.elections.ask_again(peer_id)
        return False

    # --- the node's part ---

    def settle(self) -> None:
        """Give the node the part that the log and its peers call for. Must not be called from a
        callback of the consensus.

        E4: a node votes only when it has applied every entry that it knows to be committed.
        Story: (1) an observer has fetched two epochs, and has applied the start of the first, in
        which it votes; (2) it leads that epoch, with entries of the second in its log."""
        raft = self._raft
        membership = self._members.current
        is_behind = max(self._of_peers.values(), default=0) > membership.epoch
        is_observing = raft.observer is not None
        has_backlog = raft.applied_index < raft.commit_index
        is_new = membership.epoch != self.current
        is_sealed = raft.site is not None and raft.site.is_sealed
        observes = is_behind or is_sealed or (has_backlog and (is_new or is_observing))
        self.is_unsettled = observes
        if is_new:
            self._enter(membership, observes=observes)
        elif self._node_id in membership.voter_ids and observes != is_observing:
            if is_behind:
                logger.info(
                    "a peer is in a later epoch: this node is an observer until it has the start "
                    "of that epoch"
                )
            self._take_part(membership, observes=observes)

    def _enter(self, membership: Membership, *, observes: bool) -> None:
        raft = self._raft
        journal = raft.journal
        stop_index = self._replica.membership_index
        logger.info("epoch %d: the voters are %s", membership.epoch, list(membership.voter_ids))
        leader_id = raft.leader_id
        raft.end_epoch()
        # Each node appends the first entry of the epoch itself, unless it has fetched that already.
        if raft.commit_index == stop_index and not is_first_entry(journal, stop_index + 1):
            journal.drop_uncommitted()  # void entries
            journal.add(FIRST_ENTRY, stop_index + 1, journal.last_term)
        self.current = membership.epoch
        raft.network.stamp(membership.epoch)
        for peer_id in raft.links.connected:
            self.connected(peer_id)
        self._take_part(membership, observes=observes, first_id=leader_id)

    def _take_part(
        self, membership: Membership, *, observes: bool, first_id: int | None = None
    ) -> None:
        raft = self._raft
        raft.reconfigure(membership.voter_ids, observes=observes)
        if raft.observer is not None:
            for peer_id in raft.links.connected:
                self.connected(peer_id)
                raft.observer.connected(peer_id)
            return
        if self._has_new_vote(membership):
            raft.elections.grant_vote()
        if first_id is not None:
            raft.elect_now(first_id)

    def _has_new_vote(self, membership: Membership) -> bool:
        """E6: a new voter may vote at once only if the stop entry has the token of this process,
        which has therefore run since before the epoch. Story: (1) node 4 becomes a voter, votes and
        acknowledges; (2) it loses its disk, and copies the log as an observer; (3) it applies the
        stop entry again, and votes as if it had promised nothing."""
        return bool(self._token) and self._token in membership.tokens
