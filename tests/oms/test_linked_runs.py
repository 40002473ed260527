"""Random commands with brackets, OCOs and OTOs: against the oracle, the core and their promise."""

from __future__ import annotations

import pytest
from agreement import first_difference
from naive_links import NaiveLinks
from random_lists import check_promise, script_of
from small_runs import account_steps, small_bounds, small_oracle  # noqa: F401  a fixture
from support.seeds import seeds
from support.twins import Twins, in_a_log

from replicated_exchange import native
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import AdjustmentCause, EventKind, TradingState
from replicated_exchange.oms.linked_orders import LinkRole
from replicated_exchange.oms.state import work
from replicated_exchange.oms.state.order_state import LinkedOrder
from replicated_exchange.oms.state_machine import ExchangeStateMachine

pytestmark = pytest.mark.slow

MUST_HAPPEN = ("TAKE_PROFIT", "STOP_LOSS", "LINKED", "ORDER_ACTIVATED", "ORDER_REDUCED")


@pytest.mark.parametrize("seed", seeds(range(1, 13), in_ci=2))
def test_the_events_of_lists_are_those_of_the_oracle(seed, monkeypatch):
    monkeypatch.setattr(work, "UNITS_TOGETHER", 10**9)  # the oracle has no budget
    oracle = small_oracle(account_steps(monkeypatch) if seed % 2 else 1, NaiveLinks)
    difference = first_difference(ExchangeStateMachine(), oracle, script_of(seed, 800), 20)
    assert difference == ""


def as_lasting(command):
    """Turn Day orders into GTC orders."""
    if command[0] in (CommandKind.ENTER_ORDER, CommandKind.REPLACE_ORDER):
        return *command[:8], command[8] or 1, *command[9:]
    if command[0] == CommandKind.ENTER_LINKED_ORDERS:
        legs = tuple((*leg[:5], leg[5] or 1, *leg[6:]) for leg in command[5])
        return *command[:5], legs, *command[6:]
    return command


def with_stock_dividends(script):
    """They are small and many, so that the prices of later orders still fit the market."""
    for number, (now_ns, command) in enumerate(script, 1):
        yield now_ns, as_lasting(command)
        if number % 70 == 0:
            terms = "AAPL", int(ActionKind.SPLIT), "", 51, 50, 0
            yield now_ns, (CommandKind.SET_TRADING_STATE, "AAPL", int(TradingState.CLOSED), "")
            yield now_ns, (CommandKind.APPLY_CORPORATE_ACTION, *terms, True)
            yield now_ns, (CommandKind.SET_TRADING_STATE, "AAPL", int(TradingState.TRADING), "")


@pytest.mark.parametrize("seed", seeds(range(1, 9), in_ci=2))
def test_orders_follow_stock_dividends_as_in_the_oracle(seed, monkeypatch):
    monkeypatch.setattr(work, "UNITS_TOGETHER", 10**9)
    oracle = small_oracle(account_steps(monkeypatch), NaiveLinks)
    script = list(with_stock_dividends(script_of(seed, 400, True)))
    assert first_difference(ExchangeStateMachine(), oracle, script, 10) == ""
    machine = ExchangeStateMachine()
    events = [event for now_ns, command in script for event in machine.apply(command, now_ns)]
    assert AdjustmentCause.SPLIT in {e[16] for e in events if e[0] == EventKind.ORDER_ADJUSTED}
    check_promise(events)


@pytest.mark.parametrize("seed", [11, 12])
def test_both_exits_never_fill_in_small_pieces_with_delays_and_in_the_core(seed, monkeypatch):
    monkeypatch.setattr(work, "FEW_ORDERS", 1)
    monkeypatch.setattr(work, "UNITS_TOGETHER", 40)
    machine, events = (Twins if native.IS_COMPILED else ExchangeStateMachine)(), []
    for number, (now_ns, command) in enumerate(script_of(seed, 2_000)):
        commands = [in_a_log(command), (CommandKind.CONTINUE_WORK,)]
        if number == 1_000:
            commands.append((CommandKind.SET_ACCESS_RULES, (("AAPL", 3, 0),)))
        if number > 1_000 and number % 4 == 0:
            commands.append((CommandKind.RELEASE_ORDERS, b"", False))
        at_ns = now_ns if seed % 2 else now_ns + 10**6 * max(number - 1_000, 0)
        events += machine.apply_all(commands, at_ns, len(events) + 1)
        if number % 200 == 0:
            machine.check_invariants()
            machine = machine.restore(list(machine.snapshot_parts()))
    met = check_promise(events)
    assert [what for what in (*MUST_HAPPEN, "ORDER_DELAYED") if not met[what]] == []


CROWDED_SEEDS = seeds(range(1, 9), in_ci=1)


@pytest.mark.parametrize("seed", CROWDED_SEEDS)
def test_exits_follow_their_positions_as_in_the_oracle(seed, monkeypatch):
    monkeypatch.setattr(work, "UNITS_TOGETHER", 10**9)
    oracle = small_oracle(account_steps(monkeypatch), NaiveLinks)
    assert first_difference(ExchangeStateMachine(), oracle, script_of(seed, 500, True), 20) == ""


@pytest.mark.parametrize("seed", CROWDED_SEEDS)
def test_no_exit_opens_a_position_or_exceeds_it_in_small_pieces(seed, monkeypatch):
    script, record, closed = script_of(seed, 800, True), LinkedOrder.record_execution, []

    def record_closing(order, quantity, *trade):
        if order.link.role != LinkRole.ENTRY:
            held = order.position.quantity
            assert quantity <= (-held if order.side == 1 else held), order.order_id
            closed.append(quantity)
        record(order, quantity, *trade)

    monkeypatch.setattr(LinkedOrder, "record_execution", record_closing)
    monkeypatch.setattr(work, "FEW_ORDERS", 1)
    monkeypatch.setattr(work, "UNITS_TOGETHER", 40)
    machine, events = (Twins if native.IS_COMPILED else ExchangeStateMachine)(), []
    for number, (now_ns, command) in enumerate(script):
        commands = [in_a_log(command), (CommandKind.CONTINUE_WORK,)]
        events += machine.apply_all(commands, now_ns, len(events) + 1)
        state = machine.state
        if state.ledger is not None and not state.work.waiting:
            held = [each for each in state.ledger.positions() if each.exits]
            assert not any(each.exits.exceed(each.quantity) for each in held), command
        if number % 200 == 0 or (state.work.waiting and number % 20 == 0):
            machine.check_invariants()
            machine = machine.restore(list(machine.snapshot_parts()))
    assert closed
    assert check_promise(events)["POSITION_REDUCED"]
