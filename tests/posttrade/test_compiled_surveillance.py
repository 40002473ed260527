"""The core's books and counts of surveillance against the reference. Every scripted market of the
other tests runs both ways too (surveillance_lab.py)."""

import gc
import sys
from itertools import islice
from random import Random

import pytest
from random_conduct import play, play_damaged
from record_twins import fix_memo
from store_lab import history_of_exits
from support.seeds import seeds
from surveillance_lab import BUY, FIRMS, IOC, SELL, Market, layer
from surveillance_twins import Twins

from bench.surveillance import batches_of, crowd, packed
from replicated_exchange import native
from replicated_exchange.oms.events import EventKind, OrderExecuted
from replicated_exchange.posttrade.surveillance.facts import Activity
from replicated_exchange.posttrade.surveillance.judge import Judge
from replicated_exchange.posttrade.surveillance.memory import Limits
from replicated_exchange.posttrade.surveillance.monitor import Monitor

pytestmark = pytest.mark.skipif(not native.IS_COMPILED, reason=native.WHY_NOT)


def followed(batches, twins):
    for batch in batches:
        twins.take(batch.time_ns, batch.events)
    twins.check()
    return twins


@pytest.mark.parametrize("seed", seeds([1, 2, 4]))
def test_random_conduct_gives_the_same_alerts_and_memory(seed):
    twins = play(seed, 600)
    assert twins.reference.alerts
    assert twins.left < 0.3 * twins.events


@pytest.mark.parametrize(("seed", "steps"), [(1, 600), (13, 300)])  # 13 fills a negative size
def test_damaged_events_fail_both_or_neither(seed, steps):
    assert play_damaged(seed, steps) > 0


def test_a_crowd_loses_the_same_entries():
    limits = Limits(250, 300, 400, 150, 120, 20, 100, 40, 20, 5, 30, 10)
    twins = followed(islice(batches_of(crowd(300, 3)), 2_000), Twins(limits))
    assert twins.compiled.memory.forgotten > 1_000


def test_any_parties_give_the_same_client_codes():
    def with_memo(event):
        return (*event[:16], fix_memo(chance)) if event[0] == EventKind.ORDER_ACCEPTED else event

    chance = Random(1)
    commands = (list(map(with_memo, events)) for events in islice(crowd(30, 3), 2_000))
    assert len(set(followed(batches_of(commands), Twins()).compiled.memory.clients.values())) > 3


def test_linked_orders_show_the_same_shares():
    twins = followed(history_of_exits(), Twins())
    assert twins.left < 0.2 * twins.events


def drifting_market(seed, steps):
    """Parties trade, quote on one side or on both, and cancel, while the price follows trends and
    leaves their orders behind. Some distant orders are very large."""
    chance, market = Random(seed), Market()
    for rule in "layering", "spoofing":  # so that the screened conditions decide
        market.set(f"{rule}.depth_percent", 1)
    middle, trend, resting = 10_000, 1, []
    for _ in range(steps):
        party, side = chance.choice([*FIRMS][:3]), chance.choice((BUY, SELL))
        sign, draw = (1 if side == BUY else -1), chance.random()
        trend = -trend if chance.random() < 0.01 else trend
        middle += trend * chance.randrange(2)
        if draw < 0.4 and len(resting) < 20:
            behind = chance.choice((0, 1, 3, 8, 12, 20, 45, 60))
            shares = (
                chance.choice((10, 100, 100, 500)) if behind < 12 else chance.choice((100, 6_000))
            )
            resting.append(market.enter(party, side, shares, (middle - sign * behind) / 100))
        elif 0.4 <= draw < 0.7:
            market.enter(party, side, chance.choice((10, 100, 600)), (middle + sign * 5) / 100, IOC)
        elif resting:
            market.cancel(resting.pop(-1 - int(len(resting) * chance.random() ** 4)))
        events = market.batches[-1].events
        executions = (OrderExecuted(*e) for _, e in events if e[0] == EventKind.ORDER_EXECUTED)
        filled = {each.cl_ord_id for each in executions if not each.leaves_qty}
        resting = [name for name in resting if name not in filled]
        market.wait(chance.choice((0.001, 0.01, 0.1, 1, 5)))
    return market


@pytest.mark.parametrize("seed", seeds([1, 2]))
def test_drifting_prices_give_the_same_alerts_and_cases(seed):
    batches, twins, cases = drifting_market(seed, 2_500).batches, Twins(), set()
    for start in range(0, len(batches), 100):  # most cases end without an alert
        followed(batches[start : start + 100], twins)
        cases.update(*twins.reference.memory.cases.values())
    assert twins.reference.alerts
    assert len(cases) > 10


def test_sums_beyond_64_bits_and_events_that_come_twice():
    market = Market()
    market.trade("ANN", "BOB", 100, 100.00)
    twins = followed(market.batches, Twins())
    for monitor in twins.reference, twins.compiled:
        monitor.memory.pairs["ACME", "ANN", "BOB"].values[True] = (1 << 64) - 1
    market.batches.clear()
    market.trade("ANN", "BOB", 100, 100.00)
    followed([each for each in market.batches for _ in range(2)], twins)
    assert twins.compiled.memory.pairs["ACME", "ANN", "BOB"].values[True] > 1 << 64


def test_ordinary_orders_and_trades_reach_no_handler_and_no_rule(monkeypatch):
    market = Market()
    market.trade("ANN", "BOB", 100, 100.00)
    twins = followed(market.batches, Twins())
    market.batches.clear()
    for _ in range(5):
        bid, ask = market.quote("MAKER", 99.90, 100.10)
        market.trade("ANN", "BOB", 100, 100.00)
        market.cancel(market.replace(bid, 200, 99.80), ask)
    monkeypatch.setattr(Judge, "take_fill", None)
    monkeypatch.setattr(twins.compiled, "_handlers", dict.fromkeys(twins.compiled._handlers, 0))
    for batch in market.batches:
        twins.compiled.take(batch.time_ns, packed(batch.events))
    assert twins.compiled.memory.instrument("ACME").volume == 600


def calls_of(market, act):
    """The functions of Python that the events of `act` run in a monitor with the core."""
    twins, names = followed(market.batches, Twins()), set()
    market.batches.clear()
    act()
    for batch in market.batches:
        twins.reference.take(batch.time_ns, batch.events)
        events = packed(batch.events)
        sys.setprofile(lambda frame, *_: names.add(frame.f_code.co_name))
        try:
            twins.compiled.take(batch.time_ns, events)
        finally:
            sys.setprofile(None)
    twins.check()
    return names


@pytest.mark.parametrize("action", [1, 2, 3, 4])
@pytest.mark.parametrize("shares", [100, 500])
def test_self_trade_prevention_stays_in_the_core(action, shares):
    market, group = Market(), {"self_trade_group": 1, "self_trade_action": action}
    market.enter("ANN", BUY, 300, 100.00, **group)
    calls = calls_of(market, lambda: market.enter("ANN", SELL, shares, 100.00, **group))
    assert not calls & {"_canceled", "_reduced"}


@pytest.mark.parametrize(("price", "is_bait"), [(99.90, False), (100.02, True)])
def test_only_an_order_that_bettered_the_price_is_judged_as_a_bait(price, is_bait):
    market = Market()
    market.enter("MAKER", BUY, 100, 100.00)
    market.enter("ANN", BUY, 100, price)
    market.enter("CROWD", BUY, 1_000, 100.03)
    calls = calls_of(market, lambda: market.enter("ANN", SELL, 1_000, 100.03, IOC))
    assert ("take_fill" in calls) == is_bait


@pytest.mark.parametrize(
    ("bid", "offer", "is_judged"),
    [(99.90, 0, True), (99.40, 0, False), (99.90, 100.05, False), (99.90, 100.45, True)],
    ids=["one-sided", "left behind by the price", "two-sided", "with a decoy"],
)
def test_only_near_orders_on_one_side_are_judged_as_false_orders(bid, offer, is_judged):
    market = Market()
    market.quote("MAKER", 99.95, 100.02)
    market.enter("ANN", BUY, 1_000, bid)
    if offer:
        market.enter("ANN", SELL, 1_000, offer)
    calls = calls_of(market, lambda: market.trade("BOB", "ANN", 100, 100.00))
    assert ("take_fill" in calls) == is_judged


@pytest.mark.parametrize("is_bait", [False, True])
def test_a_party_with_a_bait_cancels_its_other_orders_in_the_core(is_bait):
    market = Market()
    orders = [market.enter("ANN", BUY, 100, price) for price in (99.90, 100.02)]
    market.enter("CROWD", BUY, 1_000, 100.03)
    market.enter("ANN", SELL, 1_000, 100.03, IOC)
    assert ("take_pull" in calls_of(market, lambda: market.cancel(orders[is_bait]))) == is_bait


@pytest.mark.parametrize(("shares", "is_large"), [(199, False), (200, True)])
def test_only_a_trade_of_twice_the_median_size_is_judged_as_arranged(shares, is_large):
    market = Market()
    market.quote("MAKER", 99.90, 100.10)
    for size in 50, 900, 100, 900, 50:
        market.trade("FUND", "CROWD", size, 100.00)
    calls = calls_of(market, lambda: market.trade("ANN", "BOB", shares, 100.00))
    assert ("take_match" in calls) == is_large


@pytest.mark.parametrize(("earlier", "is_judged"), [(2, True), (3, False)])
def test_round_trips_are_judged_until_their_alert(earlier, is_judged):
    def round_trip():
        market.trade("ANN", "BOB", 100, 100.00)
        market.trade("BOB", "ANN", 100, 100.00)

    market = Market()
    round_trip()
    market.trade("ANN", "FUND", 2_000, 100.00)
    for _ in range(earlier - 1):
        round_trip()
    assert ("judge_pair" in calls_of(market, round_trip)) == is_judged


def test_orders_share_the_objects_of_their_price_and_size():
    market = Market()
    for _ in range(20):
        market.enter("ANN", BUY, 500, 100.00)
    # Python takes the first order, which starts the day.
    _, *orders = followed(market.batches, Twins()).compiled.memory.orders.values()
    assert len({id(number) for each in orders for number in (each.price, each.size)}) == 2


def test_a_discarded_memory_is_freed_although_the_collector_does_not_see_its_orders():
    def parties():
        gc.collect()
        return sys.getrefcount(Activity)  # each instance refers to its class

    market = Market()
    market.cancel(*layer(market)[1:])
    before, twins = parties(), followed(market.batches, Twins())
    assert parties() == before + 4
    del twins
    assert parties() == before


def test_the_error_of_a_rule_reaches_the_caller(monkeypatch):
    market, monitor = Market(), Monitor()
    layer(market)
    market.enter("BOB", BUY, 100, 99.00)
    monkeypatch.setattr(Judge, "take_fill", lambda *_: 1 // 0)
    events = [each for batch in market.batches for each in batch.events]
    with pytest.raises(ZeroDivisionError):
        monitor.take(market.now_ns, packed(events))
    assert monitor.memory.event_seq < events[-2][0]
