"""Follows the committed log without a vote. log_feed.py lists the messages.

An observer asks one node, its source, for the next entries, and asks again when it has written
them. It prefers a follower, so that the leader has no further work. Any node that is not behind
will do, because committed entries are the same everywhere.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final, NamedTuple

from replicated_exchange.cluster.consensus.disk_gate import DiskGate
from replicated_exchange.cluster.consensus.guard import SafetyViolation
from replicated_exchange.cluster.consensus.log_feed import ANSWER_ENTRIES_MAX, NO_TERM
from replicated_exchange.cluster.consensus.raft import RaftCore
from replicated_exchange.cluster.consensus.snapshot_link import SnapshotLink
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.replication.new_history import TERM_STEP
from replicated_exchange.cluster.runtime import Message, Network, Runtime
from replicated_exchange.cluster.storage.epoch_entries import is_void
from replicated_exchange.cluster.storage.journal import Journal

ROUND_S: Final = 0.1
"""Interval at which an observer exchanges positions with all nodes."""
_SILENCE_S: Final = 1.0
"""An older position does not count."""
_ROUNDS_BEHIND_MAX: Final = 3
"""A node is behind if it lacks entries that another one had so many rounds ago."""
_GATHER_S: Final = 0.005
"""Pause before the next request, which bounds the number of answers that a source sends."""

logger = system.logger(__name__)


class NodePosition(NamedTuple):
    """A node's last answer. `leader` and `leader_commit_index` are 0 if it does not know them."""

    votes: bool
    term: int
    leader: int
    commit_index: int
    leader_commit_index: int
    heard_s: float


class Observer:
    """The source of entries of a node that does not vote. `apply()` applies committed entries."""

    def __init__(
        self,
        node_id: int,
        journal: Journal,
        core: RaftCore,
        gate: DiskGate,
        links: Network,
        snapshots: SnapshotLink,
        runtime: Runtime,
        apply: Callable[[], None],
    ) -> None:
        self.source: int | None = None
        self.positions: dict[int, NodePosition] = {}
        """Those of the connected nodes."""
        self.is_awaited = False
        """Whether the leader waits for this node's disk. Then it follows the leader itself, asks
        without a pause, and reports each flush."""
        self.may_follow: Callable[[int], bool] = lambda node_id: True
        """Whether entries and snapshots may come from a node."""
        self._node_id = node_id
        self._journal = journal
        self._core = core
        self._gate = gate
        self._links = links
        self._snapshots = snapshots
        self._runtime = runtime
        self._apply = apply
        self._round = 1
        self._round_due_s = 0.0
        self._highest_commits: deque[int] = deque([0], maxlen=_ROUNDS_BEHIND_MAX)
        """The highest commit index of any node at the start of each recent round."""
        self._asked_in_round: int | None = None
        """The round of the request that is not answered yet."""
        self._is_gathering = False
        """The next request waits for `_GATHER_S`."""
        self._is_fetching = False
        """A snapshot is arriving from the source."""
        self._stopped = False

    def stop(self) -> None:
        """Send no further request."""
        self._stopped = True

    # --- state ---

    @property
    def durable_index(self) -> int:
        """The last committed entry on this node's disk.

        O4: entries that wait for the disk do not count. Story: (1) the leader answers a client
        because an observer of the second site has reported 7; (2) both sites lose power, and the
        first does not return; (3) the second continues without 7."""
        return min(self._journal.durable_index, self._core.commit_index)

    @property
    def leader_id(self) -> int | None:
        """The leader of the highest term that a voter has named."""
        named = [(each.term, each.leader) for each in self._recent().values() if each.leader]
        return max(named)[1] if named else None

    @property
    def behind_leader(self) -> int | None:
        """Entries that the leader has committed and this node has not applied; None if unknown."""
        known = max((each.leader_commit_index for each in self._recent().values()), default=0)
        return max(known, self._core.commit_index) - self._core.applied_index if known else None

    @property
    def has_caught_up(self) -> bool:
        """Whether this node has all that a leader, which takes orders, has recently offered it."""
        return any(
            each.leader_commit_index and each.commit_index <= self._core.commit_index
            for node, each in self._recent().items()
            if each.leader == node
        )

    def _recent(self) -> dict[int, NodePosition]:
        since_s = self._runtime.time() - _SILENCE_S
        return {node: each for node, each in self.positions.items() if each.heard_s >= since_s}

    # --- events ---

    def beat(self) -> None:
        """With each heartbeat: start a round if one is due, and ask if there is room again."""
        if (now_s := self._runtime.time()) >= self._round_due_s:
            self._round += 1
            self._round_due_s = now_s + ROUND_S
            self._choose_source()
            commits = (each.commit_index for each in self._recent().values())
            self._highest_commits.append(max(commits, default=0))
            for peer_id in self._links.connected:
                self._report(peer_id, self._round)
        self.ask()

    def connected(self, peer_id: int) -> None:
        """Exchange positions with a node at once."""
        self._report(peer_id, self._round)

    def disconnected(self, peer_id: int) -> None:
        """Continue with another source if this was the source."""
        self.positions.pop(peer_id, None)
        if peer_id == self.source:
            self._choose_source()
            self.ask()

    def flushed(self) -> None:
        """More entries are on the disk."""
        if self.is_awaited and self.source is not None:
            self._report(self.source, 0)

    def stalled(self, late_s: float) -> None:
        """Do not count a stall of this node as silence of the others."""
        for node, each in self.positions.items():
            self.positions[node] = each._replace(heard_s=each.heard_s + late_s)

    def handle(self, peer_id: int, message: Message) -> None:
        """Process a node's answer. Raises SafetyViolation, OSError."""
        kind = message["type"]
        if kind == "node_position":
            self._note_position(peer_id, message)
        elif not self.may_follow(peer_id):
            return
        elif kind == "committed_entries":
            self._take(peer_id, message)
        elif peer_id != self.source:
            return
        elif kind == "snapshot_offer" and message["term"] == NO_TERM:
            self._offered(peer_id, message)
        elif kind in ("snapshot_files", "snapshot_chunk"):
            self._snapshots.receive(peer_id, message)

    # --- the source ---

    def _report(self, peer_id: int, round_number: int) -> None:
        """Send this node's position. Round 0 needs no answer."""
        position = {"durable_index": self.durable_index, "applied_index": self._core.applied_index}
        self._links.send(peer_id, {"type": "observer_position", "round": round_number} | position)

    def _note_position(self, peer_id: int, message: Message) -> None:
        values = [message[name] for name in NodePosition._fields[:-1]]
        self.positions[peer_id] = NodePosition._make([*values, self._runtime.time()])
        is_later = self._asked_in_round is not None and message["round"] > self._asked_in_round
        has_more = message["commit_index"] > self._core.commit_index
        if self.source is None:
            self._choose_source()
        elif peer_id == self.source and is_later and has_more:
            # The source has answered a later question: it has offered a snapshot, or has dropped
            # the request. A long answer on a slow link is not requested twice.
            self._asked_in_round = None
        self.ask()

    def _choose_source(self) -> None:
        """Keep the source unless it is silent, or behind, or there is one of a better kind. A
        snapshot is fetched to its end, because another source would start it again."""
        recent = {node: each for node, each in self._recent().items() if self.may_follow(node)}
        if self._is_fetching and self.source in recent:
            return
        highest = max((each.commit_index for each in recent.values()), default=0)
        needed = min(highest, self._highest_commits[0])
        level = [node for node in sorted(recent) if recent[node].commit_index >= needed]
        best = min(map(self._rank, level), default=0)
        choices = [node for node in level if self._rank(node) == best]
        if self.source not in choices:
            # Observers that lose their source together choose different ones.
            source = choices[self._node_id % len(choices)] if choices else None
            self.source = source
            self._asked_in_round = None
            self._is_fetching = False
            if source is not None:
                logger.info("observing node %d from entry %d", source, self._core.commit_index + 1)

    def _rank(self, node_id: int) -> int:
        """Return 0 for the preferred kind of voter, 1 for the other kind, 2 for an observer."""
        position = self.positions[node_id]
        if not position.votes:
            return 2
        is_leader = position.leader == node_id
        return 0 if is_leader == self.is_awaited else 1

    # --- entries ---

    def ask(self) -> None:
        """Request the next entries, unless disk or state still have to catch up with the last."""
        core = self._core
        if self.source is None or self._asked_in_round is not None:
            return
        if self._is_gathering or self._stopped or not self._gate.has_room():
            return
        if core.commit_index - core.applied_index < ANSWER_ENTRIES_MAX:
            self._asked_in_round = self._round
            request = {"type": "entries_request", "index": core.commit_index + 1}
            self._links.send(self.source, request)

    def _take(self, peer_id: int, message: Message) -> None:
        """Write and apply the entries after the commit index. An answer may come twice or late."""
        core = self._core
        entries = message["entries"]
        before = message["prevLogIdx"]
        known = core.commit_index
        has_next_entry = before <= known < before + len(entries)
        if not has_next_entry:
            return
        if not self._gate.has_room():
            self._asked_in_round = None
            return
        new = entries[known - before :]
        _, last_index, last_term = new[-1]
        if known > before:
            _, _, term_of_known = entries[known - before - 1]
        else:
            term_of_known = message["prevLogTerm"]
        self._check_history(peer_id, known, term_of_known)
        core.learn_term(last_term)
        self._learn_term_of_source(message)
        for entry in new:
            self._write(*entry)
        core.commit(last_index)
        self._gate.flush(at_once=self.is_awaited)
        self._asked_in_round = None
        self._is_fetching = False
        if self.is_awaited or (self.behind_leader or 0) > len(new):
            self.ask()
        elif not self._is_gathering:
            self._is_gathering = True
            self._runtime.call_later(_GATHER_S, self._gathered)
        self._apply()

    def _learn_term_of_source(self, message: Message) -> None:
        """E7: the terms of an epoch lie above the term in which its stop entry was committed.
        Story: (1) the stop entry is of term 3; (2) a leader without it takes orders in term 4, and
        the next one commits it in term 5; (3) new voters that know only its term elect a leader of
        term 4, whom the gateways take for a former one."""
        self._core.learn_term(message.get("source_term", 0))

    def _gathered(self) -> None:
        self._is_gathering = False
        self.ask()

    def _check_history(self, peer_id: int, index: int, term: int) -> None:
        """Stop if the source has another committed entry than this node. Story: (1) an observer has
        applied 9; (2) the voters are restored from a backup after 7, and commit other entries 8 to
        10; (3) the observer applies that 10 to a state that no voter ever had."""
        if (own := self._journal.term_at(index)) == term:
            return
        advice = (
            "Nothing shows a restore or a rescue, so keep this folder: it may be the only copy of "
            "the exchange. See docs/operate/runbooks-outages.md, The voters have another history"
        )
        if term - (own or 0) >= TERM_STEP:
            advice = (
                "Its term shows a restore or a rescue. If that was intended, run "
                "`exchange recovery set-aside` for this observer's folder, which has the "
                "events that were lost, and start it again"
            )
        raise SafetyViolation(
            f"entry {index} is committed with term {own} here, and with term {term} on node "
            f"{peer_id}: the log of this observer has diverged from that of the voters. {advice}"
        )

    def _write(self, command: bytes, index: int, term: int) -> None:
        """A former voter may have entries after its commit index.

        O2: those that differ are replaced. Story: (1) a leader appends 7 and is cut off; (2) the
        next leader commits another 7; (3) the old one becomes an observer and applies its own.

        O3: those that are equal stay, with all that follow. Story: (1) a voter acknowledges 7 and
        8, which commits both; (2) it observes, and 7 from a slow source cuts off 8; (3) it votes
        again, for a node without 8."""
        journal = self._journal
        if journal.term_at(index) != term:
            if index <= journal.last_index and is_void(journal, index):
                # E3: the commit index must be on the disk before the void entry is deleted.
                self._core.commit(index - 1)
                journal.drop_uncommitted()
            journal.deleteEntriesFrom(index - journal.first_index)
            journal.add(command, index, term)

    def _offered(self, peer_id: int, offer: Message) -> None:
        """Fetch a snapshot, unless the journal has its entry: then all up to it are committed."""
        if offer["index"] <= self._core.commit_index:
            return
        self._learn_term_of_source(offer)
        self._gate.flush()
        is_held = self._journal.term_at(offer["index"]) == offer["snapshot_term"]
        if is_held and not is_void(self._journal, offer["index"]):
            self._core.commit(offer["index"])
            self._asked_in_round = None
            self._apply()
        else:
            self._is_fetching = True
            self._snapshots.receiver.offered(peer_id, offer, self._runtime.time())
