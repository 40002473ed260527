"""Reads the logs of exchange/machine/log.py: the last lines, and new ones across rotations."""

from __future__ import annotations

import contextlib
import heapq
import os
import re
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import BinaryIO, Final

from replicated_exchange.exchange.machine.log import FILES_KEPT

_BLOCK_BYTES: Final = 1 << 16
"""Also the longest line; a longer one is read in pieces."""
_TIME: Final = re.compile(r'(?:\{"time": ?")?(\d{4}-\d\d-\d\dT[\d:.]+Z)')


class LogReader:
    """One log. It holds open files and one line in memory, however long the log is."""

    def __init__(self, path: Path, last_lines: int = 0) -> None:
        """Start so many lines before the end, in rotated files if necessary."""
        self._path = path
        self._files: list[BinaryIO] = []
        """Oldest first. The last one stays open, and shows when the log was rotated."""
        for file in self._newest_first():
            self._files.insert(0, file)
            last_lines -= _go_back(file, last_lines)
            if not last_lines:
                break

    def lines(self) -> Iterator[str]:
        """The whole lines that were not read yet."""
        self._open_newer_files()
        while self._files:
            file, is_last = self._files[0], len(self._files) == 1
            if os.fstat(file.fileno()).st_size < file.tell():  # logrotate's copytruncate
                file.seek(0)
            while line := file.readline(_BLOCK_BYTES):
                if is_last and not line.endswith(b"\n") and len(line) < _BLOCK_BYTES:
                    file.seek(-len(line), os.SEEK_CUR)  # it is still being written
                    break
                yield line.removesuffix(b"\n").decode(errors="backslashreplace")
            if is_last:
                return
            self._files.pop(0).close()

    def close(self) -> None:
        while self._files:
            self._files.pop().close()

    def _open_newer_files(self) -> None:
        known = os.fstat(self._files[-1].fileno()) if self._files else None
        newer: list[BinaryIO] = []
        for file in self._newest_first():
            status = os.fstat(file.fileno())
            if known and (os.path.samestat(status, known) or status.st_mtime < known.st_mtime):
                file.close()
                break
            newer.insert(0, file)
        self._files += newer

    def _newest_first(self) -> Iterator[BinaryIO]:
        seen = set()  # a rotation in between shows a file under two names
        for suffix in ("", *(f".{number}" for number in range(1, FILES_KEPT + 1))):
            with contextlib.suppress(FileNotFoundError):
                file = Path(f"{self._path}{suffix}").open("rb")  # noqa: SIM115
                if (inode := os.fstat(file.fileno()).st_ino) in seen:
                    file.close()
                    continue
                seen.add(inode)
                yield file


def _go_back(file: BinaryIO, lines: int) -> int:
    """Move before the last whole lines of a file, and return how many of them it has."""
    end, found = file.seek(0, os.SEEK_END), 0
    while end:
        start = file.seek(max(0, end - _BLOCK_BYTES))
        block = file.read(end - start)
        at = len(block)
        while (at := block.rfind(b"\n", 0, at)) >= 0:
            if found == lines:
                file.seek(start + at + 1)
                return found
            found += 1
        end = start
    file.seek(0)
    return found


def merged(readers: Mapping[str, LogReader]) -> Iterator[tuple[str, str]]:
    """The unread lines with the names of their logs, in the order of time. A line without a time,
    as in a traceback, stays behind its predecessor."""

    def timed(name: str, lines: Iterable[str]) -> Iterator[tuple[str, str, str]]:
        time = ""
        for line in lines:
            time = found[1] if (found := _TIME.match(line)) else time
            yield time, name, line

    streams = [timed(name, reader.lines()) for name, reader in readers.items()]
    return ((name, line) for _, name, line in heapq.merge(*streams, key=lambda each: each[0]))
