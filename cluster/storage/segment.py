"""Journal segments: their format, their writer, and how to tell a torn tail from lost data.

A journal is a sequence of files `000000000001.seg`, `000000000002.seg`, ... Each is a header, then
records, then zeros up to the size that was reserved when the file was made (it never changes: that
makes fdatasync cheaper, and a shortened file shows). All integers are little-endian.

    header  magic 8s | format version u32 | crc32c u32 (over all other header bytes)
            | segment number u64 | reserved size u64
            | first index u64 | next index u64 | commit index u64 | term u64
            | length of voted_for u16 (0xFFFF: none) | voted_for
            The state of log and vote before the first record: a gap between files shows, and
            removing older files loses nothing.
    record  crc32c u32 (over everything after it) | length u32 (of everything after it)
            | kind u8 | index u64 | term u64 | payload

Torn or damaged? One flush is one write, then one fdatasync, then a SYNC_MARK written right behind
without a sync of its own (it rides with the next flush, or with the kernel's own write-back). A
power loss during a flush may leave any of its sectors, also a later one without an earlier one. So:

* a bad record with no valid mark anywhere behind it belongs to the last flush, whose fdatasync
  never returned: it was never acknowledged, and it is cut off;
* a bad record with a valid mark behind it was covered by a completed fdatasync: the disk lost data
  that was promised. That is damage, as is any bad record in a file that is not the last.

Damage that also removes the marks behind it looks like a torn write. synced_end.py finds it,
unless it is confined to the last second before a crash.
"""

from __future__ import annotations

import contextlib
import struct
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from enum import IntEnum
from pathlib import Path
from typing import Final, NamedTuple

from crc32c import crc32c

from replicated_exchange import native
from replicated_exchange.cluster.errors import JournalError as JournalError  # noqa: PLC0414
from replicated_exchange.cluster.storage.disk import (
    Disk,
    DiskFile,
    is_full,
    number_in,
    write_in_steps,
)

MAGIC: Final = b"EXCHWAL\n"
FORMAT_VERSION: Final = 1
SUFFIX: Final = ".seg"
TEMPORARY_SUFFIX: Final = ".tmp"
MARK_PAYLOAD: Final = b"SYNCMARK"
MAX_VOTED_FOR_BYTES: Final = 1024

_HEADER = struct.Struct("<8sIIQQQQQQH")
_HEADER_CRC_AT: Final = 12
_NO_VOTE: Final = 0xFFFF
_CRC = struct.Struct("<I")
_BODY = struct.Struct("<IBQQ")
_RECORD = struct.Struct("<IIBQQ")
_CRC_BYTES: Final = _CRC.size
_KIND_INDEX_TERM_BYTES: Final = _BODY.size - 4
RECORD_BYTES: Final = _RECORD.size
"""Size of a record without its payload."""
MARK_BYTES: Final = RECORD_BYTES + len(MARK_PAYLOAD)
AHEAD_BYTES: Final = 256 << 10
"""Zeros that a small flush writes behind its records when it reaches unwritten space. The first
write to a reserved block also changes the file system's tables, which doubles the sync's time."""
_SMALL_FLUSH_BYTES: Final = AHEAD_BYTES // 4


class DamagedLog(JournalError):
    """The files of a node's folder no longer give its log. `cause` says what was found."""

    def __init__(self, cause: str) -> None:
        super().__init__(
            f"{cause}. Nothing was changed on disk. The node repairs this when it starts: it keeps "
            "the files, and fetches the log from the other nodes"
        )
        self.cause = cause


class SegmentError(Exception):
    """A fault in a segment, with its offset."""

    def __init__(self, offset: int, what: str) -> None:
        super().__init__(f"at byte {offset}: {what}")
        self.offset = offset
        self.what = what


class NewerFormat(SegmentError):
    """Intact data that a newer program wrote."""


class RecordKind(IntEnum):
    """The type of a record."""

    ENTRY = 1  # index, term, payload
    TRUNCATE = 2  # entries from index on are no longer part of the log
    VOTE = 3  # term; payload is voted_for, index 1 if there is one and 0 if not
    HEAD = 4  # entries below index are no longer needed
    CLEAR = 5  # the log is empty; the next entry may have any index
    SYNC_MARK = 6  # index is the mark's own offset, term the segment number
    COMMIT = 7  # entries up to index are committed


class LogState(NamedTuple):
    """The log reaches from `first_index` to `next_index` - 1; `commit_index` is the highest index
    known to be committed; `voted_for` has the vote of `term`."""

    first_index: int
    next_index: int
    commit_index: int
    term: int
    voted_for: str | None


EMPTY: Final = LogState(1, 1, 0, 0, None)
"""A new journal."""


class SegmentHeader(NamedTuple):
    """`before` is the state of log and vote at the start of the segment."""

    number: int
    reserved_bytes: int
    before: LogState


class Record(NamedTuple):
    """One record and where it begins."""

    kind: int
    log_index: int
    term: int
    payload: bytes
    offset: int


@dataclass(frozen=True, slots=True)
class SegmentScan:
    """Everything in a segment up to the first thing that is no record.

    `end` is the offset behind the last good record. `damage` is None if only zeros follow; else it
    says what was found there, up to `dirty_end`, and `mark_behind` is the offset of a sync mark
    behind it, if there is one: then the damage is not a torn tail.
    """

    header: SegmentHeader
    records: list[Record]
    end: int
    dirty_end: int
    damage: str | None
    mark_behind: int | None


@dataclass(slots=True, eq=False)
class SegmentFile:
    """A segment: bytes in use, bytes reserved, and a bound on the entries that it is needed for."""

    number: int
    path: Path
    used_bytes: int
    reserved_bytes: int
    highest_index: int


def segment_number(name: str) -> int | None:
    """Number in a segment's file name; None if it is no segment."""
    return number_in(name, 12, SUFFIX)


def encode_header(header: SegmentHeader) -> bytes:
    """Bytes of a segment header."""
    voted_for = header.before.voted_for
    vote = b"" if voted_for is None else voted_for.encode()
    assert len(vote) <= MAX_VOTED_FOR_BYTES, f"a node id of {len(vote)} bytes"
    vote_length = _NO_VOTE if voted_for is None else len(vote)
    fixed = (header.number, header.reserved_bytes, *header.before[:4], vote_length)
    packed = bytearray(_HEADER.pack(MAGIC, FORMAT_VERSION, 0, *fixed) + vote)
    _CRC.pack_into(packed, _HEADER_CRC_AT, _header_crc(bytes(packed)))
    return bytes(packed)


def _header_crc(header: bytes) -> int:
    return int(crc32c(header[:_HEADER_CRC_AT] + header[_HEADER_CRC_AT + _CRC_BYTES :]))


def decode_header(data: bytes) -> tuple[SegmentHeader, int]:
    """Header of a segment and its length in bytes. Raises SegmentError."""
    if len(data) < _HEADER.size:
        raise SegmentError(0, f"{len(data)} bytes are too few for a header")
    magic, version, crc, number, reserved, *numbers, vote_length = _HEADER.unpack_from(data)
    first_index, next_index, commit_index, term = numbers
    if magic != MAGIC:
        raise SegmentError(0, f"begins with {magic!r} instead of {MAGIC!r}: not a journal segment")
    has_vote = vote_length != _NO_VOTE
    end = _HEADER.size + (vote_length if has_vote else 0)
    # If the checksum fits this program's version, the version itself is damaged.
    as_ours = MAGIC + _CRC.pack(FORMAT_VERSION) + data[_HEADER_CRC_AT:end]
    if version > FORMAT_VERSION and _header_crc(as_ours) != crc:
        raise NewerFormat(
            8,
            f"format version {version}, this program knows versions up to {FORMAT_VERSION}: "
            "it was written by a newer program; start that one, or a newer one, on this folder",
        )
    computed = _header_crc(data[:end])
    if computed != crc or end > len(data):
        raise SegmentError(0, f"header checksum is {computed:08x}, the file has {crc:08x}")
    voted_for = data[_HEADER.size : end].decode() if has_vote else None
    before = LogState(first_index, next_index, commit_index, term, voted_for)
    return SegmentHeader(number, reserved, before), end


# --- writing ---


def encode_record(kind: int, index: int, term: int, payload: bytes = b"") -> tuple[bytes, bytes]:
    """Checksum and fields of a record; the payload follows them. In two parts, to be joined with
    others: a payload of 1 MiB is not copied here."""
    body = _BODY.pack(_KIND_INDEX_TERM_BYTES + len(payload), kind, index, term)
    return _CRC.pack(crc32c(payload, crc32c(body))), body


def encode_mark(offset: int, number: int) -> bytes:
    """A sync mark to be written at `offset` of segment `number`."""
    checksum, fields = encode_record(RecordKind.SYNC_MARK, offset, number, MARK_PAYLOAD)
    return checksum + fields + MARK_PAYLOAD


class SegmentWriter:
    """Appends flushes to the newest segment and starts a new one when it is full. One thread at a
    time may use it. Every method may raise OSError; the writer must not be used after that."""

    __slots__ = native.slots_of("SegmentWriter")

    def __init__(self, disk: Disk, directory: Path, segment_bytes: int) -> None:
        self._disk = disk
        self._directory = directory
        self.segment_bytes = segment_bytes
        self._segments: list[SegmentFile] = []
        self._file: DiskFile | None = None
        self._written_end = 0
        """Offset in the newest segment from which its blocks are only reserved."""

    @property
    def bytes_on_disk(self) -> int:
        """Bytes in use in all segments."""
        return sum(segment.used_bytes for segment in self._segments)

    @property
    def segments(self) -> list[SegmentFile]:
        """The files, oldest first."""
        return [*self._segments]

    def end_segment(self) -> None:
        """Let the next flush begin a new file."""
        self._segments[-1].reserved_bytes = self._written_end = 0

    def resume(self, segments: list[SegmentFile], content: bytes) -> None:
        """Continue the last of the existing segments, whose good records end with `content`, in a
        new file that replaces it.

        Story: (1) a sync fails, and the node stops; (2) it restarts, reads entries and a vote that
        are not on the disk, syncs the file successfully, and acknowledges them; (3) the power
        fails, and they are lost. So each file is written by one process only, which ends at the
        first failed sync. Earlier files are complete: each was synced before the next one was
        started.

        On return all recovered content is durable, and a torn end is removed."""
        last = segments[-1]
        # The copy has its name only once all of it is synced, so a mark at its end is true.
        if not content.endswith(encode_mark(len(content) - MARK_BYTES, last.number)):
            content += encode_mark(len(content), last.number)
        last.used_bytes = len(content)
        self._segments = segments
        self._create(last.path, last.reserved_bytes, content)

    def only_writes(self, length: int, first_index: int) -> bool:
        """Whether a flush of so many bytes is a write and a sync, and neither writes ahead nor
        makes or removes a file."""
        segments = self._segments
        return (
            bool(segments)
            and segments[-1].used_bytes + length + MARK_BYTES <= self._written_end
            and (len(segments) == 1 or segments[0].highest_index >= first_index)
        )

    def append(self, data: bytes, before: LogState, highest_index: int) -> None:
        """Write and sync one flush. `before` is the state of log and vote before it."""
        needed = len(data) + MARK_BYTES
        if not self._segments or (
            self._segments[-1].used_bytes + needed > self._segments[-1].reserved_bytes
        ):
            self._begin_segment(before, needed)
        segment = self._segments[-1]
        assert self._file is not None
        ahead = b""
        if segment.used_bytes + needed > self._written_end and needed <= _SMALL_FLUSH_BYTES:
            self._written_end = min(segment.used_bytes + AHEAD_BYTES, segment.reserved_bytes)
            ahead = bytes(self._written_end - segment.used_bytes - len(data))
        self._file.write_at(segment.used_bytes, data + ahead)
        self._file.sync_data()
        segment.used_bytes += len(data)
        segment.highest_index = max(segment.highest_index, highest_index)
        # Everything before is synced. The note itself needs no sync: see the top of the file.
        self._file.write_at(segment.used_bytes, encode_mark(segment.used_bytes, segment.number))
        segment.used_bytes += MARK_BYTES

    def _begin_segment(self, before: LogState, needed: int) -> None:
        """Continue in the next file. The old one is synced again first: its last mark must not be
        torn once it is no longer the last file."""
        number = 1
        if self._file is not None:
            self._file.sync_data()
            self.close()
            number = self._segments[-1].number + 1
        header_length = len(encode_header(SegmentHeader(number, 0, before)))
        reserved = max(self.segment_bytes, header_length + needed)
        path = self._directory / f"{number:012d}{SUFFIX}"
        self._create(path, reserved, encode_header(SegmentHeader(number, reserved, before)))
        self._segments.append(SegmentFile(number, path, header_length, reserved, 0))

    def _create(self, path: Path, reserved_bytes: int, content: bytes) -> None:
        """Continue in a new file. It is created under a temporary name and renamed, possibly over
        an older file, when it is durable."""
        temporary = path.with_suffix(TEMPORARY_SUFFIX)
        self._file = self._disk.create(temporary)
        try:
            self._file.allocate(reserved_bytes)
        except OSError as error:
            if is_full(error):  # free the space that it has reserved
                with contextlib.suppress(OSError):
                    self._disk.remove(temporary)
            raise
        write_in_steps(self._file, 0, content)
        self._written_end = len(content)
        self._file.sync_data()
        self._disk.rename(temporary, path)
        self._disk.sync_directory(self._directory)

    def remove_below(self, first_index: int) -> None:
        """Remove whole files, oldest first, that hold only entries below `first_index`.

        The record that drops those entries must be durable by now. Each removal is made durable
        before the next, so that the files never have a gap."""
        while len(self._segments) > 1 and self._segments[0].highest_index < first_index:
            with contextlib.suppress(FileNotFoundError):
                self._disk.remove(self._segments[0].path)
            self._disk.sync_directory(self._directory)
            del self._segments[0]

    def close(self) -> None:
        """Close the newest file."""
        if self._file is not None:
            self._file.close()
            self._file = None


# --- reading ---


def _record_problem(data: bytes, offset: int) -> str:
    """Describe the fault of the record at `offset`."""
    available = len(data) - offset
    if available < RECORD_BYTES:
        return f"{available} bytes are too few for a record"
    crc, length, _kind, _index, _term = _RECORD.unpack_from(data, offset)
    if length < _KIND_INDEX_TERM_BYTES or length > available - 8:
        return f"record length {length} is impossible here ({available - 8} bytes are left)"
    computed = crc32c(data[offset + _CRC_BYTES : offset + 8 + length])
    return f"record checksum is {computed:08x}, the file has {crc:08x}"


def _records(data: bytes, offset: int, content_end: int) -> Iterator[Record]:
    """Yield good records from `offset` on, until something else comes. Raises SegmentError on a
    good record of an unknown kind: only a newer program can have written it."""
    size = len(data)
    unpack = _RECORD.unpack_from
    last_start = size - RECORD_BYTES
    while offset < content_end and offset <= last_start:
        crc, length, kind, index, term = unpack(data, offset)
        end = offset + 8 + length
        if length < _KIND_INDEX_TERM_BYTES or end > size:
            return
        payload = data[offset + RECORD_BYTES : end]
        if crc32c(payload, crc32c(data[offset + _CRC_BYTES : offset + RECORD_BYTES])) != crc:
            return
        if not RecordKind.ENTRY <= kind <= RecordKind.COMMIT:
            raise NewerFormat(
                offset, f"record kind {kind} is unknown: it was written by a newer program"
            )
        yield Record(kind, index, term, payload, offset)
        offset = end


def _mark_behind(data: bytes, offset: int, number: int) -> int | None:
    """Offset of a valid sync mark of this segment that begins behind `offset`, or None."""
    found = data.find(MARK_PAYLOAD, offset + RECORD_BYTES)
    while found >= 0:
        start = found - RECORD_BYTES
        if data[start : start + MARK_BYTES] == encode_mark(start, number):
            return start
        found = data.find(MARK_PAYLOAD, found + 1)
    return None


def _end_of_content(data: bytes) -> int:
    """Offset behind the last byte that is not zero. `rstrip` alone takes 0.2 s for an empty
    segment; comparing whole blocks is many times faster."""
    zeros, end = bytes(64 << 10), len(data)
    while data.endswith(zeros, 0, end):
        end -= len(zeros)
    start = max(0, end - len(zeros))
    return start + len(data[start:end].rstrip(b"\0"))


def check_segment(read_at: Callable[[int, int], bytes], size: int) -> Iterator[int]:
    """Read the first `size` bytes of a segment record by record, and yield the offset behind each.
    Raises SegmentError."""
    header, offset = decode_header(read_at(0, _HEADER.size + MAX_VOTED_FOR_BYTES))
    if not read_at(header.reserved_bytes - 1, 1):
        raise SegmentError(0, f"the file was {header.reserved_bytes} bytes long and was shortened")
    while offset < size:
        head = read_at(offset, RECORD_BYTES).ljust(RECORD_BYTES, b"\0")
        _, length, *_ = _RECORD.unpack(head)
        record = read_at(offset, min(8 + length, size - offset))
        if next(_records(record, 0, len(record)), None) is None:
            raise SegmentError(offset, _record_problem(record, 0))
        offset += len(record)
        yield offset


def scan_segment(data: bytes, number: int) -> SegmentScan:
    """Read a whole segment file whose name says that it is number `number`.

    Raises SegmentError if the header is bad, the file is shorter than it was made, or a record that
    is whole cannot be understood."""
    header, start = decode_header(data)
    if header.number != number:
        raise SegmentError(0, f"the header says segment {header.number}, the name says {number}")
    if len(data) < header.reserved_bytes:
        raise SegmentError(
            len(data), f"the file was {header.reserved_bytes} bytes long and was shortened"
        )
    content_end = _end_of_content(data)
    records = list(_records(data, start, content_end))
    end = records[-1].offset + RECORD_BYTES + len(records[-1].payload) if records else start
    for record in records:
        if record.kind == RecordKind.SYNC_MARK and record[1:3] != (record.offset, number):
            raise SegmentError(record.offset, "a sync mark for another position")
    if content_end <= end:
        return SegmentScan(header, records, end, end, None, None)
    damage, mark_behind = _record_problem(data, end), _mark_behind(data, end, number)
    return SegmentScan(header, records, end, content_end, damage, mark_behind)
