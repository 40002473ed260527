"""Re-requests over UDP, and the live tape that uses them."""

from __future__ import annotations

import asyncio
import itertools
import socket
from dataclasses import replace
from ipaddress import ip_network
from pathlib import Path
from typing import Any

import pytest
from multicast_lab import LOOPBACK, a_lab, a_server, free_lines, losing, run, until

from replicated_exchange.cluster.settings import Address
from replicated_exchange.embedded.ports import free_port
from replicated_exchange.marketdata.message_store import MessageStore
from replicated_exchange.marketdata.receiver import GATHER_S, FeedReceiver
from replicated_exchange.marketdata.rerequest import (
    BURST_S,
    BUSY_SHARE,
    BYTES_BURST_S,
    RateLimiter,
    ReRequestClient,
    ReRequestServer,
)
from replicated_exchange.marketdata.settings import ServerSettings
from replicated_exchange.marketdata.tools.tape import live
from replicated_exchange.protocols import moldudp64
from replicated_exchange.protocols.moldudp64 import DataPacket

SESSION = moldudp64.session_field("DAY1")


def a_rerequest_server(
    folder: Path, count: int = 200, rate: int = 1_000, **limits: Any
) -> ReRequestServer:
    store = MessageStore(folder / "store", "DAY1")
    store.append([b"message %d" % number for number in range(1, count + 1)])
    return ReRequestServer("DAY1", store, ServerSettings(rerequests_per_s=rate, **limits))


def ask(server: ReRequestServer, request: bytes, now_s: float = 0.0) -> DataPacket | None:
    answer = server.answer(request, "10.0.0.1", now_s)
    if answer is None:
        return None
    assert len(answer) <= moldudp64.MAX_PAYLOAD
    packet = moldudp64.decode_downstream(answer)
    assert isinstance(packet, DataPacket)
    return packet


def test_an_answer_is_one_datagram_and_the_rest_is_asked_for_again(tmp_path: Path) -> None:
    server = a_rerequest_server(tmp_path)
    found: list[bytes] = []
    while len(found) < 200:
        packet = ask(server, moldudp64.encode_request(SESSION, len(found) + 1, 65_535))
        assert packet is not None
        assert packet.sequence_number == len(found) + 1
        found += packet.messages
    assert found == [b"message %d" % number for number in range(1, 201)]
    assert server.counters.answered > 1
    assert server.counters.messages == 200


def test_no_more_is_sent_than_was_asked_for(tmp_path: Path) -> None:
    packet = ask(a_rerequest_server(tmp_path), moldudp64.encode_request(SESSION, 199, 2))
    assert packet == ("DAY1", 199, [b"message 199", b"message 200"])


def test_garbage_other_sessions_and_numbers_not_published_get_no_answer(tmp_path: Path) -> None:
    server = a_rerequest_server(tmp_path)
    other = moldudp64.session_field("DAY2")
    good = moldudp64.encode_request(SESSION, 1, 1)
    for garbage in (
        b"",
        bytes(20),
        good[:-1],
        good + b"x",
        moldudp64.encode_request(SESSION, 1, 0),
    ):
        assert ask(server, garbage) is None
    assert ask(server, moldudp64.encode_request(other, 1, 1)) is None
    assert ask(server, moldudp64.encode_request(SESSION, 201, 1)) is None
    assert ask(server, moldudp64.encode_request(SESSION, 2**64 - 1, 65_535)) is None
    counters = server.counters
    assert (counters.malformed, counters.other_session, counters.not_published) == (5, 1, 2)
    assert counters.answered == 0


def test_a_source_gets_so_many_answers_per_second_and_others_still_get_theirs(
    tmp_path: Path,
) -> None:
    server = a_rerequest_server(tmp_path, rate=10)
    request = moldudp64.encode_request(SESSION, 1, 1)
    answers = [ask(server, request, now_s=1.0) for _ in range(30)]
    assert sum(answer is not None for answer in answers) == 10
    assert server.counters.rate_limited == 20
    assert server.answer(request, "10.0.0.2", 1.0) is not None
    assert ask(server, request, now_s=1.05) is None
    assert ask(server, request, now_s=1.2) is not None


def test_answers_from_files_get_a_part_of_the_time(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    old = {"is"}
    monkeypatch.setattr(MessageStore, "is_in_memory", lambda store, number: not old)
    clock = itertools.count(step=0.001)  # each answer takes a millisecond
    monkeypatch.setattr(
        "replicated_exchange.marketdata.rerequest.system.monotonic", lambda: next(clock)
    )
    server = a_rerequest_server(tmp_path)
    request = moldudp64.encode_request(SESSION, 1, 1)
    answered = [
        server.answer(request, f"10.0.0.{number % 250}", now_s / 1_000) is not None
        for now_s in range(2_000)
        for number in range(5)
    ]
    assert 2_000 * BUSY_SHARE <= sum(answered) <= 2_000 * BUSY_SHARE + 1_000 * BURST_S + 1
    old.clear()
    assert server.answer(request, "10.0.1.1", 2.0) is not None, "recent messages are free"


def test_no_number_of_sources_makes_a_limit_forget_one() -> None:
    limiter = RateLimiter(10, buckets=256)
    assert [limiter.allow("10.0.0.1", 1.0) for _ in range(11)] == [True] * 10 + [False]
    answered = sum(limiter.allow(f"10.1.{n // 250}.{n % 250}", 1.0) for n in range(10_000))
    assert answered <= 255 * 10, "one bucket is empty"
    assert not limiter.allow("10.0.0.1", 1.0)
    assert limiter.allow("10.0.0.1", 1.2)


def test_forged_sources_draw_no_more_than_a_limit_of_bytes_together(tmp_path: Path) -> None:
    server = a_rerequest_server(tmp_path, rerequest_bytes_per_s=200_000)
    request = moldudp64.encode_request(SESSION, 1, 65_535)

    def drawn(now_s: float) -> int:
        answers = [
            server.answer(request, f"10.1.{n // 250}.{n % 250}", now_s) for n in range(5_000)
        ]
        return sum(map(len, filter(None, answers)))

    at_once = drawn(1.0)
    assert 0 < at_once <= 200_000 * BYTES_BURST_S + moldudp64.MAX_PAYLOAD
    assert server.counters.rate_limited > 4_000
    later = sum(drawn(1.0 + tenth / 10) for tenth in range(1, 11))
    assert 190_000 <= later <= 200_000 + 10 * moldudp64.MAX_PAYLOAD


def test_only_the_networks_of_members_are_answered_when_they_are_named(tmp_path: Path) -> None:
    """Over a socket: 127.0.0.1 is a member, 127.0.0.2 is not."""

    async def test() -> None:
        server = a_rerequest_server(tmp_path, rerequest_networks=[ip_network("127.0.0.1/32")])
        server.start(Address(LOOPBACK, 0))
        request = moldudp64.encode_request(SESSION, 1, 1)
        member, stranger = (socket.socket(type=socket.SOCK_DGRAM) for _ in range(2))
        for asking, host in ((stranger, "127.0.0.2"), (member, LOOPBACK)):
            asking.bind((host, 0))
            asking.setblocking(False)
            asking.sendto(request, server.address)
        answer = await asyncio.get_running_loop().sock_recv(member, 2_000)
        assert moldudp64.decode_downstream(answer) == DataPacket("DAY1", 1, [b"message 1"])
        with pytest.raises(BlockingIOError):
            stranger.recv(2_000)
        assert (server.counters.answered, server.counters.not_allowed) == (1, 1)
        member.close()
        stranger.close()
        server.close()

    run(test)


def test_a_member_fills_its_gaps_over_udp(tmp_path: Path) -> None:
    async def test() -> None:
        async with a_lab(tmp_path) as lab, a_server(lab) as server:
            received: list[bytes] = []

            def on_messages(first: int, messages: list[bytes]) -> None:
                assert first == len(received) + 1
                received.extend(messages)

            lab.publish(0)
            await lab.publish_many(30)

            def on_answer(first: int, messages: list[bytes]) -> None:
                receiver.fill(first, messages)

            client = ReRequestClient(lab.lines.session, on_answer)
            await client.start(server.rerequests.address)
            receiver = FeedReceiver(lab.lines, on_messages=on_messages, request=client.request)
            await receiver.start()
            for node_id in (1, 2):
                lab.senders[node_id].lose = losing(0.3, node_id)
            await lab.publish_many(60)
            await until(lambda: len(received) == lab.position - 1, "every message")
            assert received == lab.all_messages()
            assert receiver.counters.filled > 0
            assert server.rerequests.counters.answered > 0
            await receiver.close()
            client.close()

    run(test)


def test_a_server_that_is_not_there_is_no_error(tmp_path: Path) -> None:
    async def test() -> None:
        client = ReRequestClient("DAY1", lambda *_: pytest.fail("nobody could answer"))
        await client.start(Address(LOOPBACK, free_port()))
        for number in range(1, 20):
            client.request(number, 1)
            await asyncio.sleep(0)
        client.close()

    run(test)


def test_the_live_tape_begins_at_the_first_message_of_the_day_when_asked_to(
    tmp_path: Path,
) -> None:
    async def test() -> None:
        async with a_lab(tmp_path) as lab, a_server(lab) as server:
            lab.publish(0)
            await lab.publish_many(50)
            found = []
            async for sequence, message in live(
                lab.lines, rerequest=server.rerequests.address, start_at=1
            ):
                found.append((sequence, message))
                if sequence == 100:
                    await lab.publish_many(30)
                if sequence == lab.position - 1:
                    break
            assert found == list(enumerate(lab.all_messages(), 1))

    run(test)


def test_the_live_tape_begins_now_and_leaves_out_what_nobody_can_fill(tmp_path: Path) -> None:
    async def test() -> None:
        async with a_lab(tmp_path) as lab:
            lab.publish(0)
            stream = live(lab.lines)
            first = asyncio.ensure_future(anext(stream))
            while not first.done():
                await lab.publish_many(1)
            sequence, message = await first
            assert sequence > 8
            assert message == lab.all_messages()[sequence - 1]
            for sender in lab.senders.values():
                sender.lose = lambda _: True
            lab.publish(50)
            for sender in lab.senders.values():
                sender.lose = lambda _: False
            lost_up_to = lab.position
            found = [sequence]
            lab.publish(50)
            while found[-1] < lab.position - 1:
                sequence, message = await anext(stream)
                assert message == lab.all_messages()[sequence - 1]
                found.append(sequence)
            assert found == sorted(set(found))
            assert lost_up_to in found
            assert lost_up_to - 1 not in found
            await stream.aclose()  # type: ignore[attr-defined]

    run(test)


def test_a_group_that_cannot_be_joined_is_an_error_at_start() -> None:
    async def test() -> None:
        lines = replace(free_lines(), interface="192.0.2.1")
        receiver = FeedReceiver(lines, on_messages=lambda *_: None)
        with pytest.raises(OSError, match="No such device"):
            await receiver.start()

    run(test)


def test_a_receiver_that_pauses_reads_on_later_and_loses_nothing(tmp_path: Path) -> None:
    async def test() -> None:
        async with a_lab(tmp_path) as lab, a_server(lab) as server:
            server.books.receiver.pause()
            lab.publish(0)
            await lab.publish_many(20)
            await asyncio.sleep(0)
            assert server.books.receiver.next_sequence_number == 1
            server.books.receiver.resume()
            await until(
                lambda: server.books.receiver.next_sequence_number == lab.position, "every message"
            )

    run(test)


def test_a_receiver_gathers_only_while_its_lines_are_busy(tmp_path: Path) -> None:
    async def test() -> None:
        async with a_lab(tmp_path) as lab:
            deliveries: list[list[bytes]] = []
            receiver = FeedReceiver(
                lab.lines, on_messages=lambda _, new: deliveries.append(list(new)), gathers=True
            )

            async def is_read_at_once() -> bool:
                await until(lambda: receiver.next_sequence_number == lab.position, "all messages")
                lab.publish(10)
                await asyncio.sleep(GATHER_S / 100)
                return receiver.next_sequence_number == lab.position

            await receiver.start()
            lab.publish(0)
            assert await is_read_at_once()
            await lab.publish_many(100)
            assert receiver.next_sequence_number < lab.position
            receiver.pause()
            await asyncio.sleep(3 * GATHER_S)
            assert receiver.next_sequence_number < lab.position
            receiver.resume()
            await lab.publish_many(100)
            await asyncio.sleep(20 * GATHER_S)
            assert await is_read_at_once()
            assert list(itertools.chain(*deliveries)) == lab.all_messages()
            await receiver.close()

    run(test)


def test_a_request_for_messages_that_wait_at_the_lines_is_answered(tmp_path: Path) -> None:
    async def test() -> None:
        async with a_lab(tmp_path) as lab, a_server(lab) as server:
            lab.publish(0)
            assert server.books.store.next_sequence_number < lab.position
            request = moldudp64.encode_request(lab.lines.session.encode(), lab.position - 1, 1)
            answer = server.rerequests.answer(request, LOOPBACK, 1.0)
            assert answer is not None
            assert answer.endswith(lab.all_messages()[-1])

    run(test)
