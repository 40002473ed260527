"""Which date a feed message is of."""

from __future__ import annotations

from order_flow import START_NS, OrderFlow

from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.marketdata.feed import DATES_KEPT, DatedMessage, FeedDates, ItchFeed
from replicated_exchange.oms import events as e
from replicated_exchange.oms.events import EventKind, SystemEventCode
from replicated_exchange.protocols.itch50 import NS_PER_DAY

DAY = START_NS // NS_PER_DAY


def starts(day: int) -> AppliedBatch:
    event = e.SystemEvent(EventKind.SYSTEM_EVENT, "", SystemEventCode.START_OF_MESSAGES)
    return AppliedBatch(0, 0, day * NS_PER_DAY + 5, 0, [event])


def test_the_feed_notes_each_new_date_and_each_start_of_a_day() -> None:
    feed = ItchFeed()
    feed.messages(OrderFlow(1).opening())
    assert feed.dates.since(1) == [DatedMessage(1, DAY, True)]
    number = feed.next_sequence_number
    feed.messages(starts(DAY))
    feed.messages(AppliedBatch(0, 0, (DAY + 3) * NS_PER_DAY, 0, []))
    feed.messages(starts(DAY + 3))
    assert feed.dates.since(2) == [
        DatedMessage(1, DAY, True),
        DatedMessage(number, DAY, True),
        DatedMessage(number + 1, DAY + 3, True),
    ]
    assert feed.dates.since(number) == feed.dates.since(2)[1:]


def test_the_dates_are_in_the_snapshot_and_one_without_them_is_read() -> None:
    feed, restored = ItchFeed(), ItchFeed()
    feed.messages(starts(DAY))
    state = feed.snapshot()
    restored.restore(state)
    assert restored.dates.since(1) == feed.dates.since(1)
    del state["dates"]
    restored.restore(state)
    restored.messages(starts(DAY + 1))
    assert restored.dates.since(1) == [DatedMessage(2, DAY + 1, True)]
    assert restored.dates.day_of(1) is None


def test_a_reader_merges_what_it_asks_for_again_and_again() -> None:
    entries = [DatedMessage(10 * at, at, at % 2 == 0) for at in range(1, 7)]
    theirs, ours = FeedDates(entries), FeedDates()
    ours.merge(theirs.since(35))
    assert ours.since(1)[0].number == 30
    ours.merge(theirs.since(1))
    assert ours.since(1) == entries
    assert [ours.day_of(number) for number in (9, 10, 19, 20, 999)] == [None, 1, 1, 2, 6]
    assert (ours.starts(45), ours.starts(5)) == ([40, 60], [20, 40, 60])


def test_the_table_is_bounded() -> None:
    dates = FeedDates()
    for number in range(1, DATES_KEPT + 10):
        dates.append(DatedMessage(number, number, False))
    assert (len(dates.since(1)), dates.last_day) == (DATES_KEPT, DATES_KEPT + 9)
