"""The offline market: requests of an agent, through the state machine, and back."""

import os
import subprocess
import sys

import pytest

from replicated_exchange import native
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.market.floor import Agent
from replicated_exchange.market.messages import MILLISECOND_NS, SECOND_NS, ReportKind, SetState
from replicated_exchange.market.offline import START_NS, Funds, OfflineMarket, SetupError
from replicated_exchange.matching.types import BUY, SELL, TimeInForce
from replicated_exchange.oms.accounts.fee_rates import STANDARD
from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.commands import CommandKind, EndDay, ResumeTrading
from replicated_exchange.oms.events import CancelReason, Liquidity, RejectReason, TradingState
from replicated_exchange.oms.state.reference_data import Instrument
from replicated_exchange.oms.terms import Terms

ABC = Instrument("ABC", 1, 100, 1, 1_000_000, 1_000, 999_999)
PRICE = 1_000_000


class Member(Agent):
    def __init__(self, market, account, delay_ns=0, depth=0):
        super().__init__(market.floor, account, ["ABC"], delay_ns, depth)
        self.reports, self.trades = [], []

    def on_report(self, order, report):
        self.reports.append(report)

    def on_trade(self, trade):
        self.trades.append(trade[2:5])


def wait(market, seconds=1):
    market.run(market.floor.now_ns + seconds * SECOND_NS)


def test_a_trade_is_booked_with_fees_as_in_the_ledger():
    rates = [
        (STANDARD, int(Liquidity.ADDED), False, -2_000, 0),
        (STANDARD, int(Liquidity.REMOVED), False, 3_000, 0),
    ]
    market = OfflineMarket([ABC], {"ME": Funds(AccountType.CASH, 200_000_000)}, rates)
    me, other = Member(market, "ME"), Member(market, "OTHER")
    other.enter("ABC", SELL, 500, PRICE)
    me.enter("ABC", BUY, 100, PRICE)
    me.enter("ABC", BUY, 100, PRICE)
    wait(market)
    assert (me.holding("ABC").fees, other.holding("ABC").fees) == (3_000, -2_000)
    assert me.holding("ABC").cash == market.machine.state.ledger.accounts["ME"].cash - 200_000_000
    assert (me.reports[-1].kind, me.reports[-1].code) == (
        ReportKind.REJECTED,
        RejectReason.BUYING_POWER,
    )
    assert me.trades == [(100, PRICE, BUY)]


@pytest.mark.parametrize(("delays_ms", "positions"), [((1, 2), [100, 0]), ((3, 2), [0, 100])])
def test_the_agent_with_the_shorter_delay_wins(delays_ms, positions):
    market = OfflineMarket([ABC])
    Member(market, "SELLER").enter("ABC", SELL, 100, PRICE)
    buyers = [Member(market, f"B{each}", each * MILLISECOND_NS) for each in delays_ms]
    for buyer in buyers:
        buyer.enter("ABC", BUY, 100, PRICE, TimeInForce.IOC)
    wait(market)
    assert [buyer.holding("ABC").position for buyer in buyers] == positions


@pytest.mark.parametrize(("change", "executed"), [("reduce", 50), ("replace", 0)])
def test_only_a_reduction_keeps_the_priority(change, executed):
    market = OfflineMarket([ABC])
    me, other = Member(market, "ME", depth=2), Member(market, "OTHER")
    order = me.enter("ABC", BUY, 100, PRICE)
    other.enter("ABC", BUY, 100, PRICE)
    other.enter("ABC", BUY, 7, PRICE - 100)
    me.reduce(order, 60) if change == "reduce" else me.replace(order, 60, PRICE)
    Member(market, "SELLER").enter("ABC", SELL, 50, 0)
    wait(market)
    assert (order.executed, order.leaves) == (executed, 60 - executed)
    assert me.quote("ABC").bids == ((PRICE, 110), (PRICE - 100, 7))


@pytest.mark.parametrize("new_price", [PRICE - 300, 2 * PRICE])
def test_a_cancel_finds_its_order_behind_a_replace_that_waits(new_price):
    market = OfflineMarket([ABC])
    me, other = Member(market, "ME"), Member(market, "OTHER")
    for _ in range(1_000):
        other.enter("ABC", SELL, 1, PRICE)
    order = me.enter("ABC", BUY, 100, PRICE - 500)
    wait(market)
    large = me.enter("ABC", BUY, 1_000, PRICE)  # it trades in several log entries
    me.replace(order, 100, new_price)
    me.cancel(order)
    wait(market)
    answer = ReportKind.REPLACED if new_price < PRICE else ReportKind.CHANGE_REJECTED
    kinds = [report.kind for report in me.reports if report.order == order.number]
    assert kinds == [ReportKind.ACCEPTED, answer, ReportKind.CANCELED]
    assert (large.executed, me.quote("ABC").bid) == (1_000, 0)


def test_the_clock_ends_an_order_at_its_expire_time():
    market = OfflineMarket([ABC])
    me = Member(market, "ME")
    terms = Terms(expire_time_ns=START_NS + 5 * SECOND_NS)
    order = me.enter("ABC", BUY, 100, PRICE, TimeInForce.GTD, terms=terms)
    wait(market, 4)
    assert order.leaves == 100
    wait(market, 2)
    assert (order.leaves, me.reports[-1].code) == (0, CancelReason.EXPIRED)


def test_an_order_of_the_previous_day_can_be_changed_and_canceled():
    market = OfflineMarket([ABC])
    me = Member(market, "ME")
    lasting = me.enter("ABC", BUY, 100, PRICE, TimeInForce.GTC)
    of_the_day = me.enter("ABC", BUY, 5, PRICE)
    wait(market)
    market.command(EndDay(CommandKind.END_DAY))
    wait(market)
    market.command(ResumeTrading(CommandKind.RESUME_TRADING, "", ""))
    wait(market)
    me.replace(lasting, 80, PRICE - 100)
    wait(market)
    assert (of_the_day.leaves, lasting.leaves, me.quote("ABC").bid) == (0, 80, PRICE - 100)
    me.cancel(lasting)
    wait(market)
    assert (me.orders, me.quote("ABC").bid) == ({}, 0)


def test_an_auction_is_one_trade_without_a_side():
    market = OfflineMarket([ABC])
    me, other = Member(market, "ME"), Member(market, "OTHER")
    me.send(SetState("ABC", TradingState.AUCTION_CALL))
    me.enter("ABC", BUY, 30, PRICE + 500)
    me.enter("ABC", BUY, 70, PRICE + 500)
    other.enter("ABC", SELL, 100, PRICE + 500)
    me.send(SetState("ABC", TradingState.TRADING))
    wait(market)
    assert me.trades == [(100, PRICE + 500, 0)]


def test_a_wrong_setup_is_refused_with_its_cause():
    with pytest.raises(SetupError, match="tick_size 0"):
        OfflineMarket([ABC._replace(tick_size=0)])
    with pytest.raises(SetupError, match="rebate"):
        OfflineMarket([ABC], fee_rates=[(STANDARD, int(Liquidity.ADDED), False, -2_000, 0)])


@pytest.mark.slow
def test_a_seed_gives_the_same_bytes_in_every_interpreter():
    def checksums(**variables):
        program = (
            "from replicated_exchange.harness.bench.offline_market import measure_market as run\n"
            "for seed in (7, 8): print(run(0.02, 2, 1.0, seed)['events_sha256'])"
        )
        line = [sys.executable, "-c", program]
        return subprocess.check_output(
            line, env=os.environ | variables, timeout=scaled(120)
        ).split()

    first, second = checksums(PYTHONHASHSEED="1")
    assert first != second
    assert checksums(PYTHONHASHSEED="2", **{native.SWITCH: "1"}) == [first, second]
