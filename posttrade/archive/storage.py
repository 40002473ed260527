"""Objects that are written once, and their simplest home: a folder."""

from __future__ import annotations

import hashlib
import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Final, Protocol

from replicated_exchange.cluster.machine import disk_steps, system
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.posttrade.archive.manifest import Damaged
from replicated_exchange.posttrade.consumer import Unavailable

_DISK: Final = RealDisk()
_READ_ONLY: Final = 0o440
_UNFINISHED: Final = ".tmp"


class Storage(Protocol):
    """Methods block. They raise Unavailable and OSError, and may be called from several threads."""

    location: str
    """For sentences; it has no secret."""

    def prepare(self) -> None:
        """Check that the storage can keep what `add` writes."""

    def keys(self, prefix: str) -> list[str]:
        """The keys that start with the prefix, which ends with a slash."""

    def add(self, key: str, source: Path, kept_until_s: int) -> str:
        """Store a file durably, unless it is there, and return its version. Raises Conflict if the
        key has other content."""

    def opened(self, key: str, version: str = "") -> AbstractContextManager[Path]:
        """Yield a local file with an object, by default with its first version. Raises Damaged if
        there is none."""

    def remarks(self) -> Iterator[str]:
        """Sentences about attempts to change objects, which have had no effect."""


class Conflict(Unavailable):
    """Another process has written an object of this name."""

    def __init__(self, location: str, key: str) -> None:
        super().__init__(
            f"{location} already has a different {key}: a second post-trade process writes to "
            "this archive. Stop it, or give it an archive of its own"
        )


def missing(location: str, key: str) -> Damaged:
    return Damaged(f"{key} is missing from {location}")


def sha256_of(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


class Folder:
    """A Storage whose keys are paths. Files are read-only; the file system must do the rest."""

    def __init__(self, root: Path) -> None:
        self.location = str(root)
        self._root = root

    def prepare(self) -> None:
        _DISK.make_directory(self._root)

    def keys(self, prefix: str) -> list[str]:
        def fail(error: OSError) -> None:
            if not isinstance(error, FileNotFoundError):
                raise error

        return sorted(
            (Path(folder) / name).relative_to(self._root).as_posix()
            for folder, _, names in os.walk(self._root / prefix, onerror=fail)
            for name in names
            if not name.endswith(_UNFINISHED)
        )

    def add(self, key: str, source: Path, kept_until_s: int) -> str:
        path = self._root / key
        unfinished = path.with_name(path.name + _UNFINISHED)
        _DISK.make_directory(path.parent)
        unlock = self._lock()
        try:
            unfinished.unlink(missing_ok=True)
            if not path.exists():
                _copy(source, unfinished)
                unfinished.rename(path)
            elif sha256_of(path) != sha256_of(source):
                raise Conflict(self.location, key)
            _DISK.sync_directory(path.parent)
        finally:
            unlock()
        return ""

    def _lock(self) -> Callable[[], None]:
        try:
            return _DISK.lock(self._root)
        except BlockingIOError:
            raise Unavailable(f"another process is writing to {self.location}") from None

    @contextmanager
    def opened(self, key: str, version: str = "") -> Iterator[Path]:
        if not (path := self._root / key).is_file():
            raise missing(self.location, key)
        yield path

    def remarks(self) -> Iterator[str]:
        return iter(())


def _copy(source: Path, target: Path) -> None:
    try:
        with source.open("rb") as content, disk_steps.open_file(target, "x") as file:
            shutil.copyfileobj(content, file)
            file.flush()
            os.fchmod(file.fileno(), _READ_ONLY)
            system.sync(file.fileno())
    except OSError:
        target.unlink(missing_ok=True)  # the disk may be full
        raise
