"""What the loop does to one service and not to its neighbours."""

import asyncio
import time

import pytest
from support.embedded import embedded_exchange

from replicated_exchange.cluster.machine import system
from replicated_exchange.embedded.clock import TURN_NS
from replicated_exchange.embedded.fibers import block
from replicated_exchange.embedded.folders import folders_of, put_back, read_image

pytestmark = pytest.mark.embedded


async def linked(loop):
    """A server and a client on two hosts. Returns them, the client's streams, and what arrives."""
    server, client, arrived = loop.new_host("server"), loop.new_host("client"), []

    async def note(reader, _):
        while data := await reader.read(100):
            arrived.append((data, loop.time()))

    port = await server.start(asyncio.start_server(note, "127.0.0.1", 0))
    streams = await client.start(asyncio.open_connection(*port.sockets[0].getsockname()))
    await asyncio.sleep(0.01)
    port.close()
    return server, client, streams, arrived


async def test_delivery_is_delayed_between_the_hosts_that_are_named(embedded_loop):
    server, client, (_, writer), arrived = await linked(embedded_loop)
    embedded_loop.delay_delivery(lambda *ends: 7.0 if ends == (client, server) else 0.0)
    sent_s = embedded_loop.time()
    writer.write(b"late")
    await asyncio.sleep(10)
    assert arrived == [(b"late", pytest.approx(sent_s + 7, abs=0.001))]


async def test_a_paused_host_gets_its_bytes_and_timers_afterwards(embedded_loop):
    server, _, (_, writer), arrived = await linked(embedded_loop)
    sleeper = server.start(asyncio.sleep(1))
    await asyncio.sleep(0.5)
    embedded_loop.pause(server)
    writer.write(b"held")
    await asyncio.sleep(10)
    assert (arrived, sleeper.done()) == ([], False)
    embedded_loop.resume(server)
    await asyncio.sleep(0.001)
    assert (len(arrived), sleeper.done()) == (1, True)


async def test_time_is_skipped_while_delayed_bytes_wait_for_a_paused_host(embedded_loop):
    server, _, (_, writer), arrived = await linked(embedded_loop)
    embedded_loop.delay_delivery(lambda *_: 0.2)
    writer.write(b"overdue")
    await asyncio.sleep(0.1)
    embedded_loop.pause(server)
    begun_ns = embedded_loop.clock.thread_time_ns()
    await asyncio.sleep(1)
    assert (embedded_loop.clock.thread_time_ns() - begun_ns) // TURN_NS < 100
    embedded_loop.resume(server)
    await asyncio.sleep(0.001)
    assert len(arrived) == 1


async def test_the_end_of_a_host_closes_its_connections_and_drops_its_timers(embedded_loop):
    server, _, (reader, _), _ = await linked(embedded_loop)
    fired = []
    server.context().run(embedded_loop.call_later, 5, fired.append, "timer")
    embedded_loop.call_later(5, fired.append, "another host's")
    await embedded_loop.end(server)
    assert await reader.read() == b""
    await asyncio.sleep(10)
    assert fired == ["another host's"]


async def test_an_error_reaches_the_handler_of_its_own_host(embedded_loop):
    seen = []
    for host in (hosts := [embedded_loop.new_host(name) for name in "ab"]):
        handler = lambda *_, name=host.name: seen.append(name)  # noqa: E731
        host.context().run(embedded_loop.set_exception_handler, handler)
    hosts[0].context().run(embedded_loop.call_soon, int, "no number")
    await asyncio.sleep(0.001)
    assert seen == ["a"]


def test_blocking_code_waits_in_virtual_time_and_its_jobs_keep_their_order():
    begun_s, order = system.monotonic(), []

    def job(number):
        system.sleep(3_600)
        order.append(system.run(asyncio.sleep(0, number)))

    with system.executor(1, "jobs") as thread:
        block(asyncio.wait([asyncio.wrap_future(thread.submit(job, n)) for n in range(3)]))
        assert list(thread.map(abs, [-1, -2])) == [1, 2]
    assert order == [0, 1, 2]
    assert system.monotonic() - begun_s == pytest.approx(3 * 3_600, abs=0.01)


async def test_no_time_is_skipped_while_a_real_thread_works():
    async with asyncio.timeout(3_600):
        await asyncio.to_thread(time.sleep, 0.01)


@pytest.mark.parametrize("name", ["node-2", "gateway-fix", "gateway-web-1", "posttrade"])
async def test_a_killed_service_writes_nothing_more(tmp_path, name):
    async with embedded_exchange(tmp_path, with_pages=True) as exchange:
        await exchange.verb("market", "halt", "AAPL")
        folders = folders_of(exchange.config, exchange.running[name].process)
        at_the_kill = read_image(folders)
        await exchange.kill(name)
        await asyncio.sleep(2)
        assert at_the_kill
        assert read_image(folders) == at_the_kill
        exchange.spawn(name)
        await exchange.until_ready(name)


def test_an_image_undoes_changes_and_keeps_the_files_that_have_none(tmp_path):
    for name in ("same", "changed", "removed"):
        (tmp_path / name).write_text(name)
    image, inode = read_image([tmp_path]), (tmp_path / "same").stat().st_ino
    (tmp_path / "changed").write_text("later")
    (tmp_path / "removed").rename(tmp_path / "added")
    put_back([tmp_path], image)
    assert (read_image([tmp_path]), (tmp_path / "same").stat().st_ino) == (image, inode)
