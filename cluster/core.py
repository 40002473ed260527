"""A node without its sockets: the consensus, the part that applies, and the part that leads.

A command passes leader/leadership.py and `Consensus.propose`. Once a majority has it on disk,
`_apply` runs on every node: applier.py feeds event store and sinks, and the leader answers its
clients.

Time, network and disk come from a Runtime, so the simulation runs this same code.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any, Protocol

from replicated_exchange.cluster.applier import Applier, CommandKeeper
from replicated_exchange.cluster.consensus.epochs import Site
from replicated_exchange.cluster.consensus.founding import Founding
from replicated_exchange.cluster.consensus.member import Consensus
from replicated_exchange.cluster.errors import NOT_LEADING
from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.interface import EventSink, LeaderTask, NodeRole
from replicated_exchange.cluster.leader.leadership import Clients, Leadership
from replicated_exchange.cluster.leader.member_changes import MemberChanges, WaitingSite
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.access import Grant, Names
from replicated_exchange.cluster.members.identity import (
    Identity,
    Introductions,
    check_identity,
    listed,
)
from replicated_exchange.cluster.members.membership import Membership
from replicated_exchange.cluster.monitoring.availability import Availability, Objective
from replicated_exchange.cluster.monitoring.election_record import ElectionRecord
from replicated_exchange.cluster.node_status import SiteFacts
from replicated_exchange.cluster.repair.evidence import JOURNAL, STATE
from replicated_exchange.cluster.repair.node_repair import NodeRepair
from replicated_exchange.cluster.repair.pace import ON_SUSPICION, RepairPace
from replicated_exchange.cluster.replication.hash_points import StateHashes
from replicated_exchange.cluster.replication.member_view import MemberView
from replicated_exchange.cluster.replication.replica import ClientRecord
from replicated_exchange.cluster.replication.traces import NodeTrace
from replicated_exchange.cluster.replication.upgrades import Upgrades
from replicated_exchange.cluster.runtime import Message, Runtime
from replicated_exchange.cluster.service import Service
from replicated_exchange.cluster.settings import NodeSettings
from replicated_exchange.cluster.snapshots.node_storage import NodeStorage, check_shard
from replicated_exchange.cluster.snapshots.replay_check import Replay
from replicated_exchange.cluster.storage.damage import noted_damage
from replicated_exchange.cluster.storage.day_files import DayFiles
from replicated_exchange.cluster.storage.epoch_entries import is_void
from replicated_exchange.cluster.storage.marker import (
    counts_as_voter,
    read_marker,
    remove_marker,
    write_marker,
)
from replicated_exchange.cluster.storage.segment import JournalError

logger = system.logger(__name__)


class SitePart(Site, WaitingSite, Protocol):
    """cluster.sites.member.SiteMember, as far as the node and its port need it."""

    def start(self) -> None: ...
    def close(self) -> None: ...
    def answer_port(self, value: Any, names: Names | None, *, has_roles: bool) -> object: ...
    def status(self) -> SiteFacts: ...
    def warnings(self) -> list[str]: ...
    def waits_for(self) -> str: ...
    @property
    def is_doubted(self) -> bool: ...
    def vouch(self) -> str: ...


class NodeCore:
    """One member of the cluster. Raises JournalError if the folder is another node's.

    * `replay(index)` blocks and runs beside the loop.
    * `restart(why)`: the node must close, and start again on its folder.
    * `on_removed(why)`: the node is no longer a member, and must stop.
    * `wall_clock_ns` stamps batches. `steady_clock_ns` cannot be set and so reveals clock jumps.
    * `scheduled_commands` returns the commands that are due as time passes.
    * `collect_garbage()` follows each few thousand events, once they are published and released.
    * `cpu_clock_ns` is the CPU time of this thread. The leader sizes its entries by it.
    * `records_elections` is off in the simulation, whose nodes have no real folders.
    * `make_site` is called once the file or the log has two sites. It may raise Superseded.
    """

    def __init__(
        self,
        settings: NodeSettings,
        sinks: dict[str, EventSink],
        storage: NodeStorage,
        runtime: Runtime,
        *,
        replay: Replay,
        restart: Callable[[str], None],
        on_fatal: Callable[[BaseException], None],
        on_removed: Callable[[str], None] = lambda why: None,
        wall_clock_ns: Callable[[], int] = system.time_ns,
        steady_clock_ns: Callable[[], int] = system.steady_ns,
        rng: random.Random | None = None,
        scheduled_commands: LeaderTask | None = None,
        collect_garbage: Callable[[], None] = lambda: None,
        cpu_clock_ns: Callable[[], int] = lambda: 0,
        keeper: CommandKeeper | None = None,
        trace: NodeTrace | None = None,
        objective: Objective | None = None,
        records_elections: bool = False,
        make_site: Callable[[NodeCore], SitePart] | None = None,
        repair_pace: RepairPace = ON_SUSPICION,
    ) -> None:
        self.settings, self._runtime = settings, runtime
        self.node_id = settings.node_id
        self.replica = storage.replica
        self.service: Service = self.replica.service
        self.events = storage.events
        self.members = MemberView(settings, self.replica)
        votes = self.node_id in settings.identity.members
        self.role = NodeRole.FOLLOWER if votes else NodeRole.OBSERVER
        self.applier = applier = Applier(
            storage,
            sinks,
            settings.grants,
            on_identity=self._identified,
            on_grants=lambda: self.clients.access_changed(),  # noqa: PLW0108 (set by `start`)
            collect_garbage=collect_garbage,
            keeper=keeper,
            trace=trace,
        )
        self._disk, self._wal_dir = storage.disk, storage.folders.wal
        marker = read_marker(self._disk, self._wal_dir, settings.node_id)
        may_vote = counts_as_voter(marker)
        if may_vote:
            self.set_voter(True)
        elif marker is not None and votes:
            logger.warning(
                "%s %s: this node votes once every other member has answered and it has all "
                "their entries",
                self._wal_dir.parent,
                "has a quarantined command" if marker.is_suspended else "is a copy",
            )
        self.membership = Introductions(
            settings.identity,
            settings.durability,
            storage.journal,
            lambda: self.replica.identity,
            self.service.rules_version,
            oldest_rules=self.service.oldest_shared_rules(),
            logged_rules=lambda: self.replica.rules,
            nodes=lambda: self.members.known,
            epoch=lambda: self.raft.epochs.current,
            is_void=partial(is_void, storage.journal),
            on_removed=on_removed,
        )
        self.upgrades = Upgrades(self.replica, self.membership, lambda: self.members.current)
        self.rng = rng or system.chance()
        is_copy = marker is not None and not may_vote
        noted = noted_damage(self._disk, storage.folders.top)
        had_log = marker is None and not noted.keys().isdisjoint((JOURNAL, STATE))
        self.founding = Founding(
            settings, self.members, self.replica, self.membership, is_copy=is_copy, had_log=had_log
        )
        self.availability: Availability = Availability(self, runtime, objective)
        self.raft: Consensus = Consensus(
            settings,
            storage,
            runtime,
            self.membership,
            members=self.members,
            apply=self._apply,
            on_commit=self._committed,
            may_take_long=self._may_take_long,
            on_change=self._role_changed,
            on_fatal=on_fatal,
            on_connected=self._peer_connected,
            on_other=self._received,
            may_vote=may_vote,
            founding=self.founding,
            set_voter=self.set_voter,
            derived=applier.derived,
            replay=replay,
            day_files=lambda: applier.day_files(self.raft.applied_index),
            on_snapshot_received=lambda index: restart(
                f"the snapshot after entry {index} has arrived"
            ),
            on_diverged=lambda finding: self.repair.differs_from_journal(finding),  # noqa: PLW0108
            wall_clock_ns=wall_clock_ns,
            steady_clock_ns=steady_clock_ns,
            rng=self.rng,
        )
        self.election_record: ElectionRecord | None = None
        if records_elections:
            self.election_record = ElectionRecord(settings, self.raft, self.membership, runtime)
        self.clock, self.snapshots = self.raft.clock, self.raft.snapshots.keeper
        self.hashes = StateHashes(self.replica, runtime, lambda: self.raft.behind_leader)
        self.leadership: Leadership = Leadership(
            settings,
            self.raft,
            applier,
            self.hashes,
            runtime,
            upgrades=self.upgrades,
            rng=self.rng,
            scheduled_commands=scheduled_commands,
            cpu_clock_ns=cpu_clock_ns,
            trace=trace,
        )
        leadership = self.leadership
        self.sequencer = leadership.sequencer
        self.submit, self.submit_own = leadership.submit, leadership.submit_own
        self.transfer = leadership.transfer
        self.timings = {**leadership.timings, "fsync": storage.journal.flush_timings}
        self.changes = MemberChanges(self, runtime)
        self.repair: NodeRepair = NodeRepair(self, storage, runtime, repair_pace, restart)
        self._on_removed = on_removed
        self.members.listen(self._members_changed)
        self.site: SitePart | None = None
        self._make_site, self._has_started = make_site, False
        self._make_site_if_due()

    def _make_site_if_due(self) -> None:
        """A file from before the second site must not free a node from its leases."""
        has_sites = self.settings.sites or self.members.current.safety
        if has_sites and self.site is None and self._make_site is not None:
            self.site = self.raft.site = self._make_site(self)
            if self._has_started:
                self._runtime.call_soon(self.site.start)

    async def start(self, clients: Clients, day_files: Iterable[DayFiles] = ()) -> None:
        """Replay the journal, then connect to the peers. `day_files` are those of the sinks and of
        the archive's keeper."""
        self.clients = self.leadership.clients = clients
        await self.raft.start()
        self.hashes.start()
        self.repair.start([self.events.day_files, *day_files])
        self._has_started = True
        if self.site is not None:
            self.site.start()

    async def close(self) -> None:
        """Leave the cluster."""
        self.leadership.stop_timers()
        self.changes.close()
        if self.site is not None:
            self.site.close()
        self.repair.stop()
        await self.raft.close()
        self.repair.close()
        if self.election_record is not None:
            self.election_record.close()

    # --- the folder ---

    def set_voter(self, may_vote: bool) -> None:
        """Write or remove the voter's marker. Until the log names the members, the marker fixes
        them, so that a changed configuration cannot split the cluster."""
        if may_vote:
            known, configured = self.replica.identity, self.settings.identity
            identity = Identity(known.cluster_id, known.members or configured.members)
            write_marker(self._disk, self._wal_dir, self.node_id, identity)
        else:
            remove_marker(self._disk, self._wal_dir)

    def _identified(self) -> None:
        """The log has named this exchange and its members."""
        known = self.replica.identity
        problem = check_identity(known, self.settings.identity, self._wal_dir.parent)
        if problem is not None:
            raise JournalError(problem)
        check_shard(self.replica, self.settings.shard, self._wal_dir.parent)
        logger.info("exchange %s, nodes %s", known.cluster_id, listed(known.members))
        if self.raft.elections.may_vote:
            self.set_voter(True)

    # --- state ---

    @property
    def is_ready(self) -> bool:
        """Whether this node takes clients. Its role follows the consensus by one tick, and only a
        node that had the role drops its clients and their commands when it is deposed."""
        return self.role is NodeRole.LEADER and self.raft.is_ready

    @property
    def waits_for(self) -> str:
        """Why this node's log must not lead, and the remedy; "" if nothing is known."""
        return self.founding.waits_for or ("" if self.site is None else self.site.waits_for())

    @property
    def can_bootstrap(self) -> bool:
        """Whether this node waits only for others that are silent."""
        if self.founding.waits_for or self.site is None:
            return self.founding.can_be_waived
        return self.site.is_doubted

    def bootstrap(self) -> str:
        """Stop waiting for them, and return their names. Raises ValueError."""
        if self.site is None or not self.can_bootstrap:
            return self.founding.waive()
        other_site = self.site.vouch()
        return self.founding.waive() if self.founding.can_be_waived else other_site

    @property
    def gaps(self) -> Gaps:
        """The event numbers that restores and rescues have skipped."""
        return self.replica.gaps

    @property
    def leader_id(self) -> int | None:
        return self.raft.leader_id

    @property
    def behind_leader(self) -> int | None:
        return self.raft.behind_leader

    @property
    def term(self) -> int:
        return self.raft.term

    @property
    def grants(self) -> Mapping[str, Grant]:
        """The permissions in force, by client name."""
        return self.applier.grants

    @property
    def cluster_id(self) -> str:
        """Id of this exchange; "" until the log or the configuration names it."""
        return self.membership.cluster_id

    @property
    def can_take_more(self) -> bool:
        """False while clients must wait."""
        return not self.sequencer.is_full

    @property
    def is_renumbering(self) -> bool:
        return self.leadership.is_renumbering

    def client_joined(self, client_id: str) -> None:
        """The port is about to welcome a client."""
        self.leadership.client_joined(client_id)
        self.availability.count_soon()

    def client_left(self, client_id: str) -> None:
        """The connection of a welcomed client has ended."""
        self.leadership.client_left(client_id)
        self.availability.count_soon()

    def commands_resent(self, count: int) -> None:
        """A client has resent commands that it had sent to an earlier leader."""
        if self.election_record is not None:
            self.election_record.commands_resent(count)

    def client_record(self, client_id: str) -> ClientRecord | None:
        """Return a client's record in the replicated state."""
        return self.replica.clients.get(client_id)

    def admitted(self, commands: bytes) -> bytes:
        """Return a client's commands as the active rules allow them. Raises TooNew."""
        return self.upgrades.admitted(commands, self.term)

    def set_short_disks(self, nodes: tuple[int, ...]) -> None:
        """On the leader: tell the service through the log whose disks are nearly full."""
        if commands := self.service.short_disk_commands(nodes):
            self.submit_own(*commands)

    def restate(self) -> None:
        """Let the service repeat its state for a reader that has missed events."""
        if not self.is_ready:
            raise ValueError(f"node {self.node_id} {NOT_LEADING}: try again")
        self.submit_own(*self.service.restating_commands())

    # --- the log ---

    def _committed(self) -> None:
        self.leadership.committed()

    def _may_take_long(self) -> bool:
        return self.leadership.may_take_long()

    def _apply(self, index: int, term: int, payload: bytes) -> None:
        """A committed batch, on every node, in log order."""
        if self.raft.is_ready:
            self.leadership.apply_and_publish(index, term, payload)
        else:
            self.clock.log_reached(self.applier.apply(index, term, payload).time_ns)
        self.applier.collect_garbage_if_due()

    # --- peers ---

    def _peer_connected(self, peer_id: int) -> None:
        self.availability.send(peer_id)
        self.repair.peer_connected()
        if self.election_record is not None:
            self.election_record.connected(peer_id)

    def _received(self, peer_id: int, message: Message) -> None:
        """Process a message that is not about the log."""
        if message["type"] == "availability":
            self.availability.received(message["tally"])
        elif message["type"] not in ("elections", "ended_term"):
            self.repair.handle(peer_id, message)
        elif self.election_record is not None:
            self.election_record.received(message)

    # --- roles ---

    def _members_changed(self, before: Membership, now: Membership) -> None:
        self._make_site_if_due()
        self.changes.look_soon()
        self.clients.members_changed()
        if now.has_removed(self.node_id):
            self._on_removed(f"node {self.node_id} has been removed from the exchange")

    def _role_changed(self) -> None:
        """A new leader takes its role once it has applied all that its predecessor may have
        published."""
        before = self.role
        following = NodeRole.STANDBY if self.raft.is_standby else NodeRole.FOLLOWER
        if self.raft.observer is not None:
            following = NodeRole.OBSERVER
        self.role = role = NodeRole.LEADER if self.raft.is_ready else following
        if role is not before:
            logger.info("role: %s -> %s (term %d)", before, role, self.raft.term)
            for sink in self.applier.sinks.values():
                sink.on_role(role)
            if before is NodeRole.LEADER:
                self.availability.end()
                self.leadership.end()
            elif role is NodeRole.LEADER:
                self.leadership.begin()
                self.availability.begin()
                self.changes.look_soon()
        if self.election_record is not None:
            self.election_record.role_changed(
                takes_orders=role is NodeRole.LEADER, is_first_start=self.replica.is_blank()
            )
        self.leadership.check_own_clock()
