"""Provoked fills trade with the chosen order and no other, or are refused with the cause."""

from __future__ import annotations

import random

import pytest
from support.driver import Check, Driver
from support.seeds import seeds

from replicated_exchange.matching.types import OrderType, TimeInForce
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import EventKind, TradingState
from replicated_exchange.oms.faults import COUNTERPARTY, COUNTERPARTY_SESSION, Fault
from replicated_exchange.oms.state import work
from replicated_exchange.oms.terms import Instruction, Terms

BUY, SELL = 1, 2
HIDDEN = Terms(instructions=int(Instruction.HIDDEN))
PARTY = COUNTERPARTY_SESSION.session


def cents(number):
    return 1_000_000 + 100 * number


class ProvokedOrders(Driver):
    def __init__(self, has_counterparty=True, lot_size=1):
        start_ns = 1_704_187_800 * 10**9
        super().__init__(twins=False, now_ns=start_ns, check=Check.INVARIANTS, continues=True)
        instrument = ("AAPL", 1, 100, lot_size, cents(0), 1_000, 1_000_000)
        accounts = tuple((name, name, 1_000_000, 10**15) for name in "AB")
        self.load([instrument], accounts)
        self.open()
        if has_counterparty:
            self.do(Kind.ADD_REFERENCE_DATA, (), (tuple(COUNTERPARTY),), (COUNTERPARTY_SESSION,))

    def enter(self, owner, name, side, price, terms=None, *, fill=None, tif=0, kind=2, shares=100):
        order = 0, "", name, "AAPL", side, int(kind), int(tif), shares, price
        order += () if terms is None else (tuple(terms),)
        if fill is None:
            return self.do(Kind.ENTER_ORDER, owner, *order)
        return self.do(Kind.ENTER_FILLED_ORDER, owner, 7, fill, *order)

    def fill(self, name, quantity):
        return self.do(Kind.PROVOKE_ORDER, "A", 7, name, quantity, False)

    def provoke(self, *values, target="A", **more):
        (event,) = self.do(Kind.PROVOKE, target, *Fault(*values, **more))
        return event


def trades(events):
    executed = (each for each in events if each.kind == EventKind.ORDER_EXECUTED)
    return [(each.owner, each.last_qty, each.last_price) for each in executed]


def problem(events):
    assert trades(events) == []
    return events[-1].problem


@pytest.mark.parametrize("side", [BUY, SELL])
@pytest.mark.parametrize("terms", [None, HIDDEN, Terms(display_qty=60)])
def test_the_first_order_is_filled_and_the_one_behind_it_is_not(side, terms):
    venue = ProvokedOrders()
    venue.enter("A", "a", side, cents(0), terms)
    venue.enter("B", "b", side, cents(0), HIDDEN)
    events = venue.fill("a", 40)
    assert trades(events) == [("A", 40, cents(0)), (PARTY, 40, cents(0))]
    assert events[-1][1:] == ("A", 7, "a", 40, cents(0), "")


@pytest.mark.parametrize(
    ("price", "terms"),
    [(0, None), (1, HIDDEN), (1, Terms(min_qty=10, instructions=HIDDEN.instructions))],
)
def test_an_order_behind_another_is_not_filled(price, terms):
    venue = ProvokedOrders()
    venue.enter("B", "b", BUY, cents(price), terms)
    venue.enter("A", "a", BUY, cents(0))
    assert "another order in AAPL is ahead of a" in problem(venue.fill("a", 40))
    assert "is ahead of a" in venue.provoke("fill").problem


def test_each_refusal_names_its_cause():
    venue = ProvokedOrders(lot_size=10)
    assert "A has no open order:" in venue.provoke("cancel").problem
    venue.enter("A", "ice", BUY, cents(0), Terms(display_qty=20))
    venue.enter("A", "stop", BUY, 0, Terms(stop_price=cents(50)), kind=OrderType.STOP)
    assert "no open order with ClOrdID x" in problem(venue.fill("x", 10))
    assert "only 100 open shares" in problem(venue.fill("ice", 110))
    assert "displays 20 shares" in problem(venue.fill("ice", 0))
    assert "is not in the book" in problem(venue.fill("stop", 10))
    for _ in range(2):
        assert "order for 15 shares at 100.00 is rejected (" in problem(venue.fill("ice", 15))
    assert "has rejected the order" in problem(venue.enter("A", "ice", BUY, cents(1), fill=10))
    venue.do(Kind.SET_TRADING_STATE, "", int(TradingState.HALTED), "")
    assert "not in continuous trading" in problem(venue.fill("ice", 10))


@pytest.mark.parametrize("tif", [TimeInForce.DAY, TimeInForce.IOC])
def test_without_the_counterparty_a_gateway_gets_no_fill(tif):
    events = ProvokedOrders(has_counterparty=False).enter("A", "a", BUY, cents(0), fill=10, tif=tif)
    assert events[0].kind == EventKind.ORDER_ACCEPTED
    assert "no test counterparty" in problem(events)


@pytest.mark.parametrize(
    ("side", "limit", "kind", "price"),
    [(BUY, cents(1), 2, cents(1)), (SELL, cents(-1), 2, cents(-1)), (BUY, 0, 1, cents(0))],
)
def test_an_order_that_cannot_rest_is_filled_inside_the_spread(side, limit, kind, price):
    venue = ProvokedOrders()
    venue.enter("B", "bid", BUY, cents(-3))
    venue.enter("B", "ask", SELL, cents(3))
    events = venue.enter("A", "a", side, limit, fill=40, tif=TimeInForce.IOC, kind=kind)
    assert trades(events)[:2] == [(PARTY, 40, price), ("A", 40, price)]
    assert events[-1][3:] == ("a", 40, price, "")


def test_no_offer_stays_in_the_book():
    venue = ProvokedOrders()
    killed = venue.enter("A", "a", BUY, cents(0), fill=40, tif=TimeInForce.FOK)
    assert "own terms" in problem(killed)
    assert not venue.machine.state.sessions[PARTY].open_orders
    venue.enter("B", "bid", BUY, cents(0))
    late = venue.enter("A", "b", BUY, cents(0), fill=40, tif=TimeInForce.IOC)
    assert "leave no price" in problem(late)


@pytest.mark.parametrize(
    ("fault", "cause"),
    [
        (Fault("explode"), "there is no fault"),
        (Fault("gap", "logout"), "--help"),
        (Fault("garble", times=0), "--count 0"),
        (Fault("delay", amount=10**9), "--ms"),
        (Fault("reject", subject="order", text="a\x0135=5"), "printable ASCII"),
        (Fault("reject", subject="order", text="é"), "printable ASCII"),
    ],
)
def test_a_wrong_fault_never_reaches_a_gateway(fault, cause):
    assert cause in ProvokedOrders().provoke(*fault).problem


def test_the_gateway_learns_the_name_of_the_newest_order():
    venue = ProvokedOrders()
    venue.enter("A", "old", BUY, cents(0))
    venue.enter("A", "new", BUY, cents(1))
    assert venue.provoke("fill", amount=5)[1:] == ("A", "fill", "", 1, 5, "new", "")
    assert "NOBODY" in venue.provoke("gap", target="NOBODY").problem


@pytest.mark.parametrize("seed", seeds(range(4)))
def test_on_any_book_the_counterparty_trades_only_as_it_reports(seed, monkeypatch):
    if seed % 2:
        monkeypatch.setattr(work, "FEW_ORDERS", 1)
    chance, venue, filled = random.Random(seed), ProvokedOrders(), 0
    kinds = [None, None, HIDDEN, Terms(display_qty=10), HIDDEN._replace(min_qty=20)]
    for number in range(200):
        if number % 25 == 0:  # or the spread would close for good
            venue.do(Kind.CANCEL_ORDERS, chance.choice("AB"), 0, f"all{number}", "", 0)
        side, price = chance.choice((BUY, SELL)), cents(chance.randint(-15, 15))
        order = str(number), side, price, chance.choice(kinds)
        quantity, shares = chance.choice((0, 5, 30)), chance.randint(20, 60)
        if chance.random() < 0.5:
            venue.enter(chance.choice("AB"), *order, shares=shares)
            continue
        names = [each.cl_ord_id for each in venue.machine.state.sessions["A"].open_orders.values()]
        if names and chance.random() < 0.5:
            events = venue.fill(chance.choice(names[-3:]), quantity)
        else:
            tif = chance.choice((TimeInForce.DAY, TimeInForce.IOC, TimeInForce.FOK))
            events = venue.enter("A", *order, fill=quantity, tif=tif, shares=shares)
        (answer,) = (each for each in events if each.kind == EventKind.ORDER_PROVOKED)
        executed = [each for each in events if each.kind == EventKind.ORDER_EXECUTED]
        matches = {each.match_number for each in executed if each.owner == PARTY}
        met = [each for each in executed if each.match_number in matches and each.owner != PARTY]
        assert {each.cl_ord_id for each in met} == (set() if answer.problem else {answer.cl_ord_id})
        assert sum(each.last_qty for each in met) == answer.quantity
        assert not venue.machine.state.sessions[PARTY].open_orders
        filled += bool(met)
    assert filled > 10
