"""The published cases, their conduct in other sizes and times, and honest trading like it."""

import pytest
from published_cases import CASES
from surveillance_lab import AT_THE_CLOSE, BUY, DAY_S, IOC, SELL, Market

from replicated_exchange.posttrade.surveillance import checkpoints
from replicated_exchange.posttrade.surveillance.monitor import Monitor

EXPECTED = {
    "layers_outside_the_quote": ("layering", "ANN"),
    "one_large_order_by_hand": ("spoofing", "FUND"),
    "last_seconds_of_the_closing_auction": ("marking_the_close", "ANN"),
    "wash_trades_for_rebates": ("wash_trades", "ANN", "BOB"),
    "equal_and_opposite_orders_of_one_owner": ("wash_trades", "CLIENTS", "DESK"),
    "money_pass_inside_a_wide_spread": ("one_sided_losses", "ANN", "BOB"),
    "ahead_of_the_employers_orders": ("front_running", "ANN"),
    "pump_with_stolen_accounts": ("ramping", "ANN"),
    "dummy_bids_and_trades_among_friends": ("wash_trades", "ANN", "BOB", "CARL"),
    "money_through_an_account_that_hardly_trades": ("pass_through", "ANN"),
}


@pytest.mark.slow
@pytest.mark.parametrize("case", CASES, ids=lambda case: case.name)
def test_a_published_case_raises_its_alert_and_none_about_bystanders(case):
    market = case.build()
    alerts = market.alerts()
    assert {(alert.rule, *alert.accounts) for alert in alerts} == {EXPECTED[case.name]}
    assert all(set(alert.accounts) <= set(case.guilty) for alert in alerts)
    monitor, restarted = Monitor(), []
    for number, batch in enumerate(market.batches):
        if number % 200 == 0:
            restarted += monitor.alerts
            monitor = Monitor(checkpoints.decode(checkpoints.encode(monitor.memory)))
        monitor.take(batch.time_ns, batch.events)
    assert [each.id for each in (*restarted, *monitor.alerts, *monitor.pending())] == [
        each.id for each in alerts
    ]


@pytest.fixture
def market():
    """The spread is 99.80 to 100.20, the usual depth 2,000, and the usual trade 100 shares."""
    market = Market()
    market.quote("MAKER", 99.80, 100.20, 2_000)
    for _ in range(12):
        market.trade("OTHER", "CROWD", 100, 100.00)
        market.wait(1)
    return market


def next_day(market):
    market.end_day()
    market.wait(DAY_S)
    market.open()


# --- arranged trades ---


def match(market, seller, buyer, shares, price=100.00, rest_s=1, taken=None):
    order = market.enter(seller, SELL, shares, price)
    market.wait(rest_s)
    market.enter(buyer, BUY, taken or shares, price)
    if taken:
        market.cancel(order)
    market.wait(400)


@pytest.mark.parametrize(("shares", "rest_s"), [(300, 0), (40_000, 50)])
@pytest.mark.parametrize("buyers", ["BOB BOB BOB", "BOB FUND BOB"])
def test_matching_orders_meet_inside_the_spread(market, shares, rest_s, buyers):
    for buyer in buyers.split():
        assert market.found() == []
        match(market, "ANN", buyer, shares, rest_s=rest_s)
    assert market.found() == [("wash_trades", "ANN", *sorted(set(buyers.split())))]


def test_matching_orders_pass_a_little_money_and_raise_one_alert(market):
    for _ in range(4):
        match(market, "BOB", "ANN", 2_000, 99.90)
        match(market, "ANN", "BOB", 2_000, 100.10)
    assert market.found() == [("one_sided_losses", "ANN", "BOB")]


@pytest.mark.parametrize("excuse", ["many buyers", "busy buyer", "long rest", "a part", "usual"])
def test_false_positive_others_take_the_offers_of_a_patient_seller(market, excuse):
    for other in "BOB", "FUND", "DESK":
        if excuse == "busy buyer":
            market.enter("BOB", BUY, 600, 100.20, IOC)
        match(
            market,
            "ANN",
            other if excuse == "many buyers" else "BOB",
            150 if excuse == "usual" else 500,
            rest_s=300 if excuse == "long rest" else 1,
            taken=400 if excuse == "a part" else None,
        )
    assert market.found() == []


# --- the close ---


@pytest.mark.parametrize(
    ("side", "shares", "price", "before_s", "alerts"),
    [(BUY, 800, 101.50, 25, 1), (SELL, 90_000, 96, 1, 1), (BUY, 800, 101.50, 200, 0)],
)
def test_one_order_moves_the_closing_auction_too_late_for_an_answer(
    market, side, shares, price, before_s, alerts
):
    market.cancel_all("MAKER")
    market.call_the_close()
    market.enter("FUND", BUY + SELL - side, shares, price)
    market.wait(300 - before_s)
    market.enter("ANN", side, shares, 0, AT_THE_CLOSE)
    market.wait(before_s)
    market.end_day()
    assert market.found() == [("marking_the_close", "ANN")] * alerts


@pytest.mark.parametrize(("price", "alerts"), [(100.20, 0), (101.00, 1)])
def test_a_holder_ends_the_day_at_the_ask_or_beyond_the_usual_bounce(market, price, alerts):
    market.give("ANN", 10_000)
    for _ in range(4):
        market.enter("OTHER", BUY, 100, 100.20, IOC)
        market.enter("CROWD", SELL, 100, 99.80, IOC)
    market.cancel_all("MAKER")
    market.wait(3_600)
    market.trade("ANN", "MAKER", 200, price)
    market.end_day()
    assert market.found() == [("marking_the_close", "ANN")] * alerts


# --- few large false orders ---


@pytest.mark.parametrize(
    ("shares", "shown_s", "unrelated", "alerts"),
    [(9_000, 30, 0, 1), (200_000, 250, 0, 1), (6_000, 30, 0, 0), (9_000, 30, 1, 0)],
)
def test_a_very_large_slow_order_counts_twice(market, shares, shown_s, unrelated, alerts):
    for _ in range(3):
        assert market.found() == []
        large = market.enter("ANN", BUY, shares, 99.79)
        market.wait(shown_s)
        market.trade("CROWD", "ANN", 100, 100.00)
        market.wait(shown_s)
        market.cancel(large)
        market.wait(700)
        for _ in range(unrelated):
            market.cancel(market.enter("ANN", BUY, shares, 99.79))
    assert market.found() == [("spoofing", "ANN")] * alerts


# --- a position before the orders of others ---


@pytest.mark.parametrize(
    ("own", "block", "ahead_s", "funds", "has_started", "alerts"),
    [
        (500, 12_000, 2, "FUND FUND FUND", False, 1),
        (9_000, 80_000, 500, "FUND FUND FUND", False, 1),
        (500, 12_000, 2, "FUND BOB DESK", False, 0),
        (500, 12_000, 3_000, "FUND FUND FUND", False, 0),
        (500, 12_000, 2, "FUND FUND FUND", True, 0),
    ],
)
def test_a_party_sells_before_the_blocks_of_the_same_fund(
    own, block, ahead_s, funds, has_started, alerts
):
    market = Market()
    for fund in funds.split():
        assert market.found() == []
        if has_started:
            market.trade("MAKER", fund, 1_000, 100.00, taker=SELL)
        market.trade("CROWD", "ANN", own, 100.00, taker=SELL)
        market.wait(ahead_s)
        market.trade("MAKER", fund, block, 99.70, taker=SELL)
        market.trade("ANN", "OTHER", own, 99.75)
        market.wait(3_600)
        next_day(market)
    assert market.found() == [("front_running", "ANN")] * alerts


@pytest.mark.parametrize(
    ("shares", "top", "buyers", "alerts"),
    [
        (200, 106, "BOB", 1),
        (30_000, 109, "BOB FUND", 1),
        (200, 102, "BOB", 0),
        (200, 106, "BOB FUND DESK CLIENTS OTHER", 0),
    ],
)
def test_a_party_sells_into_a_rise_that_few_others_have_made(shares, top, buyers, alerts):
    market = Market()
    for _ in range(4):
        market.trade("ANN", "CROWD", shares, 100.00)
        market.wait(2_000)
    for buyer in buyers.split():
        market.trade(buyer, "MAKER", 20 * shares, top)
    market.trade("CROWD", "ANN", 3 * shares, top, taker=SELL)
    assert market.found() == [("ramping", "ANN")] * alerts
