"""Where a FIX client may come from."""

from __future__ import annotations

import asyncio
import dataclasses
import ipaddress
import resource
import socket

from fix_socket import answer_to_logon, settings_for, until
from support.fake_cluster import FakeCluster

from replicated_exchange.cluster.server.admission.passwords import hash_password
from replicated_exchange.gateway.fix.server import FixGateway


def networks(*texts: str) -> tuple[ipaddress.IPv4Network | ipaddress.IPv6Network, ...]:
    return tuple(ipaddress.ip_network(text) for text in texts)


async def test_who_comes_from_elsewhere_hears_nothing(tmp_path, caplog) -> None:
    settings = settings_for(tmp_path)
    clients = {
        comp_id: dataclasses.replace(
            settings.sessions[comp_id],
            allowed_addresses=networks(network),
            password_hash=hash_password("secret"),
        )
        for comp_id, network in (("CLIENT1", "127.0.0.0/8"), ("CLIENT2", "10.0.0.0/8"))
    }
    settings = dataclasses.replace(settings, sessions=clients)
    gateway = FixGateway(settings, cluster=FakeCluster(is_automatic=True).client)
    await gateway.start()
    try:
        assert b"\x0135=A\x01" in await answer_to_logon(gateway.address, "CLIENT1", "secret")
        assert await answer_to_logon(gateway.address, "CLIENT2", "secret") == b""
        assert "CLIENT2: it does not come from one of its allowed_addresses" in caplog.text
    finally:
        await gateway.close()


async def test_a_gateway_may_open_as_many_files_as_the_system_lets_it(tmp_path) -> None:
    allowed = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (256, allowed[1]))
    gateway = FixGateway(settings_for(tmp_path), cluster=FakeCluster(is_automatic=True).client)
    try:
        await gateway.start()
        assert resource.getrlimit(resource.RLIMIT_NOFILE) == (allowed[1], allowed[1])
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, allowed)
        await gateway.close()


async def test_a_client_whose_machine_died_does_not_keep_its_place_for_an_hour(tmp_path) -> None:
    gateway = FixGateway(settings_for(tmp_path), cluster=FakeCluster(is_automatic=True).client)
    await gateway.start()
    _, writer = await asyncio.open_connection(*gateway.address)
    try:
        await until(lambda: gateway._fix._admission.connections, "the connection is made")
        (connection,) = gateway._fix._admission.connections
        accepted = connection.transport.get_extra_info("socket")
        assert accepted.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        idle_s = accepted.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE)
        probes = accepted.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT)
        every_s = accepted.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL)
        assert idle_s + probes * every_s == 60
        # With a report in flight there are no probes.
        assert accepted.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) == 60_000
    finally:
        writer.close()
        await gateway.close()
