"""Snapshots for tests that have a journal and no running node."""

from pathlib import Path

from replicated_exchange.cluster.snapshots.maker import snapshot_bytes
from replicated_exchange.cluster.snapshots.rebuild import rebuild
from replicated_exchange.cluster.snapshots.store import SnapshotHeader, SnapshotStore
from replicated_exchange.cluster.storage.disk import Disk
from replicated_exchange.exchange.service.replicated import ExchangeService


def make_snapshot(disk: Disk, wal: Path, snapshots: Path, index: int) -> SnapshotHeader:
    """Replay the journal up to an entry, and write the snapshot that a node would write there."""
    store = SnapshotStore(disk, snapshots)
    rebuilt = rebuild(ExchangeService, disk, wal, store, upto_index=index)
    store.write_draft(index, snapshot_bytes(rebuilt.replica, rebuilt.entry, {}))
    store.publish(index)
    store.prune()
    return store.header(index)
