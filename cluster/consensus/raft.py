"""The Raft state of one member. This is the only file that imports pysyncobj.

pysyncobj decides terms and votes and repairs logs that differ. It never touches a socket, a pickle
or a file: member.py ticks it, passes its messages through the guard, and gives it the Journal as
its log. Proposing, committing and applying bypass it.
"""

from __future__ import annotations

from collections.abc import Callable
from operator import attrgetter
from random import Random
from types import SimpleNamespace
from typing import Any, Final

import pysyncobj.syncobj as stock
from pysyncobj import SyncObjConf
from pysyncobj.node import Node
from pysyncobj.transport import Transport
from pysyncobj.version import VERSION

from replicated_exchange import native
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.extras import how_to_install
from replicated_exchange.cluster.runtime import Message, Network
from replicated_exchange.cluster.settings import NodeSettings
from replicated_exchange.cluster.storage.epoch_entries import open_stop
from replicated_exchange.cluster.storage.journal import Journal

STOCK_VERSION: Final = "0.3.17"
_NEVER_S: Final = 1e9
_FOLLOWER: Final = 0
_LEADER: Final = 2
_ENTRY_BYTES_MAX: Final = 16 << 20
"""pysyncobj would cut larger entries into pickled pieces (C10). No batch is that large."""
_BACKLOG_BYTES_MAX: Final = 4 << 20
"""A peer with more unsent bytes gets only heartbeats, so that it cannot delay the others (C6)."""
_ANNOUNCING_BYTES_MAX: Final = 64 << 10
"""A batch up to this size announces the commit index. A larger one may not leave at once."""
_BATCH: Final = b"\0"
"""First byte of an entry that holds a batch. All other entries are pysyncobj's and are empty."""
_APPLY_BYTES: Final = 256 << 10
_APPLY_ENTRIES: Final = 512
"""Limits for one tick, so that a backlog does not stall the loop (C7)."""

if VERSION != STOCK_VERSION:  # this file uses private names of that version
    raise ImportError(
        f"pysyncobj {VERSION} is installed; this program needs exactly {STOCK_VERSION}. "
        + how_to_install(f"pysyncobj=={STOCK_VERSION}")
    )
# pysyncobj looks these names up in its own module. It has no sockets to poll.
stock.createJournal = lambda journal: journal
stock.createPoller = lambda _kind: SimpleNamespace(poll=lambda _timeout: None)
stock.PIPE_NOTIFIER_ENABLED = False
stock.monotonicTime = system.awake
stock.random = Random()  # for timeouts that never end; the global generator is the user's


def use_clock(clock: Callable[[], float]) -> None:
    """Make pysyncobj read another clock in this whole process: for simulations."""
    stock.monotonicTime = clock


def clock_in_use() -> Callable[[], float]:
    clock: Callable[[], float] = stock.monotonicTime
    return clock


def _private(name: str) -> Any:
    """Return a property that reads a private attribute of pysyncobj."""
    return property(attrgetter(f"_SyncObj__{name}"))


class _Peer(int, Node):  # type: ignore[misc]
    """A member, equal to its id. pysyncobj keeps members in sets: as numbers they have the same
    order in every process, so that a simulation can be repeated."""


class RaftCore(stock.SyncObj):  # type: ignore[misc]
    """pysyncobj with a direct path for the normal case: followers that lack only the next entry.

    `base_index` is the entry after which the state starts, or 0. `reply(peer_id, message)` gets the
    messages that pysyncobj creates. `offer_snapshot(peer_id)` replaces entries that the journal no
    longer has. An observer is not among the `voters`. Consensus describes the other callbacks.
    """

    __slots__ = native.slots_of("RaftCore", has_dict=True)

    send_bytes = 1 << 20
    """Limit for the entries of one message; the first entry is always sent."""

    term: int = _private("raftCurrentTerm")
    state: int = _private("raftState")
    commit_index: int = _private("raftCommitIndex")
    applied_index: int = _private("raftLastApplied")
    noop_index: int | None = _private("noopIDx")
    """Index of the empty entry with which this leader started its term."""
    _next_indexes: dict[int, int] = _private("raftNextIndex")
    _heard_s: dict[int, float] = _private("lastResponseTime")

    def __init__(
        self,
        settings: NodeSettings,
        journal: Journal,
        network: Network,
        *,
        base_index: int,
        voters: tuple[int, ...],
        apply: Callable[[int, int, bytes], None],
        on_commit: Callable[[], None],
        may_take_long: Callable[[], bool],
        reply: Callable[[int, Message], None],
        offer_snapshot: Callable[[int], None],
    ) -> None:
        self.standby_id: int | None = None
        """The node that the leader has chosen to publish line B."""
        self.agreed_index = 0
        """On the leader: the last entry that it could commit, were it not for a second site."""
        self.stop_index = 0
        """On the leader: the stop entry in its log, which ends the epoch; 0 if there is none."""
        self.match_indexes: dict[int, int] = {}
        """On the leader: the last entry on each peer's disk. pysyncobj's own table stays at zero,
        so pysyncobj never commits."""
        self._journal = journal
        self._network = network
        self._apply = apply
        self._on_commit = on_commit
        self._may_take_long = may_take_long
        self._offer_snapshot = offer_snapshot
        self._heartbeat_s = settings.heartbeat_ms / 1000
        self._fallback_s = 2 * settings.suspect_after_ms / 1000
        self._announced_index = 0
        self._peers = {node: _Peer(str(node)) for node in voters}
        own = self._peers.pop(settings.node_id, _Peer(str(settings.node_id)))
        self._others_needed = (len(self._peers) + 1) // 2
        """The peers that form a majority with this node."""
        transport = Transport(None, None, [])
        transport.send = lambda peer, message: reply(int(peer), message)
        configuration = SyncObjConf(
            autoTick=False,
            appendEntriesUseBatch=False,
            appendEntriesPeriod=self._heartbeat_s,
            appendEntriesBatchSizeBytes=_ENTRY_BYTES_MAX,
            raftMinTimeout=_NEVER_S,  # election.py starts elections
            raftMaxTimeout=_NEVER_S * 2,
            connectionTimeout=_NEVER_S * 3,
            leaderFallbackTimeout=self._fallback_s,
            dynamicMembershipChange=False,
            logCompactionMinEntries=1 << 60,  # cluster/snapshots trims the journal
            logCompactionMinTime=1 << 60,
            useFork=False,
            journalFile=journal,
        )
        self._SyncObj__newAppendEntriesTime = 0.0  # pysyncobj reads all slots before it sets this
        super().__init__(own, list(self._peers.values()), conf=configuration, transport=transport)
        if base_index:
            self._SyncObj__raftLastApplied = self._SyncObj__raftCommitIndex = base_index

    @property
    def is_leader(self) -> bool:
        """Whether this node leads the current term."""
        return self.state == _LEADER

    # --- the direct path ---

    def append(self, payload: bytes) -> None:
        """On the leader: log a batch and send it to each peer that lacks nothing else. The other
        peers get it from `send_entries`."""
        journal = self._journal
        next_indexes = self._next_indexes
        if len(payload) > _ANNOUNCING_BYTES_MAX and self.has_unannounced_commit:
            self.send_entries()
        index = journal.last_index + 1
        journal.add(_BATCH + payload, index, self.term)
        message = self._message(index, [journal.entry(index)])
        sent = 0
        for peer in self._SyncObj__connectedNodes:
            if next_indexes[peer] == index and self._network.backlog(peer) <= _BACKLOG_BYTES_MAX:
                next_indexes[peer] = index + 1
                self._network.send(peer, message)
                sent += 1
        if sent == len(next_indexes):  # the entry replaces a heartbeat
            self._SyncObj__newAppendEntriesTime = stock.monotonicTime() + self._heartbeat_s
        self._announced_index = self.commit_index

    def append_alone(self, payload: bytes) -> None:
        """Log a batch in the current term, and send nothing."""
        self._journal.add(_BATCH + payload, self._journal.last_index + 1, self.term)

    def follows(self, peer_id: int, message: Message) -> bool:
        """Whether an append_entries comes from this node's leader and continues its log with at
        most one entry."""
        journal = self._journal
        entries = message["entries"]
        return (
            self._SyncObj__raftLeader == peer_id
            and self.state == _FOLLOWER
            and message["term"] == self.term
            and message["prevLogIdx"] == journal.last_index
            and message["prevLogTerm"] == journal.last_term
            and (not entries or (len(entries) == 1 and entries[0][1] == journal.last_index + 1))
        )

    def acknowledged(self, peer: int, message: Message) -> None:
        """On the leader: record a peer's answer. A success never lowers the next index: entries in
        transit would be sent again."""
        next_index = message["next_node_idx"]
        if message["success"]:
            self.match_indexes[peer] = max(self.match_indexes.get(peer, 0), next_index - 1)
            self._next_indexes[peer] = max(self._next_indexes[peer], next_index)
        elif message["reset"]:
            self._next_indexes[peer] = next_index
        self._heard_s[peer] = max(self._heard_s[peer], stock.monotonicTime())  # see expect_silence

    def advance(self, durable_index: int, limit: Callable[[int], int] | None = None) -> bool:
        """On the leader: commit the entries that are on a majority of disks, including its own,
        which has the log up to `durable_index`. Return whether the commit index rose. `limit` may
        lower the index (cluster/sites/second_disks.py).

        A5: a leader must not count itself before its own write. Story: (1) it appends 7, and
        follower B acknowledges it; (2) the leader and B are two of three, so 7 is committed and
        reported; (3) the power fails, and the leader restarts without 7; (4) the leader and C form
        a majority, and 7 is lost, because only B's disk ever held it.

        Only entries of the current term count, and earlier ones with them (Raft, 5.4.2): an entry
        of an earlier term can be on a majority of disks and still be replaced.

        E2: nothing after a stop entry is committed. Story: (1) node 1 has committed the stop entry
        8, and leads the new voters; (2) node 2 inherits 8, commits its empty 9 with node 3, and
        takes orders; (3) the exchange has two logs."""
        # The peer in place `_others_needed` completes a majority with the leader.
        held = sorted(self.match_indexes.values(), reverse=True)
        if not self.is_leader or len(held) < self._others_needed:
            return False
        index = min(durable_index, held[self._others_needed - 1])
        if index <= self.commit_index or self._journal.term_at(index) != self.term:
            return False
        if self.stop_index:
            index = min(index, self.stop_index)
        if limit is not None:
            self.agreed_index = index
            if (index := limit(index)) <= self.commit_index:
                return False
        self.commit(index)
        return True

    def commit(self, index: int) -> None:
        """Raise the commit index to `index`."""
        if index > self.commit_index:
            self._SyncObj__raftCommitIndex = index
            self._journal.setRaftCommitIndex(index)

    @property
    def has_unannounced_commit(self) -> bool:
        """Whether this node leads and has not yet sent its commit index to the followers."""
        return self.state == _LEADER and self.commit_index > self._announced_index

    def apply_committed(self) -> None:
        """Apply committed entries, as many as one tick allows.

        The leader first announces an entry that may take long. Story: (1) the leader applies an
        entry for a second; (2) the idle followers hear nothing and elect another leader. After the
        announcement they are busy too, and each discounts its own stall. (A majority has just
        acknowledged, so nothing is queued before the announcement on those connections.)"""
        if self.has_unannounced_commit:
            self._on_commit()
            if self.has_unannounced_commit and self._may_take_long():
                self.send_entries()
        first = self.applied_index + 1
        last = min(self.commit_index, first + _APPLY_ENTRIES - 1)
        size = 0
        for index in range(first, last + 1):
            command, _, term = self._journal.entry(index)
            if command[:1] == _BATCH:
                self._apply(index, term, command[1:])
            self._SyncObj__raftLastApplied = index
            size += len(command)
            if size > _APPLY_BYTES:
                break

    def apply_recovered(self, commit_index: int) -> None:
        """At start: apply entries that the journal marks as committed."""
        self._SyncObj__raftCommitIndex = commit_index
        self.apply_committed()

    # --- the general path ---

    def send_entries(self) -> None:
        """Send one message to each connected peer: its next entries, a heartbeat, or the offer of a
        snapshot if the journal no longer has those entries."""
        self._SyncObj__newAppendEntriesTime = stock.monotonicTime() + self._heartbeat_s
        self._announced_index = self.commit_index
        for peer_id in map(int, self._SyncObj__otherNodes):
            index = self._next_indexes[peer_id]
            if peer_id not in self._SyncObj__connectedNodes:
                continue
            if index <= self._journal.first_index:
                self._offer_snapshot(peer_id)
                continue
            entries: list[tuple[bytes, int, int]] = []
            if self._network.backlog(peer_id) <= _BACKLOG_BYTES_MAX:
                size = 0
                for entry in map(self._journal.entry, range(index, self._journal.last_index + 1)):
                    size += len(entry[0])
                    if entries and size > self.send_bytes:
                        break
                    entries.append(entry)
            self._next_indexes[peer_id] = index + len(entries)
            self._network.send(peer_id, self._message(index, entries))

    def _message(self, index: int, entries: list[tuple[bytes, int, int]]) -> Message:
        """Return the append_entries for entries that start at `index`."""
        message = {
            "type": "append_entries",
            "term": self.term,
            "commit_index": self.commit_index,
            "entries": entries,
            "prevLogIdx": index - 1,
            "prevLogTerm": self._journal.term_at(index - 1),
        }
        if self.standby_id is not None:
            message["standby"] = str(self.standby_id)
        return message

    # pysyncobj's own methods send and apply without a limit (C6, C7).

    def _SyncObj__sendAppendEntries(self) -> None:
        self.send_entries()

    def _SyncObj__applyLogEntries(self) -> None:
        self.apply_committed()

    def _SyncObj__onBecomeLeader(self) -> None:
        self.match_indexes.clear()
        self.stop_index = open_stop(self._journal)
        stock.SyncObj._SyncObj__onBecomeLeader(self)

    def deliver(self, peer_id: int, message: Message) -> None:
        """Give pysyncobj a message that has passed the guard."""
        self._SyncObj__onMessageReceived(self._peers[peer_id], message)

    def connected(self, peer_id: int) -> None:
        """Start sending to a peer."""
        self._SyncObj__connectedNodes.add(self._peers[peer_id])

    def disconnected(self, peer_id: int) -> None:
        """Forget the peer's acknowledgements, because it may return without its disk. End
        `expect_silence` for it, so that a leader without a majority steps down soon."""
        self.match_indexes.pop(peer_id, None)
        if peer_id in self._heard_s:
            self._heard_s[peer_id] = min(self._heard_s[peer_id], stock.monotonicTime())
        self._SyncObj__connectedNodes.discard(peer_id)

    # --- terms and timeouts ---

    def is_kept_busy(self) -> bool:
        """On the leader: whether a tick would neither send a heartbeat nor step down, because
        entries have just left and a majority answers."""
        now_s: float = stock.monotonicTime()
        if now_s > self._SyncObj__newAppendEntriesTime or self.has_unannounced_commit:
            return False
        majority_heard_s = sorted(self._heard_s.values())[-self._others_needed]
        return majority_heard_s > now_s - self._fallback_s

    def campaign(self) -> None:
        """Expire the election timeout: the next tick raises the term and requests votes."""
        self._SyncObj__raftElectionDeadline = 0.0

    def adopt_term(self, peer_id: int, term: int) -> None:
        """Move to a peer's higher term, by means of a vote request that cannot win."""
        request = {"type": "request_vote", "term": term, "last_log_index": 0, "last_log_term": 0}
        self.deliver(peer_id, request)

    def learn_term(self, term: int) -> None:
        """On an observer: move to the term of an entry, as pysyncobj does at each start."""
        if term > self.term:
            self._SyncObj__setCurrentTerm(term, None)

    def abstain(self, term: int) -> None:
        """Give up the vote in every term up to `term`, by voting for this node itself."""
        if term > self.term or self._SyncObj__votedForNodeId is None:
            self._SyncObj__setCurrentTerm(max(term, self.term), self.selfNode.id)

    def step_down(self) -> None:
        """Stop leading, in the same term."""
        self._SyncObj__setState(_FOLLOWER)
        self._SyncObj__raftLeader = None

    def stalled(self, late_s: float) -> None:
        """Do not count a stall of this node as silence of its peers."""
        for peer in self._heard_s:
            self._heard_s[peer] += late_s

    def expect_silence(self, seconds: float) -> None:
        """Count all peers as heard for the next `seconds`: they may be busy."""
        until_s = stock.monotonicTime() + seconds
        for peer, heard_s in self._heard_s.items():
            self._heard_s[peer] = max(heard_s, until_s)

    @property
    def majority_silence_s(self) -> float:
        """Time since a majority last answered this node as a leader."""
        now_s: float = stock.monotonicTime()
        latest_answers_s = sorted(self._heard_s.values())[-self._others_needed :]
        return now_s - min(latest_answers_s, default=now_s)

    @property
    def silences_ms(self) -> list[int]:
        """Time since each peer last answered this node as a leader."""
        return [round(1000 * (stock.monotonicTime() - at_s)) for at_s in self._heard_s.values()]
