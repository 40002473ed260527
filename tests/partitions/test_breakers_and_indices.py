"""Circuit breakers and indices over several partitions (docs/operate/partitions.md)."""

from __future__ import annotations

import random
from itertools import permutations

import pytest
from support.partitioned import BUY, SYMBOLS, UNIT, Partitioned
from support.seeds import seeds

from replicated_exchange.oms.accounts.corporate_action_entitlements import CASH_PER_UNIT, ActionKind
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import CircuitBreakerTripped, TradingState
from replicated_exchange.oms.events.codes import DELISTING_REASON
from replicated_exchange.oms.events.indices import Weighting
from replicated_exchange.oms.queries.indices import index_composition, index_levels, levels_answer

HALTED, TRADING, CALL = TradingState.HALTED, TradingState.TRADING, TradingState.AUCTION_CALL
CLOSED = TradingState.CLOSED
ACCOUNTS = {"ANN": ("house", 0)}


def trade_at(exchange, symbol, price):
    assert "OrderExecuted" in exchange.trade("ANN", symbol, BUY, 1_000, price)


def wait(exchange, seconds):
    for _ in range(seconds):
        exchange.advance(1)


def open_market(exchange):
    assert exchange.operate(0, Kind.SET_TRADING_STATE, "", TRADING, "") == ""
    wait(exchange, 1)
    return exchange


# --- circuit breakers ---


def with_breakers(count=3, weights=(1, 1, 2)):
    instruments = [
        {"symbol": each, "reference_price": "100.00", "price_band_bps": 9_000, "index_weight": n}
        for each, n in zip(SYMBOLS[3], weights, strict=True)
    ]
    levels = {f"breaker_level_{n}_bps": bps for n, bps in enumerate((700, 1_300, 2_000), 1)}
    return open_market(Partitioned(ACCOUNTS, count, instruments=instruments, protection=levels))


def states(exchange):
    listings = (each.state.listings.values() for each in exchange.services)
    return [each.trading_state for some in listings for each in some]


def trips(exchange):
    return [[e[2:] for e in log if isinstance(e, CircuitBreakerTripped)] for log in exchange.logs]


@pytest.mark.parametrize("count", [1, 3])
def test_a_breaker_trips_on_the_whole_index_and_ends_everywhere(count):
    exchange = with_breakers(count)
    trade_at(exchange, "NVDA", 73)
    wait(exchange, 3)
    assert states(exchange) == [TRADING] * 3
    trade_at(exchange, "AAPL", 99)
    wait(exchange, 1)
    assert (states(exchange), trips(exchange)) == ([HALTED] * 3, [[(1, 930_000)]] * count)
    exchange.check()
    for seconds, state in ((899, HALTED), (2, CALL), (61, TRADING), (5, TRADING)):
        exchange.advance(seconds)
        assert states(exchange) == [state] * 3
    assert [each.due_commands(exchange.now_ns + 10**10) for each in exchange.services] == [
        ()
    ] * count


def test_a_breaker_trips_without_home_and_a_late_partition_halts_only_for_the_rest():
    for away_s, state in ((100, HALTED), (1_000, TRADING)):
        exchange = with_breakers()
        exchange.down = {0}
        trade_at(exchange, "TSLA", 85)
        wait(exchange, 1)
        assert states(exchange) == [TRADING, HALTED, HALTED]
        exchange.advance(away_s)
        exchange.down = set()
        exchange.relay()
        wait(exchange, 2)
        assert (states(exchange)[0], exchange.state(0).breaker_level) == (state, 1)


@pytest.mark.parametrize("away", [0, 1])
def test_a_late_trip_does_not_undo_an_opening_by_an_operator(away):
    exchange = with_breakers()
    exchange.down = {away}
    trade_at(exchange, "TSLA", 50)
    wait(exchange, 1)
    assert states(exchange) == [TRADING if each == away else HALTED for each in range(3)]
    assert exchange.operate(0, Kind.RESUME_TRADING, "", "") == ""
    exchange.down = set()
    wait(exchange, 2)
    assert states(exchange) == [TRADING] * 3


def test_a_trip_survives_the_restore_of_its_partition():
    exchange = with_breakers()
    backup = exchange.backup(2)
    trade_at(exchange, "TSLA", 50)
    wait(exchange, 1)
    exchange.restore(2, backup)
    exchange.relay()
    assert states(exchange) == [HALTED] * 3


@pytest.mark.parametrize(("weight", "state"), [(1, TRADING), (0, HALTED)])
def test_no_breaker_trips_while_a_part_of_the_index_is_of_an_earlier_day(weight, state):
    exchange = with_breakers(weights=(1, 1, weight))
    exchange.down = {2}
    exchange.advance(86_400)
    trade_at(exchange, "AAPL", 70)
    wait(exchange, 11)
    assert states(exchange)[:2] == [state] * 2
    warnings = "".join(exchange.services[0].warnings(exchange.now_ns))
    assert ("partition 2 has not stated" in warnings) == bool(weight)
    exchange.down = set()
    wait(exchange, 3)
    assert states(exchange) == [HALTED] * 3


def test_a_scheduled_day_starts_without_the_fall_of_the_day_before():
    exchange, hour_ns = with_breakers(), 3_600 * 10**9

    def run_day(date: int, price: int) -> list[int]:
        phases = (exchange.now_ns + 10**9, TRADING), (exchange.now_ns + hour_ns, CLOSED)
        for number in range(3):
            exchange.apply(number, (Kind.SCHEDULE_TRADING_DAY, date, phases, ()))
        wait(exchange, 3)
        trade_at(exchange, "TSLA", price)
        wait(exchange, 2)
        found = [each.state.breaker_level for each in exchange.services]
        exchange.advance(3_600)
        exchange.advance(82_800)
        return found

    days = (20270301, 50), (20270302, 49), (20270303, 41)
    assert [run_day(*each) for each in days] == [[3] * 3, [0] * 3, [1] * 3]


# --- indices ---

MEMBERS = (("AAPL", 1_000, 0), ("NVDA", 3_000, 5_000), ("TSLA", 500, 0))


def add_index(exchange, name="VALUE", members=MEMBERS, **options):
    weighting = Weighting.PRICE if name == "PRICE" else Weighting.VALUE
    rows = tuple((each[0], 0, 0) for each in members) if name == "PRICE" else members
    terms = name, "", weighting, name == "TOTAL", 1_000 * UNIT, rows
    return exchange.operate(0, Kind.ADD_INDEX, *terms, **options)


def with_indices(count=3):
    exchange = open_market(Partitioned(ACCOUNTS, count))
    trade_at(exchange, "NVDA", 120)
    assert [add_index(exchange, name) for name in ("VALUE", "PRICE", "TOTAL")] == [""] * 3
    return exchange


def levels(exchange):
    return [each._replace(added_ns=0) for each in index_levels(exchange.state(0)).indices]


def act(exchange, symbol, action, new=0, old=1, cash=0):
    number, terms = (
        exchange.partition_of(symbol),
        (action, "", new, old, cash * UNIT * CASH_PER_UNIT),
    )
    assert exchange.operate(number, Kind.SET_TRADING_STATE, symbol, CLOSED, "", relays=False) == ""
    command = Kind.APPLY_CORPORATE_ACTION, symbol, *terms, True
    assert exchange.operate(number, *command, relays=False) == ""
    if action != ActionKind.EXPIRY:
        assert exchange.operate(number, Kind.RESUME_TRADING, symbol, "", relays=False) == ""


def delist(exchange, symbol):
    number = exchange.partition_of(symbol)
    assert exchange.operate(number, Kind.SET_STATUS, 0, "", symbol, 3) == ""
    assert exchange.operate(number, Kind.SET_TRADING_STATE, symbol, HALTED, DELISTING_REASON) == ""


STEPS = (
    lambda exchange: trade_at(exchange, "NVDA", 132),
    lambda exchange: act(exchange, "NVDA", ActionKind.SPLIT, 4),
    lambda exchange: trade_at(exchange, "AAPL", 104),
    lambda exchange: act(exchange, "NVDA", ActionKind.DIVIDEND, cash=1),
    lambda exchange: act(exchange, "TSLA", ActionKind.DIVIDEND, cash=40),
    lambda exchange: trade_at(exchange, "TSLA", 66),
    lambda exchange: exchange.operate(0, Kind.END_DAY),
    open_market,
    lambda exchange: exchange.operate(
        0, Kind.CHANGE_INDEX, "VALUE", None, 0, (("NVDA", 9_000, 0),), ("AAPL",), False
    ),
    lambda exchange: trade_at(exchange, "NVDA", 30),
    lambda exchange: exchange.advance(86_400),
    lambda exchange: act(exchange, "TSLA", ActionKind.EXPIRY, cash=70),
    lambda exchange: delist(exchange, "NVDA"),
)


def test_levels_divisors_and_closes_are_those_of_one_exchange():
    one, three = with_indices(1), with_indices()
    for place, step in enumerate(STEPS):
        for exchange in (one, three):
            step(exchange)
            wait(exchange, 2)
        assert levels(three) == levels(one), place
        members = [index_composition(each.state(0), "VALUE")[0].members for each in (one, three)]
        assert members[0] == members[1]
        three.check()
        for number in range(3):
            three.reload(number, three.backup(number))
    assert [each.members for each in levels(three)] == [0, 1, 1]


@pytest.mark.parametrize("first", [0, 1])
def test_the_close_has_the_last_trade_whichever_partition_closes_first(first):
    one, three = with_indices(1), with_indices()
    for exchange in (one, three):
        trade_at(exchange, "NVDA", 150)
        exchange.down = {1 - first} if exchange is three else set()
        exchange.advance(86_400, relays=False)
        exchange.down = set()
        exchange.relay()
        wait(exchange, 2)
    assert levels(three) == levels(one)


@pytest.mark.parametrize("seed", seeds(range(12)))
def test_splits_move_no_level_with_late_and_repeated_pages_and_restores(seed):
    chance, exchange = random.Random(seed), with_indices()
    pages, backups = [], [(number, exchange.backup(number)) for number in (0, 1)]
    for _ in range(80):
        choice = chance.random()
        if choice < 0.1:
            is_low = exchange.state(1).listings["NVDA"].mark_price < 100 * UNIT
            act(exchange, "NVDA", ActionKind.SPLIT, *((1, 2) if is_low else (2, 1)))
        elif choice < 0.35:
            exchange.advance(1, relays=False)
        elif choice < 0.97:
            source, target = chance.choice([*permutations((0, 1))])
            pages.append((target, exchange.page(source, target)))
            exchange.apply(*chance.choice(pages[-3:]))
        else:
            exchange.restore(*chance.choice(backups))
        assert {each.level for each in levels(exchange)} == {1_000 * UNIT}
    wait(exchange, 4)
    (nvda, *_) = index_composition(exchange.state(0), "VALUE")[0].members
    assert nvda.price == exchange.state(1).listings["NVDA"].mark_price
    assert nvda.price * nvda.shares == 120 * UNIT * 3_000
    assert not any(each.silent for each in levels(exchange))


def test_a_silent_partition_makes_its_indices_stale():
    exchange = with_indices()
    assert add_index(exchange, "OTHERS", MEMBERS[::2]) == ""
    wait(exchange, 8)
    assert {len(each) for each in levels_answer(exchange.state(0))[1]} == {9}
    exchange.down = {1}
    wait(exchange, 6)
    assert [each.silent for each in levels(exchange)] == [(1,), (1,), (1,), ()]
    assert "partition 1 has not stated" in add_index(exchange, "LATE")
    exchange.down = set()
    wait(exchange, 1)
    assert [each.silent for each in levels(exchange)] == [()] * 4


def test_a_partition_is_silent_again_when_no_index_needs_it():
    exchange = with_indices()
    assert "is an instrument" in add_index(exchange, "NVDA")
    for name in ("VALUE", "PRICE", "TOTAL"):
        assert exchange.operate(0, Kind.REMOVE_INDEX, name) == ""
    delist(exchange, "NVDA")
    assert "NVDA has ended" in add_index(exchange)
    wait(exchange, 2)
    assert [each.due_commands(exchange.now_ns + 10**10) for each in exchange.services] == [()] * 3


def test_a_split_elsewhere_drops_a_proposal_that_counts_its_shares():
    exchange = with_indices()
    assert exchange.operate(0, Kind.SET_APPROVALS, 2) == ""
    assert add_index(exchange, "ALL") == add_index(exchange, "FEW", MEMBERS[::2]) == ""
    split = Kind.APPLY_CORPORATE_ACTION, "NVDA", ActionKind.SPLIT, "", 2, 1, 0, True
    exchange.operate(1, Kind.SET_TRADING_STATE, "NVDA", CLOSED, "")
    exchange.operate(1, *split)
    assert exchange.operate(1, Kind.APPROVE_CHANGE, 1, True, operator="otto") == ""
    wait(exchange, 2)
    (number,) = exchange.state(0).proposals.waiting
    assert exchange.operate(0, Kind.APPROVE_CHANGE, number, True, operator="otto") == ""
    assert levels(exchange)[-1].name == "FEW"
