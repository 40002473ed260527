"""The feed over SoupBinTCP: the server on real sockets, and the client library."""

from __future__ import annotations

import asyncio
import io
import socket
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
import uvloop
from glimpse_lab import trading
from multicast_lab import Lab, a_lab, a_server, losing, run, until
from order_flow import assert_same_books
from prometheus_client import generate_latest
from support.client_certificates import NAME, ClientCertificates

from replicated_exchange.cluster.gaps import Gap
from replicated_exchange.cluster.server.admission.passwords import hash_password
from replicated_exchange.exchange.commands.market.tape import _over_tcp
from replicated_exchange.exchange.config.file import parse
from replicated_exchange.marketdata.depth import MarketDepth
from replicated_exchange.marketdata.glimpse_client import fetch_snapshot
from replicated_exchange.marketdata.http.web import Pages
from replicated_exchange.marketdata.server import MarketDataServer
from replicated_exchange.marketdata.stream_client import StreamError, read_stream
from replicated_exchange.protocols import soupbintcp
from replicated_exchange.protocols.soupbintcp import Direction, Packet, PacketReader


class Client(asyncio.Protocol):
    """Keeps every packet that it gets, and sends nothing by itself."""

    def __init__(self) -> None:
        self.packets: list[Packet] = []
        self.messages: list[bytes] = []
        self.is_closed = False
        self._reader = PacketReader(Direction.SERVER_TO_CLIENT)

    def connection_made(self, transport: Any) -> None:
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        for kind, payload in self._reader.feed(data):
            if kind == b"S":
                self.messages.append(payload)
            else:
                self.packets.append((kind, payload))

    def connection_lost(self, exc: Exception | None) -> None:
        self.is_closed = True

    @property
    def first(self) -> int:
        kind, payload = self.packets[0]
        assert kind == b"A", self.packets
        return soupbintcp.decode_login_accepted(payload).sequence_number

    async def has_all(self, lab: Lab) -> None:
        expected = lab.all_messages()[self.first - 1 :]
        await until(lambda: len(self.messages) >= len(expected), "every message has come")
        assert self.messages == expected

    async def ending(self) -> list[tuple[str, str]]:
        await until(lambda: self.is_closed, "the server has closed")
        return [(kind.decode(), text.decode()) for kind, text in self.packets if kind not in b"AH"]


@asynccontextmanager
async def logged_in(
    server: MarketDataServer,
    number: int,
    session: str = "",
    password: str = "password",
    **more: Any,
) -> AsyncIterator[Client]:
    """A client with a small receive buffer, once it has an answer."""
    plain = socket.socket()
    plain.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
    plain.connect(server.stream.listener.address)
    transport, client = await asyncio.get_running_loop().create_connection(Client, sock=plain)
    transport.write(soupbintcp.encode_login_request("GLIMPS", password, session, number, **more))
    try:
        await until(lambda: bool(client.packets), "an answer")
        yield client
    finally:
        transport.abort()


async def caught_up(lab: Lab, server: MarketDataServer) -> None:
    await until(lambda: server.books.receiver.next_sequence_number == lab.position, "caught up")


def test_each_number_gives_the_feed_from_there_while_both_lines_lose(tmp_path: Path) -> None:
    async def test() -> None:
        async with trading(tmp_path) as (lab, server):
            now = lab.position
            for node_id, sender in lab.senders.items():
                sender.lose = losing(0.3, node_id)
            async with (
                logged_in(server, 0) as current,
                logged_in(server, now, "TEST000001") as next_one,
                logged_in(server, 1) as from_start,
            ):
                await lab.publish_many(40)
                async with logged_in(server, 57) as late:
                    await lab.publish_many(40)
                    clients = (current, next_one, from_start, late)
                    assert [each.first for each in clients] == [now, now, 1, 57]
                    assert current.packets[0][1].startswith(b"TEST000001")
                    for client in clients:
                        await client.has_all(lab)
                    assert server.stream.readers() == {"live": 4, "behind": 0, "stalled": 0}
                    pages = Pages(
                        server.books,
                        server.ticks,
                        server.rerequests.counters,
                        server.glimpse.counters,
                        server.stream,
                    )
                    metrics = generate_latest(pages).decode()
                    assert 'exchange_marketdata_itch_readers{state="live"} 4.0' in metrics
                    assert 'exchange_marketdata_itch_total{outcome="accepted"} 4.0' in metrics

    run(test)


def test_a_snapshot_and_the_stream_give_the_books(tmp_path: Path) -> None:
    async def test() -> None:
        async with trading(tmp_path) as (lab, server):
            snapshot = await fetch_snapshot(server.glimpse.listener.address, "GLIMPS", "password")
            await lab.publish_many(50)
            depth = MarketDepth()
            depth.apply(snapshot.messages)
            async with logged_in(server, snapshot.next_sequence_number) as client:
                await client.has_all(lab)
                depth.apply(client.messages)
            assert_same_books(depth, lab.flow.machine)

    run(test)


def test_messages_from_before_the_start_come_from_a_node_that_answers(tmp_path: Path) -> None:
    async def test() -> None:
        async with a_lab(tmp_path) as lab:
            lab.publish(0)
            await lab.publish_many(30, 200)
            async with a_server(lab) as server:
                older = lab.position - 1
                await lab.publish_many(20)
                lab.cluster.asked.clear()
                async with logged_in(server, 1) as client:
                    await client.has_all(lab)
                assert older > 2_000
                assert server.stream.counters.fetched_messages >= older
                assert (2, ["messages", "TEST000001", 1, 2_000]) in lab.cluster.asked
                await lab.kill(2)
                async with logged_in(server, 5) as client:
                    await client.has_all(lab)

    run(test)


def test_each_refusal_gives_its_reason(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("replicated_exchange.marketdata.stream.LOGIN_WAIT_S", 0)

    async def test() -> None:
        async with a_lab(tmp_path) as lab:
            lab.publish(0)
            await lab.publish_many(20)
            async with a_server(lab) as server:

                async def answer(*login: Any) -> list[tuple[str, str]]:
                    async with logged_in(server, *login) as client:
                        return await client.ending()

                assert await answer(1, "", "guess") == [("J", "A")]
                text = "The session is TEST000001, not OTHER. A blank name also selects it"
                assert await answer(1, "OTHER") == [("+", text), ("J", "S")]
                for number in (lab.position + 1, (1 << 64) - 1):
                    text = f"Message {number} is in the future: the next message is {lab.position}"
                    assert await answer(number) == [("+", text), ("J", "S")]
                lab.cluster.wrong_answer = {"first": 30}
                (_, text), rejected = await answer(29)
                assert text.startswith("Message 29 is no longer kept: the oldest is 30. Take a")
                assert rejected == ("J", "S")
                lab.cluster.wrong_answer = "no node answers"
                for number in (29, lab.position + 1):
                    [(kind, text)] = await answer(number)
                    assert (kind, text[-12:]) == ("+", "Log in again")

    run(test)


def test_a_login_waits_for_a_process_that_is_behind_its_client(tmp_path: Path) -> None:
    async def test() -> None:
        async with trading(tmp_path) as (lab, server):
            wanted = lab.position + 3
            asyncio.get_running_loop().call_later(0.1, lab.publish, 50)
            async with logged_in(server, wanted) as client:
                assert client.first == wanted
                await client.has_all(lab)

    run(test)


def test_a_replay_ends_with_the_reason_when_its_messages_are_deleted(tmp_path: Path) -> None:
    async def test() -> None:
        async with a_lab(tmp_path) as lab:
            lab.publish(0)
            async with a_server(lab) as server:
                for publisher in lab.publishers.values():
                    publisher._messages = lambda *_: []
                async with logged_in(server, 2) as client:
                    [(kind, text)] = await client.ending()
                assert (kind, text[:28]) == ("+", "Message 2 is no longer kept.")
                assert server.stream.counters.overtaken == 1

    run(test)


@pytest.mark.slow
def test_a_reader_that_pauses_costs_little_holds_nobody_up_and_misses_nothing(
    tmp_path: Path,
) -> None:
    async def test() -> None:
        async with (
            trading(tmp_path) as (lab, server),
            logged_in(server, 0) as slow,
            logged_in(server, 0) as quick,
        ):
            slow.transport.pause_reading()
            connection = next(iter(server.stream._connections))
            sending = connection._transport.get_extra_info("socket")
            sending.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 14)
            while lab.position < connection.next_number + 3_000:
                await lab.publish_many(1, 500)
                await caught_up(lab, server)
            await quick.has_all(lab)
            assert server.stream.readers() == {"live": 1, "behind": 0, "stalled": 1}
            assert connection._transport.get_write_buffer_size() <= 256 << 10
            slow.transport.resume_reading()
            await slow.has_all(lab)
            await until(lambda: server.stream.readers()["live"] == 2, "it is live again")

    run(test, uvloop.new_event_loop)


def test_a_replay_that_waits_for_a_node_holds_up_no_other_reader(tmp_path: Path) -> None:
    async def test() -> None:
        async with a_lab(tmp_path) as lab:
            lab.publish(0)
            async with a_server(lab) as server:
                stored_from, may_answer = lab.position, asyncio.Event()

                async def hold_old_messages() -> None:
                    if lab.cluster.asked[-1][1][:3] == ["messages", "TEST000001", 2]:
                        await may_answer.wait()

                lab.cluster.before_answer = hold_old_messages
                await lab.publish_many(20)
                async with logged_in(server, 2) as old, logged_in(server, stored_from) as recent:
                    await lab.publish_many(20)
                    await recent.has_all(lab)
                    assert old.messages == []
                    may_answer.set()
                    await old.has_all(lab)

    run(test)


def test_heartbeats_go_both_ways(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("replicated_exchange.marketdata.stream.TICK_S", 0.01)
    monkeypatch.setattr("replicated_exchange.marketdata.stream.HEARTBEAT_S", 0.1)

    async def test() -> None:
        async with (
            trading(tmp_path) as (_, server),
            logged_in(server, 0) as patient,
            logged_in(server, 0, heartbeat_timeout_ms=300) as silent,
        ):
            assert await silent.ending() == []
            assert server.stream.counters.timed_out == 1
            await until(lambda: patient.packets.count((b"H", b"")) >= 2, "heartbeats")
            connection = next(iter(server.stream._connections))
            heard_s = connection.heard_s
            patient.transport.write(soupbintcp.CLIENT_HEARTBEAT_PACKET)
            await until(lambda: connection.heard_s > heard_s, "the server has heard it")
            patient.transport.write(soupbintcp.LOGOUT_REQUEST_PACKET)
            assert await patient.ending() == []

    run(test)


@pytest.mark.parametrize("data", [b"\x00\x02Ux", b"\x00\x00", b"GET / HTTP/1.1\r\n"])
def test_a_reader_that_breaks_the_protocol_is_disconnected(tmp_path: Path, data: bytes) -> None:
    async def test() -> None:
        async with a_lab(tmp_path) as lab, a_server(lab) as server, logged_in(server, 0) as client:
            client.transport.write(data)
            assert await client.ending() == []
            assert (server.stream.counters.malformed, server.stream.readers()["live"]) == (1, 0)

    run(test)


def test_a_restore_ends_the_session_and_the_next_login_passes_the_gap(tmp_path: Path) -> None:
    async def test() -> None:
        async with trading(tmp_path) as (lab, server), logged_in(server, 0) as live:
            before, gap, gaps = lab.all_messages(), Gap(lab.position - 1, 1_000_000), []
            for publisher in lab.publishers.values():
                publisher.feed._skip_to(gap.resumed)
                publisher._store.skip_to(gap.resumed)
            await lab.publish_many(5)
            (_, text), end = await live.ending()
            assert f"message 1000000 follows message {gap.kept}" in text
            assert end == ("Z", "")
            await caught_up(lab, server)
            after = lab.publishers[1]._store.read(gap.resumed, 1_000, 1 << 20)
            address = server.stream.listener.address
            stream = read_stream(address, "GLIMPS", "password", start_at=1, on_gap=gaps.append)
            async with aclosing(stream):
                found = [await anext(stream) for _ in before + after]
            assert found == [*enumerate(before, 1), *enumerate(after, gap.resumed)]
            assert gaps == [gap]
            with pytest.raises(StreamError, match=f"Your message {gap.kept + 1} is lost"):
                await anext(read_stream(address, "GLIMPS", "password", start_at=gap.kept + 2))

    run(test)


def test_the_client_logs_in_over_tls_with_a_hashed_password(
    tmp_path: Path, lab: ClientCertificates
) -> None:
    async def test() -> None:
        async with trading(
            tmp_path,
            tls_certificate=lab.tls.certificate,
            tls_key=lab.tls.private_key,
            password_hash=hash_password("Secret", is_caseless=True),
        ) as (feed, server):
            address = server.stream.listener.address
            tls = {"tls": lab.client(), "server_hostname": NAME}
            async with aclosing(
                read_stream(address, "glimps", "sEcReT", start_at=1, **tls)
            ) as read:
                expected = feed.all_messages()
                assert [(await anext(read))[1] for _ in expected] == expected
            with pytest.raises(StreamError, match="login refused: not authorized"):
                await anext(read_stream(address, "GLIMPS", "password", **tls))
            with pytest.raises(StreamError):
                await anext(read_stream(address, "GLIMPS", "secret"))  # without TLS

    run(test)


def test_the_tape_trusts_the_certificate_of_the_file_and_reads_the_password(
    tmp_path: Path, lab: ClientCertificates, monkeypatch: pytest.MonkeyPatch
) -> None:
    keys = {
        "tls_certificate": lab.tls.certificate,
        "tls_key": lab.tls.private_key,
        "password_hash": hash_password("Secret", is_caseless=True),
    }
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"secret\n")))

    async def test() -> None:
        async with trading(tmp_path, **keys) as (feed, server):
            section = {f"glimpse_{key}": str(value) for key, value in keys.items()}
            addresses = {"itch": str(server.stream.listener.address)}
            section["feed_session"] = feed.lines.session
            read = _over_tcp(parse({"addresses": addresses, "marketdata": section}))
            async with aclosing(read(3, print)) as messages:
                assert await anext(messages) == (3, feed.all_messages()[2])

    run(test)


def test_the_client_gives_up_on_a_server_that_stays_away(tmp_path: Path) -> None:
    async def test() -> None:
        async with trading(tmp_path) as (_, server):
            address = server.stream.listener.address
            stream = read_stream(address, "GLIMPS", "password", start_at=1, reconnect_s=0.1)
            await anext(stream)
        with pytest.raises(StreamError, match=f"ITCH at {address}"):
            async for _ in stream:
                pass

    run(test)


def test_a_login_ends_the_rest_of_the_process(tmp_path: Path) -> None:
    async def test() -> None:
        async with trading(tmp_path) as (lab, server):
            await lab.publish_unread(server.books.receiver)
            async with logged_in(server, 0) as client:
                assert client.first == lab.position
                assert await lab.is_read_at_once(server.books.receiver)
                await client.has_all(lab)
            await lab.publish_unread(server.books.receiver)

    run(test)
