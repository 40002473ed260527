"""States at the edges restore: random days (edge_days.py), and the cases that they have found."""

from __future__ import annotations

from contextlib import nullcontext
from pathlib import Path

import pytest
from edge_days import RULES_OF_DAYS, Day
from random_commands import LOAD, OPEN_MARKET
from support.seeds import seeds
from support.twins import python_only

from replicated_exchange.cluster.snapshots.store import decode_snapshot, restore_exactly
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.routing import OF_THE_ROUTER
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.terms import Instruction, Terms
from replicated_exchange.oms.version import RULES

BY_PERCENT = int(Instruction.TRAIL_PERCENT)


def machine_after(*commands, rules=6) -> ExchangeStateMachine:
    machine = ExchangeStateMachine()
    machine.state.rules = RULES[rules]
    machine.apply_all((LOAD, *commands), 1)
    return machine


def order(name, symbol, side, order_type, price, terms=None, session="S2"):
    return Kind.ENTER_ORDER, session, 1, "", name, symbol, side, order_type, 1, 10, price, terms


def trade(symbol, price):
    return [order(f"T{side}-{price}", symbol, side, 2, price, session="S3") for side in (1, 2)]


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(range(3), in_ci=1))
def test_each_state_of_a_random_day_restores(seed):
    for day in range(len(RULES_OF_DAYS)):
        Day(seed * len(RULES_OF_DAYS) + day).play()


@pytest.mark.parametrize("core", [nullcontext, python_only])
def test_the_snapshot_of_a_release_with_a_stop_price_below_0_opens(core):
    """The file is from a backup of that release. INTC was at 24.00, and a sale trails by 50.00."""
    path = Path(__file__).parents[1] / "exchange" / "releases" / "21407493-wide-trail.snapshot"
    with core():
        replica = restore_exactly(ExchangeService, decode_snapshot(path.read_bytes(), path))
    assert [each.stop_price for each in replica.service.state.listings["INTC"].stops] == [-26_0000]


@pytest.mark.parametrize(("rules", "is_accepted"), [(3, True), (5, True), (6, False)])
def test_only_rules_6_reject_a_trail_without_a_stop_price(rules, is_accepted):
    machine = machine_after(OPEN_MARKET, rules=rules)
    (event,) = machine.apply(order("A", "AAPL", 2, 3, 0, Terms(0, 150_0000)), 1)
    assert (event[0] == EventKind.ORDER_ACCEPTED) == is_accepted
    restored = ExchangeStateMachine.restore(machine.snapshot_parts())
    assert restored.state_hash() == machine.state_hash()


def test_a_percentage_must_leave_a_stop_price_from_the_best_trade():
    """99.2 % of 0.0100 is rounded up to the whole price. Of 0.0150 it leaves 0.0001."""
    narrow, wide = (Terms(0, each, instructions=BY_PERCENT) for each in (500_000, 992_000))
    machine = machine_after(OPEN_MARKET, order("A", "ZVZZT", 2, 3, 0, narrow))

    def answer(command):
        return decode(machine.apply(command, 1)[0])

    replace = Kind.REPLACE_ORDER, "S2", 1, "B", "A", "ZVZZT", 2, 3, 1, 10, 0, wide
    assert answer(order("C", "ZVZZT", 2, 3, 0, wide)).found == "too_wide"
    assert answer(replace).found == "too_wide"
    machine.apply_all([*trade("ZVZZT", 150), *trade("ZVZZT", 100)], 1)
    assert Terms(*answer((*replace[:3], "D", *replace[4:])).terms).stop_price == 1


def test_the_entry_of_linked_orders_must_leave_a_stop_price():
    entry = "A", "", "AAPL", 5, 3, 1, 10, 0, Terms(0, 100_0000), b""
    profit = "B", "", "AAPL", 1, 2, 1, 10, 95_0000, (), b""
    command = Kind.ENTER_LINKED_ORDERS, "S2", 1, "L", 3, (entry, profit), 0
    events = machine_after(OPEN_MARKET).apply(command, 1)
    assert [decode(each).found for each in events] == ["too_wide"] * 2


def test_positions_without_rows_are_refused_by_an_exchange_that_does_not_count():
    (event,) = machine_after().apply((Kind.ADJUST_POSITIONS, ()), 1)
    assert event[0] == EventKind.COMMAND_REFUSED


def test_a_limit_that_moves_into_the_band_needs_the_same_margin_after_a_restore():
    routable = Terms(stop_price=32_0000, instructions=int(Instruction.ROUTABLE))
    machine = machine_after(
        (Kind.START_LEDGER, 10**9, (("ACC1", 2, 10**12),)),
        OPEN_MARKET,
        *trade("INTC", 31_2500),
        (Kind.SET_ROUTING, True, 5_000, (("B", 0, 0),)),
        (Kind.REPORT_VENUE, OF_THE_ROUTER, "B", True, 5, (("INTC", 31_2500, 10, 31_4000, 10),)),
        order("A", "INTC", 5, 4, 20_0000, routable, session="S1"),
    )
    (moved,) = machine.state.sessions["S1"].open_orders.values()
    assert moved.price == 31_0000
    restored = ExchangeStateMachine.restore(machine.snapshot_parts())
    needs = [
        each.state.ledger.accounts["ACC1"].positions["INTC"].sell_loss
        for each in (machine, restored)
    ]
    assert needs[0] == needs[1]
