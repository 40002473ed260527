"""The files of a service as a kill leaves them.

A killed service still has to release its sockets, locks and databases, and writes while it does.
So its files are read at the kill, and put back once it has ended.
"""

from __future__ import annotations

import stat
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias

from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import NODE, POST_TRADE, Process

_OF_POST_TRADE: Final = ("store", "history", "surveillance", "notifications")


class File(NamedTuple):
    content: bytes
    mode: int


Image: TypeAlias = dict[Path, File]


def folders_of(config: Config, process: Process) -> list[Path]:
    """The folders that only this process writes."""
    names = [process.name]
    if process.kind is NODE:
        names.append(f"audit-{process.number}")
    elif process.kind is POST_TRADE and not process.is_spare:
        names += _OF_POST_TRADE
    return [config.data_dir / name for name in names]


def read_image(folders: list[Path]) -> Image:
    """All files, except the indexes that SQLite builds again."""
    return {
        path: File(path.read_bytes(), stat.S_IMODE(path.stat().st_mode))
        for path in _files(folders)
        if not path.name.endswith("-shm")
    }


def put_back(folders: list[Path], image: Image) -> None:
    """Make the folders equal to the image. A file that is unchanged keeps its inode, by which a
    node recognises its own folder. A database never does: a reader may still have it open."""
    for path in _files(folders):
        is_database = path.name.endswith(("-wal", "-shm")) or Path(f"{path}-wal") in image
        if is_database or path not in image or image[path].content != path.read_bytes():
            path.unlink()
    for path, (content, mode) in image.items():
        if not path.exists():
            path.parent.mkdir(parents=True, exist_ok=True)
            path.touch(mode)
            path.write_bytes(content)


def _files(folders: list[Path]) -> Iterator[Path]:
    for folder in folders:
        yield from sorted(path for path in folder.rglob("*") if path.is_file())
