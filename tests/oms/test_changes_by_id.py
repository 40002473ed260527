"""ChangeOrder and CancelOrderById in a random market, against requests that name every value."""

from __future__ import annotations

from itertools import islice
from random import Random

import pytest
from mixed_commands import MixedCommands
from support.seeds import seeds
from support.twins import Twins, in_a_log, python_only

from replicated_exchange import native
from replicated_exchange.matching.types import WAITING
from replicated_exchange.oms.commands import (
    WHOLE_POSITION,
    AddUser,
    AdjustPositions,
    CancelOrder,
    CancelOrderById,
    ChangeOrder,
    ClosePosition,
    CommandKind,
    ConvertShares,
    EndDay,
    ReplaceOrder,
    SetTradingState,
    StartLedger,
)
from replicated_exchange.oms.events import EventKind, TradingState
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.state.order_state import limit_of
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.version import RULES


def new_machine():
    return Twins() if native.IS_COMPILED else ExchangeStateMachine()


def any_open_order(machine, random):
    sessions = machine.state.sessions.values()
    orders = [order for session in sessions for order in session.open_orders.values()]
    return random.choice(orders) if orders else None


def without_memo(event):
    is_answer = event[0] in (EventKind.ORDER_REPLACED, EventKind.CANCEL_REJECTED)
    return decode(event)._replace(memo=b"") if is_answer else event


def both_forms(order, name, random, tick_size):
    """A request by order_id that names one value, and the same request by name."""
    head, known = (order.owner, 0, name), (order.cl_ord_id, order.symbol, order.side)
    if random.random() < 0.2:
        by_id = CancelOrderById(CommandKind.CANCEL_ORDER_BY_ID, *head, order.order_id)
        return by_id, CancelOrder(CommandKind.CANCEL_ORDER, *head, *known)
    quantity, price = max(order.quantity + random.choice((-10, -1, 1, 10)), 0), None
    if limit_of(order) > 3 * tick_size and random.random() < 0.5:
        quantity, price = None, limit_of(order) + random.choice((-3, -1, 1, 3)) * tick_size
    by_id = ChangeOrder(
        CommandKind.CHANGE_ORDER, *head, order.order_id, 1, quantity, price, None, (), b"memo", 0
    )
    values = order.quantity if quantity is None else quantity, price or limit_of(order)
    kind = order.order_type, order.time_in_force
    return by_id, ReplaceOrder(CommandKind.REPLACE_ORDER, *head, *known, *kind, *values)


@pytest.mark.parametrize("seed", seeds([4, 5, 6, 7]))
def test_a_request_by_id_acts_as_one_that_repeats_the_present_values(seed):
    random, by_id, replaced = Random(seed), new_machine(), 0
    with python_only():
        by_name = ExchangeStateMachine()
    for number, (now_ns, command) in enumerate(islice(MixedCommands(seed), 800)):
        assert by_id.apply(in_a_log(command), now_ns) == by_name.apply(in_a_log(command), now_ns)
        if order := any_open_order(by_name, random):
            tick_size = by_name.state.listings[order.symbol].tick_size
            short, full = both_forms(order, f"change {number}", random, tick_size)
            events, expected = by_id.apply(short, now_ns), by_name.apply(full, now_ns)
            assert [*map(without_memo, events)] == [*map(without_memo, expected)]
            replaced += events[0][0] == EventKind.ORDER_REPLACED
    by_id.check_invariants()
    assert replaced > 100


@pytest.mark.slow
@pytest.mark.parametrize("seed", [4, 5, 6, 7])
def test_any_change_or_closing_order_leaves_a_sound_state(seed):
    random, machine, kept = Random(seed), new_machine(), 0
    odd = (None, None, None, None, 0, 1, 100, -1, 100_0000, 2**63, 2**64 - 1)
    for number, (now_ns, command) in enumerate(islice(MixedCommands(seed), 600)):
        machine.apply(in_a_log(command), now_ns)
        if not (order := any_open_order(machine, random)):
            continue
        name, head = order.cl_ord_id, (order.owner, 0, f"change {number}")
        values = random.choice(odd), random.choice(odd), random.choice((None, 3, *WAITING))
        terms = tuple(random.choice(odd) for _ in range(random.choice((0, 0, 0, 2, 11))))
        change = ChangeOrder(
            CommandKind.CHANGE_ORDER, *head, order.order_id, 0, *values, terms, b"", 0
        )
        first = decode(machine.apply(change, now_ns)[0])
        if first.kind == EventKind.ORDER_REPLACED:
            assert first.cl_ord_id == first.orig_cl_ord_id == name
            kept += 1
        size = random.choice(odd) or 0, random.choice((0, 10**10, WHOLE_POSITION, 2**64 - 1))
        head = CommandKind.CLOSE_POSITION, order.owner, 0, f"close {number}", order.symbol
        machine.apply(ClosePosition(*head, random.choice((0, 0, 1, 2, 9)), 0, *size, 0), now_ns)
        if number % 20 == 0:
            machine.check_invariants()
    assert kept > 20


@pytest.mark.parametrize(
    ("keeps", "positions"), [(True, (("MSFT", 50),)), (False, (("AAPL", 0), ("MSFT", 50)))]
)
@pytest.mark.parametrize("rules", [4, 5])
def test_the_start_of_the_ledger_and_a_conversion_are_described(keeps, positions, rules):
    machine = ExchangeStateMachine()
    machine.state.rules = RULES[rules]
    listed = tuple(
        (symbol, locate, 100, 1, price, 1_000, 1_000)
        for symbol, locate, price in (("AAPL", 1, 100_0000), ("MSFT", 2, 10_0000))
    )
    commands = (
        (CommandKind.LOAD_REFERENCE_DATA, listed, (("ACC1", "FIRM", 10, 10),), ()),
        AddUser(CommandKind.ADD_USER, "ann", "ACC1", 2, ("", "", b"")),
        StartLedger(CommandKind.START_LEDGER, 0, ()),
        AdjustPositions(CommandKind.ADJUST_POSITIONS, (("ACC1", "AAPL", 100, 0),)),
        SetTradingState(CommandKind.SET_TRADING_STATE, "", TradingState.TRADING, ""),
        EndDay(CommandKind.END_DAY),
        ConvertShares(
            CommandKind.CONVERT_SHARES, "AAPL", "MSFT", 1, 2, 0 if keeps else 95_0000, keeps
        ),
    )
    described = [
        (event.is_counted, event.positions)
        for event in map(decode, machine.apply_all(commands, 1))
        if event.kind == EventKind.ACCOUNT_DESCRIBED
    ]
    expected = [(True, ()), (True, (("AAPL", 100),)), (True, positions)]
    assert described == (expected if rules == 5 else [])
