"""Seeded orders of all kinds while the venues jump about: no trade passes a protected price, also
when the work is divided into pieces. The stories of order_protection.txt have the rules."""

from __future__ import annotations

from collections import Counter
from random import Random

import pytest
from random_commands import INSTRUMENTS
from random_routing import VENUES, Machine
from support.seeds import seeds

from replicated_exchange.harness.whole.protected_prices import ProtectedPrices
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import CancelReason, EventKind
from replicated_exchange.oms.events.routing import OF_THE_ROUTER
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.state import work
from replicated_exchange.oms.terms import Instruction, Terms

PRICE, TICK = 100_0000, 100
LIMIT, STOP_LIMIT, PEGGED = 2, 4, ord("P")
DAY, IOC, FOK = 0, 3, 4
START = (
    (Kind.LOAD_REFERENCE_DATA, INSTRUMENTS[:1], (("A", "F", 999, 10**15),), (("S", "A"),)),
    (Kind.SET_ROUTING, True, 600_000, VENUES[:2], (("", 10),)),
    (Kind.RESUME_TRADING, "", ""),
)


def order(name, side, shares, price, kind=LIMIT, time=DAY, **terms):
    fields = "AAPL", side, kind, time, shares, price, tuple(map(int, Terms(**terms)))
    return Kind.ENTER_ORDER, "S", 0, "", name, *fields


def quote(venue, *prices_and_shares):
    return Kind.REPORT_VENUE, OF_THE_ROUTER, venue, True, 5, (("AAPL", *prices_and_shares),)


def random_command(random, state, number):
    what, side, shares = random.random(), random.randint(1, 2), random.randint(2, 25)
    price, name = PRICE + TICK * random.randint(-6, 6), f"N{number}"
    children, order_ids = [*state.routing.children.values()], [*state.sessions["S"].open_orders]
    if what < 0.15 or (what < 0.7 and state.listings["AAPL"].is_busy):
        bid, ask = price - 4 * TICK, price + 4 * TICK
        report = quote(random.choice("BC"), bid, random.randint(0, 20), ask, random.randint(0, 20))
        return *report, (("AAPL", ((bid - TICK, shares),), ((ask + TICK, shares),)),)
    if what < 0.25 and (children := [each for each in children if not each.has_ended]):
        child = random.choice(children)
        head = OF_THE_ROUTER, child.venue, child.child_id
        fill = Kind.FILL_CHILD, *head, "E", child.quantity, child.price
        return random.choice((fill, (Kind.END_CHILD, *head, 0, 0)))
    if what < 0.28 and order_ids:
        return Kind.CANCEL_ORDER_BY_ID, "S", 0, name, random.choice(order_ids)
    if what < 0.32:
        return Kind.REPLACE_ORDER, "S", 0, name, f"N{number - 3}", "AAPL", side, 2, 0, shares, price
    kind = random.choice(
        (
            *({}, {}, {"time": IOC}, {"time": FOK}, {"display_qty": shares // 2}),
            *({"instructions": each} for each in Instruction if each < Instruction.TRAIL_PERCENT),
            {"instructions": Instruction.HIDDEN | Instruction.ROUTABLE},
            {"min_qty": shares // 2},
            {"kind": PEGGED, "peg": random.randint(1, 3)},
            {"kind": STOP_LIMIT, "stop_price": price},
        )
    )
    if random.random() < 0.75 and "time" not in kind:  # the book fills, and a few orders sweep it
        return order(name, side, shares, PRICE + abs(price - PRICE) * (2 * side - 3), **kind)
    return order(name, side, shares * random.choice((1, 4)), price, **kind)


def play(seed: int, count: int) -> Counter:
    random, machine, prices, seen = Random(seed), Machine(), ProtectedPrices(), Counter()
    at_once = set()
    for number in range(count):
        state, time_ns = machine.state, (number + 1) * 10**8
        if number < len(START):
            command = START[number]
        elif seed >= 4 and number % 5 == 3:  # takers wait while the prices move
            delay = Kind.SET_ACCESS_RULES, (("AAPL", 300, 0),)
            command = delay if number == len(START) else (Kind.RELEASE_ORDERS, b"", False)
        elif (state.work.waiting or state.waiting.count) and random.random() < 0.7:
            command = (Kind.CONTINUE_WORK,)
        else:
            command = random_command(random, state, number)
        is_busy = bool(state.listings) and state.listings["AAPL"].is_busy
        if command[0] == Kind.REPORT_VENUE:
            prices.report(command, time_ns)
            seen["prices while busy"] += is_busy
        for event in map(decode, machine.apply(command, time_ns)):
            prices.take(event, time_ns)
            seen[type(event).__name__] += 1
            if event.kind == EventKind.ORDER_ACCEPTED:
                terms = Terms(*event.terms)
                is_whole = (
                    event.time_in_force == FOK or terms.instructions & Instruction.ALL_OR_NONE
                )
                at_once |= {event.order_id} if is_whole or terms.min_qty else set()
            elif event.kind == EventKind.ORDER_CANCELED and event.time_in_force == FOK:
                assert not event.cum_qty, event
        wrong = [
            each for each in prices.wrong if not (is_busy and each.arriving.order_id in at_once)
        ]
        assert wrong == [], (number, command)
        prices.wrong.clear()
        if number % 50 == 49:
            machine.check_invariants()
            machine = Machine.restore(machine.snapshot_parts())
    return seen + prices.counts


@pytest.mark.parametrize("seed", seeds(range(6), in_ci=2))
def test_no_trade_passes_a_protected_price(seed, monkeypatch):
    if seed % 2:
        monkeypatch.setattr(work, "UNITS_TOGETHER", 30)
        monkeypatch.setattr(work, "FEW_ORDERS", 1)
    seen = play(seed, 500 if seed < 2 else 2_500)
    wanted = ["trades under protection", "orders that protection has canceled", "OrderRouted"]
    wanted += ["OrderReleased"] * (seed >= 4)
    assert [what for what in wanted + ["prices while busy"] * (seed % 2) if not seen[what]] == []


def test_many_passed_orders_leave_in_pieces_before_the_next_order_trades(monkeypatch):
    monkeypatch.setattr(work, "UNITS_TOGETHER", 300)
    machine, hidden = Machine(), Instruction.HIDDEN
    machine.apply_all(
        [*START, *(order(f"N{n}", 1, 1, PRICE, instructions=hidden) for n in range(40))], 1
    )
    pieces = [machine.apply_all([quote("B", 0, 0, PRICE - TICK, 10), order("S", 2, 1, PRICE)], 2)]
    while machine.state.work.waiting or machine.state.waiting.count:
        machine = Machine.restore(machine.snapshot_parts())
        pieces.append(machine.apply((Kind.CONTINUE_WORK,), len(pieces) + 2))
    canceled = [
        [decode(e).reason for e in each if e[0] == EventKind.ORDER_CANCELED] for each in pieces
    ]
    assert [reason for each in canceled for reason in each] == [CancelReason.TRADE_THROUGH] * 40
    assert max(map(len, canceled)) <= 11
    assert machine.state.listings["AAPL"].book.best_ask == PRICE


@pytest.mark.parametrize("side", [1, 2])
def test_a_filled_order_ends_its_turn_before_the_odd_lots_behind_it(monkeypatch, side):
    """A snapshot could not be restored if the order waited for their withdrawal."""
    monkeypatch.setattr(work, "UNITS_TOGETHER", 60)
    monkeypatch.setattr(work, "FEW_ORDERS", 1)
    machine, away = Machine(), TICK * (3 - 2 * side)
    bid, ask = sorted((PRICE - away, PRICE - 5 * away))
    resting = [order(f"N{n}", side, 1 if n else 20, PRICE) for n in range(10)]
    taker = order("T", 3 - side, 20, PRICE - 9 * away, instructions=Instruction.ROUTABLE)
    for time_ns, command in enumerate([*START, *resting, quote("B", bid, 10, ask, 10), taker], 1):
        events = [*machine.apply(command, time_ns)]
    while machine.state.work.waiting:
        machine = Machine.restore(machine.snapshot_parts())
        time_ns += 1
        events += machine.apply((Kind.CONTINUE_WORK,), time_ns)
    assert [each for each in events if each[0] == EventKind.ORDER_CANCELED] == []
    assert sum(getattr(decode(each), "last_qty", 0) for each in events) == 2 * 20
