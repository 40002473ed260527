"""Reads a node's files slowly from the disk, so that damage is found before a file is needed."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Final, NamedTuple

from replicated_exchange.cluster.clocks.routine import heartbeat_timers
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.repair.pace import RepairPace
from replicated_exchange.cluster.runtime import Runtime, Timer
from replicated_exchange.cluster.snapshots.store import DamagedSnapshot
from replicated_exchange.cluster.storage.day_files import is_damage
from replicated_exchange.cluster.storage.disk import Disk, DiskFile
from replicated_exchange.cluster.storage.segment import SegmentError

_STEP_BYTES: Final = 512 << 10
_STEP_RECORDS: Final = 200
"""A step's thread shares the interpreter with the event loop, so it must be short."""
_RESTS_PER_PASS: Final = 4
"""The rest after a pass is this many times as long as the pass."""

logger = system.logger(__name__)


class Target(NamedTuple):
    """A file to read. `check(read_at)` yields the offsets that it reaches, and raises for damage.
    `on_damage(cause)` runs on the loop, and must allow for a file that was removed meanwhile."""

    path: Path
    size: int
    check: Callable[[Callable[[int, int], bytes]], Iterator[int]]
    on_damage: Callable[[str], None]


class Scrub:
    """Passes over the files of one node. `targets(part)` lists those of one of its `parts`."""

    def __init__(
        self,
        disk: Disk,
        runtime: Runtime,
        pace: RepairPace,
        parts: Collection[str],
        targets: Callable[[str], Iterable[Target]],
        or_fail: Callable[..., None],
    ) -> None:
        self.passes = 0
        """Completed passes over all parts."""
        self.suspected: set[str] = set()
        """Parts that have not been read since `suspect` was called for them."""
        self._disk, self._runtime, self._pace = disk, runtime, pace
        self._parts, self._targets, self._or_fail = parts, targets, or_fail
        self._left: Iterator[Target] = iter(())
        self._begun_s = 0.0
        self._timer: Timer | None = None
        self._number = 0
        """That of the current pass. The steps of an abandoned one have no effect."""

    def start(self) -> None:
        if not self.suspected:
            self._rest(0.0)

    def close(self) -> None:
        self._number += 1
        if self._timer is not None:
            self._timer.cancel()

    def suspect(self, part: str) -> None:
        """Read a part now, and quickly."""
        if part in self._parts:
            self.suspected.add(part)
            self._begin()

    def _rest(self, took_s: float) -> None:
        if self._pace.scrub_rest_s:
            self._later(max(self._pace.scrub_rest_s, _RESTS_PER_PASS * took_s), self._begin)

    def _later(self, delay_s: float, step: Callable[[], None]) -> None:
        timers = heartbeat_timers(self._runtime)
        self._timer = timers.call_later(delay_s, lambda: self._or_fail(step))

    def _begin(self) -> None:
        self.close()
        self._begun_s = self._runtime.time()
        parts = sorted(self.suspected or self._parts)
        self._left = (target for part in parts for target in self._targets(part))
        self._next_file()

    def _next_file(self) -> None:
        if (target := next(self._left, None)) is not None:
            self._step(target, _steps(self._disk, target))
            return
        self.passes += not self.suspected
        self.suspected = set()
        self._rest(self._runtime.time() - self._begun_s)

    def _step(self, target: Target, steps: Iterator[str | None]) -> None:
        number = self._number

        def done(result: str | None, error: BaseException | None) -> None:
            if number != self._number:
                return
            if error is not None:  # such as too many open files; the next pass tries again
                logger.warning("%s was not checked: %s", target.path, error)
            elif result:
                self._or_fail(target.on_damage, result)
            pause_s = self._pace.repair_step_s if self.suspected else self._pace.scrub_step_s
            is_over = error is not None or result is not None
            self._later(pause_s, self._next_file if is_over else lambda: self._step(target, steps))

        self._runtime.background(lambda: next(steps, ""), done)


def _steps(disk: Disk, target: Target) -> Iterator[str | None]:
    """Yield None after each step but the last, or the cause of the damage."""
    try:
        with closing(disk.open(target.path)) as file:
            begun_at = records = 0
            for offset in target.check(_UncachedReader(file, target.size).read_at):
                records += 1
                if records >= _STEP_RECORDS or offset - begun_at >= _STEP_BYTES:
                    begun_at, records = offset, 0
                    yield None
    except DamagedSnapshot as error:
        yield str(error)
    except SegmentError as error:
        yield f"{target.path} {error}"
    except (OSError, ValueError) as error:
        if not is_damage(error):
            raise
        yield f"{target.path}: {error.strerror}" if isinstance(error, OSError) else str(error)


class _UncachedReader:
    """Reads large pieces. The kernel's cache would hide what the disk has lost. The pages from
    `size` on stay in it, because a writer would have to wait for the disk to get them back."""

    def __init__(self, file: DiskFile, size: int) -> None:
        self._file, self._size = file, size
        self._offset, self._piece = 0, b""

    def read_at(self, offset: int, size: int) -> bytes:
        if not self._offset <= offset <= self._offset + len(self._piece) - size:
            wanted = max(size, _STEP_BYTES)
            if offset < self._size:
                self._file.drop_cache(offset, min(wanted, self._size - offset))
            self._offset, self._piece = offset, self._file.read_at(offset, wanted)
        start = offset - self._offset
        return self._piece[start : start + size]
