"""Durable copies of files, beside processes that trade on the same disk."""

from __future__ import annotations

import hashlib
import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Final, NamedTuple

from replicated_exchange.cluster.storage.database import open_to_read, use_steps
from replicated_exchange.cluster.storage.disk import Disk, write_in_steps

_PIECE_BYTES: Final = 1 << 20
_PIECE_PAGES: Final = 64


class Copied(NamedTuple):
    """Description of a finished copy."""

    size: int
    sha256: str


def copy_file(
    disk: Disk, source: Path, target: Path, *, size: int | None = None, begin: bytes = b""
) -> Copied:
    """Copy the first `size` bytes of a file (None: its current size) and sync the copy. `begin`
    replaces the first bytes. The source may grow or be removed meanwhile. Raises OSError."""
    digest = hashlib.sha256()
    with source.open("rb") as reader:
        left = reader.seek(0, 2) if size is None else size
        reader.seek(0)
        with closing(disk.create(target)) as file:
            written = 0
            while left > 0 and (piece := reader.read(min(left, _PIECE_BYTES))):
                left -= len(piece)
                if written == 0:
                    piece = begin + piece[len(begin) :]
                digest.update(piece)
                write_in_steps(file, written, piece)
                written += len(piece)
            file.sync_data()
    if left > 0:
        raise OSError(f"{source}: {left} bytes are missing at its end")
    return Copied(written, digest.hexdigest())


def describe_file(path: Path) -> Copied:
    """Read a whole file. Raises OSError."""
    with path.open("rb") as file:
        return Copied(path.stat().st_size, hashlib.file_digest(file, "sha256").hexdigest())


def copy_database(
    disk: Disk,
    source: Path,
    target: Path,
    *,
    is_frozen: bool = False,
    on_step: Callable[[], object] = bool,
) -> None:
    """Copy a SQLite file as of one transaction, while it is written, and sync the copy.
    `is_frozen` is as in `open_to_read`. `on_step` may end the work with an exception. Raises
    sqlite3.Error and OSError.

    SQLite starts its backup again after each write of another connection, so it might never end. A
    read transaction around it hides those writes, and does not hold up the writer.
    """
    use_steps()
    with (
        closing(open_to_read(source, is_frozen=is_frozen)) as reader,
        closing(disk.create(target)) as file,
    ):
        with closing(sqlite3.connect(target)) as writer:

            def step(*_: int) -> None:
                file.write_back(0, 0)
                on_step()

            writer.execute("PRAGMA journal_mode = OFF")
            writer.execute("PRAGMA synchronous = OFF")
            reader.backup(writer, pages=_PIECE_PAGES, progress=step)
        file.sync_data()
