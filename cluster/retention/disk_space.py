"""The free disk space of the nodes. A disk that is nearly full restricts the service.

Each node measures its own disk and reports a shortage of room, and its end, to its peers. The
leader puts the list of such nodes into the log whenever it differs from the replicated one, so all
nodes refuse the same commands, and a new leader continues from there. docs/operate/capacity.md
gives the reasons.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final

from replicated_exchange.cluster.clocks.routine import poll_timers
from replicated_exchange.cluster.clocks.ticks import until_tick_s
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.identity import listed
from replicated_exchange.cluster.runtime import Runtime, Timer
from replicated_exchange.cluster.snapshots.node_storage import NodeStorage

if TYPE_CHECKING:
    from replicated_exchange.cluster.core import NodeCore

_TICK_S: Final = 0.2
_LOOK_EVERY_S: Final = 1.0
_CLOSE_BYTES: Final = 1 << 30
"""A disk with less than this above its reserve is measured at each tick."""
_RESERVE_BYTES_MIN: Final = 16 << 20
"""Small journal files must not leave less room than is written until the refusal takes effect."""
_FILES_AHEAD: Final = 2
"""Without a reserve, the node warns when fewer new journal files would fit."""
ABSENCE_S: Final = 5.0
"""A node stays in the list for this long without a report, so a reconnect or a new leader does not
let orders in for a moment."""

logger = system.logger(__name__)


class Reserve:
    """Decides whether one disk is short of room. `segments` 0: it never is."""

    def __init__(self, segments: int, segment_bytes: int) -> None:
        self._base_bytes = segments and max(segments * segment_bytes, _RESERVE_BYTES_MIN)
        self.bytes = self._base_bytes
        self.is_short = False

    @property
    def enough_bytes(self) -> int:
        """The free space that ends a shortage. The distance from `bytes` keeps one new file, or one
        snapshot, from starting the next."""
        return self.bytes * 3 // 2

    def judge(self, free_bytes: int, snapshot_bytes: int) -> None:
        """Take a measurement. The reserve includes room for one more snapshot."""
        self.bytes = self._base_bytes and self._base_bytes + snapshot_bytes
        self.is_short = free_bytes < (self.enough_bytes if self.is_short else self.bytes)


class ShortNodes:
    """Derives the list for the log from the reports of the connected nodes."""

    def __init__(self) -> None:
        self._silent_since_s: dict[int, float] = {}

    def wanted(
        self, in_log: Sequence[int], reports: Mapping[int, bool], now_s: float
    ) -> tuple[int, ...]:
        """The nodes that report a shortage, and those of the log that have only just gone."""
        since_s = self._silent_since_s = {
            node: self._silent_since_s.get(node, now_s) for node in in_log if node not in reports
        }
        awaited = [node for node in since_s if now_s - since_s[node] < ABSENCE_S]
        return tuple(sorted([*awaited, *(node for node in reports if reports[node])]))


class DiskSpace:
    """Measures beside the event loop, because a disk may hang. The first measurement, in the
    constructor, may raise OSError."""

    def __init__(self, core: NodeCore, storage: NodeStorage, runtime: Runtime) -> None:
        settings = core.settings
        self.reserve = Reserve(settings.disk_reserve_segments, settings.segment_bytes)
        self.free_bytes = 0
        self.warning: str | None = None
        """The warning for operators about this node's disk, if any."""
        self._core, self._storage, self._runtime = core, storage, runtime
        self._short_nodes = ShortNodes()
        self._logged: Sequence[int] = ()
        self._timer: Timer | None = None
        self._is_looking = self._has_been_short = False
        self._looked_s = runtime.time()
        self._judge(*self._measure())

    def start(self) -> None:
        """Call it once the node has replayed its journal."""
        self._plan_tick(_TICK_S)

    def _plan_tick(self, period_s: float, *, is_poll: bool = False) -> None:
        timers = poll_timers(self._runtime) if is_poll else self._runtime
        self._timer = timers.call_later(until_tick_s(timers.time(), period_s), self._tick)

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None

    @property
    def refusal(self) -> str | None:
        """The warning for operators while the log restricts the service; the same on all nodes."""
        if not (nodes := self._core.service.short_disks()):
            return None
        return (
            f"new orders are refused, because the disk of node {listed(nodes)} is nearly full. "
            "Cancels are accepted. Orders resume when there is room, or when that node is stopped"
        )

    def _tick(self) -> None:
        core, now_s = self._core, self._runtime.time()
        is_close = self.free_bytes < self.reserve.bytes + _CLOSE_BYTES
        knows_shortage = core.service.short_disks() or any(core.raft.disk_reports.values())
        may_rest = not (is_close or knows_shortage or core.raft.is_leader)
        self._plan_tick(_LOOK_EVERY_S if may_rest else _TICK_S, is_poll=not knows_shortage)
        is_due = now_s - self._looked_s > _LOOK_EVERY_S - _TICK_S / 2
        if not self._is_looking and (is_close or may_rest or is_due):
            self._is_looking, self._looked_s = True, now_s
            self._runtime.background(self._measure, self._looked)
        self._decide()
        if (nodes := core.service.short_disks()) != self._logged:
            self._logged = nodes
            logger.warning("%s", self.refusal or "new orders are accepted again")

    def _measure(self) -> tuple[int, int]:
        storage = self._storage
        return storage.disk.free_bytes(storage.folders.wal), storage.snapshots.newest_size()

    def _looked(self, sizes: tuple[int, int] | None, error: BaseException | None) -> None:
        self._is_looking = False
        if self._timer is None:
            return
        if sizes is not None:
            self._judge(*sizes)
        self._has_been_short |= self.reserve.is_short
        if not (self._has_been_short or self._core.service.short_disks()):
            return  # a peer without a report assumes that there is room
        network = self._core.raft.network
        for peer_id in network.connected:
            network.send(peer_id, {"type": "disk", "is_short": self.reserve.is_short})

    def _decide(self) -> None:
        """On the leader: correct the list in the log. A lost command is sent at the next tick."""
        core = self._core
        in_log = core.service.short_disks()
        reports = {**core.raft.disk_reports, core.node_id: self.reserve.is_short}
        wanted = self._short_nodes.wanted(in_log, reports, self._runtime.time())
        if core.is_ready and wanted != in_log:
            core.set_short_disks(wanted)

    def _judge(self, free_bytes: int, snapshot_bytes: int) -> None:
        self.free_bytes, warned = free_bytes, self.warning is not None
        self.reserve.judge(free_bytes, snapshot_bytes)
        file_bytes = self._core.settings.segment_bytes
        has = f"{self._storage.folders.wal} has {free_bytes >> 20} MiB free"
        self.warning = None
        if self.reserve.is_short:
            self.warning = (
                f"{has}, and its reserve is {self.reserve.bytes >> 20} MiB. Make room until "
                f"{-(-self.reserve.enough_bytes >> 20)} MiB are free, or enlarge the disk"
            )
        elif free_bytes < _FILES_AHEAD * file_bytes:
            self.warning = (
                f"{has}, and the next file of the log needs {file_bytes >> 20} MiB. Free some disk "
                "space, or this node will stop"
            )
        if self.warning is not None and not warned:
            logger.warning("%s", self.warning)
