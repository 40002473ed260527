"""The compiled core makes and reads ITCH as the Python reference does."""

from __future__ import annotations

import socket
from dataclasses import asdict
from random import Random

import pytest
from order_flow import OrderFlow
from support.seeds import seeds
from test_publisher import a_publisher

from replicated_exchange import native
from replicated_exchange.cluster.interface import NodeRole
from replicated_exchange.marketdata.arrivals import Arrivals
from replicated_exchange.marketdata.depth import MarketDepth
from replicated_exchange.marketdata.feed import ItchFeed
from replicated_exchange.marketdata.message_store import MessageStore, scan
from replicated_exchange.marketdata.receiver import Arbitrator
from replicated_exchange.marketdata.trades import TradeTape
from replicated_exchange.native.events import PackedEvents
from replicated_exchange.oms.events import Liquidity, OrderExecuted
from replicated_exchange.protocols import itch50, moldudp64
from replicated_exchange.protocols.binaryfile import BinaryFileError, frame, unframe

pytestmark = pytest.mark.skipif(not native.IS_COMPILED, reason=native.WHY_NOT)


def packed(batch):
    events = PackedEvents()
    events.extend(batch.events)
    return batch._replace(events=events)


def feed_of(seed, batches=60):
    flow, feed = OrderFlow(seed), ItchFeed()
    messages = feed.messages(flow.opening())
    for _ in range(batches):
        messages += feed.messages(flow.batch(20))
    return messages


def blocks_of(messages):
    blocks = native.core.Blocks()
    for message in messages:
        blocks.append(message)
    return blocks


def outcome(work):
    try:
        return work()
    except ValueError as error:
        return type(error), str(error)


@pytest.mark.parametrize("seed", range(5))
def test_packed_events_make_the_same_messages(seed):
    flow, ours, reference = OrderFlow(seed), ItchFeed(), ItchFeed()
    types = set()
    for batch in (flow.opening(), *(flow.batch(30) for _ in range(40))):
        messages = ours.messages(packed(batch))
        assert list(messages) == reference.messages(batch)
        types |= {message[:1] for message in messages}
    assert types >= {b"A", b"D", b"E", b"U", b"R"} | ({b"X"} if seed < 3 else set())
    assert ours.snapshot() == reference.snapshot()


@pytest.mark.parametrize("role", [NodeRole.LEADER, NodeRole.STANDBY, NodeRole.FOLLOWER])
async def test_packed_events_are_published_and_stored_alike(tmp_path, role):
    """The batches pass midnight, and the larger ones need several datagrams."""
    flow = OrderFlow(1)
    batches = [flow.opening(), *(flow.batch(size) for size in (1, 0, 300, 5) * 8)]
    batches[20:] = [
        each._replace(time_ns=each.time_ns + itch50.NS_PER_DAY) for each in batches[20:]
    ]
    results = []
    for name, form in (("core", packed), ("python", lambda batch: batch)):
        async with a_publisher(tmp_path / name) as (publisher, sender):
            publisher.on_role(role)
            for batch in batches:
                publisher.on_batch(form(batch))
            state = publisher.snapshot()
        results.append((sender.datagrams, state, [*scan(tmp_path / name)]))
    assert results[0] == results[1]
    assert len(results[0][2]) > 1_000


def test_the_core_makes_all_messages_of_plain_orders():
    flow, feed, messages = OrderFlow(1), ItchFeed(), native.core.Blocks()
    feed.messages(flow.opening())
    events = PackedEvents()
    events.extend(flow.batch(500).events)
    end = native.core.itch_messages(1, feed._stocks, feed._locates, messages, events, 0)
    assert (end, len(messages) > 200) == (len(events), True)


@pytest.mark.parametrize("seed", seeds(range(40)))
def test_books_and_errors_of_a_damaged_feed_are_the_same(seed, monkeypatch):
    random, messages = Random(seed), feed_of(seed % 3, 15)
    if seed > 2:
        place = random.randrange(len(messages) // 2, len(messages))
        damaged = bytearray(messages[place])
        damaged[random.randrange(len(damaged))] ^= 1 << random.randrange(8)
        messages[place] = bytes(damaged[: random.choice((None, None, None, -1, 3))])
    ours = MarketDepth()
    monkeypatch.setattr(native, "IS_COMPILED", False)
    reference, tapes = MarketDepth(), (TradeTape(), TradeTape())
    ours.write_to(tapes[0])
    reference.write_to(tapes[1])
    said = outcome(lambda: ours.apply(blocks_of(messages) if seed % 2 else messages))
    assert said == outcome(lambda: reference.apply(messages))
    assert ours.next_sequence_number == reference.next_sequence_number
    assert [order[1:] for order in ours.orders()] == [order[1:] for order in reference.orders()]
    for each in (ours, reference):
        each.take_in_trades()
    assert vars(tapes[0]) == vars(tapes[1])
    for symbol in ours.symbols:
        one, other = ours.book(symbol), reference.book(symbol)
        assert (one.bids(), one.asks(3), one.trades()) == (
            other.bids(),
            other.asks(3),
            other.trades(),
        )


def test_blocks_are_framed_and_split_alike(monkeypatch):
    messages = [b"", b"a", b"b" * 300, b"c" * 65_535]
    framed = frame(messages)
    cuts = [(framed[:end], start) for end in (0, 1, 2, 4, 5, 6, 400, None) for start in (0, 2, 3)]
    ours = [outcome(lambda cut=cut: unframe(*cut)) for cut in cuts]
    with pytest.raises(BinaryFileError):
        frame([b"d" * 65_536])
    monkeypatch.setattr(native, "IS_COMPILED", False)
    assert frame(messages) == framed
    assert ours == [outcome(lambda cut=cut: unframe(*cut)) for cut in cuts]


@pytest.mark.parametrize("liquidity", Liquidity)
def test_each_liquidity_makes_the_same_message_and_trade(liquidity, monkeypatch):
    flow, feeds = OrderFlow(1), (ItchFeed(), ItchFeed())
    opening, batch = flow.opening(), flow.batch(300)
    start, _ = (feed.messages(opening) for feed in feeds)
    executions = [OrderExecuted(*each) for each in batch.events if each[0] == 2]
    batch = batch._replace(events=[each._replace(liquidity=int(liquidity)) for each in executions])
    messages = list(feeds[0].messages(packed(batch)))
    assert messages == feeds[1].messages(batch)
    ours = MarketDepth()
    monkeypatch.setattr(native, "IS_COMPILED", False)
    reference = MarketDepth()
    assert outcome(lambda: ours.apply(start + messages)) == outcome(
        lambda: reference.apply(start + messages)
    )
    for one, other in zip(ours.books, reference.books, strict=True):
        assert (one.trades(), one.volume) == (other.trades(), other.volume)


def test_blocks_are_a_sequence():
    messages = [b"", b"a", b"b" * 300, b"c" * 65_535]
    blocks = blocks_of(messages)
    assert (list(blocks), blocks[-2], frame(blocks)) == (messages, messages[2], frame(messages))
    for part in (slice(1, 3), slice(2, None), slice(3, 1), slice(-9, 9)):
        assert list(blocks[part]) == messages[part]
    with pytest.raises(IndexError):
        blocks[4]
    with pytest.raises(ValueError, match="65,535"):
        blocks.append(b"d" * 65_536)


@pytest.mark.parametrize("max_payload", [0, 40, 61, 100, 1_400, 60_000])
def test_blocks_are_cut_into_the_same_datagrams(max_payload):
    messages, session = feed_of(1, 10), moldudp64.session_field("S")
    ours = outcome(lambda: moldudp64.encode_data(session, 7, blocks_of(messages), max_payload))
    assert ours == outcome(lambda: moldudp64.encode_data(session, 7, messages, max_payload))


@pytest.mark.parametrize("seed", range(30))
def test_joined_datagrams_give_the_stream_and_the_counts_of_single_ones(seed):
    """Datagrams are lost, repeated, exchanged and damaged."""
    random, session = Random(seed), moldudp64.session_field("S")
    datagrams = moldudp64.encode_data(session, 1, feed_of(seed % 3, 10), 300)
    for _ in range(seed % 6):
        place = random.randrange(len(datagrams))
        damaged = bytearray(datagrams[place])
        damaged[random.randrange(min(24, len(damaged)))] ^= 1 << random.randrange(8)
        other = (bytes(damaged), datagrams[place][: random.randrange(60)], datagrams[place] + b"x")
        datagrams.insert(place, random.choice((*other, *datagrams[max(0, place - 2) : place + 2])))
    streams = [], []
    ours, reference = (
        Arbitrator("S", lambda _, new, stream=stream: stream.extend(new), clock_ns=lambda: 1)
        for stream in streams
    )
    sender, receiver = socket.socketpair(type=socket.SOCK_DGRAM)
    with sender, receiver:
        for start in range(0, len(datagrams), 8):
            for datagram in datagrams[start : start + 8]:
                sender.send(datagram)
                reference.receive("A", datagram)
            arguments = receiver.fileno(), 5, session, itch50.LENGTH_OF_FIRST_BYTE
            while (run := native.core.receive_datagrams(*arguments))[0] or run[3] is not None:
                if run[0]:
                    ours.receive_run("A", *run[:3])
                if run[3] is not None:
                    ours.receive("A", run[3])
    assert streams[0] == streams[1]
    assert len(streams[0]) > 100
    assert asdict(ours.counters) == asdict(reference.counters)


def test_blocks_are_stored_and_timed_alike(tmp_path, monkeypatch):
    found = []
    for is_compiled in (True, False):
        monkeypatch.setattr(native, "IS_COMPILED", is_compiled)
        chance, folder = Random(1), tmp_path / str(is_compiled)
        store, arrivals = MessageStore(folder, "DAY1"), Arrivals(iter(range(1_000)).__next__)
        for _ in range(100):
            messages = [chance.randbytes(40)] * chance.choice((0, 1, 2, 256, 257))
            arrivals.note(store.next_sequence_number, len(messages))
            store.append(blocks_of(messages))
        numbers = range(1, store.next_sequence_number + 1, 50)
        read = [(store.read(number, 2, 1_000), arrivals.time_ns(number)) for number in numbers]
        store.close()
        found.append((read, [path.read_bytes() for path in sorted(folder.iterdir())]))
    assert found[0] == found[1]
