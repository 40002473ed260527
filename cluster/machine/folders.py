"""Creates folders, but none after the data folder of this process was moved or deleted.

A process that opens a file again would otherwise rebuild a part of the folder at the old path, or
write into a new exchange that has taken that path.
"""

from __future__ import annotations

import contextlib
import errno
import os
from collections.abc import Iterable, Iterator
from pathlib import Path

_data_folders: list[tuple[Path, int]] = []


def has_left(path: Path, descriptor: int) -> bool:
    """Whether an open file or folder is no longer at its path. An I/O error proves nothing."""
    try:
        return not os.path.samestat(path.stat(), os.fstat(descriptor))
    except OSError as error:
        return error.errno in (errno.ENOENT, errno.ENOTDIR)


@contextlib.contextmanager
def working_in(data_folder: Path) -> Iterator[None]:
    """Name the data folder of this process. Raises OSError."""
    descriptor = os.open(data_folder, os.O_RDONLY)
    _data_folders.append((data_folder, descriptor))
    try:
        yield
    finally:
        _data_folders.pop()
        os.close(descriptor)


def data_folders() -> list[tuple[Path, int]]:
    """The paths and descriptors that a helper process needs for `inherit`."""
    return list(_data_folders)


def inherit(of_parent: Iterable[tuple[Path, int]]) -> None:
    """Work in the data folders of the process that has passed on their descriptors."""
    _data_folders.extend(of_parent)


def make_folder(path: Path, mode: int = 0o777) -> None:
    """mkdir -p. Raises OSError, also if the data folder has left its path."""
    for folder, descriptor in _data_folders:
        if has_left(folder, descriptor):
            raise FileNotFoundError(errno.ENOENT, "data folder moved or deleted", str(folder))
    path.mkdir(mode, parents=True, exist_ok=True)
