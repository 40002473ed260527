"""`exchange dev bench monitoring`: what requests for /metrics and /status cost the leader's event
loop.

The leader adds up the CPU time of its HTTP pages and shows the sum in /status. Without requests the
sum grows only by the leader's update once a second.
"""

from __future__ import annotations

import asyncio
import time
from typing import Final, NamedTuple

from replicated_exchange.cluster.node.http import CONDITION_S
from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.connections.http_client import get_json, get_text
from replicated_exchange.exchange.terminal.output import say
from replicated_exchange.harness.bench.figures import Facts, host_facts
from replicated_exchange.harness.bench.rig import temporary_exchange
from replicated_exchange.harness.deadlines import scaled

READERS: Final = 20
"""Readers that poll without a pause."""


class Used(NamedTuple):
    """The cost of the pages so far: time of the sample, number of answers, CPU time."""

    at_s: float
    answers: int
    cpu_s: float


async def run_monitoring(requests: int, seconds: float) -> Facts:
    """Measure with no reader, with one reader that pauses, and with many that do not."""
    async with temporary_exchange({}) as exchange:
        leader = exchange.node_http[await exchange.leader()]
        say(f"no reader for {seconds:g} s")
        begin = await _used(leader)
        await asyncio.sleep(seconds)
        alone = await _used(leader)
        say(f"one reader, {requests} requests")
        for number in range(requests):
            await get_text(leader, "/status" if number % 2 else "/metrics", scaled(2))
            await asyncio.sleep(0.05)
        one = await _used(leader)
        say(f"{READERS} readers without a pause for {seconds:g} s")
        pages = sum(await asyncio.gather(*(_read_on(leader, seconds) for _ in range(READERS))))
        crowd = await _used(leader)
    per_s = (alone.cpu_s - begin.cpu_s) / (alone.at_s - begin.at_s)
    spent_s = one.cpu_s - alone.cpu_s - per_s * (one.at_s - alone.at_s)
    crowd_s = crowd.at_s - one.at_s
    return {
        "us_per_request": round(1e6 * spent_s / (one.answers - alone.answers), 1),
        "us_per_s_without_requests": round(1e6 * per_s, 1),
        "us_per_s_with_a_crowd": round(1e6 * (crowd.cpu_s - one.cpu_s) / crowd_s, 1),
        "pages_per_s_of_the_crowd": round(pages / seconds, 1),
        "answers_per_s_to_the_crowd": round((crowd.answers - one.answers) / crowd_s, 1),
        "host": host_facts(),
    }


async def _used(leader: Address) -> Used:
    await asyncio.sleep(2 * CONDITION_S)  # the sum in a page may be a second old
    status = await get_json(leader, "/status", scaled(2))
    return Used(time.monotonic(), status["monitoring_answers"], status["monitoring_s"])


async def _read_on(leader: Address, seconds: float) -> int:
    """Request pages without a pause; returns their number."""
    end_s, pages = time.monotonic() + seconds, 0
    while time.monotonic() < end_s:
        await get_text(leader, "/metrics", timeout_s=scaled(10))
        pages += 1
    return pages
