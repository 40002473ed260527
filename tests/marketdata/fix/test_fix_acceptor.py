"""The sessions of a market-data gateway on real sockets, with two publishers for a cluster."""

from __future__ import annotations

import asyncio
import socket
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest
from multicast_lab import a_lab, losing, nothing, until

from replicated_exchange.cluster.client import ConnectionState
from replicated_exchange.cluster.gaps import Gap
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.admission.passwords import hash_password
from replicated_exchange.cluster.settings import Address
from replicated_exchange.gateway.fix.market_data.acceptor import Acceptor
from replicated_exchange.gateway.fix.market_data.session import UnstoredConnection
from replicated_exchange.gateway.fix.session_layer.settings import (
    FixGatewaySettings,
    FixSessionSettings,
)
from replicated_exchange.harness.fix_subscriber import FixSubscriber, subscription
from replicated_exchange.marketdata.depth import MarketDepth
from replicated_exchange.marketdata.fix import follower
from replicated_exchange.marketdata.fix.follower import FeedFollower
from replicated_exchange.marketdata.instrument_details import details_page
from replicated_exchange.marketdata.message_store import MessageStore
from replicated_exchange.oms.price import format_price
from replicated_exchange.oms.state.trading_state import DayStatistics
from replicated_exchange.protocols.fix_dictionary import FIX42, FIX44, FIX50SP2

SESSIONS = (
    FixSessionSettings(comp_id="MD1"),
    FixSessionSettings(comp_id="MD2"),
    FixSessionSettings(comp_id="LOCKED", password_hash=hash_password("secret")),
    FixSessionSettings(comp_id="LIMITED", max_messages_per_s=2),
)
INTERRUPTED = "35=5|58=Market data was interrupted; log on and subscribe again"


@pytest.fixture(autouse=True)
def _short_intervals(monkeypatch):
    monkeypatch.setattr(follower, "POLL_S", 0.01)
    monkeypatch.setattr(follower, "GAP_S", 0.05)


@asynccontextmanager
async def a_gateway(folder, silent_after_ms=60_000, **keys):
    loop, anywhere, clients = asyncio.get_running_loop(), Address("127.0.0.1", 0), []
    settings = FixGatewaySettings(
        bind=anywhere,
        http_bind=anywhere,
        nodes={},
        data_dir=folder / "gateway",
        sessions={each.comp_id: each for each in SESSIONS},
        **keys,
    )
    async with a_lab(folder) as lab:
        lab.cluster.set_ready()
        lab.publish(0)
        lab.publish(40)
        acceptor = Acceptor(settings, clock_ns=system.time_ns, call_soon=loop.call_soon)
        application = acceptor.application = FeedFollower(
            lab.cluster, [1, 2], lab.lines, silent_after_ms=silent_after_ms, max_waiting_trades=9999
        )
        await application.start()
        server = await loop.create_server(lambda: UnstoredConnection(acceptor), *anywhere)
        address = Address(*server.sockets[0].getsockname())

        async def connect(comp_id="MD1", logon="141=Y", version=FIX44, next_out=1):
            clients.append(client := FixSubscriber(comp_id, version))
            client.next_out = next_out
            await client.connect(address, logon)
            await until(lambda: client.heard or client.is_closed, "the Logon is answered")
            return client

        async def subscribe(comp_id="MD1"):
            await until(lambda: application.is_open, "the gateway has books")
            client = await connect(comp_id)
            client.send(subscription("a", ["AAPL"]))
            await client.hears("35=W")
            return client

        try:
            await until(lambda: application.is_open, "the gateway has books")
            yield SimpleNamespace(lab=lab, acceptor=acceptor, connect=connect, subscribe=subscribe)
            assert [problem for client in clients for problem in client.problems] == []
        finally:
            server.close()
            for client in clients:
                client.close()
            acceptor.close()
            await application.close()
            await asyncio.sleep(0)


async def has_the_book(lab, client):
    listing = lab.flow.machine.state.listings["AAPL"]
    wanted = [[(format_price(p), *rest) for p, *rest in listing.depth(side, 99)] for side in (1, 2)]
    assert any(wanted)
    book = client.books["a", "AAPL"]
    await until(lambda: [book.levels("0"), book.levels("1")] == wanted, "the books are equal")


def trades_since(lab, first):
    depth = MarketDepth(100_000)
    messages = lab.all_messages()
    depth.apply(messages[: first - 1])
    before = len(depth.book("AAPL").trades())
    depth.apply(messages[first - 1 :])
    return [each.match_number for each in reversed(depth.book("AAPL").trades())][before:]


@pytest.mark.embedded
async def test_logons(tmp_path):
    async with a_gateway(tmp_path) as gateway:
        late = await gateway.connect(logon="", next_out=7)
        assert "ResetSeqNumFlag(141)=Y" in (await late.hears("35=5|34=1")).get(58)
        for version in (FIX44, FIX42):  # each connection has its own numbers and version
            client = await gateway.connect(logon="", version=version)
            await client.hears(f"8={version.begin_string}|35=A|34=1")
            assert (await gateway.connect()).is_closed, "it is connected already"
            client.send("35=5")
            await client.hears("35=5|34=2")
        for comp_id, logon in (("NOBODY", ""), ("LOCKED", ""), ("LOCKED", "554=wrong")):
            assert (await gateway.connect(comp_id, logon)).heard == []
        await (await gateway.connect("LOCKED", "554=secret")).hears("35=A")


@pytest.mark.embedded
async def test_orders_and_too_many_requests_are_rejected(tmp_path):
    async with a_gateway(tmp_path) as gateway:
        client = await gateway.connect("LIMITED")
        client.send("35=D|11=a|55=AAPL|54=1|38=1|40=1|60=20240102-09:30:00")
        for _ in range(8):
            client.send("35=e|324=s|55=AAPL|263=0")
        await client.hears("35=j|372=D|380=3")
        await client.hears("35=j|372=e|380=0")
        assert "kept exceeding" in (await client.hears("35=5")).get(58)


@pytest.mark.embedded
async def test_a_client_that_rejects_the_update_time_gets_its_answers_in_its_own_form(tmp_path):
    async with a_gateway(tmp_path) as gateway:
        for has_time in (True, False, True):  # the next connection starts with the last form
            client = await gateway.connect(version=FIX50SP2)
            client.send(subscription("a", ["AAPL"]))
            client.send(subscription("b", ["MSFT"]).replace("263=1", "263=0"))
            for name in "ab":
                assert (779 in (await client.hears(f"35=W|262={name}")).tags) == has_time
            for seq in (2, 3):
                client.send(f"35=3|45={seq}|371=779|372=W|373={2 if has_time else 1}")
            for name, seq in (("b", 4), ("a", 5)):
                assert (779 in (await client.hears(f"35=W|34={seq}|262={name}")).tags) != has_time
            client.problems.clear()  # our own dictionary requires it
            client.send("35=5")
            await client.hears("35=5")


@pytest.mark.embedded
async def test_a_resend_request_gets_a_gap_fill_and_then_the_whole_book(tmp_path):
    async with a_gateway(tmp_path) as gateway:
        client = await gateway.subscribe()
        await gateway.lab.publish_many(5)
        await has_the_book(gateway.lab, client)
        client.send("35=2|7=2|16=0")
        await until(lambda: len(client.matching("35=W")) == 2, "the book comes again")
        fill, full = client.heard[-2:]
        assert [fill.get(tag) for tag in (35, 34, 123, 36)] == ["4", "2", "Y", full.get(34)]
        client.next_out = 1
        client.send("35=A|98=0|108=30|141=Y")  # restarts the numbers, and keeps the subscription
        await until(lambda: len(client.matching("35=A|34=1")) == 2, "the Logon is answered")
        await gateway.lab.publish_many(5)
        await has_the_book(gateway.lab, client)


@pytest.mark.embedded
async def test_lost_datagrams_are_requested_and_no_trade_is_missed(tmp_path):
    async with a_gateway(tmp_path) as gateway:
        lab = gateway.lab
        client, first = await gateway.subscribe(), lab.position
        for node_id, sender in lab.senders.items():
            sender.lose = losing(0.6, node_id)
        await lab.publish_many(30)
        wanted = trades_since(lab, first)
        assert len(wanted) > 5
        await until(lambda: client.books["a", "AAPL"].match_numbers == wanted, "all trades arrive")
        await has_the_book(lab, client)
        assert any(request[0] == "messages" for _, request in lab.cluster.asked)


@pytest.mark.embedded
async def test_a_client_that_does_not_read_costs_no_memory_and_catches_up(tmp_path):
    async with a_gateway(tmp_path, write_buffer_bytes=4_096) as gateway:
        lab = gateway.lab
        slow, fast, first = await gateway.subscribe(), await gateway.subscribe("MD2"), lab.position
        peer = gateway.acceptor.clients["MD1"]
        for end, option in ((peer.connection, socket.SO_SNDBUF), (slow, socket.SO_RCVBUF)):
            end.transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, option, 32_768)
        slow.transport.pause_reading()
        for _ in range(2_000):
            slow.send(subscription("once", ["AAPL"], kind="263=0"))
        await until(lambda: not peer.has_room, "the buffers are full")
        for _ in range(30):
            lab.publish(10)
            await has_the_book(lab, fast)
        assert peer.fix.next_out < 2_000
        assert peer.connection.transport.get_write_buffer_size() < 200_000
        slow.transport.resume_reading()
        await has_the_book(lab, slow)
        wanted = trades_since(lab, first)
        await until(lambda: slow.books["a", "AAPL"].match_numbers == wanted, "all trades arrive")
        assert len(slow.matching("35=X")) < len(fast.matching("35=X"))


@pytest.mark.embedded
async def test_a_silent_exchange_is_reported_and_so_is_its_return(tmp_path):
    async with a_gateway(tmp_path, silent_after_ms=200) as gateway:
        lab, client = gateway.lab, await gateway.subscribe()
        for sender in lab.senders.values():
            sender.lose = lambda _: True
        await lab.publish_many(3)
        await has_the_book(lab, client)  # from the nodes alone
        lab.cluster.wrong_answer = "no answer"
        await client.hears("35=B|148=Market data is delayed")
        assert "the exchange does not answer" in gateway.acceptor.application.problem
        lab.cluster.wrong_answer, lab.cluster.state = None, ConnectionState.SEARCHING
        asked = len(lab.cluster.asked)
        await until(lambda: len(lab.cluster.asked) > asked + 10, "the gateway has polled again")
        problem = gateway.acceptor.application.problem
        assert "the exchange does not answer" in problem, "no leader has accepted its position"
        lab.cluster.set_ready()
        await client.hears("35=B|148=Market data is current again")


@pytest.mark.embedded
async def test_a_deaf_gateway_serves_but_is_not_ready_and_a_quiet_market_is_no_fault(tmp_path):
    async with a_gateway(tmp_path, silent_after_ms=200) as gateway:
        lab, application = gateway.lab, gateway.acceptor.application
        await asyncio.sleep(10)
        assert application.problem == ""
        lab.senders[1].lose = lambda _: True
        await asyncio.sleep(10)
        assert application.problem == "", "one line is enough"
        lab.senders[2].lose = lambda _: True
        await until(lambda: "both lines have been silent" in application.problem, "it is deaf")
        client = await gateway.subscribe()
        await lab.publish_many(3)
        await has_the_book(lab, client)
        lab.senders[1].lose = nothing
        await until(lambda: not application.problem, "it is ready")
        assert client.matching("35=B") == []


@pytest.mark.embedded
async def test_a_delay_does_not_end_at_a_missing_message(tmp_path, monkeypatch):
    monkeypatch.setattr(follower, "GAP_S", 60)
    async with a_gateway(tmp_path) as gateway:
        lab, client = gateway.lab, await gateway.subscribe()
        run = gateway.acceptor.application._run
        lab.cluster.state, lab.cluster.wrong_answer = ConnectionState.SEARCHING, "no answer"
        run.hub.set_delay("a test")
        run.receiver.announce(lab.position + 1)
        lab.cluster.state, asked = ConnectionState.READY, len(lab.cluster.asked)
        await until(lambda: len(lab.cluster.asked) > asked + 10, "the gateway has polled again")
        assert run.hub.delay
        lab.publish(10)
        await client.hears("35=B|148=Market data is current again")


@pytest.mark.parametrize("cause", ["deleted", "restored", "inconsistent"])
@pytest.mark.embedded
async def test_a_feed_that_cannot_continue_ends_all_sessions(tmp_path, cause):
    async with a_gateway(tmp_path) as gateway:
        lab, client = gateway.lab, await gateway.subscribe()
        for sender in lab.senders.values():
            sender.lose = lambda _: True
        position = lab.position
        if cause == "inconsistent":
            again = next(each for each in reversed(lab.all_messages()) if each[:1] == b"A")
            gateway.acceptor.application._run.receiver.fill(position, [again, again])
        else:
            lab.publish(30)
            for node_id, publisher in lab.publishers.items():
                if cause == "restored":  # the last five messages that the gateway has are undone
                    publisher.feed.gaps.add(Gap(position - 6, position + 1_000))
                    publisher.feed.next_sequence_number = position + 1_000
                publisher._store.close()
                publisher._store = MessageStore(
                    tmp_path / f"empty-{node_id}", "TEST000001", 1 << 16
                )
                publisher._store.begin_at(publisher.feed.next_sequence_number)
                publisher._opened.callback(publisher._store.close)
        for sender in lab.senders.values():
            sender.lose = nothing
        await client.hears(INTERRUPTED)
        client = await gateway.subscribe()
        await lab.publish_many(5)
        await has_the_book(lab, client)


@pytest.mark.embedded
async def test_a_gateway_rests_until_a_logon_and_then_has_books_and_statistics(tmp_path):
    async with a_gateway(tmp_path) as gateway:
        lab, application = gateway.lab, gateway.acceptor.application
        receiver, market = application._run.receiver, application._run.hub.market
        await lab.publish_unread(receiver)
        assert application.gauges()["feed_sequence"][1] == lab.position - 1
        await lab.publish_unread(receiver)
        client = await gateway.subscribe()
        assert receiver.next_sequence_number == lab.position
        day = DayStatistics(details_page(lab.flow.machine.state, 0, 1).rows[0].day)
        assert market.listed["AAPL"].day.volume == day.volume > 0
        assert await lab.is_read_at_once(receiver)
        await has_the_book(lab, client)
        assert receiver.counters.requests == 0
