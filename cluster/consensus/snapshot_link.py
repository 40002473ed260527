"""The snapshots of one member: connects their keeper, check, sender and receiver with Raft."""

from __future__ import annotations

from collections.abc import Callable

from replicated_exchange.cluster.codec import CodecError
from replicated_exchange.cluster.consensus import guard
from replicated_exchange.cluster.consensus.election import ElectionTimer
from replicated_exchange.cluster.consensus.raft import RaftCore
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.runtime import Message, Network, Runtime
from replicated_exchange.cluster.settings import NodeSettings
from replicated_exchange.cluster.snapshots.keeper import SnapshotKeeper
from replicated_exchange.cluster.snapshots.node_storage import NodeStorage
from replicated_exchange.cluster.snapshots.receiver import SnapshotReceiver
from replicated_exchange.cluster.snapshots.replay_check import Replay, ReplayCheck
from replicated_exchange.cluster.snapshots.transfer import DayFiles, SnapshotSender
from replicated_exchange.cluster.snapshots.turns import Turns

logger = system.logger(__name__)


class SnapshotLink:
    """Takes, offers and fetches snapshots. NodeCore describes the callbacks."""

    def __init__(
        self,
        settings: NodeSettings,
        storage: NodeStorage,
        runtime: Runtime,
        network: Network,
        core: RaftCore,
        timer: ElectionTimer,
        *,
        derived: Callable[[], dict[str, object]],
        replay: Replay,
        wall_clock_ns: Callable[[], int],
        day_files: DayFiles,
        on_received: Callable[[int], None],
        on_diverged: Callable[[str], None],
        on_fatal: Callable[[BaseException], None],
    ) -> None:
        self._journal = storage.journal
        self._network = network
        self._core = core
        self._timer = timer
        self._time = runtime.time
        self._heartbeat_s = settings.heartbeat_ms / 1000
        self._offered_s: dict[int, float] = {}
        voters = settings.identity.members
        rank = voters.index(settings.node_id) if settings.node_id in voters else 0
        turns = Turns(rank, len(voters), wall_clock_ns)
        self.check = ReplayCheck(
            storage,
            runtime,
            replay,
            interval_s=settings.replay_check_interval_s,
            position=lambda: self._core.applied_index,
            turns=turns,
            on_diverged=on_diverged,
        )
        self.keeper: SnapshotKeeper = SnapshotKeeper(
            storage,
            storage.replica,
            runtime,
            after_bytes=settings.snapshot_after_bytes * (10 + rank) // 10,
            position=lambda: self._core.applied_index,
            derived=derived,
            flush_day_files=day_files,
            on_taken=lambda: self.receiver.abandon_if_idle(runtime.time()),
            is_in_use=lambda: self.check.is_running or self.sender.is_busy(runtime.time()),
            turns=turns,
            on_fatal=on_fatal,
        )
        self.sender: SnapshotSender = SnapshotSender(
            storage.disk,
            storage.snapshots,
            day_files,
            lambda peer_id, message: network.send(peer_id, message),  # noqa: PLW0108 (see `stamp`)
            chunk_bytes=settings.snapshot_chunk_bytes,
            background=runtime.background,
            first_index=lambda: storage.journal.first_index,
            on_missing=self.keeper.take_at_once,
        )
        self.receiver: SnapshotReceiver = SnapshotReceiver(
            storage.disk,
            storage.folders.incoming,
            frozenset(storage.folders.day),
            network.send,
            runtime.background,
            on_received,
            is_needed=lambda index: not self._core.is_leader and index > self._core.commit_index,
            refused_index=storage.refused_index,
        )

    def rebind(self, core: RaftCore, timer: ElectionTimer) -> None:
        """Continue with the Raft state of other voters."""
        self._core, self._timer = core, timer
        turns = self.keeper.turns._replace(rank=timer.rank, members=timer.voter_count)
        self.keeper.turns = self.check.turns = turns

    def start(self) -> None:
        """Start the periodic work."""
        self.keeper.start()
        self.check.start()

    def stop(self) -> None:
        """Stop it, and ignore the results of what is under way."""
        self.keeper.close()
        self.check.close()

    def offer(self, peer_id: int) -> None:
        """Offer a snapshot, at most once per heartbeat."""
        now_s = self._time()
        due_s = self._offered_s.get(peer_id, float("-inf")) + self._heartbeat_s
        if now_s >= due_s and not self._network.backlog(peer_id):
            self._offered_s[peer_id] = now_s
            self.sender.offer(peer_id, self._core.term)

    def handle(self, peer_id: int, message: Message) -> None:
        """Process a message about snapshots. Raises SafetyViolation, OSError."""
        core, kind, now_s = self._core, message["type"], self._time()
        if kind == "snapshot_offer":
            self._offered(peer_id, message)
        elif kind == "snapshot_request":
            if core.is_leader and message["term"] == core.term:
                self.sender.requested(peer_id, message, now_s)
        elif peer_id == self._timer.leader_id and not core.is_leader:
            self._timer.heard_leader(peer_id, now_s)
            self.receive(peer_id, message)

    def receive(self, peer_id: int, message: Message) -> None:
        """Take the list of files or a piece. Raises OSError."""
        kind = message["type"]
        take = self.receiver.listed if kind == "snapshot_files" else self.receiver.received
        try:
            take(peer_id, message, self._time())
        except CodecError as error:
            logger.error("%s from node %d rejected: %s", kind, peer_id, error)

    def _offered(self, peer_id: int, message: Message) -> None:
        core = self._core
        wanted, reply = guard.check_snapshot_offer(
            message,
            self._journal,
            current_term=core.term,
            commit_index=core.commit_index,
            is_leader=core.is_leader,
        )
        if message["term"] > core.term:
            core.adopt_term(peer_id, message["term"])
        if message["term"] == core.term:
            self._timer.heard_leader(peer_id, self._time())
        if reply["type"] == "next_node_idx":
            reply = reply | {"term": core.term, "epoch": self._network.epoch(peer_id)}
        self._network.send(peer_id, reply)
        if wanted:
            self.receiver.offered(peer_id, message, self._time())
