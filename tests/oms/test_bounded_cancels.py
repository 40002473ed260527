"""Mass cancels are bounded by what they visit, take turns by session, and wait for busy
instruments. The compiled core and Python stop at the same order."""

from random import Random

import pytest
from cancel_lab import GTC, GTD, SYMBOLS, MassCancels
from support.driver import CONTINUE, of_kind

from replicated_exchange.matching.types import BUY, SELL
from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import EventKind, RejectReason
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.state import cancels, open_orders
from replicated_exchange.oms.state.sessions import Session
from replicated_exchange.oms.state.work import JobKind
from replicated_exchange.oms.trading.work import STEPS


def joined(entries) -> list:
    return [event for events in entries for event in events]


@pytest.fixture
def small_budget(monkeypatch):
    """A search ends after 8 units: 4 windows of 25 orders, or one whose orders do not fit."""
    monkeypatch.setattr(cancels, "SEARCH_UNITS", 8)
    monkeypatch.setattr(cancels, "WINDOW", 25)


@pytest.fixture
def visits(monkeypatch):
    """The orders that Python's sessions have visited, by call."""
    counts, look_through = [], Session.look_through

    def counted(*arguments):
        window = look_through(*arguments)
        counts.append(window.visited)
        return window

    monkeypatch.setattr(Session, "look_through", counted)
    return counts


FIND_NOTHING = {
    "FIX, side": lambda market: market.cancel("A", side=SELL),
    "FIX, symbol": lambda market: market.cancel("A", "MSFT"),
    "OUCH, side": lambda market: market.numbered("A", "AAPL", SELL),
    "OUCH, group": lambda market: market.numbered("A", group=7),
    "OUCH, channel": lambda market: market.numbered("A", channel=3),
    "disconnect": lambda market: (Kind.CLOSE_SESSION, "A", "G"),
    "lost gateway": lambda market: (Kind.GATEWAY_LOST, "G"),
    "emergency close": lambda market: (Kind.SET_TRADING_STATE, "MSFT", 7, ""),
    "end of the day": lambda market: (Kind.END_DAY,),
}


@pytest.mark.parametrize("command", FIND_NOTHING.values(), ids=FIND_NOTHING)
def test_a_cancel_that_finds_nothing_visits_a_bounded_number_of_orders_per_entry(
    small_budget, visits, command
):
    market = MassCancels()
    market.apply((Kind.OPEN_SESSION, "A", "G", True, False))
    market.rest("A", 600, tif=GTC)
    market.apply(command(market))
    total = 0
    while market.state.cancels.waiting:
        assert 0 < sum(visits) <= 100
        total += sum(visits)
        visits.clear()
        market.apply(CONTINUE)
    assert (total + sum(visits), market.open_orders("A")) == (600, 600)


@pytest.mark.slow
def test_forty_cancels_that_find_nothing_delay_only_their_own_session():
    market = MassCancels()
    market.rest("A", 3_000)
    market.rest("B", 300)
    own = [market.numbered("A", group=7) for _ in range(40)]
    entries = market.entries(*own, market.cancel("B"))
    answered = [n for n, each in enumerate(entries) if of_kind(each, EventKind.ORDERS_CANCELED)]
    assert answered[0] <= 4
    assert len(entries) > 100
    answers = of_kind(joined(entries), EventKind.MASS_CANCELED)
    assert [(each[3], each[5]) for each in answers] == [(each[3], 0) for each in own]
    assert (market.open_orders("A"), market.open_orders("B")) == (3_000, 0)


def test_new_cancels_that_use_all_room_do_not_stop_a_waiting_one():
    market = MassCancels()
    market.rest("B", 400)
    market.apply(market.cancel("B"))
    for _ in range(4):
        market.now_ns += 10**9  # C has paid for its last mass cancel
        market.rest("C", 200)
        market.apply(market.cancel("C"), CONTINUE)
    assert (market.open_orders("B"), market.open_orders("C")) == (0, 0)


@pytest.mark.parametrize("request_of", [MassCancels.cancel, MassCancels.numbered])
def test_a_session_with_too_many_waiting_cancels_is_rejected(monkeypatch, request_of):
    monkeypatch.setattr(cancels, "WAITING_MAX", 3)
    market = MassCancels()
    market.rest("A", 500)
    *_, events = (market.apply(request_of(market, "A")) for _ in range(4))
    refused = decode(events[-1])
    assert (refused.reason, refused.found) == (RejectReason.TOO_MANY_MASS_CANCELS, 3)
    assert len(market.state.cancels.waiting) == 3
    assert len(market.apply(request_of(market, "B"))) == 1
    market.entries(CONTINUE)
    assert market.apply(request_of(market, "A"))[0][5] == 0


@pytest.mark.slow
def test_cancels_that_the_exchange_repeats_do_not_fill_the_queue(small_budget):
    market = MassCancels()
    market.rest("A", 1_000, tif=GTC)
    market.rest("B", 3_000, tif=GTD, expires_ns=10)
    market.now_ns = 10
    for _ in range(6):
        market.apply((Kind.OPEN_SESSION, "A", "G", True, False), (Kind.CLOSE_SESSION, "A", "G"))
        market.apply((Kind.CLOCK_TICK,))
    assert len(market.state.cancels.waiting) == 2
    assert len(of_kind(joined(market.entries(CONTINUE)), EventKind.SESSION_CLOSED)) == 1
    assert (market.open_orders("A"), market.open_orders("B")) == (1_000, 0)


def test_sessions_without_orders_count_as_visits(small_budget):
    market = MassCancels([f"S{number}" for number in range(100)])
    market.rest("S99", 3)
    entries = market.entries((Kind.SET_TRADING_STATE, "", 7, ""))
    assert (len(entries), market.open_orders("S99")) == (13, 0)


@pytest.mark.parametrize("plain", [300, 2_000])
def test_pegged_orders_go_first_wherever_they_are_among_the_orders(plain):
    market = MassCancels()
    market.rest("A", plain)
    market.rest("A", 5, peg=1)
    canceled = of_kind(joined(market.entries(market.cancel("A"))), EventKind.ORDER_CANCELED)
    assert len(canceled) == plain + 5
    assert {each[3] for each in canceled[:200]} >= set(range(plain + 1, plain + 6))


WAIT_FOR_AAPL = {
    "request": lambda market: market.cancel("A"),
    "disconnect": lambda market: (Kind.CLOSE_SESSION, "A", "G"),
    "kill switch": lambda market: (Kind.SET_STATUS, Scope.SESSION, "A", "", Status.HALTED),
    "expiry": lambda market: (Kind.CLOCK_TICK,),
}


@pytest.mark.parametrize("command", WAIT_FOR_AAPL.values(), ids=WAIT_FOR_AAPL)
def test_orders_of_a_busy_instrument_are_canceled_when_it_is_free(monkeypatch, command):
    market = MassCancels()
    market.apply((Kind.OPEN_SESSION, "A", "G", True, False))
    expires = {"tif": GTD, "expires_ns": 50} if command(market) == (Kind.CLOCK_TICK,) else {}
    for symbol in ("MSFT", "AAPL", "MSFT", "AAPL"):
        market.rest("A", 150, symbol, **expires)
    market.now_ns, last_ns = 50, 60

    def keep_busy(state, symbol, cursor, room):
        if state.last_time_ns >= last_ns:
            return [], None
        state.work.spend(state.last_time_ns, room)
        return [], cursor

    monkeypatch.setitem(STEPS, JobKind.SETTLE, keep_busy)
    for state in market.states:
        state.work.waiting[int(JobKind.SETTLE), "AAPL"] = ()
        state.listings["AAPL"].busy_jobs = 1
    events = market.apply(command(market))
    while market.now_ns < last_ns - 1:
        events += market.apply(CONTINUE)
    answers = EventKind.ORDERS_CANCELED, EventKind.SESSION_CLOSED
    assert {each[5] for each in of_kind(events, EventKind.ORDER_CANCELED)} == {"MSFT"}
    assert (market.open_orders("A"), [each for each in events if each[0] in answers]) == (300, [])
    events = joined(market.entries(CONTINUE))
    assert market.open_orders("A") == 0
    assert all(600 in each for each in events if each[0] in answers)


@pytest.mark.parametrize("seed", range(3))
def test_the_index_of_open_orders_agrees_with_a_plain_search(monkeypatch, seed):
    monkeypatch.setattr(open_orders, "_BLOCK", 8)
    random, market = Random(seed), MassCancels()
    for _ in range(120):
        market.rest("A", random.randint(1, 4), random.choice(SYMBOLS), random.choice((BUY, SELL)))
        session = market.state.sessions["A"]
        orders = list(session.open_orders.values())
        for order in random.sample(orders, random.randint(0, min(3, len(orders)))):
            name = f"C{market.number()}"
            market.apply(
                (Kind.CANCEL_ORDER, "A", 1, name, order.cl_ord_id, order.symbol, order.side)
            )
        after, through, most = (random.randrange(300) for _ in range(3))
        symbol, side = random.choice(("", *SYMBOLS)), random.choice((0, BUY, SELL))
        seen = [each for each in session.open_orders.values() if after < each.order_id <= through]
        seen = seen[:most]
        fit = [o.order_id for o in seen if symbol in ("", o.symbol) and side in (0, o.side)]
        expected = fit, len(seen), seen[-1].order_id if seen else 0
        for state in market.states:
            window = state.sessions["A"].look_through(after, through, most, symbol, side)
            assert window == expected
