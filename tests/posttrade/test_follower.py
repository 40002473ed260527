"""A consumer gets every event once, whatever fails."""

from __future__ import annotations

import asyncio
import contextlib
import random
import threading

import pytest

from replicated_exchange.cluster.codec import Refusal
from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.reader import Position, ReadBatch
from replicated_exchange.harness.local import wait_for
from replicated_exchange.posttrade import follower as module
from replicated_exchange.posttrade import server
from replicated_exchange.posttrade.consumer import Consumer, Unavailable
from replicated_exchange.posttrade.follower import ConsumerRunner


class Log:
    """Has the events `first` to `last`, and refuses positions beyond them."""

    def __init__(self, last, first=1):
        self.first, self.last, self.given = first, last, 0

    async def pieces(self, after=None):
        start = after.number + 1 if after else self.first
        if start > self.last + 1:
            raise ClientRefused("beyond the end", Refusal.NOT_YET)
        if start < self.first:
            raise ClientRefused("deleted", Refusal.NOT_KEPT)
        for number in range(start, self.last + 1):
            self.given = number
            yield [ReadBatch(number, 0, [(number, ())], Position(0, 1, number), self.last - number)]
        await asyncio.Event().wait()


class Rows(Consumer):
    name, most_events, pause_s = "rows", 10, 0.001

    def __init__(self, rows=(), fail=lambda: None):
        self.rows, self.fail, self.is_open = list(rows), fail, False

    def open(self):
        assert not self.is_open
        self.is_open = True
        self.fail()
        return Position(0, 1, self.rows[-1]) if self.rows else None

    def write(self, batches):
        self.fail()
        self.rows += [number for batch in batches for number, _ in batch.events]
        self.fail()  # the commit has succeeded, and its answer is lost

    def close(self):
        self.is_open = False


@contextlib.asynccontextmanager
async def following(consumer, log):
    follower = ConsumerRunner(consumer, log)
    task = asyncio.create_task(follower.run())
    try:
        yield follower
        assert not task.done()
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        await follower.close()
    assert not consumer.is_open


@pytest.fixture(autouse=True)
def short_waits(monkeypatch):
    monkeypatch.setattr(module, "FIRST_WAIT_S", 0.001)
    monkeypatch.setattr(module, "LONGEST_WAIT_S", 0.01)


@pytest.mark.parametrize("seed", [1, 2])
async def test_failures_before_and_after_a_commit_lose_and_double_nothing(seed):
    chance = random.Random(seed)

    def fail():
        if chance.random() < 0.2:
            raise chance.choice([Unavailable("away"), OSError("full")])

    consumer = Rows(fail=fail)
    async with following(consumer, Log(300)) as follower:
        await wait_for(lambda: len(consumer.rows) >= 300 and not follower.problem, "all", 10)
    assert consumer.rows == list(range(1, 301))
    assert follower.failures > 5


class Rounds:
    """Grows twice by `events`, each of which arrives by itself."""

    def __init__(self, events):
        self.events, self.given = events, 0

    async def pieces(self, _):
        for number in range(1, 2 * self.events + 1):
            await asyncio.sleep(0)
            self.given, behind = number, -number % self.events
            yield [ReadBatch(number, 0, [(number, ())], Position(0, 1, number), behind)]
        await asyncio.Event().wait()


@pytest.mark.parametrize(("events", "writes"), [(5, [5]), (12, [10, 2])])
async def test_many_events_are_written_at_once_and_the_reader_rests(monkeypatch, events, writes):
    sizes, consumer, log = [], Rows(), Rounds(events)
    consumer.pause_s = consumer.busy_pause_s = 60
    consumer.write = lambda batches: sizes.append(len(batches))
    monkeypatch.setattr(module, "BUSY_EVENTS", 5)
    monkeypatch.setattr(module, "_ROUND_S", 60)
    async with following(consumer, log) as follower:
        await wait_for(lambda: follower.number >= events, "the round is written", 10)
    assert (sizes, log.given) == (writes, events)


@pytest.mark.parametrize(("events", "busy_pause_s"), [(4, 60), (5, 0.001)])
async def test_the_reader_continues_after_few_events_or_a_rest(monkeypatch, events, busy_pause_s):
    consumer = Rows()
    consumer.busy_pause_s = busy_pause_s
    monkeypatch.setattr(module, "BUSY_EVENTS", 5)
    async with following(consumer, Rounds(events)):
        await wait_for(lambda: len(consumer.rows) == 2 * events, "all are written", 10)


async def test_a_slow_consumer_stops_the_reading_and_is_reported(monkeypatch):
    monkeypatch.setattr(module, "STUCK_S", 0.05)
    free, log = threading.Event(), Log(1_000)
    consumer = Rows(fail=lambda: consumer.rows and free.wait())
    async with following(consumer, log) as follower:
        try:
            await wait_for(lambda: consumer.rows and follower.problem, "it is reported", 10)
            assert log.given <= 20
            assert follower.facts()["behind"] == 1_000
        finally:
            free.set()
        await wait_for(lambda: follower.facts()["event_seq"] == 1_000, "all", 10)


@pytest.mark.parametrize(("log", "problem"), [(Log(9, 5), "deleted"), (Log(1), "beyond the end")])
async def test_a_position_that_the_nodes_lack_is_never_skipped(log, problem):
    consumer = Rows([1, 2])
    async with following(consumer, log) as follower:
        await wait_for(lambda: follower.failures > 2, "it tries again", 10)
        assert follower.problem.partition(". ")[0] == problem
        assert ("exchange recovery skip-gap" in follower.problem) == (problem == "deleted")
    assert consumer.rows == [1, 2]


async def test_a_consumer_may_go_back_after_lost_history():
    consumer = Rows([1, 2, 3, 4, 5])
    consumer.on_lost_history = lambda after, sentence: consumer.rows.clear()
    async with following(consumer, Log(3)):
        await wait_for(lambda: consumer.rows == [1, 2, 3], "it has started again", 10)


@pytest.mark.parametrize("unlucky", [1, 1_234, 5_000])
async def test_a_bug_is_narrowed_down_to_its_event(bug, unlucky):
    consumer = Rows()
    consumer.most_events = 10_000
    bug.into(consumer, "write", lambda batches: any(e.log_index == unlucky for e in batches))
    async with following(consumer, Log(5_000)) as follower:
        await wait_for(lambda: f"take event {unlucky}." in follower.problem, "it is named", 120)
    assert consumer.rows == list(range(1, unlucky))
    assert len(bug.reported) <= 4


class FailingPart:
    """Fails in a TaskGroup, as the parts for notifications can."""

    name, problem, failures = "failing", "", 0

    def facts(self):
        return {}

    async def fail(self):
        self.failures += 1
        raise OSError("full")

    async def run(self):
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.fail())

    async def close(self):
        pass


def failing_follower():
    async def call(method, *_):
        if method.__name__ == "write":
            raise OSError("full")

    follower = ConsumerRunner(Rows(), Log(5))
    follower._call = call  # a thread would make the turn of the failure vary
    return follower


@pytest.mark.parametrize("new_part", [FailingPart, failing_follower])
async def test_a_failing_part_is_repeated_until_a_stop_in_any_turn(monkeypatch, new_part):
    monkeypatch.setattr(server.bugs, "report", lambda *_: None)
    monkeypatch.setattr(server, "_FIRST_PAUSE_S", 0)
    monkeypatch.setattr(module, "FIRST_WAIT_S", 0)
    for turns in range(40):
        parts = server.ConsumerTasks([part := new_part()])
        [task] = parts.start()
        for _ in range(turns):
            await asyncio.sleep(0)
        assert task.cancel()
        _, running = await asyncio.wait([task], timeout=5)
        while task.cancel():  # noqa: ASYNC110
            await asyncio.sleep(0)
        await parts.close()
        assert not running, f"the stop after {turns} turns is lost"
    assert part.failures > 2
