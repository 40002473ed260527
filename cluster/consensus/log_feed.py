"""Serves the committed log to observers. Every node has a feed, whatever its role.

    observer -> every node   observer_position   ten times a second: how far its disk and state are
    node -> observer         node_position       the answer: the node's commit index and leader
    observer -> its source   entries_request     the first entry that it lacks
    source -> observer       committed_entries   as soon as there are any; or a snapshot_offer

A feed only answers. So an observer that is slow or stopped has at most one answer under way, and
no node waits for it or keeps entries for it.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple, Protocol

from replicated_exchange import native
from replicated_exchange.cluster.codec import batch_payload, batch_time_ns
from replicated_exchange.cluster.consensus.snapshot_link import SnapshotLink
from replicated_exchange.cluster.runtime import Links, Message
from replicated_exchange.cluster.storage.journal import Journal

NO_TERM: Final = 0
"""The term in the snapshot messages of an observer, which needs no leader for them."""
ANSWER_BYTES_MAX = 1 << 20
ANSWER_ENTRIES_MAX: Final = 512
"""Limits for one answer; its first entry is always sent."""
_UNREAD_BYTES_MAX: Final = 4 << 20
"""An observer with more unsent bytes gets no further answers."""


class Report(NamedTuple):
    """An observer's position. `durable_index` is the last committed entry on its disk."""

    durable_index: int
    applied_index: int
    heard_s: float


class Host(Protocol):
    """Consensus, as far as its feed reads it."""

    journal: Journal
    links: Links
    snapshots: SnapshotLink

    @property
    def observer(self) -> object: ...
    @property
    def term(self) -> int: ...
    @property
    def leader_id(self) -> int | None: ...
    @property
    def commit_index(self) -> int: ...
    @property
    def applied_index(self) -> int: ...
    @property
    def behind_leader(self) -> int | None: ...
    def served_index(self, peer_id: int) -> int: ...


class LogFeed:
    """The feed of the node `raft`."""

    __slots__ = native.slots_of("LogFeed")

    def __init__(self, raft: Host, time: Callable[[], float]) -> None:
        self.reports: dict[int, Report] = {}
        """The last report of each observer, also of one that has disconnected."""
        self.on_report: Callable[[int], None] = lambda observer_id: None
        self.waiting: dict[int, int] = {}
        """The entry for which each observer waits."""
        self._raft = raft
        self._journal = raft.journal
        self._time = time

    def handle(self, peer_id: int, message: Message) -> bool:
        """Process an observer's message or a follower's complaint about a snapshot. Return False
        for any other message. Raises OSError."""
        raft, kind = self._raft, message["type"]
        if kind == "observer_position":
            self._reported(peer_id, message)
        elif kind == "entries_request":
            self.waiting[peer_id] = message["index"]
            self.serve()
        elif kind == "snapshot_request" and message["term"] == NO_TERM:
            raft.snapshots.sender.requested(peer_id, message, self._time())
        elif kind == "snapshot_damaged":  # although each piece arrived as it was sent
            raft.snapshots.keeper.check(message["index"])
        else:
            return False
        return True

    def left(self, peer_id: int) -> None:
        """Forget the request of a node that has disconnected."""
        self.waiting.pop(peer_id, None)

    def serve(self) -> None:
        """Answer the requests for which there are committed entries."""
        raft = self._raft
        for peer_id, index in list(self.waiting.items()):
            if index > (last := raft.served_index(peer_id)):
                continue
            del self.waiting[peer_id]
            if raft.links.backlog(peer_id) > _UNREAD_BYTES_MAX:
                continue  # it repeats the request once it has read the rest
            if index <= self._journal.first_index:
                raft.snapshots.sender.offer(peer_id, NO_TERM, source_term=raft.term)
            else:
                raft.links.send(
                    peer_id, self._entries_from(index, last) | {"source_term": raft.term}
                )

    def _entries_from(self, index: int, last: int) -> Message:
        """O1: only committed entries leave. Story: (1) a leader that is cut off appends 7; (2) an
        observer applies it, and its readers see a trade; (3) the next leader commits another 7."""
        journal, size = self._journal, 0
        last = min(last, index + ANSWER_ENTRIES_MAX - 1)
        entries: list[tuple[bytes, int, int]] = []
        for entry in map(journal.entry, range(index, last + 1)):
            size += len(entry[0])
            if entries and size > ANSWER_BYTES_MAX:
                break
            entries.append(entry)
        previous = {"prevLogIdx": index - 1, "prevLogTerm": journal.term_at(index - 1)}
        return {"type": "committed_entries", "entries": entries} | previous

    def _reported(self, peer_id: int, message: Message) -> None:
        raft = self._raft
        report = Report(message["durable_index"], message["applied_index"], self._time())
        self.reports[peer_id] = report
        if message["round"] and raft.links.backlog(peer_id) <= _UNREAD_BYTES_MAX:
            # Observers do not pass on what they have heard: it could go round for ever.
            votes = raft.observer is None
            behind = raft.behind_leader if votes else None
            answer = {
                "type": "node_position",
                "round": message["round"],
                "votes": votes,
                "term": raft.term,
                "leader": (votes and raft.leader_id) or 0,
                "commit_index": raft.served_index(peer_id),
                "leader_commit_index": 0 if behind is None else raft.applied_index + behind,
            }
            raft.links.send(peer_id, answer)
        self.on_report(peer_id)

    def lag(self, observer_id: int) -> int | None:
        """Return the number of committed entries that an observer's disk lacked at its last report;
        None if it has not reported to this process."""
        if (report := self.reports.get(observer_id)) is None:
            return None
        return max(0, self._raft.commit_index - report.durable_index)

    def lag_s(self, observer_id: int, now_ns: int) -> float | None:
        """Return the age of the oldest of those entries, as far as the journal still has them."""
        if (report := self.reports.get(observer_id)) is None:
            return None
        first = max(report.durable_index + 1, self._journal.first_index)
        for index in range(first, self._raft.commit_index + 1):
            if (payload := batch_payload(self._journal.entry(index)[0])) is not None:
                return max(0.0, (now_ns - batch_time_ns(payload)) / 1e9)
        return 0.0
