"""The core's books and counts of surveillance against the reference. Every scripted market of the
other tests runs both ways too (surveillance_lab.py)."""

import gc
from itertools import islice

import pytest
from random_conduct import play, play_damaged
from support.seeds import seeds
from surveillance_lab import BUY, Market, layer
from surveillance_twins import Twins

from bench.surveillance import batches_of, crowd, packed
from replicated_exchange import native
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


def test_a_discarded_memory_is_freed_although_the_collector_does_not_see_its_orders():
    def parties():
        gc.collect()
        return sum(type(each) is Activity for each in gc.get_objects())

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
