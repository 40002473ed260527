"""Rebuilds the state at any moment of an archive."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path

from replicated_exchange.cluster.codec import CodecError, decode_batch
from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.service import Service
from replicated_exchange.cluster.snapshots.rebuild import Rebuilt
from replicated_exchange.cluster.snapshots.store import SnapshotError, decode_snapshot, restore
from replicated_exchange.posttrade.archive.manifest import COMMANDS, SNAPSHOT, Damaged, Manifest
from replicated_exchange.posttrade.archive.reading import Archive
from replicated_exchange.posttrade.consumer import Unavailable

NEVER = 1 << 63


def start(service: type[Service], archive: Archive, segment: Manifest) -> Rebuilt:
    """Return the state from which the commands of a segment with `starts_replay` start."""
    if SNAPSHOT not in segment.files:
        return Rebuilt(Replica(service()), (b"", 0, 0), 0, 0)
    try:
        snapshot = decode_snapshot(
            archive.read(segment, SNAPSHOT), Path(segment.files[SNAPSHOT].key)
        )
        index, term = snapshot.header.log_index, snapshot.header.term
        return Rebuilt(restore(service, snapshot), (b"", index, term), index, 0)
    except SnapshotError as error:
        raise Unavailable(str(error)) from error


def advance(
    rebuilt: Rebuilt,
    archive: Archive,
    segment: Manifest,
    event_seq: int = NEVER,
    time_ns: int = NEVER,
) -> Iterator[AppliedBatch]:
    """Apply the commands of a segment, up to the entry with an event or the last one at a time."""
    replica = rebuilt.replica
    try:
        for index, term, payload in archive.frames(segment, COMMANDS):
            is_later = decode_batch(payload, type(replica.service)).time_ns > time_ns
            if is_later or replica.next_event_seq > event_seq:
                return
            yield replica.apply(index, term, payload)
            rebuilt.entry, rebuilt.replayed = (b"", index, term), index - rebuilt.base_index
    except CodecError as error:
        raise Unavailable(f"segment {segment.number} cannot be replayed: {error}") from error
    if replica.next_event_seq - 1 != segment.last_event:
        raise Damaged(
            f"the replay of segment {segment.number} ends with event {replica.next_event_seq - 1}, "
            f"but the segment ends with event {segment.last_event}"
        )


def replay(
    service: type[Service],
    archive: Archive,
    segments: Sequence[Manifest],
    event_seq: int = NEVER,
    time_ns: int = NEVER,
) -> Rebuilt:
    """Rebuild the state at an event or a time within the last of these segments. Raises Unavailable
    and OSError."""
    first = len(segments) - 1
    while (
        first > 0
        and segments[first].commands_after is not None
        and not segments[first].starts_replay
    ):
        first -= 1
    if not segments[first].starts_replay:
        raise Unavailable(
            f"{segments[-1].day} cannot be replayed up to that time: the archive has its events, "
            "but not the snapshot and the commands before them. Choose a later time"
        )
    rebuilt = start(service, archive, segments[first])
    for segment in segments[first:]:
        for _ in advance(rebuilt, archive, segment, event_seq, time_ns):
            pass
    return rebuilt
