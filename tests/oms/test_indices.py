"""Indices against their oracle, and with two operators. indices.txt has the rules as stories."""

from __future__ import annotations

import random
from collections import Counter
from fractions import Fraction

import pytest
from action_lab import DIVIDEND, EXPIRY, MERGER, SPIN_OFF, SPLIT, Actions
from firm_lab import Firms
from naive_indices import NaiveIndices
from support.driver import of_kind

from replicated_exchange.gateway.records.trade_history import TradeHistory
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events.indices import IndexCause, Weighting
from replicated_exchange.oms.queries.indices import index_composition, index_levels
from replicated_exchange.oms.state.indices import HIGHEST_SHARES, MEMBERS_MAX
from replicated_exchange.oms.state.price_protection_rules import ProtectionRules

SYMBOLS = ("AAPL", "MSFT", "C", "D", "E", "F")
UNIT = 12 * 12 * 100
"""Prices are multiples of it, so that two splits leave them on the grid. A bust then corrects an
earlier step exactly."""


class Run:
    """Random trades, actions, changes, days and busts, told to the exchange and to the oracle."""

    def __init__(self, seed: int) -> None:
        self.random, self.lab = random.Random(seed), Actions()
        self.lab.close()
        self.lab.carry_out(DIVIDEND, cash="0.64")
        self.lab.carry_out(DIVIDEND, cash="0.64", symbol="MSFT")
        for symbol in SYMBOLS[2:]:
            self.lab.list(symbol, "72.00")
        self.lab.open()
        self.first = {symbol: self.price(symbol) for symbol in SYMBOLS}
        self.happened, self.busted, self.splits, self.met = [], set(), Counter(), Counter()
        for name, by_value, total in (("P", 0, 0), ("PT", 0, 1), ("V", 1, 0), ("VT", 1, 1)):
            rows, members = self.members(by_value)
            self.do(Kind.ADD_INDEX, name, "", 1 + by_value, bool(total), 1000_0000, rows)
            self.happened.append(("add", name, by_value, total, 1000_0000, members))

    def price(self, symbol: str) -> int:
        return self.lab.state.listings[symbol].auction_reference

    def living(self) -> list[str]:
        return [each for each in SYMBOLS if each not in self.lab.state.ended]

    def do(self, *command) -> list:
        events = self.lab.do(*command)
        assert not of_kind(events, "COMMAND_REFUSED"), events
        self.met.update(IndexCause(each.cause) for each in of_kind(events, "INDEX_SET"))
        return events

    def members(self, by_value: int) -> tuple[tuple, dict]:
        chosen, number = self.random.sample(self.living(), 3), self.random.randrange
        rows = [(s, by_value * number(1, 10**9), by_value * number(1, 10_001)) for s in chosen]
        return tuple(rows), {symbol: (shares or 1, part or 1) for symbol, shares, part in rows}

    def trade(self) -> None:
        symbol = self.random.choice(self.living())
        price = max(self.price(symbol) // UNIT + self.random.choice((-1, 1, 2)), 1) * UNIT
        self.lab.trade("X1", "M1", 1_000, f"{price / 10_000:.2f}", symbol)
        self.happened.append(("trade", self.lab.state.match_numbers.last, symbol, price))

    def change(self) -> None:
        name, level = (
            self.random.choice(("P", "PT", "V", "VT")),
            self.random.choice((0, 0, 50_0000)),
        )
        rows, members = self.members(name[0] == "V")
        self.do(Kind.CHANGE_INDEX, name, None, level, rows, (), True)
        self.happened.append(("change", name, level, members))

    def bust(self) -> None:
        first = self.lab.state.trades.last_numbers[0]
        trades = [each[1] for each in self.happened if each[0] == "trade" and each[1] > first]
        if standing := [each for each in trades if each not in self.busted][-3:]:
            self.busted.add(number := self.random.choice(standing))
            history = TradeHistory([number])  # as `exchange market bust` finds it
            for event_seq, event in enumerate(self.lab.log, 1):
                history.take(event_seq, event)
            self.do(*next(history.commands("")))
            assert number in self.lab.state.trades.busted

    def night(self) -> None:
        self.lab.close()
        self.happened.append(("close",))
        for _ in range(2):
            self.action()
        self.lab.open()

    def action(self) -> None:
        symbol, other = self.random.sample(self.living(), 2)
        kind = self.random.choice((SPLIT, SPLIT, DIVIDEND, DIVIDEND, SPIN_OFF, MERGER, EXPIRY))
        if kind in (MERGER, EXPIRY) and len(self.living()) < 5:
            return
        into, new, old, cash, payout = "", 0, 1, 0, 0
        if kind == SPLIT:
            self.splits[symbol] += 1
            new, old = (1, 2) if self.splits[symbol] > 1 else (self.random.choice((2, 3)), 1)
        elif kind == MERGER:
            into, new, old = other, 2, 3
        elif kind == SPIN_OFF:  # of a value that keeps the price on its grid
            into, new, old, payout = other, 1, self.lab.state.listings[other].mark_price // 600, 600
            if old > 10_000 or self.lab.state.listings[other].mark_price % 600:
                return
        else:
            cash = payout = self.random.choice((1, 1, 8)) * UNIT
            if payout * 2 > self.price(symbol):
                return
        is_special = 4 * cash >= self.price(symbol)
        self.do(Kind.APPLY_CORPORATE_ACTION, symbol, kind, into, new, old, cash * 10_000, True)
        self.happened.append(("action", symbol, kind, into, Fraction(new, old), payout, is_special))

    def compare(self) -> None:
        oracle = NaiveIndices(self.first, self.happened, self.busted)
        for facts in index_levels(self.lab.state).indices:
            expected = oracle.indices[facts.name]
            assert abs(facts.level - expected["level"]) < 2, (facts, self.happened)
            assert abs(facts.previous_close - expected["close"]) < 3, (facts, self.happened)
            assert facts.members == len(expected["members"])


def play(seed: int) -> Counter:
    run = Run(seed)
    for _ in range(50):
        run.random.choice((run.trade, run.trade, run.trade, run.change, run.bust, run.night))()
        run.compare()
    return run.met


@pytest.mark.slow
def test_levels_and_closes_are_those_of_the_oracle():
    met = play(1) + play(2)
    assert set(met) >= {IndexCause.BUST, IndexCause.CORPORATE_ACTION, IndexCause.CHANGED}


@pytest.mark.long
@pytest.mark.parametrize("seed", range(3, 40))
def test_many_runs_agree_with_the_oracle(seed):
    play(seed)


def add(name: str = "I", shares: int = 1_000) -> tuple:
    rows = ("AAPL", shares, 0), ("MSFT", 3 * shares, 0)
    return Kind.ADD_INDEX, name, "", int(Weighting.VALUE), False, 100_0000, rows


def test_members_are_listed_by_weight():
    lab = Firms()
    lab.do(*add())
    ((facts, members),) = index_composition(lab.state, "I")
    assert (facts.level, facts.divisor) == (100_0000, "4000")
    assert [(each.symbol, each.weight_ppm) for each in members] == [
        ("MSFT", 750_000),
        ("AAPL", 250_000),
    ]
    assert index_composition(lab.state, "J") == []


def test_the_largest_numbers_fit_snapshots_and_stay_continuous():
    lab = Actions()
    lab.do(*add(shares=HIGHEST_SHARES // 3))
    lab.buy(1)
    lab.close()
    (event,) = of_kind(lab.carry_out(SPLIT, 100, 1), "INDEX_SET")
    assert event.level == 100_0000
    assert lab.state.indices.by_name["I"].members["AAPL"].shares == HIGHEST_SHARES


def test_too_many_members_are_refused():
    (refused,) = Firms().do(*add()[:-1], (("AAPL", 1, 0),) * (MEMBERS_MAX + 1))
    assert refused.problem == "an index has at most 1,000 members, not 1,001"


def test_a_second_operator_approves_and_a_split_drops_a_waiting_number_of_shares():
    lab = Firms()
    lab.do(Kind.END_DAY)
    lab.do(Kind.SET_APPROVALS, 2)

    def propose(*command) -> int:
        (proposed,) = of_kind(lab.act("ann", *command), "CHANGE_PROPOSED")
        return proposed[2]

    number = propose(*add())
    assert not lab.state.indices.by_name
    assert of_kind(lab.act("bob", Kind.APPROVE_CHANGE, number, True), "INDEX_SET")
    outdated = propose(Kind.CHANGE_INDEX, "I", None, 0, (("AAPL", 1_100, 0),), (), False)
    valid = propose(Kind.CHANGE_INDEX, "I", None, 0, (("AAPL", 0, 5_000),), (), False)
    lab.act("bob", Kind.APPROVE_CHANGE, propose(Kind.SPLIT_SHARES, "AAPL", 2, 1), True)
    assert of_kind(lab.act("bob", Kind.APPROVE_CHANGE, outdated, True), "COMMAND_REFUSED")
    lab.act("bob", Kind.APPROVE_CHANGE, valid, True)
    assert lab.state.indices.by_name["I"].members["AAPL"] == (2_000, 5_000)


RULES = ProtectionRules(breaker_level_1=700, breaker_level_2=1_300, breaker_level_3=2_000)
BREAKERS = Kind.SET_PROTECTION, tuple(RULES), (("AAPL", 0, 0, 1),)


def level(lab) -> int:
    return index_levels(lab.state).indices[0].level


@pytest.mark.parametrize(
    ("seller", "quantity"), [("A1", 1), ("B1", 1_000), ("X1", 1)], ids=["self", "firm", "small"]
)
def test_trades_that_move_no_mark_move_no_index_and_trip_no_breaker(seller, quantity):
    lab = Firms()
    lab.do(*add())
    lab.do(*BREAKERS)
    for price in ("90.00", "80.00", "70.00"):
        lab.trade("A1", seller, quantity, price)
    assert not of_kind(lab.do(Kind.CLOCK_TICK), "CIRCUIT_BREAKER_TRIPPED")
    assert level(lab) == 100_0000
    assert index_composition(lab.state, "I")[0].members[1].price == 100_0000
    assert of_kind(lab.market_moves("70.00"), "CIRCUIT_BREAKER_TRIPPED")
    assert level(lab) == 92_5000


def test_an_exchange_that_tracks_no_balances_counts_each_trade():
    lab = Firms(is_counted=False)
    lab.do(*add())
    lab.trade("A1", "A1", 1, "104.00")
    assert level(lab) == 101_0000


@pytest.mark.parametrize("real", [[(1_000, "120.00")], [(5, "110.00"), (5, "130.00")]])
def test_a_bust_corrects_a_divisor_by_the_trades_that_count(real):
    lab = Firms()
    lab.do(*add())
    lab.trade("A1", "A1", 1, "90.00")
    for quantity, price in real:
        lab.trade("Y1", "M1", quantity, price)
    assert level(lab) == 105_0000
    lab.do(Kind.CHANGE_INDEX, "I", None, 0, (("MSFT", 1_000, 0),), (), True)
    lab.do(Kind.BUST_TRADE, lab.state.match_numbers.last, "")
    assert level(lab) == 100_0000
