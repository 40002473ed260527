"""Opens a node's disk at its start: snapshot, journal, and the resulting state.

The files are opened in the right order, and refused if they do not fit together. A node that
received a snapshot starts in the same way as one that was restarted.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from pathlib import Path

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.identity import NO_IDENTITY, Identity, check_identity
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.service import Service
from replicated_exchange.cluster.snapshots.install import install_received
from replicated_exchange.cluster.snapshots.store import (
    DAMAGED_SUFFIX,
    DamagedSnapshot,
    SnapshotError,
    SnapshotHeader,
    SnapshotStore,
    UnloadableSnapshot,
    decode_snapshot,
    restore,
    restore_exactly,
)
from replicated_exchange.cluster.storage.day_files import COMMAND_FILES, MAX_BYTES
from replicated_exchange.cluster.storage.disk import Disk
from replicated_exchange.cluster.storage.epoch_entries import is_void
from replicated_exchange.cluster.storage.event_store import EventStore
from replicated_exchange.cluster.storage.journal import Journal
from replicated_exchange.cluster.storage.marker import read_marker
from replicated_exchange.cluster.storage.segment import TEMPORARY_SUFFIX, DamagedLog, JournalError

EVENTS = "events"

logger = system.logger(__name__)


class NodeFolders:
    """The folders of a node: wal/, snapshots/, incoming/, events/ below its data folder, and
    wherever sinks keep day files, by the sink's name."""

    def __init__(self, data_dir: Path, sinks: dict[str, Path]) -> None:
        self.top = data_dir
        self.wal = data_dir / "wal"
        self.snapshots = data_dir / "snapshots"
        self.incoming = data_dir / "incoming"
        self.events = data_dir / EVENTS
        self.for_archive = data_dir / "for-archive"
        """Older snapshots; only a node with an archive has this folder."""
        self.day: dict[str, Path] = {EVENTS: self.events, **sinks}
        """Folders of day files by name; they travel with a snapshot."""


def log_fits_snapshot(log: Journal, *, index: int, term: int, commit_index: int) -> bool:
    """A9 - A11: whether a log continues the snapshot after entry `index` of `term`.

    If not, each of its entries is in the snapshot or was never committed, so the log restarts at
    that entry. Story: (1) a follower receives a snapshot after entry 50 and crashes; (2) its
    journal still ends at 30; (3) it starts with state 50 and log 30, and appends an old leader's
    31: index and state no longer correspond. But a log that holds entry 50 keeps the later entries:
    51 was acknowledged and may be committed.

    Raises ValueError if there is a gap, or if the two disagree on a committed entry."""
    known_term = log.term_at(index)
    if known_term == term:
        return True
    if known_term is not None and index <= commit_index:
        raise ValueError(
            f"A11: entry {index} is committed with term {known_term}, "
            f"the snapshot after it says term {term}"
        )
    if known_term is None and log.first_index <= log.last_index and index < log.first_index:
        raise ValueError(
            f"A9: the snapshot ends with entry {index}, the journal starts with entry "
            f"{log.first_index}: the entries between are missing"
        )
    return False


def check_shard(replica: Replica, configured: int, folder: Path) -> None:
    """Raise JournalError if the log is that of another shard."""
    if (logged := replica.gaps.shard) != configured and not replica.is_blank():
        raise JournalError(
            f"{folder} holds the log of partition {logged}, and this node is configured for "
            f"partition {configured}. Start it as a node of partition {logged}, or give it the "
            "data folder of its own partition"
        )


class NodeStorage:
    """The opened storage. `base` is the header of the snapshot from which the state comes, or None,
    and `base_index` its log index, or 0. `replica` is that state; the journal continues it.

    A snapshot that does not load is set aside if the node can start without it. `unloadable` then
    says why, and `refused_index` is its log index if it came from another node."""

    def __init__(
        self,
        service: type[Service],
        disk: Disk,
        folders: NodeFolders,
        *,
        segment_bytes: int,
        day_files_bytes: int = MAX_BYTES,
        has_archive: bool = False,
        has_readers: bool = False,
        node_id: int | None = None,
        configured: Identity = NO_IDENTITY,
        shard: int | None = None,
    ) -> None:
        """`day_files_bytes`: how much is kept of the day's events. `node_id`, `configured`,
        `shard`: refuse the folder of another node, exchange or shard, or with other members. Raises
        JournalError (SnapshotError) with a sentence that says what to do, OSError."""
        self.disk = disk
        self.folders = folders
        self.unloadable: str | None = None
        self.refused_index = 0
        self._failed: dict[int, SnapshotError] = {}
        self._received: tuple[SnapshotHeader, Replica] | None = None
        older = folders.for_archive if has_archive else None
        self.snapshots = SnapshotStore(disk, folders.snapshots, older)
        self.journal = Journal(folders.wal, segment_bytes=segment_bytes, disk=disk)
        try:
            if node_id is not None:
                marker = read_marker(disk, folders.wal, node_id)  # before anything changes
                if marker is not None:
                    self._check_identity(marker.identity, configured)
                    if not self.journal.segments:
                        raise DamagedLog(f"{folders.wal}: the files of the journal are missing")
            disk.make_directory(folders.snapshots)
            if older is not None:
                disk.make_directory(older)
            self.snapshots.remove_all(TEMPORARY_SUFFIX)
            loads = partial(self._load_received, service)
            self.installed = install_received(
                disk, folders.incoming, self.snapshots, folders.day, loads
            )
            # An unsynced name might vanish in a power loss, while the journal that restarts on that
            # snapshot would not.
            disk.sync_directory(folders.snapshots)
            self.base, self.replica = self._received or self._load_newest(service)
            self.base_index = 0 if self.base is None else self.base.log_index
            self._check_identity(self.replica.identity, configured)
            if shard is not None:
                check_shard(self.replica, shard, folders.wal.parent)
            self._join_journal()
            self._set_failed_aside()
            next_seq = self.replica.next_event_seq
            self.events = EventStore(
                folders.events,
                resume_at=next_seq,
                disk=disk,
                max_bytes=day_files_bytes,
                is_held=has_archive or has_readers,
            )
        except BaseException:
            self.journal._destroy()
            raise

    def _load_received(self, service: type[Service], path: Path, index: int) -> bool:
        """Load another node's snapshot before it replaces the files and the journal of this one."""
        try:
            snapshot = decode_snapshot(self.disk.read(path), path)
            named = snapshot._replace(path=self.snapshots.path(index, DAMAGED_SUFFIX))
            self._received = snapshot.header, restore_exactly(service, named)
        except DamagedSnapshot as error:
            logger.error("%s; it is fetched again", error)
        except UnloadableSnapshot as error:
            self.unloadable = f"the snapshot that was fetched is not used: {error}"
            self.refused_index = index
            logger.error("%s", self.unloadable)
        return self._received is not None

    def _load_newest(self, service: type[Service]) -> tuple[SnapshotHeader | None, Replica]:
        """Load the newest snapshot, or an older one if the journal has all entries between them."""
        base: SnapshotHeader | None = None
        replica, failed = Replica(service()), self._failed
        for index in reversed(self.snapshots.indexes()):
            try:
                snapshot = self.snapshots.load(index)
                replica, base = restore(service, snapshot), snapshot.header
                break
            except (DamagedSnapshot, UnloadableSnapshot) as error:
                failed[index] = error
        for index, failure in failed.items():
            if not self._can_do_without(index, failure, base):
                raise failure
        return base, replica

    def _set_failed_aside(self) -> None:
        """Call this once the start is certain, because a refused start changes no file."""
        for index, failure in reversed(self._failed.items()):
            if isinstance(failure, DamagedSnapshot):
                self.snapshots.put_aside(index, failure)
                continue
            self.snapshots.keep_for_analysis(self.snapshots.path(index), index)
            self.unloadable = (
                f"{failure}. It now has the suffix {DAMAGED_SUFFIX}, and the node has started on "
                "the journal before it"
            )
            logger.error("%s", self.unloadable)

    def _can_do_without(self, index: int, why: SnapshotError, base: SnapshotHeader | None) -> bool:
        """Whether the journal leads from `base` to a snapshot that failed. If the journal ends
        before a damaged one, the node can still start on `base` and fetch the rest."""
        journal = self.journal
        reaches_back = journal.first_index <= (1 if base is None else base.log_index)
        if isinstance(why, DamagedSnapshot):
            return base is not None or (reaches_back and journal.last_index >= index)
        return reaches_back and journal.term_at(index) == self.snapshots.header(index).term

    def drop_files_for_archive(self) -> None:
        """Remove what the node has kept for an archive that is no longer configured."""
        disk, folders = self.disk, self.folders
        for first in COMMAND_FILES.firsts(disk.list_directory(folders.events)):
            disk.remove(folders.events / COMMAND_FILES.name(first))
        with suppress(FileNotFoundError):
            SnapshotStore(disk, folders.for_archive).remove_all("")

    def _check_identity(self, known: Identity, configured: Identity) -> None:
        problem = check_identity(known, configured, self.folders.wal.parent)
        if problem is not None:
            raise JournalError(problem)

    def _join_journal(self) -> None:
        """A9 - A11: the journal must continue the snapshot."""
        journal, base = self.journal, self.base
        if base is None:
            if journal.first_index > 1:
                raise DamagedLog(
                    f"{self.folders.wal}: begins with entry {journal.first_index}, and "
                    f"{self.folders.snapshots} holds no snapshot"
                )
            return
        known = journal.recovered_commit_index
        try:
            fits = log_fits_snapshot(
                journal, index=base.log_index, term=base.term, commit_index=known
            )
        except ValueError as violation:
            raise DamagedLog(f"{self.folders.wal}: {violation}") from violation
        if not fits or is_void(journal, base.log_index):
            logger.info("the journal restarts at entry %d", base.log_index)
            journal.rebase(base.entry, base.log_index, base.term)

    def close(self) -> None:
        """Close journal and events."""
        self.journal._destroy()
        self.events.close()
