"""A wait tells its event, its time and a cancellation apart."""

import asyncio

import pytest

from replicated_exchange.cluster.machine.waits import wait_at_most


async def waiting(work):
    task = asyncio.create_task(work)
    await asyncio.sleep(0)
    return task


async def test_a_wait_ends_with_its_time_or_its_event():
    event = asyncio.Event()
    assert await wait_at_most(event, 0.001) is False
    task = await waiting(wait_at_most(event, 600))
    event.set()
    assert await task is True


@pytest.mark.parametrize("seconds", [0, 600])
async def test_a_cancellation_outranks_the_time_and_the_event(seconds):
    event = asyncio.Event()
    task = await waiting(wait_at_most(event, seconds))
    asyncio.get_running_loop().call_soon(task.cancel)
    if seconds:
        event.set()
    await asyncio.wait([task])
    assert task.cancelled()


async def test_a_canceled_task_can_wait_in_vain_while_it_cleans_up():
    never, results = asyncio.Event(), []

    async def work():
        try:
            await never.wait()
        finally:
            results.append(await wait_at_most(never, 0.001))

    task = await waiting(work())
    task.cancel()
    await asyncio.wait([task])
    assert (results, task.cancelled()) == ([False], True)
