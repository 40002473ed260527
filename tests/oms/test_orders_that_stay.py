"""Waiting stop-losses and the orders that follow an action, in pieces and at the gateways. The
stories stop_losses.txt, dividend_orders.txt and split_orders.txt tell the rules."""

from __future__ import annotations

import pytest
from exchange_script import ScriptPlayer
from support.twins import Twins, in_a_log

from replicated_exchange import native
from replicated_exchange.gateway.fix.application.dialects import DIALECTS
from replicated_exchange.gateway.fix.application.reports import ORDER_REPORTS
from replicated_exchange.gateway.web.refusals import rejected
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.handlers.market import clock_is_due
from replicated_exchange.oms.state import work
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.version import CURRENT_RULES

OCO = "CLIENT1 oco L{0}: sell 10 AAPL at 110.00 as P{0} gtc; sell 10 AAPL stop {1} as S{0} gtc"
TRADE_AT_95 = "CLIENT2 buy 1 AAPL at 95.00 as T1", "CLIENT2 sell 1 AAPL at 95.00 as T2"
LISTS = [OCO.format(n, ("95.00", "96.00 at 80.00", "95.00 at 86.00")[n % 3]) for n in range(12)]
HOLDER = "accounts: ACC1 cash 100000.00", "transfer 120 AAPL at 100.00 to ACC1"
BIDS = [
    f"CLIENT{1 + n % 2} buy 10 AAPL at {90 + n % 3}.00 as B{n} {tail}"
    for n, tail in enumerate(("gtc", "gtc hidden", "day", "gtc display 2") * 4)
]
SCRIPTS = {
    "waiting": [
        *(*HOLDER, *LISTS, *TRADE_AT_95, "CLIENT2 buy 25 AAPL at 94.00 as B1", "tick 1"),
        *("trading AAPL CLOSING_AUCTION", "CLIENT2 buy 15 AAPL at 94.00 as B2", "end of day"),
        *("trading all TRADING", "CLIENT2 buy 200 AAPL at 93.00 as B3"),
    ],
    "dividend": [
        *(*HOLDER, *LISTS, *BIDS, "trading AAPL CLOSED", "dividend of AAPL: 1.00"),
        *("correct dividend 1 of AAPL: 0.25", "trading AAPL TRADING"),
        "CLIENT2 sell 120 AAPL at 89.80 as Z1",
    ],
    "split": [
        *(*HOLDER, *LISTS, *(each for each in BIDS if "day" not in each), "trading AAPL CLOSED"),
        *("split AAPL 3 for 2", "trading AAPL TRADING", "CLIENT2 sell 180 AAPL at 60.50 as Z1"),
    ],
}


class Player(ScriptPlayer):
    """Completes the work of each command. With `restores`, from a snapshot after each piece."""

    def __init__(self, restores: bool = False) -> None:
        super().__init__()
        self.machine = (Twins if restores and native.IS_COMPILED else ExchangeStateMachine)()
        self.restores, self.pieces = restores, 0

    def _apply(self, command):
        events, command = [], in_a_log(command)
        while command:
            self._now_ns += 1
            events += self.machine.apply_all([command], self._now_ns, len(self._told) + 1)
            self.machine.check_invariants()
            state = self.machine.state
            has_work = bool(state.work.waiting or state.cancels.waiting)
            command = (CommandKind.CONTINUE_WORK,) * has_work
            self.pieces += bool(command)
            if command and self.restores:
                self.machine = self.machine.restore(list(self.machine.snapshot_parts()))
        self._told += events
        return events

    def events(self, lines, *kinds):
        self.play(list(lines))
        return [decode(each) for each in self._told if each[0] in kinds]


@pytest.mark.slow
@pytest.mark.parametrize("script", SCRIPTS)
def test_small_pieces_with_restores_adjust_and_trade_like_one_step(script, monkeypatch):
    kinds = EventKind.ORDER_ADJUSTED, EventKind.ORDER_EXECUTED
    whole = Player().events(SCRIPTS[script], *kinds)
    monkeypatch.setattr(work, "FEW_ORDERS", 1)
    monkeypatch.setattr(work, "UNITS_TOGETHER", 60)
    monkeypatch.setattr("replicated_exchange.oms.trading.market_change_stages.SMALL_BOOKS", 0)
    player = Player(restores=True)
    assert player.events(SCRIPTS[script], *kinds) == whole
    assert player.pieces > 20
    assert {each.kind for each in whole} == set(kinds)


@pytest.mark.parametrize(
    ("action", "adjusted"), [("dividend of AAPL: 1.00", 24), ("split AAPL 2 for 1", 36)]
)
def test_an_opening_waits_for_the_orders_that_follow_an_action(action, adjusted, monkeypatch):
    monkeypatch.setattr(work, "UNITS_TOGETHER", 60)
    monkeypatch.setattr("replicated_exchange.oms.trading.market_change_stages.SMALL_BOOKS", 0)
    before = Player()
    before.play([*HOLDER, *LISTS, *BIDS, "trading AAPL CLOSED"])
    player = ScriptPlayer()
    player.machine, player._now_ns = before.machine, before._now_ns
    player.play(["bare", action, "trading AAPL TRADING", *["next part"] * 90])
    kinds = [each[0] for each in player._told]
    opening = kinds.index(EventKind.TRADING_ACTION)
    assert kinds[:opening].count(EventKind.ORDER_ADJUSTED) == adjusted
    assert kinds[:opening].count(EventKind.ORDER_CANCELED) == 4


def test_the_clock_ticks_for_a_stop_loss_only_when_its_edge_is_in_the_way():
    player = ScriptPlayer()
    player.play([OCO.format(1, "95.00"), *TRADE_AT_95, "tick 9"])
    assert not clock_is_due(player.machine.state, player._now_ns)
    player.play(["bare", "CLIENT2 buy 1 AAPL at 90.00 as B1"])
    assert not clock_is_due(player.machine.state, player._now_ns)
    player.play(["bare", "CLIENT2 buy 1 AAPL at 84.00 as B2"])
    assert clock_is_due(player.machine.state, player._now_ns)


def test_earlier_rules_cancel_these_orders(monkeypatch):
    monkeypatch.setattr(CURRENT_RULES, "stop_losses_wait", False)
    monkeypatch.setattr(CURRENT_RULES, "dividends_adjust_orders", False)
    script = [OCO.format(1, "95.00"), *TRADE_AT_95, BIDS[0], "trading AAPL CLOSED"]
    canceled = Player().events([*script, "dividend of AAPL: 1.00"], EventKind.ORDER_CANCELED)
    assert [each.cl_ord_id for each in canceled] == ["P1", "S1", "B0"]


def test_earlier_rules_cancel_all_orders_in_a_split(monkeypatch):
    monkeypatch.setattr(CURRENT_RULES, "splits_adjust_orders", False)
    script = [OCO.format(1, "95.00"), BIDS[0], "trading AAPL CLOSED", "split AAPL 2 for 1"]
    canceled = Player().events(script, EventKind.ORDER_CANCELED)
    assert [each.cl_ord_id for each in canceled] == ["P1", "S1", "B0"]


@pytest.mark.parametrize("version", DIALECTS)
def test_fix_restates_the_open_shares_after_a_split(version):
    script = ["CLIENT1 buy 10 AAPL at 95.00 as B1 gtc", TRADE_AT_95[1], "end of day"]
    (event,) = Player().events([*script, "split AAPL 2 for 1"], EventKind.ORDER_ADJUSTED)
    expected = {"150": "D", "378": "0", "44": "47.50", "38": "19", "14": "1", "151": "18"}
    assert fix_fields(event, version).items() >= expected.items()


def fix_fields(event, version):
    body = ORDER_REPORTS[event.kind](event, 1, "20260302-10:00:00", DIALECTS[version])
    return dict(field.split("=", 1) for field in body.split("\x01")[:-1])


@pytest.mark.parametrize("version", DIALECTS)
def test_fix_restates_an_adjusted_order(version):
    script = [OCO.format(1, "96.00 at 80.00"), "trading AAPL CLOSED", "dividend of AAPL: 1.00"]
    script += ["trading AAPL TRADING", *TRADE_AT_95]
    events = Player().events(script, EventKind.ORDER_ADJUSTED)
    repriced, waits = (fix_fields(each, version) for each in events)
    assert [repriced[tag] for tag in ("150", "378", "44", "99")] == ["D", "0", "79.00", "95.00"]
    assert (waits["150"], waits["151"]) == ("D", "10")
    assert waits["58"] == "The stop-loss stays open, and waits for shares within the price band"


@pytest.mark.parametrize(
    ("leg", "cause"),
    [
        ("stop 95.00", "the stop-loss, which has no limit and counts at 110.00"),
        ("at 110.00", "the take-profit at 110.00"),
    ],
)
def test_the_rejection_of_an_entry_names_the_exit_that_is_too_large(leg, cause):
    line = f"CLIENT1 oto L1: buy 1900 AAPL at 100.00 as A1; sell 1900 AAPL {leg} as A2"
    entry, _ = Player().events([line], EventKind.ORDER_REJECTED)
    assert fix_fields(entry, next(iter(DIALECTS)))["58"] == (
        f"The list is rejected because of {cause}: OrderQty(38) times the highest price at which "
        "the order can trade is 209000.00, above the limit of 200000.00"
    )
    assert f"rejected because of {cause}: the order is worth 209000.00" in str(rejected(entry))
