"""The background tasks of a process."""

import asyncio

from replicated_exchange.cluster.server.tasks import Tasks


async def test_a_failure_is_reported_and_the_other_tasks_end_in_their_order():
    tasks, ended, reported = Tasks(), [], asyncio.Queue()
    asyncio.get_running_loop().set_exception_handler(lambda _, facts: reported.put_nowait(facts))

    async def wait(number):
        try:
            await asyncio.Future()
        finally:
            ended.append(number)

    async def fail():
        raise ValueError

    assert not tasks.has_started
    for number in range(20):
        tasks.spawn(wait(number))
    tasks.spawn(fail(), "the faulty task")
    assert (await reported.get())["message"] == "the faulty task ended"
    assert ended == []
    await tasks.close()
    assert ended == [*range(20)]
    assert reported.empty()
    assert tasks.has_started
