"""The limit on the day's loss (docs/rules/risk-limits.md)."""

from __future__ import annotations

import pytest
from firm_lab import BUY, Firms, refusal
from support.driver import of_kind

from replicated_exchange import native
from replicated_exchange.oms.accounts.limits import Limits, Scope, Setter, Status
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import Liquidity
from replicated_exchange.oms.queries.accounts import near_limits, risk_facts
from replicated_exchange.oms.state import work


def warnings(events):
    """Those that session A1 gets; it belongs to account A and to firm F."""
    found = of_kind(events, "LIMIT_NEARED")
    return [(e.name, e.control, e.used, e.percent) for e in found if e.owner == "A1"]


def statuses(events):
    return [(e.name, Status(e.status).name) for e in of_kind(events, "STATUS_SET") if not e.owner]


def test_falling_prices_warn_and_then_block():
    firms = Firms()
    firms.say("limits of account A: max_day_loss 1000.00, breach_action BLOCK")
    assert warnings(firms.trade("A1", "X1", 100)) == []
    assert warnings(firms.market_moves("95.01")) == []
    assert warnings(firms.market_moves("95.00")) == [("A", "day loss", 500_0000, 50)]
    assert warnings(firms.market_moves("91.00")) == [("A", "day loss", 900_0000, 90)]
    assert near_limits(firms.state, 0)["near"][0]["limit"] == "max_day_loss"
    assert firms.may_trade("A1")
    events = firms.market_moves("90.00")
    assert warnings(events) == [("A", "day loss", 1_000_0000, 100)]
    assert statuses(events) == [("A", "REDUCING")]
    assert not firms.may_trade("A2")
    firms.trade("X1", "A1", 100, "90.00")


@pytest.mark.parametrize(
    ("buyer", "seller", "price"), [("A1", "X1", "110.00"), ("X1", "A1", "90.00")]
)
def test_a_trade_away_from_the_mark_is_a_loss_at_once(buyer, seller, price):
    firms = Firms()
    firms.say("limits of account A: max_day_loss 1000.00, breach_action KILL")
    firms.order("A2", BUY, 5, "60.00")
    events = firms.trade(buyer, seller, 100, price)
    assert statuses(events) == [("A", "HALTED")]
    assert [each.owner for each in of_kind(events, "ORDER_CANCELED")] == ["A2"]


def test_the_loss_of_a_firm_is_net_of_the_gains_of_its_accounts():
    firms = Firms()
    firms.say("limits of firm F: max_day_loss 1000.00, breach_action KILL")
    assert warnings(firms.trade("A1", "B1", 500, "110.00")) == []
    firms.trade("A1", "X1", 100)
    assert warnings(firms.market_moves("92.00")) == [("F", "day loss", 800_0000, 75)]
    firms.restart()
    assert statuses(firms.market_moves("89.00")) == [("F", "HALTED")]
    assert not firms.may_trade("B1")


@pytest.mark.parametrize("whose", ["account A", "firm F"])
def test_a_limit_below_the_loss_acts_at_once_and_again_when_the_loss_grows(whose):
    firms = Firms()
    firms.trade("A1", "X1", 100)
    firms.market_moves("90.00")
    scope, name = whose.split()
    assert risk_facts(firms.state, Scope[scope.upper()], name)["used"]["day_loss"] == 1_000_0000
    events = firms.say(f"limits of {whose}: max_day_loss 600.00, breach_action KILL")
    assert statuses(events) == [(name, "HALTED")]
    firms.say(f"status of {whose}: ACTIVE")
    firms.restart()
    assert statuses(firms.market_moves("91.00")) == []
    assert statuses(firms.market_moves("90.50")) == [(name, "HALTED")]


@pytest.mark.parametrize(
    "line",
    ["withdraw 5000.00 from A", "transfer 100 AAPL at 100.00 from A", "deposit 5000.00 to A"],
)
def test_payments_and_transfers_are_no_loss_and_hide_none(line):
    firms = Firms()
    firms.say("deposit 50000.00 to A")
    firms.say("limits of firm F: max_day_loss 1000.00")
    firms.trade("A1", "X1", 100)
    firms.market_moves("96.00")
    assert warnings(firms.say(line)) == []
    assert risk_facts(firms.state, Scope.FIRM, "F")["used"]["day_loss"] == 400_0000


def test_a_bust_of_a_profitable_trade_counts():
    firms = Firms()
    firms.say("limits of account A: max_day_loss 1000.00")
    gain = of_kind(firms.trade("X1", "A1", 100, "110.00", "MSFT"), "ORDER_EXECUTED")[0]
    assert warnings(firms.trade("A1", "X1", 100, "108.00")) == []
    events = firms.do(CommandKind.BUST_TRADE, gain.match_number, "")
    assert warnings(events) == [("A", "day loss", 800_0000, 75)]


def test_each_day_starts_without_a_loss():
    firms = Firms()
    firms.say("limits of firm F: max_day_loss 1000.00")
    firms.trade("A1", "X1", 100)
    assert statuses(firms.market_moves("88.00")) == [], "the default action only warns"
    assert warnings(firms.next_day()) == []
    assert warnings(firms.market_moves("83.00")) == [("F", "day loss", 500_0000, 50)]


def test_limits_of_rules_4_have_their_form_and_leave_the_loss_limit_alone():
    firms, head = Firms(), (CommandKind.SET_LIMITS, int(Setter.EXCHANGE), int(Scope.ACCOUNT), "A")
    old = (0, 0, 0, 0, 7, 0, 0, 0, 0, 0, 3)
    assert of_kind(firms.do(*head, old), "LIMITS_SET")[0].limits == old
    firms.say("limits of account A: max_day_loss 10.00")
    (event,) = of_kind(firms.do(*head, old), "LIMITS_SET")
    assert Limits(*event.limits) == Limits(max_orders=7, breach_action=3, max_day_loss=10_0000)


@pytest.mark.parametrize("value", [-1, 2**62 + 1])
def test_an_impossible_limit_is_refused(value):
    head = CommandKind.SET_LIMITS, int(Setter.EXCHANGE), int(Scope.FIRM), "F"
    assert "max_day_loss" in refusal(Firms().do(*head, tuple(Limits(max_day_loss=value))))


@pytest.mark.parametrize("units", [1, 20])
def test_a_revaluation_in_pieces_judges_a_firm_when_it_is_complete(monkeypatch, units):
    """A loses what B gains, and gets its mark first."""
    monkeypatch.setattr(work, "UNITS_TOGETHER", units)
    firms = Firms()
    firms.say("limits of firm F: max_day_loss 1000.00, breach_action KILL")
    firms.trade("A1", "B1", 1_000)
    assert warnings(firms.market_moves("95.00")) == []
    firms.trade("A1", "X1", 100, "95.00")
    events = firms.market_moves("85.00")
    assert (warnings(events), statuses(events)) == (
        [("F", "day loss", 1_000_0000, 100)],
        [("F", "HALTED")],
    )
    firms.say("status of firm F: ACTIVE")
    assert statuses(firms.next_day()) == []


def test_fees_are_a_loss():
    firms = Firms()
    firms.say("limits of firm F: max_day_loss 10.00")
    a_cent_a_share = "standard", int(Liquidity.REMOVED), False, 10_000, 0
    firms.do(CommandKind.SET_FEES, (), (a_cent_a_share,), (), True)
    assert warnings(firms.trade("A1", "B1", 400)) == []
    assert warnings(firms.trade("B1", "X1", 100)) == [("F", "day loss", 5_0000, 50)]


@pytest.mark.skipif(not native.IS_COMPILED, reason="needs the compiled core")
@pytest.mark.parametrize("whose", ["account A", "firm F"])
def test_only_a_trade_that_causes_a_warning_leaves_the_compiled_core(whose):
    firms = Firms()
    firms.say(f"limits of {whose}: max_day_loss 1000.00")
    firms.trade("A1", "X1", 1)  # Python makes the positions
    before = firms.machine.compiled.python_commands
    for left_the_core in (0, 0, 1):
        firms.trade("A1", "X1", 100, "102.00")
        assert firms.machine.compiled.python_commands - before == left_the_core
