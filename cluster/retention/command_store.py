"""The committed log entries, kept until the archive has them.

The journal cannot do this, because a node holds its whole journal in memory. The files are those of
cluster/storage/day_files.py, numbered by log index. They stand in the folder of the events, and so
are synced and sent with each snapshot. A block's payload is a sequence of records:

    record  length of the entry u32 | log index u64 | term u64 | next item of the feed u64 | entry

The empty entry that starts a leader's term has no record.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from replicated_exchange.cluster.storage.day_files import (
    BLOCK_BYTES,
    COMMAND_FILES,
    SEGMENT_BYTES,
    DayFiles,
)
from replicated_exchange.cluster.storage.disk import Disk

_HEADER: Final = struct.Struct("<IQQQ")


class StoredEntry(NamedTuple):
    """A log entry, and the number of the first feed message that a later entry brings."""

    log_index: int
    term: int
    next_message: int
    payload: bytes


class CommandStore:
    """Continues after log entry `base_index`. Methods raise OSError and DayFileError."""

    def __init__(
        self, directory: Path, base_index: int, disk: Disk, segment_bytes: int = SEGMENT_BYTES
    ) -> None:
        # The files of a restored node start after its snapshot, and the journal writes them again.
        firsts = COMMAND_FILES.firsts(disk.list_directory(directory))
        has_files = any(first <= base_index for first in firsts)
        self.files = DayFiles(
            COMMAND_FILES,
            directory,
            resume_at=base_index + 1 if has_files else 1,
            disk=disk,
            segment_bytes=segment_bytes,
            max_bytes=0,
            released_below=0,
        )
        if not has_files:
            self.files.begin_at(base_index + 1)
        self._last_index = base_index
        self._buffer = bytearray()

    def append(self, index: int, term: int, next_message: int, payload: bytes) -> None:
        """Take the next entry that has a payload."""
        self._last_index = index
        self._buffer += _HEADER.pack(len(payload), index, term, next_message)
        self._buffer += payload
        if len(self._buffer) >= BLOCK_BYTES:
            self.flush()

    def flush(self, applied_index: int = 0) -> None:
        """Hand everything to the operating system. The files then reach `applied_index`, even if
        the last entries were empty."""
        first, self._last_index = self.files.next_number, max(self._last_index, applied_index)
        if self._last_index >= first:
            self.files.append(first, self._last_index + 1 - first, bytes(self._buffer))
            self._buffer.clear()

    def read(self, first: int, last: int) -> Iterator[StoredEntry]:
        """Yield the entries from `first` to `last`, which is applied."""
        if last >= self.files.next_number:
            self.flush(last)
        while first <= last:
            if first < self.files.first_number:
                raise ValueError(f"log entry {first} is not kept on this node")
            block, at = self.files.read(first), 0
            while at < len(block.payload):
                length, index, term, next_message = _HEADER.unpack_from(block.payload, at)
                at += _HEADER.size + length
                if first <= index <= min(last, block.end - 1):
                    yield StoredEntry(index, term, next_message, block.payload[at - length : at])
            first = block.end

    def close(self) -> None:
        try:
            self.flush()
        finally:
            self.files.close()
