"""Decides when a node takes a snapshot; afterwards trims the journal and checks the state.

A snapshot is due when the journal has grown by a set size since the last one. Each member uses a
different size, so that they are not all busy at the same moment.
"""

from __future__ import annotations

import contextlib
import errno
import logging
from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass
from typing import Any, Final

from cluster.codec import NO_ROOM
from cluster.replica import Replica
from cluster.runtime import Runtime
from cluster.snapshots.maker import SnapshotMade
from cluster.snapshots.node_storage import NodeStorage
from cluster.storage.day_files import UnsyncedDayFiles
from cluster.storage.disk import NoSpace

_LOOK_EVERY_S: Final = 0.25
_TRIM_EVERY_S: Final = 0.005
_RETRY_AFTER_S: Final = 60.0
_BUSY_FACTOR: Final = 4
"""A snapshot that a peer is fetching is kept until the journal exceeds its limit by this factor."""

MakeSnapshot = Callable[[int], SnapshotMade]

logger = logging.getLogger(__name__)


class SnapshotRefused(ValueError):
    """No snapshot can be started at the moment; the text says why."""


class ReplicaDiverged(Exception):
    """A replay of the journal led to another state than the node has: it must stop."""


@dataclass
class SnapshotKeeper:
    """Snapshots of one node."""

    storage: NodeStorage
    replica: Replica
    runtime: Runtime
    make: MakeSnapshot
    """Runs beside the loop and returns once the snapshot after that entry is durable."""
    _: KW_ONLY
    after_bytes: int
    position: Callable[[], int]
    """The last entry that is applied, and on this node's disk."""
    flush_day_files: Callable[[], object]
    """Hands all applied data to the operating system, for the maker to sync."""
    is_fetched: Callable[[], bool]
    """Whether a peer is fetching a snapshot."""
    on_fatal: Callable[[BaseException], None]
    on_taken: Callable[[], None] = lambda: None

    def __post_init__(self) -> None:
        self._begun_at_bytes = 0
        self._retry_s = float("-inf")
        journal, base_index = self.storage.journal, self.storage.base_index
        indexes = range(base_index + 1, journal.last_index + 1)
        self._bytes_before = sum(len(journal.entry(index)[0]) for index in indexes)
        """Written after the last snapshot, and before the journal was opened."""
        self.last_index = base_index
        """Log index of the newest snapshot; 0 before the first."""
        self.last_made: SnapshotMade | None = None
        self.taken = self.failed = 0
        self.problem: str | None = None
        """Why the last snapshot failed; None if it succeeded."""
        self.is_running = self._is_checking = self._closed = False

    def close(self) -> None:
        """Take no more snapshots, and ignore the result of a running one."""
        self._closed = True

    def start(self) -> None:
        """Start the periodic check."""
        self.runtime.call_later(_LOOK_EVERY_S, self._look)

    @property
    def bytes_since(self) -> int:
        """By how much the journal has grown since the newest snapshot."""
        return self._bytes_before + self.storage.journal.bytes_written

    def take(self) -> int:
        """Start a snapshot and return its log index, or that of the newest one if the log has not
        grown. Raises SnapshotRefused."""
        index = self.position()
        if self.is_running:
            raise SnapshotRefused("a snapshot is being taken already")
        if index == 0:
            raise SnapshotRefused("there is no state to take a snapshot of yet")
        if index <= self.last_index:
            return self.last_index
        self._make_sure_of_room()
        self.is_running = True
        self._begun_at_bytes = self.storage.journal.bytes_written
        logger.info("taking a snapshot after entry %d", index)
        self.runtime.background(lambda: self.make(index), self._made)
        return index

    def _make_sure_of_room(self) -> None:
        """A snapshot must not use up the space that the journal needs. Raises SnapshotRefused."""
        directory = self.storage.snapshots.directory
        # The state has grown by at most as much as the journal.
        needed = self.storage.snapshots.newest_size() + self.bytes_since
        try:
            free = self.storage.disk.free_bytes(directory)
            if free < needed:
                text = f"{directory} has {_mib(free)} free, a snapshot may need {_mib(needed)}"
                raise NoSpace(errno.ENOSPC, text)
            self.flush_day_files()
        except NoSpace as error:
            text = f"{NO_ROOM}: {error.strerror}. Free space or enlarge the disk"
            self._came_to_nothing(f"{text}; trading continues and the journal is kept")
            raise SnapshotRefused(text) from error

    def _came_to_nothing(self, problem: str) -> None:
        self.failed += 1
        self.problem = problem
        self._retry_s = self.runtime.time() + _RETRY_AFTER_S
        logger.error("%s", problem)

    def take_at_once(self) -> None:
        """Start a snapshot, unless one is running, impossible, or failed a moment ago."""
        waits = self._closed or self.runtime.time() < self._retry_s
        if not waits and not self.is_running and self.position() > self.last_index:
            with contextlib.suppress(SnapshotRefused):  # the log has it
                self.take()

    def check(self, index: int) -> None:
        """Check a snapshot that a peer reported as damaged, and set it aside if it is."""
        snapshots = self.storage.snapshots
        if not self._is_checking and index in snapshots.indexes():
            self._is_checking = True
            self.runtime.background(lambda: snapshots.is_good(index), self._was_checked)

    def _was_checked(self, _: bool | None, error: BaseException | None) -> None:
        self._is_checking = False
        if error is not None and not self._closed:
            self.on_fatal(error)

    def status(self) -> dict[str, Any]:
        """Facts for `exchange status` and the metrics."""
        made = self.last_made
        return {
            "snapshot_index": self.last_index,
            "snapshot_bytes": None if made is None else made.size,
            "snapshot_seconds": None if made is None else made.seconds,
            "snapshots_taken": self.taken,
            "snapshots_failed": self.failed,
            "snapshot_problem": self.problem,
            "snapshot_running": self.is_running,
            "journal_bytes_since_snapshot": self.bytes_since,
        }

    def _look(self) -> None:
        if self._closed:
            return
        self.start()
        if self.bytes_since >= self.after_bytes * (_BUSY_FACTOR if self.is_fetched() else 1):
            try:
                self.take_at_once()
            except Exception as error:  # the disk, most likely
                self.on_fatal(error)

    def _made(self, made: SnapshotMade | None, error: BaseException | None) -> None:
        self.is_running = False
        if self._closed:
            return
        if isinstance(error, UnsyncedDayFiles):
            self.on_fatal(error)
            return
        if made is None:
            self._came_to_nothing(f"{error}; trading continues and the journal is kept")
            return
        try:
            self._compare(made)
        except ReplicaDiverged as diverged:
            self.on_fatal(diverged)
            return
        self.taken += 1
        self.problem = None
        self.last_made = made
        self.last_index = made.index
        self._bytes_before = -self._begun_at_bytes
        if len(made.kept) > 1:
            self._trim(made.kept[-2])
        self.on_taken()
        logger.info("snapshot after entry %d: %d bytes", made.index, made.size)

    def _trim(self, first_index: int) -> None:
        """Drop the entries that the older of two good snapshots includes, in small steps, so that
        trading does not wait. The entries between the two are kept for followers that lag, and in
        case the newer one is damaged."""
        if not self._closed and self.storage.journal.trim(first_index):
            self.runtime.call_later(_TRIM_EVERY_S, lambda: self._trim(first_index))

    def _compare(self, made: SnapshotMade) -> None:
        """Check that equal marks have equal hashes: a replay must lead to this node's state."""
        for mark_id, event_seq, log_index, state_hash in made.marks:
            ours = self.replica.marks.get(mark_id)
            if ours is None or ours.log_index != log_index:
                continue  # forgotten, or the name was used again
            if ours.state_hash != state_hash:
                raise ReplicaDiverged(
                    f"at entry {log_index} (event {event_seq}) this node's state was "
                    f"{ours.state_hash}, a replay of its journal gives {state_hash}. This node's "
                    "state cannot be trusted: keep its folder for analysis and follow the runbook "
                    "'State hashes differ' in docs/runbooks.md"
                )


def _mib(size: int) -> str:
    return f"{size / (1 << 20):.1f} MiB"
