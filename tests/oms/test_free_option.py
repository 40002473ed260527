"""Whatever a firm does while its order waits under fair access, the maker's result is the same."""

from __future__ import annotations

from functools import partial

import pytest
from holds_lab import BUY, FOK, IOC, PEGGED, SELL, SHORT, STOP, STOP_LIMIT, Holds, money
from support.driver import SECOND_NS, of_kind

from replicated_exchange.matching.types import PegType, SelfTradeAction, TimeInForce
from replicated_exchange.oms.accounts.limits import AccountType, BreachAction, Limits, Scope, Status
from replicated_exchange.oms.accounts.margin import US_RULES
from replicated_exchange.oms.accounts.quote_guard import QuoteRules
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.commands import SetMarginRules
from replicated_exchange.oms.events import CancelReason, EventKind
from replicated_exchange.oms.events.routing import OF_THE_ROUTER
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS, UserRole
from replicated_exchange.oms.state import fair_access
from replicated_exchange.oms.terms import Instruction
from replicated_exchange.oms.trading import terms_checks

MS = 1_000_000
HIDDEN = {"instructions": int(Instruction.HIDDEN)}
MIDPOINT = {"kind": PEGGED, "peg": int(PegType.MIDPOINT)}


class Bump(Holds):
    """X quotes 99.90 to 100.10 for 1,000 shares under a delay of 1 s. A and B are one firm."""

    def __init__(self, *account, rule=(1_000, 0)):
        super().__init__(*account)
        self._step_ns = MS
        self.order("X", BUY, 1_000, 99.90)
        self.order("X", SELL, 1_000, 100.10)
        self.do(Kind.SET_ACCESS_RULES, (("AAPL", *rule),))

    def rests(self, session, *order, **terms) -> tuple:
        """Enter an order, and return its cancel."""
        assert self.order(session, *order, **terms) == ""
        return Kind.CANCEL_ORDER, session, 1, f"C{self.name}", self.name, "AAPL", order[0]

    def waits(self, *order, **terms) -> None:
        self.order("A", *order, **terms)
        assert of_kind(self.log, EventKind.ORDER_DELAYED)[-1].cl_ord_id == self.name

    def release(self) -> list:
        self.now_ns += SECOND_NS
        return self.do(Kind.RELEASE_ORDERS, b"", False)

    def taken(self, maker="X") -> int:
        """The shares that A gets from a maker at the next release."""
        fills = of_kind(self.release(), EventKind.ORDER_EXECUTED)
        pairs = zip(fills[::2], fills[1::2], strict=True)
        return sum(one.last_qty for one, other in pairs if (one.owner, other.owner) == (maker, "A"))


def group(action) -> dict:
    return {"self_trade_group": 7, "self_trade_action": int(action)}


@pytest.mark.parametrize("rule", [(1_000, 0), pytest.param((0, 1_000), marks=pytest.mark.slow)])
@pytest.mark.parametrize("action", [None, *filter(None, SelfTradeAction)])
def test_a_later_order_of_the_firm_does_not_get_in_the_way(action, rule):
    market, terms = Bump(rule=rule), group(action) if action else {}
    market.waits(BUY, 1_000, 100.10, tif=IOC, **terms)
    market.order("B", SELL, 1_000, 100.09, **HIDDEN, **terms)
    assert market.taken() == 1_000


def test_a_later_post_only_order_waits_too_and_still_takes_nothing():
    market = Bump()
    market.waits(BUY, 1_500, 100.10)
    market.order("B", SELL, 1_000, 100.09, instructions=int(Instruction.POST_ONLY))
    assert market.taken() == 1_000
    assert market.log[-1].reason == CancelReason.POST_ONLY_WOULD_TRADE


@pytest.mark.parametrize("way", ["cancel", "replace", "mass cancel", "logout", "post-only"])
def test_an_earlier_order_that_stands_in_the_way_cannot_be_taken_away(way):
    market = Bump()
    market.do(Kind.OPEN_SESSION, "B", "GW", True, False)
    cancel = market.rests("B", SELL, 1, 100.09, **HIDDEN, **group(SelfTradeAction.CANCEL_NEWEST))
    market.waits(BUY, 1_000, 100.10, tif=IOC, **group(SelfTradeAction.CANCEL_NEWEST))
    removes = {"instructions": int(Instruction.POST_ONLY), **group(SelfTradeAction.CANCEL_OLDEST)}
    commands = {
        "cancel": cancel,
        "replace": (Kind.REPLACE_ORDER, *cancel[1:], 2, 0, 1, money(101)),
        "mass cancel": (Kind.CANCEL_ORDERS, "B", 1, "M", "", 0),
        "logout": (Kind.CLOSE_SESSION, "B", "GW"),
        "post-only": market.new_order("B", BUY, 1, money(100.09), **removes),
    }
    market.run(commands[way])
    assert market.taken() == 0
    assert money(100.09) not in [each.price for each in market.listing.books.hidden]


def test_a_pegged_order_that_stands_in_the_way_cannot_be_moved_away():
    market = Bump()
    market.order("B", SELL, 1_000, peg_offset=money(0.09), **MIDPOINT)
    market.waits(BUY, 1_000, 100.10, tif=IOC)
    market.order("B", BUY, 1, 100.00)
    assert market.taken() == 0


def test_a_peg_that_stands_still_gives_a_restored_node_no_further_work():
    prices = "AAPL", money(99.80), 100, money(100.20), 100
    quote = Kind.REPORT_VENUE, OF_THE_ROUTER, "V", True, 0, (prices,)
    running, restored = markets = Bump(), Bump()
    for market in markets:
        market.do(Kind.SET_ROUTING, True, 5_000, (("V", 0, 0),))
        market.run(quote)
        market.order("B", SELL, 1_000, peg_offset=money(0.09), **MIDPOINT)
        market.waits(BUY, 1_000, 100.10, tif=IOC)
        market.order("B", BUY, 1, 100.00)
    restored.restart()
    better = "AAPL", money(100.02), 100, money(100.20), 100
    for each in (quote, (*quote[:-1], (better,))):
        assert running.apply(each) == restored.apply(each)
        assert [*running.machine.snapshot_parts()] == [*restored.machine.snapshot_parts()]


def test_a_waiting_pegged_order_cannot_be_moved_away():
    market = Bump()
    market.order("Y", SELL, 100, 100.01, **HIDDEN)
    cancel = market.rests("B", BUY, 1, 99.92)
    market.waits(BUY, 100, **MIDPOINT)
    market.run(cancel)
    assert market.taken("Y") == 100


def test_waiting_pegged_orders_count_in_the_quota_of_their_account(monkeypatch):
    monkeypatch.setattr(terms_checks, "PEGS_PER_ACCOUNT", 1)
    market = Bump()
    market.order("Y", SELL, 100, 100.00, **HIDDEN)
    market.waits(BUY, 100, **MIDPOINT)
    assert market.order("A", BUY, 1, 90.00, **MIDPOINT) == "TOO_MANY_OF_A_KIND"
    assert market.taken("Y") == 100


@pytest.mark.parametrize("condition", [{"tif": FOK}, {"tif": IOC, "min_qty": 1_001}], ids=str)
def test_the_last_share_of_a_condition_can_be_neither_added_nor_removed(condition):
    market = Bump()
    market.waits(BUY, 1_001, 100.10, **condition)
    cancel = market.rests("B", SELL, 1, 100.10, **HIDDEN)
    assert market.taken() == 0
    market.waits(BUY, 1_001, 100.10, **condition)
    market.run(cancel)
    assert market.taken() == 1_000


def test_an_order_outlasts_its_expire_time_until_its_turn():
    market = Bump()
    market.waits(BUY, 1_500, 100.10, tif=TimeInForce.GTD, expire_time_ns=market.now_ns + 2 * MS)
    market.apply((Kind.CLOCK_TICK,), after_ns=500 * MS)
    assert market.taken() == 1_000
    market.do(Kind.CLOCK_TICK)
    assert market.cancels() == [(500, "EXPIRED")]


def test_using_up_a_limit_does_not_end_a_sale_whose_price_has_risen():
    market = Bump()
    market.limit(max_gross_value=money(110_000))
    market.waits(SELL, 1_000, 99.90, tif=IOC)
    market.order("Y", BUY, 1_000, 100.05)
    assert market.order("A", BUY, 101, 99.99) == ""
    assert market.taken("Y") == 1_000


def test_freeing_cash_does_not_extend_a_triggered_stop():
    market = Bump(AccountType.CASH, 11_955)
    market.order("A", BUY, 100, kind=STOP, stop_price=money(100.10))
    cancel = market.rests("A", BUY, 10, 95.00)
    market.order("X", SELL, 1, 105.00)
    market.order("X", SELL, 100, 110.10)
    market.order("Y", BUY, 1_000, 100.10)
    assert market.release()[-1].kind == EventKind.ORDER_DELAYED
    market.run(cancel)
    assert market.taken() == 1
    assert market.cancels()[-1] == (99, "BUYING_POWER")


def test_the_margin_of_a_waiting_market_sale_cannot_be_used_up():
    market = Bump(AccountType.MARGIN, 70_000)
    market.waits(SHORT, 1_000, tif=IOC)
    for size in (2**n for n in reversed(range(13))):
        market.order("A", SHORT, size, 109.00)
    assert market.order("A", SHORT, 1, 109.00) == "BUYING_POWER"
    assert market.taken() == 1_000


def test_a_full_quota_does_not_cost_a_firm_its_stop_order(monkeypatch):
    monkeypatch.setattr(fair_access, "ORDERS_PER_FIRM", 1)
    market = Bump()
    market.order("A", SELL, 100, 99.00, kind=STOP_LIMIT, stop_price=money(99.90))
    market.order("Y", SELL, 1, 99.90)
    market.now_ns += 500 * MS
    market.order("B", SELL, 1, 99.90)
    market.apply((Kind.RELEASE_ORDERS, b"", False), after_ns=500 * MS)
    assert market.taken() == 100


def test_a_stream_of_orders_does_not_hold_up_a_cancel_of_the_same_firm():
    market = Bump()
    cancel = market.rests("B", SELL, 100, 100.05)
    market.waits(BUY, 1, 100.10)
    market.run(cancel)
    market.waits(BUY, 1, 100.10)
    assert market.taken("B") == 1


def test_a_liquidation_waits_and_is_sent_once():
    market = Bump(AccountType.MARGIN, 5_100)
    market.do(*SetMarginRules(Kind.SET_MARGIN_RULES, **US_RULES._asdict()))
    market.waits(BUY, 100, 100.10)
    market.release()
    market.do(Kind.SET_ACCESS_RULES, (("AAPL", 0, 0),))
    market.do(Kind.CANCEL_ORDERS, "X", 1, "M", "", 0)
    market.walk(55.00)
    market.order("X", BUY, 1_000, 55.00)
    market.do(Kind.SET_ACCESS_RULES, (("AAPL", 1_000, 0),))
    for _ in range(4):
        market.apply((Kind.CLOCK_TICK,), after_ns=SECOND_NS)
    (ordered,) = of_kind(market.log, EventKind.LIQUIDATION_ORDERED)
    assert len(market.fills()) == 1
    assert market.taken() == ordered.quantity


def kill_switch(market, session, status):
    user = "rita", market.state.users.get("rita").generation
    party = int(Scope.SESSION), session, ""
    head = Kind.USE_KILL_SWITCH, TO_WEB_GATEWAYS, f"K{market.number()}"
    return market.do(*head, *user, "", *party, int(status))


@pytest.mark.parametrize("session", ["A", "B"])
def test_a_kill_switch_wins_but_is_reported_and_lasts_a_minute(session):
    market = Bump()
    market.do(Kind.ADD_USER, "rita", "", UserRole.RISK, ("", "", b""), "F")
    market.order("B", SELL, 1_000, 100.09, **HIDDEN)
    assert not of_kind(kill_switch(market, "B", Status.HALTED), EventKind.HALT_LOCKED)
    assert not kill_switch(market, "B", Status.ACTIVE)[-1].refusal
    market.order("B", SELL, 1_000, 100.09, **HIDDEN)
    market.waits(BUY, 1_000, 100.10, tif=IOC)
    (locked,) = of_kind(kill_switch(market, session, Status.HALTED), EventKind.HALT_LOCKED)
    assert (locked.symbol, locked.firm) == ("AAPL", "F")
    assert market.taken() == (0 if session == "A" else 1_000)
    assert "lift the halt in 59 s" in kill_switch(market, session, Status.ACTIVE)[-1].text
    market.now_ns = locked.until_ns
    assert not kill_switch(market, session, Status.ACTIVE)[-1].refusal


@pytest.mark.parametrize(("scope", "name"), [(Scope.ACCOUNT, "A"), (Scope.FIRM, "F")])
@pytest.mark.parametrize("waits", [True, False])
def test_a_breach_action_that_cancels_a_waiting_order_is_reported(scope, name, waits):
    market = Bump()
    market.do(Kind.ADD_USER, "rita", "", UserRole.RISK, ("", "", b""), "F")
    market.waits(BUY, 10, 100.10)
    assert market.taken() == 10
    (market.waits if waits else partial(market.rests, "A"))(BUY, 100, 100.10 if waits else 99.00)
    limits = {"max_net_value": money(1), "breach_action": int(BreachAction.KILL)}
    head = Kind.CHANGE_FIRM_LIMITS, TO_WEB_GATEWAYS, "R", "rita", 1, ""
    events = market.do(*head, int(scope), name, tuple(map(limits.get, Limits._fields)))
    assert len(of_kind(events, EventKind.ORDER_CANCELED)) == 1
    halts = [(e.symbol, e.firm, e.until_ns) for e in of_kind(events, EventKind.HALT_LOCKED)]
    assert halts == [("AAPL", "F", 0)] * waits


@pytest.mark.parametrize(("waits", "pause_ns"), [(True, MS), (True, 0), (False, MS)])
def test_a_pause_of_a_market_maker_that_cancels_a_waiting_order_is_reported(waits, pause_ns):
    market = Bump()
    market.do(Kind.ADD_REFERENCE_DATA, (("MSFT", 100, 1, money(50), 1_000, 10**7),), (), ())
    market.open()
    market.do(Kind.PROTECT_QUOTES, "A", "", tuple(QuoteRules(SECOND_NS, 1, 0, pause_ns)))
    market.run(market.new_order("A", BUY, 2, money(50), "MSFT"))
    (market.waits if waits else partial(market.rests, "A"))(BUY, 100, 100.10 if waits else 99.00)
    events = market.run(market.new_order("B", SELL, 2, money(50), "MSFT"))
    assert market.cancels() == [(100, "HALTED_BY_STATUS")]
    halts = [(e.symbol, e.firm, e.until_ns) for e in of_kind(events, EventKind.HALT_LOCKED)]
    assert halts == [("AAPL", "F", pause_ns and market.now_ns + pause_ns)] * waits


@pytest.mark.parametrize("restarts", [False, True])
def test_a_peg_follows_again_when_its_account_leaves_the_firm_that_waits(restarts):
    market = Bump()
    market.do(Kind.MOVE_ACCOUNT, "Y", market.state.accounts["A"].firm, False)
    market.order("Y", SELL, 1_000, peg_offset=money(0.09), **MIDPOINT)
    market.waits(BUY, 1_000, 100.10, tif=IOC)
    market.order("X", BUY, 1, 100.00)
    assert [each.price for each in market.listing.pegs] == [money(100.09)]
    assert of_kind(market.do(Kind.MOVE_ACCOUNT, "Y", "OTHER", True), "ACCOUNT_MOVED")
    if restarts:
        market.restart()
    market.order("X", BUY, 1, 99.00)
    assert [each.price for each in market.listing.pegs] == [money(100.14)]
