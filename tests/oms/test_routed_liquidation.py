"""A liquidation under the protection of another venue's prices."""

from __future__ import annotations

import pytest
from firm_lab import BUY, SELL
from margin_lab import Broker
from support.driver import SECOND_NS, of_kind

from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events.routing import OF_THE_ROUTER
from replicated_exchange.oms.trading.marks import far_marks, mark_facts

AT_B = OF_THE_ROUTER, "B"


def called() -> Broker:
    """The account must sell 40 of its 100 shares at 60.00."""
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
    assert (child.quantity, child.price, broker.shares()) == (40, 60_0000, 100)
    assert broker.wait(1) + broker.wait(60) == []
    broker.do(Kind.FILL_CHILD, *AT_B, child.child_id, "E1", 30, child.price)
    broker.do(Kind.END_CHILD, *AT_B, child.child_id, 30, 0)
    assert broker.shares() == 60


def test_it_needs_no_bid_here_and_its_account_cannot_recall_the_child():
    broker = called()
    (child,) = of_kind(liquidate(broker), "ORDER_ROUTED")
    assert not of_kind(broker.do(Kind.CANCEL_ORDERS, "A1", 0, "M", "", 0), "CHILD_RECALLED")
    broker.do(Kind.FILL_CHILD, *AT_B, child.child_id, "E1", 40, child.price)
    assert broker.shares() == 60


def test_it_buys_a_short_position_back_at_the_better_venue():
    broker = Broker("5000.00", liquidates=1)
    broker.sell_short(100)
    broker.stays_at("120.00")
    broker.order("X1", SELL, 300, "122.00")
    (child,) = of_kind(liquidate(broker, (0, 0, 120_0000, 100)), "ORDER_ROUTED")
    assert (child.side, child.quantity, child.price) == (BUY, 25, 120_0000)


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
    assert broker.shares() == (100 if children else 60)


def at_b(broker: Broker, quote: str) -> list:
    """The events of some seconds in which B has these prices."""
    said = f"B quotes AAPL: {quote}"
    return [event for _ in range(2) for event in broker.say(said) + broker.tick()]


@pytest.mark.parametrize(
    ("is_long", "mark", "quote", "price"),
    [
        (True, "60.00", "bid 500 at 52.00 ask 500 at 52.02", 52_0200),
        (False, "120.00", "bid 500 at 128.00 ask 500 at 128.02", 128_0000),
    ],
)
def test_it_follows_the_venues_at_once_if_the_warned_operator_sets_the_mark(
    is_long, mark, quote, price
):
    broker = Broker("5000.00", liquidates=1)
    broker.trade("A1", "X1", 100) if is_long else broker.sell_short(100)
    broker.stays_at(mark)
    broker.say("venues B; protected")
    broker.now_ns += 3_600 * SECOND_NS
    assert not of_kind(at_b(broker, quote), "LIQUIDATION_ORDERED")
    (row,) = mark_facts(broker.state)["instruments"]
    assert (far_marks(broker.state), row["venue_price"]) == (["AAPL"], price)

    broker.do(Kind.SET_MARK, "AAPL", price, True)
    assert len(of_kind(at_b(broker, quote), "ORDER_ROUTED")) == 1
    assert far_marks(broker.state) == []


@pytest.mark.parametrize(
    ("quote", "far"),
    [
        ("ask 100 at 40.00", ["AAPL"]),
        ("ask 99 at 40.00", []),
        ("bid 100 at 40.00 ask 100 at 100.01", []),
    ],
)
def test_a_price_that_a_member_displays_at_a_venue_calls_nobody(quote, far):
    broker = Broker("5000.00", liquidates=1)
    broker.trade("A1", "X1", 100)
    broker.say("venues B; protected from 100")
    at_b(broker, quote)
    broker.now_ns += 3_600 * SECOND_NS
    at_b(broker, quote)
    assert far_marks(broker.state) == far
    assert (broker.sums("equity"), broker.state.ledger.calls.open) == ((5_000,), {})


def test_a_venue_within_the_collar_causes_no_warning():
    broker = Broker("5000.00", liquidates=1)
    broker.say("venues B; protected from 100")
    at_b(broker, "bid 100 at 40.00 ask 100 at 95.01")
    assert far_marks(broker.state) == []
