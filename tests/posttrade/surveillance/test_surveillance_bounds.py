"""The bounds on the memory of surveillance, with limits that a few thousand events exceed."""

import gc
from collections import Counter
from itertools import islice

import pytest
from surveillance_lab import BUY, FIRMS, FOR_A_CLIENT, FOR_THE_FIRM, Market, layer

from bench.surveillance import batches_of, crowd
from replicated_exchange.oms.events import EventKind
from replicated_exchange.posttrade.surveillance import checkpoints
from replicated_exchange.posttrade.surveillance.memory import Limits
from replicated_exchange.posttrade.surveillance.monitor import Monitor

TIGHT = Limits(
    events_per_cut=250,
    displayed=300,
    journal=400,
    orders=150,
    activities=120,
    past_orders=20,
    positions=100,
    pairs=40,
    purses=20,
    suspicions=5,
    clients=30,
    called=10,
)


@pytest.fixture(scope="module")
def batches():
    return list(islice(batches_of(crowd(accounts=300, instruments=3)), 6_000))


def follow(monitor, batches):
    for batch in batches:
        monitor.take(batch.time_ns, batch.events)
    return monitor


def check(memory):
    """The tables that refer to each other agree."""
    activities = list(memory.activities())
    assert {n: order for each in activities for n, order in each.resting.items()} == memory.orders
    for each in activities:
        orders = each.resting.values()
        assert each.shown == [sum(o.shown for o in orders if o.is_buy == buy) for buy in (0, 1)]
    levels = Counter()
    for book, key, shares in memory.displayed.values():
        levels[book, key] += shares
    books = memory.books.values()
    assert levels == {(book, key): size for book in books for key, size in book.shares.items()}
    assert all(sorted(book.shares) == book.keys[0] + book.keys[1] for book in books)


def test_each_table_is_within_its_limit_after_each_cut(batches):
    free = follow(Monitor(), batches).memory
    assert free.forgotten == 0
    assert all(size > getattr(TIGHT, name) for name, size in free.sizes().items()), free.sizes()
    monitor, cuts = Monitor(limits=TIGHT), 0
    for batch in batches:
        for event in batch.events:
            monitor.take(batch.time_ns, [event])
            if not monitor.memory.uncut_events:
                sizes, cuts = monitor.memory.sizes(), cuts + 1
                assert all(size <= getattr(TIGHT, name) for name, size in sizes.items()), sizes
                check(monitor.memory)
    assert cuts > 40
    assert monitor.memory.forgotten > 0


def test_hints_feints_and_slices_have_the_limit_of_suspicions():
    market = Market()
    market.call_the_opening()
    for name in FIRMS:
        market.cancel(market.enter(name, BUY, 5_000, 104.00))
    market.open()
    for name in "ANN", "BOB", "FUND":
        market.trade(name, "CROWD", 100, 100.00, memo=FOR_THE_FIRM)
        market.enter(name, BUY, 100, 99.00, memo=FOR_A_CLIENT)
    memory = follow(Monitor(), market.batches).memory
    tables = memory.hints, memory.feints, memory.slices
    assert min(map(len, tables)) > 2
    memory.cut(Limits(suspicions=2))
    assert max(map(len, tables)) <= 2


def reachable(memory):
    """The number of objects that the memory keeps alive, which no table's size shows."""
    seen, waiting = set(), [memory]
    while waiting:
        if id(each := waiting.pop()) not in seen and not isinstance(each, type | int | str):
            seen.add(id(each))
            waiting += gc.get_referents(each)
    return len(seen)


def test_forgotten_entries_are_not_kept_alive_by_others(batches):
    monitor, counts = Monitor(limits=TIGHT), []
    for start in range(0, 6_000, 2_000):
        follow(monitor, batches[start : start + 2_000]).memory.cut(TIGHT)
        counts.append(reachable(monitor.memory))
    assert counts[-1] < 1.2 * counts[0], counts


def test_a_restart_forgets_the_same_entries(batches):
    whole = follow(Monitor(limits=TIGHT), batches[:3_000]).memory
    stored = checkpoints.encode(follow(Monitor(limits=TIGHT), batches[:1_777]).memory)
    again = follow(Monitor(checkpoints.decode(stored), TIGHT), batches[1_777:3_000]).memory
    for table in "displayed", "orders", "pairs", "purses", "desks":
        assert list(getattr(again, table)) == list(getattr(whole, table))
    assert (again.sizes(), again.forgotten) == (whole.sizes(), whole.forgotten)


def test_the_oldest_parties_go_first_so_a_new_pattern_is_still_found():
    market = Market()
    for name in [each for each in FIRMS if each != "ANN"]:
        for _ in range(10):
            market.enter(name, BUY, 10, 99.00)
    market.wait(2)
    market.cancel(*layer(market))
    limits = Limits(events_per_cut=1, displayed=10, journal=5, orders=10, activities=3)
    monitor = follow(Monitor(limits=limits), market.batches)
    assert [(each.rule, each.accounts) for each in monitor.pending()] == [("layering", ["ANN"])]
    assert monitor.memory.forgotten > 100


@pytest.mark.parametrize("events_per_cut", [1, 2, 3, 5])
def test_a_cut_may_forget_everything_in_the_middle_of_a_pattern_or_a_trade(events_per_cut):
    market = Market()
    for _ in range(3):
        market.cancel(*layer(market))
        market.trade("BOB", "BOB", 1_000, 100.00)
        market.pay("BOB", 9_500)
    market.end_day()
    monitor = Monitor(limits=Limits(events_per_cut, *[0] * (len(Limits._fields) - 1)))
    for batch in market.batches:
        check(follow(monitor, [batch]).memory)
    assert any(e[0] == EventKind.ORDER_EXECUTED for each in market.batches for _, e in each.events)
    assert "layering" not in [each.rule for each in monitor.alerts + monitor.pending()]
