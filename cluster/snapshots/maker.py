"""The work of the child that a node forks for a snapshot."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.snapshots.node_storage import NodeStorage
from replicated_exchange.cluster.snapshots.store import (
    DAMAGED_SUFFIX,
    SnapshotError,
    SnapshotHeader,
    decode_snapshot,
    encode_snapshot,
    restore_exactly,
)
from replicated_exchange.cluster.storage.day_files import UnsyncedDayFiles, sync_files
from replicated_exchange.cluster.storage.replay import Entry
from replicated_exchange.cluster.storage.segment import TEMPORARY_SUFFIX


class Draft(NamedTuple):
    """A snapshot that is synced under its temporary name."""

    size: int
    previous_index: int | None
    """The newest of the earlier snapshots that is good."""
    unsynced: str = ""
    """The text of an UnsyncedDayFiles: there is no draft, and the node must stop."""
    unloadable: str = ""
    """Why the draft does not load: it must not be published."""


def snapshot_bytes(
    replica: Replica, entry: Entry, derived: Mapping[str, object]
) -> Iterator[bytes]:
    """Return the file for a replica that has applied the log up to `entry`, piece by piece."""
    command, index, term = entry
    state_hash, parts = replica.hashed_parts()
    header = SnapshotHeader(
        log_index=index,
        term=term,
        entry=command,
        next_event_seq=replica.next_event_seq,
        time_ns=replica.last_time_ns,
        state_hash=state_hash,
        derived=dict(derived),
    )
    return encode_snapshot(header, parts)


def write_draft(storage: NodeStorage, index: int, pieces: Iterable[bytes]) -> Draft:
    """Write the snapshot after entry `index`. The day files are synced first, because they cannot
    be rebuilt once the journal is trimmed. Renames and removes nothing that counts, so a child that
    outlives its node does no harm. Raises OSError."""
    try:
        for folder in storage.folders.day.values():
            sync_files(storage.disk, folder)
    except UnsyncedDayFiles as error:
        return Draft(0, None, str(error))
    snapshots = storage.snapshots
    return Draft(snapshots.write_draft(index, pieces), snapshots.newest_good())


def write_and_load(storage: NodeStorage, index: int, pieces: Iterable[bytes]) -> Draft:
    """Write a draft, and load it from its file as a start would. Raises OSError."""
    draft, snapshots = write_draft(storage, index, pieces), storage.snapshots
    if not draft.unsynced:
        data = storage.disk.read(snapshots.path(index, TEMPORARY_SUFFIX))
        try:  # an error names the file in which the node will keep the draft
            snapshot = decode_snapshot(data, snapshots.path(index, DAMAGED_SUFFIX))
            restore_exactly(type(storage.replica.service), snapshot)
        except SnapshotError as error:
            return draft._replace(unloadable=str(error))
    return draft
