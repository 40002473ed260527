"""Snapshots on disk: the state of the service after one log entry, checked at every read.

    file    magic 8s | format version u32 | header frame | frames of the state ... | end
    frame   length u32 | crc32c u32 (over the msgpack) | msgpack
    end     length u32, 0 | sha256, 32 bytes, over everything before it (in every version)

All integers are little-endian. The header is a SnapshotHeader as a msgpack array; the frames after
it are the parts of cluster.replica.Replica.snapshot_parts. A file is written under a temporary
name, synced, renamed, and the folder synced: a name that ends in `.snapshot` was once complete. Two
good ones are kept, in case the newer one is damaged later; one that is found damaged, or that does
not load, is set aside under the name `.damaged`.
"""

from __future__ import annotations

import contextlib
import hashlib
import struct
from collections import deque
from collections.abc import Callable, Container, Iterable, Iterator
from pathlib import Path
from typing import Any, Final, NamedTuple

from crc32c import crc32c

from replicated_exchange.cluster.codec import CodecError, pack, unpack
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.service import NewerSnapshot, Service
from replicated_exchange.cluster.storage.disk import Disk, number_in, write_in_steps
from replicated_exchange.cluster.storage.segment import TEMPORARY_SUFFIX, JournalError

MAGIC: Final = b"EXCHSNP\n"
FORMAT_VERSION: Final = 1
SUFFIX: Final = ".snapshot"
DAMAGED_SUFFIX: Final = ".damaged"
KEPT: Final = 2
_PREFIX = struct.Struct("<8sI")
_FRAME = struct.Struct("<II")
_START = struct.Struct("<8sIII")
"""Prefix, and length and checksum of the header frame."""
_END: Final = struct.Struct("<I").pack(0)
_HASH_BYTES: Final = hashlib.sha256().digest_size
_WRITE_BYTES: Final = 1 << 20
_CHECK_BYTES: Final = 256 << 10
_HEADER_BYTES_MAX: Final = 64 << 20

logger = system.logger(__name__)


class SnapshotError(JournalError):
    """A snapshot cannot be used; the text gives the file, the fault and the remedy."""


class DamagedSnapshot(SnapshotError):
    """The file's bytes differ from those that were written."""

    def __init__(self, path: Path, what: str) -> None:
        super().__init__(f"{path}: damaged: {what}")


class UnloadableSnapshot(SnapshotError):
    """The file is as it was written, and does not give the state from which it was made."""

    def __init__(self, path: Path, what: str) -> None:
        super().__init__(
            f"{path} does not load: {what}. Keep this file, and follow 'A snapshot does not load' "
            "in docs/operate/runbooks-nodes.md"
        )


class SnapshotHeader(NamedTuple):
    """Describes the state after log entry `log_index` of `term`, `entry`.

    The next event has the number `next_event_seq`. `derived` holds what each sink needs to continue
    (cluster.interface.EventSink.snapshot), by the sink's name. `state_hash` is that of the state.
    """

    log_index: int
    term: int
    entry: bytes
    next_event_seq: int
    time_ns: int
    state_hash: str
    derived: dict[str, Any]


class Snapshot(NamedTuple):
    """A whole snapshot, checked. `parts` is for Replica.restore; it can be read once."""

    header: SnapshotHeader
    parts: Iterator[Any]
    path: Path
    size: int


def snapshot_name(index: int) -> str:
    """File name of the snapshot after log entry `index`."""
    return f"{index:020d}{SUFFIX}"


def snapshot_index(name: str) -> int | None:
    """Log index in a snapshot's file name; None if it is no snapshot."""
    return number_in(name, 20, SUFFIX)


def _frame(value: Any) -> bytes:
    packed = pack(value)
    return _FRAME.pack(len(packed), crc32c(packed)) + packed


def encode_snapshot(header: SnapshotHeader, parts: Iterable[Any]) -> Iterator[bytes]:
    """The bytes of a snapshot file, piece by piece."""
    digest = hashlib.sha256()
    data = bytearray(_PREFIX.pack(MAGIC, FORMAT_VERSION) + _frame(tuple(header)))
    for part in parts:
        data += _frame(part)
        if len(data) >= _WRITE_BYTES:
            digest.update(data)
            yield bytes(data)
            data.clear()
    data += _END
    digest.update(data)
    yield bytes(data) + digest.digest()


def decode_snapshot(data: bytes, path: Path) -> Snapshot:
    """Check a snapshot file's bytes and open it. Raises SnapshotError."""
    if len(data) < _PREFIX.size + len(_END) + _HASH_BYTES:
        raise DamagedSnapshot(path, f"{len(data)} bytes are too few for a snapshot")
    magic, version = _PREFIX.unpack_from(data)
    if magic != MAGIC:
        raise DamagedSnapshot(path, f"begins with {magic!r} instead of {MAGIC!r}")
    body = memoryview(data)[:-_HASH_BYTES]
    if hashlib.sha256(body).digest() != data[-_HASH_BYTES:]:
        raise DamagedSnapshot(path, "sha256 does not match")
    if version != FORMAT_VERSION:
        raise SnapshotError(
            f"{path}: format version {version}, this program reads {FORMAT_VERSION}: "
            "start the program that wrote it, or a newer one, on this folder"
        )
    frames = _frames(data, path)
    fields = next(frames, ())
    if len(fields) != len(SnapshotHeader._fields):
        raise DamagedSnapshot(path, f"the header has {len(fields)} fields")
    return Snapshot(SnapshotHeader(*fields), frames, path, len(data))


def _frames(data: bytes, path: Path) -> Iterator[Any]:
    view = memoryview(data)
    at = _PREFIX.size
    while True:
        length, crc = _FRAME.unpack_from(data, at)
        if length == 0:
            return
        body = view[at + _FRAME.size : at + _FRAME.size + length]
        if crc32c(body) != crc:
            raise DamagedSnapshot(path, f"checksum error at byte {at}")
        try:
            yield unpack(body)
        except CodecError as error:
            raise DamagedSnapshot(path, f"at byte {at}: {error}") from error
        at += _FRAME.size + length


def restore(service: type[Service], snapshot: Snapshot) -> Replica:
    """The state that a snapshot holds. Raises UnloadableSnapshot, or another SnapshotError when it
    is of a newer program."""
    try:
        return Replica.restore(service, snapshot.parts)
    except NewerSnapshot as error:
        raise SnapshotError(f"{snapshot.path}: {error}") from error
    except ValueError as error:
        raise UnloadableSnapshot(snapshot.path, str(error)) from error


def restore_exactly(service: type[Service], snapshot: Snapshot) -> Replica:
    """Like `restore`, but the state must also have the hash that it had when it was written. Only a
    snapshot that has passed here may replace older snapshots or log entries."""
    replica = restore(service, snapshot)
    found, written = replica.service.state_hash(), snapshot.header.state_hash
    if found != written:
        raise UnloadableSnapshot(snapshot.path, f"its state has the hash {found}, not {written}")
    return replica


class SnapshotStore:
    """The snapshots in one folder. With `older`, `prune` moves snapshots into that folder instead
    of removing them. Every method may raise OSError."""

    def __init__(self, disk: Disk, directory: Path, older: Path | None = None) -> None:
        self.directory = directory
        self._older = older
        self._disk = disk
        self.damage = ""
        """Why the last snapshot was put aside, until cluster/repair takes note of it."""

    def indexes(self) -> list[int]:
        """Log indexes of the snapshots in the folder, oldest first; none of them checked."""
        try:
            names = self._disk.list_directory(self.directory)
        except FileNotFoundError:  # no snapshot was written yet
            return []
        found = (snapshot_index(name) for name in names)
        return sorted(index for index in found if index is not None)

    def newest_size(self) -> int:
        """Bytes of the newest snapshot, 0 without any."""
        indexes = self.indexes()
        return self._disk.file_size(self.path(indexes[-1])) if indexes else 0

    def path(self, index: int, suffix: str = SUFFIX) -> Path:
        """Where the snapshot after a log entry is, or with a suffix its draft or its remains."""
        return (self.directory / snapshot_name(index)).with_suffix(suffix)

    def write(self, header: SnapshotHeader, parts: Iterable[Any]) -> int:
        """Write a snapshot atomically and durably, and prune; return its size in bytes."""
        size = self.write_draft(header.log_index, encode_snapshot(header, parts))
        self.publish(header.log_index)
        self.prune()
        return size

    def write_draft(self, index: int, pieces: Iterable[bytes]) -> int:
        """Write and sync the result of `encode_snapshot` under a temporary name; return its size.
        A draft does not count, and a start of the node removes it."""
        temporary = self.path(index, TEMPORARY_SUFFIX)
        file = self._disk.create(temporary)
        size = 0
        try:
            for data in pieces:
                write_in_steps(file, size, data)
                size += len(data)
            file.sync_data()
        except OSError:
            # If the disk is full, the journal needs the space.
            with contextlib.suppress(OSError):
                self._disk.remove(temporary)
            raise
        finally:
            file.close()
        return size

    def publish(self, index: int) -> None:
        """Give a draft its name, durably."""
        self._disk.rename(self.path(index, TEMPORARY_SUFFIX), self.path(index))
        self._disk.sync_directory(self.directory)

    def prune(self, known_good: Container[int | None] = ()) -> list[int]:
        """Keep the two newest good snapshots and return their log indexes, older first. Remove
        older and unfinished ones. Reads whole files, apart from those that are `known_good`, so do
        not call it on the event loop."""
        self.remove_all(TEMPORARY_SUFFIX)
        good: list[int] = []
        for index in reversed(self.indexes()):
            if len(good) == KEPT and self._older is not None:
                self._disk.rename(self.path(index), self._older / snapshot_name(index))
                self._disk.sync_directory(self._older)
            elif len(good) == KEPT:
                self._disk.remove(self.path(index))
            elif index in known_good or self.is_good(index):
                good.insert(0, index)
        return good

    def newest_good(self) -> int | None:
        """Return the log index of the newest snapshot that passes `check`. Changes nothing."""
        for index in reversed(self.indexes()):
            with contextlib.suppress(SnapshotError, OSError):
                self.check(index)
                return index
        return None

    def remove_all(self, suffix: str) -> None:
        """Remove the files whose names end like this."""
        for name in self._disk.list_directory(self.directory):
            if name.endswith(suffix):
                self._disk.remove(self.directory / name)

    def is_good(self, index: int) -> bool:
        """Check a snapshot, and set it aside if it is damaged. One from a newer program, or one
        that cannot be read at the moment, is neither good nor damaged."""
        try:
            self.check(index)
        except DamagedSnapshot as error:
            self.put_aside(index, error)
        except FileNotFoundError:  # pruned meanwhile
            pass
        except (SnapshotError, OSError) as error:
            logger.error("%s", error)
        else:
            return True
        return False

    def check(self, index: int) -> None:
        """Raise what `load` would raise. A good file is read in small pieces: the event loop would
        wait while a thread frees a large one."""
        with contextlib.closing(self._disk.open(self.path(index))) as file:
            deque(self.check_in_steps(index, file.read_at), maxlen=0)

    def check_in_steps(self, index: int, read_at: Callable[[int, int], bytes]) -> Iterator[int]:
        """Do the same with the open file, and yield the offset of each piece."""
        digest = hashlib.sha256()
        end = max(0, self._disk.file_size(self.path(index)) - _HASH_BYTES)
        for offset in range(0, end, _CHECK_BYTES):
            digest.update(read_at(offset, min(_CHECK_BYTES, end - offset)))
            yield offset
        prefix, stored = read_at(0, _PREFIX.size), read_at(end, _HASH_BYTES)
        is_whole = stored == digest.digest() and prefix == _PREFIX.pack(MAGIC, FORMAT_VERSION)
        if not is_whole or self.header(index).log_index != index:
            self.load(index)

    def put_aside(self, index: int, damage: DamagedSnapshot) -> None:
        """Set a damaged snapshot aside, and log why."""
        logger.error("%s; the file is set aside", damage)
        self.keep_for_analysis(self.path(index), index)
        self.damage = str(damage)

    def keep_for_analysis(self, path: Path, index: int) -> None:
        """Give the file of a useless snapshot the name `.damaged`. Only the latest one is kept."""
        self.remove_all(DAMAGED_SUFFIX)
        self._disk.rename(path, self.path(index, DAMAGED_SUFFIX))
        self._disk.sync_directory(self.directory)

    def load(self, index: int) -> Snapshot:
        """The snapshot after a log entry, checked. Raises SnapshotError."""
        path = self.path(index)
        snapshot = decode_snapshot(self._disk.read(path), path)
        if snapshot.header.log_index != index:
            raise DamagedSnapshot(path, f"it belongs to log entry {snapshot.header.log_index}")
        return snapshot

    def header(self, index: int) -> SnapshotHeader:
        """Header of the snapshot after a log entry; the rest of the file is not looked at. Raises
        SnapshotError."""
        path = self.path(index)
        with contextlib.closing(self._disk.open(path)) as file:
            start = file.read_at(0, _START.size)
            _, _, length, crc = _START.unpack(start.ljust(_START.size, b"\0"))
            body = file.read_at(_START.size, min(length, _HEADER_BYTES_MAX))
        if not body or crc32c(body) != crc:
            raise DamagedSnapshot(path, "checksum error in its header")
        fields = unpack(body)
        if len(fields) != len(SnapshotHeader._fields):
            raise DamagedSnapshot(path, f"the header has {len(fields)} fields")
        return SnapshotHeader(*fields)

    def newest(self, upto_event_seq: int | None = None) -> Snapshot | None:
        """The newest good snapshot, None if there is none at all; with `upto_event_seq` the newest
        that holds no later event.

        A damaged one is skipped with an error in the log, as long as an older one is good: the
        journal reaches back to it. Raises SnapshotError when all are damaged, or when one is of a
        newer program."""
        failure: DamagedSnapshot | None = None
        passed_over = False
        for index in reversed(self.indexes()):
            try:
                snapshot = self.load(index)
            except DamagedSnapshot as error:
                failure = error
                logger.error("%s; using the previous snapshot", error)
                continue
            if upto_event_seq is None or snapshot.header.next_event_seq - 1 <= upto_event_seq:
                return snapshot
            passed_over = True
        if failure is not None and not passed_over:
            raise failure
        return None
