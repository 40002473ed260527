"""The names that the state keeps after the change of day. The tests of the gateways have the
answers."""

from __future__ import annotations

import pytest
from support.fake_cluster import START_NS, FakeCluster
from support.twins import Twins, in_a_log

from replicated_exchange import native
from replicated_exchange.oms.attribution import RESENT_MEMO
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import EventKind, RejectReason, TradingState
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.state import repeats, sessions
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.version import CURRENT_RULES


class Days:
    def __init__(self):
        self.machine = (Twins if native.IS_COMPILED else ExchangeStateMachine)()
        self.now_ns = START_NS
        for command in FakeCluster().commands:
            self.do(*command)

    def do(self, *command, after_s=0):
        self.now_ns += 1 + after_s * 10**9
        events = self.machine.apply_all([in_a_log(command)], self.now_ns, 1)
        self.machine.check_invariants()
        self.machine = self.machine.restore(list(self.machine.snapshot_parts()))
        return events

    def buy(self, name, shares=10, memo=RESENT_MEMO, after_s=0, kind=CommandKind.ENTER_ORDER):
        order = "CLIENT1", 1, "", name, "AAPL", 1, 2, 0, shares, 100_0000, None, memo
        return decode(self.do(kind, *order, after_s=after_s)[0])

    def next_day(self, night_s=0):
        self.do(CommandKind.END_DAY)
        self.do(CommandKind.SET_TRADING_STATE, "", TradingState.TRADING, "", after_s=night_s)


@pytest.mark.parametrize("kind", [CommandKind.ENTER_ORDER, CommandKind.ENTER_LATE_ORDER])
def test_a_repeat_gets_the_answer_of_its_own_day(kind):
    days = Days()
    days.buy("a1")
    days.do(CommandKind.END_DAY)
    within_the_day = days.buy("a1", kind=kind)
    days.next_day()
    assert days.buy("a1", after_s=299, kind=kind) == within_the_day


@pytest.mark.parametrize("other", [{"shares": 11}, {"memo": b""}, {"after_s": 300}])
def test_another_order_may_have_the_name(other):
    days = Days()
    days.buy("a1")
    days.next_day()
    assert days.buy("a1", **other).kind == EventKind.ORDER_ACCEPTED


def test_only_the_last_names_stay_also_without_their_orders_and_only_for_minutes(monkeypatch):
    monkeypatch.setattr(repeats, "NAMES_KEPT", 3)
    monkeypatch.setattr(sessions, "CLOSED_ORDERS_KEPT", 1)
    days = Days()
    for names in ("abcde", "f"):
        for name in names:
            days.buy(name)
        days.next_day()
    assert list(days.machine.state.repeats.sessions["CLIENT1"]) == [*"def"]
    assert days.buy("d").reason == RejectReason.DUPLICATE_CL_ORD_ID
    days.next_day(night_s=300)
    assert not list(days.machine.state.repeats.rows())


def test_earlier_rules_enter_the_repeat(monkeypatch):
    monkeypatch.setattr(CURRENT_RULES, "repeats_outlast_the_day", False)
    days = Days()
    days.buy("a1")
    days.next_day()
    assert days.buy("a1").kind == EventKind.ORDER_ACCEPTED
