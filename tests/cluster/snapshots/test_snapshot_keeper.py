"""When a node takes a snapshot, what it does with one, and what stops it."""

from __future__ import annotations

from itertools import pairwise

import pytest
from keeper_lab import AFTER_BYTES, FOLDERS, LENGTH, STORY, Lab
from snapshot_lab import MemoryDisk, everything

from replicated_exchange.cluster.machine.forks import ChildFailed
from replicated_exchange.cluster.snapshots import keeper as keeper_module
from replicated_exchange.cluster.snapshots.store import SnapshotStore, restore
from replicated_exchange.cluster.storage import journal as journal_module
from replicated_exchange.cluster.storage.day_files import UnsyncedDayFiles
from replicated_exchange.exchange.service.replicated import ExchangeService


def test_a_snapshot_is_due_when_the_journal_has_grown_by_the_set_size():
    lab = Lab()
    lab.runtime.advance(1000)
    assert lab.runtime.jobs == []
    index = lab.grow_until_due()
    assert lab.flushes == 1, "the day files are handed over before the child syncs them"
    assert lab.keeper.is_running
    assert lab.snapshots() == []
    lab.runtime.run_jobs()
    assert lab.snapshots() == [index]
    assert lab.keeper.status()["snapshot_index"] == index
    assert not lab.keeper.is_running


def test_what_is_written_while_one_is_made_counts_for_the_next():
    lab = Lab()
    index = lab.grow_until_due()
    before = lab.keeper.bytes_since
    lab.grow(index + 3)
    grown = lab.keeper.bytes_since - before
    assert grown > 0
    lab.runtime.run_jobs()
    assert lab.keeper.bytes_since == grown


def test_the_next_one_comes_after_as_many_bytes_again():
    lab = Lab()
    first = lab.grow_until_due()
    lab.runtime.run_jobs()
    second = lab.grow_until_due()
    lab.runtime.run_jobs()
    assert lab.snapshots() == [first, second]
    assert lab.keeper.status()["snapshots_taken"] == 2


@pytest.mark.parametrize(("after_bytes", "due_s"), [(1 << 20, 60), (128 << 20, 60), (1 << 30, 480)])
def test_a_snapshot_is_due_when_few_entries_have_taken_long(after_bytes, due_s):
    lab = Lab()
    lab.keeper.after_bytes = after_bytes
    for index in (5, 10):
        lab.grow(index)
        for took_s, is_due in ((due_s - 1, False), (1, True)):
            lab.storage.replica.applying_s += took_s
            lab.runtime.advance(1)
            assert lab.keeper.is_running is is_due
        lab.runtime.run_jobs()
    assert lab.snapshots() == [5, 10]


def test_one_at_a_time():
    lab = Lab()
    index = lab.grow_until_due()
    lab.grow(LENGTH)
    lab.runtime.advance(10)
    assert len(lab.runtime.jobs) == 1
    with pytest.raises(ValueError, match="a snapshot is already being taken"):
        lab.keeper.take()
    lab.runtime.run_jobs()
    assert lab.keeper.last_index == index


def test_one_can_be_asked_for_at_any_time_but_not_of_nothing():
    lab = Lab()
    with pytest.raises(ValueError, match="there is no state"):
        lab.keeper.take()
    lab.grow(5)
    assert lab.keeper.take() == 5
    lab.runtime.run_jobs()
    assert lab.keeper.take() == 5, "that one is as new as can be"
    assert (lab.snapshots(), lab.keeper.taken) == ([5], 1)


def test_what_was_written_before_a_restart_counts():
    lab = Lab()
    index = lab.grow_until_due()
    lab.runtime.run_jobs()
    lab.grow(index + 4)
    written = lab.keeper.bytes_since
    lab.storage.close()
    again = Lab(lab.disk)
    assert again.keeper.last_index == index
    assert 0 < again.keeper.bytes_since <= written
    again.grow(index + 4)
    assert again.grow_until_due() > index + 4


def test_nothing_new_is_no_reason_however_large_the_journal():
    lab = Lab()
    index = lab.grow_until_due()
    lab.runtime.run_jobs()
    journal = lab.storage.journal
    for number in range(index + 1, LENGTH):
        journal.add(*STORY.entries[number])  # written, and not applied: no majority has it
        journal.flush_sync()
    assert lab.keeper.bytes_since > AFTER_BYTES
    lab.runtime.advance(100)
    assert lab.runtime.jobs == []


def test_one_that_fails_is_tried_again_after_a_minute_and_the_journal_is_kept(caplog):
    lab = Lab()
    index = lab.grow_until_due()
    lab.disk.failure = OSError(28, "no space")
    lab.disk.failing_call, lab.disk.fail_in = "write", 0
    lab.runtime.run_jobs()
    lab.disk.fail_in = None
    assert "no space; trading continues and the journal is kept" in caplog.text
    assert (lab.keeper.failed, lab.keeper.taken, lab.fatal) == (1, 0, [])
    assert lab.storage.journal.first_index == 1
    lab.runtime.advance(59.5)
    assert lab.runtime.jobs == []
    lab.runtime.advance(1)
    lab.runtime.run_jobs()
    assert (lab.keeper.failed, lab.keeper.taken) == (1, 1)
    assert lab.snapshots() == [index]


def test_a_failure_does_not_forbid_to_ask_for_one():
    lab = Lab()
    lab.grow(5)
    lab.keeper.take()
    lab.disk.failure = OSError(28, "no space")
    lab.disk.failing_call, lab.disk.fail_in = "write", 0
    lab.runtime.run_jobs()
    lab.disk.fail_in = None
    assert lab.keeper.take() == 5
    lab.runtime.run_jobs()
    assert lab.snapshots() == [5]


def test_one_that_a_peer_fetches_is_not_taken_away_until_the_journal_is_four_times_its_size():
    lab = Lab()
    lab.is_fetched = True
    while not lab.runtime.jobs:
        before = lab.keeper.bytes_since
        lab.grow(lab.applied_index + 1)
        lab.runtime.advance(0.3)
    assert before < 4 * AFTER_BYTES <= lab.keeper.bytes_since


def test_once_no_peer_fetches_it_is_taken_at_once():
    lab = Lab()
    lab.is_fetched = True
    while lab.keeper.bytes_since < 2 * AFTER_BYTES:
        lab.grow(lab.applied_index + 1)
        lab.runtime.advance(0.3)
    assert lab.runtime.jobs == []
    lab.is_fetched = False
    lab.runtime.advance(0.3)
    assert len(lab.runtime.jobs) == 1


def test_a_snapshot_has_the_state_of_its_entry_whatever_is_applied_meanwhile():
    lab = Lab()
    index = lab.grow_until_due()
    lab.grow(LENGTH)
    lab.runtime.run_jobs()
    snapshot = lab.storage.snapshots.load(index)
    assert everything(restore(ExchangeService, snapshot)) == STORY.live[index]
    header = snapshot.header
    assert (header.entry, header.log_index, header.term) == STORY.entries[index]
    assert header.next_event_seq == STORY.next_event_seqs[index]
    assert (header.state_hash, header.derived) == (STORY.hashes[index], {"sink": index})


def test_the_day_files_are_durable_when_the_snapshot_is():
    lab = Lab()
    path = FOLDERS.events / "events-00000000000000000001.evt"
    lab.disk.create(path).write_at(0, b"handed to the operating system, not more")
    index = lab.grow_until_due()
    lab.runtime.run_jobs()
    lab.disk.lose_power()
    assert lab.disk.read(path) == b"handed to the operating system, not more"
    assert lab.snapshots() == [index]


def test_a_snapshot_counts_only_once_the_journal_has_its_entry_on_disk():
    lab = Lab()
    lab.grow(5)
    lab.grow(8, is_synced=False)
    assert lab.keeper.take() == 8
    for _ in range(10):
        lab.runtime.run_jobs()
        lab.runtime.advance(1)
    assert (lab.snapshots(), lab.keeper.is_running) == ([], True)
    lab.storage.journal.flush_sync()
    lab.runtime.advance(1)
    lab.runtime.run_jobs()
    assert (lab.snapshots(), lab.keeper.is_running) == ([8], False)


def test_the_draft_of_a_child_that_was_killed_is_removed():
    lab = Lab()
    index = lab.grow_until_due()
    work, done = lab.runtime.jobs.pop()
    work()
    done(None, ChildFailed("its process ended with signal 9"))
    lab.runtime.run_jobs()
    assert lab.disk.list_directory(FOLDERS.snapshots) == []
    assert f"after entry {index} was not made: its process ended" in lab.keeper.problem


def test_a_damaged_snapshot_does_not_count_as_the_older_of_two():
    lab = Lab()
    indexes = []
    for _ in range(2):
        indexes.append(lab.grow_until_due())
        lab.runtime.run_jobs()
    name = lab.storage.snapshots.path(indexes[1]).as_posix()
    lab.disk.set_content(name, lab.disk.content(name)[:-1] + b"?")
    third = lab.grow_until_due()
    lab.runtime.run_jobs()
    lab.runtime.advance(1)
    assert lab.snapshots() == [indexes[0], third]
    assert lab.storage.journal.first_index == indexes[0]


@pytest.mark.parametrize("members", [3, 5])
@pytest.mark.parametrize("due_s", [0.0, 1.5, 7.9])
def test_large_snapshots_that_are_due_together_start_in_turn(members, due_s, monkeypatch):
    monkeypatch.setattr(keeper_module, "_SMALL_BYTES", AFTER_BYTES)
    starts_s = []
    for rank in range(members):
        lab = Lab(rank=rank, members=members)
        lab.runtime.advance(due_s)
        lab.grow(LENGTH)
        while not lab.runtime.jobs:
            lab.runtime.advance(0.05)
        starts_s.append(lab.runtime.time())
    assert min(later - earlier for earlier, later in pairwise(sorted(starts_s))) > 1.9
    assert max(starts_s) < due_s + 3 * members


def test_a_disk_that_fails_when_one_begins_stops_the_node():
    lab = Lab()
    lab.flush_error = OSError(5, "bad disk")
    for index in range(1, LENGTH + 1):
        lab.grow(index)
        lab.runtime.advance(0.3)
        if lab.fatal:
            break
    assert lab.fatal[0] is lab.flush_error
    assert lab.runtime.jobs == []


def test_a_sync_of_day_files_that_fails_stops_the_node():
    lab = Lab()
    lab.grow_until_due()
    lab.disk.failure = OSError(5, "bad disk")
    lab.disk.failing_call, lab.disk.fail_in = "sync", 0
    lab.runtime.run_jobs()
    (error,) = lab.fatal
    assert isinstance(error, UnsyncedDayFiles)
    assert f"{FOLDERS.events}: a sync failed ([Errno 5] bad disk)" in str(error)
    assert "start this node again: it rebuilds the data after its last snapshot" in str(error)


def test_the_journal_keeps_what_lies_between_the_two_snapshots(monkeypatch):
    monkeypatch.setattr(journal_module, "_TRIM_ENTRIES", 4)
    lab = Lab()
    first = lab.grow_until_due()
    lab.runtime.run_jobs()
    lab.runtime.advance(1)
    assert lab.storage.journal.first_index == 1, "one snapshot alone may be damaged"
    second = lab.grow_until_due()
    lab.runtime.run_jobs()
    assert 1 < lab.storage.journal.first_index < first, "a little at a time"
    lab.runtime.advance(1)
    assert lab.storage.journal.first_index == first
    third = lab.grow_until_due()
    lab.runtime.run_jobs()
    lab.runtime.advance(1)
    assert lab.storage.journal.first_index == second
    assert lab.snapshots() == [second, third]


@pytest.mark.parametrize(("entry_bytes", "per_step"), [(1, 512), (1 << 20, 4), (5 << 20, 1)])
def test_one_step_of_a_trim_frees_few_entries_and_few_bytes(entry_bytes: int, per_step: int):
    journal, command = Lab().storage.journal, bytes(entry_bytes)
    for index in range(1, per_step + 3):
        journal.add(command, index, 1)
    assert journal.trim(journal.last_index)
    assert journal.first_index == 1 + per_step
    assert not journal.trim(journal.last_index)
    assert journal.first_index == journal.last_index


@pytest.mark.parametrize("damaged", [0, 1])
def test_after_a_trim_either_snapshot_may_be_damaged_or_neither(damaged: int):
    lab = Lab()
    for _ in range(2):
        lab.grow_until_due()
        lab.runtime.run_jobs()
    lab.runtime.advance(1)
    lab.storage.close()
    index = lab.snapshots()[damaged]
    name = SnapshotStore(lab.disk, FOLDERS.snapshots).path(index).as_posix()
    lab.disk.set_content(name, lab.disk.content(name)[:-1] + b"?")
    again = Lab(lab.disk)
    again.grow(LENGTH)
    assert again.storage.replica.service.state_hash() == STORY.hashes[LENGTH]


@pytest.mark.slow
def test_power_loss_at_any_call_of_a_snapshot_leaves_a_node_that_starts():
    call, ended = 0, False
    while not ended:
        for seed in range(6):
            lab = Lab(MemoryDisk(seed))
            first = lab.grow_until_due()
            lab.runtime.run_jobs()
            second = lab.grow_until_due()
            lab.disk.fail_in = call
            lab.runtime.run_jobs()
            ended = not lab.keeper.failed
            lab.disk.lose_power()
            again = Lab(lab.disk)
            assert again.storage.base_index in {first, second}
            again.grow(LENGTH)
            assert again.storage.replica.service.state_hash() == STORY.hashes[LENGTH]
        call += 1
    assert call > 4


def test_status_tells_what_the_metrics_need():
    lab = Lab()
    assert lab.keeper.status() == {
        "snapshot_index": 0,
        "snapshot_bytes": None,
        "snapshot_seconds": None,
        "snapshots_taken": 0,
        "snapshots_failed": 0,
        "snapshot_problem": None,
        "snapshot_unloadable": False,
        "snapshot_running": False,
        "journal_bytes_since_snapshot": 0,
    }
    index = lab.grow_until_due()
    lab.runtime.run_jobs()
    facts = lab.keeper.status()
    path = SnapshotStore(lab.disk, FOLDERS.snapshots).path(index)
    assert facts["snapshot_bytes"] == lab.disk.file_size(path)
    assert facts["snapshot_seconds"] >= 0
    assert (facts["snapshot_index"], facts["snapshots_taken"]) == (index, 1)
