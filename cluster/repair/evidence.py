"""Keeps damaged files in the folder `damaged` of a node, and lets the node start without them.

`damaged` has the layout of a node's folder, so `exchange recovery replay` and `verify` read it. It
holds the latest log that was set aside. `damaged/files` has copies of single damaged files.

R1: the voter's marker leaves with the journal, so the node votes again only as one with a lost disk
does (cluster/consensus/election.py). Story: (1) this node and the leader have entry 5 on disk; (2)
this node starts without its journal; (3) it votes for the third node, which never had 5.
"""

from __future__ import annotations

import errno
from collections.abc import Callable
from contextlib import closing
from enum import StrEnum
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.identity import Identity, check_identity
from replicated_exchange.cluster.snapshots.install import write_synced
from replicated_exchange.cluster.snapshots.node_storage import EVENTS, NodeFolders, NodeStorage
from replicated_exchange.cluster.snapshots.store import (
    DamagedSnapshot,
    SnapshotStore,
    snapshot_index,
)
from replicated_exchange.cluster.storage import marker, synced_end
from replicated_exchange.cluster.storage.damage import Damage, note_damage, noted_damage
from replicated_exchange.cluster.storage.day_files import is_damage, is_day_file
from replicated_exchange.cluster.storage.disk import Disk, write_in_steps
from replicated_exchange.cluster.storage.event_store import EVENT_FILES
from replicated_exchange.cluster.storage.segment import DamagedLog, JournalError, segment_number

JOURNAL: Final = "journal"
SNAPSHOTS: Final = "snapshots"
STATE: Final = "state"
"""Parts of a node in notes of damage. The others are named after the folders of day files."""
FOLDER: Final = "damaged"
_SINGLE_FILES_MAX: Final = 8
_DAY_FILES_KEPT: Final = 2
_PIECE_BYTES: Final = 1 << 20

logger = system.logger(__name__)


class Scope(StrEnum):
    """What a start sets aside. Each is the name of an empty file in `damaged` until that is done,
    so a crash cannot leave the work half done."""

    RECENT_EVENTS = "pending-events"
    """Only a copy of the events that the start computes again."""
    JOURNAL = "pending-journal"
    """The journal too. The node continues from its snapshot."""
    ALL = "pending-all"


class Evidence:
    """The folder `damaged` of one node. Every method may raise OSError."""

    def __init__(self, disk: Disk, folders: NodeFolders) -> None:
        self._disk = disk
        self._own = folders
        self.top = folders.top / FOLDER
        self.folders = NodeFolders(self.top, {name: self.top / name for name in folders.day})
        self.states = SnapshotStore(disk, self.top / STATE)
        """The state that the node had in memory when it was found to be wrong."""

    def keep_copy(self, path: Path) -> None:
        """Copy a single damaged file, as far as it exists and can be read."""
        folder = self.top / "files"
        self._disk.make_directory(folder)
        for name in self._names(folder)[: 1 - _SINGLE_FILES_MAX]:
            self._disk.remove(folder / name)
        self._copy(path, folder / f"{path.name}.damaged")

    def condemn(self, damage: Damage, scope: Scope) -> None:
        """Note the damage, and let the next start set files aside in the place of older ones."""
        logger.error("%s", damage.sentence())
        self._disk.make_directory(self.top)
        kept = self.folders
        for folder in kept.wal, kept.snapshots, self.states.directory, *kept.day.values():
            self._disk.make_directory(folder)
            for name in self._names(folder):
                self._disk.remove(folder / name)
            self._disk.sync_directory(folder)
        note_damage(self._disk, self._own.top, damage)
        write_synced(self._disk, self.top / scope, b"")

    def set_aside(self) -> None:
        """Carry out what `condemn` has asked for. No process may have the journal open."""
        pending = [scope for scope in Scope if scope in self._names(self.top)]
        if not pending:
            return
        own, kept = self._own, self.folders
        unlock = self._disk.lock(own.wal)
        try:
            if Scope.ALL in pending or Scope.JOURNAL in pending:
                self._move(own.wal, kept.wal, lambda name: name == marker.FILE_NAME)  # R1
                self._move(own.wal, kept.wal, _is_of_journal)
            if Scope.ALL in pending:
                self._move(own.snapshots, kept.snapshots, lambda n: snapshot_index(n) is not None)
                for name, folder in own.day.items():
                    self._move(folder, kept.day[name], is_day_file)
            else:
                self._copy_recent_events()
            for scope in pending:
                self._disk.remove(self.top / scope)
            self._disk.sync_directory(self.top)
        finally:
            unlock()

    def drop_old_day_files(self) -> None:
        """Call once the node is whole again. The files may be as large as the node's own."""
        for name, folder in self.folders.day.items():
            names = self._names(folder)
            newest = [each for each in names if name != EVENTS or EVENT_FILES.first(each)]
            for each in set(names) - set(newest[-_DAY_FILES_KEPT:]):
                self._disk.remove(folder / each)

    def _names(self, folder: Path) -> list[str]:
        try:
            return self._disk.list_directory(folder)
        except FileNotFoundError:
            return []

    def _move(self, source: Path, target: Path, is_meant: Callable[[str], bool]) -> None:
        disk = self._disk
        for name in filter(is_meant, self._names(source)):
            try:
                disk.rename(source / name, target / name)
            except OSError as error:
                if error.errno != errno.EXDEV:
                    raise
                self._copy(source / name, target / name)
                disk.remove(source / name)
        disk.sync_directory(target)
        disk.make_directory(source)
        disk.sync_directory(source)

    def _copy_recent_events(self) -> None:
        """A start drops the events after its snapshot, which may be the only record of trades if
        other nodes are damaged too."""
        snapshots, dropped_from = SnapshotStore(self._disk, self._own.snapshots), 1
        if (index := snapshots.newest_good()) is not None:
            dropped_from = snapshots.header(index).next_event_seq
        firsts = EVENT_FILES.firsts(self._names(self._own.events))
        oldest = max((first for first in firsts if first <= dropped_from), default=0)
        for name in (EVENT_FILES.name(first) for first in firsts if first >= oldest):
            self._copy(self._own.events / name, self.folders.events / name)

    def _copy(self, source: Path, target: Path) -> None:
        disk, offset = self._disk, 0
        with closing(disk.create(target)) as copy:
            while piece := self._piece(source, offset):
                write_in_steps(copy, offset, piece)
                offset += len(piece)
            copy.sync_data()
        disk.sync_directory(target.parent)

    def _piece(self, path: Path, offset: int) -> bytes:
        try:
            with closing(self._disk.open(path)) as file:
                return file.read_at(offset, _PIECE_BYTES)
        except OSError as error:
            if not is_damage(error):
                raise
            return b""


def _is_of_journal(name: str) -> bool:
    return name == synced_end.FILE_NAME or segment_number(name) is not None


def open_repaired(
    open_storage: Callable[[], NodeStorage],
    disk: Disk,
    folders: NodeFolders,
    node_id: int,
    configured: Identity,
) -> NodeStorage:
    """Open the storage of a node that starts, without the files that are damaged. Raises what
    `open_storage` raises for any other fault."""
    evidence = Evidence(disk, folders)
    if (halt := noted_damage(disk, folders.top).get(STATE)) and halt.remedy:
        raise JournalError(f"{folders.top}: {halt.sentence()}")
    evidence.set_aside()
    _mend_marker(disk, folders, evidence, node_id, configured)
    try:
        return open_storage()
    except DamagedLog as error:
        cause = error.cause
    except DamagedSnapshot as error:
        cause = f"no snapshot leads up to it: {error}"
    has_snapshot = SnapshotStore(disk, folders.snapshots).newest_good() is not None
    evidence.condemn(Damage(JOURNAL, cause), Scope.JOURNAL if has_snapshot else Scope.ALL)
    evidence.set_aside()
    return open_storage()


def _mend_marker(
    disk: Disk, folders: NodeFolders, evidence: Evidence, node_id: int, configured: Identity
) -> None:
    """The journal beside a damaged marker counts as a copy. Raises JournalError for the folder of
    another node or exchange, which must stay as it is, however damaged."""
    disk.make_directory(folders.wal)
    try:
        found = marker.read_marker(disk, folders.wal, node_id)
    except marker.DamagedMarker as error:
        damage = Damage(JOURNAL, error.cause)
        logger.error("%s", damage.sentence())
        evidence.keep_copy(folders.wal / marker.FILE_NAME)
        note_damage(disk, folders.top, damage)
        marker.write_marker(disk, folders.wal, node_id, is_copy=True)
        return
    if found and (problem := check_identity(found.identity, configured, folders.top)):
        raise JournalError(problem)
