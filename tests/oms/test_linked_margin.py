"""Margin calls and liquidations that meet a bracket, with held and with active exits."""

from __future__ import annotations

import pytest
from firm_lab import BUY, SELL
from margin_lab import SHORT, Broker
from support.account_script import amount_of
from support.driver import of_kind

from replicated_exchange.matching.types import LIMIT, OrderType, TimeInForce
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import CancelReason, EventKind, TradingState
from replicated_exchange.oms.linked_orders import OrderClass
from replicated_exchange.oms.operators.outcomes import result_of
from replicated_exchange.oms.state import cancels, work
from replicated_exchange.oms.terms import Terms

CALL = "MARGIN_CALL"


def bracket(broker, quantity, entry, profit, stop, side=BUY, symbol="AAPL", session="A1") -> None:
    """Enter a GTC bracket whose orders are named after their roles."""
    back, stop_terms = SELL if side == BUY else BUY, tuple(Terms(stop_price=amount_of(stop)))
    legs = tuple(
        (name, "", symbol, its_side, int(kind), int(TimeInForce.GTC), quantity, price, terms, b"")
        for name, its_side, kind, price, terms in (
            ("entry", side, LIMIT, amount_of(entry), ()),
            ("profit", back, LIMIT, amount_of(profit), ()),
            ("stop", back, OrderType.STOP, 0, stop_terms),
        )
    )
    command = CommandKind.ENTER_LINKED_ORDERS, session, 1, "L", int(OrderClass.BRACKET), legs, 0
    assert len(of_kind(broker.do(*command), "ORDER_ACCEPTED")) == 3


def story(events: list) -> list[str]:
    """The calls of account A, and the events of its orders."""
    lines = []
    for event in events:
        if event.kind in (EventKind.ACCOUNT_CALLED, EventKind.CALL_ENDED) and not event.owner:
            lines.append("called" if event.kind == EventKind.ACCOUNT_CALLED else "call ended")
        elif getattr(event, "owner", "") not in ("A1", "A2"):
            continue
        elif event.kind == EventKind.ORDER_CANCELED:
            lines.append(f"{event.cl_ord_id} {CancelReason(event.reason).name}")
        elif event.kind == EventKind.ORDER_REDUCED and event.reason:
            lines.append(f"{event.cl_ord_id} has {event.leaves_qty}")
        elif event.kind == EventKind.ORDER_ACTIVATED:
            lines.append(f"{event.cl_ord_id} activated")
        elif event.kind == EventKind.ORDER_EXECUTED:
            lines.append(f"{event.cl_ord_id.rstrip('0123456789')} trades {event.last_qty}")
    return lines


def open_orders(broker: Broker) -> list[str]:
    sessions = (broker.state.sessions[name] for name in ("A1", "A2"))
    return [order.cl_ord_id for each in sessions for order in each.open_orders.values()]


def called_with_active_exits(stop: str = "55.00", session: str = "A1") -> Broker:
    """Cash -5,000 and 100 shares at 60.00, which a bracket has bought."""
    broker = Broker("5000.00", liquidates=1)
    bracket(broker, 100, "100.00", "110.00", stop, session=session)
    assert story(broker.order("X1", SELL, 100))[1:] == ["profit activated", "stop activated"]
    assert story(broker.stays_at("60.00")) == ["called"]
    return broker


@pytest.mark.parametrize("filled", [0, 10])
def test_a_call_cancels_an_entry_and_leaves_exits_for_its_shares(filled):
    broker = Broker("5000.00", liquidates=1)
    broker.trade("A1", "X1", 80)
    bracket(broker, 20, "100.00", "110.00", "55.00", symbol="MSFT")
    if filled:
        broker.order("X1", SELL, filled, symbol="MSFT")
    broker.closes_at("70.00")
    events = broker.stays_at("48.00")
    exits, fate = ["profit", "stop"], "activated" if filled else CALL
    assert story(events) == ["called", f"entry {CALL}", *(f"{each} {fate}" for each in exits)]
    broker.order("X1", BUY, 100, "48.00")
    assert story(broker.wait(3_600)) == [f"LIQ trades {38 if filled else 17}", "call ended"]
    assert (broker.shares("MSFT"), open_orders(broker)) == (filled, exits if filled else [])


@pytest.mark.parametrize("session", ["A1", "A2"])
def test_active_exits_outlast_the_call_and_follow_the_liquidation(session):
    broker = called_with_active_exits(session=session)
    broker.order("X1", BUY, 100, "60.00")
    assert story(broker.wait(3_600)) == [
        "LIQ trades 40",
        "profit has 60",
        "stop has 60",
        "call ended",
    ]
    assert (broker.shares(), open_orders(broker)) == (60, ["profit", "stop"])


def test_a_liquidation_cancels_the_other_orders_and_leaves_the_exits():
    broker = Broker("5000.00", liquidates=1)
    broker.trade("A1", "X1", 40)
    bracket(broker, 60, "100.00", "110.00", "55.00")
    broker.order("X1", SELL, 60)
    broker.order("A2", SELL, 40, "110.00")
    assert story(broker.stays_at("60.00")) == ["called"]
    broker.order("X1", BUY, 100, "60.00")
    canceled, *others = story(broker.wait(3_600))
    assert (canceled.split()[1], others) == (CALL, ["LIQ trades 40", "call ended"])
    assert open_orders(broker) == ["profit", "stop"]


def test_a_liquidation_below_the_stop_price_leaves_the_rest_to_it_when_it_works_in_pieces(
    monkeypatch,
):
    broker = called_with_active_exits(stop="59.00")
    broker.order("X1", BUY, 200, "57.00")
    monkeypatch.setattr(cancels, "CANCELED_TOGETHER", 1)
    monkeypatch.setattr(work, "UNITS_TOGETHER", 40)
    lowered, sold = ["stop has 60", "profit has 60"], ["profit LINKED", "stop trades 60"]
    assert story(broker.wait(3_600)) == ["LIQ trades 40", *lowered, *sold, "call ended"]


@pytest.mark.parametrize("obstacle", ["no bid within the collar", "halt"])
def test_the_exits_stay_while_the_liquidation_waits_for_a_market(obstacle):
    broker = called_with_active_exits()
    broker.order("X1", BUY, 100, "60.00" if obstacle == "halt" else "56.99")
    if obstacle == "halt":
        broker.do(CommandKind.SET_TRADING_STATE, "AAPL", TradingState.HALTED, "T1")
    assert story(broker.wait(3_600)) == []
    assert open_orders(broker) == ["profit", "stop"]


def test_the_stop_loss_of_a_called_account_sells_and_ends_the_call():
    broker = called_with_active_exits(stop="59.00")
    broker.order("X1", BUY, 100, "58.00")
    events = broker.trade("Y1", "M1", 100, "59.00")
    assert story(events) == ["profit LINKED", "stop trades 100", "call ended"]
    assert story(broker.wait(3_600)) == []


@pytest.mark.parametrize("by", ["stop-loss", "liquidation"])
def test_a_called_short_position_is_bought_back_only_once(by):
    broker = Broker("5000.00", liquidates=1)
    bracket(broker, 100, "100.00", "90.00", "121.00", side=SHORT)
    broker.order("X1", BUY, 100)
    assert story(broker.stays_at("120.00")) == ["called"]
    broker.order("X1", SELL, 300, "122.00")
    if by == "stop-loss":
        events = broker.trade("Y1", "M1", 100, "121.00")
        assert story(events) == ["profit LINKED", "stop trades 100", "call ended"]
    else:
        lines = story(broker.wait(3_600))
        lowered, bought = ["stop has 75", "profit has 75"], ["profit LINKED", "stop trades 75"]
        assert lines == ["LIQ trades 25", *lowered, *bought, "call ended"]
    assert (broker.shares(), open_orders(broker)) == (0, [])


def test_a_liquidation_leaves_the_exits_in_another_instrument():
    broker = Broker("5500.00", liquidates=1)
    broker.trade("A1", "X1", 100)
    bracket(broker, 10, "100.00", "110.00", "90.00", symbol="MSFT")
    broker.order("X1", SELL, 10, symbol="MSFT")
    assert story(broker.stays_at("60.00")) == ["called"]
    broker.order("X1", BUY, 100, "60.00")
    assert story(broker.wait(3_600)) == ["LIQ trades 26", "call ended"]
    assert open_orders(broker) == ["profit", "stop"]


def test_exits_that_the_closing_auction_has_left_held_outlast_a_call_at_the_close():
    broker = Broker("5000.00", liquidates=1)
    bracket(broker, 100, "100.00", "110.00", "55.00")
    broker.do(CommandKind.SET_TRADING_STATE, "AAPL", TradingState.CLOSING_AUCTION, "")
    broker.order("X1", SELL, 100)
    assert story(broker.do(CommandKind.END_DAY)) == ["entry trades 100"]
    assert story(broker.say("security AAPL: margin 6000")) == ["called"]
    assert story(broker.open()) == ["profit activated", "stop activated"]
    broker.order("X1", BUY, 100)
    assert story(broker.wait(3_600)) == [
        "LIQ trades 25",
        "profit has 75",
        "stop has 75",
        "call ended",
    ]


def test_the_bust_of_a_whole_entry_ends_its_exits_and_names_them():
    broker = called_with_active_exits()
    profit, stop = broker.state.sessions["A1"].open_orders
    events = broker.do(CommandKind.BUST_TRADE, 1, "wrong")
    assert story(events)[:2] == ["profit LINKED", "stop LINKED"]
    named = f"exits that are reduced or canceled: order {profit}, order {stop}"
    assert result_of(events).notes[-1] == named
