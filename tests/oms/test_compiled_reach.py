"""An order leaves the compiled core only for the rules that it reaches."""

from __future__ import annotations

from unittest.mock import create_autospec

import pytest
from support.driver import Check, Driver

from replicated_exchange import native
from replicated_exchange.matching.minimum_quantity_orders import MinimumQuantityOrders
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import EventKind, RejectReason
from replicated_exchange.oms.state.price_protection_rules import SECOND_NS, ProtectionRules
from replicated_exchange.oms.terms import Instruction, Terms
from replicated_exchange.oms.trading.special.pegs import Pegs

pytestmark = pytest.mark.skipif(not native.IS_COMPILED, reason=native.WHY_NOT)

BUY, SELL, SHORT = 1, 2, 5
MARKET, LIMIT, STOP, STOP_LIMIT, PEGGED = 1, 2, 3, 4, 80
IOC, FOK, GTD = 3, 4, 6
POST_ONLY, HIDDEN = int(Instruction.POST_ONLY), int(Instruction.HIDDEN)
FOR_AN_HOUR = {"tif": GTD, "expire_time_ns": 3_600 * SECOND_NS}


def cents(price):
    return round(price * 10_000)


class CoreReach(Driver):
    """Two firms with margin accounts, and 100 shares at 99.98, 99.99, 100.01 and 100.02."""

    def __init__(self):
        super().__init__(now_ns=SECOND_NS, step_ns=0, check=Check.INVARIANTS)
        listed = [("AAPL", 1), ("MSFT", 2)]
        instruments = tuple((*each, 100, 1, cents(100), 1_000, 10**6) for each in listed)
        accounts = tuple((name, f"F{name}", 10**6, 2**62) for name in "AB")
        self.load(instruments, accounts)
        self.apply((Kind.START_LEDGER, 0, (("A", 2, 10**13), ("B", 2, 10**13))))
        self.apply((Kind.ADJUST_POSITIONS, tuple((name, "AAPL", 10**5, 0) for name in "AB")))
        self.open()
        for side, price in ((BUY, 99.98), (BUY, 99.99), (SELL, 100.01), (SELL, 100.02)):
            self.order("A", side, 100, price)

    def kinds_after(self, command):
        """The kinds of the events. `in_python` says where the command ran."""
        before = self.machine.compiled.python_commands
        events = self.apply(command)
        self.in_python = self.machine.compiled.python_commands > before
        return [EventKind(event.kind).name.partition("_")[2] for event in events]

    def order(self, session, side, quantity, price=0, **more):
        return self.kinds_after(self.new_order(session, side, quantity, cents(price), **more))

    def protect(self, luld_bps, volatility_bps, **rules):
        rows = (("AAPL", luld_bps, volatility_bps, 0),)
        self.apply((Kind.SET_PROTECTION, tuple(ProtectionRules(**rules)), rows))


BEHIND_THE_BEST_OFFER = {
    "stop": lambda market: market.order("A", BUY, 10, kind=STOP, stop_price=cents(100.02)),
    "minimum": lambda market: market.order("A", SELL, 50, 100.01, min_qty=50),
    "volatility": lambda market: market.protect(0, 1) or market.order("B", BUY, 1, 100.01),
}


@pytest.mark.parametrize("obstacle", BEHIND_THE_BEST_OFFER)
def test_only_the_order_that_reaches_a_rule_of_python_leaves_the_core(obstacle):
    market = CoreReach()
    if obstacle == "volatility":
        market.order("A", SELL, 100, 100.03)
    BEHIND_THE_BEST_OFFER[obstacle](market)
    assert "EXECUTED" in market.order("B", BUY, 40)
    assert not market.in_python
    market.order("B", BUY, 40, 99.99)
    assert not market.in_python
    market.order("B", BUY, 250, 100.03, tif=IOC)
    assert market.in_python


def test_a_trailing_stop_is_reached_by_the_trade_that_moves_it():
    market = CoreReach()
    market.order("B", BUY, 1, 100.01)
    market.order("A", SELL, 10, kind=STOP, trail_amount=cents(1))
    market.order("B", BUY, 99, 100.01)
    assert not market.in_python
    market.order("B", BUY, 1, 100.02)
    assert market.in_python


@pytest.mark.parametrize(
    ("resting", "incoming", "kinds"),
    [
        ({}, {"price": 0, "quantity": 500}, "ACCEPTED" + " EXECUTED" * 6 + " CANCELED"),
        ({}, {"quantity": 101, "tif": FOK}, "ACCEPTED CANCELED"),
        ({}, {"instructions": POST_ONLY}, "REJECTED"),
        (FOR_AN_HOUR, {}, "ACCEPTED EXECUTED EXECUTED"),
        ({}, FOR_AN_HOUR | {"quantity": 150}, "ACCEPTED EXECUTED EXECUTED ADDED"),
        ({"instructions": HIDDEN}, {}, "ACCEPTED EXECUTED EXECUTED"),
        ({"display_qty": 20}, {}, "ACCEPTED" + " EXECUTED" * 4 + " RESTATED ADDED"),
        ({"kind": PEGGED, "peg": 3}, {}, "ACCEPTED EXECUTED EXECUTED"),
        (
            {"self_trade_group": 7, "self_trade_action": 1},
            {"session": "A", "self_trade_group": 7, "self_trade_action": 2},
            "ACCEPTED CANCELED DELETED ADDED",
        ),
        (
            {"self_trade_group": 7, "self_trade_action": 1},
            {"self_trade_group": 7, "self_trade_action": 2},
            "ACCEPTED EXECUTED EXECUTED",
        ),
    ],
)
def test_frequent_kinds_of_order_meet_in_the_core(resting, incoming, kinds):
    market = CoreReach()
    market.protect(500, 500)
    market.order("A", SELL, 100, 100, **resting)
    asked = {"session": "B", "side": BUY, "quantity": 30, "price": 100} | incoming
    assert market.order(**asked) == kinds.split()
    assert not market.in_python


def test_pegged_orders_follow_in_the_core_until_they_meet():
    market = CoreReach()
    market.order("A", BUY, 100, kind=PEGGED, peg=1)
    market.order("A", BUY, 100, kind=PEGGED, peg=2)
    market.order("B", SELL, 100, 100.01, instructions=HIDDEN)
    market.order("B", BUY, 100, 100.00)
    assert not market.in_python
    pegs = market.machine.compiled.state.listings["AAPL"].pegs
    assert [each.price for each in pegs] == [cents(100), cents(100)]
    assert market.order("B", BUY, 100, 100.01).count("EXECUTED") == 4, "one follows to 100.01"
    assert market.in_python


def test_the_first_order_of_an_account_in_an_instrument_stays_in_the_core():
    market = CoreReach()
    assert market.order("B", BUY, 10, 99, symbol="MSFT") == ["ACCEPTED", "ADDED"]
    assert not market.in_python


@pytest.mark.parametrize(
    "asked",
    [
        {"price": 99},
        {"price": 99} | FOR_AN_HOUR,
        {"kind": STOP, "stop_price": cents(101)},
        {"kind": STOP_LIMIT, "price": 102, "stop_price": cents(101)} | FOR_AN_HOUR,
    ],
)
def test_an_order_is_entered_changed_and_canceled_by_its_id_in_the_core(asked):
    market = CoreReach()
    before = market.machine.compiled.python_commands
    order_id = market.state.last_order_reference_number + 1
    assert market.order("B", BUY, 10, **asked)[0] == "ACCEPTED"
    terms = (cents(101.5),) if "stop_price" in asked else ()
    change = Kind.CHANGE_ORDER, "B", 0, "more", order_id, 0, 20, None, None, terms, b"", 0
    assert market.kinds_after(change)[0] == "REPLACED"
    assert market.kinds_after((Kind.CANCEL_ORDER_BY_ID, "B", 0, "end", order_id))[0] == "CANCELED"
    assert market.kinds_after((Kind.CANCEL_ORDER_BY_ID, "B", 0, "late", order_id)) == ["REJECTED"]
    assert market.kinds_after((Kind.CANCEL_ORDER_BY_ID, "A", 0, "other", order_id)) == ["REJECTED"]
    assert market.machine.compiled.python_commands == before


def test_an_order_of_the_core_expires_and_its_neighbour_stays():
    market = CoreReach()
    market.order("B", BUY, 10, 99, **FOR_AN_HOUR)
    market.order("B", BUY, 10, 99, tif=GTD, expire_time_ns=2 * SECOND_NS)
    market.now_ns = 2 * SECOND_NS
    assert market.kinds_after((Kind.CLOCK_TICK,)) == ["CANCELED", "DELETED"]
    assert [time_ns for time_ns, _ in market.machine.compiled.state.expiries] == [3_600 * SECOND_NS]


@pytest.mark.parametrize(
    ("asked", "reason"),
    [
        ({"symbol": "NONE"}, RejectReason.UNKNOWN_SYMBOL),
        ({"quantity": 10**6 + 1}, RejectReason.QUANTITY_TOO_LARGE),
        ({"price": 99.001}, RejectReason.PRICE_OFF_GRID),
        ({"price": 111}, RejectReason.PRICE_OUT_OF_BAND),
        ({"side": SELL, "price": 101, "quantity": 10**5 + 1}, RejectReason.SHORT_SALE_NOT_MARKED),
    ],
)
def test_the_usual_rejections_are_made_in_the_core(asked, reason):
    market = CoreReach()
    before = market.machine.compiled.python_commands
    asked = {"side": BUY, "quantity": 10, "price": 99} | asked
    (event,) = market.apply(market.new_order("B", **asked | {"price": cents(asked["price"])}))
    assert event.reason == reason
    assert market.machine.compiled.python_commands == before


def test_a_status_in_one_instrument_leaves_the_others_in_the_core():
    market = CoreReach()
    market.kinds_after((Kind.SET_STATUS, 0, "", "MSFT", 2))
    assert market.order("B", BUY, 10, 99) == ["ACCEPTED", "ADDED"]
    assert not market.in_python
    market.kinds_after((Kind.SET_STATUS, 1, "FB", "AAPL", 2))
    assert market.order("B", BUY, 10, 99) == ["REJECTED"]


def test_a_restricted_short_sale_above_the_best_bid_stays_in_the_core():
    market = CoreReach()
    market.protect(0, 0, short_sale_decline=1)
    market.order("B", SELL, 10, 99.99)
    assert market.kinds_after((Kind.CLOCK_TICK,)) == ["SALES_RESTRICTED"]
    assert market.order("B", SHORT, 10, 100) == ["ACCEPTED", "ADDED"]
    assert not market.in_python
    assert market.order("B", SHORT, 10, 99.99) == ["ACCEPTED", "CANCELED"]


def test_the_core_goes_on_while_a_self_trade_group_holds_an_order_up():
    market = CoreReach()
    market.protect(500, 0)
    group = {"self_trade_group": 1, "self_trade_action": 1}
    orders = [
        (Kind.ENTER_ORDER, "A", 1, "", f"M{n}", "AAPL", SELL, LIMIT, 0, 1, cents(100))
        for n in range(600)
    ]
    market.machine.apply_all(orders, SECOND_NS)
    market.order("B", SELL, 1, 100.05, **group)
    market.order("B", BUY, 601, 100, min_qty=601, **group)
    while market.machine.reference.continuation():
        market.kinds_after((Kind.CONTINUE_WORK,))
    market.order("A", SELL, 1, 100)  # enough for it, but its group has an order on that side
    assert market.machine.compiled.state.listings["AAPL"].books.groups.is_known
    before = market.machine.compiled.python_commands
    bids = [(*order[:4], f"B{order[4]}", "AAPL", BUY, LIMIT, 0, 1, cents(99)) for order in orders]
    market.machine.apply_all(bids, SECOND_NS)
    assert market.machine.compiled.python_commands == before
    market.order("B", SELL, 1, 100.06, **group)
    assert not market.in_python
    ends = [(Kind.CANCEL_ORDER, "B", 1, f"C{n}", f"N{n}", "AAPL", SELL) for n in (5, 8)]
    assert market.kinds_after(ends[0]) == ["CANCELED", "DELETED"]
    assert not market.in_python
    assert market.kinds_after(ends[1])[-1] == "WAITS", (
        "the last of the group has left, so it trades"
    )


@pytest.mark.parametrize("terms", [{"min_qty": 100}, {"tif": GTD, "expire_time_ns": 2**62}])
def test_pegged_orders_that_are_objects_follow_in_the_core(terms):
    market = CoreReach()
    market.order("A", BUY, 100, kind=PEGGED, peg=1, **terms)
    market.order("B", BUY, 100, 100.00)
    assert not market.in_python
    (peg,) = market.machine.compiled.state.listings["AAPL"].pegs
    assert peg.price == cents(100)


MIDPOINT = {"kind": PEGGED, "peg": 3, "instructions": int(Instruction.ALL_OR_NONE)}


@pytest.mark.parametrize(
    ("sales", "group"),
    [
        ((5_000, 5_000), {}),
        ((5_000, 6_000, 3_500), {}),
        ((9_000,), {"self_trade_group": 1, "self_trade_action": 1}),
        ((9_000,), {"self_trade_group": 1, "self_trade_action": 2}),
    ],
)
def test_crossed_pegs_that_cannot_trade_leave_the_orders_of_others_in_the_core(sales, group):
    market = CoreReach()
    market.protect(500, 500)
    for side, quantity in (*((SELL, each) for each in sales), (BUY, 9_000)):
        assert market.order("A", side, quantity, **MIDPOINT, **group) == ["ACCEPTED"]
    for side, price, tif in (BUY, 100, 0), (BUY, 100.01, FOK), (SELL, 100, IOC):
        assert "CANCELED" not in market.order("B", side, 100, price, tif=tif)
        assert not market.in_python
    pegs = market.machine.compiled.state.listings["AAPL"].pegs
    assert {each.price for each in pegs} == {cents(100.005)}
    assert market.order("B", SELL, 9_000, 100) == ["ACCEPTED", "EXECUTED", "EXECUTED"]


@pytest.mark.parametrize(
    ("sales", "trades"), [((5_000, 4_000, 3_000), 2), ((3_000, 5_000, 4_000), 0)]
)
def test_the_priority_of_minimums_decides_whether_a_peg_trades_when_it_moves(sales, trades):
    market = CoreReach()
    for quantity in sales:
        market.order("A", SELL, quantity, 100.01, min_qty=quantity)
    market.order("B", BUY, 9_000, **MIDPOINT)
    market.order("B", BUY, 100, 100.01)
    assert market.order("B", BUY, 100, 100).count("EXECUTED") == 2 * trades
    assert market.in_python == bool(trades)


def test_shares_beyond_the_volatility_range_do_not_count_for_a_minimum_in_the_core():
    market = CoreReach()
    market.protect(0, 100)
    market.order("A", SELL, 5_000, 102)
    market.order("A", BUY, 5_000, 102, min_qty=5_000)
    assert market.order("B", SELL, 4_800, 101.02) == ["ACCEPTED", "ADDED"]
    assert not market.in_python
    assert market.order("B", SELL, 4_800, 101.01).count("EXECUTED") == 6


def test_a_level_of_pegs_with_a_minimum_moves_as_one(monkeypatch):
    market, move = CoreReach(), MinimumQuantityOrders.move
    single = create_autospec(move, side_effect=move)
    monkeypatch.setattr(MinimumQuantityOrders, "move", single)
    for limit in (0, 100.01, 0):
        market.order("A", BUY, 5_000, limit, **MIDPOINT)
    market.order("B", SELL, 100, 100.05)
    market.order("B", BUY, 100, 100.01)
    assert (market.in_python, single.call_count) == (False, 0)
    market.order("B", BUY, 100, 100.02)
    assert (market.in_python, single.call_count) == (False, 3), "one stops at its limit"


def test_the_core_moves_the_pegs_after_a_command_of_python(monkeypatch):
    market, states = CoreReach(), []
    for _ in range(10):
        market.order("A", BUY, 100, kind=PEGGED, peg=1)
    turn = Pegs._price_peg
    monkeypatch.setattr(Pegs, "_price_peg", lambda *a: states.append(a[0].state) or turn(*a))
    market.order("B", BUY, 1, 100.01)
    market.order("B", BUY, 100, 100, kind=STOP_LIMIT, stop_price=cents(100))
    assert market.in_python
    assert [each is market.machine.reference.state for each in states] == [True] * 10


def test_a_large_minimum_across_the_market_leaves_the_core_only_to_trade():
    market = CoreReach()
    market.order("A", BUY, 500, 100.05, min_qty=500)
    assert market.order("B", SELL, 150, 99.99) == ["ACCEPTED", "EXECUTED", "EXECUTED", "ADDED"]
    assert not market.in_python
    assert market.order("B", SELL, 249, 100.03) == ["ACCEPTED", "ADDED"]
    assert not market.in_python
    assert market.order("B", SELL, 1, 100.05).count("EXECUTED") == 10


def test_orders_with_frequent_terms_are_no_python_objects():
    market = CoreReach()
    for terms in ({"display_qty": 10}, {"instructions": HIDDEN}, {"kind": PEGGED, "peg": 1}):
        market.order("B", BUY, 100, 99, **terms)
    store = market.machine.compiled.state.store
    store.compact()
    assert store.record_counts() == (7, 0)
    market.machine.check_invariants()


@pytest.mark.parametrize(
    ("price", "terms", "first"),
    [
        (99, None, "ACCEPTED"),
        (100.01, None, "ACCEPTED"),
        (99, tuple(Terms(instructions=HIDDEN)), "ACCEPTED"),
        (100.01, tuple(Terms(instructions=POST_ONLY)), "REJECTED"),
    ],
)
@pytest.mark.parametrize("memo", [b"", b"F528=A\x01", b"F448=" + b"x" * 1_000])
def test_an_order_with_parties_stays_in_the_core(price, terms, first, memo):
    market, asked = CoreReach(), (BUY, LIMIT, 0, 10, cents(price))
    assert (
        market.kinds_after((Kind.ENTER_ORDER, "B", 1, "", "P", "AAPL", *asked, terms, memo))[0]
        == first
    )
    assert not market.in_python


@pytest.mark.parametrize(
    ("change", "answer"),
    [
        ((Kind.CANCEL_ORDER, "C", "P", "AAPL", BUY, ""), "Canceled"),
        ((Kind.CANCEL_ORDER, "C", "GONE", "AAPL", BUY, ""), "CancelRejected"),
        ((Kind.REPLACE_ORDER, "C", "P", "AAPL", BUY, LIMIT, 0, 5, 99_0000, None, ""), "Replaced"),
        ((Kind.REPLACE_ORDER, "C", "P", "AAPL", BUY, LIMIT, 0, 5, 98_0000, None, ""), "Replaced"),
    ],
)  # fmt: skip
@pytest.mark.parametrize("terms", [None, tuple(Terms(display_qty=2))])
def test_a_change_with_parties_stays_in_the_core(change, answer, terms):
    market, memo = CoreReach(), b"F448=" + b"x" * 1_000
    market.apply((Kind.ENTER_ORDER, "B", 1, "", "P", "AAPL", BUY, LIMIT, 0, 10, 99_0000, terms))
    market.apply((Kind.ENTER_ORDER, "B", 1, "", "GONE", "AAPL", BUY, LIMIT, IOC, 10, 99_0000))
    before = market.machine.compiled.python_commands
    first = market.apply((change[0], "B", 2, *change[1:], memo))[0]
    assert (type(first).__name__.removeprefix("Order"), first.memo) == (answer, memo)
    assert market.machine.compiled.python_commands == before
