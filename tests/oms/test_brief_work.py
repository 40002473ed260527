"""WorkBriefly does the work of a tick in smaller pieces, with the same result."""

import pytest
from support.driver import SECOND_NS, Check, Driver, of_kind

from replicated_exchange.exchange.service.dates import date_in, next_date
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.state.price_protection_rules import NO_PROTECTION
from replicated_exchange.oms.trading.market_change_stages import SMALL_MARKET
from replicated_exchange.oms.trading.work import room_left

pytestmark = pytest.mark.slow

SYMBOLS = [f"S{number}" for number in range(SMALL_MARKET + 1)]


def market_with_bands_that_move(now_ns: int = 0) -> Driver:
    lab = Driver(now_ns=now_ns, check=Check.INVARIANTS, continues=True)
    instruments = [
        (name, 1 + at, 100, 1, 100_0000, 1_000, 10_000) for at, name in enumerate(SYMBOLS)
    ]
    lab.load(instruments, [("A", "FIRM", 10_000, 2**62), ("B", "OTHER", 10_000, 2**62)])
    lab.do(Kind.SET_PROTECTION, tuple(NO_PROTECTION), tuple((name, 500, 0, 0) for name in SYMBOLS))
    lab.open()
    sides = (("A", 1), ("B", 2))
    lab.run(*(lab.new_order(*side, 10, 103_0000, name) for name in SYMBOLS for side in sides))
    lab.now_ns += 60 * SECOND_NS
    return lab


@pytest.mark.parametrize("units", [40, 400])
def test_small_pieces_have_the_events_of_a_whole_tick(units):
    whole, brief = market_with_bands_that_move(), market_with_bands_that_move()
    expected = whole.do(Kind.CLOCK_TICK)
    pieces = [brief.apply((Kind.WORK_BRIEFLY, True, units))]
    while brief.has_work:
        pieces.append(brief.apply((Kind.WORK_BRIEFLY, False, units)))
    assert [event for piece in pieces for event in piece] == expected
    assert sum(event[0] == EventKind.PRICE_BAND_SET for event in expected) == len(SYMBOLS)
    assert max(map(len, pieces)) <= 1 + units // 20


def bands(events: list) -> list:
    return sorted(of_kind(events, EventKind.PRICE_BAND_SET))


def test_a_new_leader_continues_after_any_piece():
    whole, brief = market_with_bands_that_move(), market_with_bands_that_move()
    events = brief.apply((Kind.WORK_BRIEFLY, True, 400))
    assert brief.has_work
    while brief.has_work:
        brief.restart()
        events += brief.apply((Kind.WORK_BRIEFLY, False, 400))
    assert events == whole.do(Kind.CLOCK_TICK)


def test_midnight_between_two_pieces_loses_none_of_the_work():
    midnight_ns = 86_400 * SECOND_NS
    whole, brief = (market_with_bands_that_move(midnight_ns - 61 * SECOND_NS) for _ in range(2))
    for lab in (whole, brief):
        lab.run(date_in("UTC", lab.now_ns))
    expected, events = whole.do(Kind.CLOCK_TICK), brief.apply((Kind.WORK_BRIEFLY, True, 400))
    assert 0 < len(bands(events)) < len(bands(expected))
    whole.now_ns = brief.now_ns = midnight_ns
    expected += whole.run(next_date(whole.state, midnight_ns))
    events += brief.apply(next_date(brief.state, midnight_ns))
    while brief.has_work:
        events += brief.apply((Kind.WORK_BRIEFLY, False, 400))
    assert sorted(events) == sorted(expected)
    assert brief.state.dates.date == 19700102


def test_the_rest_of_the_budget_is_left_to_later_commands():
    lab = market_with_bands_that_move()
    lab.apply((Kind.WORK_BRIEFLY, True, 400))
    assert lab.has_work
    assert 2_500 < room_left(lab.state) <= 2_600
