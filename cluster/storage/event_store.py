"""The numbered events of the day: the recent ones in memory, all of them in files.

The files are those of day_files.py: they outlive the process and are truncated to the event that a
snapshot names. A block's payload is a sequence of records, one per batch, or several for a large
batch. All integers are little-endian.

    record  length u32 (of everything after it) | log index u64 | term u64 | time_ns u64
            | first event_seq u64 | count u32 | msgpack array of the events
"""

from __future__ import annotations

import struct
from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Callable, Iterator
from itertools import accumulate, islice
from operator import itemgetter
from pathlib import Path
from typing import Final, NamedTuple

from replicated_exchange import native
from replicated_exchange.cluster.codec import pack, unpack
from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.cluster.storage.day_files import (
    BLOCK_BYTES,
    MAX_BYTES,
    SEGMENT_BYTES,
    Block,
    DayFileError,
    DayFiles,
    FileKind,
    blocks_from,
)
from replicated_exchange.cluster.storage.disk import Disk, RealDisk
from replicated_exchange.native.events import PackedEvents

EVENT_FILES: Final = FileKind(b"EXCHEVT\n", "events-", ".evt")
_CHUNK_RECORDS: Final = 256
_EVENTS_PER_RECORD: Final = 4_096
"""Reading one event unpacks its whole record. Without this limit, a mass cancel of a million orders
would stall the leader once for each client that catches up."""
_REAL_DISK: Final = RealDisk()

_LENGTH = struct.Struct("<I")
_HEADER = struct.Struct("<IQQQQI")
_EVENTS = struct.Struct("<QI")
_EVENTS_AT: Final = _HEADER.size - _EVENTS.size
_EXTENT = struct.Struct("<I24xQI")
_FIRST, _BYTES = itemgetter(0), itemgetter(1)


class EventStoreError(Exception):
    """A file could not be written or read. The text names the file, the position and the remedy."""


class Record(NamedTuple):
    """The events of one log entry, or 4,096 of them: their number, and their msgpack array. A
    record without events stands for the gap before `first_event_seq`."""

    log_index: int
    term: int
    time_ns: int
    first_event_seq: int
    events: int
    packed: bytes


class _Calls(dict[Callable[[], None], None]):
    def __call__(self) -> None:
        for call in self:
            call()


class EventStore:
    """Batches of events, appended in order and read from any event number.

    Opening keeps the events before `resume_at`, and drops the rest; 1 starts empty.
    `recent_records`, `recent_events` and `recent_bytes` limit the memory.
    `max_bytes` limits the files: beyond it the oldest file of `segment_bytes` is deleted.
    Events are written `block_bytes` at a time, on the caller's thread. Not thread-safe. Raises
    EventStoreError if the files cannot be opened.
    """

    __slots__ = native.slots_of("EventStore")

    def __init__(
        self,
        directory: Path,
        *,
        resume_at: int = 1,
        disk: Disk = _REAL_DISK,
        segment_bytes: int = SEGMENT_BYTES,
        max_bytes: int = MAX_BYTES,
        is_held: bool = False,
        block_bytes: int = BLOCK_BYTES,
        recent_records: int = 4096,
        recent_events: int = 100_000,
        recent_bytes: int = 32 << 20,
    ) -> None:
        self._directory = directory
        self._block_bytes = block_bytes
        self.next_event_seq = resume_at
        """Number that the next event will have."""
        self.on_next_append: _Calls | None = None
        assert recent_records > 0, f"recent_records is {recent_records}"
        self._recent_limits = recent_records, recent_events, recent_bytes
        self._recent: deque[tuple[int, bytes]] = deque()
        """The latest records, at least one, each with the number of its first event. They stay
        packed: only clients that catch up read them, and objects would fragment the heap."""
        self._recent_bytes = 0
        self._buffer: list[bytes] = []
        self._buffered_bytes = 0
        try:
            self._files = DayFiles(
                EVENT_FILES,
                directory,
                resume_at=resume_at,
                disk=disk,
                segment_bytes=segment_bytes,
                max_bytes=max_bytes,
                released_below=0 if is_held else None,
            )
        except OSError as error:
            raise EventStoreError(
                f"{directory}: cannot be opened: {error}. Repair the folder, or run "
                f"`exchange recovery set-aside {directory}`: the node then starts without these "
                "events. `exchange records events range` shows whether other nodes still have them"
            ) from error

    @property
    def day_files(self) -> DayFiles:
        """The files, for cluster/retention/holds.py."""
        return self._files

    @property
    def first_event_seq(self) -> int:
        """Number of the oldest event that can be read."""
        return self._files.first_number

    def call_after_next_append(self, call: Callable[[], None]) -> None:
        """Call a function once, after the next batch with events, however often it is given."""
        if self.on_next_append is None:
            self.on_next_append = _Calls()
        self.on_next_append[call] = None

    def append(self, batch: AppliedBatch) -> None:
        """Take the next batch; one without events is skipped. Raises EventStoreError if the disk is
        full or failing."""
        events, seq = batch.events, batch.first_event_seq
        if not events:
            return
        assert seq == self.next_event_seq, (
            f"log entry {batch.log_index} starts at event {seq}; expected {self.next_event_seq}"
        )
        for at in range(0, len(events), _EVENTS_PER_RECORD):
            end = min(at + _EVENTS_PER_RECORD, len(events))
            packed = (
                events.packed(at, end) if type(events) is PackedEvents else pack(events[at:end])
            )
            self._append_record(batch, end - at, packed)
        if (notify := self.on_next_append) is not None:
            self.on_next_append = None
            notify()

    def skip_to(self, event_seq: int) -> None:
        """Leave a gap before this event (cluster/gaps.py). Reads pass over it. Raises
        EventStoreError."""
        self.flush()
        self._recent.clear()
        self._recent_bytes = 0
        self.next_event_seq = event_seq
        self._write(b"")

    def _append_record(self, batch: AppliedBatch, count: int, packed: bytes) -> None:
        """Append the next events of a batch as one record."""
        seq = self.next_event_seq
        self.next_event_seq += count
        length = _HEADER.size - _LENGTH.size + len(packed)
        header = _HEADER.pack(length, batch.log_index, batch.term, batch.time_ns, seq, count)
        record = header + packed
        recent = self._recent
        recent.append((seq, record))
        self._recent_bytes += len(record)
        max_records, max_events, max_bytes = self._recent_limits
        oldest = self.next_event_seq - max_events
        while len(recent) > 1 and (
            len(recent) > max_records or recent[0][0] < oldest or self._recent_bytes > max_bytes
        ):
            self._recent_bytes -= len(recent.popleft()[1])
        self._buffer.append(record)
        self._buffered_bytes += len(record)
        if self._buffered_bytes >= self._block_bytes:
            self.flush()

    def read_from(self, event_seq: int, max_events: int | None = None) -> Iterator[AppliedBatch]:
        """Iterate over the batches from the one that contains `event_seq` to the current last one.

        A large batch comes in pieces of 4,096 events, each a batch with the same log index.
        Iteration ends after the piece that reaches `max_events` (None: no limit), and yields
        nothing for a future `event_seq`. Events are plain tuples, equal to those appended.
        Appending during the iteration is allowed. Raises ValueError if `event_seq` precedes the
        first event, and EventStoreError if a file is damaged.
        """
        self._check_is_here(event_seq)
        limit = self.next_event_seq if max_events is None else max_events
        return map(_batch_of, self._read(event_seq, self.next_event_seq, limit))

    def records_from(self, event_seq: int) -> Iterator[Record]:
        """The same as `read_from`, but the events stay packed."""
        self._check_is_here(event_seq)
        return self._read(event_seq, self.next_event_seq, self.next_event_seq)

    def stored_from(self, event_seq: int, records: int, events: int, size: int) -> list[bytes]:
        """The bytes of the records from the one that contains `event_seq`, up to the one that
        reaches a limit. `record_of` reads them. Raises as `read_from` does."""
        self._check_is_here(event_seq)
        found: list[bytes] = []
        while event_seq < self.next_event_seq and min(records, events, size) > 0:
            some = self._recent_from(event_seq, records) or [
                *islice(self._read_block(event_seq), records)
            ]
            first = some[0][0]
            stored = [*map(_BYTES, some[: bisect_left(some, first + events, key=_FIRST)])]
            sizes = [*accumulate(map(len, stored))]
            count = min(bisect_left(sizes, size) + 1, len(stored))
            found += stored[:count]
            event_seq = sum(_EVENTS.unpack_from(found[-1], _EVENTS_AT))
            if event_seq > first:  # a reader must not stop inside a gap
                records, size = records - count, size - sizes[count - 1]
                events -= event_seq - first
        return found

    def flush(self) -> None:
        """Hand everything to the operating system, without a sync. Raises EventStoreError."""
        if self._buffer:
            self._write(b"".join(self._buffer))

    def _write(self, payload: bytes) -> None:
        first = self._files.next_number
        try:
            self._files.append(first, self.next_event_seq - first, payload)
        except OSError as error:
            raise EventStoreError(
                f"{self._directory}: cannot be written: {error}. Free space or replace the disk, "
                "then restart this node; it rebuilds the missing events from the journal"
            ) from error
        self._buffer.clear()
        self._buffered_bytes = 0

    def files(self) -> list[tuple[str, int]]:
        """Flush, and return name and length of each file, oldest first. Raises EventStoreError, and
        NoSpace while a full disk leaves the files incomplete.

        Only the last file changes, and it only grows.
        """
        self.flush()
        return self._files.files()

    def close(self) -> None:
        """Flush and close the files. The store cannot be used afterwards."""
        try:
            self.flush()
        finally:
            self._files.close()

    # --- inside -----------------------------------------------------------------------------------

    def _check_is_here(self, event_seq: int) -> None:
        if event_seq < self.first_event_seq:
            raise ValueError(
                f"event {event_seq} is not stored; the first one is {self.first_event_seq}"
            )

    def _read(self, seq: int, end: int, limit: int) -> Iterator[Record]:
        while seq < end and limit > 0:
            for _, data in self._recent_from(seq, _CHUNK_RECORDS) or self._read_block(seq):
                record = record_of(data)
                seq = record.first_event_seq + record.events
                limit -= record.events
                yield record
                if limit <= 0 or seq >= end:
                    return

    def _recent_from(self, seq: int, most: int) -> list[tuple[int, bytes]]:
        recent = self._recent
        if not recent or seq < recent[0][0]:
            return []
        # Readers are near the end, and a walk from the start would touch every record.
        count = len(recent) - bisect_right(recent, seq, key=_FIRST) + 1
        return [*islice(reversed(recent), max(count - most, 0), count)][::-1]

    def _read_block(self, seq: int) -> Iterator[tuple[int, bytes]]:
        """Records of the block that holds event `seq`, from the one that contains it on."""
        if seq >= self._files.next_number:
            self.flush()
        self._check_is_here(seq)  # its file may have been deleted since the last step
        try:
            block = self._files.read(seq)
        except (OSError, DayFileError) as error:
            raise EventStoreError(
                f"{error}. The node fetches damaged events from the other nodes: try again, and "
                "see `exchange status`"
            ) from error
        return _stored_in(block, seq)


def records_in(block: Block, seq: int) -> Iterator[Record]:
    """The records of a block, from the one with event `seq` on."""
    return (record_of(data) for _, data in _stored_in(block, seq))


def _stored_in(block: Block, seq: int) -> Iterator[tuple[int, bytes]]:
    (_, end, payload), at = block, 0
    if not payload:  # a gap: a record without events advances the reader
        yield end, _HEADER.pack(_HEADER.size - _LENGTH.size + 1, 0, 0, 0, end, 0) + pack(())
        return
    while seq < end:
        length, first_seq, count = _EXTENT.unpack_from(payload, at)
        behind = at + _LENGTH.size + length
        if first_seq + count > seq:
            yield first_seq, payload[at:behind]
            seq = first_seq + count
        at = behind


def stored_records(directory: Path, event_seq: int, end: int) -> Iterator[Record]:
    """The records with the events from `event_seq` until before `end`, for a process beside the
    store, which has flushed them. Raises DayFileError and OSError."""
    for block in blocks_from(EVENT_FILES, _REAL_DISK, directory, event_seq):
        for record in records_in(block, event_seq):
            yield record
            if record.first_event_seq + record.events >= end:
                return
        event_seq = block.end


def record_of(data: bytes) -> Record:
    """Read a record as it is stored."""
    _, log_index, term, time_ns, first_event_seq, count = _HEADER.unpack_from(data)
    fields = log_index, term, time_ns, first_event_seq, count, data[_HEADER.size :]
    return tuple.__new__(Record, fields)


def _batch_of(record: Record) -> AppliedBatch:
    """Unpack a record to a batch, or a piece of one."""
    log_index, term, time_ns, first_event_seq, _, packed = record
    return AppliedBatch(log_index, term, time_ns, first_event_seq, list(unpack(packed)))
