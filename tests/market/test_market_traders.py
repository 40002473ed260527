"""The simulated traders in the offline market."""

from collections import Counter
from itertools import pairwise
from math import log
from statistics import correlation, median

import pytest

from replicated_exchange.market.floor import Agent
from replicated_exchange.market.history import history
from replicated_exchange.market.messages import SECOND_NS
from replicated_exchange.market.offline import START_NS, OfflineMarket, usual_instruments
from replicated_exchange.market.population import ACCOUNTS, populate
from replicated_exchange.market.scenario import load_scenario, parse_scenario
from replicated_exchange.market.takers import Slicer
from replicated_exchange.market.value import HiddenValue
from replicated_exchange.matching.types import BUY, SELL, TimeInForce
from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.commands import (
    CommandKind,
    EndDay,
    SetProtection,
    SetStatus,
    SetTradingState,
    SplitShares,
)
from replicated_exchange.oms.events import EventKind, TradingState
from replicated_exchange.oms.state.price_protection_rules import ProtectionRules
from replicated_exchange.oms.state.reference_data import Instrument

ABC = Instrument("ABC", 1, 100, 1, 2_000_000, 1_000, 999_999)
XYZ = ABC._replace(symbol="XYZ", stock_locate=2)
QUICK_PACE = 0.2


class Market(OfflineMarket):
    """Fails if an account trades with itself."""

    def __init__(self, instruments=(ABC,), scenario=(), seed=1, setup=()):
        super().__init__(instruments, setup=setup)
        self.values = populate(self.floor, seed, QUICK_PACE, scenario)
        self.counts, self.accounts = Counter(), {}
        self.observers.append(self._watch)

    def _watch(self, now_ns, events):
        for event in events:
            self.counts[event[0]] += 1
            if event[0] == EventKind.ORDER_EXECUTED:
                assert self.accounts.pop(event[18], None) != event[4], event
                self.accounts[event[18]] = event[4]

    def at(self, second, symbol="ABC"):
        self.run(START_NS + second * SECOND_NS)
        return self.floor.tickers[symbol].latest

    def set_state(self, state):
        self.command(SetTradingState(CommandKind.SET_TRADING_STATE, "", int(state), ""))


def event(**keys):
    lines = [f"{key} = {value!r}" for key, value in keys.items()]
    return parse_scenario("\n".join(["[[event]]", *lines]), ["ABC", "XYZ"])


@pytest.mark.parametrize(
    "rules",
    [
        {},
        {"tick_size": 500, "lot_size": 30},
        {"tick_size": 1, "lot_size": 1_000, "reference_price": 4_321},
        {"reference_price": 20_000},
        {"reference_price": 150_000_0000, "max_quantity": 7},
        {"price_band_bps": 50},
    ],
    ids=str,
)
def test_traders_obey_the_rules_and_keep_both_sides(rules):
    market = Market([ABC._replace(**rules)])
    for second in range(1, 300):
        quote = market.at(second)
        assert 0 < quote.bid < quote.ask
    assert quote.volume
    assert not market.counts[EventKind.ORDER_REJECTED]
    market.machine.check_invariants()


@pytest.mark.slow
def test_every_kind_trades_and_knows_the_position_that_the_ledger_has():
    market = Market()
    market.at(900)
    market.set_state(TradingState.HALTED)
    market.at(901)
    ledger = market.machine.state.ledger
    for account in ACCOUNTS:
        holding, booked = market.floor.holding(account, "ABC"), ledger.accounts[account]
        assert holding.cash == booked.cash != 0
        assert holding.position == booked.positions["ABC"].quantity


@pytest.mark.parametrize("sign", [1, -1])
def test_a_position_at_its_limit_only_shrinks(sign):
    market, limit = Market(), 100 * Slicer.position_limit
    holdings = [market.floor.holding(name, "ABC") for name in (ACCOUNTS.slicer, ACCOUNTS.noise)]
    for holding in holdings:
        holding.position = sign * limit
    for second in range(1, 600):
        market.at(second)
        assert all(abs(holding.position) <= limit for holding in holdings)
    assert all(abs(holding.position) < limit for holding in holdings)


@pytest.mark.parametrize("percent", [3, -25])
def test_news_moves_the_price_of_its_symbols_also_beyond_the_band(percent):
    market = Market([ABC, XYZ], event(kind="news", at="10s", percent=percent, symbols=["XYZ"]))
    assert market.at(9, "XYZ").middle == pytest.approx(2_000_000, rel=0.005)
    assert market.at(200, "XYZ").last == pytest.approx(20_000 * (100 + percent), rel=0.01)
    assert market.at(200).last == pytest.approx(2_000_000, rel=0.01)


@pytest.mark.slow
def test_a_crash_falls_gradually_and_recovers():
    market = Market(scenario=load_scenario("crash", ["ABC"]))
    prices = [market.at(second).middle / 2_000_000 for second in (60, 90, 125, 430)]
    assert prices == pytest.approx([1, 0.965, 0.93, 1], abs=0.01)


def test_a_halt_ends_with_an_auction_at_the_new_value():
    market = Market(scenario=load_scenario("halt", ["ABC"]))
    halted = market.at(61)
    assert (halted.state, market.at(110).state) == (TradingState.HALTED, TradingState.AUCTION_CALL)
    assert market.at(119).volume == halted.volume
    quote = market.at(121)
    assert quote.state == TradingState.TRADING
    assert 0 < quote.bid < quote.ask
    assert quote.last == pytest.approx(0.96 * 2_000_000, rel=0.005)


def test_a_halt_does_not_open_an_instrument_that_an_operator_has_stopped():
    market = Market(scenario=load_scenario("halt", ["ABC"]))
    market.set_state(TradingState.HALTED)
    assert market.at(200).state == TradingState.HALTED


def test_a_thin_market_has_a_wider_spread_and_fewer_shares():
    def usual(market):
        quotes = [market.at(second) for second in range(100, 350)]
        spread = median(each.ask - each.bid for each in quotes)
        return spread, median(each.bid_size + each.ask_size for each in quotes)

    spread, shares = usual(Market())
    thin_spread, thin_shares = usual(Market(scenario=load_scenario("thin", ["ABC"])))
    assert thin_spread > 1.5 * spread
    assert thin_shares < shares / 2


@pytest.mark.slow
@pytest.mark.parametrize(("side", "sign"), [("buy", 1), ("sell", -1)])
def test_spoofing_draws_the_price_to_its_side_and_leaves_no_order(side, sign):
    def total(market):
        return sum(market.at(second).middle for second in range(100, 300)) / 200

    market = Market(scenario=event(kind="spoofing", at="0s", lasts="5m", side=side))
    assert sign * (total(market) - total(Market())) > 200
    market.at(302)
    assert not market.floor.agents[-1].orders


def test_traders_rest_while_they_are_rejected_and_return_afterwards():
    market = Market()
    volume = market.at(10).volume
    market.command(SetStatus(CommandKind.SET_STATUS, int(Scope.EVERYBODY), "", "", Status.HALTED))
    assert market.at(610)[2:6] == (0, 0, 0, 0)
    assert 0 < market.counts[EventKind.ORDER_REJECTED] < 1_000
    market.command(SetStatus(CommandKind.SET_STATUS, int(Scope.EVERYBODY), "", "", Status.ACTIVE))
    quote = market.at(700)
    assert 0 < quote.bid < quote.ask
    assert quote.volume > volume


def test_the_price_reaches_the_value_through_limit_up_limit_down_pauses():
    rules = ProtectionRules(60 * SECOND_NS, 5 * SECOND_NS, 10 * SECOND_NS, 10 * SECOND_NS)
    protection = SetProtection(CommandKind.SET_PROTECTION, rules, (("ABC", 500, 0, 0),))
    market = Market(scenario=event(kind="news", at="10s", percent=-12), setup=[protection])
    assert market.at(20).middle >= 0.949 * 2_000_000
    assert market.at(600).last == pytest.approx(0.88 * 2_000_000, rel=0.01)


@pytest.mark.parametrize(("new", "old"), [(4, 1), (1, 3)])
def test_the_next_day_opens_with_an_auction_at_the_price_after_a_split(new, old):
    market = Market()
    market.at(60)
    market.command(EndDay(CommandKind.END_DAY))
    market.at(70)
    market.command(SplitShares(CommandKind.SPLIT_SHARES, "ABC", new, old))
    market.at(80)
    market.set_state(TradingState.OPENING_AUCTION)
    volume = market.at(140).volume
    market.set_state(TradingState.TRADING)
    assert market.at(141).volume > volume
    assert market.at(300).middle == pytest.approx(2_000_000 * old / new, rel=0.01)


@pytest.mark.parametrize("side", [BUY, SELL])
@pytest.mark.parametrize("time_in_force", [TimeInForce.DAY, TimeInForce.IOC])
def test_a_member_with_endless_money_does_not_empty_the_book(side, time_in_force):
    market = Market()
    member = Agent(market.floor, "RICH", ["ABC"])
    for second in range(1, 40):
        market.at(second)
        member.enter("ABC", side, 999_999, 2_060_000 if side == BUY else 1_940_000, time_in_force)
    quote = market.at(120)
    assert abs(member.holding("ABC").position) > 10_000
    assert 0 < quote.bid < quote.ask


def test_values_move_together_in_part_whenever_they_are_read():
    def path(symbol, every_s):
        value = HiddenValue(symbol, 1_000_000, 1, 0, ())
        for second in range(0, 6_000, every_s):
            value.advance(second * SECOND_NS)
            yield value.price

    one, other = ([log(b / a) for a, b in pairwise(path(name, 10))] for name in ("ABC", "XYZ"))
    assert 0.25 < correlation(one, other) < 0.55
    assert list(path("ABC", 10))[::3] == list(path("ABC", 30))


def test_a_history_ends_at_the_reference_prices():
    instruments = [*usual_instruments(["AAPL", "MSFT"]), ABC._replace(tick_size=500, lot_size=30)]
    trades = history(instruments, 1, START_NS, 1_800)
    assert trades == sorted(trades)
    assert START_NS - 1_800 * SECOND_NS <= trades[0].time_ns < trades[-1].time_ns < START_NS
    for symbol, _, tick, lot, price, _, _ in instruments:
        own = [trade for trade in trades if trade.symbol == symbol]
        assert own[-1].price == price
        assert len({trade.price for trade in own}) > 5
        assert not any(trade.price % tick or trade.quantity % lot for trade in own)
