"""The check of a node's state against its journal: its verdicts, its turns, its process."""

import subprocess
import sys
from itertools import pairwise
from pathlib import Path

import pytest
from keeper_lab import FOLDERS, LENGTH, STORY, Lab

from replicated_exchange.cluster.machine.forks import ChildFailed
from replicated_exchange.cluster.snapshots.node_storage import NodeFolders
from replicated_exchange.cluster.snapshots.replay_check import ReplayCheck
from replicated_exchange.cluster.snapshots.replay_process import ReplayProcess, replay
from replicated_exchange.cluster.storage.journal import Journal
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.harness.deadlines import scaled


class CheckedLab(Lab):
    def __init__(self, interval_s=0, **options):
        super().__init__(**options)
        self.replays = []
        self.check = ReplayCheck(
            self.storage,
            self.runtime,
            self._replay,
            interval_s=interval_s,
            position=lambda: self.applied_index,
            turns=self.turns,
            on_diverged=self.fatal.append,
        )
        self.check.start()

    def _replay(self, index, limit_s):
        replayed = replay(ExchangeService, self.disk, FOLDERS.wal, FOLDERS.snapshots, index)
        self.replays.append((self.runtime.time(), limit_s, replayed.base_index))
        return replayed

    def take_snapshot(self):
        index = self.grow_until_due()
        self.runtime.run_jobs()
        self.runtime.advance(1)
        return index

    def flip_a_bit(self):
        self.storage.replica.service.state.last_order_reference_number += 1


@pytest.mark.parametrize("snapshots", [0, 1, 2, 3])
def test_a_sound_node_passes_and_all_of_its_journal_is_replayed(snapshots):
    lab = CheckedLab()
    indexes = [0, 0, *(lab.take_snapshot() for _ in range(snapshots))]
    lab.grow(index := lab.applied_index + 2)
    assert lab.check.begin() == index
    lab.grow(index + 3)
    with pytest.raises(ValueError, match="already running"):
        lab.check.begin()
    lab.runtime.run_jobs()
    assert (lab.fatal, lab.check.passed, lab.check.last_index) == ([], 1, index)
    assert [base for *_, base in lab.replays] == [indexes[-2]]


@pytest.mark.parametrize("earlier_snapshots", [0, 2])
@pytest.mark.parametrize("is_in_snapshot", [False, True])
def test_a_node_that_differs_stops_and_restarts_sound(earlier_snapshots, is_in_snapshot):
    lab = CheckedLab()
    for _ in range(earlier_snapshots):
        lab.take_snapshot()
    lab.grow(lab.applied_index + 3)
    lab.flip_a_bit()
    if is_in_snapshot:
        lab.take_snapshot()
    index = lab.check.begin()
    lab.runtime.run_jobs()
    (finding,) = lab.fatal
    assert f"at entry {index} (event " in finding
    assert f"a replay of its journal gave {STORY.hashes[index]}" in finding
    lab.storage.close()
    again = Lab(lab.disk)
    again.grow(LENGTH)
    assert again.storage.replica.service.state_hash() == STORY.hashes[LENGTH]


@pytest.mark.parametrize("jobs_before", [0, 1], ids=["hash", "replay"])
def test_a_process_that_fails_is_counted_and_stops_no_node(jobs_before):
    lab = CheckedLab()
    lab.grow(5)
    lab.check.begin()
    for _ in range(jobs_before):
        lab.runtime.run_job()
    lab.runtime.jobs.pop()[1](None, ChildFailed("signal 9"))
    assert lab.check.status() == {
        "replay_check_index": 0,
        "replay_check_running": False,
        "replay_check_problem": "the replay check of entry 5 has no result: signal 9",
        "replay_checks_passed": 0,
        "replay_checks_failed": 1,
    }
    assert lab.fatal == []


def test_the_replay_waits_until_the_journal_has_the_entry_on_disk():
    lab = CheckedLab()
    lab.grow(8, is_synced=False)
    lab.check.begin()
    lab.runtime.run_jobs()
    assert lab.replays == []
    lab.storage.journal.flush_sync()
    lab.runtime.advance(0.1)
    lab.runtime.run_jobs()
    assert (lab.check.passed, lab.check.failed) == (1, 0)


@pytest.mark.parametrize("members", [3, 5])
def test_nodes_check_once_per_interval_and_never_together(members):
    spans = []
    for rank in range(members):
        lab = CheckedLab(interval_s=15, rank=rank, members=members)
        for second in range(1, LENGTH):
            lab.grow(second)
            for _ in range(10):
                lab.runtime.advance(0.1)
                lab.runtime.run_jobs()
        starts_s = [start_s for start_s, *_ in lab.replays]
        assert starts_s[0] >= 15 / members, "not right after a start"
        assert {round(later - earlier) for earlier, later in pairwise(starts_s)} == {15}
        spans += [(start_s, start_s + limit_s) for start_s, limit_s, _ in lab.replays]
    assert all(earlier[1] <= later[0] for earlier, later in pairwise(sorted(spans)))


def test_an_interval_of_zero_means_on_request_only():
    lab = CheckedLab()
    lab.grow(5)
    lab.runtime.advance(100)
    assert lab.runtime.jobs == []


@pytest.fixture
def folders(tmp_path: Path) -> NodeFolders:
    folders = NodeFolders(tmp_path / "node-1", {})
    journal = Journal(folders.wal)
    for index in range(1, 21):
        journal.add(*STORY.entries[index])
    journal._destroy()
    return folders


@pytest.mark.slow
def test_the_process_gives_the_state_or_one_sentence(folders):
    process = ReplayProcess(ExchangeService, folders)
    assert process.run(15, scaled(60)) == (STORY.next_event_seqs[15] - 1, STORY.hashes[15], 0)
    with pytest.raises(ChildFailed) as caught:
        process.run(21, scaled(60))
    text = f"{folders.wal}: ends with entry 20, but entry 21 was requested (exit code 1)"
    assert str(caught.value) == text
    with pytest.raises(ChildFailed, match="the replay took more than 0 s"):
        process.run(15, 0.001)


def test_a_process_whose_node_is_gone_ends(folders, tmp_path):
    (tmp_path / "waits.py").write_text("import time\ntime.sleep(600)\n")
    arguments = ["15", "waits:Service", str(folders.wal), str(folders.snapshots)]
    with subprocess.Popen(
        [sys.executable, "-m", "replicated_exchange.cluster.snapshots.replay_process", *arguments],
        stdin=subprocess.PIPE,
        env={"PYTHONPATH": f"{Path(__file__).parents[3]}:{tmp_path}"},
    ) as process:
        process.stdin.close()
        assert process.wait(scaled(60)) == 1
