"""Keeps the notes of a running node's damage, starts each repair, and ends the note afterwards.

part           the good copy comes from
events, itch   any node, block by block (items.py)
snapshots      the state in memory: the node takes new ones
journal        the memory too: two new snapshots make the damaged file superfluous. After a
               start without that memory, from the leader (evidence.py)
state          the leader, after the node has set its files aside (comparison.py)
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial
from typing import Final, Protocol

from replicated_exchange.cluster.applier import Applier
from replicated_exchange.cluster.clocks.routine import heartbeat_timers, poll_timers
from replicated_exchange.cluster.codec import MARK_STATE, ClientFrame, pack_commands
from replicated_exchange.cluster.consensus.member import Consensus
from replicated_exchange.cluster.leader.leadership import Leadership
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.identity import Introductions
from replicated_exchange.cluster.node_status import RepairFacts
from replicated_exchange.cluster.repair.comparison import Comparison, Verdict
from replicated_exchange.cluster.repair.evidence import (
    JOURNAL,
    SNAPSHOTS,
    STATE,
    Evidence,
    Scope,
)
from replicated_exchange.cluster.repair.items import ItemRepair
from replicated_exchange.cluster.repair.pace import RepairPace
from replicated_exchange.cluster.repair.scrub import Scrub, Target
from replicated_exchange.cluster.repair.wrong_events import first_wrong_event
from replicated_exchange.cluster.replication.hash_points import COMPARED_MARK, StateHashes
from replicated_exchange.cluster.replication.member_view import MemberView
from replicated_exchange.cluster.replication.replica import Replica, StateMark
from replicated_exchange.cluster.runtime import Message, Runtime, Timer
from replicated_exchange.cluster.snapshots.maker import snapshot_bytes
from replicated_exchange.cluster.snapshots.node_storage import NodeStorage
from replicated_exchange.cluster.snapshots.store import DamagedSnapshot
from replicated_exchange.cluster.storage import marker
from replicated_exchange.cluster.storage.damage import (
    NOTE_PREFIX,
    Damage,
    clear_damage,
    note_damage,
    noted_damage,
)
from replicated_exchange.cluster.storage.day_files import DayFiles, check_file
from replicated_exchange.cluster.storage.disk import is_full
from replicated_exchange.cluster.storage.segment import JournalError, SegmentFile, check_segment
from replicated_exchange.cluster.storage.synced_end import SyncedEnd, end_of, write_synced_end

REPORTS: Final = "reports"
"""The part for wrong events that have left the node. Only an operator ends its note."""
_RUNBOOK: Final = "'State hashes differ' in docs/operate/runbooks-nodes.md"

logger = system.logger(__name__)


class StatesDiffer(JournalError):
    """No state has a majority, so no node may serve."""


class Host(Protocol):
    """cluster.core.NodeCore, as far as the repair needs it."""

    node_id: int
    raft: Consensus
    replica: Replica
    applier: Applier
    members: MemberView
    membership: Introductions
    hashes: StateHashes
    leadership: Leadership

    @property
    def is_ready(self) -> bool: ...
    @property
    def waits_for(self) -> str: ...
    def set_voter(self, may_vote: bool) -> None: ...


class _Peers:
    def __init__(self, core: Host) -> None:
        self._core = core

    @property
    def all(self) -> list[int]:
        return [each.id for each in self._core.members.known.nodes if each.id != self._core.node_id]

    @property
    def reachable(self) -> list[int]:
        """A node of an earlier release would close the connection. The leader comes last."""
        met, raft = self._core.membership.met, self._core.raft
        able = (peer for peer in raft.links.connected if peer in met and met[peer].repairs)
        return sorted(able, key=lambda peer: peer == raft.leader_id)

    def send(self, peer_id: int, message: Message) -> None:
        self._core.raft.links.send(peer_id, message)


class NodeRepair:
    """`restart(why)` must close the node, and start it again on its folder."""

    def __init__(
        self,
        core: Host,
        storage: NodeStorage,
        runtime: Runtime,
        pace: RepairPace,
        restart: Callable[[str], None],
    ) -> None:
        self._core, self._storage, self._runtime = core, storage, runtime
        self._pace, self._restart = pace, restart
        self._disk, self._top = storage.disk, storage.folders.top
        self._evidence = Evidence(storage.disk, storage.folders)
        self._peers = _Peers(core)
        self._notes: dict[str, Damage] = {}
        self._unwritten: set[str] = set()
        """The parts whose notes wait for room on the disk."""
        self._day_files: dict[str, list[DayFiles]] = {}
        self._bad_segments: list[SegmentFile] = []
        self._confirmations = 0
        """Marks at which a majority has confirmed this node's state."""
        self._confirmed_index = 0
        self._is_in_doubt = False
        self._marked_s = runtime.time()
        self._timer: Timer | None = None
        self._synced_end: SyncedEnd | None = None
        self._is_condemned = self._is_comparing_events = self._is_recording = False
        or_fail = core.raft.or_fail
        self._comparison = Comparison(
            core.node_id,
            core.replica.service.rules_version,
            lambda: core.raft.voters,
            self._peers,
            partial(or_fail, self._judged),
        )
        parts = (JOURNAL, SNAPSHOTS, *storage.folders.day)
        self._scrub = Scrub(storage.disk, runtime, pace, parts, self._targets, or_fail)
        self._by_prefix: dict[str, DayFiles] = {}
        self._items = ItemRepair(
            self._by_prefix,
            self._flush,
            self._evidence,
            self._peers,
            runtime,
            pace,
            core.raft.snapshots.sender.files_changed,
            or_fail,
        )
        self._parts = (*parts, STATE, REPORTS)

    def start(self, day_files: Iterable[DayFiles]) -> None:
        """Call with the open day files, once the journal is replayed."""
        self._by_prefix |= {each.kind.prefix: each for each in day_files}
        for part, folder in self._storage.folders.day.items():
            self._day_files[part] = [f for f in self._by_prefix.values() if f.directory == folder]
        self._core.hashes.on_compared = self._hashed
        self._core.raft.or_fail(self._look)
        self._scrub.start()

    def stop(self) -> None:
        self._core.hashes.on_compared = lambda mark, commands: None
        self._scrub.close()
        self._items.close()
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None

    def close(self) -> None:
        """Call after `stop`, once the node has left the cluster and closed its journal."""
        for segment in self._storage.journal.segments[-1:]:
            write_synced_end(self._disk, segment.path, end_of(segment))
        if self._is_condemned:
            self._keep_wrong_state()

    def handle(self, peer_id: int, message: Message) -> None:
        if self._timer is not None:
            part = self._comparison if message["type"] == "state_hash" else self._items
            part.handle(peer_id, message)

    def peer_connected(self) -> None:
        self._items.peer_connected()

    def status(self) -> RepairFacts:
        """Facts for `exchange status` and the metrics."""
        notes = (
            n._replace(remedy=n.remedy or self._obstacle(n.part)) for n in self._notes.values()
        )
        return {
            "damage": dict.fromkeys(self._parts, "") | {n.part: n.sentence() for n in notes},
            "scrub_pass_count": self._scrub.passes,
            "confirmed_state_count": self._confirmations,
        }

    def _obstacle(self, part: str) -> str:
        if part == STATE and self._is_in_doubt:
            return "No majority decides which state is right: start the voters that are down"
        if part in (JOURNAL, STATE) and self._core.waits_for:
            return f"The repair waits, because {self._core.waits_for}"
        if part in (JOURNAL, SNAPSHOTS) and (problem := self._core.raft.snapshots.keeper.problem):
            return f"The repair waits, because {problem}"
        paths = (each.path for files in self._day_files.get(part, ()) for each in files.damaged())
        return next(filter(None, map(self._items.remedies.get, paths)), "")

    # --- notes ---

    def _look(self) -> None:
        again = partial(self._core.raft.or_fail, self._look)
        self._timer = poll_timers(self._runtime).call_later(self._pace.look_s, again)
        self._read_notes()
        for part, some in self._day_files.items():
            for each in [each for files in some for each in files.damaged()][:1]:
                self._report(Damage(part, each.damage))
        if cause := self._storage.snapshots.damage:
            self._storage.snapshots.damage = ""
            self._report(Damage(SNAPSHOTS, cause))
        self._items.look()
        self._renew()
        for part in [*self._notes]:
            if part not in self._scrub.suspected and self._is_whole(part):
                self._end_note(part)
        self._mark_if_due()
        self._record_synced_end()

    def _read_notes(self) -> None:
        """A note that this process has not written is of an earlier run or of another program."""
        for part in [*self._unwritten]:
            self._write(self._notes[part])
        found = noted_damage(self._disk, self._top)
        for part in sorted(found.keys() - self._notes.keys()):
            self._scrub.suspect(part)
        self._notes = found | {part: self._notes[part] for part in self._unwritten}

    def _report(self, damage: Damage) -> None:
        if damage.part not in self._notes:
            logger.error("%s", damage.sentence())
            self._notes[damage.part] = damage
            self._write(damage)

    def _write(self, damage: Damage) -> None:
        self._unwritten.add(damage.part)
        try:
            note_damage(self._disk, self._top, damage)
        except OSError as error:
            if not is_full(error):
                raise
        else:
            self._unwritten.remove(damage.part)

    def _is_whole(self, part: str) -> bool:
        raft = self._core.raft
        has_caught_up = raft.observer.has_caught_up if raft.observer else raft.elections.may_vote
        if part == JOURNAL:
            return has_caught_up and not self._bad_segments
        if part == SNAPSHOTS:
            return self._has_spare_snapshot()
        if part == STATE:
            is_confirmed = self._confirmed_index > 0 or not self._pace.compare_s
            return has_caught_up and is_confirmed and not self._is_in_doubt
        return part in self._day_files and not any(map(DayFiles.damaged, self._day_files[part]))

    def _end_note(self, part: str) -> None:
        if part != STATE:
            self._repaired(part)
        elif not self._is_comparing_events:
            self._is_comparing_events = True
            self._flush()
            folders = self._evidence.folders.events, self._storage.folders.events
            self._disk.make_directory(folders[0])
            done = partial(self._core.raft.or_fail, self._compared_events)
            compare = partial(first_wrong_event, self._disk, *folders)
            self._runtime.fork("events", tuple, lambda _: compare(), done)

    def _compared_events(self, first_wrong: int | None, error: BaseException | None) -> None:
        self._is_comparing_events = False
        if self._timer is None or error is not None or STATE not in self._notes:
            return
        if first_wrong:
            cause = f"a wrong state gave this node's readers other events from {first_wrong} on"
            remedy = f"Follow {_RUNBOOK}. Then {self._ending(REPORTS)}"
            self._report(Damage(REPORTS, cause, remedy))
        self._repaired(STATE)

    def _ending(self, part: str) -> str:
        return f"delete the note {self._top / f'{NOTE_PREFIX}{part}'}"

    def _repaired(self, part: str) -> None:
        del self._notes[part]
        self._unwritten.discard(part)
        if part in (JOURNAL, STATE) and not self._notes.keys() & {STATE, REPORTS}:
            self._evidence.drop_old_day_files()
        clear_damage(self._disk, self._top, part)
        logger.info("the damaged %s is repaired", part)

    def _flush(self) -> None:
        self._core.applier.day_files(self._core.raft.applied_index)

    # --- journal and snapshots ---

    def _record_synced_end(self) -> None:
        for segment in self._storage.journal.segments[-1:]:
            end = end_of(segment)
            if end != self._synced_end and not self._is_recording:
                self._synced_end, self._is_recording = end, True
                write = partial(write_synced_end, self._disk, segment.path, end)
                self._runtime.background(write, self._recorded)

    def _recorded(self, _: None, error: BaseException | None) -> None:
        self._is_recording = False

    def _has_spare_snapshot(self) -> bool:
        """Whether the node could still start if its newest snapshot were damaged."""
        return self._storage.journal.first_index <= 1 or len(self._storage.snapshots.indexes()) > 1

    def _renew(self) -> None:
        """Take snapshots until the damaged files are superfluous. The journal is trimmed up to the
        older of two snapshots."""
        journal = self._storage.journal
        segments = journal.segments
        self._bad_segments = [each for each in self._bad_segments if each in segments]
        is_due = SNAPSHOTS in self._notes and not self._has_spare_snapshot()
        for each in self._bad_segments[-1:]:
            if each is segments[-1]:
                journal.end_segment()
            elif journal.first_index <= each.highest_index < self._core.raft.applied_index:
                is_due = True
        if is_due:
            self._core.raft.snapshots.keeper.take_at_once()

    def _targets(self, part: str) -> Iterator[Target]:
        journal, snapshots = self._storage.journal, self._storage.snapshots
        if part == JOURNAL:
            self._check_marker()
            for segment in journal.segments:
                if segment not in self._bad_segments:
                    size = segment.used_bytes
                    check = partial(check_segment, size=size)
                    yield Target(segment.path, size, check, partial(self._bad_segment, segment))
        elif part == SNAPSHOTS:
            if journal.first_index > 1 and not snapshots.indexes():
                self._report(Damage(SNAPSHOTS, f"{snapshots.directory}: the files are missing"))
            for index in snapshots.indexes():
                with suppress(FileNotFoundError):
                    path, check = snapshots.path(index), partial(snapshots.check_in_steps, index)
                    size = self._disk.file_size(path)
                    yield Target(path, size, check, partial(self._bad_snapshot, index))
        for files in self._day_files.get(part, ()):
            for each in files.listing():
                if not each.damage:
                    check = partial(check_file, files.kind, each)
                    yield Target(
                        each.path, each.size, check, partial(files.mark_damaged, each.first)
                    )

    def _check_marker(self) -> None:
        wal = self._storage.folders.wal
        try:
            is_lost = marker.find_marker(self._disk, wal) is None
        except marker.DamagedMarker:
            self._evidence.keep_copy(wal / marker.FILE_NAME)
            is_lost = True
        if is_lost and self._core.raft.elections.may_vote:
            self._report(Damage(JOURNAL, f"{wal / marker.FILE_NAME}: damaged or missing"))
            self._core.set_voter(True)

    def _bad_segment(self, segment: SegmentFile, cause: str) -> None:
        journal = self._storage.journal
        is_needed = segment is journal.segments[-1] or segment.highest_index >= journal.first_index
        if is_needed:
            self._bad_segments = sorted([*self._bad_segments, segment], key=lambda s: s.number)
            self._report(Damage(JOURNAL, cause))
            self._runtime.background(
                partial(self._evidence.keep_copy, segment.path), lambda *_: None
            )

    def _bad_snapshot(self, index: int, cause: str) -> None:
        snapshots = self._storage.snapshots
        path = snapshots.path(index)
        with suppress(FileNotFoundError):  # it was pruned
            if index in snapshots.indexes():
                what = cause.removeprefix(f"{path}: ").removeprefix("damaged: ")
                snapshots.put_aside(index, DamagedSnapshot(path, what))

    # --- the state ---

    def _mark_if_due(self) -> None:
        core, now_s = self._core, self._runtime.time()
        is_due = self._pace.compare_s and now_s - self._marked_s >= self._pace.compare_s
        if is_due and core.is_ready and not core.hashes.running:
            self._marked_s = now_s
            core.leadership.submit(
                ClientFrame("", 0, 0, pack_commands([(MARK_STATE, COMPARED_MARK)]))
            )

    def _hashed(self, mark: StateMark, commands: int) -> None:
        if not self._core.is_ready:
            self._marked_s = self._runtime.time()  # a new leader keeps the interval
        self._comparison.hashed(mark, commands)

    def _judged(self, verdict: Verdict, log_index: int, finding: str) -> None:
        if verdict is Verdict.CONFIRMED:
            self._confirmations += log_index > self._confirmed_index
            self._confirmed_index = max(log_index, self._confirmed_index)
            self._is_in_doubt = False
        elif verdict is Verdict.OUTVOTED:
            self._condemn(finding, Scope.ALL)  # R4: the snapshots may have the fault too
        elif verdict is Verdict.NO_MAJORITY:
            self._halt(finding)
        else:
            # The deciding hash is usually under way.
            timers = heartbeat_timers(self._runtime)
            doubt = partial(self._core.raft.or_fail, self._stays_undecided, log_index, finding)
            timers.call_later(self._pace.retry_s, doubt)

    def _stays_undecided(self, log_index: int, finding: str) -> None:
        """The replay check needs no other node, and finds a recent fault."""
        if self._timer is not None and self._confirmed_index < log_index:
            self._is_in_doubt = True
            self._report(Damage(STATE, finding))
            with suppress(ValueError):
                self._core.raft.snapshots.check.begin()

    def differs_from_journal(self, finding: str) -> None:
        """The replay check has set the snapshots with the fault aside."""
        self._condemn(finding, Scope.RECENT_EVENTS)

    def _condemn(self, finding: str, scope: Scope) -> None:
        if self._timer is None:
            return
        self.stop()
        self._is_condemned = True
        self._evidence.condemn(Damage(STATE, finding), scope)
        self._core.raft.halt()
        self._restart("its state is wrong")

    def _halt(self, finding: str) -> None:
        """R5: at least all but one of the states are wrong, so no node may serve. This one stops
        after a moment, in which its hash reaches the others."""
        remedy = f"No state has a majority. Follow {_RUNBOOK}. Then {self._ending(STATE)}"
        damage = Damage(STATE, finding, remedy)
        self.stop()
        note_damage(self._disk, self._top, damage)
        self._core.raft.halt()
        fail = partial(self._core.raft.fail, StatesDiffer(damage.sentence()))
        self._runtime.call_later(self._pace.look_s, fail)

    def _keep_wrong_state(self) -> None:
        core, states = self._core, self._evidence.states
        index = core.raft.applied_index
        try:
            entry = self._storage.journal.entry(index)
            states.write_draft(index, snapshot_bytes(core.replica, entry, core.applier.derived()))
            states.publish(index)
        except Exception as error:  # the state is known to be wrong, so anything may fail
            logger.warning("the wrong state was not saved for analysis: %s", error)
