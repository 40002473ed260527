"""Moves folders of which some have a disk of their own: a mount or a symbolic link.

Such a folder stays where it is, and only its content moves, always within its file system. A link
at the usual place leads to that content, so readers and writers need not know the difference:

    DATA/aside/TIME/node-2        ->  DATA/node-2/aside/TIME/node-2     what was set aside
    DATA/restore.partial/node-2   ->  DATA/node-2/restore.partial       what is being created

The functions raise OSError.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.machine import disk_steps
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.exchange.data_files import ASIDE, LOST_AND_FOUND, STAGING

_DISK: Final = RealDisk()
_OF_THE_DISK: Final = (ASIDE, STAGING, LOST_AND_FOUND)
_RIGHT_TO_VOTE: Final = ("wal", "voter")
"""These leave a node's folder first and enter it last, so a part of a folder never votes."""


def _mount_of(path: Path) -> tuple[int, str]:
    """A rename fails between two mounts, even of one device."""
    mount = ""
    if hasattr(os, "O_PATH"):
        descriptor = os.open(path, os.O_PATH)
        try:
            with suppress(OSError):
                facts = Path(f"/proc/self/fdinfo/{descriptor}").read_text()
                mount = "".join(re.findall(r"mnt_id:\s*(\d+)", facts))
        finally:
            os.close(descriptor)
    return path.stat().st_dev, mount


def has_own_disk(path: Path) -> bool:
    """Whether a path is a mount point, or an operator's link to a folder."""
    if path.is_symlink():
        return path.is_dir() and path.readlink().name != STAGING
    return path.is_dir() and _mount_of(path) != _mount_of(path.parent)


def stays(path: Path) -> bool:
    """Whether a folder, or one below it, has a disk of its own."""
    is_plain_folder = path.is_dir() and not path.is_symlink()
    return has_own_disk(path) or (is_plain_folder and any(map(stays, content_of(path))))


def content_of(folder: Path) -> list[Path]:
    """The entries that belong to the folder's process, in the order in which they leave."""
    paths = (path for path in folder.iterdir() if path.name not in _OF_THE_DISK)
    return sorted(paths, key=lambda path: (path.name not in _RIGHT_TO_VOTE, path))


def is_taken(path: Path) -> bool:
    """As `exists`, but an emptied folder that had to stay does not count."""
    return any(map(is_taken, content_of(path))) if stays(path) else os.path.lexists(path)


def obstacles_to_moving(data: Path, paths: Iterable[Path]) -> Iterator[str]:
    """A sentence for each reason why these entries of a data folder could not be set aside, or
    new ones be created in their place."""
    if not data.is_dir():
        return
    aside = data / ASIDE
    if has_own_disk(aside) and _mount_of(aside) != _mount_of(data):
        yield f"{aside} is on another file system than {data}. Make it an ordinary folder"
    yield from _unwritable(data)
    for path in (aside, *paths):
        yield from _obstacles(path)


def _obstacles(path: Path) -> Iterator[str]:
    if path.is_symlink() and not path.exists():
        yield (
            f"{path} is a link to {path.readlink()}, which does not exist. Mount that disk and "
            "create the folder, or remove the link"
        )
    elif path.is_dir():
        yield from (problems := list(_unwritable(path)))
        if not problems and path.name != ASIDE and stays(path):
            for each in (path / ASIDE, *content_of(path)):
                yield from _obstacles(each)
    elif (
        path.exists() and not path.is_symlink() and _mount_of(path)[1] != _mount_of(path.parent)[1]
    ):
        yield f"{path} is a mounted file, which cannot be moved. Unmount it"


def _unwritable(folder: Path) -> Iterator[str]:
    if not os.access(folder, os.R_OK | os.W_OK | os.X_OK):
        yield f"{folder} cannot be written. Mount it for writing, and run this as its owner"


def move_aside(data: Path, path: Path, target: Path, stamp: str) -> None:
    """Move an entry below `data` to `target`, or into the folder aside/`stamp` of its own disk, to
    which `target` then leads."""
    around = (each for each in path.parents if data in each.parents and has_own_disk(each))
    if not has_own_disk(path) and (disk := next(around, None)) is not None:
        target = _linked(target, disk / ASIDE / stamp / path.relative_to(disk.parent))
    _move(path, target, stamp)


def _move(path: Path, target: Path, stamp: str) -> None:
    if has_own_disk(path):
        target = _linked(target, path / ASIDE / stamp / path.name)
    if stays(path):
        _DISK.make_directory(target)
        for each in content_of(path):
            _move(each, target / each.name, stamp)
    else:
        _rename(path, target)


def _linked(link: Path, place: Path) -> Path:
    """The link comes first, so that it also leads to a part of the content after a crash."""
    _DISK.make_directory(link.parent)
    link.symlink_to(os.path.relpath(place.resolve(), link.parent.resolve()))
    _DISK.sync_directory(link.parent)
    return place


def _rename(path: Path, target: Path) -> None:
    _DISK.make_directory(target.parent)
    _DISK.rename(path, target)
    _DISK.sync_directory(target.parent)
    _DISK.sync_directory(path.parent)


def make_staged(staged: Path, target: Path) -> None:
    """Create the folder `staged`, such that `move_in` can give all its content to `target`."""
    if staged.exists():
        return
    if has_own_disk(target):
        disk_steps.remove_folder(target / STAGING, ignore_errors=True)  # of an interrupted command
        _DISK.make_directory(_linked(staged, target / STAGING))
    else:
        _DISK.make_directory(staged)
    for each in filter(stays, content_of(target)) if target.is_dir() else ():
        make_staged(staged / each.name, each)


def move_in(staged: Path, target: Path) -> None:
    """Give a folder of `make_staged` its final place, which must not be taken."""
    if not stays(target):
        _rename(staged, target)
        return
    for each in reversed(content_of(staged)):
        move_in(each, target / each.name)
    discard(staged)


def discard(staged: Path) -> None:
    """Remove a folder of `make_staged`, or one that holds such folders, from all disks."""
    for link in [each for each in staged.rglob("*") if each.is_symlink()]:
        discard(link)
    if staged.is_symlink():
        if staged.readlink().name == STAGING:
            disk_steps.remove_folder(staged.resolve(), ignore_errors=True)
        staged.unlink()
    else:
        disk_steps.remove_folder(staged, ignore_errors=True)


def shortages(sizes: Iterable[tuple[Path, int]]) -> Iterator[str]:
    """The end of a sentence for each disk that has no room for its share of these new folders."""
    needs: dict[int, tuple[Path, int]] = {}
    for path, size in sizes:
        folder = next(each for each in (path, *path.absolute().parents) if each.is_dir())
        folder = folder if folder != path or has_own_disk(path) else path.parent
        first, needed = needs.get(device := folder.stat().st_dev, (folder, 0))
        needs[device] = first, needed + size
    for folder, needed in needs.values():
        if (free := _DISK.free_bytes(folder)) < needed:
            yield f"needs about {needed:,} bytes in {folder}, and {free:,} are free"
