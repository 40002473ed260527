"""Installs the files of a snapshot that came from another node.

They arrive in the folder `incoming`, under names that give their destination. A marker, written
when all are synced and checked, makes them valid; the next start of the node moves them into place.
A crash at any moment leaves either the old files or all the new ones.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Final, NamedTuple

from crc32c import crc32c

from replicated_exchange.cluster.codec import CodecError, pack, unpack
from replicated_exchange.cluster.snapshots.store import (
    SnapshotError,
    SnapshotStore,
    decode_snapshot,
    snapshot_name,
)
from replicated_exchange.cluster.storage.day_files import is_day_file
from replicated_exchange.cluster.storage.disk import Disk

SNAPSHOTS: Final = "snapshots"
"""Name of the folder of snapshots among the folders that files may belong to."""
MARKER: Final = "complete"
NOTE: Final = "source"
"""The file that says from which node the others come."""
PART: Final = ".part"
"""Suffix of a file that is incomplete or not synced."""
_FILES_MAX: Final = 4096
_FILE_BYTES_MAX: Final = 1 << 40
_FILE_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,127}")


class OfferedFile(NamedTuple):
    """A file of an offer: the folder it belongs to, its name there, how many bytes of it."""

    folder: str
    name: str
    size: int

    @property
    def arrives_as(self) -> str:
        """Its name in the folder `incoming`."""
        return f"{self.folder}@{self.name}"


def check_received(data: bytes, path: Path, index: int) -> None:
    """A3: pysyncobj acknowledges a snapshot that fails to load. Story: (1) the leader's file is
    damaged; (2) the follower cannot load it, and still answers with its own last index; (3) the
    leader counts entries that it never had. Raises SnapshotError."""
    header = decode_snapshot(data, path).header
    if header.log_index != index:
        raise SnapshotError(f"{path}: it belongs to entry {header.log_index}, not {index}")


def check_list(index: int, files: list[OfferedFile], folders: frozenset[str]) -> None:
    """Accept only known folders and harmless names from a peer. Raises CodecError."""
    if not 0 < len(files) <= _FILES_MAX:
        raise CodecError(f"a snapshot of {len(files)} files; 1 to {_FILES_MAX} are allowed")
    named = [file.name for file in files if file.folder == SNAPSHOTS]
    if named != [snapshot_name(index)] or files[-1].folder != SNAPSHOTS:
        raise CodecError(f"the list of snapshot {index} does not end with that snapshot")
    if len({file.arrives_as for file in files}) != len(files):
        raise CodecError("a file is listed twice")
    for file in files:
        harmless = file.folder in folders | {SNAPSHOTS} and _FILE_NAME.fullmatch(file.name)
        if not (harmless and 0 < file.size <= _FILE_BYTES_MAX) or file.name.endswith(PART):
            raise CodecError(f"a snapshot with {file}")


def checked(packed: bytes) -> bytes:
    """Bytes of a small file, with their checksum."""
    return crc32c(packed).to_bytes(4, "little") + packed


def encode_marker(index: int, files: list[OfferedFile]) -> bytes:
    """Return the marker of a completely received snapshot."""
    return checked(pack((index, files)))


def _decode_marker(data: bytes) -> tuple[int, list[OfferedFile]]:
    index, files = unpack(data[4:])
    return index, [OfferedFile(*file) for file in files]


def write_synced(disk: Disk, path: Path, data: bytes) -> None:
    """Write a small file atomically and durably."""
    temporary = path.with_name(f"{path.name}{PART}")
    with closing(disk.create(temporary)) as file:
        file.write_at(0, data)
        file.sync_data()
    disk.rename(temporary, path)
    disk.sync_directory(path.parent)


def received_names(disk: Disk, directory: Path) -> list[str]:
    """Return the names of received files and their notes. Other files in the folder are ignored."""
    names = disk.list_directory(directory)
    return [name for name in names if "@" in name or name.removesuffix(PART) in (MARKER, NOTE)]


def install_received(
    disk: Disk,
    directory: Path,
    snapshots: SnapshotStore,
    folders: dict[str, Path],
    loads: Callable[[Path, int], bool] = lambda path, index: True,
) -> int | None:
    """When a node starts: put a complete snapshot in place, if one has arrived and it `loads`;
    returns its index.

    May be interrupted anywhere and is then done again. Raises OSError, JournalError."""
    disk.make_directory(directory)
    if MARKER not in disk.list_directory(directory):
        return None
    marker = disk.read(directory / MARKER)
    if checked(marker[4:]) != marker:
        # The snapshot is fetched again. Day files that are replaced already have the same items.
        disk.remove(directory / MARKER)
        disk.sync_directory(directory)
        return None
    index, files = _decode_marker(marker)
    good = (known for known in reversed(snapshots.indexes()) if snapshots.is_good(known))
    if index > next(good, 0):
        path = directory / files[-1].arrives_as
        if path.name in disk.list_directory(directory) and not loads(path, index):
            disk.remove(directory / MARKER)
            disk.sync_directory(directory)
            snapshots.keep_for_analysis(path, index)
            return None
        _move_into_place(disk, directory, files, folders | {SNAPSHOTS: snapshots.directory})
    for folder in (*folders.values(), snapshots.directory):  # covers an earlier attempt, too
        disk.make_directory(folder)
        disk.sync_directory(folder)
    for name in sorted(received_names(disk, directory), key=lambda name: name == MARKER):
        disk.remove(directory / name)  # the marker last
    disk.sync_directory(directory)
    snapshots.prune()
    return index


def _move_into_place(
    disk: Disk, directory: Path, files: list[OfferedFile], folders: dict[str, Path]
) -> None:
    """Move the day files first and the snapshot last: until it is in place, each start repeats
    this."""
    for folder, path in folders.items():
        if folder == SNAPSHOTS:
            continue
        disk.make_directory(path)
        wanted = {file.name for file in files if file.folder == folder}
        for name in disk.list_directory(path):
            if is_day_file(name) and name not in wanted:
                disk.remove(path / name)
    arrived = disk.list_directory(directory)
    *day_files, snapshot = files
    for file in day_files:
        if file.arrives_as in arrived:
            disk.rename(directory / file.arrives_as, folders[file.folder] / file.name)
    for path in folders.values():
        disk.sync_directory(path)
    if snapshot.arrives_as in arrived:
        disk.rename(directory / snapshot.arrives_as, folders[SNAPSHOTS] / snapshot.name)
