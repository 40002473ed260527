"""The files of the access log: rotation, retention and reading. All of it blocks.

A process has two series of files, each with its own share of the size, so that strangers cannot
push out the records of users. A file has the name of its first line's time, holds lines of one UTC
date, and is compressed when it is complete. Each line has a version and a checksum.
"""

from __future__ import annotations

import gzip
import heapq
import os
import zlib
from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import lru_cache
from itertools import count, pairwise
from pathlib import Path
from typing import Annotated, Final, NotRequired, TypedDict

import msgspec
from msgspec import Meta

from replicated_exchange.cluster.clocks.long_stops import kept_from_ns
from replicated_exchange.cluster.machine import disk_steps, system, write_behind
from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.server.small_files import write_file

FOLDER: Final = "access"
"""In DATA. It has a folder for each process."""
VERSION: Final = 1
USERS: Final = "users"
OTHERS: Final = "others"
_PERCENT: Final = {USERS: 80, OTHERS: 20}
_FILE_BYTES_MAX: Final = 16 << 20
_FILES_MIN: Final = 8
_MODE: Final = 0o640
_DAY_NS: Final = 86_400 * 10**9
_TIME: Final = slice(len('{"v":1,"time":"'), len('{"v":1,"time":"2030-01-31T14:30:00.000Z'))
_DATE_LENGTH: Final = len("2030-01-31")
_CHECKSUM_BYTES: Final = len(',"crc":"01234567"}\n')


@dataclass(frozen=True)
class AccessLogSettings:
    """The [access log](../records/audit.md#the-access-log) of the web gateways and of the
    operations page."""

    enabled: bool = False
    """true: each of these processes records its API calls in DATA/access."""
    kept_days: Annotated[int, Meta(ge=1, le=36_500)] = 90
    """A record is kept for so many days after its UTC date, and is then removed."""
    max_bytes: Annotated[int, Meta(ge=100_000, le=10**15)] = 750_000_000
    """The most that the files of one process take. Beyond that, the oldest are removed before
    their time, with an alert."""


def moment(time_ns: int) -> str:
    """A time as lines have it. Such texts sort like the times."""
    seconds, rest_ns = divmod(time_ns, 10**9)
    return f"{_second(seconds)}.{rest_ns // 10**6:03}Z"


@lru_cache(maxsize=1)
def _second(seconds: int) -> str:
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%S}"


def _checksum(start: bytes) -> bytes:
    return b',"crc":"%08x"}\n' % zlib.crc32(start)


def _stamp(time: str) -> str:
    return time.replace(":", "")


def _stamp_of(path: Path) -> str:
    return path.name.split("_")[1]


def _files(folder: Path, series: str) -> list[Path]:
    """Oldest first. A crash may leave a file both plain and compressed: the plain one counts."""
    plain = set(folder.glob(f"{series}_*_*.jsonl"))
    packed = folder.glob(f"{series}_*_*.jsonl.gz")
    return sorted([*plain, *(each for each in packed if each.with_suffix("") not in plain)])


logger = system.logger(__name__)


class Series:
    """Writes one series of one process. One thread at a time may use it."""

    def __init__(self, folder: Path, name: str, settings: AccessLogSettings) -> None:
        self._folder, self._name = folder, name
        self._kept_ns = settings.kept_days * _DAY_NS
        share = settings.max_bytes * _PERCENT[name] // 100
        self._file_bytes = min(_FILE_BYTES_MAX, share // _FILES_MIN)
        self._complete_bytes = share - 2 * self._file_bytes  # the open file, and its packed copy
        self._path: Path | None = None
        self._size = 0
        self.removed_early: list[str] = []
        """The files that the size has pushed out. The caller empties the list."""

    def write(self, lines: deque[bytes], now_ns: int) -> None:
        """Append JSON objects that start with version and time, and take each from `lines` once it
        is written. Raises OSError, and then leaves no part of a line behind."""
        while lines:
            stamp = _stamp(lines[0][_TIME].decode())
            if self._size >= self._file_bytes or not self._is_of_date(stamp):
                self._path = None
            if self._path is None:
                self.tidy(now_ns)
                self._path, self._size = self._new_path(stamp), 0
            date = lines[0][: _TIME.start + _DATE_LENGTH]
            sealed, size = [], self._size
            for line in lines:
                if size >= self._file_bytes or not line.startswith(date):
                    break
                sealed.append(line[:-1] + _checksum(line[:-1]))
                size += len(sealed[-1])
            _append(self._path, b"".join(sealed))
            self._size = size
            for _ in sealed:
                lines.popleft()

    def _is_of_date(self, time: str) -> bool:
        return self._path is not None and _stamp_of(self._path).startswith(time[:_DATE_LENGTH])

    def _new_path(self, stamp: str) -> Path:
        paths = (self._folder / f"{self._name}_{stamp}_{number:03}.jsonl" for number in count())
        return next(each for each in paths if not (each.exists() or _packed(each).exists()))

    def tidy(self, now_ns: int) -> None:
        """Remove what is too old, compress what is complete, and keep the size. Raises OSError."""
        if not self._is_of_date(moment(now_ns)):
            self._path = None
        first_date = moment(kept_from_ns(now_ns, self._kept_ns))[:_DATE_LENGTH]
        for path in self._folder.glob(f"{self._name}_*_*.jsonl*"):
            if path.suffix == ".tmp":
                write_behind.remove(path)
            elif _stamp_of(path) < first_date:
                write_behind.remove(path)
                logger.info("removed %s: the access log is kept from %s on", path.name, first_date)
        for path in _files(self._folder, self._name):
            if path.suffix == ".jsonl" and path != self._path:
                write_file(_packed(path), gzip.compress(path.read_bytes(), 3, mtime=0), _MODE)
                write_behind.remove(path)
        complete = [each for each in _files(self._folder, self._name) if each != self._path]
        size = 0
        for path in reversed(complete):
            size += path.stat().st_size
            if size > self._complete_bytes:
                write_behind.remove(path)
                self.removed_early.append(path.name)


def _packed(path: Path) -> Path:
    return path.with_name(f"{path.name}.gz")


def _append(path: Path, data: bytes) -> None:
    """The file is opened each time, so that lines never go to one that somebody has deleted."""
    make_folder(path.parent)
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, _MODE)
    try:
        size, rest = os.fstat(descriptor).st_size, memoryview(data)
        try:
            while rest:
                rest = rest[os.write(descriptor, rest) :]
        except OSError:
            os.ftruncate(descriptor, size)
            raise
        step = disk_steps.STEP_BYTES
        if size // step < (size + len(data)) // step:
            write_behind.send_rest(descriptor, size - size % step)
    finally:
        os.close(descriptor)


class ReadLine(TypedDict):
    """A decoded access_log.Line, which leaves out the fields that have their defaults."""

    v: int
    time: str
    process: str
    event: str
    user: str | None
    address: NotRequired[str]
    method: NotRequired[str]
    route: NotRequired[str]
    path: NotRequired[str]
    status: NotRequired[int]
    code: NotRequired[int]
    order: NotRequired[str]
    duration_us: NotRequired[int]
    role: NotRequired[str]
    account: NotRequired[str]
    key: NotRequired[str]
    claimed: NotRequired[str]
    action: NotRequired[str]
    close_code: NotRequired[int]
    aborted: NotRequired[bool]
    count: NotRequired[int]
    file: NotRequired[str]


def read(data: Path, start: str, end: str, on_damage: Callable[[str], None]) -> Iterator[ReadLine]:
    """The lines of all processes from one `moment` until before another, by time. `on_damage` gets
    a sentence for each file that is not whole. Raises OSError for a folder that cannot be read."""

    def of_series(folder: Path, series: str) -> Iterator[ReadLine]:
        for path, following in pairwise([*_files(folder, series), None]):
            assert path is not None, "only the last item is None"
            is_over = following is not None and _stamp_of(following) < _stamp(start)
            if not is_over and _stamp_of(path) < _stamp(end):
                yield from _lines(path, start.encode(), end.encode(), on_damage)

    folders = sorted(each for each in (data / FOLDER).iterdir() if each.is_dir())
    for folder in folders:
        os.listdir(folder)  # glob() would hide a missing permission
    every = (of_series(folder, series) for folder in folders for series in _PERCENT)
    return heapq.merge(*every, key=lambda line: line["time"])


def _lines(
    path: Path, start: bytes, end: bytes, on_damage: Callable[[str], None]
) -> Iterator[ReadLine]:
    damaged = 0
    path = path if path.exists() else _packed(path)  # it has just been compressed
    try:
        with gzip.open(path) if path.suffix == ".gz" else path.open("rb") as file:
            for line in file:
                if not line.endswith(_checksum(line[:-_CHECKSUM_BYTES])):
                    # The last line of an open file may be on its way.
                    damaged += line.endswith(b"\n") or path.suffix == ".gz"
                elif not line.startswith(b'{"v":%d,' % VERSION):
                    on_damage(f"{path} is of a later release: read it with that release")
                    return
                elif start <= line[_TIME] < end:
                    yield msgspec.json.decode(line[:-_CHECKSUM_BYTES] + b"}")
    except (OSError, EOFError, zlib.error) as error:
        on_damage(f"{path} cannot be read to its end: {error}")
    if damaged:
        on_damage(f"{path}: the checksum is wrong in {damaged:,} of its lines, which are left out")
