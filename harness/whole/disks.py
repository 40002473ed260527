"""What the disks of the services have, and what a power failure leaves of their files.

A file goes back to its last sync, or keeps a part of the later writes. The log of an SQLite
database loses transactions since its last checkpoint. Names of files are never lost here;
harness/simulation/disk.py does that to the nodes.
"""

from __future__ import annotations

import os
import stat
import struct
from collections import Counter
from pathlib import Path
from random import Random
from typing import Final

from replicated_exchange.embedded.folders import Image, folders_of
from replicated_exchange.embedded.host import Host
from replicated_exchange.embedded.services import Services
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.machine.processes import find_process

_SECTOR: Final = 512
_LOG_HEAD, _FRAME_HEAD = 32, 24
_LOG_INDEX: Final = struct.Struct("=14xHI12x8s88xI")
"""Of an SQLite -shm file: page size, frames, the salt of the log, frames that a checkpoint took."""
_SYNCS_ITS_COMMITS: Final = "notifications.db-wal"


class Disks:
    """`links` is a new folder for a second name of each synced file, which keeps the file system
    from giving its inode to another one."""

    def __init__(self, config: Config, links: Path) -> None:
        self._config, self._links = config, links
        self.power_failures: Counter[str] = Counter()
        """By service."""
        self._synced: dict[int, bytes] = {}
        self._written_frames: dict[bytes, int] = {}
        """By the salt of a log."""
        links.mkdir()

    def watch(self, host: Host) -> None:
        """Note each sync of a service."""
        host.boots = self.power_failures[host.name.rpartition("/")[2]]
        host.on_sync = lambda descriptor, _: self._on_sync(host.name, os.fstat(descriptor))

    def _files(self, name: str) -> list[Path]:
        own = name.rpartition("/")[2]  # a host's name starts with its partition
        folders = folders_of(self._config, find_process(self._config, own))
        return sorted(path for each in folders for path in each.rglob("*") if path.is_file())

    def _on_sync(self, name: str, file: os.stat_result) -> None:
        if file.st_ino in self._synced:
            self._synced[file.st_ino] = (self._links / str(file.st_ino)).read_bytes()
        elif stat.S_ISREG(file.st_mode):
            for path in self._files(name):
                if path.stat().st_ino == file.st_ino:
                    self._note(path, path.read_bytes())

    def _note(self, path: Path, content: bytes) -> None:
        inode = path.stat().st_ino
        if inode not in self._synced:
            os.link(path, self._links / str(inode))
        self._synced[inode] = content

    def write_back(self, name: str) -> None:
        """Put all that a service has written on its disk, as the kernel does after a while."""
        for path in self._files(name):
            if path.name.endswith("-shm"):
                _, frames, salt, _ = _LOG_INDEX.unpack_from(path.read_bytes())
                self._written_frames[salt] = frames
            elif not _is_of_sqlite(path):
                self._note(path, path.read_bytes())

    async def kill(self, services: Services, name: str, power: Random | None) -> int:
        """Kill a service; with `power`, its machine fails. Returns how many files lose writes."""
        on_disk: dict[Path, bytes] = {}
        shortened = []
        self.power_failures[name] += power is not None

        def damage(image: Image) -> None:
            for path, file in image.items():
                left = file.content
                if not _is_of_sqlite(path):
                    on_disk[path] = self._synced.get(path.stat().st_ino, b"")
                    if power is not None:
                        left = on_disk[path] = _torn(on_disk[path], left, power)
                elif power and path.name.endswith("-wal") and path.name != _SYNCS_ITS_COMMITS:
                    left = left[: self._end_of_log(path, power)]
                if left != file.content:
                    image[path] = file._replace(content=left)
                    shortened.append(path)

        await services.kill(name, damage)
        for path, content in on_disk.items():  # the kill has put back some of them as new files
            self._note(path, content)
        return len(shortened)

    def _end_of_log(self, log: Path, chance: Random) -> int | None:
        index = log.with_name(f"{log.name[:-3]}shm")
        if not index.exists():
            return None
        page, frames, salt, checkpointed = _LOG_INDEX.unpack_from(index.read_bytes())
        least, most = (
            _LOG_HEAD + each * (_FRAME_HEAD + page)
            for each in (max(checkpointed, self._written_frames.get(salt, 0)), frames)
        )
        return chance.randint(min(least, most), most)


def _is_of_sqlite(path: Path) -> bool:
    return path.name.removesuffix("-wal").removesuffix("-shm").endswith((".db", ".sqlite3"))


def _torn(synced: bytes, written: bytes, chance: Random) -> bytes:
    """The file with none, all, or the first sectors of the writes since its sync."""
    if synced == written:
        return written
    end = chance.randrange(0, len(written) + 1, _SECTOR)
    return chance.choice((synced, written[:end] + synced[end:], written))
