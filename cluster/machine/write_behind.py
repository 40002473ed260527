"""The steps of disk_steps.py for an event loop: one thread of the process takes them.

The thread looks at the sizes of the growing files, so a write costs no further call. It never
waits for the result of a write, and so takes no error away from a later sync.
"""

from __future__ import annotations

import mmap
import os
import sys
import threading
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import count, islice
from pathlib import Path
from typing import Final
from weakref import WeakKeyDictionary

from replicated_exchange.cluster.machine import disk_steps, system
from replicated_exchange.cluster.machine.disk_steps import PAUSE_S, STEP_BYTES

ROUND_S: Final = 0.1
REST_S: Final = 0.4
"""Added to each round after a sweep in which no file has grown by a page."""
ROUNDS_PER_SWEEP: Final = 20
"""Once in so many rounds a file gets a step however little it has grown. The rests of a thousand
sessions would otherwise add up to a burst."""
DUE_BYTES: Final = STEP_BYTES // 2
JOBS_MAX: Final = 64
"""Each holds a descriptor. Further work is left to the kernel."""
_JOB_STEPS_PER_ROUND: Final = 64


class GrowingFile:
    """Sends what is appended to an open file after `start` (None: its present size). The thread
    calls `size`, which may be ahead of the file. Unless `has_readers()`, old pages leave the page
    cache, where they would displace those of files that are read.

    A step may still use the number of the descriptor after `stop`. That harms no other file.
    """

    def __init__(
        self,
        descriptor: int,
        size: Callable[[], int],
        start: int | None = None,
        *,
        has_readers: Callable[[], bool] = lambda: True,
    ) -> None:
        self._descriptor, self._size, self._has_readers = descriptor, size, has_readers
        self._sent = _whole_pages(size() if start is None else start)
        if disk_steps.are_taken():
            _worker.follow(self)

    def stop(self) -> None:
        """Call it before the file is closed."""
        if self in _worker.files:
            del _worker.files[self]
            send_rest(self._descriptor, self._sent)

    def steps(self, least: int) -> Iterator[int]:
        """Send the new pages if they have so many bytes, and yield the size of each step. A last
        page that is partly filled stays: it would be written twice, and the loop's next write
        might wait for it."""
        if self._size() - self._sent >= least:
            with suppress(OSError):  # it has just been closed
                end = _whole_pages(os.fstat(self._descriptor).st_size)
                old = self._sent
                while self._sent < end and self in _worker.files:
                    size = min(STEP_BYTES, end - self._sent)
                    disk_steps.start_write_back(self._descriptor, self._sent, size)
                    self._sent += size
                    yield size
                if sys.platform == "linux" and 0 < old < self._sent and not self._has_readers():
                    os.posix_fadvise(self._descriptor, 0, old, os.POSIX_FADV_DONTNEED)


def _whole_pages(size: int) -> int:
    return size - size % mmap.PAGESIZE


def send_rest(descriptor: int, start: int = 0) -> None:
    """Send a complete file from this offset on, unless that is little. It may be closed at once."""
    if disk_steps.are_taken() and len(_worker.jobs) < JOBS_MAX:
        with suppress(OSError):
            found = os.fstat(descriptor)
            if found.st_nlink and found.st_size - start >= DUE_BYTES:
                # A duplicate would keep the flock of the file.
                own = os.open(f"/proc/self/fd/{descriptor}", os.O_RDONLY)
                _worker.add(_send_and_close(own, start, found.st_size))


def _send_and_close(descriptor: int, start: int, end: int) -> Iterator[None]:
    for offset in range(start, end, STEP_BYTES):
        disk_steps.start_write_back(descriptor, offset, STEP_BYTES)
        yield
    with suppress(OSError):
        os.close(descriptor)


def remove(path: Path, *, missing_ok: bool = False) -> None:
    """As Path.unlink. The name goes at once, and the thread frees the space of a large file."""
    if len(_worker.jobs) >= JOBS_MAX:
        path.unlink(missing_ok=missing_ok)
    elif held := disk_steps.unlink(path, missing_ok=missing_ok):
        _worker.add(held.free())


def close(descriptor: int, folder: Path) -> None:
    """As os.close, for a file that another one has replaced in this folder."""
    found = os.fstat(descriptor)
    has_room = len(_worker.jobs) < JOBS_MAX
    if has_room and not found.st_nlink and disk_steps.is_freed_in_steps(found.st_size, folder):
        _worker.add(disk_steps.Unlinked(descriptor, folder).free())
    else:
        os.close(descriptor)


class _Worker:
    """Its thread starts at the first use, and sleeps while there is neither a file nor a job."""

    def __init__(self) -> None:
        self.files: WeakKeyDictionary[GrowingFile, None] = WeakKeyDictionary()
        self.jobs: deque[Iterator[None]] = deque()
        self._lock, self._has_work = threading.Lock(), threading.Event()
        self._is_running = False
        self._quiet_rounds = 0

    def follow(self, file: GrowingFile) -> None:
        self.files[file] = None
        self._start()

    def add(self, job: Iterator[None]) -> None:
        self.jobs.append(job)
        self._start()

    def _start(self) -> None:
        with self._lock:
            if not self._is_running:
                system.start_thread(self._run, "write-behind")
                self._is_running = True
        self._has_work.set()

    def _run(self) -> None:
        for number in count():
            # A new job waits for a round, so that the folder's sync by its caller comes first.
            jobs = len(self.jobs)
            system.sleep(ROUND_S)
            self.take_round(number, jobs)
            self._has_work.clear()
            if not self.jobs and (self.is_quiet or not self.files):
                self._has_work.wait(REST_S if self.files else None)

    @property
    def is_quiet(self) -> bool:
        return self._quiet_rounds > ROUNDS_PER_SWEEP

    def take_round(self, number: int, jobs: int) -> None:
        """Serve all files, and a bounded part of so many jobs."""
        self._quiet_rounds += 1
        sent = 0
        files = (each() for each in self.files.keyrefs())  # other threads add and remove some
        for turn, file in enumerate(filter(None, files), number):
            for size in file.steps(DUE_BYTES if turn % ROUNDS_PER_SWEEP else mmap.PAGESIZE):
                self._quiet_rounds = 0
                if (sent := sent + size) >= DUE_BYTES:
                    system.sleep(PAUSE_S)
                    sent = 0
        left = _JOB_STEPS_PER_ROUND
        for _ in range(jobs):
            for _ in islice(self.jobs[0], left):
                system.sleep(PAUSE_S)
                left -= 1
            if not left:
                return
            self.jobs.popleft()


_worker = _Worker()
_of_parents: Final[list[_Worker]] = []
"""A job that is collected closes its descriptor, whose number a child may have used again."""


def _start_again_in_child() -> None:
    global _worker  # noqa: PLW0603
    _of_parents.append(_worker)
    _worker = _Worker()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_start_again_in_child)
