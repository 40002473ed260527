"""Services restarted and killed under load, and what hostile bytes do to everybody else."""

from __future__ import annotations

import asyncio
import contextlib
import random
import signal
import socket
from pathlib import Path

import pytest
from support.embedded import EmbeddedExchange, new_embedded_exchange

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.clients.ouch_client import OuchClient
from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.config.sections import Addresses
from replicated_exchange.harness.drill.story import Drill, Story, run_drill
from replicated_exchange.harness.local import wait_for

pytestmark = pytest.mark.embedded

DOWN_S = 0.5


def under_load(tmp_path: Path, story: Story, least_requests: int) -> None:
    """Trade, let the story happen meanwhile, then reconcile everything."""
    drill = Drill(new_embedded_exchange(tmp_path))
    system.run(run_drill(drill, story))
    drill.exchange.check()
    assert drill.problems == []
    assert drill.requests >= least_requests


def test_every_node_restarted_in_turn_under_load_loses_nothing(tmp_path: Path) -> None:
    async def restart_each_node(drill: Drill) -> None:
        exchange = drill.exchange
        for node_id in exchange.config.node_ids:
            await exchange.terminate(f"node-{node_id}")
            await asyncio.sleep(DOWN_S)
            await drill.more_reports(20)
            await exchange.restart(f"node-{node_id}")
            await exchange.wait_until_whole()
            await drill.more_reports(20)

    under_load(tmp_path, restart_each_node, least_requests=200)


def test_a_gateway_killed_in_the_middle_of_load_loses_and_doubles_nothing(tmp_path: Path) -> None:
    async def kill_the_gateway(drill: Drill) -> None:
        for _ in range(2):
            disconnects = [trader.client.disconnects for trader in drill.traders]
            await drill.exchange.kill("gateway-fix")
            # Orders go on being made while nobody is connected: they are sent on the return.
            await asyncio.sleep(DOWN_S)
            await drill.exchange.restart("gateway-fix")
            for trader, before in zip(drill.traders, disconnects, strict=True):
                await wait_for(
                    lambda t=trader, b=before: t.client.disconnects > b and t.client.is_logged_on,
                    f"{trader.comp_id} is back",
                    15,
                )
            await drill.more_reports(100)

    under_load(tmp_path, kill_the_gateway, least_requests=200)


def test_without_a_majority_everybody_is_told_at_once_and_nothing_refused_is_entered(
    tmp_path: Path,
) -> None:
    async def stop_the_followers(drill: Drill) -> None:
        exchange = drill.exchange
        leader = await exchange.leader()
        followers = [f"node-{node}" for node in exchange.config.node_ids if node != leader]
        for follower in followers:
            exchange.signal(follower, signal.SIGSTOP)
        for ledger in drill.ledgers:
            await wait_for(
                lambda told=ledger: told.refused_while_away > 10, "orders are refused", 15
            )
        late = FixClient(exchange.config.fix_address("CLIENT9"), "CLIENT9", lambda *message: None)
        user = OuchClient(exchange.config.addresses.ouch, "OUCH1", lambda *message: None)
        starting = [asyncio.create_task(client.start(60)) for client in (late, user)]
        await wait_for(lambda: late.disconnects, "a Logon is turned away", 5)
        await wait_for(lambda: user.rejections, "a login is refused", 5)
        for follower in followers:
            exchange.signal(follower, signal.SIGCONT)
        await asyncio.gather(*starting)
        await drill.more_reports(100)
        await late.stop()
        await user.stop()

    under_load(tmp_path, stop_the_followers, least_requests=200)


def test_the_market_data_process_killed_in_the_middle_has_every_book_again(tmp_path: Path) -> None:
    async def kill_market_data(drill: Drill) -> None:
        await drill.exchange.kill("marketdata")
        await drill.more_reports(30)
        await drill.exchange.restart("marketdata")
        await drill.more_reports(30)

    under_load(tmp_path, kill_market_data, least_requests=100)


def addresses_of(exchange: EmbeddedExchange) -> tuple[list[tuple[str, int]], list[tuple[str, int]]]:
    """Every TCP and every UDP address of the configuration."""
    addresses: Addresses = exchange.config.addresses
    tcp = [
        *addresses.node_raft, *addresses.node_client, *addresses.node_http,
        *addresses.fix, *addresses.fix_http, *addresses.ouch, *addresses.ouch_http,
        addresses.glimpse[0], addresses.marketdata_http[0],
    ]  # fmt: skip
    udp = [addresses.line_a, addresses.line_b, addresses.rerequest[0]]
    return [tuple(address) for address in tcp], [tuple(address) for address in udp]


async def throw_random_bytes(drill: Drill) -> None:
    exchange = drill.exchange
    chooser = random.Random(5)
    tcp, udp = addresses_of(exchange)
    sender = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    interface = socket.inet_aton(exchange.config.addresses.multicast_interface)
    sender.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, interface)
    with sender:
        for size in (1, 4, 19, 20, 21, 300, 1_400):
            for address in udp:
                sender.sendto(chooser.randbytes(size), address)
            for address in tcp:
                await throw_at(address, chooser.randbytes(size))
    await throw_at(tcp[-3], b"8=FIX.4.4\x019=" + b"9" * 40 + b"\x01")
    await throw_at(tcp[3], b"\xff\xff\xff\xff" + chooser.randbytes(64))  # a frame of four gigabytes
    await drill.more_reports(100)
    assert all(map(exchange.runs, exchange.running))
    assert all(trader.client.disconnects == 0 for trader in drill.traders)


async def throw_at(address: tuple[str, int], data: bytes) -> None:
    """Connect, send, hang up without waiting for anything."""
    reader, writer = await asyncio.open_connection(*address)
    with contextlib.suppress(ConnectionError, TimeoutError):
        writer.write(data)
        await writer.drain()
        async with asyncio.timeout(0.02):
            await reader.read(1_000)
    writer.transport.abort()


def test_random_bytes_on_every_port_disturb_nobody_else(tmp_path: Path) -> None:
    under_load(tmp_path, throw_random_bytes, least_requests=100)
