"""The folder of a stopped node, written without a node."""

from __future__ import annotations

from pathlib import Path

from snapshot_lab import Story

from replicated_exchange.cluster.snapshots.node_storage import NodeFolders, NodeStorage
from replicated_exchange.cluster.snapshots.store import SnapshotHeader, SnapshotStore
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.journal import Journal
from replicated_exchange.cluster.storage.marker import write_marker
from replicated_exchange.exchange.service.replicated import ExchangeService

ENTRIES = 60
COMMITTED = 50
TERM = 3
DISK = RealDisk()
STORY = Story(seed=1, count=ENTRIES)


def node_folder(folder: Path, node_id: int, *, snapshot_after: int = 0) -> Path:
    """The folder of a stopped voter that has seen term 3: a log of 60 entries, 50 of them known to
    be committed, a snapshot if asked for, and an event file that the log knows nothing of."""
    folders = NodeFolders(folder, {})
    journal = Journal(folders.wal, segment_bytes=1 << 14)
    journal.setCurrentTerm(TERM, "3")
    STORY.write(journal, 1, ENTRIES)
    journal.setRaftCommitIndex(COMMITTED)
    journal._destroy()
    write_marker(DISK, folders.wal, node_id)
    folders.events.mkdir()
    (folders.events / "notes").write_text("whatever else a sink keeps")
    folders.snapshots.mkdir()
    if snapshot_after:
        write_snapshot(folders, node_id, snapshot_after)
    return folder


def write_snapshot(folders: NodeFolders, node_id: int, index: int) -> None:
    storage = NodeStorage(ExchangeService, DISK, folders, node_id=node_id, segment_bytes=1 << 14)
    for command, at, term in STORY.entries[2 : index + 1]:
        storage.replica.apply(at, term, command[1:])
    command, _, term = STORY.entries[index]
    header = SnapshotHeader(
        index, term, command, STORY.next_event_seqs[index], 0, STORY.hashes[index], {}
    )
    SnapshotStore(DISK, folders.snapshots).write(header, storage.replica.snapshot_parts())
    storage.close()
