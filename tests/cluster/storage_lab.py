"""The folders of a node on a simulated disk, with the journal and snapshots of one story."""

from __future__ import annotations

from typing import Any

from snapshot_lab import NODE, SNAPSHOTS, MemoryDisk, Story, everything
from support.replayed_snapshots import make_snapshot

from replicated_exchange.cluster.snapshots.node_storage import NodeFolders, NodeStorage
from replicated_exchange.cluster.snapshots.store import SnapshotStore
from replicated_exchange.cluster.storage.journal import Journal
from replicated_exchange.exchange.service.replicated import ExchangeService

FOLDERS = NodeFolders(NODE, {})
SEGMENT_BYTES = 1024
LENGTH = 40
VOTE = (5, "2")
STORY = Story(18, LENGTH - 2)
"""Entries 15, 20, 25, 28 and 30 bring events; there are marks and open orders."""


def open_storage(disk: MemoryDisk) -> NodeStorage:
    return NodeStorage(ExchangeService, disk, FOLDERS, segment_bytes=SEGMENT_BYTES)


def write_journal(disk: MemoryDisk, last: int, *, first: int = 1, committed: int = 0) -> None:
    """A journal that holds these entries of the story, and a vote; its node is stopped."""
    journal = Journal(FOLDERS.wal, segment_bytes=SEGMENT_BYTES, disk=disk)
    journal.setCurrentTerm(*VOTE)
    STORY.write(journal, 1, last)
    journal.deleteEntriesTo(first - 1)
    journal.setRaftCommitIndex(committed)
    journal._destroy()


def write_snapshots(disk: MemoryDisk, *indexes: int, term: int = 1) -> None:
    """The story's snapshots after these entries, as another node made them."""
    other = MemoryDisk()
    write_journal(other, LENGTH)
    store = SnapshotStore(other, SNAPSHOTS)
    mine = SnapshotStore(disk, SNAPSHOTS)
    for index in indexes:
        make_snapshot(other, FOLDERS.wal, SNAPSHOTS, index)
        snapshot = store.load(index)
        mine.write(snapshot.header._replace(term=term), snapshot.parts)


def disk_with(*snapshots: int, first: int = 1, committed: int = LENGTH) -> MemoryDisk:
    disk = MemoryDisk()
    write_journal(disk, LENGTH, first=first, committed=committed)
    write_snapshots(disk, *snapshots)
    return disk


def facts(storage: NodeStorage) -> tuple[Any, ...]:
    """What a node starts with."""
    journal = storage.journal
    return (
        storage.base_index,
        everything(storage.replica),
        journal[:],
        journal.first_index,
        (journal.getCurrentTerm(), journal.getVotedForNodeId()),
    )


def expected(base: int, entries: range, base_term: int = 1) -> tuple[Any, ...]:
    """The state after entry `base`, and these entries of the story."""
    held = [STORY.entries[index] for index in entries]
    if base_term != 1:
        held[0] = (*held[0][:2], base_term)
    return base, STORY.live[base], held, entries.start, VOTE
