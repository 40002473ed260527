"""Sockets in virtual time."""

from __future__ import annotations

import asyncio
import socket

import pytest

from replicated_exchange.cluster.machine import system
from replicated_exchange.embedded.ports import free_port

pytestmark = pytest.mark.embedded


async def test_the_loop_drops_the_datagrams_that_are_lost():
    loop, losses = asyncio.get_running_loop(), iter([True, True, False])
    with socket.socket(type=socket.SOCK_DGRAM) as link:
        link.bind(("127.0.0.1", 0))
        link.setblocking(False)
        loop.lose_datagrams(lambda: next(losses))
        for datagram in (b"1", b"2", b"3"):
            link.sendto(datagram, link.getsockname())
        received = loop.create_future()
        loop.add_reader(link, lambda: received.set_result((link.recv(9), loop.remove_reader(link))))
        assert (await received)[0] == b"3"


async def test_a_burst_of_writes_arrives_in_one_read_and_in_no_time():
    accepted = asyncio.get_running_loop().create_future()
    serving = asyncio.start_server(lambda *ends: accepted.set_result(ends), "127.0.0.1", 0)
    async with await serving as server:
        address = server.sockets[0].getsockname()
        (reader, writer), (far_reader, far_writer) = (
            await asyncio.open_connection(*address),
            await accepted,
        )
        begun_s = system.monotonic()
        for _ in range(20):
            for sender, receiver in ((writer, far_reader), (far_writer, reader)):
                for _ in range(100):
                    sender.write(bytes(50))
                assert len(await receiver.read(1 << 16)) == 5_000
        assert system.monotonic() - begun_s < 0.01
        writer.close()
        far_writer.close()


def bound_to(address):
    link = socket.socket()
    link.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # a free port may be in TIME_WAIT
    link.bind(address)
    return link


async def test_a_refusal_takes_no_time_although_the_same_ports_were_connected_before():
    address, own = ("127.0.0.1", free_port()), ("127.0.0.1", free_port())
    with socket.create_server(address) as server, bound_to(own) as earlier:
        earlier.connect(address)
        server.accept()[0].close()  # the end that closes first stays in TIME_WAIT
    begun_s = system.monotonic()
    with bound_to(own) as later:
        later.setblocking(False)
        with pytest.raises(ConnectionRefusedError):
            await asyncio.get_running_loop().sock_connect(later, address)
    assert system.monotonic() - begun_s < 0.0002


async def test_a_closed_socket_is_not_among_the_descriptors_that_a_child_gives_up():
    """A pipe to the child may have its number by now."""
    loop, (near, far) = asyncio.get_running_loop(), socket.socketpair()
    with far:
        number, (_, writer) = near.fileno(), await asyncio.open_connection(sock=near)
        writer.transport.pause_reading()
        assert number in loop.descriptors()
        writer.close()
        await writer.wait_closed()
        assert number not in loop.descriptors()
