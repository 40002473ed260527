"""A snapshot keeper on a simulated disk."""

from __future__ import annotations

from snapshot_lab import NODE, ManualRuntime, MemoryDisk, Story

from replicated_exchange.cluster.codec import batch_payload
from replicated_exchange.cluster.snapshots.keeper import SnapshotKeeper
from replicated_exchange.cluster.snapshots.node_storage import NodeFolders, NodeStorage
from replicated_exchange.cluster.snapshots.store import SnapshotStore
from replicated_exchange.cluster.snapshots.turns import Turns
from replicated_exchange.exchange.service.replicated import ExchangeService

FOLDERS = NodeFolders(NODE, {})
AFTER_BYTES = 2000
LENGTH = 60
STORY = Story(18, LENGTH - 2)
"""Some entries are marks."""


class Lab:
    """A node without consensus: entries are applied as soon as they are on the disk."""

    def __init__(self, disk: MemoryDisk | None = None, rank: int = 0, members: int = 3) -> None:
        self.disk = disk or MemoryDisk()
        self.storage = NodeStorage(ExchangeService, self.disk, FOLDERS, segment_bytes=1024)
        self.runtime = ManualRuntime()
        self.fatal: list[BaseException] = []
        self.flushes = 0
        self.flush_error: Exception | None = None
        self.is_fetched = False
        self.applied_index = self.storage.base_index
        self.turns = Turns(rank, members, lambda: int(self.runtime.time() * 1e9))
        self.keeper = SnapshotKeeper(
            self.storage,
            self.storage.replica,
            self.runtime,  # type: ignore[arg-type]
            after_bytes=AFTER_BYTES,
            position=lambda: self.applied_index,
            flush_day_files=self._flush_day_files,
            derived=lambda: {"sink": self.applied_index},
            is_in_use=lambda: self.is_fetched,
            turns=self.turns,
            on_fatal=self.fatal.append,
        )
        self.keeper.start()

    def _flush_day_files(self) -> None:
        self.flushes += 1
        if self.flush_error is not None:
            raise self.flush_error

    def grow(self, last: int, is_synced: bool = True) -> None:
        """Entries up to this one are written, and applied."""
        journal = self.storage.journal
        for index in range(journal.last_index + 1, last + 1):
            journal.add(*STORY.entries[index])
            if is_synced:
                journal.flush_sync()
        for index in range(self.applied_index + 1, last + 1):
            command, _, term = STORY.entries[index]
            payload = batch_payload(command)
            if payload is not None:
                self.storage.replica.apply(index, term, payload)
        self.applied_index = last

    def grow_until_due(self) -> int:
        """Let the journal grow until a snapshot is begun; returns the index it is after."""
        for index in range(self.storage.journal.last_index + 1, LENGTH + 1):
            assert self.keeper.bytes_since < AFTER_BYTES
            self.grow(index)
            self.runtime.advance(0.3)
            if self.runtime.jobs:
                assert self.keeper.bytes_since >= AFTER_BYTES
                return index
        raise AssertionError("no snapshot was begun")

    def snapshots(self) -> list[int]:
        return SnapshotStore(self.disk, FOLDERS.snapshots).indexes()
