"""Seeded random runs with other venues: against the model of naive_routing.py, and among random
commands of all other kinds."""

from __future__ import annotations

from collections import Counter
from fractions import Fraction
from random import Random

import pytest
from naive_routing import HERE, NaiveOrder, NaiveRouting
from random_accounts import account_commands
from random_commands import INSTRUMENTS, RandomCommands
from random_lists import CountedLists, Lists, check_promise
from random_routing import VENUES, WEB, Machine, around_lists, of_a_router, with_routing
from support.seeds import seeds
from support.twins import in_a_log

from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import CancelReason, EventKind, Liquidity
from replicated_exchange.oms.events.routing import OF_THE_ROUTER
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.linked_orders import Link, LinkRole
from replicated_exchange.oms.sources import AUTO_ROUTED_MARK
from replicated_exchange.oms.state import work
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.terms import Instruction, Terms

pytestmark = pytest.mark.slow

INSTRUCTIONS = {"routable": Instruction.ROUTABLE, "sweep": Instruction.INTERMARKET_SWEEP}


def in_the_words_of_the_model(event) -> tuple | None:
    match type(event).__name__:
        case "OrderRouted":
            return "routed", event.venue, event.quantity, event.price
        case "OrderExecuted" | "OrderExecutedAway":
            venue = getattr(event, "venue", HERE)
            return "filled", event.cl_ord_id, event.last_qty, event.last_price, venue
        case "OrderCanceled":
            return "canceled", event.orig_cl_ord_id or event.cl_ord_id, event.canceled_qty
        case "BookAdded":
            return "rests", event.quantity, event.price
    return None


@pytest.mark.parametrize("seed", range(4))
def test_the_decisions_are_those_of_the_model(seed):
    random, protects, own_fee = Random(seed), seed % 2 == 1, 10_000 * (seed // 2)
    fees = {name: Fraction(fee, 100) for name, fee, _ in (*VENUES, (HERE, own_fee, 0))}
    model, machine, child_ids, orders = NaiveRouting(fees, protects), Machine(), {}, []
    seen = Counter()

    def check(*commands):
        events = [decode(each) for each in machine.apply_all(commands, 1)]
        while more := getattr(machine, "reference", machine).continuation():
            events += map(decode, machine.apply(more, machine.state.last_time_ns + 1))
        assert [*filter(None, map(in_the_words_of_the_model, events))] == model.told, commands
        seen.update(each[0] for each in model.told)
        model.told.clear()
        routed = [each.child_id for each in events if each.kind == EventKind.ORDER_ROUTED]
        new = [each for each in model.children if each not in child_ids]
        child_ids.update(zip(new, routed, strict=True))

    check(
        (Kind.LOAD_REFERENCE_DATA, INSTRUMENTS[:1], (("A", "F", 999, 10**15),), ((WEB, "A"),)),
        (Kind.START_LEDGER, 10**9, ()),
        (Kind.SET_FEES, (), (("standard", Liquidity.REMOVED, False, own_fee, 0),), (), True),
        (Kind.SET_ROUTING, protects, 5_000, VENUES),
        (Kind.RESUME_TRADING, "", ""),
    )
    for number in range(1, 500):
        what, price = random.random(), 100_0000 + 100 * random.randint(-4, 4)
        if what < 0.25:
            venue, latency = random.choice(VENUES)[0], random.randint(1, 2)
            for sign in (-1, 1):
                ticks = sorted(random.sample(range(2, 7), random.randint(0, 3)))
                levels = {price + sign * 100 * each: random.randint(1, 9) for each in ticks}
                model.quotes[venue, sign] = levels
            (bid, *bids), (ask, *asks) = (
                model.quotes[venue, sign].items() or [(0, 0)] for sign in (-1, 1)
            )
            model.latency[venue] = latency
            model.follow_prices()
            rows = (("AAPL", *bid, *ask),), (("AAPL", tuple(bids), tuple(asks)),)
            check((Kind.REPORT_VENUE, OF_THE_ROUTER, venue, True, latency, *rows))
        elif what < 0.6 and model.children:
            child = random.choice(model.children)
            filled = random.choice((0, child.shares, random.randint(0, child.shares)))
            head = OF_THE_ROUTER, child.venue, child_ids[child]
            fills = [(Kind.FILL_CHILD, *head, "E", filled, child.price)] * 2 if filled else []
            reports = [*fills, (Kind.END_CHILD, *head, filled, 0)]
            model.answer(child, filled)
            check(*random.sample(reports, len(reports)))
        elif what < 0.7 and orders:
            model.cancel(order := random.choice(orders[-6:]))
            side = 1 if order.sign == 1 else 2
            check((Kind.CANCEL_ORDER, WEB, number, f"N{number}", order.name, "AAPL", side))
        else:
            side, shares, is_ioc = (
                random.randint(1, 2),
                random.randint(1, 25),
                random.random() < 0.3,
            )
            how = random.choice(("", "", "routable", "routable", "auto", "sweep"))
            orders.append(NaiveOrder(f"N{number}", 3 - 2 * side, shares, price, is_ioc, how))
            model.turn(orders[-1])
            terms = (
                [tuple(Terms(instructions=int(INSTRUCTIONS[how])))] if how in INSTRUCTIONS else []
            )
            terms += [None, AUTO_ROUTED_MARK] * (how == "auto")
            order = "AAPL", side, 2, 3 * is_ioc, shares, price, *terms
            check((Kind.ENTER_ORDER, WEB, number, "", f"N{number}", *order))
    machine.check_invariants()
    assert min(seen[what] for what in ("routed", "filled", "canceled", "rests")) > 15


def _play_among_all_commands(seed: int, count: int, has_lists: bool = False) -> Counter:
    random, machine, seen, filled = Random(seed), Machine(), Counter(), Counter()
    source = account_commands(seed) if seed % 2 else RandomCommands(seed, 0, 0.2, 4)
    if has_lists:
        source = (CountedLists if seed % 2 else Lists)(seed, 0, 0.2)
    start = [*source.start, (Kind.SET_ROUTING, has_lists or seed % 4 < 2, 5_000, VENUES)]
    events = []
    for number in range(count):
        if number < len(start):
            command = start[number]
        elif random.random() < 0.3:
            command = of_a_router(random, machine.state, corrects=seed != 2)
        else:
            command = with_routing(random, source.next())
        made = [*machine.apply(in_a_log(command), source.time_of(number))]
        if machine.state.waiting.count > 10:  # some sources hardly ever continue the work
            made += machine.apply((Kind.CONTINUE_WORK,), source.time_of(number) + 1)
        for event in map(decode, made):
            events.append(event)
            seen[type(event).__name__] += 1
            if getattr(event, "is_correction", False):  # its order may be canceled
                assert event.cum_qty + event.leaves_qty <= event.quantity, event
            elif event.kind in (EventKind.ORDER_EXECUTED, EventKind.ORDER_EXECUTED_AWAY):
                assert event.cum_qty + event.leaves_qty == event.quantity, event
            if event.kind == EventKind.ORDER_ROUTED:
                filled[event.child_id] = -event.quantity
            elif event.kind == EventKind.ORDER_EXECUTED_AWAY:
                filled[event.child_id] += event.last_qty
                assert filled[event.child_id] <= 0, event
            elif event.kind == EventKind.EXECUTION_BUSTED and event.venue:
                filled[event.child_id] -= event.last_qty
            elif event.kind == EventKind.ORDER_CANCELED:
                assert not machine.state.routing.out_qty(event.order_id), event
                seen[CancelReason(event.reason).name] += 1
                if event.link and event.reason == CancelReason.TRADE_THROUGH:
                    assert Link(*event.link).role == LinkRole.ENTRY, event
        seen["booked later"] += len(machine.state.routing.due)
        if number % 40 == 0:
            machine.check_invariants()
        if number % 150 == 0:
            machine = Machine.restore(machine.snapshot_parts())
    return check_promise(events) if has_lists else seen


@pytest.fixture
def small_entries(monkeypatch):
    """Instruments are often busy, so that reports have to wait."""
    monkeypatch.setattr(work, "UNITS_TOGETHER", 40)
    monkeypatch.setattr(work, "FEW_ORDERS", 1)


def test_routed_orders_among_all_other_commands(small_entries):
    seen = sum((_play_among_all_commands(seed, 900) for seed in (2, 5)), Counter())
    wanted = "OrderExecutedAway CancelPending ChildRecalled VenueReportRefused TRADE_THROUGH"
    assert [what for what in wanted.split() if not seen[what]] == []


@pytest.mark.long
@pytest.mark.parametrize("seed", range(2, 24))
def test_routed_orders_among_all_other_commands_at_length(seed, request):
    if seed % 3:
        request.getfixturevalue("small_entries")
    assert _play_among_all_commands(seed, 4_000)["OrderAccepted"]


@pytest.mark.parametrize("seed", seeds(range(6), in_ci=2))
def test_lists_keep_their_promise_and_their_exits_under_protection(seed, small_entries):
    random, machine, events, stops_waiting = Random(seed), Machine(), [], 0
    start = (
        (Kind.LOAD_REFERENCE_DATA, INSTRUMENTS[:1], (("A", "F", 999, 10**15),), ((WEB, "A"),)),
        (Kind.SET_ROUTING, True, 5_000, VENUES),
        (Kind.RESUME_TRADING, "", ""),
    )
    machine.apply_all(start, 1)
    for number in range(2, 4_000):
        if number >= 800 and stops_waiting:
            break
        command = in_a_log(around_lists(random, machine.state, number))
        events += machine.apply_all([command, (Kind.CONTINUE_WORK,)], number)
        exits = machine.state.listings["AAPL"].exits
        stops_waiting += any(not each.link.is_held for each in exits.values())
        if number % 50 == 0:
            machine.check_invariants()
            machine = Machine.restore(machine.snapshot_parts())
    met, wanted = check_promise(events), "ORDER_EXECUTED_AWAY CANCEL_PENDING TAKE_PROFIT STOP_LOSS"
    assert [what for what in wanted.split() if not met[what]] == []
    assert stops_waiting
    reasons = {decode(each).reason for each in events if each[0] == EventKind.ORDER_CANCELED}
    assert CancelReason.TRADE_THROUGH not in reasons


@pytest.mark.parametrize("seed", seeds(range(2), in_ci=1))
def test_lists_under_protection_with_delays_and_busts(seed, small_entries):
    random, machine = Random(seed), Machine()
    start = (
        (Kind.LOAD_REFERENCE_DATA, INSTRUMENTS[:1], (("A", "F", 999, 10**15),), ((WEB, "A"),)),
        (Kind.SET_ROUTING, True, 5_000, VENUES),
        (Kind.SET_ACCESS_RULES, (("AAPL", 3, 0),)),
        (Kind.RESUME_TRADING, "", ""),
    )
    events = [*machine.apply_all(start, 1)]
    for number in range(2, 600):
        command = around_lists(random, machine.state, number)
        if number % 10 == 0:
            command = Kind.BUST_TRADE, machine.state.match_numbers.last, "wrong"
        commands = (Kind.RELEASE_ORDERS, b"", False), in_a_log(command), (Kind.CONTINUE_WORK,)
        events += machine.apply_all(commands, number * 10**6, len(events) + 1)
        if number % 20 == 0:
            machine.check_invariants()
            machine = Machine.restore(machine.snapshot_parts())
    met, wanted = check_promise(events), "ORDER_EXECUTED_AWAY ORDER_DELAYED EXECUTION_BUSTED"
    assert [what for what in wanted.split() if not met[what]] == []


@pytest.mark.parametrize("seed", seeds(range(3, 11), in_ci=2))
def test_lists_under_protection_among_all_other_commands(seed, request):
    if seed % 3:
        request.getfixturevalue("small_entries")
    assert _play_among_all_commands(seed, 4_000, has_lists=True)["ORDER_ACCEPTED"]


def test_nonsense_in_the_tables_of_routing_changes_no_invariant():
    machine = ExchangeStateMachine()
    machine.apply((Kind.LOAD_REFERENCE_DATA, INSTRUMENTS, (), ()), 1)
    for row in (("b", 0, 0), ("", 0, 0), ("B", 2**63, 0), ("B", 0, -(2**63))):
        assert machine.apply((Kind.SET_ROUTING, True, 5_000, (row,)), 1)[0][0] == 86
    assert machine.apply((Kind.SET_ROUTING, True, 0, VENUES), 1)[0][0] == 86
    machine.apply((Kind.SET_ROUTING, True, 5_000, VENUES), 1)
    for value in (-1, 0, 2**64 - 1):
        rows = ("AAPL", value, 1, 100, value), ("NONE", 1, 1, 2, 2), ("INTC", 9, 10, 8, 10)
        machine.apply((Kind.REPORT_VENUE, OF_THE_ROUTER, "B", True, value, rows), 2)
        machine.apply((Kind.REPORT_VENUE, "S1", "C", True, 0, (("AAPL", 1, 1, 2, 2),)), 2)
        machine.check_invariants()
    quotes = {name: venue.quotes for name, venue in machine.state.routing.venues.items()}
    assert quotes == {"B": {"AAPL": (0, 0, 100, 2**32 - 1, (), ())}, "C": {}, "D": {}}


def test_deeper_levels_are_kept_in_order_and_restored():
    machine = ExchangeStateMachine()
    machine.apply((Kind.LOAD_REFERENCE_DATA, INSTRUMENTS[:1], (), ()), 1)
    machine.apply((Kind.SET_ROUTING, True, 5_000, VENUES), 1)
    head = Kind.REPORT_VENUE, OF_THE_ROUTER, "B", True, 0, (("AAPL", 0, 0, 100, 7),)
    asks = (100, 1), (300, 2), (200, 3), (400, 0), (2**62, 1), (500, 4)
    machine.apply((*head, (("AAPL", ((50, 1),), asks), ("NONE", (), asks))), 2)
    restored = ExchangeStateMachine.restore(machine.snapshot_parts())
    for each in (machine, restored):
        quote = each.state.routing.venues["B"].quotes["AAPL"]
        assert (quote.levels(1), quote.levels(2)) == (((100, 7), (300, 2), (500, 4)), ())
    machine.apply(head, 3)
    assert ("quote", "B", "AAPL", 0, 0, 100, 7) in machine.state.routing.rows()
