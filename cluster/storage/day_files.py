"""Numbered items of the day in a sequence of files: appended as they come, cut back at a restart.

Events and ITCH messages follow from the log, but a node that starts from a snapshot does not see
all of the log again, so what it has written must outlive it. A snapshot says which item comes next;
whatever the files hold from there on is dropped and comes again out of the journal.

    file    <prefix><number of its first item, 20 digits><suffix>
    header  magic 8s | format version u32 | number of the first item u64 | label 16s | crc32c u32
    block   crc32c u32 (over the rest of the block) | length of the payload u32
            | number of the first item u64 | count of items u32 | payload
All integers are little-endian; a header's checksum covers what stands before it. One write is one
block, so a file that was cut short by a crash ends with a piece of one block. A block with count 0
is a gap, which a restore or a rescue leaves: its payload is the count of skipped numbers as u64.

Two rules make this safe without a sync on the hot path and without overwriting anything:

* A file replaces what the files before it hold from its own first item on. A restart cuts off whole
  blocks only and begins a new file; the superfluous end of the last block does not count.
* The process that makes a snapshot syncs the files first (`sync_files`). So they are durable below
  the item that a snapshot names, and not needed above it.

For the same reason a full disk does not stop trading: blocks wait in memory until there is room.
Only a snapshot, which needs complete files, waits with them.

A file that is not the last is never changed, and the last one only grows; copied as they are they
are the files of another node. Only a repair replaces a file, by one with the same items.

A start checks the newest file that it needs, and of the others only the headers. Their blocks are
checked when they are read, so the time of a start does not grow with the files. A damaged file
stays in its place, and its good blocks stay readable, until cluster/repair/items.py replaces it.
"""

from __future__ import annotations

import errno
import os
import re
import struct
from array import array
from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from dataclasses import KW_ONLY, dataclass, field
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Final, NamedTuple

from crc32c import crc32c

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.storage.disk import (
    Disk,
    DiskFile,
    NoSpace,
    is_full,
    number_in,
    sync_in_steps,
)
from replicated_exchange.cluster.storage.segment import JournalError

FORMAT_VERSION: Final = 2
SEGMENT_BYTES: Final = 64 << 20
MAX_BYTES: Final = 16 << 30
BLOCK_BYTES: Final = 64 << 10
"""Size of one write. Writes happen on the event loop: copying this much to the kernel takes about
50 us, like a round trip to a thread. Items that are only in memory are lost in a crash and rebuilt
from the journal."""
WAITING_BYTES_MAX: Final = 64 << 20
"""Limit for blocks that wait for a full disk: the size of a new journal file, for which a node
cannot wait."""

_HEADER = struct.Struct("<8sIQ16sI")
HEADER_BYTES: Final = _HEADER.size
_CRC = struct.Struct("<I")
_BLOCK = struct.Struct("<IIQI")
_GAP = struct.Struct("<Q")
_DIGITS: Final = 20
_NO_END: Final = 1 << 64
_LABEL_BYTES: Final = 16
_ANY_KIND: Final = re.compile(r"[a-z]+-[0-9]+\.[a-z]+")

logger = system.logger(__name__)


class DayFileError(ValueError):
    """A file is damaged, of a newer version or does not belong here: which one, where and what."""


class BlockCutShort(DayFileError):
    """A file ends within a block, as the last one may after a crash."""

    def __init__(self, text: str, path: Path | None = None) -> None:
        super().__init__(text)
        self.path = path


class ForeignDayFile(DayFileError, JournalError):
    """A file from a newer program, or with another label. It is intact and must not be removed."""


class UnsyncedDayFiles(JournalError):
    """A sync failed: data written since the last snapshot may not be on the disk."""


class FileKind(NamedTuple):
    """Identifies one kind of file: its first bytes, and the prefix and suffix of its name."""

    magic: bytes
    prefix: str
    suffix: str
    without_first: Callable[[bytes, int], bytes] = lambda payload, count: payload
    """Drops the first items of a payload. Items that carry their own numbers may stay."""

    def name(self, first: int) -> str:
        """Name of the file that begins with item `first`."""
        return f"{self.prefix}{first:0{_DIGITS}d}{self.suffix}"

    def first(self, name: str) -> int | None:
        """Number of the first item of a file; None if the name is not of this kind."""
        return number_in(name, _DIGITS, self.suffix, self.prefix)

    def firsts(self, names: list[str]) -> list[int]:
        """Numbers of the first items of those files that are of this kind."""
        return [first for first in map(self.first, names) if first is not None]


COMMAND_FILES: Final = FileKind(b"EXCHCMD\n", "commands-", ".cmd")
"""Of cluster/retention/command_store.py."""


class Block(NamedTuple):
    """Items `first` to `end` - 1; the payload may hold more, which do not count. Without a
    payload the block is a gap: no item has these numbers."""

    first: int
    end: int
    payload: bytes


class DayFile(NamedTuple):
    """The file that must have the items `first` to `end` - 1. One of size 0 is missing."""

    first: int
    end: int
    path: Path
    size: int
    damage: str


_ReadAt = Callable[[int, int], bytes]
"""As DiskFile.read_at."""


@dataclass(slots=True)
class _Segment:
    """One file: which items it is needed for, how long it is, where its blocks begin."""

    first: int
    path: Path
    end: int
    size: int = _HEADER.size
    # 16 bytes of memory for some 64 KiB of file
    block_firsts: array[int] = field(default_factory=lambda: array("Q"))
    block_offsets: array[int] = field(default_factory=lambda: array("Q"))
    unindexed: tuple[int, int] | None = None
    """Number and offset of the first block that the arrays lack; None: they have all."""
    damage: str = ""
    """What is known to be wrong with the file."""

    @classmethod
    def unread(cls, items: range, path: Path, size: int, damage: str = "") -> _Segment:
        """A file whose blocks are looked up when they are first needed."""
        unindexed = items.start, _HEADER.size
        return cls(items.start, path, items.stop, size, unindexed=unindexed, damage=damage)

    def describe(self) -> DayFile:
        return DayFile(self.first, self.end, self.path, self.size, self.damage)

    def add(self, first: int, end: int, size: int) -> None:
        """Record a block, with which the file has this size."""
        self.block_firsts.append(first)
        self.block_offsets.append(self.size)
        self.end, self.size = end, size

    def index_through(self, number: int, read_at: _ReadAt) -> None:
        """Follow the heads of the blocks up to that of item `number`. Raises DayFileError."""
        while self.unindexed is not None and self.unindexed[0] <= number:
            first, offset = self.unindexed
            head = read_at(offset, _BLOCK.size)
            if len(head) < _BLOCK.size:
                raise DayFileError(f"{self.path}: ends with item {first - 1}, not {self.end - 1}")
            _, length, found, count = _BLOCK.unpack(head)
            if found != first:
                text = f"item {found} follows {first - 1}"
                raise DayFileError(f"{self.path} at byte {offset}: {text}")
            if count == 0:  # a gap has its count in the payload
                count = _read_block(read_at, self.path, offset, self.size)[0].end - first
            self.block_firsts.append(first)
            self.block_offsets.append(offset)
            self.unindexed = first + count, offset + _BLOCK.size + length


@dataclass
class DayFiles:
    """The files of one kind in one folder. One thread only; every method may raise OSError.

    Opening drops everything from item `resume_at` on (1: everything there is) and keeps the files
    that lead up to it. `damaged` lists the damage that the start or a read has found. Raises
    ForeignDayFile, and changes nothing, if the files to continue have another `label` (at most 16
    bytes). Beyond `max_bytes` in all, the oldest files are removed. With holders, only files whose
    items are all below `released_below` are.
    """

    kind: FileKind
    directory: Path
    _: KW_ONLY
    resume_at: int
    disk: Disk
    label: bytes = b""
    segment_bytes: int = SEGMENT_BYTES
    max_bytes: int = MAX_BYTES
    released_below: int | None = None

    def __post_init__(self) -> None:
        assert self.resume_at >= 1, f"resume_at is {self.resume_at}: items are numbered from 1"
        self._writing: DiskFile | None = None
        self._waiting: deque[Block] = deque()
        """Blocks that found the disk full, in order."""
        self._reading: tuple[_Segment, DiskFile] | None = None
        self.next_number = self.resume_at
        """Number of the next item to be appended."""
        self.disk.make_directory(self.directory)
        firsts = self.kind.firsts(self.disk.list_directory(self.directory))
        self._segments = self._resume(firsts) if self.resume_at > 1 else []
        has_room = not self._segments or self.total_bytes + self.segment_bytes <= self.max_bytes
        self.lacks_past = self.first_number > 1 and has_room
        """Whether the start has missed earlier items that `max_bytes` would have let it keep."""
        for first in firsts:
            if first >= self.resume_at:
                self.disk.remove(self.directory / self.kind.name(first))

    @property
    def total_bytes(self) -> int:
        """Length of all files."""
        return sum(segment.size for segment in self._segments)

    @property
    def first_number(self) -> int:
        """Number of the oldest item that is here; `next_number` when there is none."""
        if self._segments:
            return self._segments[0].first
        return self._waiting[0].first if self._waiting else self.next_number

    def bytes_from(self, number: int) -> int:
        """Length of the blocks from that of this item on."""
        held = [segment for segment in self._segments if segment.end > number]
        passed = bisect_right(held[0].block_firsts, number) if held else 0
        return sum(each.size for each in held) - (passed and held[0].block_offsets[passed - 1])

    def start_of_file_before(self, number: int) -> int:
        """The first item of the file that precedes the one with this item; 0 if there is none."""
        place = bisect_right(self._segments, number, key=lambda segment: segment.first)
        return self._segments[place - 2].first if place > 1 else 0

    def release(self, below: int) -> None:
        """Note that no holder needs the items below this one, and remove one file if that is
        due."""
        self.released_below = below
        self._remove_oldest()

    def begin_at(self, number: int) -> None:
        """Let item `number` be the next, where there are none yet."""
        assert not self._segments, f"items up to {self.next_number - 1} are here"
        self.next_number = number

    def append(self, first: int, count: int, payload: bytes) -> None:
        """Write the next `count` items as one block. If the disk is full the block waits; raises
        NoSpace when too much waits."""
        assert first == self.next_number, f"item {first} was appended, {self.next_number} is next"
        block = Block(first, first + count, payload)
        if self._waiting and not self._catch_up():
            if self._waiting_bytes() + len(payload) > WAITING_BYTES_MAX:
                raise self._no_space()
            self._waiting.append(block)
        elif (full := self._write_unless_full(block)) is not None:
            logger.error("%s: %s; trading continues", self.directory, full)
            self._waiting.append(block)
        self.next_number = block.end

    def _catch_up(self) -> bool:
        """Write the waiting blocks; return whether none is left."""
        while self._waiting:
            if self._write_unless_full(self._waiting[0]) is not None:
                return False
            self._waiting.popleft()
        logger.info("%s: the disk has room again; all waiting data is written", self.directory)
        return True

    def _waiting_bytes(self) -> int:
        return sum(len(block.payload) for block in self._waiting)

    def _no_space(self) -> NoSpace:
        size = self._waiting_bytes()
        text = f"{os.strerror(errno.ENOSPC)}, and {size:,} bytes wait to be written"
        return NoSpace(errno.ENOSPC, text, str(self.directory))

    def _write_unless_full(self, block: Block) -> OSError | None:
        """Write a block, or return the error of a full disk."""
        data = encode_block(block)
        try:
            if self._writing is None or self._segments[-1].size + len(data) > self.segment_bytes:
                self._begin_segment(block.first)
            assert self._writing is not None
            segment = self._segments[-1]
            self._writing.write_at(segment.size, data)
            self._writing.write_behind(segment.size, len(data))
        except OSError as error:
            if is_full(error):
                return error
            raise
        segment.add(block.first, block.end, segment.size + len(data))
        return None

    def read(self, number: int) -> Block:
        """The block with item `number`, which is here. Raises DayFileError when it is damaged."""
        if self._waiting and number >= self._waiting[0].first:
            return next(block for block in self._waiting if number < block.end)
        assert self.first_number <= number < self.next_number, (
            f"item {number}: {self.first_number} to {self.next_number - 1} are here"
        )
        segment = self._segments[bisect_right(self._segments, number, key=lambda s: s.first) - 1]
        try:
            return self._read_in(segment, number)
        except (DayFileError, OSError) as error:
            if not is_damage(error):
                raise
            self.mark_damaged(segment.first, str(error))
            raise DayFileError(str(error)) from error

    def _read_in(self, segment: _Segment, number: int) -> Block:
        read_at = self._file_of(segment).read_at
        segment.index_through(number, read_at)
        at = bisect_right(segment.block_firsts, number) - 1
        block, _ = _read_block(read_at, segment.path, segment.block_offsets[at], segment.size)
        if not block.first == segment.block_firsts[at] <= number < block.end:
            raise DayFileError(f"{segment.path}: item {number} is not where it should be")
        return block._replace(end=min(block.end, segment.end))

    def files(self) -> list[tuple[str, int]]:
        """Name and length of each file, oldest first. Raises NoSpace while they are not whole."""
        if self._waiting and not self._catch_up():
            raise self._no_space()
        return [(segment.path.name, segment.size) for segment in self._segments if segment.size]

    # --- damage -----------------------------------------------------------------------------------

    def listing(self) -> list[DayFile]:
        """The files as far as they are written, oldest first."""
        return [each.describe() for each in self._segments]

    def damaged(self) -> list[DayFile]:
        """Those of them that are known to be damaged or missing."""
        return [each.describe() for each in self._segments if each.damage]

    def mark_damaged(self, first: int, damage: str) -> None:
        """Note the damage of the file that begins with item `first`, unless it has been removed.
        Later items go into a new file."""
        for segment in self._segments:
            if segment.first == first and not segment.damage:
                segment.damage = damage
                if segment is self._segments[-1]:
                    self._stop_writing()

    def expect_from(self, first: int) -> None:
        """Count the items from `first` to the oldest one as those of a missing file."""
        self._segments.insert(0, self._missing(range(first, self.first_number)))

    def header(self, first: int) -> bytes:
        """The first bytes of the file that begins with item `first`."""
        return _encode_header(self.kind.magic, FORMAT_VERSION, first, self.label)

    def replace(self, items: range, draft: Path) -> None:
        """Put a synced file with the first or all items of a damaged one in its place."""
        place = next((at for at, s in enumerate(self._segments) if s.first == items.start), None)
        if place is None:  # it has been removed meanwhile
            self.disk.remove(draft)
            return
        old = self._segments[place]
        new = [_Segment.unread(items, old.path, self.disk.file_size(draft))]
        if items.stop < old.end:
            new.append(self._missing(range(items.stop, old.end)))
        self._stop_reading()
        self.disk.rename(draft, old.path)
        self.disk.sync_directory(self.directory)
        self._segments[place : place + 1] = new

    def _missing(self, items: range) -> _Segment:
        path = self.directory / self.kind.name(items.start)
        return _Segment.unread(items, path, 0, f"{path}: the file is missing")

    def close(self) -> None:
        """Close what is open. Nothing can be appended or read after it."""
        self._stop_writing()
        self._stop_reading()

    # --- inside -----------------------------------------------------------------------------------

    def _file_of(self, segment: _Segment) -> DiskFile:
        if self._writing is not None and segment is self._segments[-1]:
            return self._writing
        if self._reading is None or self._reading[0] is not segment:
            self._stop_reading()
            self._reading = (segment, self.disk.open(segment.path))
        return self._reading[1]

    def _stop_reading(self) -> None:
        if self._reading is not None:
            self._reading[1].close()
            self._reading = None

    def _stop_writing(self) -> None:
        if self._writing is not None:
            self._writing.close()
            self._writing = None

    def _begin_segment(self, first: int) -> None:
        """Continue in a new file, and remove the oldest files beyond the limit."""
        self._stop_writing()
        path = self.directory / self.kind.name(first)
        file = self.disk.create(path)
        try:
            file.write_at(0, self.header(first))
        except OSError:
            file.close()
            raise
        self._writing = file
        self._segments.append(_Segment(first, path, first))
        while self.released_below is None and self._remove_oldest():
            pass

    def _remove_oldest(self) -> bool:
        """Remove one file if the files exceed the limit; return whether one was removed."""
        if len(self._segments) <= 1 or self.total_bytes <= self.max_bytes:
            return False
        if self.released_below is not None and self._segments[0].end > self.released_below:
            return False
        self._stop_reading()
        with suppress(FileNotFoundError):
            self.disk.remove(self._segments[0].path)
        del self._segments[0]
        return True

    def _resume(self, firsts: list[int]) -> list[_Segment]:
        """From the newest file to the oldest: those that lead up to `next_number`."""
        found: list[_Segment] = []
        for first in reversed([first for first in firsts if first < self.next_number]):
            items = range(first, found[-1].first if found else self.next_number)
            path = self.directory / self.kind.name(first)
            segment = _Segment.unread(items, path, self.disk.file_size(path))
            try:
                with closing(self.disk.open(path)) as file:
                    if found:
                        header = file.read_at(0, _HEADER.size)
                        _check_header(header, path, self.kind, first=first, label=self.label)
                    else:
                        size = segment.size
                        segment = _scan(self.kind, file, path, size, items, self.label)
                        if segment.size < size:
                            file.truncate(segment.size)
            except ForeignDayFile:
                raise
            except DayFileError as error:
                segment.damage = str(error)
            found.append(segment)
        return found[::-1]


def is_damage(error: BaseException) -> bool:
    """Whether an error of a read shows that a file's content is lost."""
    is_bad_sector = isinstance(error, OSError) and error.errno == errno.EIO
    return is_bad_sector or isinstance(error, DayFileError | FileNotFoundError)


def _scan(
    kind: FileKind, file: DiskFile, path: Path, size: int, items: range, label: bytes | None = None
) -> _Segment:
    """Check a file of `size` bytes up to the block with the last of its needed `items`, and return
    the index of that part. Raises DayFileError if it does not reach that far."""
    _check_header(file.read_at(0, _HEADER.size), path, kind, first=items.start, label=label)
    segment = _Segment(items.start, path, items.start)
    for block, behind in _blocks(file.read_at, path, items.start, size):
        segment.add(block.first, min(block.end, items.stop), behind)
        if block.end >= items.stop:
            return segment
    raise DayFileError(f"{path}: ends with item {segment.end - 1}, not {items.stop - 1}")


def is_day_file(name: str) -> bool:
    """Whether a name is that of a day file of any kind. Other files are neither synced nor
    removed."""
    return _ANY_KIND.fullmatch(name) is not None


def sync_files(disk: Disk, directory: Path) -> None:
    """Make all data written to the files of a folder durable. Runs in the snapshot's process.

    Raises UnsyncedDayFiles, which must stop the node. Story: (1) a sync fails; (2) the next
    snapshot syncs the files again, and that sync succeeds (cluster/storage/disk.py); (3) the
    journal is trimmed; (4) the power fails, and data that cannot be rebuilt is lost. A restarted
    node starts new files at its last snapshot."""
    try:
        for name in filter(is_day_file, disk.list_directory(directory)):
            _sync_file(disk, directory / name)
        disk.sync_directory(directory)
    except OSError as error:
        raise UnsyncedDayFiles(
            f"{directory}: a sync failed ({error}): the last writes may not be on the disk. "
            "The other nodes continue. Check the disk (dmesg, SMART). Replace it, or start this "
            "node again: it rebuilds the data after its last snapshot"
        ) from error


def _sync_file(disk: Disk, path: Path) -> None:
    """A file that the writer removes meanwhile is not needed."""
    try:
        size, file = disk.file_size(path), disk.open(path)
    except FileNotFoundError:
        return
    with closing(file):
        sync_in_steps(file, size)


def stored_label(kind: FileKind, directory: Path) -> bytes | None:
    """The label of the newest file in a folder; None when there is none, or it is damaged. Raises
    OSError."""
    paths = directory.iterdir() if directory.is_dir() else ()
    newest = max((path for path in paths if kind.first(path.name) is not None), default=None)
    if newest is None:
        return None
    with newest.open("rb") as file:
        header = file.read(_HEADER.size)
    try:
        _check_header(header, newest, kind, first=None)
    except DayFileError:
        return None
    return bytes(_HEADER.unpack(header)[3]).rstrip(b"\0")


def files_before(kind: FileKind, disk: Disk, directory: Path, number: int) -> list[tuple[str, int]]:
    """Name and length of the files that hold the items before `number`, oldest first; of each as
    much as these items take. Their writer may continue meanwhile.

    Raises DayFileError when one is damaged or does not reach that far, OSError."""
    needed = [first for first in kind.firsts(disk.list_directory(directory)) if first < number]
    found: list[tuple[str, int]] = []
    for first, end in pairwise([*needed, number]):
        path = directory / kind.name(first)
        try:
            found.append((path.name, needed_bytes(kind, disk, path, range(first, end))))
        except FileNotFoundError:  # the oldest one goes when there are too many
            found.clear()
    return found


def needed_bytes(kind: FileKind, disk: Disk, path: Path, items: range) -> int:
    """Check a file as far as it holds these items, and return that length. Raises DayFileError and
    OSError."""
    size = disk.file_size(path)
    with closing(disk.open(path)) as file:
        return _scan(kind, file, path, size, items).size


def with_label(header: bytes, label: bytes) -> bytes:
    """The header of a day file, from its first HEADER_BYTES bytes, under another label."""
    magic, version, first, _, _ = _HEADER.unpack(header)
    return _encode_header(magic, version, first, label)


def read_files(kind: FileKind, disk: Disk, paths: list[Path]) -> Iterator[Block]:
    """Every block of files that follow each other; one file alone may have any name.

    Raises DayFileError when one is damaged, cut short or missing in the middle, OSError when one
    cannot be read."""
    paths = sorted(paths, key=lambda path: path.name)
    firsts = [kind.first(path.name) for path in paths]
    for path, first, end in zip(paths, firsts, [*firsts[1:], None], strict=True):
        content = disk.read(path)
        reached = _check_header(content[: _HEADER.size], path, kind, first=first)
        for block, _ in _blocks(partial(_read_at, content), path, reached, len(content)):
            reached = block.end if end is None else min(block.end, end)
            yield block._replace(end=reached)
            if reached == end:
                break
        if end is not None and reached < end:
            raise DayFileError(f"{path}: ends with item {reached - 1}, the next file has {end}")


@dataclass(slots=True)
class Bookmark:
    """The place behind the last block that `blocks_from` has read. It saves the next call the way
    from the start of the file, and is valid until the writer restarts."""

    path: Path | None = None
    number: int = 0
    offset: int = 0


def blocks_from(
    kind: FileKind, disk: Disk, directory: Path, number: int, bookmark: Bookmark | None = None
) -> Iterator[Block]:
    """The blocks of a folder from the one with item `number` on, for a process beside their
    writer. The caller stops at the last item that the writer has flushed. Raises DayFileError if a
    file is damaged or the items end, and OSError."""
    firsts = sorted(kind.firsts(disk.list_directory(directory)))
    place, mark = bisect_right(firsts, number) - 1, bookmark or Bookmark()
    for first, end in pairwise([*firsts[place:], _NO_END] if place >= 0 else ()):
        path = directory / kind.name(first)
        size = disk.file_size(path)
        segment = _Segment.unread(range(first, end), path, size)
        if mark.path == path and mark.number <= number:
            segment.unindexed = mark.number, mark.offset
        with closing(disk.open(path)) as file:
            _check_header(file.read_at(0, _HEADER.size), path, kind, first=first)
            while number < end:
                segment.index_through(number, file.read_at)
                block, behind = _read_block(file.read_at, path, segment.block_offsets[-1], size)
                mark.path, mark.number, mark.offset = path, block.end, behind
                number = min(block.end, end)
                yield block._replace(end=number)
    raise DayFileError(f"{directory}: no file has item {number}")


def check_file(kind: FileKind, file: DayFile, read_at: _ReadAt) -> Iterator[int]:
    """Read a file block by block, and yield the offset behind each. Raises DayFileError."""
    _check_header(read_at(0, _HEADER.size), file.path, kind, first=file.first)
    reached = file.first
    for block, behind in _blocks(read_at, file.path, file.first, file.size):
        reached = block.end
        if reached >= file.end:
            return
        yield behind
    if reached < file.end:
        raise DayFileError(f"{file.path}: ends with item {reached - 1}, not {file.end - 1}")


def decode_blocks(data: bytes, first: int) -> list[Block]:
    """Read the results of `encode_block` for items from `first` on. Raises DayFileError."""
    read_at = partial(_read_at, data)
    return [block for block, _ in _blocks(read_at, Path("a message"), first, len(data), offset=0)]


def _read_at(content: bytes, offset: int, size: int) -> bytes:
    return content[offset : offset + size]


# --- bytes ----------------------------------------------------------------------------------------


def _encode_header(magic: bytes, version: int, first: int, label: bytes) -> bytes:
    assert len(label) <= _LABEL_BYTES, f"label {label!r} is longer than {_LABEL_BYTES} bytes"
    content = _HEADER.pack(magic, version, first, label, 0)[: -_CRC.size]
    return content + _CRC.pack(crc32c(content))


def _check_header(
    header: bytes, path: Path, kind: FileKind, *, first: int | None, label: bytes | None = None
) -> int:
    """Number of the first item. Raises DayFileError; None: it may be any."""
    if len(header) < _HEADER.size or header[: len(kind.magic)] != kind.magic:
        raise DayFileError(f"{path}: does not begin with {kind.magic!r} and a header")
    _, version, found_first, found_label, crc = _HEADER.unpack(header)
    if crc32c(header[: -_CRC.size]) != crc:
        raise DayFileError(f"{path}: the checksum of the header is wrong")
    if version > FORMAT_VERSION:
        raise ForeignDayFile(
            f"{path}: format version {version}, this program knows versions up to "
            f"{FORMAT_VERSION}: it was written by a newer program; start that one, or a newer one, "
            "on this folder. Nothing was changed"
        )
    if version != FORMAT_VERSION:
        raise DayFileError(f"{path}: format version {version}, not {FORMAT_VERSION}")
    if first is not None and found_first != first:
        raise DayFileError(f"{path}: begins with item {found_first}")
    if label is not None and found_label != label.ljust(_LABEL_BYTES, b"\0"):
        found = found_label.rstrip(b"\0")
        raise ForeignDayFile(f"{path}: belongs to {found!r}, not to {label!r}. Nothing was changed")
    return int(found_first)


def encode_block(block: Block) -> bytes:
    """The bytes of a block in a file."""
    first, end, payload = block
    assert end > first, "a block without items"
    count, payload = (end - first, payload) if payload else (0, _GAP.pack(end - first))
    head = _BLOCK.pack(0, len(payload), first, count)[_CRC.size :]
    return b"".join((_CRC.pack(crc32c(payload, crc32c(head))), head, payload))


def _blocks(
    read_at: _ReadAt, path: Path, first: int, size: int, offset: int = _HEADER.size
) -> Iterator[tuple[Block, int]]:
    """Each block, and the offset behind it. Raises DayFileError at the first other bytes."""
    while offset < size:
        block, next_offset = _read_block(read_at, path, offset, size)
        if block.first != first:
            raise DayFileError(f"{path} at byte {offset}: item {block.first} follows {first - 1}")
        yield block, next_offset
        first, offset = block.end, next_offset


def _read_block(read_at: _ReadAt, path: Path, offset: int, size: int) -> tuple[Block, int]:
    """The block at `offset` of a file of `size` bytes, and where the next one begins."""
    head = read_at(offset, _BLOCK.size)
    if len(head) < _BLOCK.size:
        raise BlockCutShort(f"{path} at byte {offset}: a block is cut short", path)
    crc, length, first, count = _BLOCK.unpack(head)
    begin = offset + _BLOCK.size
    if length > size - begin:
        text = f"{path} at byte {offset}: {length} bytes of payload, or cut short"
        raise BlockCutShort(text, path)
    payload = read_at(begin, length)
    if crc32c(payload, crc32c(head[_CRC.size :])) != crc or (count == 0 and length != _GAP.size):
        raise DayFileError(f"{path} at byte {offset}: the checksum of the block is wrong")
    if count == 0:
        (count,), payload = _GAP.unpack(payload), b""
    return Block(first, first + count, payload), begin + length
