"""Exits in cases that are too long for a story: a member who leads a stop-loss, an OCO from earlier
rules, and thousands of lists."""

from __future__ import annotations

import sys

import pytest
from holds_lab import BUY, FOK, GTC, LIMIT, SELL, SHORT, STOP, Holds, money
from support.driver import SECOND_NS, Check, of_kind

from replicated_exchange.oms.accounts.corporate_action_entitlements import CASH_PER_UNIT, ActionKind
from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import EventKind, TradingState
from replicated_exchange.oms.linked_orders import OrderClass
from replicated_exchange.oms.terms import Terms
from replicated_exchange.oms.version import CURRENT_RULES, RULES

MS = 1_000_000


class Lists(Holds):
    """A command takes a microsecond. `sign` is 1 for the exits of a long position of A, and -1 for
    those of a short one."""

    def __init__(self, shares, sign=1, account=AccountType.HOUSE, rules=CURRENT_RULES):
        super().__init__(account, 10**7)
        self._step_ns, self._check, self.sign = 1_000, Check.NOTHING, sign
        self.closes, self.opens = (SELL, BUY)[::sign]
        self.follow(rules)
        if shares:
            self.give(sign * shares)

    def follow(self, rules) -> None:
        for state in self.states:
            state.rules = rules

    def at(self, gain: float) -> float:
        return 100 + self.sign * gain

    def new_list(self, shares: int, entry: float = 0) -> tuple:
        """An OCO 8.00 above and 5.00 below 100.00, or with the price of an entry a bracket."""
        stop = tuple(Terms(stop_price=money(self.at(-5))))
        legs = [(self.closes, LIMIT, self.at(8), ()), (self.closes, STOP, 0, stop)]
        legs[:0] = [(self.opens, LIMIT, entry, ())] if entry else []
        rows = tuple(
            (f"N{self.number()}", "", "AAPL", side, kind, GTC, shares, money(price), terms, b"")
            for side, kind, price, terms in legs
        )
        order_class = OrderClass.BRACKET if entry else OrderClass.OCO
        return Kind.ENTER_LINKED_ORDERS, "A", 1, "L", int(order_class), rows, 0

    def trigger(self) -> None:
        self.trade("X", "X", 1, self.at(-5))

    def tick(self) -> None:
        self.now_ns += SECOND_NS
        self.do(Kind.CLOCK_TICK)

    def release(self) -> None:
        self.now_ns += 4 * MS
        self.do(Kind.RELEASE_ORDERS, b"", False)

    @property
    def edge(self) -> float:
        """The worst price within the band for the exits."""
        low, high = -(-self.listing.band_low // 100), self.listing.band_high // 100
        return (low if self.sign > 0 else high) / 100

    @property
    def held(self) -> int:
        position = self.account.positions.get("AAPL")
        return position.quantity if position else 0


# --- a member leads a stop-loss -------------------------------------------------------------------


def waiting(sign: int = 1, rules: int = 7) -> Lists:
    market = Lists(1_000, sign, rules=RULES[rules])
    market.run(market.new_list(1_000))
    market.trigger()
    return market


@pytest.mark.parametrize(
    ("rules", "sign", "worst"), [(6, 1, 69.26), (6, -1, 139.75), (7, 1, 85.5), (7, -1, 115.5)]
)
@pytest.mark.parametrize("way", ["odd lots", "trades that move the mark", "trades with himself"])
def test_one_member_leads_a_stop_loss_no_further_than_its_reach(way, rules, sign, worst):
    market = waiting(sign, rules)
    for _ in range(8):
        if way == "trades with himself":
            market.order("X", market.closes, 20, market.edge)
        market.order("X", market.opens, 1 if way == "odd lots" else 20, market.edge)
        market.tick()
    market.restart()
    market.order("X", market.opens, 1_000, market.edge)
    market.tick()
    assert all(sign * price >= sign * worst for _, price in market.fills())
    assert sign * market.held >= 940


@pytest.mark.parametrize(("rules", "worst"), [(6, 69.26), (7, 85.5)])
def test_a_tick_during_the_delay_does_not_renew_the_reach(rules, worst):
    market = waiting(1, rules)
    market.do(Kind.SET_ACCESS_RULES, (("AAPL", 3, 0),))
    for _ in range(10):
        market.order("X", BUY, 1, market.edge)
        market.release()
        market.order("X", BUY, 1, market.listing.last_price / 10_000)
        market.entry((Kind.CLOCK_TICK,))
        market.release()
        market.tick()
        market.release()
    assert min(price for _, price in market.fills()) == worst


@pytest.mark.parametrize("sign", [1, -1])
@pytest.mark.parametrize(
    ("rules", "cause"), [(6, "trades of two firms"), (6, "an opening"), (7, "an opening")]
)
def test_a_stop_loss_follows_a_market_that_truly_moves(rules, cause, sign):
    market = waiting(sign, rules)
    for loss in range(10, 51, 4):
        market.order("X", market.closes, 1, price := market.at(-loss))
        market.order("X", market.opens, 1, price)
    market.order("Y", market.opens, 1_100, price)
    market.tick()
    assert market.fills() == []
    if cause == "an opening":
        market.put(TradingState.HALTED)
        market.open()
    else:
        market.order("X", market.closes, 100, price)
        market.tick()
    assert market.fills() == [(1_000, price)]


# --- an OCO that rules 5 have accepted without its shares -----------------------------------------


@pytest.mark.parametrize(
    ("account", "sign", "shares"),
    [(AccountType.HOUSE, 1, 0), (AccountType.MARGIN, -1, 0), (AccountType.HOUSE, -1, 40)],
)
@pytest.mark.parametrize("way", ["limit", "fill or kill", "minimum", "auction", "stop", "delay"])
def test_an_oco_from_before_the_upgrade_opens_no_position(way, account, sign, shares):
    market = Lists(shares, sign, account, RULES[5])
    assert len(of_kind(market.run(market.new_list(100)), EventKind.ORDER_ACCEPTED)) == 2
    market.follow(CURRENT_RULES)
    market.restart()
    side = SHORT if market.opens == SELL else BUY
    if way == "auction":
        market.put(TradingState.AUCTION_CALL)
    elif way == "delay":
        market.do(Kind.SET_ACCESS_RULES, (("AAPL", 3, 0),))
    terms = {"fill or kill": {"tif": FOK}, "minimum": {"min_qty": 100}}.get(way, {})
    assert market.order("Y", side, 100, market.at(-6 if way == "stop" else 8), **terms) == ""
    if way == "stop":
        market.trigger()
    market.open()
    market.release()
    market.restored()
    assert market.held == (sign * shares if terms else 0)
    assert sum(quantity for quantity, _ in market.fills()) == (0 if terms else shares)


# --- thousands of lists ---------------------------------------------------------------------------


def with_ocos(market: Lists, count: int) -> None:
    market.give(count)
    for _ in range(count):
        market.run(market.new_list(1))


def position_is_closed(market, count):
    with_ocos(market, count)
    market.order("X", BUY, count, 100.00)
    market.order("A", SELL, count, 100.00)
    assert len(market.cancels()) == 2 * count


def take_profits_fill_in_an_auction(market, count):
    with_ocos(market, count)
    market.put(TradingState.AUCTION_CALL)
    market.order("A", SELL, 100, 100.00)
    market.order("X", BUY, 2 * count, 108.00)
    market.open()
    assert market.held == 0


def stop_losses_wait_for_single_bids(market, count, delay_ms=0):
    with_ocos(market, count)
    market.trigger()
    market.do(Kind.SET_ACCESS_RULES, (("AAPL", delay_ms, 0),))
    for shares in [1] * (count // 10) + [count - count // 10]:
        market.order("X", BUY, shares, 94.00)
        while market.listing.delayed:
            market.release()
    assert market.held == 0


def stop_losses_wait_under_a_delay(market, count):
    stop_losses_wait_for_single_bids(market, count, delay_ms=3)


def ocos_join_resting_brackets(market, count):
    for _ in range(count):
        market.run(market.new_list(1, entry=99.00))
    with_ocos(market, count)
    market.order("X", SELL, count, 99.00)
    assert market.account.positions["AAPL"].exits.shares == [2 * count, 0]


def lists_follow_a_dividend(market, count):
    with_ocos(market, count)
    market.put(TradingState.CLOSED)
    dividend = int(ActionKind.DIVIDEND), "", 0, 1, money(1) * CASH_PER_UNIT
    market.do(Kind.APPLY_CORPORATE_ACTION, "AAPL", *dividend, True)
    assert len(of_kind(market.log, EventKind.ORDER_ADJUSTED)) == count


def calls_of(case, count: int) -> tuple[int, int]:
    """The calls of functions in all entries, and in the costliest one."""
    market, counts = Lists(0), []
    market.machine = market.restored()
    entry = market.entry

    def note(*_):
        counts[-1] += 1

    def counted(*commands):
        counts.append(0)
        sys.setprofile(note)
        try:
            return entry(*commands)
        finally:
            sys.setprofile(None)

    market.entry = counted
    case(market, count)
    market.machine.check_invariants()
    return sum(counts), max(counts)


CASES = [
    *(position_is_closed, take_profits_fill_in_an_auction, stop_losses_wait_for_single_bids),
    *(stop_losses_wait_under_a_delay, ocos_join_resting_brackets, lists_follow_a_dividend),
]


@pytest.mark.slow
@pytest.mark.parametrize("case", CASES)
def test_the_work_for_many_lists_is_linear_and_comes_in_pieces(case):
    (total, most), (later_total, later_most) = (calls_of(case, count) for count in (400, 1_200))
    print(case.__name__, total, later_total, most, later_most)
    assert later_total < 3.2 * total
    assert later_most < 1.5 * most
