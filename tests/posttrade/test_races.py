"""The report of delays and races, from events whose figures are known."""

from __future__ import annotations

from replicated_exchange.oms.events import HaltLocked, OrderReleased
from replicated_exchange.posttrade.reports.races import Durations, Races

US = 1_000


def facts_of(*rows):
    """Each row is (firm, side, is_marketable, and the times of arrival, due date and release)."""
    races, empty = Races(), OrderReleased(*[0] * 20)._replace(symbol="AAPL")
    for firm, side, is_marketable, arrived_us, due_us, released_us in rows:
        times = {"arrived_ns": arrived_us * US, "release_ns": due_us * US}
        order = empty._replace(firm=firm, side=side, is_marketable=is_marketable, **times)
        races.take(released_us * US, order)
    return races.facts()


def test_races_winners_and_lags():
    facts = facts_of(
        ("FAST", 1, True, 0, 3_000, 3_200),
        ("SLOW", 1, False, 700, 3_700, 4_200),
        ("SLOW", 2, True, 800, 3_800, 4_200),  # the other side is not in the race
        ("SLOW", 1, True, 12_000, 13_000, 13_100),  # a batch that FAST has opened
        ("FAST", 1, True, 10_000, 13_000, 13_100),
        ("FAST", 1, False, 20_000, 23_000, 23_000),  # the maker has won
        ("SLOW", 1, False, 20_900, 23_900, 24_000),
        ("FAST", 1, True, 30_000, 33_000, 33_000),  # a firm does not race itself
        ("FAST", 1, True, 30_001, 33_001, 33_001),
    )
    (aapl,), (fast, slow) = facts.values()
    assert list(aapl.values()) == ["AAPL", 9, 3, 3, 1_100, 3_100, 3_500, 3_500, 100, 500, 0]
    assert list(fast.values()) == ["FAST", 5, 1, 3, 1, 0.3333, 3_000, 0, 0, 0]
    assert list(slow.values()) == ["SLOW", 4, 2, 3, 1, 0.3333, 3_100, 900, 2_000, 0]


def test_a_firm_without_a_race_has_no_share():
    (firm,) = facts_of(("ALONE", 1, True, 0, 3_000, 3_000))["firms"]
    assert (firm["won_share"], firm["lag_p50_us"]) == (None, None)


def test_a_wait_that_a_halt_has_ended_is_no_measured_delay():
    assert facts_of(("ALONE", 1, True, 0, 3_000, 1_000)) == {"instruments": [], "firms": []}


def test_a_kill_switch_shows_although_no_order_was_released():
    races = Races()
    races.take_halt(HaltLocked(0, "", "AAPL", "FAST", 0))
    (aapl,), (fast,) = races.facts().values()
    assert (aapl["halts"], fast["halts"], fast["orders"]) == (1, 1, 0)


def test_long_durations_keep_four_digits():
    durations = Durations()
    durations.add(1_234_567_890)
    assert durations.percentile_us(100) == 1_234_000
