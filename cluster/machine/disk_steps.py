"""Large writes and deletions in small steps (docs/internals/storage.md).

The sync of a journal waits for all bytes that its device has received since the last sync of any
file. The kernel collects the bytes of a writer for half a minute, and then sends them at once. So
each large writer sends its own, one step at a time. The steps promise nothing: a writer that needs
durability still syncs.

Everything here waits for the disk. An event loop uses write_behind.py, which takes the same steps
in a thread.
"""

from __future__ import annotations

import errno
import io
import os
import shutil
import signal
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import cache, partial
from pathlib import Path
from typing import Any, Final, NamedTuple

from replicated_exchange.cluster.machine import system

STEP_BYTES: Final = 256 << 10
"""The most that a writer sends to the device at once."""
SYNC_BYTES: Final = 4 * STEP_BYTES
"""A fast writer syncs after so many. Otherwise its steps add up in the cache of the device while
the journals are idle, and the next order waits for them all."""
PAUSE_S: Final = 0.001
"""Between two steps that may return before the device has done them."""
_WRITE: Final = 2
"""SYNC_FILE_RANGE_WRITE"""
_WRITE_AND_WAIT: Final = 7
"""SYNC_FILE_RANGE_WAIT_BEFORE | _WRITE | _WAIT_AFTER"""
_CANNOT: Final = (errno.EINVAL, errno.ENOSYS, errno.EOPNOTSUPP, errno.ESPIPE, errno.EPERM)
"""Errors of a file system or a sandbox that does not support the call."""
_SCARCE_BYTES: Final = 2 << 30
"""With less free space, the next write may need the space of a removed file at once."""


def are_taken() -> bool:
    """Only Linux has the calls. An embedded exchange leaves its files to the kernel."""
    return sys.platform == "linux" and system.owns_process()


@cache
def _sync_file_range() -> Callable[[int, int, int, int], int]:
    """The system call, which Python's os module lacks. It returns errno, or 0."""
    import ctypes  # noqa: PLC0415  most commands do without

    call = ctypes.CDLL(None, use_errno=True).sync_file_range
    call.argtypes = ctypes.c_int, ctypes.c_int64, ctypes.c_int64, ctypes.c_uint
    return lambda *arguments: call(*arguments) and ctypes.get_errno()


def write_back(descriptor: int, offset: int, size: int) -> None:
    """Send a range of a file to the device, and wait. Its OSError counts as that of a sync: the
    kernel reports a failed write only once."""
    code = are_taken() and _sync_file_range()(descriptor, offset, size, _WRITE_AND_WAIT)
    if code and code not in _CANNOT:
        raise OSError(code, os.strerror(code))


def start_write_back(descriptor: int, offset: int, size: int) -> None:
    """The same without waiting for the result, so the next sync reports a failed write. It still
    blocks while the queue of the device is full."""
    _sync_file_range()(descriptor, offset, size, _WRITE)


def room_in_step(offset: int) -> int:
    """How many bytes may be written at this offset before `end_step` is due."""
    return STEP_BYTES - offset % STEP_BYTES


def end_step(end: int, send: Callable[[int, int], None], sync: Callable[[], None]) -> None:
    """Call it after each write to a growing file, with the `write_back` and the sync of that."""
    if end and end % STEP_BYTES == 0 and are_taken():
        if end % SYNC_BYTES:
            send(end - STEP_BYTES, STEP_BYTES)
        else:
            sync()


class SteppedFile(io.FileIO):
    """A regular file without a buffer. A write takes at most the rest of a step."""

    _failure: OSError | None = None
    """It is final, because a buffer would repeat the write, and a later sync would succeed."""

    def write(self, data: Any, /) -> int:
        if self._failure is not None:
            raise self._failure
        file, offset = self.fileno(), self.tell()
        size = super().write(memoryview(data).cast("B")[: room_in_step(offset)])
        try:
            end_step(offset + size, partial(write_back, file), partial(system.sync_data, file))
        except OSError as error:
            self._failure = error
            raise
        return size


def open_file(file: Path | int, mode: str = "w") -> io.BufferedRandom:
    """Open a regular file for bytes, with the mode "w", "x" or "a". It can be read too. A
    descriptor stays open afterwards."""
    return io.BufferedRandom(SteppedFile(file, f"{mode}+", closefd=not isinstance(file, int)))


def open_output(path: Path) -> io.BufferedWriter:
    """As Path.open("wb"), for a path that a user has named: it may be a pipe or a device."""
    is_regular = path.is_file() or not path.exists()
    return io.BufferedWriter((SteppedFile if is_regular else io.FileIO)(str(path), "w"))


def copy(source: Path, target: Path) -> Path:
    """As shutil.copyfile."""
    with source.open("rb") as content, open_file(target) as file:
        shutil.copyfileobj(content, file, STEP_BYTES)
    return target


# --- deletions: a file system may make the device discard all blocks of a file at once ---


class Unlinked(NamedTuple):
    """A large file that has lost its name, and still has its blocks."""

    descriptor: int
    folder: Path

    def free(self) -> Iterator[None]:
        """Free a step of the blocks for each item, and close the file. A file that somebody else
        has open, as a backup may, stays whole."""
        try:
            with suppress(OSError):  # closing frees the rest
                system.sync_path(self.folder)  # or a power failure could bring back a part of it
                if _is_last_user(self.descriptor):
                    for size in reversed(range(0, os.fstat(self.descriptor).st_size, STEP_BYTES)):
                        os.ftruncate(self.descriptor, size)
                        yield
        finally:
            with suppress(OSError):
                os.close(self.descriptor)


def _is_last_user(descriptor: int) -> bool:
    """The kernel grants a write lease only if the file is not open or mapped anywhere else."""
    if sys.platform != "linux" or os.fstat(descriptor).st_nlink:
        return False
    import fcntl  # noqa: PLC0415  Windows lacks it

    try:
        fcntl.fcntl(descriptor, fcntl.F_SETSIG, signal.SIGURG)  # SIGIO would end the process
        fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_WRLCK)
    except OSError:
        return False
    fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_UNLCK)
    return True


def is_freed_in_steps(size: int, folder: Path) -> bool:
    """Whether that is worthwhile for a file of this size. Raises OSError."""
    return size > SYNC_BYTES and are_taken() and shutil.disk_usage(folder).free >= _SCARCE_BYTES


def unlink(path: Path, *, missing_ok: bool = False) -> Unlinked | None:
    """As Path.unlink. The caller must free the result."""
    held = None
    with suppress(OSError):
        found = path.lstat()
        if found.st_nlink == 1 and is_freed_in_steps(found.st_size, path.parent):
            held = Unlinked(os.open(path, os.O_WRONLY | os.O_NOFOLLOW), path.parent)
    try:
        path.unlink(missing_ok=missing_ok)
    except OSError:
        if held is not None:
            os.close(held.descriptor)
        raise
    return held


def remove(path: Path, *, missing_ok: bool = False) -> None:
    """As Path.unlink."""
    if held := unlink(path, missing_ok=missing_ok):
        for _ in held.free():
            system.sleep(PAUSE_S)


@contextmanager
def temporary_file(folder: Path | None) -> Iterator[io.BufferedRandom]:
    """As tempfile.TemporaryFile."""
    with tempfile.TemporaryFile(dir=folder) as unnamed, open_file(unnamed.fileno()) as file:
        yield file
        for size in reversed(range(0, file.seek(0, os.SEEK_END), STEP_BYTES)):
            file.truncate(size)


def remove_folder(folder: Path, *, ignore_errors: bool = False) -> None:
    """As shutil.rmtree."""
    for parent, _, names in () if folder.is_symlink() else os.walk(folder):
        for name in names:
            with suppress(OSError):  # rmtree reports it
                remove(Path(parent, name))
    shutil.rmtree(folder, ignore_errors=ignore_errors)
