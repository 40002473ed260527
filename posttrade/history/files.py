"""The files that users download: their names, revisions and checksums.

A file is `files/DATE/REVISION-STATE/NAME`, and never changes. `NAME.sha256` beside it has the
format of sha256sum. It is written last, so a file without it does not count.
"""

from __future__ import annotations

import hashlib
import os
from collections.abc import Callable, Collection
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

from replicated_exchange.cluster.machine import disk_steps, system
from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.server.small_files import write_file

TABLES: Final = ("trades", "quotes", "candles")
_CHECKSUM: Final = ".sha256"
_STATES: Final = ("running", "complete")


class FileType(NamedTuple):
    content: str
    format: str

    def name(self, date: str) -> str:
        if self.content == "itch":
            return f"{date}.itch.gz"
        return f"{date}-{self.content}.{self.format}"


FILE_TYPES: Final = (
    FileType("itch", "itch"),
    *(FileType(table, form) for form in ("csv", "parquet") for table in TABLES),
)


def offered_types() -> list[FileType]:
    """The files that this installation can write."""
    has_parquet = find_spec("pyarrow") is not None
    return [each for each in FILE_TYPES if has_parquet or each.format != "parquet"]


class File(NamedTuple):
    """Files of one name sort by their age."""

    revision: int
    is_complete: bool
    path: Path
    size: int
    sha256: str


class Files:
    """The folder of the files. One process at a time adds to it. Methods raise OSError."""

    def __init__(self, history: Path) -> None:
        self._folder = history / "files"

    def of(self, date: str) -> dict[str, list[File]]:
        """A day's files by name, the newest first."""
        found: dict[str, list[File]] = {}
        for checksum in self._paths(date):
            if checksum.suffix == _CHECKSUM:
                path, (revision, state) = checksum.with_suffix(""), checksum.parent.name.split("-")
                with suppress(FileNotFoundError):  # it has just been replaced
                    size, sha256 = path.stat().st_size, checksum.read_text()[:64]
                    file = File(int(revision), state == _STATES[True], path, size, sha256)
                    found.setdefault(path.name, []).append(file)
        return {name: sorted(files, reverse=True) for name, files in found.items()}

    def add(
        self,
        date: str,
        name: str,
        revision: int,
        is_complete: bool,
        write: Callable[[BinaryIO], object],
    ) -> None:
        """Make a file, and delete those that it replaces. Of a running day the previous one stays,
        for a download that is about to start."""
        path = self._folder / date / f"{revision}-{_STATES[is_complete]}" / name
        make_folder(path.parent)
        unfinished = path.with_name(f"{name}.{os.getpid()}.tmp")
        try:
            with disk_steps.open_file(unfinished) as file:
                write(file)
                file.flush()
                system.sync(file.fileno())
                file.seek(0)
                sha256 = hashlib.file_digest(file, "sha256").hexdigest()
            unfinished.replace(path)
        finally:
            unfinished.unlink(missing_ok=True)
        write_file(path.with_name(name + _CHECKSUM), f"{sha256}  {name}\n".encode())
        others = [each for each in self.of(date)[name] if each.path != path]
        previous = [each for each in others if each.revision < revision and not is_complete][:1]
        kept = {path.parent, *(each.path.parent for each in previous)}
        for other in self._paths(date):
            if other.suffix == ".tmp" or (other.name.startswith(name) and other.parent not in kept):
                disk_steps.remove(other, missing_ok=True)
                with suppress(OSError):  # it has other files
                    other.parent.rmdir()

    def size_of(self, date: str) -> int:
        size = 0
        for path in self._paths(date):
            with suppress(FileNotFoundError):
                size += path.stat().st_size
        return size

    def remove(self, date: str) -> None:
        disk_steps.remove_folder(self._folder / date, ignore_errors=True)

    def keep_only(self, dates: Collection[str]) -> None:
        for folder in self._folder.glob("*"):
            if folder.name not in dates:
                self.remove(folder.name)

    def _paths(self, date: str) -> list[Path]:
        walked = os.walk(self._folder / date)  # it skips folders that vanish
        return [Path(folder, name) for folder, _, names in walked for name in names]
