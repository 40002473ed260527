import gc
import platform
import subprocess
import sys
from collections.abc import Iterator
from types import SimpleNamespace

import pytest

from replicated_exchange.cluster.machine import garbage
from replicated_exchange.cluster.machine.garbage import (
    EVENTS_PER_COLLECTION,
    IncrementalGc,
    no_collection,
)


@pytest.fixture
def as_in_a_node() -> Iterator[None]:
    """The thresholds of a node, and nothing young."""
    before = gc.get_threshold()
    with no_collection():
        pass
    yield
    gc.set_threshold(*before)
    gc.unfreeze()


class Ring:
    """Garbage as soon as nobody has it."""

    alive = 0

    def __init__(self) -> None:
        self.itself = self
        Ring.alive += 1

    def __del__(self) -> None:
        Ring.alive -= 1


def test_what_events_leave_is_looked_at_once_and_soon(monkeypatch: pytest.MonkeyPatch) -> None:
    looks: list[int] = []
    monkeypatch.setattr(garbage.gc, "collect", lambda generation: looks.append(generation) or 0)
    monkeypatch.setattr(garbage.gc, "freeze", lambda: looks.append(-1))
    young = IncrementalGc()
    for _ in range(3):
        young.collect()
    assert looks == [0, -1] * 3


def test_nothing_is_looked_at_during_a_replay() -> None:
    gc.disable()
    try:
        kept = [[number] for number in range(100)]
        IncrementalGc().collect()
        assert any(each is kept for each in gc.get_objects(generation=0))
    finally:
        gc.enable()


def test_objects_that_are_kept_do_not_stay_young(as_in_a_node: None) -> None:
    """As many come as go, so the collector would not look by itself."""
    kept: list[tuple[int, str]] = [(number, "A") for number in range(10_000)]
    young = IncrementalGc()
    for start in range(0, 100_000, 500):
        for number in range(start, start + 500):
            kept[number % len(kept)] = (number, "B")
        if start % EVENTS_PER_COLLECTION == 0:
            young.collect()
    assert len(gc.get_objects(generation=0)) < 10_000


@pytest.mark.slow
def test_garbage_is_found_also_when_it_was_in_use_while_other_garbage_was_found(
    as_in_a_node: None,
) -> None:
    young, in_use = IncrementalGc(), Ring()
    Ring()
    young.collect()
    assert Ring.alive == 1
    del in_use
    young.collect()
    assert Ring.alive == 0


@pytest.mark.slow
def test_many_connections_are_frozen_and_a_leak_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    calls: list[str] = []
    for name in ("collect", "freeze", "unfreeze"):
        monkeypatch.setattr(garbage.gc, name, lambda name=name: calls.append(name))
    timers = []
    loop = SimpleNamespace(call_later=lambda _, step: timers.append(step))
    monkeypatch.setattr(garbage.asyncio, "get_running_loop", lambda: loop)
    connections = []
    collector = garbage.ConnectionGc(connections)

    def calls_in_50_steps(open_count, blocks):
        monkeypatch.setattr(garbage.sys, "getallocatedblocks", lambda: blocks)
        connections[:] = range(open_count)
        calls.clear()
        for _ in range(50):
            collector.on_connection()
            if timers:
                timers.pop()()
        assert len(timers) <= 1
        return set(calls)

    assert calls_in_50_steps(10, 10**6) == set()
    assert calls_in_50_steps(1_000, 10**6) == {"collect", "freeze"}
    assert calls_in_50_steps(9_000, 3 * 10**6) == {"collect", "freeze"}
    assert len(calls) == 100, "it goes on while no connection is opened"
    calls_in_50_steps(9_000, 10**7)
    assert calls.count("unfreeze") == 1
    assert (calls_in_50_steps(10, 10**7), timers) == (set(), [])


FAULTS_OF_BATCHES = """
import resource
from replicated_exchange.cluster.machine.garbage import keep_buffers

def faults():
    before = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
    for _ in range(20):
        [b"x" * 400_000 for _ in range(8)]
    return resource.getrusage(resource.RUSAGE_SELF).ru_minflt - before

without = faults()
keep_buffers()
print(without, faults())
"""


@pytest.mark.slow
@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="the thresholds are those of glibc")
def test_kept_buffers_need_no_new_pages():
    """The child has no sanitizer, which would replace malloc."""
    line = [sys.executable, "-c", FAULTS_OF_BATCHES]
    paths = {"PYTHONPATH": ":".join(sys.path), "EXCHANGE_PYTHON_ONLY": "1"}
    without, kept = map(int, subprocess.check_output(line, env=paths).split())
    assert kept < without / 5
