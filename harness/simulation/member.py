"""One simulated node: its disk survives crashes, and each start runs the real code on it."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any, ClassVar

from replicated_exchange import native
from replicated_exchange.cluster.applier import CommandKeeper
from replicated_exchange.cluster.client_port.port import ClientPort
from replicated_exchange.cluster.codec import ClientFrame, CodecError, pack
from replicated_exchange.cluster.consensus.guard import SafetyViolation
from replicated_exchange.cluster.consensus.member import Consensus
from replicated_exchange.cluster.consensus.raft import RaftCore
from replicated_exchange.cluster.core import NodeCore, SitePart
from replicated_exchange.cluster.interface import AppliedBatch, EventSink
from replicated_exchange.cluster.machine.forks import ChildFailed, Done
from replicated_exchange.cluster.members.identity import Introductions
from replicated_exchange.cluster.node.fast_path_parts import add_fast_path
from replicated_exchange.cluster.repair.evidence import open_repaired
from replicated_exchange.cluster.repair.pace import ON_SUSPICION
from replicated_exchange.cluster.settings import NodeSettings
from replicated_exchange.cluster.snapshots.node_storage import NodeStorage
from replicated_exchange.cluster.snapshots.replay_process import Replayed, replay
from replicated_exchange.cluster.snapshots.store import (
    DamagedSnapshot,
    SnapshotStore,
    decode_snapshot,
    encode_snapshot,
)
from replicated_exchange.cluster.storage.day_files import DayFiles, UnsyncedDayFiles
from replicated_exchange.cluster.storage.event_store import EventStore, EventStoreError
from replicated_exchange.cluster.storage.journal import FlushDone, FlushJob, Journal
from replicated_exchange.cluster.storage.marker import counts_as_voter, find_marker
from replicated_exchange.cluster.storage.segment import MARK_BYTES, SUFFIX, DamagedLog, JournalError
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.harness.simulation.disk import PowerLoss, SimulatedDisk
from replicated_exchange.harness.simulation.disk_log import DiskLog
from replicated_exchange.harness.simulation.network import Fabric, SimulatedNetwork
from replicated_exchange.harness.simulation.options import FOLDERS, NOWHERE, Options, with_members
from replicated_exchange.harness.simulation.world import EPOCH_NS, Life, Violation, World


class Watch:
    """Receives a member's actions; the checks implement it."""

    def applied(self, member: SimulatedNode, batch: AppliedBatch) -> None:
        """A batch was applied."""

    def stamped(self, member: SimulatedNode, time_ns: int) -> None:
        """A leader gave a batch this time."""

    def stands(self, member: SimulatedNode) -> None:
        """The member is going to ask for votes."""

    def takes_part(self, member: SimulatedNode) -> None:
        """The member has started, or has changed its epoch or its part."""

    def committed(self, member: SimulatedNode, index: int) -> None:
        """The member's commit index; reported repeatedly."""

    def sent(self, member: SimulatedNode, peer_id: int, message: dict[str, Any]) -> None:
        """A raft message left."""

    def flushed(self, member: SimulatedNode, job: FlushJob) -> None:
        """A flush is on the disk."""

    def publishes_snapshot(self, member: SimulatedNode, index: int) -> None:
        """The member is going to give its own snapshot its name."""

    def crashed(self, member: SimulatedNode, unfinished: FlushJob | None) -> None:
        """The process ended; of a flush that was under way any part may be on the disk."""

    def wiped(self, member: SimulatedNode) -> None:
        """The member's disk is empty."""

    def started(self, member: SimulatedNode, storage: NodeStorage, *, interrupted: bool) -> None:
        """The member has read its disk. `interrupted`: not for the first time since it ended."""


class SimulatedNode:
    """A node that can be crashed and started again."""

    fast_path_class: ClassVar[Any] = native.core.FastPath if native.IS_COMPILED else None
    """The class of the fast path of all nodes; with None they run in Python alone."""
    folders: ClassVar = FOLDERS
    repair_pace: ClassVar = ON_SUSPICION

    def __init__(
        self, node_id: int, world: World, fabric: Fabric, watch: Watch, options: Options
    ) -> None:
        self.node_id = node_id
        self.world = world
        self.fabric = fabric
        self.watch = self._own_watch = watch
        self.disk = SimulatedDisk(random.Random(world.rng.random()))
        self.slow_disk_until_s = 0.0
        self.slow_for_good_s = options.slow_disks_s
        self.disk_hangs = False
        self.clock_offset_ns = 0
        self.long_entries: dict[int, float] = {}
        """For how many seconds it is going to be busy with an entry, by log index; once each."""
        self.core: NodeCore | None = None
        self.port: ClientPort | None = None
        self.journal: Journal | None = None
        self.runtime: MemberRuntime | None = None
        self.lives = 0
        self.is_starting = False
        """Whether it is replaying committed entries, before it connects to the others."""
        self.flipped = ""
        """A file in which a bit flipped while the node was down."""
        self._has_noticed = False
        own = replace(options.nodes, node_id=node_id, observer_ids=options.observers)
        self.settings = with_members(own, options.members)
        self.service: type[ExchangeService] = ExchangeService
        """The program of its next start."""
        self.is_too_old: Callable[[BaseException], bool] = lambda error: False
        """Whether this error has rightly stopped a program that does not know the log's rules."""
        self.make_site: Callable[[NodeStorage, NodeCore], SitePart] | None = None
        self._was_interrupted = False
        self.keeps_backups = False
        self.backup: tuple[SimulatedDisk, DiskLog] | None = None
        """A copy of the folder as it was at the latest start, and what its log held."""
        self.own_disk: SimulatedDisk | None = None
        """Its own disk, while another exchange's folder is in its place."""
        self.own_settings: NodeSettings | None = None
        """Its own settings, while it runs with others."""

    @property
    def is_up(self) -> bool:
        return self.core is not None

    @property
    def is_voter(self) -> bool:
        """Whether it may vote, or may once it is up again (cluster/consensus/election.py)."""
        if self.core is not None:
            return self.core.raft.elections.may_vote
        return counts_as_voter(find_marker(self.disk, FOLDERS.wal))

    @property
    def is_leader(self) -> bool:
        """Whether it leads and takes orders."""
        return self.core is not None and self.core.is_ready

    @property
    def observes(self) -> bool:
        return self.core is not None and self.core.raft.observer is not None

    def set_observing(self, observes: bool) -> None:
        """Let a running voter observe, or vote again."""
        if self.core is not None and observes != self.observes:
            self._report("changes of part", " observes" if observes else " votes again")
            self.core.raft.reconfigure(self.core.raft.voters, observes=observes)

    def flush_latency_s(self) -> float:
        """How long the next flush takes."""
        rng = self.world.rng
        if self.world.now_s < self.slow_disk_until_s:
            return rng.uniform(0.02, 0.5)
        if self.slow_for_good_s:
            return rng.uniform(0.5, 1.0) * self.slow_for_good_s
        return rng.uniform(0.0001, 0.0006)

    # --- life and death ---

    def start(self) -> None:
        """Start the process on what its disk holds, unless it runs."""
        if self.is_up:
            return
        self.lives += 1
        runtime = self.runtime = MemberRuntime(self)
        may_fail = self.disk.fail_in is not None  # a disk that fails once is well again after it
        try:
            self._open(runtime)
        except PowerLoss:
            self.power_lost()
        except (JournalError, EventStoreError, OSError, CodecError) as error:
            if self.is_too_old(error):
                self._end()
            elif self.is_mistaken and "belongs to" in str(error):
                self._report("mistaken starts refused", f" refuses to start: {error}")
                self._end()
            elif may_fail:
                self._report("starts on a bad disk", f" cannot start: {error}")
                self._end()
                self.start_after(0.2)
            else:
                raise

    def _report(self, statistic: str, note: str) -> None:
        """Count an event, and add it to the trace."""
        self.world.count(statistic)
        self.world.note("node %d%s", self.node_id, note)

    def start_after(self, delay_s: float) -> None:
        """Start later, unless the node runs by then."""
        self.world.after(delay_s, self.start)

    def _open(self, runtime: MemberRuntime) -> None:
        """As cluster/node/node.py does it."""
        was_interrupted, self._was_interrupted = self._was_interrupted, True
        identity = self.settings.identity
        storage = open_repaired(self._storage, self.disk, self.folders, self.node_id, identity)
        self._was_interrupted = False
        self._opened(storage)
        sinks, keeper, day_files = self._consumers(storage)
        self.journal = storage.journal
        if self.keeps_backups and self.own_disk is None:
            self.backup = self.disk.copy(), DiskLog.of(storage.journal)
        if storage.installed is not None:
            self.world.count("snapshots installed")
            if self.node_id in self.settings.observer_ids:
                self.world.count("snapshots installed by observers")
        self.watch.started(self, storage, interrupted=was_interrupted)
        self._watch_commits(self.journal)
        self._watch_events(storage.events)
        self._watch_snapshots(storage.snapshots)
        core = NodeCore(
            self.settings,
            sinks,
            storage,
            runtime,
            replay=self._replay,
            restart=self._restart,
            keeper=keeper,
            repair_pace=self.repair_pace,
            on_fatal=self.fatal,
            make_site=self.make_site and partial(self.make_site, storage),
            on_removed=lambda why: self._stop_as_removed(runtime),
            wall_clock_ns=lambda: EPOCH_NS + int(self.world.time() * 1e9) + self.clock_offset_ns,
            steady_clock_ns=lambda: int(self.world.time() * 1e9),
            rng=random.Random(self.world.rng.random()),
        )
        self._watch_leading(core)
        self._watch_part(core.raft)
        self.port = ClientPort(core, storage.events, _no_answer, NOWHERE, runtime)
        if SimulatedNode.fast_path_class is not None:
            add_fast_path(
                core, self.port, runtime, watch=_WayWatch(self), kind=SimulatedNode.fast_path_class
            )
        self.core = core
        self.is_starting = True
        for _ in core.start(self.port, day_files).__await__():
            pass  # it waits for nothing but the next turn of a loop
        self.is_starting = False
        self.watch.takes_part(self)
        self.world.note(
            "node %d started on the snapshot after %d, log %d to %d",
            self.node_id,
            storage.base_index,
            self.journal.first_index,
            self.journal.last_index,
        )

    def _storage(self) -> NodeStorage:
        try:
            return NodeStorage(
                self.service,
                self.disk,
                self.folders,
                node_id=self.node_id,
                configured=self.settings.identity,
                segment_bytes=self.settings.segment_bytes,
            )
        except (DamagedLog, DamagedSnapshot) as error:
            self._found_damage(error)
            raise

    def _found_damage(self, error: JournalError) -> None:
        """The node is going to set its journal aside, which must never follow from a mere crash."""
        if not (self.flipped and self.flipped in str(error)):
            raise Violation(f"node {self.node_id} has lost its log: {error}") from error
        self._report("flipped bits noticed", f" finds damage: {error}")
        self._has_noticed = True
        self.watch.wiped(self)

    def _opened(self, storage: NodeStorage) -> None:
        if self.flipped and not self._has_noticed:
            raise Violation(
                f"node {self.node_id} does not see a bit that flipped in {self.flipped}"
            )
        self.flipped, self._has_noticed = "", False
        events = storage.events
        if self.own_disk is None and (events.first_event_seq > 1 or events.day_files.damaged()):
            raise Violation(f"node {self.node_id} has lost events: {events.day_files.listing()}")

    def _consumers(
        self, storage: NodeStorage
    ) -> tuple[dict[str, EventSink], CommandKeeper | None, list[DayFiles]]:
        """The node's sinks, its keeper, and their files."""
        return {}, None, []

    def _watch_commits(self, journal: Journal) -> None:
        note = journal.setRaftCommitIndex

        def watched(raftCommitIndex: int) -> None:
            note(raftCommitIndex)
            self.watch.committed(self, raftCommitIndex)

        journal.setRaftCommitIndex = watched  # type: ignore[method-assign]

    def _watch_leading(self, core: NodeCore) -> None:
        take_batch, new_core = core.sequencer.take_batch, core.raft._new_core

        def watched(now_ns: int, head: ClientFrame | None = None) -> bytes | None:
            payload = take_batch(now_ns, head)
            if payload is not None:
                self.watch.stamped(self, now_ns)
            return payload

        core.sequencer.take_batch = watched  # type: ignore[method-assign]
        self._watch_raft(core.raft._core)
        core.raft._new_core = partial(lambda **given: self._watch_raft(new_core(**given)))

    def _watch_part(self, raft: Consensus) -> None:
        reconfigure = raft.reconfigure

        def watched(voters: tuple[int, ...], *, observes: bool = False) -> None:
            reconfigure(voters, observes=observes)
            self.watch.takes_part(self)

        raft.reconfigure = watched  # type: ignore[method-assign]

    def _watch_raft(self, raft: RaftCore) -> RaftCore:
        campaign, may_take_long = raft.campaign, raft._may_take_long

        def watched_campaign() -> None:
            self.watch.stands(self)
            campaign()

        def may_take_longer() -> bool:
            return may_take_long() or self.has_long_entry(raft.applied_index)

        raft.campaign = watched_campaign  # type: ignore[method-assign]
        raft._may_take_long = may_take_longer
        return raft

    def _watch_events(self, events: EventStore) -> None:
        append = events.append

        def watched(batch: AppliedBatch) -> None:
            append(batch)
            self.applied(batch)

        events.append = watched  # type: ignore[method-assign]

    def has_long_entry(self, applied_index: int) -> bool:
        return any(index > applied_index for index in self.long_entries)

    def applied(self, batch: AppliedBatch) -> None:
        """The event store has taken a batch."""
        self.world.record(self.node_id, pack((*batch[:4], len(batch.events))))
        self.watch.applied(self, batch)
        seconds = self.long_entries.pop(batch.log_index, 0.0)
        if seconds and self.runtime is not None and not self.is_starting:
            self.world.note("node %d is busy for %.3f s", self.node_id, seconds)
            self.runtime.be_busy(seconds)

    def _watch_snapshots(self, snapshots: SnapshotStore) -> None:
        publish = snapshots.publish

        def watched(index: int) -> None:
            if self.runtime is not None and index in self.runtime.spoiled:
                raise Violation(f"node {self.node_id} counts a snapshot that does not load")
            self.watch.publishes_snapshot(self, index)
            publish(index)
            self._report("snapshots taken", f" took the snapshot after {index}")

        snapshots.publish = watched  # type: ignore[method-assign]

    def _replay(self, index: int, limit_s: float) -> Replayed:
        try:
            replayed = replay(self.service, self.disk, FOLDERS.wal, FOLDERS.snapshots, index)
        except JournalError as error:
            raise ChildFailed(str(error)) from error
        self._report("replay checks", f" replayed from {replayed.base_index} to {index}")
        return replayed

    def _restart(self, why: str) -> None:
        """Close and start again, as the process around a live node does."""
        self.world.note("node %d starts again: %s", self.node_id, why)
        self._end()
        self.start_after(0.001)

    def _stop_as_removed(self, runtime: MemberRuntime) -> None:
        self._report("removed nodes stopped", " stops, because it has been removed")
        runtime.call_soon(self._end)

    def crash(self, *, power_loss: bool) -> None:
        """Kill the process. With a power loss, unsynced writes may be lost, torn or reordered."""
        if self.core is None or self.journal is None or self.runtime is None:
            return
        journal, thread = self.journal, self.runtime.disk_thread
        job = None if thread is None else thread.running
        self._end()
        if job is not None and self._interrupt(lambda: journal.flush_run(job), calls=4):
            self.world.count("torn writes")
        for work in self.runtime.jobs:
            if self._interrupt(work, calls=24):
                self.world.count("snapshots interrupted")
        if power_loss:
            self.disk.lose_power()
            self._report("power losses", " crashed (power)")
        else:
            self._report("kills", " crashed")

    def wipe(self) -> None:
        """The disk is lost, and replaced by an empty one."""
        self.crash(power_loss=False)
        self.watch.wiped(self)
        self.flipped, self._has_noticed = "", False
        self.disk = SimulatedDisk(random.Random(self.world.rng.random()))
        self._report("disks lost", " lost its disk")

    @property
    def is_mistaken(self) -> bool:
        """Whether it is started on another folder, or with other settings, than its own."""
        return self.own_disk is not None or self.own_settings is not None

    def put_foreign_disk(self, disk: SimulatedDisk) -> None:
        """Give the node another exchange's folder, and suspend its checks."""
        self.own_disk, self.disk = self.disk, disk
        self.watch = Watch()

    def take_back_what_is_its_own(self) -> None:
        """Restore the node's own folder and settings."""
        if self.own_disk is not None:
            self.disk, self.own_disk = self.own_disk, None
            self.watch = self._own_watch
        if self.own_settings is not None:
            self.settings, self.own_settings = self.own_settings, None

    def flip_bit(self) -> None:
        """Flip one bit of the journal. The bit lies before the last synced mark, because later
        damage cannot be told from a torn end (cluster/storage/segment.py)."""
        synced_bytes = {
            name: self.disk.filled_before(name) - MARK_BYTES
            for name in sorted(self.disk.names)
            if Path(name).parent == FOLDERS.wal
            and name.endswith(SUFFIX)
            and self.disk.filled_before(name) > MARK_BYTES
        }
        if synced_bytes:
            self.flipped = name = self.world.rng.choice(list(synced_bytes))
            self.disk.flip_bit(name, synced_bytes[name], self.disk.random)
            self._report("flipped bits", f": a bit flipped in {name}")

    def damage_snapshot(self) -> None:
        """Flip one bit of the newer of two snapshots."""
        store = SnapshotStore(self.disk, FOLDERS.snapshots)
        if len(indexes := store.indexes()) >= 2:
            path = store.path(indexes[-1])
            self.disk.flip_bit(path.as_posix(), self.disk.file_size(path), self.world.rng)
            self._report("snapshots damaged", f": a bit flipped in {path}")

    def _interrupt(self, work: Callable[[], object], calls: int) -> bool:
        """Run any part of some disk work that was under way; return whether it was cut short."""
        self.disk.failure = PowerLoss()
        self.disk.fail_in = self.world.rng.randrange(calls)
        try:
            work()
        except PowerLoss:
            return True
        except OSError, ChildFailed:
            pass  # it would have failed anyway, such as a read of a removed file
        finally:
            self.disk.heal()
        return False

    def take_snapshot(self) -> None:
        """As an operator asks for it; nothing happens when one is under way or nothing is new."""
        if self.core is None:
            return
        try:
            self.core.snapshots.take()
        except ValueError:
            return
        except Exception as error:
            self.fatal(error)

    def _end(self) -> None:
        assert self.runtime is not None
        if self.runtime.disk_thread is not None:
            self.watch.crashed(self, self.runtime.disk_thread.unfinished)
        self.runtime.end()
        self.fabric.leave(self.node_id)
        if self.port is not None:
            for connection in self.port.connections:
                connection.abort()
        self.core = self.port = None
        self.disk.locked = False

    def fatal(self, error: BaseException) -> None:
        """The node stopped itself. Only a broken disk may cause that."""
        if isinstance(error, PowerLoss):
            self.power_lost()
            return
        if self.is_too_old(error):
            self._end()
            return
        is_of_disk = isinstance(error, (OSError, UnsyncedDayFiles))
        if not is_of_disk and not isinstance(error.__cause__, OSError):
            kind = "safety rule" if isinstance(error, SafetyViolation) else "bug"
            raise Violation(f"node {self.node_id} stopped, {kind}: {error!r}") from error
        self._report("disk failures", f" stopped: {error}")
        self._end()
        if self.world.rng.random() < 0.5:
            self.disk.lose_power()
        else:  # only the process restarts, so unsynced data is still readable
            self.world.count("starts after a failed sync")
            self.disk.heal()
        # The operator restarts it, even if a long pause delayed the failure until after healing.
        self.start_after(0.5)

    def power_lost(self) -> None:
        """In the middle of a call to the disk."""
        self._report("power losses in a call", " lost its power in a call to the disk")
        self._end()
        self.disk.lose_power()
        self.start_after(0.05)


@dataclass
class _WayWatch:
    """Gets the steps of the fast path that the `_watch` methods of a SimulatedNode cannot see."""

    member: SimulatedNode

    def committed(self, index: int) -> None:
        self.member.watch.committed(self.member, index)

    def stamped(self, time_ns: int) -> None:
        self.member.watch.stamped(self.member, time_ns)

    def applied(self, batch: AppliedBatch) -> None:
        self.member.world.steady_entries += 1
        self.member.applied(batch)

    def may_take_long(self) -> bool:
        core = self.member.core
        return core is not None and self.member.has_long_entry(core.raft.applied_index)


class MemberRuntime(Life):
    """cluster.runtime.Runtime of one life of one member."""

    def __init__(self, member: SimulatedNode) -> None:
        super().__init__(member.world)
        self._member = member
        self.disk_thread: _DiskThread | None = None
        self.end_of_wire: SimulatedNetwork | None = None
        self.jobs: list[Callable[[], object]] = []
        """Work beside the loop that is not done yet; a crash may come in the middle of it."""
        self._kills = 0
        self.spoils_snapshots = False
        """Whether the children write snapshots that have valid checksums and do not load."""
        self.spoiled: set[int] = set()
        """The log indexes at which the last draft is such a snapshot."""

    def flusher(self, journal: Journal, done: FlushDone) -> _DiskThread:
        self.disk_thread = _DiskThread(self._member, self, journal, done)
        return self.disk_thread

    def background(
        self, work: Callable[[], Any], done: Callable[[Any, BaseException | None], None]
    ) -> None:
        def run() -> None:
            if not self.alive:
                return
            self.jobs.remove(work)
            try:
                self._world.after(0.0, tell, work(), None, life=self)
            except PowerLoss:
                self._member.power_lost()
            except Exception as error:
                self._world.after(0.0, tell, None, error, life=self)

        def tell(result: object, error: BaseException | None) -> None:
            try:
                done(result, error)
            except Exception as raised:  # as the loop of a live node does
                self._member.fatal(raised)

        self.jobs.append(work)
        longest_s = 0.2 if self._world.rng.random() < 0.05 else 0.002
        self._world.after(longest_s * self._world.rng.random(), run)

    def fork(
        self,
        purpose: str,
        read: Callable[[], Iterable[Any]],
        work: Callable[[Iterable[Any]], Any],
        done: Done,
    ) -> None:
        """The state is read at once, because there is no copy of the memory."""
        values, kills = list(read()), self._kills
        if purpose == "snapshot":
            snapshot = decode_snapshot(b"".join(values), FOLDERS.snapshots)
            self.spoiled.discard(snapshot.header.log_index)
            if self.spoils_snapshots:
                self._world.count("snapshots spoiled")
                self.spoiled.add(snapshot.header.log_index)
                values = list(encode_snapshot(snapshot.header, list(snapshot.parts)[:-1]))

        def child() -> Any:
            if self._kills == kills:
                return work(values)
            self._world.count("children killed")
            return work(_cut_short(values[: self._world.rng.randint(0, len(values))]))

        self.background(child, done)

    def kill_children(self) -> None:
        """End the running children at any point of their work, as the kernel does for memory."""
        self._kills += 1

    def network(
        self, settings: NodeSettings, members: Introductions, **callbacks: Callable[..., None]
    ) -> SimulatedNetwork:
        member = self._member
        self.end_of_wire = SimulatedNetwork(
            member.fabric,
            settings.node_id,
            self,
            members,
            on_send=lambda peer_id, message: member.watch.sent(member, peer_id, message),
            **callbacks,
        )
        return self.end_of_wire


@dataclass
class _DiskThread:
    """cluster.runtime.Flusher: a flush takes a drawn time; its effects happen at the end of it."""

    member: SimulatedNode
    life: Life
    journal: Journal
    done: FlushDone
    running: FlushJob | None = None
    unfinished: FlushJob | None = None
    """A job of which any part may be on the disk: the running one, or one that failed."""

    def submit(self, job: FlushJob) -> None:
        self.running = self.unfinished = job
        self.member.world.after(self.member.flush_latency_s(), self._finish)

    def run(self, job: FlushJob) -> None:
        """Write, sync and report now. Pauses model a node that a slow disk blocks."""
        if self.member.disk_hangs:
            self.submit(job)
        else:
            way = None if self.member.core is None else self.member.core.raft.fast_path
            self.done(job, self._write(job, getattr(way, "write", None)))

    def close(self) -> None:
        self.running = None

    def _finish(self) -> None:
        # The disk continues while the process is paused, and stops when it ends.
        job, world = self.running, self.member.world
        if not self.life.alive or job is None:
            return
        if self.member.disk_hangs:
            world.after(0.05, self._finish)
        else:
            world.after(0.0, self.done, job, self._write(job), life=self.life)

    def _write(
        self, job: FlushJob, compiled: Callable[[FlushJob], None] | None = None
    ) -> Exception | None:
        self.running, self.unfinished = None, job
        self.member.world.record(self.member.node_id, job.data)
        try:
            (compiled or self.journal.flush_run)(job)
        except Exception as error:
            return error
        self.unfinished = None
        self.member.watch.flushed(self.member, job)  # before the process knows
        return None


def _cut_short(values: list[Any]) -> Iterable[Any]:
    yield from values
    raise ChildFailed("its process ended with signal 9")


def _no_answer(sink: str, request: Any) -> Any:
    raise ValueError("a simulated node answers no queries")
