"""ItchFeed: a pure function of the events, and the whole truth about the books."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from order_flow import OrderFlow, assert_same_books

from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.marketdata.depth import MarketDepth
from replicated_exchange.marketdata.feed import _SIDES, TRADING_STATES, ItchFeed
from replicated_exchange.matching.types import Side
from replicated_exchange.oms.events import (
    AuctionCollarSet,
    AuctionIndicated,
    EventKind,
    InstrumentAdded,
    SystemEvent,
    SystemEventCode,
    TradingState,
)
from replicated_exchange.protocols import itch50, itch50_messages
from replicated_exchange.protocols.itch50_messages import LuldAuctionCollar, NetOrderImbalance


def batch_of(*events: tuple[object, ...]) -> AppliedBatch:
    return AppliedBatch(1, 1, 86_400_000_000_000 * 20_000 + 5, 1, list(events))


@pytest.mark.parametrize("seed", range(4))
def test_the_feed_alone_rebuilds_the_books_of_the_exchange(seed: int) -> None:
    flow, feed, depth = OrderFlow(seed), ItchFeed(), MarketDepth()
    for step in range(150):
        for message in feed.messages(flow.batch(10) if step else flow.opening()):
            depth.apply([message])
        assert depth.next_sequence_number == feed.next_sequence_number
        if step % 10 == 0:
            depth.check_invariants()
            assert_same_books(depth, flow.machine)
    trades = sum(len(book.trades()) for s in depth.symbols if (book := depth.book(s)) is not None)
    assert trades > 200, "the flow is too tame to prove anything"
    assert flow.machine.state.match_numbers.last == trades


@given(cuts=st.lists(st.integers(1, 40), min_size=1, max_size=10), seed=st.integers(0, 5))
@settings(max_examples=10)
def test_the_messages_do_not_depend_on_how_events_are_cut_into_batches(
    cuts: list[int], seed: int
) -> None:
    flow = OrderFlow(seed)
    opening, trading = flow.opening(), flow.batch(100)
    whole, in_pieces = ItchFeed(), ItchFeed()
    expected = whole.messages(opening) + whole.messages(trading)
    found = in_pieces.messages(opening)
    events, turn = list(trading.events), 0
    while events:
        size = cuts[turn % len(cuts)]
        piece, events = events[:size], events[size:]
        found += in_pieces.messages(trading._replace(events=piece))
        turn += 1
    assert found == expected
    assert in_pieces.next_sequence_number == whole.next_sequence_number == len(expected) + 1


def test_events_that_came_off_the_wire_as_plain_tuples_give_the_same_messages() -> None:
    flow = OrderFlow(1)
    batches = [flow.opening(), flow.batch(50)]
    named, plain = ItchFeed(), ItchFeed()
    for batch in batches:
        as_tuples = batch._replace(events=[tuple(event) for event in batch.events])
        assert named.messages(batch) == plain.messages(as_tuples)


def test_every_member_of_our_enumerations_has_its_character() -> None:
    assert set(itch50_messages.EventCode.__members__) == set(SystemEventCode.__members__)
    assert set(TRADING_STATES) == set(TradingState)
    assert set(_SIDES) == set(Side)


def test_the_time_stamp_counts_from_midnight_utc() -> None:
    [message] = ItchFeed().messages(
        batch_of(SystemEvent(EventKind.SYSTEM_EVENT, "", SystemEventCode.START_OF_MESSAGES))
    )
    assert itch50.decode(message).timestamp == 5


def test_the_collar_of_an_auction_is_told() -> None:
    collar = AuctionCollarSet(EventKind.AUCTION_COLLAR_SET, "", 7, "AAPL", 100, 80, 120, 1)
    [message] = ItchFeed().messages(batch_of(collar))
    assert itch50.decode(message) == LuldAuctionCollar(7, 0, 5, "AAPL", 100, 120, 80, 1)
    MarketDepth().apply([message])


def system_event(code: SystemEventCode) -> SystemEvent:
    return SystemEvent(EventKind.SYSTEM_EVENT, "", code)


def event_codes(feed: ItchFeed, code: SystemEventCode) -> str:
    return "".join(chr(message[-1]) for message in feed.messages(batch_of(system_event(code))))


def test_the_last_message_of_a_day_comes_once_and_on_that_day() -> None:
    feed, restored = ItchFeed(), ItchFeed()
    assert event_codes(feed, SystemEventCode.END_OF_SYSTEM_HOURS) == "EC"
    restored.restore(feed.snapshot())
    for each in (feed, restored):
        assert event_codes(each, SystemEventCode.END_OF_MESSAGES) == ""
        assert event_codes(each, SystemEventCode.START_OF_MESSAGES) == "O"
        assert each.next_sequence_number == 4


def test_an_imbalance_has_the_price_for_which_it_is_calculated() -> None:
    """700 shares would trade at 101.00 and 300 more are wanted there; the auction is held around
    99.00, and the variation is that from there."""
    indicated = AuctionIndicated(
        EventKind.AUCTION_INDICATED, "", 7, "AAPL", 700, 300, 101_0000, 99_0000, 6
    )
    [data] = ItchFeed().messages(batch_of(indicated))
    told = itch50.decode(data)
    assert isinstance(told, NetOrderImbalance)
    assert (told.paired_shares, told.imbalance_shares, told.imbalance_direction) == (700, 300, "B")
    assert told.current_reference_price == told.near_price == told.far_price == 101_0000
    assert told.price_variation_indicator == "2"


def test_a_locate_number_given_twice_stops_the_node() -> None:
    added = InstrumentAdded(EventKind.INSTRUMENT_ADDED, "", "AAPL", 1, 1, 100, 1_000_000)
    with pytest.raises(AssertionError, match="stock_locate 1"):
        ItchFeed().messages(batch_of(added, added._replace(symbol="MSFT")))
