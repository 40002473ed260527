"""Routine work makes no order wait, lines are cheap, and no firm gets more than its share."""

import pytest
from support.driver import CONTINUE, of_kind
from waiting_lab import BUY, MANY, PRICE, SELL, TICK, BusyBooks, bought

from replicated_exchange import native
from replicated_exchange.matching.types import OrderType, TimeInForce
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.state import work
from replicated_exchange.oms.state.price_protection_rules import SECOND_NS, ProtectionRules
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.terms import Terms
from replicated_exchange.oms.trading import market_change_stages
from replicated_exchange.oms.version import RULES

needs_the_core = pytest.mark.skipif(not native.IS_COMPILED, reason=native.WHY_NOT)
ROOM = 448
"""The plain orders that one command can sweep."""


def in_python(market):
    return market.machine.compiled.python_commands


def busy_after_a_tick(version, instruments):
    """The most instruments that a tick leaves busy, if each has a band and a stop order."""
    machine, symbols = ExchangeStateMachine(), [f"S{n}" for n in range(instruments)]
    machine.state.rules = RULES[version]
    listed = [(name, n, TICK, 1, PRICE, 5_000, 10**6) for n, name in enumerate(symbols, 1)]
    rows = tuple((name, 500, 1_000, 0) for name in symbols)
    stop = BUY, OrderType.STOP, 0, 1, 0, tuple(Terms(stop_price=PRICE + 99 * TICK))
    steps = [
        [(Kind.LOAD_REFERENCE_DATA, listed, [("A", "F", 10**6, 10**15)], [("A", "A")])],
        [(Kind.SET_PROTECTION, tuple(ProtectionRules()), rows)],
        [(Kind.SET_TRADING_STATE, "", 2, "")],
        [(Kind.ENTER_ORDER, "A", 0, "", name, name, *stop) for name in symbols],
        [(Kind.CLOCK_TICK,)],
    ]
    for second, commands in enumerate(steps, 1):
        machine.apply_all(commands, now_ns := second * SECOND_NS)
        busy = machine.state.work.busy
        while machine.continuation():
            machine.apply(CONTINUE, now_ns := now_ns + 1)
            busy = max(busy, machine.state.work.busy)
    return busy


@pytest.mark.slow
def test_a_tick_leaves_no_instrument_busy_wherever_its_budget_ends(monkeypatch):
    monkeypatch.setattr(market_change_stages, "SMALL_MARKET", 0)
    found = {5: [], 6: []}
    for units in range(300, 340):  # an instrument takes 39
        monkeypatch.setattr(work, "UNITS_TOGETHER", units)
        for version, busy in found.items():
            busy.append(busy_after_a_tick(version, 20))
    assert (any(found[5]), any(found[6])) == (True, False)


@pytest.mark.parametrize(("orders", "waits"), [(100, False), (ROOM, False), (ROOM + 1, True)])
def test_a_sweep_of_some_hundred_plain_orders_makes_nobody_wait(orders, waits):
    market = BusyBooks()
    market.offer(orders)
    events = market.apply(market.order("B", BUY, 10 * orders, 0), market.order("C", BUY, 1, TICK))
    assert bool(of_kind(events, EventKind.SESSION_WAITS)) is waits
    assert bought(events + market.finish(), "B") == 10 * orders


@needs_the_core
@pytest.mark.parametrize("orders", [ROOM, 5 * MANY])
def test_the_core_makes_the_trades_of_a_sweep(orders):
    market = BusyBooks()
    market.offer(orders)
    market.apply(market.order("B", BUY, 10 * orders, 0))
    compiled = market.machine.compiled
    objects = compiled.state.store.record_counts()[1]
    while market.has_work:
        market.apply(CONTINUE)
        objects = max(objects, compiled.state.store.record_counts()[1])
    assert not market.machine.state.listings["X"].book
    assert objects < 20


def line_of(market, count, **asked):
    """Orders of C and D that wait for a sweep."""
    market.offer()
    market.apply(market.order("B", BUY, 10 * MANY, 0))
    market.apply(*(market.order("CD"[n % 2], BUY, 1, TICK, **asked) for n in range(count)))
    assert market.machine.state.waiting.count == count + 1


@needs_the_core
def test_the_core_queues_and_runs_waiting_commands():
    market = BusyBooks()
    line_of(market, 2)
    before = in_python(market)
    market.apply(*(market.order("CDE"[n % 3], BUY, 1, TICK) for n in range(3_000)))
    assert (
        len(of_kind(market.apply(CONTINUE) + market.apply(CONTINUE), EventKind.ORDER_ACCEPTED))
        > 2_900
    )
    market.apply(CONTINUE)
    assert not market.has_work
    assert in_python(market) - before == 3, "only the three ContinueWork"


@pytest.mark.parametrize(
    ("asked", "of_work", "of_newcomer"),
    [({}, 1_485, 8), ({"tif": TimeInForce.GTD, "expire_time_ns": 2**62}, 99, 1)],
    ids=["ordinary", "slow"],
)
def test_a_line_is_served_by_the_cost_of_its_commands(asked, of_work, of_newcomer):
    market = BusyBooks()
    line_of(market, 2_000, **asked)
    assert len(of_kind(market.apply(CONTINUE), EventKind.ORDER_ACCEPTED)) == of_work
    newcomer = market.apply(market.order("E", BUY, 1, TICK))
    assert len(of_kind(newcomer, EventKind.ORDER_ACCEPTED)) == of_newcomer


def test_a_trade_of_a_waiting_command_is_remembered_under_its_event_numbers():
    market = BusyBooks()
    market.offer(MANY + 1)
    market.apply(market.order("B", BUY, 10 * MANY, 0), market.order("C", BUY, 1, 0))
    events = market.apply(CONTINUE)
    last = of_kind(events, EventKind.ORDER_EXECUTED, "C")[0]
    found = market.machine.state.trades.find(last.match_number)
    assert [market.log[seq - 1].owner for seq, _ in found] == ["A", "C"]
    market.machine.check_invariants()


def queries(session, count):
    return [(Kind.QUERY_ORDERS, session, 0, f"Q{n}", "", 0, 0) for n in range(count)]


def killed_orders(market, count, **terms):
    asked = {"tif": TimeInForce.FOK, **terms}
    return [market.order("B", BUY, 10 * MANY + 1, 0, **asked) for _ in range(count)]


def killed_in_a_group(market):
    return killed_orders(market, 20, self_trade_group=1, self_trade_action=1)


@pytest.mark.slow
def test_fill_or_kill_orders_across_a_thousand_prices_neither_wait_nor_cost():
    market = BusyBooks()
    market.offer(per_level=1)
    events = market.apply(*killed_orders(market, 500))
    killed = [EventKind.ORDER_ACCEPTED, EventKind.ORDER_CANCELED]
    assert [each.kind for each in events] == killed * 500


@pytest.mark.parametrize(
    ("orders", "requests", "answer", "units"),
    [
        (500, lambda market: queries("A", 20), EventKind.ORDER_LISTED, 3 * 500),
        (500, killed_in_a_group, EventKind.ORDER_CANCELED, 3 * 500),
        (MANY, killed_in_a_group, EventKind.ORDER_CANCELED, 3 * MANY),
    ],
    ids=["queries", "fill or kill", "fill or kill in pieces"],
)
@pytest.mark.parametrize(("others", "paid"), [(270, 300), (150, 1_490)])
def test_a_firm_gets_what_others_leave_of_an_entry(orders, requests, answer, units, others, paid):
    market = BusyBooks()
    market.offer(orders, per_level=1)
    events, entries = market.apply(*requests(market)), 0
    while market.has_work:
        events += market.apply(*[(Kind.REDUCE_NUMBERED_ORDER, "E", 0, 1, 0)] * others, CONTINUE)
        entries += 1
        if entries % 25 == 0:
            market.restart()
    assert len(of_kind(events, answer)) % 20 == 0 < len(of_kind(events, answer))
    assert 0.75 < entries * paid / (20 * units) < 1.1


def test_time_pays_a_debt_off():
    market = BusyBooks()
    market.offer(500)
    assert of_kind(market.apply(*queries("A", 3)), EventKind.SESSION_WAITS)
    market.finish()
    market.now_ns += SECOND_NS
    assert not of_kind(market.apply(*queries("A", 1)), EventKind.SESSION_WAITS)


def test_a_paused_session_holds_up_no_line_and_can_cancel():
    market = BusyBooks()
    market.offer()
    market.apply(market.order("A", SELL, 1, PRICE, "Y"))
    market.apply(market.order("B", BUY, 10 * (MANY - 500), 0))
    market.apply(
        market.order("A", BUY, 1, TICK), *queries("A", 30), market.order("A", BUY, 1, TICK)
    )
    market.apply(market.order("C", BUY, 1, TICK))
    events = market.apply(CONTINUE) + market.apply(CONTINUE)
    assert "A" in market.machine.state.waiting.paused
    assert (EventKind.SESSION_CONTINUES, "C") in events
    assert market.apply(market.order("D", BUY, 1, TICK))[0].kind == EventKind.ORDER_ACCEPTED
    cancel = (Kind.CANCEL_ORDER, "A", 0, "OUT", f"N{MANY + 1}", "Y", SELL)
    assert market.apply(cancel)[0].kind == EventKind.ORDER_CANCELED
    while market.has_work:
        events += market.apply(CONTINUE)
    assert len(of_kind(events, EventKind.ORDER_ACCEPTED, "A")) == 2


@pytest.mark.slow
def test_neither_a_large_sweep_nor_the_stops_that_it_triggers_make_a_lasting_debt():
    market = BusyBooks()
    market.offer(6 * MANY)
    stop = {"kind": OrderType.STOP, "stop_price": PRICE + TICK}
    market.apply(*(market.order("C", BUY, 10, 0, **stop) for _ in range(MANY)))
    events, debts = market.apply(market.order("B", BUY, 50 * MANY, 0)), []
    while market.has_work:
        debts += market.machine.state.work_quotas.of_firms.values()
        events += market.apply(CONTINUE)
    assert (bought(events, "B"), bought(events, "C")) == (50 * MANY, 10 * MANY)
    assert max(debts) < 2 * work.UNITS_TOGETHER
