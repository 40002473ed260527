"""A node without its sockets: queue, consensus, replicated service, and the receivers of events.

A command passes `submit`, the Sequencer and `Consensus.propose`. Once a majority has it on disk,
`_apply` runs on every node and feeds event store, sinks and clients. One batch is in flight at a
time. Commands that arrive meanwhile form the next batch, which leaves when the previous one is
committed and is replicated while that one is applied.

Time, network and disk come from a Runtime, so the simulation runs this same code.
"""

from __future__ import annotations

import logging
import random
import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final, Protocol

from cluster.access import Grant, narrowed
from cluster.clock import LeaderClock, steady_clock_ns
from cluster.codec import GRANT, IDENTIFY, RENUMBER, ClientFrame, pack_commands
from cluster.consensus.member import Consensus
from cluster.gaps import Gaps
from cluster.garbage import EVENTS_PER_COLLECTION
from cluster.identity import Identity, Membership, check_identity, listed, new_cluster_id
from cluster.interface import AppliedBatch, EventSink, LeaderTask, NodeRole
from cluster.marks import MarkGate, StateHashes
from cluster.new_history import unrecorded_loss
from cluster.replica import ClientRecord
from cluster.runtime import Runtime, Timer
from cluster.sequencer import Sequencer
from cluster.service import Command, Service
from cluster.settings import NodeSettings
from cluster.snapshots.node_storage import EVENTS, NodeStorage
from cluster.snapshots.replay_check import Replay
from cluster.storage.marker import counts_as_voter, read_marker, remove_marker, write_marker
from cluster.storage.segment import JournalError
from cluster.timings import Timings

_RECENT_COMMITS: Final = 4_096
_SLOWNESS_KNOWN_FOR: Final = 2_000
"""Commands that are applied before `Service.may_take_long` is asked again."""
_TRANSFER_STEP_S: Final = 0.002
_TRANSFER_TIMEOUT_S: Final = 1.0
_LOOK_FOR_SUCCESSOR_S: Final = 0.05
_NEXT_SUCCESSOR_S: Final = 5.0
_SUCCESSOR_LAG_MAX: Final = 100
"""Entries that the successor of a leader with a wrong clock may lack. Clients wait for them."""

logger = logging.getLogger(__name__)


class Clients(Protocol):
    """The client port, as far as the core needs it."""

    @property
    def clients(self) -> list[str]: ...
    def publish(self, batch: AppliedBatch, client_ids: list[str]) -> None: ...
    def cut(self, client_id: str) -> None: ...
    def became_ready(self) -> None: ...
    def lost_leadership(self) -> None: ...
    def resume_reading(self) -> None: ...
    def access_changed(self) -> None: ...


class NodeCore:
    """One member of the cluster. Raises JournalError if the folder is another node's.

    * `replay(index)` blocks and runs beside the loop.
    * `on_snapshot_received(index)`: the node must close and restart on the leader's snapshot.
    * `wall_clock_ns` stamps batches. `steady_clock_ns` cannot be set and so reveals clock jumps.
    * `scheduled_commands` returns the commands that are due as time passes.
    * `collect_garbage()` follows each few thousand events, once they are published and released.
    * `cpu_clock_ns` is the CPU time of this thread. The leader sizes its entries by it.
    """

    def __init__(
        self,
        settings: NodeSettings,
        sinks: dict[str, EventSink],
        storage: NodeStorage,
        runtime: Runtime,
        *,
        replay: Replay,
        on_snapshot_received: Callable[[int], None],
        on_fatal: Callable[[BaseException], None],
        wall_clock_ns: Callable[[], int] = time.time_ns,
        steady_clock_ns: Callable[[], int] = steady_clock_ns,
        rng: random.Random | None = None,
        scheduled_commands: LeaderTask | None = None,
        collect_garbage: Callable[[], None] = lambda: None,
        cpu_clock_ns: Callable[[], int] = lambda: 0,
    ) -> None:
        self.settings = settings
        self.node_id = settings.node_id
        self.replica = storage.replica
        self.service: Service = self.replica.service
        self.events = storage.events
        self.role = NodeRole.FOLLOWER
        self.timings = {
            **{name: Timings() for name in ("batch_wait", "replicate", "apply", "egress")},
            "fsync": storage.journal.flush_timings,
        }
        self.recent_commits: deque[tuple[int, float]] = deque(maxlen=_RECENT_COMMITS)
        """Time stamp of a batch, and when it was committed here, by time.perf_counter."""
        self.recent_cpu: deque[tuple[int, int]] = deque(maxlen=_RECENT_COMMITS)
        """Time stamp of a batch, and the leader's `cpu_clock_ns` once it had published it."""
        self._cpu_clock_ns = cpu_clock_ns
        self.sequencer = Sequencer(
            settings.max_batch_bytes, settings.max_pending_bytes, self.service.rules_version
        )
        self._disk, self._wal_dir = storage.disk, storage.folders.wal
        self._identity, self._grants = self.replica.identity, self.replica.grants
        self.grants = self._grants_in_force()
        marker = read_marker(self._disk, self._wal_dir, settings.node_id)
        may_vote = counts_as_voter(marker)
        if may_vote:
            self._set_voter(True)
        elif marker is not None:
            logger.warning(
                "%s is a copy: this node votes once every other member has answered and it has all "
                "their entries",
                self._wal_dir.parent,
            )
        self.membership = Membership(
            settings.identity,
            settings.durability,
            storage.journal,
            lambda: self.replica.identity,
            self.service.rules_version,
        )
        self._rng = rng or random.SystemRandom()
        self.raft = Consensus(
            settings,
            storage,
            runtime,
            self.membership,
            apply=self._apply,
            on_commit=self._committed,
            may_take_long=self._may_take_long,
            on_change=self._role_changed,
            on_fatal=on_fatal,
            may_vote=may_vote,
            set_voter=self._set_voter,
            derived=lambda: {name: sink.snapshot() for name, sink in sinks.items()},
            replay=replay,
            day_files=self._day_files,
            on_snapshot_received=on_snapshot_received,
            wall_clock_ns=wall_clock_ns,
            steady_clock_ns=steady_clock_ns,
            rng=self._rng,
        )
        self.clock, self.snapshots = self.raft.clock, self.raft.snapshots.keeper
        self.hashes = StateHashes(self.replica, runtime, lambda: self.raft.behind_leader)
        self._mark_gate = MarkGate(self.hashes, runtime, self._queue)
        self._events_dir = storage.folders.events
        self._sinks = sinks
        self._runtime = runtime
        self._scheduled_commands = scheduled_commands
        self._collect_garbage = collect_garbage
        self._collect_at_event = 0
        self._ticks = LeaderClock(
            runtime, self.clock.now_ns, settings.clock_tick_ms, self._submit_due
        )
        self._in_flight = self._is_quick = self._propose_scheduled = False
        self._first_waiting_s = self._proposed_s = 0.0
        self._counted_s = 0.0
        """When the batch in flight was committed; 0.0 once it is being applied."""
        self._service_is_slow = True
        self._ask_service_at = 0
        self._renumbers_at = 0
        self._grace: dict[str, Timer] = {}
        self._transfer_to: int | None = None
        self._transfer_deadline_s = 0.0
        self._successor_timer: Timer | None = None

    async def start(self, clients: Clients) -> None:
        """Replay the journal, then connect to the peers."""
        self.clients = clients
        await self.raft.start()
        self.hashes.start()

    async def close(self) -> None:
        """Leave the cluster."""
        self._stop_timers()
        await self.raft.close()

    # --- the folder ---

    def _set_voter(self, may_vote: bool) -> None:
        """Write or remove the voter's marker. Until the log names the members, the marker fixes
        them, so that a changed configuration cannot split the cluster."""
        if may_vote:
            known, configured = self._identity, self.settings.identity
            identity = Identity(known.cluster_id, known.members or configured.members)
            write_marker(self._disk, self._wal_dir, self.node_id, identity)
        else:
            remove_marker(self._disk, self._wal_dir)

    def _identified(self) -> None:
        """The log has named this exchange and its members."""
        self._identity = known = self.replica.identity
        problem = check_identity(known, self.settings.identity, self._wal_dir.parent)
        if problem is not None:
            raise JournalError(problem)
        logger.info("exchange %s, nodes %s", known.cluster_id, listed(known.members))
        if self.raft.elections.may_vote:
            self._set_voter(True)

    def _day_files(self) -> dict[str, tuple[Path, list[tuple[str, int]]]]:
        """Return the current day files, by folder name."""
        files = {EVENTS: (self._events_dir, self.events.files())}
        return files | {name: sink.day_files() for name, sink in self._sinks.items()}

    # --- commands in ---

    @property
    def is_ready(self) -> bool:
        """Whether this node takes clients. Its role follows the consensus by one tick, and only a
        node that had the role drops its clients and their commands when it is deposed."""
        return self.role is NodeRole.LEADER and self.raft.is_ready

    @property
    def gaps(self) -> Gaps:
        """The event numbers that restores and rescues have skipped."""
        return self.replica.gaps

    @property
    def is_renumbering(self) -> bool:
        """Whether this leader has submitted RENUMBER and has not applied it yet."""
        return self._renumbers_at == self.replica.next_event_seq

    @property
    def leader_id(self) -> int | None:
        return self.raft.leader_id

    @property
    def behind_leader(self) -> int | None:
        return self.raft.behind_leader

    @property
    def term(self) -> int:
        return self.raft.term

    def _grants_in_force(self) -> Mapping[str, Grant]:
        needed = self.settings.grants
        return {name: narrowed(grant, needed.get(name)) for name, grant in self._grants.items()}

    @property
    def cluster_id(self) -> str:
        """Id of this exchange; "" until the log or the configuration names it."""
        return self.membership.cluster_id

    @property
    def can_take_more(self) -> bool:
        """False while clients must wait."""
        return not self.sequencer.is_full

    def client_record(self, client_id: str) -> ClientRecord | None:
        """Return a client's record in the replicated state."""
        return self.replica.clients.get(client_id)

    def submit(self, client_frame: ClientFrame) -> None:
        """Queue commands for the log. All that arrive in one turn of the loop share a batch."""
        if not self._mark_gate.holds(client_frame):
            self._queue(client_frame)

    def _queue(self, client_frame: ClientFrame) -> None:
        if not self.sequencer.pending_bytes:
            self._first_waiting_s = time.perf_counter()
        self.sequencer.add(client_frame)
        if not self._propose_scheduled:
            self._propose_scheduled = True
            self._runtime.call_soon(self._propose_turn)

    def _submit_own(self, *commands: Command) -> None:
        """Queue commands of the node itself. They have no numbers and are never sent again."""
        self.submit(ClientFrame("", 0, 0, pack_commands(list(commands))))

    def set_short_disks(self, nodes: tuple[int, ...]) -> None:
        """On the leader: tell the service through the log whose disks are nearly full."""
        if commands := self.service.short_disk_commands(nodes):
            self._submit_own(*commands)

    def _submit_due(self) -> None:
        """Queue the commands that are due by time."""
        now_ns = self.clock.now_ns()
        commands: Sequence[Command] = ()
        if self._scheduled_commands is not None:
            commands = self._scheduled_commands(self.service.state, now_ns, self.clients.clients)
        commands = commands or self.service.due_commands(now_ns)
        if commands and self.can_take_more:
            self._submit_own(*commands)

    def _propose_turn(self) -> None:
        self._propose_scheduled = False
        self._propose_next()

    def _propose_next(self) -> None:
        if self._in_flight or self._transfer_to is not None or not self.raft.is_ready:
            return
        payload = self.sequencer.take_batch(self.clock.now_ns())
        if payload is None:
            return
        self._in_flight = True
        self._proposed_s = time.perf_counter()
        self.timings["batch_wait"].add(self._proposed_s - self._first_waiting_s)
        self._first_waiting_s = self._proposed_s
        self.raft.propose(payload)
        if self.sequencer.has_room_again:
            self.clients.resume_reading()

    # --- the log ---

    def _committed(self) -> None:
        """On the leader: the batch in flight is committed. The next one leaves now, announces that
        commit, and travels to the disks while all nodes apply this one."""
        self._is_quick = self._in_flight and self.sequencer.is_quick
        if self._in_flight:
            committed, last = self.raft.commit_index, self.raft.journal.last_index
            assert committed == last, f"entry {last} is in flight, {committed} is committed"
            self._in_flight = False
            self._counted_s = time.perf_counter()
            self.timings["replicate"].add(self._counted_s - self._proposed_s)
            self._propose_next()

    def _may_take_long(self) -> bool:
        """Whether the committed batch may take long to apply: it has many commands, or one that is
        not a client's, or the service expects it."""
        applied = self.replica.applied_commands
        if applied >= self._ask_service_at:
            self._ask_service_at = applied + _SLOWNESS_KNOWN_FOR
            self._service_is_slow = self.service.may_take_long()
        return self._service_is_slow or not self._is_quick

    def _apply(self, index: int, term: int, payload: bytes) -> None:
        """A committed batch, on every node, in log order."""
        self._apply_and_publish(index, term, payload)
        if self.replica.next_event_seq >= self._collect_at_event:
            self._collect_at_event = self.replica.next_event_seq + EVENTS_PER_COLLECTION
            self._collect_garbage()

    def _apply_and_publish(self, index: int, term: int, payload: bytes) -> None:
        begun_s = time.perf_counter()
        cpu_clock_ns = self._cpu_clock_ns if self.raft.is_ready else None
        begun_cpu_ns = cpu_clock_ns() if cpu_clock_ns else 0
        batch = self.replica.apply(index, term, payload, cpu_clock_ns)
        self.clock.log_reached(batch.time_ns)
        if self.replica.identity is not self._identity:
            self._identified()
        if self.replica.grants is not self._grants:
            self._grants = self.replica.grants
            self.grants = self._grants_in_force()
            self.clients.access_changed()
        # A leader knew of it before it told the others, and proposed what comes next.
        self.recent_commits.append((batch.time_ns, self._counted_s or begun_s))
        self._counted_s = 0.0
        if batch.first_event_seq != self.events.next_event_seq and self.gaps:
            self.events.skip_to(self.gaps.number_after(self.events.next_event_seq - 1))
        self.events.append(batch)
        for sink in self._sinks.values():
            sink.on_batch(batch)
        if not self.raft.is_ready:
            return
        applied_s = time.perf_counter()
        self.timings["apply"].add(applied_s - begun_s)
        self.clients.publish(batch, self.replica.last_client_ids)
        for client_id in self.replica.last_gaps:
            self.clients.cut(client_id)  # it says hello again, and sends again what is missing
        if cpu_clock_ns is not None:
            cpu_ns = cpu_clock_ns()
            self.sequencer.measured(self.replica.last_costs, cpu_ns - begun_cpu_ns)
            self.recent_cpu.append((batch.time_ns, cpu_ns))
        # Behind what clients have sent meanwhile.
        if (more := self.service.continuation()) is not None and self.can_take_more:
            self._submit_own(more)
        self.timings["egress"].add(time.perf_counter() - applied_s)

    # --- roles ---

    def _role_changed(self) -> None:
        """A new leader takes its role once it has applied all that its predecessor may have
        published."""
        before = self.role
        following = NodeRole.STANDBY if self.raft.is_standby else NodeRole.FOLLOWER
        self.role = role = NodeRole.LEADER if self.raft.is_ready else following
        if role is not before:
            logger.info("role: %s -> %s (term %d)", before, role, self.raft.term)
            for sink in self._sinks.values():
                sink.on_role(role)
            if before is NodeRole.LEADER:
                self._lost_leadership()
            elif role is NodeRole.LEADER:
                self._became_ready()
        if self._successor_timer is None:
            self._look_for_successor()

    def _became_ready(self) -> None:
        logger.info("taking orders as leader of term %d", self.raft.term)
        self.clock.now_ns()  # a new log continues from this time, even if the clocks split now
        self._in_flight = False
        service = self.service
        if (loss := unrecorded_loss(self.raft.journal, self.term)) is not None:
            logger.warning("first leader after a %s: all numbers jump ahead", loss.name.lower())
            self._renumbers_at = self.replica.next_event_seq
            self._submit_own((RENUMBER, int(loss)))
        if not self.replica.identity.cluster_id:
            cluster_id = self.settings.cluster_id or new_cluster_id(self._rng)
            self._submit_own((IDENTIFY, cluster_id, self.settings.identity.members))
        for name, grant in self.settings.grants.items():
            if name not in self.replica.grants:
                self._submit_own((GRANT, name, *grant))
        if service.is_new() and self.settings.first_commands:
            self._submit_own(*self.settings.first_commands)
        if (more := service.continuation()) is not None:
            self._submit_own(more)
        self._ticks.start()
        served = self.clients.clients
        for client_id in service.clients_in_use():
            if client_id not in served:
                self.client_left(client_id)
        self.clients.became_ready()

    def _lost_leadership(self) -> None:
        self._stop_timers()
        self._in_flight = False
        self._transfer_to = None
        self.sequencer.clear()
        self.clients.lost_leadership()

    def _stop_timers(self) -> None:
        self._ticks.stop()
        self._mark_gate.clear()
        for timer in (self._successor_timer, *self._grace.values()):
            if timer is not None:
                timer.cancel()
        self._successor_timer = None
        self._grace.clear()

    # --- planned transfer ---

    def transfer(self, to: int | None = None) -> int:
        """Hand leadership to a peer, by default the one with the longest log; return its id.

        New batches wait while the last one commits and the peer catches up. If the peer does not
        lead within a second, this node continues. Raises ValueError with the reason."""
        if not self.raft.is_ready:
            raise ValueError(f"node {self.node_id} is not the leader; node {self.leader_id} is")
        if to == self.node_id:
            raise ValueError(f"node {to} leads already")
        target, connected = self._best_peer() if to is None else to, self.raft.network.connected
        if target is None or target not in connected:
            raise ValueError(f"node {target} is not connected to the leader; {connected} are")
        if not self.clock.may_lead(target):
            raise ValueError(f"the clock of node {target} is wrong: see exchange status")
        if self._transfer_to is not None:
            raise ValueError(f"a transfer to node {self._transfer_to} is under way")
        logger.info("handing over to node %d", target)
        self._transfer_to = target
        self._transfer_deadline_s = self._runtime.time() + _TRANSFER_TIMEOUT_S
        self._transfer_step()
        return target

    def _best_peer(self) -> int | None:
        """Return the connected peer with the longest log, preferring those with a right clock."""
        peers = self.raft.network.connected
        on_time = [peer for peer in peers if self.clock.may_lead(peer)]
        return min(on_time or peers, key=self.raft.lag, default=None)

    def _transfer_step(self) -> None:
        """Ask the peer to stand without a pre-vote (TimeoutNow, Ongaro 3.10). It can win only when
        it has the whole log."""
        target = self._transfer_to
        if target is None:
            return
        if self._runtime.time() > self._transfer_deadline_s:
            logger.warning("node %d did not take over: continuing as leader", target)
            self._transfer_to = None
            self._propose_next()
        elif self._in_flight or not self.raft.is_leader or self.raft.lag(target) > 0:
            self._runtime.call_later(_TRANSFER_STEP_S, self._transfer_step)
        else:
            self.raft.network.send(target, {"type": "campaign_now", "term": self.term})
            self._runtime.call_later(0.1, self._transfer_step)  # time for the election

    def _look_for_successor(self) -> None:
        """A leader with a wrong clock hands over as soon as a member with a right clock has nearly
        the whole log. Until then it writes the cluster's time instead of its own."""
        self._successor_timer = None
        if not self.raft.is_ready or not self.clock.is_wrong:
            return
        wait_s, successor = _LOOK_FOR_SUCCESSOR_S, self._best_peer()
        if (
            successor is not None
            and self._transfer_to is None
            and self.clock.may_lead(successor)
            and self.raft.lag(successor) <= _SUCCESSOR_LAG_MAX
        ):
            wait_s = _NEXT_SUCCESSOR_S
            self.transfer(successor)
        self._successor_timer = self._runtime.call_later(wait_s, self._look_for_successor)

    # --- disconnected gateways ---

    def client_joined(self, client_id: str) -> None:
        """Cancel the grace period of a client that has connected again."""
        timer = self._grace.pop(client_id, None)
        if timer is not None:
            timer.cancel()

    def client_left(self, client_id: str) -> None:
        """Start the grace period of a client whose connection has ended."""
        if self.raft.is_ready and client_id not in self._grace:
            self._grace[client_id] = self._runtime.call_later(
                self.settings.gateway_grace_ms / 1000, lambda: self._grace_over(client_id)
            )

    def _grace_over(self, client_id: str) -> None:
        self._grace.pop(client_id, None)
        if not self.raft.is_ready or client_id in self.clients.clients:
            return
        if self.sequencer.has_frames_of(client_id):  # its loss must not overtake them
            self.client_left(client_id)
            return
        commands = self.service.lost_client_commands(client_id)
        if commands:
            logger.warning("client %s did not reconnect in time", client_id)
            self._submit_own(*commands)
