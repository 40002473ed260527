"""A liquidation under the protection of another venue's prices."""

from __future__ import annotations

import pytest
from firm_lab import BUY, SELL
from margin_lab import Broker
from support.driver import SECOND_NS, of_kind

from oms.commands import CommandKind as Kind
from oms.events.routing import OF_THE_ROUTER

AT_B = OF_THE_ROUTER, "B"


def called() -> Broker:
    """The account must sell 34 of its 100 shares at 60.00."""
    broker = Broker("5000.00", liquidates=1)
    broker.trade("A1", "X1", 100)
    broker.stays_at("60.00")
    return broker


def liquidate(broker: Broker, quote=(60_0000, 100, 0, 0)) -> list:
    broker.do(Kind.SET_ROUTING, True, 5_000, (("B", 3_000, 0),))
    broker.now_ns += 3_600 * SECOND_NS
    broker.do(Kind.REPORT_VENUE, *AT_B, True, 0, (("AAPL", *quote),))
    return broker.tick()


def test_it_sells_at_the_better_venue_once_and_waits_for_the_answer():
    broker = called()
    broker.order("X1", BUY, 100, "59.00")
    (child,) = of_kind(liquidate(broker), "ORDER_ROUTED")
    assert (child.quantity, child.price, broker.shares()) == (34, 60_0000, 100)
    assert broker.wait(1) + broker.wait(60) == []
    broker.do(Kind.FILL_CHILD, *AT_B, child.child_id, "E1", 30, child.price)
    broker.do(Kind.END_CHILD, *AT_B, child.child_id, 30, 0)
    assert broker.shares() == 66


def test_it_needs_no_bid_here_and_its_account_cannot_recall_the_child():
    broker = called()
    (child,) = of_kind(liquidate(broker), "ORDER_ROUTED")
    assert not of_kind(broker.do(Kind.CANCEL_ORDERS, "A1", 0, "M", "", 0), "CHILD_RECALLED")
    broker.do(Kind.FILL_CHILD, *AT_B, child.child_id, "E1", 34, child.price)
    assert broker.shares() == 66


def test_it_buys_a_short_position_back_at_the_better_venue():
    broker = Broker("5000.00", liquidates=1)
    broker.sell_short(100)
    broker.stays_at("120.00")
    broker.order("X1", SELL, 300, "122.00")
    (child,) = of_kind(liquidate(broker, (0, 0, 120_0000, 100)), "ORDER_ROUTED")
    assert (child.side, child.quantity, child.price) == (BUY, 17, 120_0000)


def test_another_position_is_sold_only_when_the_child_is_overdue():
    broker = Broker("5500.00", liquidates=1)
    broker.trade("A1", "X1", 100)
    broker.order("X1", SELL, 10, symbol="MSFT")
    broker.order("A1", BUY, 10, symbol="MSFT")
    broker.stays_at("60.00")
    broker.order("X1", BUY, 10, symbol="MSFT")
    assert of_kind(liquidate(broker), "ORDER_ROUTED")
    broker.wait(1)
    assert broker.shares("MSFT") == 10
    broker.wait(5)
    assert broker.shares("MSFT") == 0


@pytest.mark.parametrize(("bid_here", "children"), [("60.01", 0), ("59.00", 1)])
def test_the_largest_order_value_of_the_account_does_not_stop_it(bid_here, children):
    broker = called()
    broker.do(Kind.CHANGE_ACCOUNTS, (("A", None, 1000_0000),))
    assert broker.state.accounts["A"].max_order_value == 1000_0000
    broker.order("X1", BUY, 100, bid_here)
    assert len(of_kind(liquidate(broker), "ORDER_ROUTED")) == children
    assert broker.shares() == (100 if children else 66)
