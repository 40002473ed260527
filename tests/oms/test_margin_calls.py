"""Calls, and the liquidation of accounts that do not meet them."""

import pytest
from firm_lab import BUY, SELL
from margin_lab import Broker
from support.driver import of_kind

from replicated_exchange.oms.accounts.limits import Status
from replicated_exchange.oms.accounts.margin_calls import CallReason
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import CancelReason, RejectReason, TradingState
from replicated_exchange.oms.handlers.market import clock_is_due
from replicated_exchange.oms.queries.margin import calls_page
from replicated_exchange.oms.state import work


def calls(events: list) -> list:
    return [each for each in of_kind(events, "ACCOUNT_CALLED") if each.owner == ""]


def orders_sent(events: list) -> list[tuple]:
    sent = of_kind(events, "LIQUIDATION_ORDERED")
    return [(each.symbol, each.side, each.quantity, each.price / 10_000) for each in sent]


def borrower(**rules) -> Broker:
    """Cash -5,000 and 100 shares at 100.00."""
    broker = Broker("5000.00", **rules)
    broker.trade("A1", "X1", 100)
    return broker


def test_finras_example_gives_a_call_to_every_session_and_cancels_what_adds():
    broker = Broker("50000.00")
    broker.trade("A1", "X1", 1_000)
    broker.say("deposit 1000.00 to A")
    adding = broker.order("A2", BUY, 10, "55.00", "MSFT")[0]
    broker.order("A1", SELL, 1_000, "120.00")
    events = broker.stays_at("59.00")
    assert [each.owner for each in of_kind(events, "ACCOUNT_CALLED")] == ["", "A1", "A2"]
    (call,) = calls(events)
    assert (call.equity, call.maintenance, call.amount) == (10_000_0000, 14_750_0000, 6_225_0000)
    assert (call.reason, call.deadline_ns) == (CallReason.MARGIN, 0)
    (canceled,) = of_kind(events, "ORDER_CANCELED")
    assert (canceled.order_id, canceled.reason) == (adding.order_id, CancelReason.MARGIN_CALL)
    assert broker.status() == Status.REDUCING
    assert broker.refusal_of(BUY, 1, "55.00", "MSFT") == RejectReason.STATUS_REDUCING
    assert broker.may_trade("B1"), "another account of the firm"


@pytest.mark.parametrize(("price", "is_called"), [("66.67", False), ("66.66", True)])
def test_a_long_position_is_called_below_25_percent(price, is_called):
    assert bool(calls(borrower().stays_at(price))) is is_called


@pytest.mark.parametrize(("price", "is_called"), [("92.30", False), ("92.31", True)])
def test_a_short_position_is_called_below_30_percent(price, is_called):
    broker = Broker("40000.00")
    broker.closes_at("80.00")
    broker.sell_short(1_000, "80.00")
    assert broker.sums("cash") == (120_000,)
    assert bool(calls(broker.stays_at(price))) is is_called


def test_one_revaluation_at_a_wrong_price_causes_no_call():
    broker = borrower()
    events = broker.market_moves("60.00")
    assert clock_is_due(broker.state, broker.now_ns + 10**9), "the second one needs no trade"
    events += broker.stays_at("90.00")
    assert not calls(events)
    assert not clock_is_due(broker.state, broker.now_ns + 10**9)


def test_the_close_calls_at_once():
    broker = borrower()
    broker.trade("Y1", "M1", 1_000, "60.00")
    assert calls(broker.do(CommandKind.END_DAY))


def test_a_trade_at_a_bad_price_calls_at_once():
    broker = borrower()
    assert calls(broker.trade("X1", "A1", 85, "50.00") + broker.trade("X1", "A1", 10, "25.00"))


def test_a_higher_rate_calls_at_once_and_a_lower_one_ends_the_call():
    broker = borrower()
    assert calls(broker.say("security AAPL: margin 6000"))
    assert of_kind(broker.say("security AAPL: margin 4500"), "CALL_ENDED")


def test_a_call_ends_10_percent_above_the_margin():
    broker = borrower()
    (call,) = calls(broker.stays_at("60.00"))
    assert call.amount == 650_0000
    assert not of_kind(broker.say("deposit 649.99 to A"), "CALL_ENDED")
    assert len(of_kind(broker.say("deposit 0.01 to A"), "CALL_ENDED")) == 3
    assert broker.status() == Status.ACTIVE


@pytest.mark.parametrize("by", ["price", "resting sale"])
def test_a_recovery_or_a_sale_ends_a_call(by):
    broker = borrower()
    broker.stays_at("60.00")
    if by == "price":
        events = broker.market_moves("70.00")
    else:
        events = broker.trade("X1", "A1", 40, "60.00")
    assert of_kind(events, "CALL_ENDED")


@pytest.mark.parametrize("status", ["REDUCING", "SUSPENDED"])
def test_a_call_and_an_operators_status_do_not_lift_each_other(status):
    broker = borrower()
    broker.stays_at("60.00")
    broker.say("status of account A: ACTIVE")
    broker.restart()
    assert broker.status() == Status.REDUCING
    broker.say(f"status of account A: {status}")
    assert of_kind(broker.say("deposit 5000.00 to A"), "CALL_ENDED")
    assert broker.status() == Status[status]


def test_many_orders_of_a_called_account_are_canceled_in_pieces(monkeypatch):
    broker = Broker("6000.00")
    broker.trade("A1", "X1", 100)
    for number in range(12):
        broker.order(("A1", "A2")[number % 2], BUY, 1, "51.00", "MSFT")
    broker.order("A2", SELL, 100, "120.00")
    broker.market_moves("52.00")
    monkeypatch.setattr(work, "UNITS_TOGETHER", 100)
    canceled = of_kind(broker.tick(), "ORDER_CANCELED")
    assert [each.symbol for each in canceled] == ["MSFT"] * 12


# --- cash accounts ---


@pytest.mark.parametrize(("busted", "reason"), [(1, CallReason.SHARES), (2, CallReason.CASH)])
def test_a_bust_that_leaves_a_cash_account_short_or_overdrawn_calls_it(busted, reason):
    broker = Broker("10000.00", "cash")
    broker.trade("A1", "X1", 100)
    broker.trade("X1", "A1", 100)
    assert broker.withdraws("10000.00")
    (call,) = calls(broker.do(CommandKind.BUST_TRADE, busted, ""))
    assert (call.reason, broker.status()) == (reason, Status.REDUCING)


@pytest.mark.parametrize("shares", [100, 30])
def test_a_cash_account_that_owes_shares_keeps_the_cash_that_buys_them(shares):
    broker = Broker("10000.00", "cash")
    broker.trade("A1", "X1", shares)
    broker.trade("X1", "A1", shares)
    broker.do(CommandKind.BUST_TRADE, 1, "")
    assert broker.shares() == -shares
    spare = 10_000 - 30 * shares  # it also keeps their maintenance margin
    assert not broker.withdraws(f"{spare}.01")
    assert broker.withdraws(f"{spare}.00")


def test_a_sale_of_shares_that_a_bust_took_back_is_canceled_before_it_can_trade():
    broker = Broker("10000.00", "cash")
    broker.trade("A1", "X1", 100)
    broker.order("A1", SELL, 100)
    events = broker.do(CommandKind.BUST_TRADE, 1, "")
    assert calls(events)
    assert of_kind(events, "ORDER_CANCELED")
    assert of_kind(events, "CALL_ENDED")
    assert not of_kind(broker.order("X1", BUY, 100), "ORDER_EXECUTED")


def test_a_cash_account_that_owes_shares_is_called_until_it_buys_them():
    broker = Broker("10000.00", "cash")
    broker.trade("A1", "X1", 100)
    broker.trade("X1", "A1", 100)
    assert calls(broker.do(CommandKind.BUST_TRADE, 1, ""))[0].reason == CallReason.SHARES
    assert not of_kind(broker.trade("A1", "X1", 99), "CALL_ENDED")
    assert of_kind(broker.trade("A1", "X1", 1), "CALL_ENDED")


def test_a_house_account_is_never_called():
    broker = Broker("0.00", "house")
    broker.trade("A1", "X1", 100)
    assert not calls(broker.stays_at("60.00") + broker.next_day())


# --- liquidation ---


def called_at_60(**rules) -> Broker:
    broker = borrower(liquidates=1, **rules)
    (call,) = calls(broker.stays_at("60.00"))
    assert call.deadline_ns == call.since_ns + 3_600 * 10**9
    return broker


@pytest.mark.parametrize(("bid", "sold"), [("60.00", [40]), ("57.00", [40, 7, 1, 1])])
def test_at_the_deadline_the_exchange_sells_only_the_shares_needed(bid, sold):
    broker = called_at_60()
    broker.order("X1", BUY, 100, bid)
    assert not orders_sent(broker.wait(3_500))
    events = broker.wait(100)
    assert orders_sent(events) == [("AAPL", SELL, shares, 57) for shares in sold]
    fills = [each for each in of_kind(events, "ORDER_EXECUTED") if each.owner == "A1"]
    assert [each.cl_ord_id for each in fills] == [f"LIQ{each.order_id}" for each in fills]
    assert broker.shares() == 100 - sum(sold)
    assert of_kind(events, "CALL_ENDED")


@pytest.mark.parametrize("pair", [("X1", "X1"), ("X1", "Y1")])
def test_single_shares_cannot_lift_the_band_above_the_bid_that_a_liquidation_needs(pair):
    broker = called_at_60()
    broker.order("X1", BUY, 100, "60.00")
    for price in ("90.00", "130.00"):
        broker.trade(*pair, 1, price)
    assert broker.refusal_of(SELL, 10, "60.00") is RejectReason.PRICE_OUT_OF_BAND
    events = broker.wait(3_600)
    assert {each.last_price for each in of_kind(events, "ORDER_EXECUTED")} == {60_0000}


def test_without_the_setting_the_exchange_sends_nothing():
    broker = borrower()
    broker.stays_at("51.00")
    broker.order("X1", BUY, 100, "51.00")
    assert not orders_sent(broker.wait(10**6))
    assert orders_sent(broker.set_rules(liquidates=1) + broker.tick())


def test_below_half_of_the_margin_the_exchange_does_not_wait():
    broker = called_at_60()
    broker.order("X1", BUY, 100, "55.00")
    assert orders_sent(broker.market_moves("56.00"))[0] == ("AAPL", SELL, 62, 53.2)


@pytest.mark.parametrize("obstacle", ["no bid but a stub quote", "halt", "kill switch"])
def test_a_liquidation_waits_for_a_market(obstacle):
    broker = called_at_60()
    broker.order("X1", BUY, 100, "11.99" if obstacle.startswith("no") else "57.00")
    if obstacle == "halt":
        broker.do(CommandKind.SET_TRADING_STATE, "AAPL", TradingState.HALTED, "T1")
    elif obstacle == "kill switch":
        broker.say("status of firm F: HALTED")
    assert not orders_sent(broker.wait(4_000) + broker.wait(60))  # the quotes have lasted by then
    assert not clock_is_due(broker.state, broker.now_ns + 10**10), "the log does not grow"
    broker.say("status of firm F: ACTIVE")
    broker.open()
    broker.do(CommandKind.SET_TRADING_STATE, "AAPL", TradingState.TRADING, "")
    broker.order("X1", BUY, 100, "60.00")
    assert orders_sent(broker.tick()) == [("AAPL", SELL, 40, 57)]


def test_the_accounts_own_orders_and_limits_do_not_hinder_a_liquidation():
    broker = called_at_60()
    broker.order("A2", SELL, 100, "80.00")
    broker.order("X1", BUY, 100, "60.00")
    broker.say("limits of account A: max_orders 1, max_gross_value 1.00")
    taken = f"LIQ{broker.state.last_order_reference_number + 1}"
    broker.do(CommandKind.CANCEL_ORDER, "A1", 1, taken, "none", "AAPL", SELL)
    events = broker.wait(4_000)
    assert of_kind(events, "ORDER_CANCELED")[0].reason == CancelReason.MARGIN_CALL
    assert of_kind(events, "LIQUIDATION_ORDERED")[0].cl_ord_id == f"{taken}-1"
    assert broker.shares() == 60


def test_the_position_with_the_largest_margin_goes_first():
    broker = Broker("10000.00", liquidates=1, call_deadline_s=0)
    broker.trade("A1", "X1", 50)
    broker.sell_short(150, symbol="MSFT")
    broker.stays_at("130.00", "MSFT")
    broker.order("X1", BUY, 100)
    broker.order("X1", SELL, 100, "130.00", "MSFT")
    assert orders_sent(broker.tick()) == [("MSFT", BUY, 54, 136.5)]


def test_what_is_left_after_all_positions_is_a_debt():
    broker = called_at_60()
    broker.order("X1", BUY, 100, "45.00")
    broker.market_moves("46.00")
    (row,) = calls_page(broker.state, 0)["calls"]
    assert (broker.shares(), row["reason"], row["amount"]) == (0, "debt", 500_0000)
    assert of_kind(broker.say("deposit 500.00 to A"), "CALL_ENDED")


@pytest.mark.parametrize(("busted", "other_side", "shares"), [(2, BUY, 70), (1, SELL, 0)])
def test_a_cash_account_is_brought_back_to_its_rule(busted, other_side, shares):
    broker = Broker("10000.00", "cash", liquidates=1, call_deadline_s=0)
    broker.trade("A1", "X1", 100)
    broker.trade("X1", "A1", 100)
    assert broker.withdraws("2950.00")
    assert calls(broker.do(CommandKind.BUST_TRADE, busted, ""))
    broker.order("X1", other_side, 100)
    assert of_kind(broker.tick(), "CALL_ENDED")
    assert broker.shares() == shares
