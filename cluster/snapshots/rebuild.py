"""Rebuilds the state at one log index from a node's folder, for the replay check, `exchange
recovery replay` and `exchange recovery rescue`. Changes nothing; the node may be running."""

from __future__ import annotations

import contextlib
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.codec import batch_payload
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.service import Service
from replicated_exchange.cluster.snapshots.store import (
    DamagedSnapshot,
    Snapshot,
    SnapshotStore,
    restore,
)
from replicated_exchange.cluster.storage.disk import Disk
from replicated_exchange.cluster.storage.replay import Entry, recover
from replicated_exchange.cluster.storage.segment import JournalError

_READ_ATTEMPTS: Final = 5


@dataclass(slots=True)
class Rebuilt:
    """The state after log entry `entry`, and from where it was rebuilt: the snapshot after
    `base_index` (0: none), and `replayed` entries."""

    replica: Replica
    entry: Entry
    base_index: int
    replayed: int


def rebuild(
    service: type[Service],
    disk: Disk,
    wal_dir: Path,
    snapshots: SnapshotStore,
    *,
    upto_index: int | None = None,
    upto_event_seq: int | None = None,
    from_oldest: bool = False,
    before_index: int | None = None,
) -> Rebuilt:
    """Restore the newest snapshot that fits and replay the journal from there.

    Up to log entry `upto_index`, or to the entry that brings event `upto_event_seq`, or else as far
    as the journal knows entries to be committed. `from_oldest` starts as early as the journal
    allows, and `before_index` is an entry that fails. Raises JournalError when snapshots and
    journal do not reach that far."""
    entries, committed = read_journal(disk, wal_dir)
    wanted = committed if upto_index is None else upto_index
    if from_oldest:
        snapshot = _oldest_continued(snapshots, entries[0][1] if entries else 0)
    else:
        # Entries without events may follow the one that is wanted: not a snapshot of those.
        snapshot = snapshots.newest(None if upto_event_seq is None else upto_event_seq - 1)
    if snapshot is None:
        replica, base = Replica(service()), (b"", 0, 0)
    else:
        header = snapshot.header
        replica, base = restore(service, snapshot), (header.entry, header.log_index, header.term)
    rebuilt = Rebuilt(replica, base, base[1], 0)
    if entries and entries[0][1] > base[1] + 1:
        raise JournalError(
            f"{wal_dir}: begins with entry {entries[0][1]}, and no snapshot reaches that far. Ask "
            "for a later event, or use the folder of another node"
        )
    for entry in entries[max(0, base[1] + 1 - entries[0][1]) if entries else 0 :]:
        command, index, term = entry
        has_event = upto_event_seq is not None and replica.next_event_seq > upto_event_seq
        if index > wanted or index == before_index or has_event:
            break
        if (payload := batch_payload(command)) is not None:
            replica.apply(index, term, payload)
        rebuilt.entry = entry
        rebuilt.replayed += 1
    if upto_index is not None and rebuilt.entry[1] != upto_index:
        raise JournalError(
            f"{wal_dir}: ends with entry {rebuilt.entry[1]}, but entry {upto_index} was requested"
        )
    if upto_event_seq is not None and replica.next_event_seq <= upto_event_seq:
        raise JournalError(
            f"{wal_dir}: the last event that is known to be committed is "
            f"{replica.next_event_seq - 1}, but event {upto_event_seq} was requested"
        )
    return rebuilt


def _oldest_continued(snapshots: SnapshotStore, first_index: int) -> Snapshot | None:
    """Return the oldest good snapshot that a journal from `first_index` on continues; None if the
    journal is complete or there is no such snapshot."""
    for index in snapshots.indexes():
        if 1 < first_index <= index:
            with contextlib.suppress(DamagedSnapshot, FileNotFoundError):
                return snapshots.load(index)
    return None


def read_journal(disk: Disk, wal_dir: Path) -> tuple[list[Entry], int]:
    """Return (entries, commit index). While a node is writing, the end of a flush may be visible
    before its start, or a listed file may be gone: then read again."""
    for _ in range(_READ_ATTEMPTS - 1):
        with contextlib.suppress(JournalError, FileNotFoundError):
            replay = recover(disk, wal_dir).replay
            break
    else:
        replay = recover(disk, wal_dir).replay
    return replay.entries, replay.commit_index
