"""GLIMPSE: who may log in, over TLS too, and who gives way when there are too many."""

from __future__ import annotations

import asyncio
import ipaddress
import socket
from pathlib import Path
from typing import Any

import pytest
import uvloop
from glimpse_lab import LOGIN, ask, many_orders, messages_of, slow_socket, trading
from multicast_lab import run, until
from support.client_certificates import NAME, ClientCertificates

from replicated_exchange.cluster.server.admission.passwords import hash_password
from replicated_exchange.marketdata.glimpse_client import GlimpseError, fetch_snapshot
from replicated_exchange.marketdata.server import MarketDataServer
from replicated_exchange.protocols import soupbintcp
from replicated_exchange.protocols.soupbintcp import Direction, Packet, PacketReader

REFUSED = [(b"J", b"A")]


async def ask_from(server: MarketDataServer, host: str, data: bytes) -> list[Packet]:
    """What a client at another of this machine's addresses gets."""
    reader, writer = await asyncio.open_connection(
        *server.glimpse.listener.address, local_addr=(host, 0)
    )
    writer.write(data)
    found = PacketReader(Direction.SERVER_TO_CLIENT).feed(await reader.read())
    writer.close()
    return found


@pytest.mark.slow
def test_16_clients_that_do_not_read_block_nobody(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def test() -> None:
        async with trading(tmp_path) as (lab, server):
            await many_orders(lab, server, 50_000)
            slow: list[socket.socket] = []
            try:
                for _ in range(server.glimpse.settings.glimpse_max_connections):
                    slow.append(slow_socket(server))
                    slow[-1].send(LOGIN)
                counters = server.glimpse.counters
                await until(
                    lambda: (
                        all(one._moved_s is not None for one in server.glimpse._connections)
                        and counters.connections == 16
                    ),
                    "all are sent a snapshot and do not read it",
                )
                monkeypatch.setattr("replicated_exchange.marketdata.soup_port.STALLED_S", 3_600)
                # Another address has its share whatever they do.
                assert len(messages_of(await ask_from(server, "127.0.0.2", LOGIN))) > 50_000
                # Their own has one again when they have been silent for long enough.
                monkeypatch.setattr("replicated_exchange.marketdata.soup_port.STALLED_S", 0)
                assert len(messages_of(await ask(server, LOGIN))) > 50_000
            finally:
                for one in slow:
                    one.close()

    run(test, uvloop.new_event_loop)


def test_guesses_are_delayed_and_delay_nobody_elsewhere(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("replicated_exchange.cluster.server.admission.delays.FIRST_DELAY_S", 3_600)

    async def test() -> None:
        async with trading(tmp_path) as (_, server):
            guess = soupbintcp.encode_login_request("GLIMPS", "guess")
            for _ in range(3):
                assert await ask(server, guess) == REFUSED
            waiting = asyncio.create_task(ask(server, guess))
            await until(lambda: server.logins.passwords.under_way == 1, "it waits")
            assert len(messages_of(await ask_from(server, "127.0.0.2", LOGIN))) > 20
            assert not waiting.done()
            waiting.cancel()

    run(test)


def test_a_delayed_login_is_answered_at_last(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("replicated_exchange.cluster.server.admission.delays.FIRST_DELAY_S", 0.01)

    async def test() -> None:
        async with trading(tmp_path) as (_, server):
            guess = soupbintcp.encode_login_request("GLIMPS", "guess")
            for _ in range(6):
                assert await ask(server, guess) == REFUSED
            assert len(messages_of(await ask(server, LOGIN))) > 20

    run(test)


@pytest.mark.parametrize(
    ("settings", "password", "is_served"),
    [
        ({"password_hash": hash_password("Secret", is_caseless=True)}, "sEcReT", True),
        ({"password_hash": hash_password("Secret", is_caseless=True)}, "password", False),
        ({"allowed_addresses": (ipaddress.ip_network("127.0.0.0/8"),)}, "password", True),
        ({"allowed_addresses": (ipaddress.ip_network("10.0.0.0/8"),)}, "password", False),
    ],
)
def test_hash_and_addresses_decide(
    tmp_path: Path, settings: dict[str, Any], password: str, is_served: bool
) -> None:
    async def test() -> None:
        async with trading(tmp_path, **settings) as (_, server):
            answer = await ask(server, soupbintcp.encode_login_request("GLIMPS", password))
            assert (answer != REFUSED) is is_served

    run(test)


@pytest.mark.slow
def test_a_snapshot_travels_over_tls(tmp_path: Path, lab: ClientCertificates) -> None:
    async def test() -> None:
        files = {"tls_certificate": lab.tls.certificate, "tls_key": lab.tls.private_key}
        async with trading(tmp_path, **files) as (feed, server):
            await many_orders(feed, server, 50_000)
            names = {"tls": lab.client(), "server_hostname": NAME}
            address = server.glimpse.listener.address
            snapshot = await fetch_snapshot(address, "GLIMPS", "password", **names)
            assert len(snapshot.messages) > 50_000
            assert snapshot.next_sequence_number == feed.position
            with pytest.raises(GlimpseError, match="not authorized"):
                await fetch_snapshot(address, "GLIMPS", "wrong", **names)
            with pytest.raises(GlimpseError):
                await fetch_snapshot(address, "GLIMPS", "password", silence_s=5)  # without TLS
            await until(lambda: server.glimpse.counters.connections == 0, "all are gone")

    run(test)
