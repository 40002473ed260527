"""The numbers that a restore skips are no events, so no reader is behind by them."""

from __future__ import annotations

import asyncio
import threading
from contextlib import aclosing
from types import SimpleNamespace

import pytest
from port_lab import port_lab

from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.exchange.records import posttrade_status
from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.events import EventKind
from replicated_exchange.posttrade.consumer import Consumer
from replicated_exchange.posttrade.follower import ConsumerRunner

EVENT = (int(EventKind.ORDER_ACCEPTED), "A", "order")
RESUMED = 62_704_412_345_001


def restore(lab, kept):
    """Two events follow the gap."""
    for node in lab.nodes.values():
        node.gaps = Gaps([(kept, RESUMED)])
        node.events.skip_to(RESUMED)
        for place in range(2):
            node.events.append(AppliedBatch(kept + 1 + place, 2, 9_000, RESUMED + place, [EVENT]))


@pytest.mark.parametrize(
    ("after", "until", "count"),
    [(0, 10, 10), (8, 1001, 3), (10, 1000, 0), (500, 5001, 2), (0, 5002, 13), (5002, 10, 0)],
)
def test_skipped_numbers_do_not_count(after, until, count):
    assert Gaps([(10, 1001), (1001, 5001)]).count(after, until) == count


async def test_a_reader_before_the_gap_counts_the_events_that_follow():
    async with port_lab() as lab:
        for _ in range(3):
            lab.commit(EVENT)
        restore(lab, 3)
        reader = lab.reader()
        batches = reader.batches(until=(await reader.extent()).end)
        assert [batch.behind async for batch in batches] == [4, 3, 2, 1, 0]


async def test_a_reader_learns_of_a_gap_that_its_node_applies_later():
    async with port_lab() as lab:
        for _ in range(5):
            lab.commit(*[EVENT] * 2_000)  # a piece each
        async with aclosing(lab.reader().batches()) as batches:
            assert (await anext(batches)).behind == 8_000
            restore(lab, 10_000)
            rest = [(await anext(batches)).behind for _ in range(6)]
        assert rest[-4:] == [2_002, 2, 1, 0]


async def test_a_part_that_writes_across_the_gap_counts_the_events_of_that_write():
    free, is_writing = threading.Event(), threading.Event()

    class Slow(Consumer):
        name = "slow"
        open = close = staticmethod(lambda: None)

        def write(self, batches):
            if batches[-1].position.number >= RESUMED:
                is_writing.set()
                free.wait()

    async with port_lab() as lab:
        lab.commit(EVENT)
        restore(lab, 1)
        follower = ConsumerRunner(Slow(), lab.reader())
        task = asyncio.create_task(follower.run())
        try:
            await wait_for(is_writing.is_set, "it writes the first new event", 10)
            assert follower.facts()["behind"] in (2, 3)
        finally:
            free.set()
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)
            await follower.close()


def test_the_status_of_a_part_that_waits_before_the_gap(monkeypatch):
    async def first_answer(*_):
        return SimpleNamespace(http="x"), {
            "parts": {"kafka": {"problem": "away", "event_seq": 400, "behind": 0}}
        }

    monkeypatch.setattr(posttrade_status, "first_answer", first_answer)
    status = asyncio.run(posttrade_status.post_trade_status("x", RESUMED + 4, [[412, RESUMED]]))
    assert status["parts"]["kafka"]["behind"] == 17
