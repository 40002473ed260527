"""The invariants that are checked at every step of a run and at its end."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from replicated_exchange.cluster.consensus import disk_gate, raft
from replicated_exchange.cluster.consensus.raft import RaftCore
from replicated_exchange.cluster.core import NodeCore
from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.cluster.snapshots.node_storage import NodeStorage
from replicated_exchange.cluster.storage.journal import FlushJob
from replicated_exchange.harness.simulation.clocks import WrongClock
from replicated_exchange.harness.simulation.disk_log import DiskLog
from replicated_exchange.harness.simulation.gateway import Gateway
from replicated_exchange.harness.simulation.member import SimulatedNode, Watch
from replicated_exchange.harness.simulation.reference_book import check_trades
from replicated_exchange.harness.simulation.world import Violation, World
from replicated_exchange.oms.events import OrderAccepted, OrderRejected
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.state.snapshots.invariants import check_invariants

_RECORDS_BYTES = 1_000
"""Journal bytes of one message besides its entries, plus some votes."""
_OF_VOTERS = ("append_entries", "next_node_idx", "pre_vote", "request_vote", "response_vote")


class Checks(Watch):
    """Watches all members."""

    def __init__(
        self, world: World, members: tuple[int, ...], observers: tuple[int, ...] = ()
    ) -> None:
        self._world = world
        self._observers = self._non_voters = observers
        self._majority = len(members) // 2 + 1
        self._leaders: dict[int, int] = {0: 0}
        self._votes: dict[tuple[int, int], int] = {}
        """By node and term."""
        self._forgotten: set[tuple[int, int]] = set()
        """Votes of lost disks."""
        self._disks = {member: DiskLog() for member in (*members, *observers)}
        self._unfinished: dict[int, FlushJob] = {}
        self._lost: dict[int, tuple[DiskLog, dict[int, int]]] = {}
        self._committed: list[tuple[int, int]] = [(0, 0)]
        self._newest_leader: SimulatedNode | None = None
        self._commit_positions: dict[int, int] = {}
        self._apply_positions: dict[int, int] = {}
        self._applied_now: dict[int, tuple[int, int]] = {}
        self._contents: dict[int, AppliedBatch] = {}
        self._sent_back: dict[tuple[int, int, int], tuple[dict[int, None], int]] = {}
        self.log: list[AppliedBatch] = []
        self.on_elected: Callable[[], None] = lambda: None
        self.clocks: WrongClock | None = None
        """Set in runs with a wrong clock; checks the time stamps."""

    @property
    def newest_committed(self) -> int:
        """Highest index that was committed anywhere."""
        return len(self._committed) - 1

    @property
    def leader_id(self) -> int:
        """The leader of the highest term; 0 before the first election."""
        return self._leaders[self.leader_term]

    @property
    def leader_term(self) -> int:
        """The highest term in which an election was won."""
        return max(self._leaders)

    def stamped(self, member: SimulatedNode, time_ns: int) -> None:
        if self.clocks is not None:
            self.clocks.stamped(member, time_ns)

    def stands(self, member: SimulatedNode) -> None:
        if self.clocks is not None:
            self.clocks.stands(member)

    # --- disks ---

    def started(self, member: SimulatedNode, storage: NodeStorage, *, interrupted: bool) -> None:
        """Check that the disk has everything that was promised, and nothing that was never written.
        `interrupted`: an earlier start was cut short, and may have restarted the journal at a
        snapshot."""
        node = member.node_id
        self._commit_positions[node] = self._apply_positions[node] = storage.base_index
        found, before = DiskLog.of(storage.journal), self._disks[node]
        job = self._unfinished.pop(node, None)
        possible = list(before.on_the_way(job.data if job is not None else b""))
        self._disks[node] = found
        if found in possible:
            return
        base = storage.base
        votes = [(each.term, each.voted_for) for each in possible]
        if base is not None and (found.term, found.voted_for) in votes:
            # An interrupted flush may have left nothing. Then the log restarts at the snapshot,
            # although the complete flush would have continued it.
            must_go_on = all(each.holds(base.log_index, base.term) for each in possible)
            if found[:2] == (base.log_index, (base.term,)) and not must_go_on:
                return
            if interrupted and not found.terms and not must_go_on:
                return
        raise Violation(f"node {node} had {before} on its disk and finds {found}")

    def flushed(self, member: SimulatedNode, job: FlushJob) -> None:
        before = self._disks[member.node_id]
        *_, self._disks[member.node_id] = before.on_the_way(job.data)
        if member.observes:
            self._keeps_committed(member.node_id, before)

    def _keeps_committed(self, node: int, before: DiskLog) -> None:
        """O3: a voter that observes loses no committed entry, even if it is not aware of it."""
        index = min(before.first_index + len(before.terms) - 1, self.newest_committed)
        term, now = self._committed[index][0], self._disks[node]
        if before.holds(index, term) and index >= now.first_index and not now.holds(index, term):
            raise Violation(f"node {node} observes, and has removed the committed entry {index}")

    def publishes_snapshot(self, member: SimulatedNode, index: int) -> None:
        """A node's own snapshot is never ahead of the log on its disk."""
        disk = self._disks[member.node_id]
        term = self._committed[index][0] if index > 1 else 0  # every log starts with entry 1
        if not disk.holds(index, term):
            raise Violation(f"node {member.node_id} has a snapshot after {index} and {disk}")

    def crashed(self, member: SimulatedNode, unfinished: FlushJob | None) -> None:
        if unfinished is not None:
            self._unfinished[member.node_id] = unfinished

    def put_back(self, member: SimulatedNode, log: DiskLog) -> None:
        """The folder was replaced by an earlier copy with this log."""
        self.wiped(member)
        self._disks[member.node_id] = log

    def wiped(self, member: SimulatedNode) -> None:
        """The disk is empty. An acknowledgement in transit was true when it left, so it may count
        while its connection stands."""
        node = member.node_id
        self._lost[node] = self._disks[node], member.fabric.known_epochs(node)
        # An unanswered vote for itself may be forgotten: no other node has seen its term.
        self._votes = {
            vote: choice
            for vote, choice in self._votes.items()
            if vote[0] != node or choice != node
        }
        # The same holds for a term without a winner in which only lost disks voted.
        self._forgotten |= {vote for vote in self._votes if vote[0] == node}
        known = {vote[1] for vote in self._votes if vote not in self._forgotten}
        known |= self._leaders.keys()
        self._votes = {vote: choice for vote, choice in self._votes.items() if vote[1] in known}
        self._forgotten &= self._votes.keys()
        self._disks[node] = DiskLog()
        self._unfinished.pop(node, None)

    # --- the log ---

    def committed(self, member: SimulatedNode, index: int) -> None:
        """The commit index of a node; called with every append_entries too."""
        node = member.node_id
        if index < self._commit_positions[node]:
            raise Violation(
                f"the commit index of node {node} went back from "
                f"{self._commit_positions[node]} to {index}"
            )
        self._commit_positions[node] = index
        if member.observes and index > 1:
            self._observed(member, index)
        while self.newest_committed < index:
            self._commit_next(member)

    def _observed(self, member: SimulatedNode, index: int) -> None:
        """O1, O2: an observer commits only what a leader has committed."""
        node, journal = member.node_id, member.journal
        assert journal is not None
        if index > self.newest_committed or journal.term_at(index) != self._committed[index][0]:
            raise Violation(f"node {node} observes an entry {index} that is not committed")

    def _commit_next(self, member: SimulatedNode) -> None:
        """Check a newly committed entry: a majority has it on disk, and so has every leader of a
        later term."""
        assert member.journal is not None
        index = len(self._committed)
        term = member.journal.term_at(index)
        assert term is not None, f"node {member.node_id} commits {index} and does not hold it"
        holders = [
            node
            for node, disk in self._disks.items()
            if node not in self._non_voters
            and (disk.holds(index, term) or self._held_before_loss(member, node, index, term))
        ]
        if len(holders) < self._majority and index > 1:  # each node makes entry 1 itself
            raise Violation(f"entry {index} of term {term} counts, but only {holders} have it")
        assert member.core is not None
        self._committed.append((term, self._term_of(member.core)))
        self._newest_leader_holds(index, term, self._term_of(member.core))

    def _term_of(self, core: NodeCore) -> int:
        return core.term

    def _newest_leader_holds(self, index: int, term: int, in_term: int) -> None:
        leader = self._newest_leader
        if leader is None or leader.core is None or not leader.core.raft.is_leader:
            return
        journal = leader.core.raft.journal
        if self._term_of(leader.core) > in_term and journal.term_at(index) not in (term, None):
            raise Violation(
                f"entry {index} of term {term} is committed in term {in_term}; node "
                f"{leader.node_id} leads in term {leader.core.term} with another one"
            )

    def _held_before_loss(self, member: SimulatedNode, node: int, index: int, term: int) -> bool:
        if node not in self._lost or member.runtime is None or member.runtime.end_of_wire is None:
            return False
        lost, epochs = self._lost[node]
        stands = member.runtime.end_of_wire.epochs.get(node) == epochs.get(member.node_id, 0)
        return stands and lost.holds(index, term)

    def applied(self, member: SimulatedNode, batch: AppliedBatch) -> None:
        """The same entry at an index, on every node, once; in order; not too many at a time."""
        node, index = member.node_id, batch.log_index
        if index <= self._apply_positions[node]:
            raise Violation(f"node {node} applied entry {index} again")
        self._apply_positions[node] = index
        self._bound_apply(node, member)
        known = self._contents.get(index)
        if known is None:
            self._contents[index] = batch
            self.log.append(batch)
            self._world.count("batches committed")
        elif known != batch:
            raise Violation(f"entry {index} differs on node {node}")

    def _bound_apply(self, node: int, member: SimulatedNode) -> None:
        """C7: one turn of the loop applies a limited number of entries, except in the replay at
        start."""
        if member.is_starting:
            return
        step, number = self._applied_now.get(node, (0, 0))
        number = number + 1 if step == self._world.steps else 1
        self._applied_now[node] = self._world.steps, number
        if number > raft._APPLY_ENTRIES:
            raise Violation(f"node {node} applied {number} entries in one turn of its loop")

    # --- messages ---

    def sent(self, member: SimulatedNode, peer_id: int, message: dict[str, Any]) -> None:
        """One vote per node and term, whatever crashed in between; one leader per term."""
        node, kind = member.node_id, message["type"]
        if kind in _OF_VOTERS and (member.observes or peer_id in self._observers):
            raise Violation(f"{kind} from node {node} to node {peer_id}, one of which observes")
        if kind == "observer_position":
            self._is_on_disk(node, message["durable_index"])
        elif kind == "append_entries":
            leader = self._leaders.get(message["term"])
            if leader is None:
                self._elected(member, message["term"])
            elif leader != node:
                raise Violation(f"nodes {leader} and {node} both lead in term {message['term']}")
            self._bound_backlog(member, peer_id, message)
        elif kind in ("request_vote", "response_vote"):
            choice = node if kind == "request_vote" else peer_id
            vote = (node, message["term"])
            if vote not in self._votes and kind == "request_vote":
                self._world.count("campaigns")
            voted = self._votes.setdefault(vote, choice)
            if voted != choice:
                raise Violation(
                    f"node {node} votes for {voted} and for {choice} in term {message['term']}"
                )
        elif kind == "next_node_idx":
            self._bound_resets(member, message)
            self._bound_waiting(member)

    def _is_on_disk(self, node: int, index: int) -> None:
        """O4: an observer reports only committed entries that are on its disk."""
        if index > 1 and not self._disks[node].holds(index, self._committed[index][0]):
            raise Violation(f"node {node} reports entry {index} and has {self._disks[node]}")

    def _elected(self, member: SimulatedNode, term: int) -> None:
        """A leader has everything that leaders of earlier terms have committed."""
        self._leaders[term] = member.node_id
        if term == self.leader_term:
            self._newest_leader = member
        self._world.count("elections won")
        self._world.note("node %d leads in term %d", member.node_id, term)
        self.on_elected()
        journal = member.journal
        assert journal is not None
        for index in range(max(1, journal.first_index), len(self._committed)):
            entry_term, in_term = self._committed[index]
            if in_term < term and journal.term_at(index) != entry_term:
                raise Violation(
                    f"node {member.node_id} leads in term {term} with term "
                    f"{journal.term_at(index)} at entry {index}; in term {in_term} the one of term "
                    f"{entry_term} was committed there"
                )

    @staticmethod
    def _bound_backlog(member: SimulatedNode, peer_id: int, message: dict[str, Any]) -> None:
        """C6: a peer that does not read gets no more entries."""
        waiting = member.fabric.held_bytes(member.node_id, peer_id)
        if message["entries"] and waiting > raft._BACKLOG_BYTES_MAX:
            raise Violation(f"{waiting} bytes wait for node {peer_id}, and more are sent")

    @staticmethod
    def _bound_waiting(member: SimulatedNode) -> None:
        """A follower whose disk hangs exceeds its limit by at most one message."""
        journal = member.journal
        assert journal is not None
        room = disk_gate._WAITING_BYTES_MAX + RaftCore.send_bytes + _RECORDS_BYTES
        if journal.waiting_bytes > room:
            indexes = range(journal.durable_index + 1, journal.last_index + 1)
            longest = max((len(journal.entry(index)[0]) for index in indexes), default=0)
            if journal.waiting_bytes > room + 2 * longest:  # it may have led, with one of its own
                raise Violation(
                    f"{journal.waiting_bytes} bytes wait for the disk of node {member.node_id}"
                )

    def _bound_resets(self, member: SimulatedNode, message: dict[str, Any]) -> None:
        """C5: a leader finds where a follower's log diverges in one round trip for each uncommitted
        term of the follower, plus one for the entries that it lacks."""
        journal, core = member.journal, member.core
        if journal is None or core is None:
            return
        key = (member.node_id, member.lives, message["term"])
        next_index = message["next_node_idx"]
        if message["success"]:
            self._sent_back.pop(key, None)  # the logs match here: the count restarts
        if not message["reset"] or next_index > journal.last_index:
            return
        if key not in self._sent_back:
            first = max(core.raft.commit_index, journal.first_index)
            doubted = {journal.term_at(index) for index in range(first, journal.last_index + 1)}
            self._sent_back[key] = {}, len(doubted)
        places, terms = self._sent_back[key]
        places[next_index] = None
        if len(places) > terms + 1:
            raise Violation(
                f"node {member.node_id} sent its leader back to each of {list(places)}, with only "
                f"{terms} terms in doubt"
            )

    # --- the end ---

    def at_the_end(self, members: list[SimulatedNode], gateways: list[Gateway]) -> None:
        """All nodes in the same state, the state sound, each answered command in the log once."""
        states = set()
        for member in members:
            assert member.core is not None
            replica = member.core.replica
            check_invariants(replica.service.state)
            states.add((replica.next_event_seq, replica.service.state_hash()))
        if len(states) != 1:
            raise Violation(f"replicas differ: {states}")
        answered: dict[str, int] = {}
        for batch in self.log:
            for event_seq, event in enumerate(batch.events, batch.first_event_seq):
                if isinstance(answer := decode(event), OrderAccepted | OrderRejected):
                    cl_ord_id = answer.cl_ord_id
                    if cl_ord_id in answered:
                        raise Violation(f"order {cl_ord_id} is in the log twice")
                    answered[cl_ord_id] = event_seq
        for gateway in gateways:
            for cl_ord_id, event_seq in gateway.answers.items():
                if answered.get(cl_ord_id) != event_seq:
                    raise Violation(f"order {cl_ord_id} was acknowledged and is not in the log")
        problem = check_trades(event for batch in self.log for event in batch.events)
        if problem is not None:
            raise Violation(f"trades: {problem}")
