"""Keeps on a node's disk what the archive lacks, and warns while that grows."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.node_status import Backlog
from replicated_exchange.cluster.retention.command_store import CommandStore
from replicated_exchange.cluster.retention.disk_space import Reserve
from replicated_exchange.cluster.retention.feed import Feed
from replicated_exchange.cluster.retention.holds import SHARE_OF_ROOM, Holds
from replicated_exchange.cluster.runtime import Runtime, Timer
from replicated_exchange.cluster.snapshots.node_storage import NodeStorage
from replicated_exchange.cluster.snapshots.store import SnapshotError, SnapshotStore

_TICK_S: Final = 1.0
_SNAPSHOT_PERIOD_NS: Final = 4 * 3600 * 10**9
"""While the archive is behind, one snapshot of each such period stays."""

logger = system.logger(__name__)


class Archived(NamedTuple):
    """The end of the archive: its last event, that event's term and time, and the first feed
    message that it lacks."""

    event_seq: int = 0
    epoch: int = 0
    time_ns: int = 0
    next_message: int = 0


def superfluous(times_ns: Mapping[int, int], newer: Sequence[int], floor: int) -> list[int]:
    """Select the older snapshots that the archive will not ask for. `times_ns` has their times by
    log index, `newer` are the node's regular snapshots, and the archive needs a snapshot for the
    entry after `floor` and for later ones."""
    base = max((index for index in (*times_ns, *newer) if index <= floor), default=0)
    firsts: dict[int, int] = {}
    for index in sorted(times_ns):
        if index > base:
            firsts.setdefault(times_ns[index] // _SNAPSHOT_PERIOD_NS, index)
    return [index for index in times_ns if index != base and index not in firsts.values()]


def fills_disk(backlog_bytes: int, room_bytes: int) -> bool:
    """Whether a backlog takes much of the room above the reserve, which may be negative. It is not
    the cause if the disk would be short without it too."""
    return backlog_bytes * SHARE_OF_ROOM > backlog_bytes + room_bytes > 0


class Keeper:
    """The constructor may raise OSError and DayFileError."""

    def __init__(
        self, storage: NodeStorage, holds: Holds, feed: Feed, runtime: Runtime, warn_after_s: float
    ) -> None:
        disk, folders = storage.disk, storage.folders
        self.commands = CommandStore(folders.events, storage.base_index, disk)
        self.older = SnapshotStore(disk, folders.for_archive)
        """Snapshots that the node itself no longer needs."""
        self.archived = Archived()
        self.warning: str | None = None
        self._storage, self._feed, self._runtime = storage, feed, runtime
        self._warn_after_s = warn_after_s
        self._holder = holds.add("archive", yields=False)
        self._archived_index = 0
        self._snapshots: Sequence[int] = ()
        self._older_bytes = self._room_bytes = 0
        self._timer: Timer | None = None
        self._is_tidying = False

    def start(self, reserve: Reserve) -> None:
        """Call it once the node has replayed its journal."""
        self._reserve = reserve
        self._tick()

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None
        self.commands.close()

    def applied(self, index: int, term: int, payload: bytes) -> None:
        """Take a log entry after the feed has had its events."""
        self.commands.append(index, term, self._feed.next_message, payload)

    def files(self, applied_index: int) -> list[tuple[str, int]]:
        """Flush the entries up to this one, and return name and length of their files."""
        self.commands.flush(applied_index)
        return self.commands.files.files()

    def message_after(self, index: int, applied_index: int) -> int:
        """The number of the first feed message after the entry at or next to `index`."""
        entry = next(self.commands.read(index, applied_index), None)
        return self._feed.next_message if entry is None else entry.next_message

    def snapshots(self) -> list[int]:
        """The log indexes of the states that the kept entries continue; 0 is the empty state."""
        found = {0, *self._storage.snapshots.indexes(), *self.older.indexes()}
        return sorted(index for index in found if index >= self.commands.files.first_number - 1)

    def hear(self, archived: Archived) -> None:
        """Take the archive's report. One about an event of another history releases nothing."""
        self._holder.heard_s, events = self._runtime.time(), self._storage.events
        if archived.event_seq <= self.archived.event_seq:
            return
        if events.first_event_seq <= archived.event_seq < events.next_event_seq:
            record = next(events.records_from(archived.event_seq))
            if (record.term, record.time_ns) == (archived.epoch, archived.time_ns):
                self.archived, self._archived_index = archived, record.log_index
                self._holder.event_seq = archived.event_seq

    @property
    def backlog_bytes(self) -> int:
        """The size of the files that this node keeps for the archive."""
        others = self._feed.message_files, self.commands.files
        of_events = self._storage.events.day_files.bytes_from(self.archived.event_seq)
        of_others = sum(files.bytes_from(files.released_below or 0) for files in others)
        return self._older_bytes + of_events + of_others

    def status(self) -> Backlog:
        """Facts for `exchange status` and the metrics."""
        return {
            "event_seq": self.archived.event_seq,
            "backlog_bytes": self.backlog_bytes,
            "silent_s": round(self._runtime.time() - self._holder.heard_s, 1),
            "warning": self.warning,
        }

    def _tick(self) -> None:
        """Delete at most one file of each kind, because each deletion stalls the node."""
        self._timer = self._runtime.call_later(_TICK_S, self._tick)
        base = max((each for each in self._snapshots if each <= self._archived_index), default=0)
        self._feed.message_files.release(self.archived.next_message)
        self.commands.files.release(base + 1)
        if not self._is_tidying:
            self._is_tidying = True
            floor = max(self._archived_index, self.commands.files.first_number - 1)
            self._runtime.background(lambda: self._tidy(floor), self._tidied)

    def _tidy(self, floor: int) -> tuple[list[int], int, int]:
        """Beside the loop: delete superfluous snapshots. Return the remaining ones, the size of the
        older ones, and the free space."""
        disk, older, newer = self._storage.disk, self.older, self._storage.snapshots.indexes()
        times_ns = {}
        for index in older.indexes():
            with suppress(SnapshotError):  # a damaged one stays for analysis
                times_ns[index] = older.header(index).time_ns
        for index in superfluous(times_ns, newer, floor):
            disk.remove(older.path(index))
            del times_ns[index]
        size = sum(disk.file_size(older.path(index)) for index in times_ns)
        return [*times_ns, *newer], size, disk.free_bytes(older.directory)

    def _tidied(self, found: tuple[list[int], int, int] | None, _: BaseException | None) -> None:
        self._is_tidying = False
        if self._timer is None:
            return
        if found is not None:
            self._snapshots, self._older_bytes, free_bytes = found
            self._room_bytes = free_bytes - self._reserve.bytes
        warned, self.warning = self.warning, self._judge()
        if self.warning is not None and warned is None:
            logger.warning("%s", self.warning)
        elif self.warning is None and warned is not None:
            logger.info("the archive keeps up again")

    def _judge(self) -> str | None:
        backlog, room = self.backlog_bytes, max(0, self._room_bytes)
        silent_s = self._runtime.time() - self._holder.heard_s
        if silent_s > self._warn_after_s:
            cause = f"the archive has not reported for {silent_s:.0f} s"
            remedy = "Start the post-trade process, or read the problem in its /status"
        elif fills_disk(backlog, self._room_bytes):
            cause = "the archive is far behind, and its backlog is filling this disk"
            remedy = (
                "Run `exchange records archive flush`, lower archive.part_bytes or enlarge the disk"
            )
        else:
            return None
        return (
            f"{cause}. The node deletes nothing that the archive lacks: it keeps {backlog >> 20} "
            f"MiB, and has room for {room >> 20} MiB more before new orders are refused. {remedy}"
        )
