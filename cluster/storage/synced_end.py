"""A second record of how far the journal is synced, in a file of its own.

A disk that zeroes the end of a segment also removes its sync marks, and then the damage looks like
a torn write (segment.py). Story: (1) this node and the leader have entry 5 on disk; (2) this node's
disk loses it; (3) the node starts, and votes for the third node, which never had 5.

    synced   magic 8s | format version u32 | segment number u64 | offset u64
             | birthmark of the segment 8s | birthmark of this file 8s | crc32c u32

A running node writes the file every second, and never syncs it: a record that is old or torn only
proves less. Every program that opens the journal writes its last segment anew, and a copy of this
file has another birthmark. Neither leaves a record that could be false.
"""

from __future__ import annotations

import struct
from contextlib import closing, suppress
from pathlib import Path
from typing import Final, NamedTuple

from crc32c import crc32c

from replicated_exchange.cluster.storage.disk import Disk
from replicated_exchange.cluster.storage.segment import MARK_BYTES, SegmentFile

FILE_NAME: Final = "synced"
_MAGIC: Final = b"EXCHSYNC"
_VERSION: Final = 1
_BODY: Final = struct.Struct("<8sIQQ8s8s")
_CRC: Final = struct.Struct("<I")


class SyncedEnd(NamedTuple):
    """The segment `number` was synced up to `offset`."""

    number: int
    offset: int
    birthmark: bytes = b""


def end_of(segment: SegmentFile) -> SyncedEnd:
    """The writer counts bytes only after their sync, but for the mark that follows them."""
    return SyncedEnd(segment.number, max(0, segment.used_bytes - MARK_BYTES))


def write_synced_end(disk: Disk, segment: Path, end: SyncedEnd) -> None:
    """Replace the record beside a segment. An error only leaves an older or a torn one."""
    path = segment.with_name(FILE_NAME)
    with suppress(OSError):
        exists = FILE_NAME in disk.list_directory(path.parent)
        with closing(disk.open(path) if exists else disk.create(path)) as file:
            marks = disk.birthmark(segment), disk.birthmark(path)
            body = _BODY.pack(_MAGIC, _VERSION, end.number, end.offset, *marks)
            file.write_at(0, body + _CRC.pack(crc32c(body)))


def read_synced_end(disk: Disk, directory: Path) -> SyncedEnd | None:
    """Return None if there is no record, or if it is torn or a copy."""
    path = directory / FILE_NAME
    with suppress(OSError):
        data = disk.read(path)
        body = data[: _BODY.size]
        if len(body) == _BODY.size and data[_BODY.size :] == _CRC.pack(crc32c(body)):
            magic, version, number, offset, of_segment, own = _BODY.unpack(body)
            if (magic, version, own) == (_MAGIC, _VERSION, disk.birthmark(path)):
                return SyncedEnd(number, offset, of_segment)
    return None
