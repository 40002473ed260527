"""The FIX gateway over real sockets, with a cluster in one object behind it."""

from __future__ import annotations

import asyncio
import errno
import os
import random
import shutil
import socket

import aiohttp
import pytest
from fix_socket import (
    COMP_IDS,
    DEADLINE_S,
    Trader,
    all_reported,
    burst,
    kill,
    reconcile,
    settings_for,
    until,
)
from support.fake_cluster import FakeCluster
from support.seeds import seeds

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.cluster.client import ConnectionState
from replicated_exchange.cluster.codec import FROM_OLDEST_EVENT
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.settings import Address
from replicated_exchange.embedded.ports import free_port
from replicated_exchange.gateway.fix.server import FixGateway
from replicated_exchange.gateway.fix.session_layer.store import SessionStore, StoreError
from replicated_exchange.protocols.fix import FixDecoder, FixEncoder, format_utc_timestamp


@pytest.mark.parametrize("seed", seeds(range(3)))
async def test_nothing_is_lost_or_doubled_when_the_gateway_is_killed_in_a_burst(tmp_path, seed):
    cluster = FakeCluster(COMP_IDS, clock_ns=system.time_ns, is_automatic=True)
    bind = Address("127.0.0.1", free_port())
    gateway = FixGateway(settings_for(tmp_path, bind), cluster=cluster.client)
    await gateway.start()
    traders = [Trader(bind, comp_id) for comp_id in COMP_IDS]
    for trader in traders:
        await trader.client.start()
    chance = random.Random(seed)
    for round_number in range(4):
        for trader in traders:
            await trader.client.wait_logged_on()
        await burst(traders, seed * 100 + round_number, 60)
        # From here on the cluster answers nobody: it gets some commands and others it does not.
        cluster.is_automatic = False
        asked = len(cluster.commands) + sum(client.pending for client in cluster.clients)
        await burst(traders, seed * 100 + 20 + round_number, 60)
        await until(
            lambda asked=asked: (
                len(cluster.commands) + sum(client.pending for client in cluster.clients)
                >= asked + 20
            ),
            "some commands have arrived",
        )
        gateway._cluster.apply_submitted(chance.randint(0, 30))
        kill(gateway)
        cluster.is_automatic = True
        await burst(traders, seed * 100 + 50 + round_number, 20)  # while the gateway is dead
        await gateway._http.close()
        gateway = FixGateway(settings_for(tmp_path, bind), cluster=cluster.client)
        await gateway.start()
    await all_reported(cluster, traders)
    reconcile(cluster, traders)
    assert sum(trader.client.disconnects for trader in traders) == 4 * len(traders)
    assert sum(trader.client.traffic.resent for trader in traders) > 0
    for trader in traders:
        await trader.client.stop()
    await gateway.close()


async def test_lost_connections_lose_nothing(tmp_path):
    cluster = FakeCluster(COMP_IDS, clock_ns=system.time_ns, is_automatic=True)
    gateway = FixGateway(settings_for(tmp_path), cluster=cluster.client)
    await gateway.start()
    traders = [Trader(gateway.address, comp_id) for comp_id in COMP_IDS]
    for trader in traders:
        await trader.client.start()
    for round_number in range(6):
        await burst(traders, round_number, 60)
        victim = traders[round_number % len(traders)].client
        await victim.wait_logged_on()
        victim.drop_connection()
    await all_reported(cluster, traders)
    reconcile(cluster, traders)
    assert sum(trader.client.disconnects for trader in traders) == 6
    for trader in traders:
        await trader.client.stop()
    await gateway.close()


@pytest.mark.embedded
async def test_http_tells_health_readiness_sessions_and_metrics(tmp_path):
    cluster = FakeCluster(COMP_IDS, clock_ns=system.time_ns, is_automatic=True)
    gateway = FixGateway(settings_for(tmp_path), cluster=cluster.client)
    await gateway.start()
    trader = Trader(gateway.address, "CLIENT1")
    await trader.client.start()
    trader.enter("AAPL", 1, 5, "100.00")
    await until(lambda: trader.reports, "a report")
    base = f"http://{gateway.http_address}"
    async with aiohttp.ClientSession() as http:
        assert (await http.get(f"{base}/healthz")).status == 200
        assert (await http.get(f"{base}/readyz")).status == 200
        sessions = await (await http.get(f"{base}/sessions")).json()
        assert "/sessions" in await (await http.get(f"{base}/")).text()
        assert sessions[0] | {"peer": ""} == {
            "comp_id": "CLIENT1",
            "account": "ACC1",
            "version": "FIX.4.4",
            "state": "active",
            "next_in": 3,
            "next_out": 3,
            "unanswered": 0,
            "peer": "",
        }
        assert sessions[1]["state"] == "disconnected"
        metrics = await (await http.get(f"{base}/metrics")).text()
        assert "exchange_fix_commands_total 1.0" in metrics
        assert "exchange_fix_sessions_active 1.0" in metrics
        assert "exchange_fix_answer_seconds_count 1.0" in metrics
        assert "exchange_gateway_out_seconds_count" in metrics
        assert "exchange_gateway_cluster_seconds_count" in metrics
        gateway._cluster.state = ConnectionState.SEARCHING
        assert (await http.get(f"{base}/readyz")).status == 503
    await trader.client.stop()
    await gateway.close()


@pytest.mark.embedded
async def test_closing_logs_clients_out_and_closes_sessions_in_the_cluster(tmp_path):
    cluster = FakeCluster(COMP_IDS, clock_ns=system.time_ns, is_automatic=True)
    gateway = FixGateway(settings_for(tmp_path), cluster=cluster.client)
    await gateway.start()
    trader = Trader(gateway.address, "CLIENT1")
    await trader.client.start()
    await gateway.close()
    await until(lambda: trader.client.last_logout_text, "a Logout")
    assert trader.client.last_logout_text == "The gateway is shutting down"
    assert not cluster.machine.state.sessions["CLIENT1"].is_open
    await trader.client.stop()
    await asyncio.wait_for(gateway.run(), DEADLINE_S)


@pytest.mark.parametrize("end", ["shutdown", "disconnect"])
@pytest.mark.embedded
async def test_the_store_counts_the_answer_to_a_logout(end, tmp_path):
    """After a restore, a session continues only with exactly the number that its store expects."""
    cluster = FakeCluster(COMP_IDS, clock_ns=system.time_ns, is_automatic=True)
    gateway = FixGateway(settings_for(tmp_path), cluster=cluster.client)
    await gateway.start()
    client = FixClient(gateway.address, "CLIENT1", lambda *_: None, reconnect=False)
    await client.start()
    if end == "shutdown":
        await gateway.close()
    else:
        gateway._order_entry.disconnect("CLIENT1")
        await until(lambda: not gateway._order_entry.awaits_logouts, "the client has answered")
    copy = SessionStore(shutil.copy(tmp_path / "CLIENT1.store", tmp_path / "copy"))
    copy.close()
    assert copy.received_through == 2, "its Logon and its Logout"
    await client.stop()
    await gateway.close()


@pytest.mark.embedded
async def test_a_client_that_does_not_answer_its_logout_cannot_keep_the_gateway_running(
    tmp_path, monkeypatch
):
    monkeypatch.setattr("replicated_exchange.gateway.process._CLOSE_TIMEOUT_S", 0.1)
    cluster = FakeCluster(COMP_IDS, clock_ns=system.time_ns, is_automatic=True)
    gateway = FixGateway(settings_for(tmp_path), cluster=cluster.client)
    await gateway.start()
    client = FixClient(gateway.address, "CLIENT1", lambda *_: None, reconnect=False)
    await client.start()
    client._connection.transport.pause_reading()
    await asyncio.wait_for(gateway.close(), DEADLINE_S)
    assert not cluster.machine.state.sessions["CLIENT1"].is_open
    await client.stop(timeout_s=0.1)


@pytest.mark.embedded
async def test_a_store_that_cannot_be_written_stops_the_gateway_before_anything_is_sent(
    tmp_path, monkeypatch
):
    cluster = FakeCluster(COMP_IDS, clock_ns=system.time_ns, is_automatic=True)
    gateway = FixGateway(settings_for(tmp_path), cluster=cluster.client)
    await gateway.start()
    trader = Trader(gateway.address, "CLIENT1")
    await trader.client.start()

    def disk_is_full(self):
        raise StoreError("no space left on device")

    monkeypatch.setattr(
        "replicated_exchange.gateway.fix.session_layer.store.SessionStore.flush", disk_is_full
    )
    trader.enter("AAPL", 1, 5, "100.00")
    with pytest.raises(StoreError, match="no space"):
        await asyncio.wait_for(gateway.run(), DEADLINE_S)
    assert trader.reports == []
    monkeypatch.undo()
    await trader.client.stop()
    await gateway.close()


@pytest.mark.embedded
async def test_a_write_cut_short_by_a_full_disk_is_neither_sent_nor_lost(tmp_path, monkeypatch):
    cluster = FakeCluster(COMP_IDS, clock_ns=system.time_ns, is_automatic=True)
    gateway = FixGateway(settings_for(tmp_path), cluster=cluster.client)
    await gateway.start()
    trader = Trader(gateway.address, "CLIENT1")
    await trader.client.start()
    await trader.client.wait_logged_on()
    write = os.write

    def disk_is_full(file, data):
        if b"\x0135=8\x01" not in data:
            return write(file, data)  # what is shorter still finds room
        write(file, data[:40])
        raise OSError(errno.ENOSPC, "no space left on device")

    monkeypatch.setattr("os.write", disk_is_full)
    trader.enter("AAPL", 1, 5, "100.00")
    with pytest.raises(OSError, match="no space"):
        await asyncio.wait_for(gateway.run(), DEADLINE_S)
    await gateway.close()
    monkeypatch.undo()
    await trader.client.stop()
    assert trader.reports == []
    gateway = FixGateway(settings_for(tmp_path), cluster=cluster.client)
    await gateway.start()
    session = gateway._order_entry.sessions["CLIENT1"]
    stored = session.store.read_sent(1, session.fix.next_out - 1)
    assert [b"\x0135=8\x01" in message.frame for message in stored] == [False, True]
    await gateway.close()


@pytest.mark.embedded
async def test_a_gateway_whose_name_was_taken_stops(tmp_path):
    cluster = FakeCluster(COMP_IDS, clock_ns=system.time_ns, is_automatic=True)
    gateway = FixGateway(settings_for(tmp_path), cluster=cluster.client)
    await gateway.start()
    gateway._on_cluster_state(ConnectionState.REFUSED)
    with pytest.raises(RuntimeError, match="own id"):
        await gateway.run()
    await gateway.close()


@pytest.mark.embedded
async def test_a_gateway_with_an_empty_folder_begins_with_the_oldest_event_that_is_kept(tmp_path):
    cluster = FakeCluster(COMP_IDS, clock_ns=system.time_ns, is_automatic=True)
    begun_at = []
    for _ in range(2):
        gateway = FixGateway(settings_for(tmp_path), cluster=cluster.client)
        await gateway.start()
        begun_at.append(gateway._cluster.from_event_seq)
        await gateway.close()
    assert begun_at == [FROM_OLDEST_EVENT, len(cluster.events) + 1]


@pytest.mark.slow
async def test_a_client_that_does_not_read_costs_no_memory_and_gets_everything_later(tmp_path):
    cluster = FakeCluster(COMP_IDS, clock_ns=system.time_ns, is_automatic=True)
    settings = settings_for(tmp_path, write_buffer_bytes=20_000)
    gateway = FixGateway(settings, cluster=cluster.client)
    await gateway.start()
    client_socket = socket.socket()
    client_socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 14)
    client_socket.connect(gateway.address)
    client_socket.setblocking(False)
    reader, writer = await asyncio.open_connection(sock=client_socket, limit=1 << 14)
    writer.transport.pause_reading()
    encoder = FixEncoder("FIX.4.4", "CLIENT1", "EXCH")
    now = format_utc_timestamp(system.time_ns())
    writer.write(encoder.encode("A", "98=0\x01108=30\x01", 1, now))
    orders = 30_000
    for seq in range(2, orders + 2):
        body = f"11={seq}\x0155=AAPL\x0154=1\x0138=1\x0140=2\x0144=99.00\x0160={now}\x01"
        writer.write(encoder.encode("D", body, seq, now))
        if seq % 500 == 0:
            await writer.drain()
    entry = gateway._order_entry
    session = entry.sessions["CLIENT1"]
    await until(lambda: session.fix.next_out == orders + 2, "all orders accepted")
    connection = session.connection
    assert session.fix.backlog > 1_000, "the socket has taken everything: the test shows nothing"
    # The limit, and what one turn of the loop can make of the orders read in one go; in all there
    # are seven megabytes of reports.
    assert connection.transport.get_write_buffer_size() < 1_000_000
    writer.transport.resume_reading()
    decoder = FixDecoder()
    numbers = []
    async with asyncio.timeout(DEADLINE_S):
        while len(numbers) < orders + 1:
            messages = decoder.feed(await reader.read(1 << 16))
            assert all(message.get(43) is None for message in messages)
            numbers += [int(message.get(34)) for message in messages]
    assert numbers == list(range(1, orders + 2))
    writer.close()
    await gateway.close()


@pytest.mark.embedded
async def test_orders_may_name_only_the_currency_of_the_exchange(tmp_path):
    cluster = FakeCluster(COMP_IDS, clock_ns=system.time_ns, is_automatic=True)
    gateway = FixGateway(settings_for(tmp_path), cluster=cluster.client)
    await gateway.start()
    first, second = (Trader(gateway.address, comp_id) for comp_id in COMP_IDS[:2])

    async def answers():
        first.reports.clear()
        for code in ("USD", "EUR"):
            first.enter("AAPL", "1", 1, "100.00", (15, code))
        await until(lambda: len(first.reports) == 2, "both answers")
        by_id = {report.get(11): report.get(150) for report in first.reports}
        return [by_id[each] for each in first.asked[-2:]]

    await first.client.start()
    assert await answers() == ["0", "8"]
    cluster.currency = "EUR"
    await second.client.start()
    assert await answers() == ["8", "0"]
    for trader in (first, second):
        await trader.client.stop()
    await gateway.close()
