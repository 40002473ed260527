"""The events that a promotion has lost, as a node of the old history has them.

A node writes this file when it learns of the promotion, and then stops. It does not start again
while the file exists.

    lost-events   frames of msgpack: (format version, Loss), then (event number, log index, time,
                  event) for each event; at the end a crc32c u32 of all the rest
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec
from crc32c import crc32c

from replicated_exchange.cluster.codec import (
    MAX_FRAME_BYTES,
    CodecError,
    FrameReader,
    batch_payload,
    frame,
    unpack,
)
from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.cluster.members.identity import listed
from replicated_exchange.cluster.members.membership import Promotion
from replicated_exchange.cluster.snapshots.node_storage import NodeStorage
from replicated_exchange.cluster.storage.disk import Disk
from replicated_exchange.cluster.storage.segment import TEMPORARY_SUFFIX, JournalError

FILE_NAME: Final = "lost-events"
_VERSION: Final = 2
_CRC_BYTES: Final = 4
_EVENTS_PER_WRITE: Final = 4_096


class Loss(NamedTuple):
    """What one node had when it learned of the promotion `by`."""

    node_id: int
    cluster_id: str
    by: Promotion
    """The latest one. `kept_event_seq` is the last event that both histories have."""
    voters: tuple[int, ...]
    last_term: int
    last_index: int
    committed_event_seq: int
    """Later events were on this disk, and may never have been reported to anybody."""
    first_stored_event_seq: int
    """Earlier events were deleted, and are missing from the list."""
    last_event_seq: int = 0
    known_event_seq: int = 0
    """The last event of this history that the witness or another node had reported to it."""
    is_intact: bool = True
    """False for a voter whose folder was emptied or replaced, and had not caught up since."""

    def sentence(self) -> str:
        return (
            f"site {self.by.site} was promoted in epoch {self.by.epoch}, and has this node's "
            f"events up to event {self.by.kept_event_seq}. `exchange site lost` lists the later "
            "events. `exchange site rejoin` then sets this folder aside, and makes the node an "
            "observer"
        )


class LostEvent(NamedTuple):
    event_seq: int
    log_index: int
    time_ns: int
    event: tuple[Any, ...]


def record_loss(
    storage: NodeStorage,
    node_id: int,
    by: Promotion,
    voters: tuple[int, ...],
    *,
    applied_index: int,
    commit_index: int,
    known_event_seq: int,
    is_intact: bool,
) -> Loss:
    """Write the file. This applies the rest of the journal to the replica, committed or not, so the
    node must not use the replica afterwards. Raises JournalError, EventStoreError."""
    journal, replica, events = storage.journal, storage.replica, storage.events
    replica.on_mark, replica.on_membership = lambda *_: None, lambda _: None
    committed_event_seq = replica.next_event_seq - 1
    rest: list[AppliedBatch] = []
    # A replaced leader may have other entries, which no majority ever had.
    if applied_index >= by.kept_index or journal.term_at(by.kept_index) == by.kept_term:
        for index in range(applied_index + 1, journal.last_index + 1):
            command, _, term = journal.entry(index)
            if (payload := batch_payload(command)) is not None:
                rest.append(replica.apply(index, term, payload))
            if index <= commit_index:
                committed_event_seq = replica.next_event_seq - 1
    position = journal.last_term, journal.last_index
    first = events.first_event_seq
    extent = committed_event_seq, first, replica.next_event_seq - 1, known_event_seq
    loss = Loss(node_id, replica.identity.cluster_id, by, voters, *position, *extent, is_intact)
    stored = events.read_from(max(by.kept_event_seq + 1, first))
    shown = frozenset().union(*replica.service.event_categories.values())
    rows = (
        LostEvent(event_seq, batch.log_index, batch.time_ns, event)
        for batches in (stored, rest)
        for batch in batches
        for event_seq, event in enumerate(batch.events, batch.first_event_seq)
        if event_seq > by.kept_event_seq and event[0] in shown
    )
    _write(storage.disk, storage.folders.wal.parent, loss, rows)
    return loss


def _write(disk: Disk, folder: Path, loss: Loss, rows: Iterator[LostEvent]) -> None:
    temporary = folder / f"{FILE_NAME}{TEMPORARY_SUFFIX}"
    try:
        file = disk.create(temporary)
        try:
            data, offset, crc = frame((_VERSION, loss)), 0, 0
            while data:
                file.write_at(offset, data)
                offset, crc = offset + len(data), crc32c(data, crc)
                data = b"".join(map(frame, islice(rows, _EVENTS_PER_WRITE)))
            file.write_at(offset, crc.to_bytes(_CRC_BYTES, "little"))
            file.sync_data()
        finally:
            file.close()
        disk.rename(temporary, folder / FILE_NAME)
        disk.sync_directory(folder)
    except OSError as error:
        raise JournalError(f"{folder / FILE_NAME}: write or sync failed ({error})") from error


def read_loss(disk: Disk, folder: Path) -> tuple[Loss, Iterable[LostEvent]] | None:
    """Return the content of a node's file; None if it has none. Raises JournalError."""
    path = folder / FILE_NAME
    try:
        if FILE_NAME not in disk.list_directory(folder):
            return None
        data = disk.read(path)
    except OSError as error:
        raise JournalError(f"{path}: cannot be read: {error}") from error
    damaged = JournalError(
        f"{path}: damaged. Run `exchange recovery set-aside {path}`, and start the node, which "
        "writes it again"
    )
    body = data[:-_CRC_BYTES]
    if not body or crc32c(body).to_bytes(_CRC_BYTES, "little") != data[-_CRC_BYTES:]:
        raise damaged
    try:
        values = map(unpack, FrameReader(MAX_FRAME_BYTES).feed(body))
        version, head = next(values)
        if version > _VERSION:
            raise JournalError(f"{path}: format version {version}; this program knows {_VERSION}")
        return msgspec.convert(head, Loss), map(LostEvent._make, values)
    except (CodecError, TypeError, ValueError) as error:
        raise damaged from error


def most_complete(losses: Sequence[Loss]) -> Loss:
    """Return the record that lists the most. Among those of a majority of the old voters it has
    every committed event, for the reason for which its node would have won their election."""
    return max(losses, key=lambda each: (each.last_term, each.last_index))


def is_complete(losses: Sequence[Loss]) -> bool:
    """Whether these records are those of a majority of the old voters."""
    voters = most_complete(losses).voters
    return 2 * len({each.node_id for each in losses}.intersection(voters)) > len(voters)


def lost_with_disks(losses: Sequence[Loss]) -> str:
    """Describe lost events that the old voters themselves no longer have; "" without a sign."""
    best = most_complete(losses)
    last = max(best.by.kept_event_seq, *(each.last_event_seq for each in losses))
    if (known := max(each.known_event_seq for each in losses)) > last:
        return f"the exchange had reached event {known}, and these folders end with event {last}"
    intact = [each for each in losses if each.is_intact]
    if is_complete(losses) and not (intact and is_complete(intact)):
        replaced = listed(tuple(each.node_id for each in losses if not each.is_intact))
        return f"the folders of nodes {replaced} were emptied or replaced before the promotion"
    return ""
