"""The disk operations of a node, behind an interface that the simulation replaces.

Journal, snapshots and day files rely on these rules, and a simulated disk must follow them:

* After `sync_data` returns, every earlier `write_at` to that file survives a power loss.
* After `sync_directory` returns, every earlier create, rename and remove in it survives.
* Before that, each written sector may be present or not, in any order, whole or torn.
* Synced bytes stay intact when a later write to the same sector is torn.
* A failed sync is final for its file: data written since the last good sync may be lost, and so may
  later data, even if later syncs succeed. Until the power fails it can still be read, by other
  processes too. So a file whose sync may have failed is never continued: its readable content is
  written to a new file.

Linux behaves this way: pages that could not be written count as clean and stay in memory. On ext4
(6.18) a later write to such a page of a reserved file is lost as well, although its sync returns.
"""

from __future__ import annotations

import ctypes
import errno
import fcntl
import os
import re
import struct
import sys
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Final, Protocol

from replicated_exchange.cluster.machine import disk_steps, system, write_behind
from replicated_exchange.cluster.machine.folders import make_folder

_libc: Final = ctypes.CDLL(None, use_errno=True)
_AT_FDCWD: Final = -100
_STATX_BTIME: Final = 0x800
_STATX_BYTES: Final = 256
_STATX_BTIME_AT: Final = 80
"""Offset of the birth time in the result of statx."""


class NoSpace(OSError):
    """The disk is full; the unwritten data is kept in memory."""


def is_full(error: OSError) -> bool:
    """Whether an error means that the disk is full, which may be temporary."""
    return error.errno in (errno.ENOSPC, errno.EDQUOT)


def number_in(name: str, digits: int, suffix: str, prefix: str = "") -> int | None:
    """The number in the name of a numbered file; None for a name of another form."""
    found = re.fullmatch(f"{re.escape(prefix)}([0-9]{{{digits}}}){re.escape(suffix)}", name)
    return None if found is None else int(found[1])


class DiskFile(Protocol):
    """An open file. Every method may raise OSError."""

    def write_at(self, offset: int, data: bytes) -> None:
        """Write all of `data` at `offset`."""

    def sync_data(self) -> None:
        """Return when everything written so far would survive a power loss (fdatasync)."""

    def write_back(self, offset: int, size: int) -> None:
        """Write this range to the disk and wait, as far as the system supports it. Guarantees
        nothing, but shortens `sync_data`, for which the syncs of other files wait."""

    def write_behind(self, offset: int, size: int) -> None:
        """Have a thread do the same for a range that was just appended. It neither waits nor
        fails: `sync_data` reports an error."""

    def read_at(self, offset: int, size: int) -> bytes:
        """Up to `size` bytes from `offset` on, fewer only at the end of the file."""

    def drop_cache(self, offset: int, size: int) -> None:
        """Let the next read of this range come from the disk, as far as the system supports it."""

    def truncate(self, size: int) -> None:
        """Cut the file off behind its first `size` bytes."""

    def allocate(self, size: int) -> None:
        """Make the file `size` bytes long, zero where nothing was written, with its space reserved
        as far as the file system can."""

    def close(self) -> None:
        """Close the file. Does not sync."""


class Disk(Protocol):
    """A file system. Every method may raise OSError."""

    def make_directory(self, path: Path) -> None:
        """Make the directory and its parents, durably; it may exist already."""

    def list_directory(self, path: Path) -> list[str]:
        """Return the sorted names of the files in the directory, without folders such as
        lost+found."""

    def read(self, path: Path) -> bytes:
        """The whole file."""

    def file_size(self, path: Path) -> int:
        """Length of a file in bytes."""

    def free_bytes(self, path: Path) -> int:
        """Return the free space of the directory's file system."""

    def birthmark(self, path: Path) -> bytes:
        """Return 8 bytes that distinguish this file from every copy of it. A rename keeps them."""

    def create(self, path: Path) -> DiskFile:
        """A new empty file, or an old one emptied, for writing."""

    def open(self, path: Path) -> DiskFile:
        """An existing file for writing."""

    def rename(self, source: Path, target: Path) -> None:
        """Give the file another name, atomically."""

    def remove(self, path: Path) -> None:
        """Remove the file. Unless space is scarce, that of a large one is freed a little later."""

    def sync_directory(self, path: Path) -> None:
        """Return when every create, rename and remove so far would survive a power loss."""

    def lock(self, path: Path) -> Callable[[], None]:
        """Lock the directory against other journals, until the process ends or calls the result.
        Raises BlockingIOError if it is taken."""


def write_in_steps(file: DiskFile, offset: int, data: bytes) -> None:
    """Append to a large file, and wait for the disk after each step. An OSError may be that of a
    sync."""
    done = 0
    while piece := data[done : done + disk_steps.room_in_step(offset + done)]:
        file.write_at(offset + done, piece)
        done += len(piece)
        disk_steps.end_step(offset + done, file.write_back, file.sync_data)


def sync_in_steps(file: DiskFile, size: int) -> None:
    """Sync a file of which much may be unwritten, because `write_behind` has not kept up."""
    for offset in range(0, size, disk_steps.STEP_BYTES):
        file.write_back(offset, disk_steps.STEP_BYTES)
    file.sync_data()


def _born_ns(path: Path) -> int | None:
    """Return a file's birth time in ns since the epoch, or None if unknown. Python's os module
    lacks statx."""
    found = ctypes.create_string_buffer(_STATX_BYTES)
    if not hasattr(_libc, "statx") or _libc.statx(
        _AT_FDCWD, os.fsencode(path), 0, _STATX_BTIME, found
    ):
        return None
    (mask,) = struct.unpack_from("<I", found)
    seconds, nanoseconds = struct.unpack_from("<qI", found, _STATX_BTIME_AT)
    born_ns = seconds * 1_000_000_000 + nanoseconds
    return int(born_ns) if mask & _STATX_BTIME and born_ns > 0 else None


class RealDiskFile:
    """A file of the operating system."""

    __slots__ = ("_descriptor", "_end", "_growing")

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._growing: write_behind.GrowingFile | None = None
        self._end = 0

    def write_at(self, offset: int, data: bytes) -> None:
        """One pwrite, and more only where the system takes less than it was given."""
        written = os.pwrite(self._descriptor, data, offset)
        while written < len(data):
            rest = memoryview(data)[written:]
            written += os.pwrite(self._descriptor, rest, offset + written)

    def read_at(self, offset: int, size: int) -> bytes:
        """pread, again where the system gives less than is there."""
        data = os.pread(self._descriptor, size, offset)
        while len(data) < size:
            more = os.pread(self._descriptor, size - len(data), offset + len(data))
            if not more:
                break
            data += more
        return data

    def drop_cache(self, offset: int, size: int) -> None:
        if sys.platform != "darwin":
            os.posix_fadvise(self._descriptor, offset, size, os.POSIX_FADV_DONTNEED)

    def truncate(self, size: int) -> None:
        os.ftruncate(self._descriptor, size)

    def sync_data(self) -> None:
        """fdatasync; on macOS, where that only reaches the drive's cache, F_FULLFSYNC."""
        if sys.platform == "darwin":
            system.sync(self._descriptor, lambda file: fcntl.fcntl(file, fcntl.F_FULLFSYNC))
        else:
            system.sync_data(self._descriptor)

    def write_back(self, offset: int, size: int) -> None:
        disk_steps.write_back(self._descriptor, offset, size)

    def write_behind(self, offset: int, size: int) -> None:
        if self._growing is None:
            self._end = offset
            self._growing = write_behind.GrowingFile(self._descriptor, lambda: self._end)
        self._end = offset + size

    def allocate(self, size: int) -> None:
        """posix_fallocate where the file system has it; else a sparse file of that size."""
        if sys.platform != "darwin":
            try:
                os.posix_fallocate(self._descriptor, 0, size)
            except OSError as error:
                if error.errno not in (errno.EOPNOTSUPP, errno.EINVAL):
                    raise
        os.ftruncate(self._descriptor, size)

    def close(self) -> None:
        if self._growing is not None:
            self._growing.stop()
            self._growing = None
        os.close(self._descriptor)


class RealDisk:
    """The disk of this machine."""

    def make_directory(self, path: Path) -> None:
        """mkdir -p, with an fsync of the parent even if the directory exists: its creator may have
        been killed before that."""
        if not path.is_dir():
            self.make_directory(path.parent)
            make_folder(path)
        self.sync_directory(path.parent)

    def list_directory(self, path: Path) -> list[str]:
        with os.scandir(path) as entries:
            return sorted(entry.name for entry in entries if entry.is_file())

    def read(self, path: Path) -> bytes:
        return path.read_bytes()

    def file_size(self, path: Path) -> int:
        return path.stat().st_size

    def free_bytes(self, path: Path) -> int:
        """statvfs, without what is reserved for root."""
        found = os.statvfs(path)
        return found.f_bavail * found.f_frsize

    def birthmark(self, path: Path) -> bytes:
        """When the file was made, in ns, where the file system knows it: some give other inode
        numbers after a restart, or to another host. Else the inode number."""
        found = path.stat()  # always: then Linux gives the next file a later time, even in one tick
        born_ns = _born_ns(path) or found.st_ino
        return (born_ns & (1 << 64) - 1).to_bytes(8, "little")

    def create(self, path: Path) -> RealDiskFile:
        """Only the owner may read orders."""
        return RealDiskFile(os.open(path, os.O_RDWR | os.O_CREAT | os.O_TRUNC, 0o600))

    def open(self, path: Path) -> RealDiskFile:
        return RealDiskFile(os.open(path, os.O_RDWR))

    def rename(self, source: Path, target: Path) -> None:
        os.rename(source, target)

    def remove(self, path: Path) -> None:
        write_behind.remove(path)

    def sync_directory(self, path: Path) -> None:
        system.sync_path(path)

    def lock(self, path: Path) -> Callable[[], None]:
        """flock on the directory itself, which leaves no file behind. A forked child shares the
        lock, so a child that outlives the node keeps the directory locked."""
        with ExitStack() as undo:
            descriptor = os.open(path, os.O_RDONLY)
            undo.callback(os.close, descriptor)
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            undo.callback(fcntl.flock, descriptor, fcntl.LOCK_UN)
            return undo.pop_all().close
