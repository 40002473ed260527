"""Holds back the deletion of a node's events until the archive, the store and the ledger have them.

A node stores no position. After a start it deletes nothing until each holder has reported.
"""

from __future__ import annotations

from dataclasses import dataclass
from math import inf
from typing import Final

from replicated_exchange.cluster.clocks.routine import poll_timers
from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.node_status import HoldBacklog
from replicated_exchange.cluster.retention.disk_space import DiskSpace
from replicated_exchange.cluster.runtime import Runtime, Timer
from replicated_exchange.cluster.storage.event_store import EventStore

SILENCE_S: Final = 600
"""The node warns when a reader has not reported for this long."""
SHARE_OF_ROOM: Final = 4
"""The node warns when a backlog takes one part in this many of the room that it may use."""
_TICK_S: Final = 1.0
_SPARE_FILES: Final = 4
"""Readers lose their hold this many event files before twice the reserve is all that is free."""
_LOOK: Final = "Start the post-trade process, or read the problem in its /status"

logger = system.logger(__name__)


@dataclass(slots=True)
class Holder:
    """`event_seq` is the last event that it has reported. A holder that `yields` loses events when
    the disk fills. For one that does not, the exchange refuses orders."""

    name: str
    yields: bool
    heard_s: float
    event_seq: int = 0
    lost_through: int = 0
    """The last event that was deleted in spite of the hold."""
    warning: str | None = None


class Holds:
    """Deletes the event files beyond their bound that no holder needs."""

    def __init__(self, events: EventStore, runtime: Runtime, readers: tuple[str, ...]) -> None:
        self._events, self._runtime = events, runtime
        self._holders: dict[str, Holder] = {}
        self._readers = [self.add(name, yields=True) for name in readers]
        self._timer: Timer | None = None

    def add(self, name: str, *, yields: bool) -> Holder:
        """The caller judges such a holder itself, and sets its position."""
        holder = self._holders[name] = Holder(name, yields, self._runtime.time())
        return holder

    def start(self, space: DiskSpace) -> None:
        """Call it once the node has replayed its journal."""
        self._space = space
        if self._holders:
            self._tick()

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def hear(self, name: str, event_seq: int, gaps: Gaps) -> None:
        """Take a reader's report. It may be lower than the last one, as after a rebuild. One about
        an event that a restore has lost releases nothing."""
        holder = self._holders.get(name)
        if holder is not None and holder.yields and gaps.around(event_seq) is None:
            holder.heard_s = self._runtime.time()
            holder.event_seq = max(0, min(event_seq, self._events.next_event_seq - 1))

    @property
    def warnings(self) -> list[str]:
        return [each.warning for each in self._readers if each.warning]

    def status(self) -> dict[str, HoldBacklog]:
        """Facts about each reader, for `exchange status` and the metrics."""
        now_s, files = self._runtime.time(), self._events.day_files
        return {
            each.name: {
                "event_seq": each.event_seq,
                "backlog_bytes": files.bytes_from(each.event_seq),
                "silent_s": round(now_s - each.heard_s, 1),
                "has_lost": each.event_seq < each.lost_through,
                "warning": each.warning,
            }
            for each in self._readers
        }

    @property
    def _room_bytes(self) -> int:
        """How much more the node may write before the readers lose their hold."""
        spare_bytes = _SPARE_FILES * self._events.day_files.segment_bytes
        return self._space.free_bytes - 2 * self._space.reserve.bytes - spare_bytes

    def _tick(self) -> None:
        """Delete at most one file, because each deletion stalls the node. A reader also keeps the
        file before its position, because a power failure can take back its last writes."""
        self._timer = poll_timers(self._runtime, self._until_due_s).call_later(_TICK_S, self._tick)
        files, has_room = self._events.day_files, self._room_bytes > 0
        needed = [each.event_seq for each in self._holders.values() if not each.yields]
        if has_room:
            needed += [files.start_of_file_before(each.event_seq) for each in self._readers]
        oldest = files.first_number
        files.release(min(needed, default=files.next_number))
        for holder in self._readers:
            if files.first_number > max(oldest, holder.event_seq + 1):
                holder.lost_through = files.first_number - 1
                logger.warning(
                    "the disk is nearly full: the events up to %d are deleted, although %s has "
                    "reported only event %d",
                    *(holder.lost_through, holder.name, holder.event_seq),
                )
            warned, holder.warning = holder.warning, self._judge(holder)
            if holder.warning is not None and warned is None:
                logger.warning("%s", holder.warning)
            elif holder.warning is None and warned is not None:
                logger.info("%s keeps up again", holder.name)

    def _until_due_s(self) -> float:
        files = self._events.day_files
        return 0.0 if files.total_bytes > files.max_bytes else inf

    def _judge(self, holder: Holder) -> str | None:
        files, name = self._events.day_files, f"the part {holder.name} of the post-trade process"
        if holder.event_seq < holder.lost_through:
            return (
                f"the disk is nearly full, so the node has deleted the events up to "
                f"{holder.lost_through}, which {name} has not reported. {_LOOK}. If no archive has "
                "these events, `exchange recovery skip-gap` continues without them"
            )
        backlog, room = files.bytes_from(holder.event_seq), max(self._room_bytes, 0)
        silent_s = self._runtime.time() - holder.heard_s
        is_held = files.total_bytes > files.max_bytes
        if silent_s > SILENCE_S:
            cause, remedy = f"{name} has not reported for {silent_s:.0f} s", _LOOK
        elif is_held and holder.event_seq and backlog > min(files.max_bytes, room // SHARE_OF_ROOM):
            cause, remedy = f"{name} is far behind", "Lower the load, or enlarge the disk"
        else:
            return None
        return (
            f"{cause}. The node keeps {backlog >> 20} MiB of events for it, and has room for "
            f"{room >> 20} MiB more before it deletes them anyway. {remedy}"
        )
