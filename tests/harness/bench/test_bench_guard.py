"""The counts of the speed guard, and their bounds. `make bench-guard` runs its flows."""

from __future__ import annotations

import cProfile

import pytest

from replicated_exchange.cluster.machine import disk_steps
from replicated_exchange.harness.bench import dirty_pages
from replicated_exchange.harness.bench.counters import calls_of
from replicated_exchange.harness.bench.disk_guard import DISK_BOUNDS
from replicated_exchange.harness.bench.guard import BOUNDS, excesses, frequent_calls
from replicated_exchange.harness.bench.load import BOTH, Market


def of_request():
    pass


def of_batch():
    pass


def serve(requests, batch_size):
    for number in range(requests):
        of_request()
        abs(number)
        if number % batch_size == 0:
            of_batch()


@pytest.mark.parametrize("batch_size", [20, 1_000])
def test_calls_per_request_do_not_depend_on_the_size_of_the_batches(batch_size):
    profile = cProfile.Profile()
    profile.runcall(serve, 2_000, batch_size)
    assert frequent_calls(calls_of(profile), 2_000, seconds=0.02) == {
        "test_bench_guard.py:serve calls test_bench_guard.py:of_request": 1,
        "test_bench_guard.py:serve calls <built-in method builtins.abs>": 1,
    }


def test_the_calls_of_ticks_do_not_count_on_a_slow_machine():
    calls = {"of a tick": 900 * 10, "of a request": 50_000}
    assert frequent_calls(calls, requests=50_000, seconds=10) == {"of a request": 1}


@pytest.mark.parametrize("key", BOUNDS)
def test_a_count_above_its_bound_or_a_missing_one_is_a_problem(key):
    assert excesses(BOUNDS) == []
    for wrong in (BOUNDS[key] * 1.01, None):
        (sentence,) = excesses(BOUNDS | {key: wrong})
        assert sentence.startswith(key)


def test_half_of_the_clients_use_each_protocol():
    members = Market(entry=BOTH, clients=8, symbols=1).members()
    assert (members.count("[[fix_sessions]]"), members.count("[[ouch_users]]")) == (4, 4)


@pytest.mark.skipif(not dirty_pages.are_visible(), reason="the system does not report dirty pages")
def test_a_careless_writer_exceeds_the_bound_and_one_with_steps_does_not(tmp_path):
    bound = DISK_BOUNDS["largest_burst_bytes"]
    with dirty_pages.watching(tmp_path) as bursts:
        with disk_steps.open_file(tmp_path / "careful") as file:
            file.write(bytes(2 * bound + 1))
        (tmp_path / "careless").write_bytes(bytes(2 * bound))
    assert bursts["careful"] <= disk_steps.STEP_BYTES
    assert excesses(DISK_BOUNDS, DISK_BOUNDS) == []
    (sentence,) = excesses(DISK_BOUNDS | {"largest_burst_bytes": bursts["careless"]}, DISK_BOUNDS)
    assert sentence.startswith("largest_burst_bytes")
