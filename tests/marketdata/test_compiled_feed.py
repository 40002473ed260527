"""The compiled core makes and reads ITCH as the Python reference does."""

from __future__ import annotations

from random import Random

import pytest
from order_flow import OrderFlow

import native
from marketdata.depth import MarketDepth
from marketdata.feed import ItchFeed
from native.events import PackedEvents
from protocols.binaryfile import BinaryFileError, frame, unframe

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
        assert messages == reference.messages(batch)
        types |= {message[:1] for message in messages}
    assert types >= {b"A", b"D", b"E", b"U", b"R"} | ({b"X"} if seed < 3 else set())
    assert ours.snapshot() == reference.snapshot()


def test_the_core_makes_all_messages_of_plain_orders():
    flow, feed, messages = OrderFlow(1), ItchFeed(), []
    feed.messages(flow.opening())
    events = PackedEvents()
    events.extend([event for event in flow.batch(500).events if event[0] != 5])
    end = native.core.itch_messages(1, feed._stocks, feed._locates, messages, events, 0)
    assert (end, len(messages) > 200) == (len(events), True)


@pytest.mark.parametrize("seed", range(40))
def test_books_and_errors_of_a_damaged_feed_are_the_same(seed, monkeypatch):
    random, messages = Random(seed), feed_of(seed % 3, 15)
    if seed > 2:
        place = random.randrange(len(messages) // 2, len(messages))
        damaged = bytearray(messages[place])
        damaged[random.randrange(len(damaged))] ^= 1 << random.randrange(8)
        messages[place] = bytes(damaged[: random.choice((None, None, None, -1, 3))])
    ours = MarketDepth()
    monkeypatch.setattr(native, "IS_COMPILED", False)
    reference = MarketDepth()
    said = outcome(lambda: ours.apply(messages))
    assert said == outcome(lambda: reference.apply(messages))
    assert ours.next_sequence_number == reference.next_sequence_number
    assert [order[1:] for order in ours.orders()] == [order[1:] for order in reference.orders()]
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
