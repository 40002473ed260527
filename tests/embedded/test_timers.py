"""The timers of the embedded loop."""

import asyncio

import pytest

pytestmark = pytest.mark.embedded


async def test_timers_of_one_time_keep_their_order_and_canceled_ones_are_freed():
    loop, fired = asyncio.get_running_loop(), []
    when_s, others = loop.time() + 1, len(loop._timers)
    timers = [loop.call_at(when_s, fired.append, number) for number in range(1_000)]
    for number, timer in enumerate(timers):
        if number % 10:
            timer.cancel()
    await asyncio.sleep(0)
    assert len(loop._timers) <= others + 100
    timers[10].cancel()
    await asyncio.sleep(2)
    timers[0].cancel()
    assert fired == [0, *range(20, 1_000, 10)]
    assert loop._canceled_timers == 0
