"""`exchange dev bench throughput --whole`: its processes, and how far their readers follow."""

from __future__ import annotations

import json
import subprocess
import sys

import pytest

from replicated_exchange.exchange.config.file import load
from replicated_exchange.harness.bench.followed import Place, Progress, fallen_behind, followed
from replicated_exchange.harness.deadlines import scaled


def test_a_reader_that_is_slower_than_the_events_falls_behind():
    before = {"store": Place(900, 1_000), "history": Place(900, 1_000)}
    after = {"store": Place(4_900, 6_000), "history": Place(5_900, 6_000)}
    readers = followed(before, after, seconds=50)
    assert readers == {
        "store": {"share": 0.8, "behind_s": 11},
        "history": {"share": 1, "behind_s": 1},
    }
    assert fallen_behind(readers, rate=100, answered=5_000, seconds=50) == [
        "store does not keep up with 100 requests/s: it is 11.0 s behind"
    ]


def test_a_rate_that_is_not_answered_is_not_kept_up():
    (sentence,) = fallen_behind({}, rate=100, answered=4_000, seconds=50)
    assert sentence == "order entry does not keep up with 100 requests/s: it is 10.0 s behind"


def test_a_signer_is_behind_only_when_its_checkpoint_is_overdue():
    progress = Progress({"signer-1": Place(0, 0), "signer-2": Place(0, 0)}, checkpoint_s=60)
    progress.add({"signer-1": Place(6_000, 7_000), "signer-2": Place(0, 7_000)}, seconds=70)
    assert fallen_behind(progress.readers, rate=100, answered=7_000, seconds=70) == []
    progress.add({"signer-1": Place(12_000, 15_000), "signer-2": Place(6_000, 15_000)}, 150)
    assert fallen_behind(progress.readers, rate=100, answered=15_000, seconds=150) == [
        "signer-2 does not keep up with 100 requests/s: it is 30.0 s behind"
    ]
    assert progress.checkpoints == 3


def test_a_reader_that_has_caught_up_shows_how_far_it_was_behind():
    progress = Progress({"store": Place(0, 0)}, checkpoint_s=60)
    progress.add({"store": Place(500, 1_000)}, seconds=10)
    progress.add({"store": Place(1_900, 2_000)}, seconds=20)
    assert progress.readers == {"store": {"share": 0.95, "behind_s": 1, "behind_s_max": 5}}


def exchange(*words):
    line = [sys.executable, "-m", "replicated_exchange", *words]
    done = subprocess.run(line, capture_output=True, text=True, timeout=scaled(120), check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.long
@pytest.mark.processes
def test_all_processes_of_a_new_exchange_run_and_each_reader_is_reported(tmp_path):
    exchange("init", str(tmp_path))
    of_init = {process.name for process in load(tmp_path / "exchange.toml").processes()}
    small = ["--clients=1", "--window=1", "--seconds=1", "--warm-up=0", "--flow=sweeps"]
    chores = ["--snapshot", "--backup"]
    facts = json.loads(exchange("bench", "throughput", "--whole", *small, *chores, "--json"))
    assert facts["snapshots"]["taken"] >= 3
    assert facts["backup_s"] > 0
    assert set(facts["cpu_s"]) == of_init | {"clients", "node-children"}
    assert set(facts["followed"]) == {
        "store", "clearing", "surveillance", "history", "marketdata", "gateway-market-data",
        "archive", "signer-1", "signer-2", "signer-3",
    }  # fmt: skip
    assert facts["sweeps"] > 0
