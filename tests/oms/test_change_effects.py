"""The consequences of a change decide whether it waits, and its proposal shows them."""

from __future__ import annotations

import pytest
from margin_lab import Broker
from operator_lab import MILLION, Operators

from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.commands import SetAccountMargin, SetMarginRules
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.operators.market import state_change

MARGIN, HOUSE = int(AccountType.MARGIN), int(AccountType.HOUSE)


def rules(**values):
    return SetMarginRules(Kind.SET_MARGIN_RULES, **values)


def long_rate(bps):
    return Kind.SET_SECURITIES, (("AAPL", None, bps, None, None),)


def short_rate(bps):
    return Kind.SET_MARGIN_RATES, (("AAPL", None, bps),)


def borrowers(**values):
    """LONG and SHORT have 10,000.00 of equity and a position worth as much."""
    exchange = Operators(approvals=1)
    exchange.act("ann", *rules(**{"liquidates": 1} | values))
    exchange.act("ann", *state_change("", TradingState.TRADING))
    for name in ("LONG", "SHORT"):
        exchange.act("ann", Kind.ADJUST_CASH, name, 10_000_0000 - MILLION)
    exchange.trade()
    for name in ("LONG", "SHORT"):
        exchange.act("ann", Kind.SET_ACCOUNT_TYPES, ((name, MARGIN),))
    exchange.act("ann", Kind.SET_APPROVALS, 2)
    return exchange


@pytest.mark.parametrize("change", [long_rate, lambda bps: rules(short_bps=bps)])
def test_a_higher_margin_passes_alone_unless_it_liquidates_at_once(change):
    exchange = borrowers()
    result = exchange.act("ann", *change(20_001))
    assert result.outcome == "proposed"
    assert exchange.shown(result.change)[-1] == (
        "effect: SHORT is liquidated at once: equity 10,000.00, "
        "maintenance margin 2,500.00 -> 20,001.00"
    )
    assert not exchange.state.ledger.calls.open
    assert exchange.act("ann", *change(20_000)).outcome == "carried out"
    assert "SHORT" in exchange.state.ledger.calls.open


def test_the_same_holds_for_the_short_rate_of_an_instrument_and_for_a_minimum():
    exchange = borrowers()
    exchange.agree(*short_rate(3_000))
    assert exchange.act("ann", *short_rate(20_001)).outcome == "proposed"
    minimum = rules(short_minimum=201_0000, low_price_minimum=201_0000)
    assert exchange.act("ann", *minimum).outcome == "proposed"
    assert exchange.act("ann", *short_rate(20_000)).outcome == "carried out"


def test_only_a_higher_rate_of_an_account_passes_alone():
    exchange = borrowers()

    def outcome(*values, account="SHORT"):
        return exchange.act("ann", *SetAccountMargin(Kind.SET_ACCOUNT_MARGIN, account, *values))

    assert outcome(None, 1_500).outcome == "proposed"
    assert outcome(None, 3_000).outcome == "carried out"
    assert [outcome(None, bps).outcome for bps in (2_999, -1)] == ["proposed"] * 2
    assert exchange.shown(outcome(None, None, 20_001).change)[-1] == (
        "effect: SHORT is liquidated at once: equity 10,000.00, "
        "maintenance margin 3,000.00 -> 20,001.00"
    )
    assert outcome(None, None, 4_000).outcome == "carried out"
    assert exchange.act("ann", *rules(short_bps=50_000)).outcome == "carried out"
    assert not exchange.state.ledger.calls.open


def test_the_deadline_and_the_switch_of_liquidation_count():
    assert borrowers(liquidates=0).act("ann", *long_rate(50_000)).outcome == "carried out"
    assert borrowers(call_deadline_s=0).act("ann", *long_rate(10_001)).outcome == "proposed"
    exchange = borrowers()
    assert exchange.act("ann", *long_rate(10_001)).outcome == "carried out"
    exchange.now_ns += 3_601 * 10**9
    assert exchange.act("ann", *long_rate(10_002)).outcome == "proposed"


@pytest.mark.parametrize(("bps", "outcome"), [(20_000, "carried out"), (20_001, "proposed")])
def test_a_house_account_gets_a_margin_by_its_type(bps, outcome):
    exchange = borrowers()
    exchange.agree(Kind.SET_ACCOUNT_TYPES, (("LONG", HOUSE), ("SHORT", HOUSE)))
    exchange.act("ann", *long_rate(bps))
    assert exchange.act("ann", Kind.SET_ACCOUNT_TYPES, (("LONG", MARGIN),)).outcome == outcome


def test_a_withdrawal_of_too_much_does_not_wait():
    exchange = Operators()
    assert exchange.act("ann", Kind.ADJUST_CASH, "LONG", -MILLION).outcome == "proposed"
    refused = exchange.act("ann", Kind.ADJUST_CASH, "LONG", -MILLION - 1)
    assert "1,000,000.0001 cannot be withdrawn" in refused.problem


def test_nothing_is_spare_until_a_call_has_ended():
    broker = Broker("10000.00", us=False)
    broker.trade("A1", "X1", 100)
    broker.do(*long_rate(10_100))
    broker.do(Kind.ADJUST_CASH, "A", 1_000_0000)
    assert broker.sums("buying_power", "withdrawable") == (0, 0)
    assert not broker.withdraws("0.01")
    broker.do(Kind.ADJUST_CASH, "A", 110_0000)
    assert broker.sums("withdrawable") == (1_010,)
