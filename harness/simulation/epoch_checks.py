"""The invariants of a run whose voters change. Each epoch has its own terms and majority."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from replicated_exchange.cluster.codec import STOP, batch_payload, unpack
from replicated_exchange.cluster.core import NodeCore
from replicated_exchange.cluster.members.membership import membership_of
from replicated_exchange.cluster.snapshots.node_storage import NodeStorage
from replicated_exchange.cluster.storage.journal import FlushJob
from replicated_exchange.cluster.storage.segment import RecordKind, _records
from replicated_exchange.harness.simulation.checks import Checks
from replicated_exchange.harness.simulation.member import SimulatedNode
from replicated_exchange.harness.simulation.world import Violation, World

_EPOCH = 1_000_000
"""The checks count a term of epoch e as e * _EPOCH + term."""
_OF_RAFT = ("append_entries", "next_node_idx", "pre_vote", "request_vote", "response_vote")


class _Stop(NamedTuple):
    at: int
    term: int
    committed_in: int


class EpochChecks(Checks):
    """`on_stop(leader)` is called when a leader first sends a stop entry."""

    def __init__(self, world: World, members: tuple[int, ...], spares: tuple[int, ...]) -> None:
        super().__init__(world, members + spares)
        self.on_stop: Callable[[SimulatedNode], None] = lambda leader: None
        self._majority = len(members) // 2 + 1
        self._voters = [members]
        """By epoch."""
        self._stops: list[_Stop] = []
        """The committed entry that has ended each epoch."""
        self._proposed: set[tuple[int, int]] = set()
        self._commits_on_disk: dict[int, int] = {}
        self._voted_in: dict[int, int] = {}
        """The latest epoch in which each node has promised something."""
        self._must_ask: dict[int, int] = {}
        """The same for a node that has lost its disk since, until it asks for positions."""

    def _term_of(self, core: NodeCore) -> int:
        return core.raft.epochs.current * _EPOCH + core.term

    # --- the log ---

    def _commit_next(self, member: SimulatedNode) -> None:
        assert member.core is not None
        assert member.journal is not None
        index, epoch = len(self._committed), len(self._stops)
        if (found := member.core.raft.epochs.current) != epoch:
            raise Violation(
                f"node {member.node_id} commits entry {index} in epoch {found}, after its end"
            )
        voters = self._voters[epoch]
        self._majority = len(voters) // 2 + 1
        self._non_voters = tuple(node for node in self._disks if node not in voters)
        super()._commit_next(member)
        command, _, term = member.journal.entry(index)
        if (new_voters := _voters_after(command)) is not None:
            self._stops.append(_Stop(index, term, member.core.term))
            self._voters.append(new_voters)
            self._world.count("epochs ended")
            self._world.count("stop entries inherited" if term != member.core.term else "stops")
            self._world.note("entry %d ends epoch %d: %s vote next", index, epoch, new_voters)

    # --- disks ---

    def started(self, member: SimulatedNode, storage: NodeStorage, *, interrupted: bool) -> None:
        self._commits_on_disk[member.node_id] = storage.journal.recovered_commit_index
        super().started(member, storage, interrupted=interrupted)

    def flushed(self, member: SimulatedNode, job: FlushJob) -> None:
        """E3: a disk keeps the entry that has committed a stop entry until it knows the result."""
        node, before = member.node_id, self._disks[member.node_id]
        for kind, index, _, _, _ in _records(job.data, 0, len(job.data)):
            if kind == RecordKind.COMMIT:
                self._commits_on_disk[node] = index
            for stop in self._stops if kind == RecordKind.TRUNCATE else ():
                was_needed = before.holds(stop.at + 1, stop.committed_in)
                is_known = self._commits_on_disk[node] >= stop.at or before.first_index > index
                if index == stop.at + 1 and was_needed and not is_known:
                    raise Violation(f"node {node} removes the proof that {stop.at} is committed")
        super().flushed(member, job)

    def wiped(self, member: SimulatedNode) -> None:
        if (epoch := self._voted_in.pop(member.node_id, None)) is not None:
            self._must_ask[member.node_id] = epoch
        super().wiped(member)

    # --- messages ---

    def sent(self, member: SimulatedNode, peer_id: int, message: dict[str, Any]) -> None:
        node, kind, epoch = member.node_id, message["type"], message.get("era", 0)
        if kind == "position_request" and self._must_ask.get(node) == epoch:
            del self._must_ask[node]
        if kind in _OF_RAFT:
            self._may_speak(member, peer_id, epoch)
            if kind in ("request_vote", "response_vote") or message.get("success"):
                if self._must_ask.get(node) == epoch:
                    raise Violation(f"node {node} has lost its disk in epoch {epoch}, and votes")
                self._voted_in[node] = epoch
            for command, index, term in message.get("entries", ())[-1:]:
                if (index, term) not in self._proposed and _voters_after(command) is not None:
                    self._proposed.add((index, term))
                    self.on_stop(member)
            message = message | {"term": epoch * _EPOCH + message["term"]}
        super().sent(member, peer_id, message)

    def _may_speak(self, member: SimulatedNode, peer_id: int, epoch: int) -> None:
        """Raft messages pass only between the voters of an epoch."""
        node = member.node_id
        if not {node, peer_id} <= set(self._voters[epoch]):
            raise Violation(f"nodes {node} and {peer_id} are not both voters of epoch {epoch}")
        last = self._stops[epoch - 1].committed_in if epoch else 0
        if member.core is not None and member.core.term < last:
            raise Violation(f"node {node} starts epoch {epoch} below term {last}")
        self._may_vote_in(member, epoch)

    def takes_part(self, member: SimulatedNode) -> None:
        if member.core is not None and not member.observes:
            self._may_vote_in(member, member.core.raft.epochs.current)

    def _may_vote_in(self, member: SimulatedNode, epoch: int) -> None:
        """E4: a log that has the start of the next epoch takes no part in this one."""
        node, journal = member.node_id, member.journal
        assert journal is not None
        for stop in self._stops[epoch : epoch + 1]:
            if journal.term_at(stop.at + 1) == stop.term:
                raise Violation(f"node {node} acts in epoch {epoch} with entries of the next one")


def _voters_after(command: bytes) -> tuple[int, ...] | None:
    """Return the voters that a stop entry names; None for any other entry."""
    payload = batch_payload(command)
    for client_id, _, _, commands in () if payload is None else unpack(payload)[3]:
        if not client_id and (first := unpack(commands)[0])[0] == STOP:
            return membership_of(first[1]).voter_ids
    return None
