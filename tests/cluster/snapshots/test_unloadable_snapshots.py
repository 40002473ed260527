"""A snapshot with valid checksums that does not load costs no snapshot and no log entry."""

from __future__ import annotations

import pytest
from keeper_lab import Lab
from node_stand_ins import Follower, Leader
from snapshot_lab import SNAPSHOTS, MemoryDisk, everything
from storage_lab import FOLDERS, LENGTH, STORY, disk_with, open_storage, write_journal

from replicated_exchange.cluster.snapshots.store import (
    SnapshotError,
    SnapshotStore,
    UnloadableSnapshot,
)
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.oms.state.snapshots.snapshot import SNAPSHOT_VERSION


def rewrite(store: SnapshotStore, index: int, change=lambda parts: parts[:-1]) -> None:
    snapshot = store.load(index)
    store.write(snapshot.header, change(list(snapshot.parts)))


def files(disk: MemoryDisk) -> list[str]:
    return [name.lstrip("0") for name in disk.list_directory(SNAPSHOTS)]


def take(lab: Lab, index: int) -> None:
    lab.grow(index)
    lab.keeper.take()
    lab.runtime.run_jobs()
    lab.runtime.advance(0.1)


def refuse(parts):
    raise ValueError("the loader is stricter than the writer")


@pytest.mark.parametrize(
    ("loader", "why"),
    [
        (refuse, "the loader is stricter"),
        (lambda parts: ExchangeService(), "its state has the hash"),
    ],
)
def test_a_new_snapshot_counts_only_after_it_has_loaded(monkeypatch, loader, why):
    lab = Lab()
    take(lab, 10)
    take(lab, 15)
    with monkeypatch.context() as patch:
        patch.setattr(ExchangeService, "restore", loader)
        for index in (20, 25, 30):
            take(lab, index)
    assert files(lab.disk) == ["10.snapshot", "15.snapshot", "30.damaged"]
    assert (lab.storage.journal.first_index, lab.fatal) == (10, [])
    status = lab.keeper.status()
    counts = [status[name] for name in ("snapshot_index", "snapshots_taken", "snapshots_failed")]
    assert (counts, status["snapshot_unloadable"]) == ([15, 2, 3], True)
    assert f"30.damaged does not load: {why}" in status["snapshot_problem"]

    take(lab, 35)
    assert (lab.snapshots(), lab.storage.journal.first_index) == ([15, 35], 15)
    assert not lab.keeper.status()["snapshot_unloadable"]


@pytest.mark.parametrize(
    ("snapshots", "first", "spoiled", "base", "left"),
    [
        ((15, 30), 15, (30,), 15, ["15.snapshot", "30.damaged"]),
        ((15, 30), 1, (15, 30), 0, ["30.damaged"]),
    ],
)
def test_a_start_goes_back_to_what_loads(snapshots, first, spoiled, base, left):
    disk = disk_with(*snapshots, first=first)
    for index in spoiled:
        rewrite(SnapshotStore(disk, SNAPSHOTS), index)
    lab = Lab(disk)
    assert (lab.storage.base_index, files(disk)) == (base, left)
    assert (lab.storage.journal.first_index, lab.storage.journal.last_index) == (first, LENGTH)
    assert lab.keeper.status()["snapshot_unloadable"]
    assert "30.snapshot does not load" in lab.keeper.status()["snapshot_problem"]


@pytest.mark.parametrize("size", [0, 100, -1])
@pytest.mark.parametrize(
    ("snapshots", "left"), [((30,), ["30.damaged"]), ((15, 30), ["15.snapshot", "30.damaged"])]
)
def test_a_damaged_snapshot_is_set_aside_at_a_start_and_raises_the_alert(snapshots, left, size):
    disk = disk_with(*snapshots, first=1)
    path = SnapshotStore(disk, SNAPSHOTS).path(30)
    disk.set_content(path.as_posix(), disk.read(path)[:size])
    lab = Lab(disk)
    assert files(disk) == left
    assert lab.storage.snapshots.damage.startswith(f"{path}: damaged")
    lab.grow(LENGTH)
    assert lab.storage.replica.service.state_hash() == STORY.hashes[LENGTH]


@pytest.mark.parametrize(("first", "last"), [(20, LENGTH), (15, 25)])
def test_a_start_changes_nothing_if_the_journal_cannot_replace_the_snapshot(first, last):
    disk = MemoryDisk()
    write_journal(disk, last, first=first)
    whole, store = SnapshotStore(disk_with(15, 30), SNAPSHOTS), SnapshotStore(disk, SNAPSHOTS)
    disk.make_directory(SNAPSHOTS)
    for index in (15, 30):
        store.write(*whole.load(index)[:2])
    rewrite(store, 30)
    with pytest.raises(UnloadableSnapshot, match=r"30\.snapshot does not load: .*runbooks"):
        open_storage(disk)
    assert files(disk) == ["15.snapshot", "30.snapshot"]


def test_a_start_does_not_go_back_from_the_snapshot_of_a_newer_program():
    disk = disk_with(15, 30)
    newer = SNAPSHOT_VERSION + 1
    store = SnapshotStore(disk, SNAPSHOTS)
    rewrite(store, 30, lambda parts: [parts[0], (newer, *parts[1][1:]), *parts[2:]])
    with pytest.raises(SnapshotError, match=f"it has version {newer}"):
        open_storage(disk)
    assert files(disk) == ["15.snapshot", "30.snapshot"]


def test_a_fetched_snapshot_that_does_not_load_replaces_nothing_and_is_not_fetched_again():
    disk, leader = MemoryDisk(), Leader(STORY, 30, sizes=())
    write_journal(disk, 20)
    rewrite(leader.snapshots, 30)
    Follower(disk).fetch(leader)
    storage = open_storage(disk)
    assert (storage.installed, storage.base_index, files(disk)) == (None, 0, ["30.damaged"])
    assert (storage.journal.first_index, storage.journal.last_index) == (1, 20)
    assert "the snapshot that was fetched is not used" in storage.unloadable
    storage.close()

    follower = Follower(disk)
    follower.receiver.refused_index = storage.refused_index
    follower.fetch(leader, heartbeats=3)
    assert follower.receiver.bytes_received == 0
    leader.take(STORY, 35)
    follower.fetch(leader)
    assert everything(open_storage(disk).replica) == STORY.live[35]
    assert disk.list_directory(FOLDERS.incoming) == []
