"""Counts the trading time, and the part of it in which orders were not answered.

Only the leader counts, so no second counts twice. It sends its tally to the other nodes each
second, and each node keeps the newest one in a file. Nodes also exchange their tallies when they
connect, which is before any election. A new leader therefore continues the newest tally, and counts
the time since then as an outage. The log is not used, because an idle exchange must not fill it.

    availability   crc32c u32 | size u32 | msgpack: Tally, with the version of the format
"""

from __future__ import annotations

import os
import struct
from collections.abc import Iterable, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final, Literal, Protocol

import msgspec
from crc32c import crc32c
from msgspec.structs import replace

from replicated_exchange.cluster.clocks.routine import AT_END_OF_REST, exact_timers, poll_timers
from replicated_exchange.cluster.clocks.ticks import until_tick_s
from replicated_exchange.cluster.consensus.member import Consensus
from replicated_exchange.cluster.leader.leadership import Leadership
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.node_status import AvailabilityFacts, CountedTime
from replicated_exchange.cluster.replication.upgrades import Upgrades
from replicated_exchange.cluster.runtime import Runtime, Timer
from replicated_exchange.cluster.server.small_files import write_file
from replicated_exchange.cluster.service import Service
from replicated_exchange.cluster.settings import NodeSettings

FILE_NAME: Final = "availability"
NO_LEADER: Final = "no-leader"
SILENT_S: Final = 2.0
"""A leader or a client that works is heard more often than this."""
_STALL_S: Final = 1.0
"""A leader that commits nothing for this long is not merely slow."""
_TICK_S: Final = 0.2
"""The leader wakes at this interval in any case (disk_space.py)."""
_HEAD: Final = struct.Struct("<II")

logger = system.logger(__name__)


class Core(Protocol):
    """core.NodeCore, as far as the count needs it."""

    settings: NodeSettings
    service: Service
    raft: Consensus
    leadership: Leadership
    upgrades: Upgrades


class Objective(Protocol):
    """When a service must answer, and what it needs for that besides a leader."""

    since_rules: int
    """Nodes that know only earlier rules refuse a tally, so counting starts with these."""

    def trading_ns(self, state: Any, start_ns: int, end_ns: int) -> int:
        """The trading time between two times."""

    def faults(self, state: Any, silences_s: Mapping[str, float]) -> Mapping[str, float | None]:
        """Each possible cause of an outage, with the time for which it is known to have held, or
        None if it does not hold. `silences_s` has the connected clients."""


class Tally(msgspec.Struct, frozen=True):
    """The totals up to `time_ns`, and the cause of the outage at that time, or ""."""

    epoch: int
    term: int
    serial: int
    time_ns: int
    cause: str
    trading_ns: int
    outage_ns: dict[str, int]
    version: Literal[1] = 1

    @property
    def rank(self) -> tuple[int, ...]:
        """The term decides first, because a leader that was frozen counts until it is deposed."""
        return self.epoch, self.term, self.serial, self.time_ns


class Availability:
    """One node's part. Without an objective it does nothing."""

    def __init__(self, core: Core, runtime: Runtime, objective: Objective | None) -> None:
        self._core, self._runtime, self._objective = core, runtime, objective
        self._path = core.settings.data_dir / FILE_NAME
        self._tally = self._written = None if objective is None else _read(self._path)
        self._shown: Tally | None = None
        """The newest tally that no other one will correct. Prometheus takes a counter that falls
        for a restart, and the file's tally or that of a deposed leader could make it fall."""
        self._timer: Timer | None = None
        """Set while this node leads."""
        self._term = 0, 0
        self._counted_s: float | None = None
        """None until this node has counted in its term."""
        self._counted_exact_s = 0.0
        """The same moment on the clock that includes the rests of virtual time. A rest is trading
        time, but no stall."""
        self._outage_end_s = self._stall_end_s = 0.0
        self._is_writing = self._has_warned = False

    def status(self) -> AvailabilityFacts:
        """`uncounted_s` is the trading time for which this node has heard of no leader."""
        if (tally := self._shown) is None:
            return {}
        now_ns = self._core.raft.clock.cluster_time_ns
        contact = self._until_last_contact() if tally is self._tally else None
        heard_ns = (contact or tally).time_ns
        is_fresh = now_ns - heard_ns < SILENT_S * 1e9
        counted: CountedTime = {
            "trading_s": tally.trading_ns / 1e9,
            "outage_s": {cause: ns / 1e9 for cause, ns in tally.outage_ns.items()},
            "uncounted_s": 0 if is_fresh else self._trading_ns(heard_ns, now_ns) / 1e9,
        }
        return {"availability": counted}

    # --- on the leader ---

    def begin(self) -> None:
        """Call at the start of a term, while the state is still that of the outage before it."""
        if self._objective is not None:
            raft = self._core.raft
            self._term, self._counted_s = (raft.epochs.current, raft.term), None
            self._tick()

    def end(self) -> None:
        """Call when this node stops leading, or closes."""
        if self._timer is not None:
            self._count(is_last=True)
            self._timer.cancel()
            self._timer = None

    def _tick(self) -> None:
        timers = poll_timers(self._runtime, lambda: AT_END_OF_REST)
        self._timer = timers.call_later(until_tick_s(timers.time(), _TICK_S), self._tick)
        self._count()

    def count_soon(self) -> None:
        """Call when a client comes or goes."""
        if self._timer is not None:
            self._runtime.call_soon(self._count)

    def _count(self, *, is_last: bool = False) -> None:
        core, objective = self._core, self._objective
        if self._timer is None or objective is None or core.upgrades.active < objective.since_rules:
            return
        now_s, now_ns = self._runtime.time(), core.raft.clock.cluster_time_ns
        tally, counted_s = self._tally, self._counted_s
        exact_s, counted_exact_s = exact_timers(self._runtime).time(), self._counted_exact_s
        if tally is None or counted_s is None:
            tally = self._until_last_contact() or Tally(0, 0, 0, now_ns, "", 0, {NO_LEADER: 0})
            tally, counted_s = replace(tally, cause=NO_LEADER), now_s
            counted_exact_s = exact_s
        else:  # a clock that is set must not add time
            tally = replace(tally, time_ns=now_ns - int((exact_s - counted_exact_s) * 1e9))
        tally = self._advanced(tally, now_ns)
        if tally.cause:
            self._outage_end_s = now_s

        stalled_s = max(now_s - counted_s, core.leadership.uncommitted_s)
        faults = {NO_LEADER: stalled_s if stalled_s > _STALL_S else None}
        if is_last:
            faults[NO_LEADER] = max(faults[NO_LEADER] or 0.0, core.raft.majority_silence_s)
        faults |= objective.faults(core.service.state, core.leadership.clients.silences_s)
        # A part counts once it has worked, so the first start of a gateway ends no outage.
        outage_ns = {name: 0 for name in faults if faults[name] is None} | tally.outage_ns
        cause = next((one for one in faults if faults[one] is not None and one in outage_ns), "")
        if cause:
            unnoticed_s = min(faults[cause] or 0.0, now_s - self._outage_end_s)
            outage_ns[cause] += self._trading_ns(now_ns - int(unnoticed_s * 1e9), now_ns)

        term = max(self._term, (tally.epoch, tally.term))
        self._tally = Tally(*term, tally.serial + 1, now_ns, cause, tally.trading_ns, outage_ns)
        self._counted_s, self._counted_exact_s = now_s, exact_s
        if cause == NO_LEADER:
            self._stall_end_s = now_s
        elif now_s - self._stall_end_s > _STALL_S:  # it would have been deposed by now
            self._shown = self._tally
        if cause != tally.cause or int(exact_s) != int(counted_exact_s):
            self.send(*core.raft.links.connected)
            self._keep(self._tally)

    def _advanced(self, tally: Tally, time_ns: int) -> Tally:
        """The tally at a later time, if nothing has changed meanwhile."""
        passed_ns, outage_ns = self._trading_ns(tally.time_ns, time_ns), tally.outage_ns
        if tally.cause:
            outage_ns = outage_ns | {tally.cause: outage_ns.get(tally.cause, 0) + passed_ns}
        trading_ns = tally.trading_ns + passed_ns
        return replace(tally, time_ns=time_ns, trading_ns=trading_ns, outage_ns=outage_ns)

    def _trading_ns(self, start_ns: int, end_ns: int) -> int:
        if self._objective is None or end_ns <= start_ns:
            return 0
        return self._objective.trading_ns(self._core.service.state, start_ns, end_ns)

    # --- on every node ---

    def _until_last_contact(self) -> Tally | None:
        """The tally, continued to the last heartbeat of its leader. A much later heartbeat has
        waited in a socket."""
        tally, raft = self._tally, self._core.raft
        term, heard_s = raft.leader_contact
        heard_ns = raft.clock.cluster_time_ns - int((self._runtime.time() - heard_s) * 1e9)
        if tally and term == tally.term and 0 < heard_ns - tally.time_ns < SILENT_S * 1e9:
            return self._advanced(tally, heard_ns)
        return tally

    def send(self, *peer_ids: int) -> None:
        """Send the tally to these nodes."""
        if (tally := self._until_last_contact()) is not None:
            message = {"type": "availability", "tally": msgspec.msgpack.encode(tally)}
            for peer_id in peer_ids:
                self._core.raft.links.send(peer_id, message)

    def received(self, packed: bytes) -> None:
        """Take the tally of another node, if it is newer."""
        theirs, own = _decoded(packed), self._tally
        if theirs and self._timer is None and (own is None or theirs.rank > own.rank):
            self._tally = theirs
            self._keep(theirs)
            if theirs.cause != NO_LEADER and theirs.term == self._core.raft.leader_contact[0]:
                self._shown = theirs

    def _keep(self, tally: Tally) -> None:
        """Write beside the loop, because a disk may hang. Nothing is written in the night."""
        is_known = self._written is not None and self._written.trading_ns == tally.trading_ns
        if not (is_known or self._is_writing):
            self._is_writing, self._written = True, tally
            self._runtime.background(partial(_write, self._path, tally), self._kept)

    def _kept(self, _: None, error: BaseException | None) -> None:
        if error is not None and not self._has_warned:
            logger.warning("%s cannot be written: %s. Check the disk", self._path, error)
        self._is_writing, self._has_warned = False, error is not None


def restored_tally(saved: Path, old_folders: Iterable[Path], since_ns: int) -> Tally | None:
    """The tally for the nodes of a restore: the newest one in the nodes' old folders, or else the
    one that is `saved` in the folder of a backup from `since_ns`.

    The first leader counts the time since a tally as an outage. That is right only for the last one
    of the old nodes, because the exchange may have worked for long after its backup."""
    first = _read(saved / FILE_NAME)
    old = filter(None, (_read(each / FILE_NAME) for each in old_folders))
    later = [each for each in old if each.time_ns >= (first.time_ns if first else since_ns)]
    if later:
        return max(later, key=lambda each: each.time_ns)
    return first and replace(first, time_ns=system.time_ns())


def write_tally(folder: Path, tally: Tally) -> None:
    """Give a node's new folder its tally. Raises OSError."""
    write_file(folder / FILE_NAME, _encoded(tally))


def _encoded(tally: Tally) -> bytes:
    body = msgspec.msgpack.encode(tally)
    return _HEAD.pack(crc32c(body), len(body)) + body


def _decoded(packed: bytes) -> Tally | None:
    try:
        return msgspec.msgpack.decode(packed, type=Tally)
    except msgspec.DecodeError, UnicodeDecodeError:
        return None


def _write(path: Path, tally: Tally) -> None:
    """In place and without a sync: that needs no room, and does not delay the journal."""
    with open(os.open(path, os.O_WRONLY | os.O_CREAT, 0o600), "wb") as file:
        file.write(_encoded(tally))


def _read(path: Path) -> Tally | None:
    """A figure for monitoring must never keep a node from starting."""
    try:
        data = path.read_bytes()
        crc, size = _HEAD.unpack_from(data)
        body = data[_HEAD.size : _HEAD.size + size]
        if crc == crc32c(body) and (tally := _decoded(body)):
            return tally
    except FileNotFoundError:
        return None
    except OSError, struct.error:
        pass
    logger.warning("%s is damaged or of a newer format: using that of the other nodes", path)
    return None
