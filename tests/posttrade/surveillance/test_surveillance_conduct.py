"""Each kind of conduct in several shapes, sizes and times, with the default parameters.

A test that names a source rebuilds the conduct of its published summary. All prices, sizes and
times are invented.
"""

from itertools import pairwise

import pytest
from surveillance_lab import (
    AT_THE_CLOSE,
    BUY,
    DAY,
    DAY_S,
    FOR_A_CLIENT,
    FOR_THE_FIRM,
    GTD,
    IOC,
    SELL,
    Market,
    layer,
    units,
)

from replicated_exchange.matching.types import OrderType, PegType
from replicated_exchange.oms.accounts.limits import AccountType, Scope, Status
from replicated_exchange.oms.accounts.quote_guard import QuoteRules
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.linked_orders import OrderClass
from replicated_exchange.oms.terms import Terms
from replicated_exchange.posttrade.surveillance import checkpoints, notes
from replicated_exchange.posttrade.surveillance.monitor import Monitor

OLDEST, BOTH, DECREMENT = 2, 3, 4
SELL_SHORT = 5
LAYERS = 100.04, 100.03, 100.02


@pytest.fixture
def market():
    market = Market()
    market.quote("MAKER", 99.95, 100.05, levels=3)
    market.wait(2)
    return market


@pytest.fixture
def bare():
    return Market()


def group(action=OLDEST):
    return {"self_trade_group": 7, "self_trade_action": action}


def next_day(market):
    market.end_day()
    market.wait(DAY_S)
    market.open()


def rules(market):
    return set(market.found())


# --- every removal that the owner causes ---


@pytest.mark.parametrize(
    ("buyer", "shares", "joined", "apart_s"),
    [("DESK", 1_000, 1_000, 20), ("CLIENTS", 1_000, 3_000, 100), ("DESK", 400, 300, 6)],
)
def test_offers_flip_into_a_purchase_of_the_same_group(market, buyer, shares, joined, apart_s):
    """CFTC, N.D. Ill. 15-cv-9196."""
    for _ in range(5):
        for _ in range(3):
            market.enter("DESK", SELL, shares, 100.04, **group())
        market.enter("CROWD", SELL, joined, 100.04)
        market.wait(0.5)
        market.enter(buyer, BUY, joined, 100.04, IOC, **group())
        market.wait(apart_s)
    assert rules(market) == {("spoofing", *sorted({"DESK", buyer}))}


def test_a_flip_by_plain_cancels_adds_up_over_days(market):
    for day in range(6):
        assert market.found() == []
        market.wait(day and DAY_S)
        loud = market.enter("ANN", SELL, 3_000, 100.04)
        market.enter("CROWD", SELL, 2_000, 100.04)
        market.cancel(loud)
        market.enter("ANN", BUY, 2_000, 100.04, IOC)
    assert market.found() == [("spoofing", "ANN")]


@pytest.mark.parametrize(
    ("action", "shares", "time_in_force", "account"),
    [
        (OLDEST, 1, IOC, "DESK"),
        (OLDEST, 1, IOC, "CLIENTS"),
        (BOTH, 1, IOC, "DESK"),
        (DECREMENT, 950, DAY, "DESK"),
    ],
)
def test_self_trade_prevention_removes_the_layers(market, action, shares, time_in_force, account):
    market.enter("DESK", BUY, 100, 100.00)
    for price in LAYERS:
        market.enter("DESK", SELL, 1_000, price, **group())
    market.enter("CROWD", SELL, 100, 100.00, IOC)
    for _ in range(1 if action == OLDEST else 3):
        market.enter(account, BUY, shares, 100.04, time_in_force, **group(action))
    [alert] = market.alerts()
    assert (alert.rule, alert.accounts) == ("layering", ["DESK"])
    assert alert.details["evidence"][-1]["note"] == "self-trade prevention"


def test_false_positive_the_stop_order_of_another_firm_trades_in_the_same_command(market):
    market.enter("DESK", SELL, 3_000, 100.03, **group())
    market.enter("CROWD", SELL, 200, 100.04)
    stop = "s", "ACME", BUY, int(OrderType.STOP), DAY, 100, 0, tuple(Terms(stop_price=100_0400))
    market.apply((Kind.ENTER_ORDER, "BOB", 2, "", *stop))
    market.enter("DESK", BUY, 100, 100.04, IOC, **group())
    assert market.machine.state.ledger.accounts["BOB"].positions["ACME"].quantity == 100
    assert market.found() == [("spoofing", "DESK")]


def test_the_layers_expire(market):
    market.enter("ANN", BUY, 100, 100.00)
    for price in LAYERS:
        market.enter("ANN", SELL, 1_000, price, GTD, expire_time_ns=market.now_ns + 2 * 10**9)
    market.enter("CROWD", SELL, 100, 100.00, IOC)
    market.wait(3)
    market.tick()
    assert market.found() == [("layering", "ANN")]


def test_the_firms_own_kill_switch_removes_the_layers(market):
    layer(market)
    market.apply((Kind.SET_STATUS_AS_FIRM, Scope.ACCOUNT, "ANN", "", Status.HALTED))
    assert market.found() == [("layering", "ANN")]


def test_the_small_trade_trips_the_quote_protection(market):
    market.apply((Kind.PROTECT_QUOTES, "ANN", "", tuple(QuoteRules(10**9, 50, 0, 10**9))))
    layer(market)
    [alert] = market.alerts()
    assert alert.details["evidence"][-1]["note"] == "protection or limit"


def means_of_the_layers(market):
    [alert] = market.alerts()
    assert (alert.rule, alert.accounts) == ("layering", ["ANN"])
    return {step["note"] for step in alert.details["evidence"] if step["what"] == "canceled"}


def test_invalid_replaces_remove_the_layers(market):
    for number, price in enumerate(LAYERS, 1):
        order = "ACME", SELL, 2, DAY, 1_000, units(price), 0, 0, 0, b""
        market.apply((Kind.ENTER_NUMBERED_ORDER, "ANN", 0, number, *order))
    market.trade("ANN", "CROWD", 100, 100.00, taker=SELL)
    for number in 1, 2, 3:
        off_the_grid = DAY, 1_000, units(100.045), 2, 0, 0, b""
        market.apply((Kind.REPLACE_NUMBERED_ORDER, "ANN", 0, number, 9, *off_the_grid))
    assert means_of_the_layers(market) == {"invalid replace"}


def test_the_layers_end_with_their_linked_orders(market):
    market.give("ANN", 3_000)
    stop = int(OrderType.STOP), DAY, 1_000, 0, tuple(Terms(stop_price=units(95))), b""
    for n, price in enumerate(LAYERS):
        loud = f"loud{n}", "", "ACME", SELL, 2, DAY, 1_000, units(price), (), b""
        legs = loud, (f"stop{n}", "", "ACME", SELL, *stop)
        market.apply((Kind.ENTER_LINKED_ORDERS, "ANN", 0, f"list{n}", OrderClass.OCO, legs, 0))
    market.trade("ANN", "CROWD", 100, 100.00, taker=SELL)
    for n in range(3):
        market.apply((Kind.CANCEL_ORDER, "ANN", 0, f"cancel{n}", f"stop{n}", "ACME", SELL))
    assert means_of_the_layers(market) == {"linked order"}


def test_false_positive_nobody_sees_pegged_orders(market):
    pegged = int(OrderType.PEGGED), DAY, 1_000, 0, tuple(Terms(peg=PegType.PRIMARY))
    for n in range(3):
        market.apply((Kind.ENTER_ORDER, "ANN", 0, "", f"peg{n}", "ACME", SELL, *pegged))
    market.trade("ANN", "CROWD", 100, 100.00, taker=SELL)
    market.cancel_all("ANN")
    assert market.found() == []


def test_a_margin_call_removes_the_layers(market):
    market.pay("ANN", 700_000)
    market.give("ANN", -2_000)
    market.apply((Kind.SET_ACCOUNT_TYPES, (("ANN", AccountType.MARGIN),)))
    for price in LAYERS:
        market.enter("ANN", SELL_SHORT, 1_000, price)
    market.trade("ANN", "CROWD", 100, 100.00, taker=SELL)
    market.apply((Kind.SET_MARGIN_RATES, (("ACME", None, 30_000),)))
    market.tick()
    assert means_of_the_layers(market) == {"margin call"}


def test_a_disconnect_every_other_day_is_no_accident(market):
    for found in [], [("layering", "ANN")]:
        layer(market)
        market.disconnect("ANN")
        assert market.found() == found
        market.wait(2 * DAY_S)
        market.log_on("ANN")


# --- moved, slow and disguised layers ---


@pytest.mark.parametrize(
    ("layers", "shares", "moves", "pause_s", "purchases", "replaces"),
    [(5, 6_000, 30, 1, 15, True), (3, 900, 8, 20, 3, False), (1, 5_000, 12, 0.2, 6, True)],
)
def test_layers_follow_the_price_and_leave_long_after_the_trades(
    market, layers, shares, moves, pause_s, purchases, replaces
):
    """CFTC, N.D. Ill. 15-cv-3398."""
    loud = [market.enter("ANN", SELL, shares, 100.08 + n / 100) for n in range(layers)]
    for move in range(moves):
        if move < purchases:
            market.trade("ANN", "CROWD", 100, 100.00)
        market.wait(pause_s)
        prices = [100.09 + (n + move % 2) / 100 for n in range(layers)]
        if replaces:
            loud = [market.replace(o, shares, p) for o, p in zip(loud, prices, strict=True)]
        else:
            market.cancel(*loud)
            loud = [market.enter("ANN", SELL, shares, price) for price in prices]
    assert market.found() == []
    market.wait(3)
    market.cancel_all("ANN")
    [alert] = market.alerts()
    assert (alert.rule, alert.accounts) == ("layering" if layers > 2 else "spoofing", ["ANN"])
    assert alert.details["metrics"]["executed_shares"] == 100 * purchases


@pytest.mark.parametrize(("age_s", "shares"), [(22, 1_000), (90, 400), (500, 20_000)])
def test_the_layers_are_old_at_the_trade(market, age_s, shares):
    loud = [market.enter("ANN", SELL, shares, price) for price in LAYERS]
    market.wait(age_s)
    market.trade("ANN", "CROWD", 100, 100.00, taker=SELL)
    market.wait(1)
    market.cancel(*loud)
    assert market.found() == [("layering", "ANN")]


@pytest.mark.parametrize(("unrelated", "alerts"), [(0, 1), (2, 0)])
def test_late_cancels_add_up_over_days_unless_most_cancels_follow_no_trade(bare, unrelated, alerts):
    for _ in range(3):
        assert bare.found() == []
        loud = layer(bare)
        bare.wait(40)
        bare.cancel(*loud)
        bare.wait(10)
        for _ in range(unrelated):
            bare.cancel(bare.enter("ANN", SELL, 3_000, 100.04))
        next_day(bare)
    assert [each.details["metrics"]["occasions"] for each in bare.alerts()] == [3] * alerts


@pytest.mark.parametrize(("side", "price"), [(BUY, 95.00), (SELL, 100.30)])
def test_an_order_that_stays_hides_nothing(market, side, price):
    market.enter("ANN", side, 5_000, price)
    market.wait(30)
    market.cancel(*layer(market))
    assert market.found() == [("layering", "ANN")]


def test_the_layers_of_a_cheap_share_are_near_in_ticks():
    market = Market(1.50)
    market.quote("MAKER", 1.49, 1.51)
    loud = [market.enter("ANN", SELL, 10_000, price) for price in (1.52, 1.53, 1.54)]
    market.trade("ANN", "CROWD", 1_000, 1.50, taker=SELL)
    market.cancel(*loud)
    assert market.found() == [("layering", "ANN")]


@pytest.mark.parametrize(("shown", "shares"), [(100, 1_000), (200, 700)])
def test_an_iceberg_trades_against_four_displayed_orders(market, shown, shares):
    """CFTC docket 20-06."""
    market.enter("ANN", BUY, 2_000, 100.00, display_qty=shown)
    loud = [market.enter("ANN", SELL, shares, 100.01 + n / 100) for n in range(4)]
    market.enter("CROWD", SELL, 100 + shown // 2, 100.00, IOC)
    market.cancel(*loud)
    assert market.found() == [("layering", "ANN")]


@pytest.mark.parametrize(
    ("shares", "got", "sells_first"), [(1_000, 300, False), (1_000, 300, True), (4_000, 500, False)]
)
def test_false_positive_a_buyer_gets_a_tenth_of_its_bids_and_gives_up(
    market, shares, got, sells_first
):
    for _ in range(4):
        bids = [market.enter("ANN", BUY, shares, price) for price in (99.99, 99.98, 99.97)]
        market.enter("CROWD", SELL, got, 99.99, IOC)
        market.wait(1)
        if sells_first:
            market.trade("OTHER", "ANN", got, 100.00)
        market.cancel(*bids)
        if not sells_first:
            market.trade("OTHER", "ANN", got, 99.96, taker=SELL)
        market.wait(100)
    assert market.found() == []


@pytest.mark.parametrize(("shares", "price"), [(1_000, 99.51), (5_000, 99.85)])
def test_a_bid_far_behind_the_best_price_does_not_offset_layers(market, shares, price):
    market.enter("ANN", BUY, shares, price)
    market.cancel(*layer(market))
    assert market.found() == [("layering", "ANN")]


@pytest.mark.parametrize(("pause_s", "found"), [(0.1, [("layering", "ANN")]), (15, [])])
def test_late_cancels_one_by_one_are_a_single_hint(market, pause_s, found):
    offers = [market.enter("ANN", SELL, 1_000, price) for price in LAYERS]
    for _ in range(3):
        market.wait(1)
        market.trade("ANN", "CROWD", 50, 100.00, taker=SELL)
    market.wait(20)
    for offer in offers:
        market.cancel(offer)
        market.wait(pause_s)
    assert market.found() == found


# --- wash trades ---


@pytest.mark.parametrize(("trades", "shares", "apart_days"), [(2, 6_000, 0), (1, 300, 6)])
def test_trades_with_oneself_add_up_over_days(bare, trades, shares, apart_days):
    """FCA, notice of 4 March 2021."""
    for _ in range(3):
        bare.trade("CROWD", "OTHER", 1_000, 100.00)
        for _ in range(trades):
            bare.trade("ANN", "ANN", shares, 100.00)
        bare.wait(apart_days * DAY_S)
        next_day(bare)
    assert bare.found() == [("wash_trades", "ANN")]


def test_false_positive_rare_or_small_trades_with_oneself(bare):
    for _ in range(3):
        bare.trade("CROWD", "OTHER", 50_000, 100.00)
        bare.trade("ANN", "ANN", 1_000, 100.00)
        bare.trade("BOB", "BOB", 10_000, 100.00)
        bare.wait(20 * DAY_S)
        next_day(bare)
    assert bare.found() == []


@pytest.mark.parametrize(
    ("pieces", "pause_s", "step"),
    [((600, 400), 1, 0), ((70, 110, 20), 900, 0), ((500, 450), 10, 0.05)],
)
def test_shares_return_in_pieces(bare, pieces, pause_s, step):
    for n in range(10):
        bare.trade("BOB", "ANN", round(sum(pieces), -2), 100 + 2 * n * step)
        for piece in pieces:
            bare.wait(pause_s)
            bare.trade("ANN", "BOB", piece, 100 + (2 * n + 1) * step)
    assert bare.found() == [("wash_trades", "ANN", "BOB")]


def test_shares_return_on_the_next_day(bare):
    for _ in range(3):
        assert bare.found() == []
        bare.trade("ANN", "BOB", 1_000, 100.00)
        next_day(bare)
        bare.trade("BOB", "ANN", 990, 100.00)
    assert bare.found() == [("wash_trades", "ANN", "BOB")]


def test_false_positive_a_customer_pays_the_spread_of_the_only_dealer(bare):
    for _ in range(5):
        bare.trade("ANN", "MAKER", 500, 100.02)
        bare.trade("MAKER", "ANN", 500, 99.98, taker=SELL)
    bare.end_day()
    assert bare.found() == []


@pytest.mark.parametrize(
    ("names", "alerts"),
    [("ANN BOB FUND ANN", 1), ("ANN BOB FUND OTHER ANN", 1), ("ANN BOB FUND", 0)],
)
def test_shares_go_around_a_ring(bare, names, alerts):
    ring = names.split()
    for n in range(3):
        for seller, buyer in pairwise(ring):
            bare.trade(buyer, seller, 1_000, 100 + n / 10)
        bare.trade("CROWD", "MAKER", 2_000, 100.00)
    bare.trade("CROWD", "ANN", 200, 100.00)
    bare.end_day()
    assert bare.found() == [("wash_trades", *sorted(set(ring)))] * alerts


def cross(market, buyer, seller, shares=1_000, wait_s=0):
    buy, sale = (f"F528=A\x01448={name}\x01452=3".encode() for name in (buyer, seller))
    market.enter("CLIENTS", SELL, shares, 100.00, memo=sale)
    market.wait(wait_s)
    market.enter("CLIENTS", BUY, shares, 100.00, IOC, buy)


@pytest.mark.parametrize(("pairs", "shares", "wait_s"), [(3, 1_000, 0), (8, 20_000, 2_000)])
def test_false_positive_a_broker_that_is_not_declared_crosses_its_clients(
    bare, pairs, shares, wait_s
):
    for n in range(pairs):
        cross(bare, f"buyer{n}", f"seller{n}", shares, wait_s)
    bare.end_day()
    assert bare.found() == []


def test_two_client_codes_that_swap_sides_are_one_owner(bare):
    for _ in range(3):
        cross(bare, "one", "two")
        cross(bare, "two", "one")
    assert bare.found() == [("wash_trades", "CLIENTS")]


@pytest.mark.parametrize("days", [1, 4])
def test_invented_client_codes_add_up(bare, days):
    for day in range(days):
        for n in range(20 // days):
            cross(bare, f"b{day}-{n}", f"s{day}-{n}")
        next_day(bare)
    [alert] = bare.alerts()
    assert "not declared as omnibus" in alert.summary


def test_client_codes_hide_no_layers(market):
    market.enter("ANN", BUY, 100, 100.00, memo=b"F528=A\x01109=one")
    loud = [market.enter("ANN", SELL, 1_000, p, memo=f"F528=A\x01109={p}".encode()) for p in LAYERS]
    market.enter("CROWD", SELL, 100, 100.00, IOC)
    market.cancel(*loud)
    assert market.found() == [("layering", "ANN")]


# --- the close ---


@pytest.mark.parametrize(
    ("held", "shares", "prices", "before_s"),
    [
        (20_000, 2_000, [105], 10),
        (-3_000, 100, [99.50], 900),
        (20_000, 400, [101, 102, 103, 104, 105], 180),
        (9_000, 200, [100.02, 100.04, 100.06], 1_200),
    ],
)
def test_a_holder_sets_the_close_of_a_thin_share(bare, held, shares, prices, before_s):
    """SEC release 34-72179, with one order, and FINRA on June 2009, with five."""
    bare.give("ANN", held)
    bare.trade("OTHER", "CROWD", 1_000, 100.00)
    bare.wait(3_600)
    for price in prices:
        if held > 0:
            bare.trade("ANN", "CROWD", shares, price)
        else:
            bare.trade("CROWD", "ANN", shares, price, taker=SELL)
    bare.wait(before_s)
    bare.end_day()
    assert bare.found() == [("marking_the_close", "ANN")]


def test_false_positive_a_holder_buys_at_noon_or_others_confirm_its_price(bare):
    bare.give("ANN", 20_000)
    bare.trade("ANN", "CROWD", 2_000, 102.00)
    bare.wait(10_000)
    next_day(bare)
    bare.trade("ANN", "CROWD", 2_000, 104.00)
    bare.trade("OTHER", "CROWD", 5_000, 104.00)
    bare.end_day()
    assert bare.found() == []


@pytest.mark.parametrize(("held", "price", "alerts"), [(30_000, 103, 1), (0, 103, 0)])
def test_a_holder_lifts_the_closing_auction(bare, held, price, alerts):
    if held:
        bare.give("ANN", held)
    bare.trade("OTHER", "CROWD", 1_000, 100.00)
    bare.enter("MAKER", SELL, 2_000, price)
    bare.call_the_close()
    bare.enter("ANN", BUY, 2_000, 0, AT_THE_CLOSE)
    bare.end_day()
    assert bare.found() == [("marking_the_close", "ANN")] * alerts


def test_a_party_without_a_stake_here_sets_the_close_day_after_day(bare):
    for _ in range(3):
        assert bare.found() == []
        bare.trade("OTHER", "ANN", 500, 100.00)
        bare.wait(3_600)
        bare.trade("ANN", "CROWD", 500, 101.00)
        next_day(bare)
    assert bare.found() == [("marking_the_close", "ANN")]


# --- auctions ---


def call_the_opening(market):
    market.end_day()
    market.call_the_opening()
    market.enter("CROWD", BUY, 2_000, 100.00)
    market.enter("OTHER", SELL, 1_000, 100.00)
    market.enter("OTHER", SELL, 1_000, 100.50)


def feint(market, shares, price):
    order = market.enter("ANN", BUY, shares, price)
    market.wait(2)
    market.tick()
    market.cancel(order)


@pytest.mark.parametrize(
    ("shares", "price", "times", "sale"),
    [(50_000, 104, 3, "in"), (4_000, 101, 1, "in"), (9_000, 0, 1, "after"), (9_000, 102, 3, "")],
)
def test_bids_lift_the_indicative_price_and_are_withdrawn(bare, shares, price, times, sale):
    """ICE Futures U.S. 2017-023."""
    call_the_opening(bare)
    for _ in range(times):
        feint(bare, shares, price)
    if sale == "in":
        bare.enter("ANN", SELL, 1_000, 100.00)
    bare.open()
    if sale == "after":
        bare.enter("ANN", SELL, 500, 100.00, IOC)
    [alert] = bare.alerts()
    assert (alert.rule, alert.accounts) == ("auction_spoofing", ["ANN"])
    assert alert.details["metrics"]["indicated_bps"] > 0


def test_false_positive_a_buyer_corrects_its_order_in_an_auction(bare):
    call_the_opening(bare)
    feint(bare, 50_000, 104)
    order = bare.enter("BOB", BUY, 3_000, 101)
    for price in 102, 103, 104:
        order = bare.replace(order, 3_000, price)
    for _ in range(3):
        bare.cancel(bare.enter("FUND", BUY, 50_000, 97))
    bare.open()
    assert bare.found() == []


# --- ramping ---


@pytest.mark.parametrize(
    ("orders", "shares", "step", "pause_s", "sales"),
    [(10, 100, 0.1, 5, [5_000]), (4, 300, 0.06, 200, [1_000] * 3), (45, 10, 0.02, 1, [900])],
)
def test_one_account_walks_the_price_up_and_a_related_one_sells(
    bare, orders, shares, step, pause_s, sales
):
    """SEC, D.N.J. 16-cv-9130."""
    bare.note(notes.relating("PAIR", ["ANN", "BOB"]))
    for n in range(1, orders + 1):
        bare.trade("ANN", ("CROWD", "OTHER")[n % 2], shares, 100 + n * step)
        bare.wait(pause_s)
    for sale in sales:
        bare.trade("FUND", "BOB", sale, 100 + (orders - 1) * step, taker=SELL)
    assert bare.found() == [("ramping", "ANN", "BOB")]


@pytest.mark.parametrize(("orders", "step"), [(10, 0.1), (4, 0.25)])
def test_a_ramp_is_made_with_bids_that_others_hit(bare, orders, step):
    bare.quote("MAKER", 99.90, 102.00)
    bare.trade("OTHER", "CROWD", 100, 100.00)
    for n in range(1, orders + 1):
        bare.trade("ANN", ("CROWD", "OTHER")[n % 2], 100, 100 + n * step, taker=SELL)
        bare.wait(5)
    bare.trade("FUND", "ANN", 5_000, 100.90, taker=SELL)
    assert bare.found() == [("ramping", "ANN")]


@pytest.mark.parametrize(("sold", "others"), [(500, 0), (5_000, 1_000)])
def test_false_positive_a_trader_buys_into_a_rise(bare, sold, others):
    for n in range(1, 6):
        bare.trade("ANN", "CROWD", 100, 100 + n / 5)
        if others:
            bare.trade("OTHER", "CROWD", others, 100.05 + n / 5)
    bare.trade("FUND", "ANN", sold, 101.00, taker=SELL)
    assert bare.found() == []


def test_false_positive_the_first_buyer_of_a_day_pays_the_gap(bare):
    for price in 101.00, 101.01, 101.02:
        bare.trade("ANN", "CROWD", 100, price)
    bare.trade("FUND", "ANN", 1_000, 101.02, taker=SELL)
    assert bare.found() == []


# --- a client's block in slices ---


@pytest.mark.parametrize(
    ("own", "slices", "shares", "pause_s", "two_way", "alerts"),
    [
        (2_000, 10, 5_000, 1, False, 1),
        (2_000, 10, 5_000, 60, False, 1),
        (500, 30, 400, 5, False, 1),
        (2_000, 10, 5_000, 1, True, 0),
    ],
)
def test_a_firm_buys_before_a_block_in_slices(bare, own, slices, shares, pause_s, two_way, alerts):
    bare.trade("DESK", "MAKER", own, 100.00, memo=FOR_THE_FIRM)
    bare.wait(20)
    for n in range(slices):
        bare.trade("CLIENTS", "MAKER", shares, 100.10, memo=FOR_A_CLIENT + b"\x01109=%d" % n)
        if two_way:
            bare.trade("OTHER", "CLIENTS", shares, 100.10, taker=SELL, memo=FOR_A_CLIENT)
        bare.wait(pause_s)
    bare.trade("CROWD", "DESK", own, 100.10, taker=SELL, memo=FOR_THE_FIRM)
    assert bare.found() == [("front_running", "CLIENTS", "DESK")] * alerts
    assert all(a.details["metrics"]["block_shares"] == slices * shares for a in bare.alerts())


# --- money ---


@pytest.fixture
def wealthy(bare):
    for account in "ANN", "BOB":
        bare.pay(account, 1_000_000)
    bare.wait(10 * DAY_S)
    return bare


@pytest.mark.parametrize(
    ("amount", "path", "pause_s"), [(200_000, "ANN BOB", 60), (12_000, "ANN FUND BOB", DAY_S)]
)
def test_a_deposit_is_transferred_and_withdrawn_elsewhere(bare, amount, path, pause_s):
    """FINRA Regulatory Notice 19-18."""
    bare.pay("ANN", amount)
    for source, target in pairwise(path.split()):
        bare.wait(pause_s)
        bare.transfer(source, target, amount)
    bare.pay("BOB", -amount)
    assert bare.found() == [("pass_through", *sorted(path.split()))]


@pytest.mark.parametrize("excuse", ["old money", "traded before", "traded after", "reversed"])
def test_false_positive_a_transfer_and_a_withdrawal(wealthy, excuse):
    wealthy.pay("ANN", 200_000)
    if excuse == "old money":
        wealthy.wait(6 * DAY_S)
    if excuse == "traded before":
        wealthy.trade("ANN", "MAKER", 500, 100.00)
    number = wealthy.transfer("ANN", "BOB", 200_000)
    if excuse == "traded after":
        wealthy.trade("BOB", "MAKER", 500, 100.00)
    if excuse == "reversed":
        wealthy.apply((Kind.REVERSE_BOOKING, number, False))
    wealthy.pay("BOB", -200_000)
    assert wealthy.found() == []


@pytest.mark.parametrize(
    ("amounts", "apart_s", "alerts"),
    [
        ((-9_500, -9_800, -9_900, -9_700), 60, 1),
        ((-7_500, -8_000, -9_999), DAY_S, 1),
        ((-9_500, -9_800, 9_900), 60, 0),
    ],
)
def test_withdrawals_are_split_below_ten_thousand(wealthy, amounts, apart_s, alerts):
    for amount in amounts:
        wealthy.pay("ANN", amount)
        wealthy.wait(apart_s)
    assert wealthy.found() == [("structuring", "ANN")] * alerts


def test_deposits_below_ten_thousand_are_collected_in_one_account(bare):
    for account in "ANN", "BOB", "OTHER":
        bare.pay(account, 9_500)
        bare.transfer(account, "FUND", 9_500)
    assert bare.found() == [("structuring", "ANN", "BOB", "FUND", "OTHER")]


def test_a_restart_in_the_middle_of_any_conduct_gives_the_same_alerts(bare):
    bare.pay("ANN", 20_000)
    bare.transfer("ANN", "BOB", 20_000)
    bare.trade("FUND", "FUND", 1_000, 100.00)
    bare.trade("FUND", "FUND", 1_000, 100.00)
    call_the_opening(bare)
    feint(bare, 9_000, 104)
    bare.open()
    bare.enter("MAKER", BUY, 500, 100.00)
    bare.enter("ANN", SELL, 500, 100.00, IOC)
    bare.pay("BOB", -20_000)
    bare.trade("DESK", "MAKER", 2_000, 100.00, memo=FOR_THE_FIRM)
    for _ in range(2):
        bare.trade("CLIENTS", "MAKER", 5_000, 100.10, memo=FOR_A_CLIENT)
    bare.trade("CROWD", "DESK", 2_000, 100.10, taker=SELL, memo=FOR_THE_FIRM)
    bare.trade("FUND", "FUND", 2_000, 100.10)
    bare.end_day()
    monitor, alerts = Monitor(), []
    for batch in bare.batches:
        monitor.take(batch.time_ns, batch.events)
        alerts += monitor.alerts
        monitor = Monitor(checkpoints.decode(checkpoints.encode(monitor.memory)))
    assert alerts == bare.alerts()
    assert len({each.rule for each in alerts}) == 4
