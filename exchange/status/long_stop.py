"""The time for which an exchange seems to have been stopped. A wrong clock looks the same."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from replicated_exchange.cluster.codec import CodecError, batch_payload, batch_time_ns
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.replication.clock import LONG_STOP_NS
from replicated_exchange.cluster.snapshots.store import SnapshotError, SnapshotStore
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.replay import recover
from replicated_exchange.cluster.storage.segment import JournalError


def long_stop_ns(folders: list[Path]) -> int:
    """The time since the last log entry in these folders of nodes; 0 if it is short or unknown."""
    now_ns, last_ns = system.time_ns(), 0
    for folder in folders:
        for time_ns in _times_ns(folder):
            if now_ns - time_ns < LONG_STOP_NS:
                return 0
            last_ns = max(last_ns, time_ns)
    return last_ns and now_ns - last_ns


def _times_ns(folder: Path) -> Iterator[int]:
    """A recent snapshot saves reading the journal. The node itself reports any damage."""
    disk = RealDisk()
    with suppress(CodecError, JournalError, SnapshotError, OSError):
        snapshots = SnapshotStore(disk, folder / "snapshots")
        yield from (snapshots.header(index).time_ns for index in snapshots.indexes()[-1:])
        entries = reversed(recover(disk, folder / "wal").replay.entries)
        if payload := next(filter(None, (batch_payload(each[0]) for each in entries)), None):
            yield batch_time_ns(payload)
