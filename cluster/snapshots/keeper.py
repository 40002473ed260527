"""Decides when a node takes a snapshot, has it made, and trims the journal afterwards.

A snapshot is due when the journal has grown by a set size since the last one, or when a replay of
these entries would take long. A forked child writes it as a draft, and loads it again. The node
publishes the draft once its own journal has that entry on disk, so a snapshot is never ahead of the
log, the term or the vote. Older snapshots and log entries go only after that, so a draft that does
not load costs none of them.
"""

from __future__ import annotations

import contextlib
import errno
from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass
from functools import partial
from math import inf
from typing import Any, Final, NamedTuple

from replicated_exchange.cluster.clocks.routine import poll_timers
from replicated_exchange.cluster.codec import NO_ROOM
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.node_status import SnapshotKeeperFacts
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.runtime import Runtime
from replicated_exchange.cluster.snapshots.maker import Draft, snapshot_bytes, write_and_load
from replicated_exchange.cluster.snapshots.node_storage import NodeStorage
from replicated_exchange.cluster.snapshots.turns import Turns
from replicated_exchange.cluster.storage.day_files import UnsyncedDayFiles
from replicated_exchange.cluster.storage.disk import NoSpace
from replicated_exchange.cluster.storage.segment import TEMPORARY_SUFFIX

_LOOK_EVERY_S: Final = 0.25
_TRIM_EVERY_S: Final = 0.005
_DURABLE_EVERY_S: Final = 0.005
_RETRY_AFTER_S: Final = 60.0
_APPLYING_S: Final = 60.0
_APPLYING_BYTES: Final = 128 << 20
"""A snapshot is also due once the entries have taken so long to apply. The time grows with a size
that is set above this one, so ordinary orders always reach the size first."""
_BUSY_FACTOR: Final = 4
"""A snapshot that is in use is kept until the journal exceeds its limit by this factor."""
_TURN_S: Final = 3.0
_TURN_OPEN_S: Final = 1.0
"""A snapshot starts only at the start of this node's turn, so that it ends within the turn."""
_SMALL_BYTES: Final = 8 << 20
"""A smaller snapshot is over too soon to wait for a turn."""

logger = system.logger(__name__)


class SnapshotRefused(ValueError):
    """No snapshot can be started at the moment; the text says why."""


class SnapshotMade(NamedTuple):
    """A durable snapshot: its log index, its bytes, and how long it took."""

    log_index: int
    size: int
    seconds: float


@dataclass
class SnapshotKeeper:
    """Snapshots of one node."""

    storage: NodeStorage
    replica: Replica
    runtime: Runtime
    _: KW_ONLY
    after_bytes: int
    position: Callable[[], int]
    """The last entry that is applied."""
    derived: Callable[[], dict[str, object]]
    """Returns the state of each sink, by name."""
    flush_day_files: Callable[[], object]
    """Hands all applied data to the operating system, for the child to sync."""
    is_in_use: Callable[[], bool]
    """Whether a peer is fetching a snapshot, or the replay check runs on one."""
    turns: Turns
    on_fatal: Callable[[BaseException], None]
    on_taken: Callable[[], None] = lambda: None

    def __post_init__(self) -> None:
        self._begun_at_bytes = 0
        self._begun_s = 0.0
        self._begun_at_applying_s = self._covered_s = 0.0
        """The replica's `applying_s` at the latest attempt, and at the newest snapshot."""
        self._retry_s = float("-inf")
        journal, base_index = self.storage.journal, self.storage.base_index
        indexes = range(base_index + 1, journal.last_index + 1)
        self._bytes_before = sum(len(journal.entry(index)[0]) for index in indexes)
        """Written after the last snapshot, and before the journal was opened."""
        self.last_index = base_index
        """Log index of the newest snapshot; 0 before the first."""
        self.last_made: SnapshotMade | None = None
        self.taken = self.failed = 0
        self.problem = self.storage.unloadable
        """Why the last snapshot failed; None if it succeeded."""
        self.is_unloadable = self.problem is not None
        """Whether a snapshot has failed to load, and the node has made no good one since."""
        self.is_running = self._is_checking = self._closed = False

    def close(self) -> None:
        """Take no more snapshots, and ignore the result of a running one."""
        self._closed = True

    def start(self) -> None:
        """Start the periodic check."""
        poll_timers(self.runtime, self._until_due_s).call_later(_LOOK_EVERY_S, self._look)

    def _until_due_s(self) -> float:
        """A snapshot that is due may still wait for this node's turn."""
        return 0.0 if self.bytes_since >= self.after_bytes else inf

    @property
    def bytes_since(self) -> int:
        """By how much the journal has grown since the newest snapshot."""
        return self._bytes_before + self.storage.journal.bytes_written

    def take(self) -> int:
        """Start a snapshot and return its log index, or that of the newest one if the log has not
        grown. Raises SnapshotRefused."""
        index = self.position()
        if self.is_running:
            raise SnapshotRefused("a snapshot is already being taken")
        if index == 0:
            raise SnapshotRefused("there is no state to take a snapshot of yet")
        if index <= self.last_index:
            return self.last_index
        assert self.replica.log_index <= index, f"entry {self.replica.log_index} is half applied"
        self._make_sure_of_room()
        self.is_running = True
        self._begun_at_bytes = self.storage.journal.bytes_written
        self._begun_at_applying_s = self.replica.applying_s
        self._begun_s = self.runtime.time()
        logger.info("taking a snapshot after entry %d", index)
        entry = self.storage.journal.entry(index)
        self.runtime.fork(
            "snapshot",
            lambda: snapshot_bytes(self.replica, entry, self.derived()),
            partial(write_and_load, self.storage, index),
            partial(self._drafted, index),
        )
        return index

    def _make_sure_of_room(self) -> None:
        """A snapshot must not use up the space that the journal needs. Raises SnapshotRefused."""
        directory, needed = self.storage.snapshots.directory, self._room()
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

    def status(self) -> SnapshotKeeperFacts:
        """Facts for `exchange status` and the metrics."""
        made = self.last_made
        return {
            "snapshot_index": self.last_index,
            "snapshot_bytes": None if made is None else made.size,
            "snapshot_seconds": None if made is None else made.seconds,
            "snapshots_taken": self.taken,
            "snapshots_failed": self.failed,
            "snapshot_problem": self.problem,
            "snapshot_unloadable": self.is_unloadable,
            "snapshot_running": self.is_running,
            "journal_bytes_since_snapshot": self.bytes_since,
        }

    def _look(self) -> None:
        if self._closed:
            return
        self.start()
        due_s = _APPLYING_S * max(1, self.after_bytes / _APPLYING_BYTES)
        replay_s = self.replica.applying_s - self._covered_s
        share = max(self.bytes_since / self.after_bytes, replay_s / due_s)
        if self.is_running or share < (_BUSY_FACTOR if self.is_in_use() else 1):
            return
        try:
            if self.turns.since_own_began_s(_TURN_S) < _TURN_OPEN_S or self._room() < _SMALL_BYTES:
                self.take_at_once()
        except Exception as error:  # the disk, most likely
            self.on_fatal(error)

    def _room(self) -> int:
        """Return the most bytes that a snapshot may need: the state has grown by at most as much as
        the journal."""
        return self.storage.snapshots.newest_size() + self.bytes_since

    def _drafted(self, index: int, result: Any, error: BaseException | None) -> None:
        if self._closed:
            return
        draft = None if result is None else Draft(*result)
        if draft is None:
            # A child that was killed leaves its file, and the journal may need the space.
            discard = partial(self.storage.snapshots.remove_all, TEMPORARY_SUFFIX)
            self.runtime.background(discard, lambda *_: self._failed(index, error))
        elif draft.unsynced:
            self.on_fatal(UnsyncedDayFiles(draft.unsynced))
        elif draft.unloadable:
            self.is_unloadable, snapshots = True, self.storage.snapshots
            path = snapshots.path(index, TEMPORARY_SUFFIX)
            keep = partial(snapshots.keep_for_analysis, path, index)
            self.runtime.background(keep, lambda *_: self._failed(index, draft.unloadable))
        else:
            self._publish_when_durable(index, draft)

    def _publish_when_durable(self, index: int, draft: Draft) -> None:
        """A node may apply an entry that only the other nodes have on their disks."""
        if self._closed:
            return
        if self.storage.journal.durable_index < index:
            again = partial(self._publish_when_durable, index, draft)
            self.runtime.call_later(_DURABLE_EVERY_S, again)
            return

        def publish() -> list[int]:
            self.storage.snapshots.publish(index)
            return self.storage.snapshots.prune(known_good=(draft.previous_index, index))

        self.runtime.background(publish, partial(self._published, index, draft.size))

    def _published(
        self, index: int, size: int, kept: list[int] | None, error: BaseException | None
    ) -> None:
        if self._closed:
            return
        if kept is None:
            self._failed(index, error)
            return
        self.is_running = False
        self.taken += 1
        self.problem, self.is_unloadable = None, False
        self.last_made = SnapshotMade(index, size, round(self.runtime.time() - self._begun_s, 3))
        self.last_index = index
        self._bytes_before = -self._begun_at_bytes
        self._covered_s = self._begun_at_applying_s
        if len(kept) > 1:
            self._trim(kept[-2])
        self.on_taken()
        logger.info("snapshot after entry %d: %d bytes", index, size)

    def _failed(self, index: int, error: object) -> None:
        self.is_running = False
        text = f"the snapshot after entry {index} was not made: {error}"
        self._came_to_nothing(f"{text}; trading continues and the journal is kept")

    def _trim(self, first_index: int) -> None:
        """Drop the entries that the older of two good snapshots includes, in small steps, so that
        trading does not wait. The entries between the two are kept for followers that lag, and in
        case the newer one is damaged."""
        if not self._closed and self.storage.journal.trim(first_index):
            self.runtime.call_later(_TRIM_EVERY_S, lambda: self._trim(first_index))


def _mib(size: int) -> str:
    return f"{size / (1 << 20):.1f} MiB"
