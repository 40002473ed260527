"""The venues' reports about children: repeated, out of order, lost, busted and corrected."""

from __future__ import annotations

import asyncio
from collections import Counter
from functools import partial
from operator import contains
from random import Random
from typing import Any, NamedTuple

from replicated_exchange.cluster.machine import system
from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.whole.client import Client, Rows
from replicated_exchange.harness.whole.features.routing import route_a_bracket
from replicated_exchange.harness.whole.registry import clients, operation, tally
from replicated_exchange.harness.whole.truth import BUY, Truth, money
from replicated_exchange.harness.whole.world import PATIENCE_S, World
from replicated_exchange.oms import events as e
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events.routing import OF_THE_ROUTER

_TICK = 100
_NEAR_NS = 10 * 10**9


class Fill(NamedTuple):
    exec_id: str
    quantity: int
    price: int


class VenueReports(Client):
    """Stands in for the router and two venues. They fill all, some or none of a child, in up to two
    fills. Until the child has ended they repeat its reports in any order, each time under new
    ExecIDs, and leave some out. Afterwards they bust or correct some fills."""

    def __init__(self, world: World) -> None:
        super().__init__(world, "venues")
        self._children: dict[int, tuple[e.OrderRouted, list[Fill]]] = {}
        self._corrections: dict[int, tuple[Any, ...]] = {}  # by the event of their fills
        self._reports = 0

    async def step(self) -> None:
        world, chance = self.world, self.chance
        await asyncio.sleep(chance.uniform(0.05, 0.3))
        for child in list(world.truth.children.values()):
            if child.child_id not in self._children:
                self._children[child.child_id] = child, self._fills_of(child)
            self._report(*self._children[child.child_id])
        if world.is_trading and chance.random() < 0.15:
            self._correct()
        for seq, command in self._corrections.items():
            for _ in range(2 * (seq not in world.truth.busted_executions)):
                world.nodes.submit(command)

    def _fills_of(self, child: e.OrderRouted) -> list[Fill]:
        shares = self.chance.choice((0, child.quantity // 2, child.quantity, child.quantity))
        first = self.chance.choice((shares, shares // 2))
        return [Fill(f"E{at}", n, child.price) for at, n in enumerate((first, shares - first)) if n]

    def _report(self, child: e.OrderRouted, fills: list[Fill]) -> None:
        head, cum_qty = (OF_THE_ROUTER, child.venue, child.child_id), 0
        reports: list[tuple[Any, ...]] = []
        for exec_id, quantity, price in fills:
            cum_qty += quantity
            for _ in range(self.chance.choice((0, 1, 1, 2))):
                self._reports += 1
                name = f"{exec_id}-{self._reports}"
                reports.append((CommandKind.FILL_CHILD, *head, name, quantity, price, cum_qty))
        value = cum_qty * child.price * (self.chance.random() < 0.3)  # the answer to a question
        reports.append((CommandKind.END_CHILD, *head, cum_qty, value))
        self.chance.shuffle(reports)
        for command in reports:
            self.world.nodes.submit(command)

    def _correct(self) -> None:
        """Change one fill of an ended child whose number is even. Operators change the others."""
        if fills := _changeable(self.world, 0):
            seq, fill = self.chance.choice(fills)
            head = OF_THE_ROUTER, fill.venue, fill.child_id, "C", fill.exec_id
            values = _corrected(self.chance, fill)
            self._corrections[seq] = CommandKind.CORRECT_CHILD_FILL, *head, *values
            self.world.truth.agreed[fill.child_id] = _change(fill, *values)

    async def told(self) -> Rows:
        """The shares and the value of each child are those of its venue, no child stays open, and
        no report is refused."""
        truth, booked = self.world.truth, Counter[tuple[int, str]]()
        for *_, fill in _standing(truth):
            booked[fill.child_id, "shares"] += fill.last_qty
            booked[fill.child_id, "value"] += fill.last_qty * fill.last_price
        filled = Counter[tuple[int, str]]()
        for child_id, (_, fills) in self._children.items():
            shares, value = truth.agreed.get(child_id, (0, 0))
            filled[child_id, "shares"] = shares + sum(each.quantity for each in fills)
            filled[child_id, "value"] = value + sum(each.quantity * each.price for each in fills)
        refused = (each for each in truth.refused_reports if each.child_id in self._children)
        seen = [*sorted(booked.items()), *truth.children, *refused]
        return seen, sorted((+filled).items())


def _standing(truth: Truth) -> list[Any]:
    fills = truth.records_of(e.OrderExecutedAway)
    return [each for each in fills if each.seq not in truth.busted_executions]


def _changeable(world: World, parity: int) -> list[tuple[int, Any]]:
    """The fills of today and of the day before whose children have ended, and are unchanged. Each
    follows the number of its event."""
    truth = world.truth
    if truth.date_ends_ns < system.time_ns() + _NEAR_NS:  # a midnight would make some final
        return []
    return [
        (seq, fill)
        for seq, *_, fill in _standing(truth)
        if seq > truth.books_since[0] and fill.child_id % 2 == parity and fill.exec_id != "status"
        if fill.child_id not in truth.children and fill.child_id not in truth.agreed
    ]


def _corrected(chance: Random, fill: Any) -> tuple[int, int]:
    """A bust, fewer shares, or a better price."""
    better = fill.last_price + (-_TICK if fill.side == BUY else _TICK)
    return chance.choice(((0, 0), (fill.last_qty // 2, fill.last_price), (fill.last_qty, better)))


def _change(fill: Any, quantity: int, price: int) -> tuple[int, int]:
    return quantity - fill.last_qty, quantity * price - fill.last_qty * fill.last_price


@clients
def venue_reports(world: World) -> list[Client]:
    return [VenueReports(world)]


@operation
async def correct_fills_at_venues(world: World, chance: Random) -> None:
    """An operator enters what the venues' desks have agreed to."""
    await route_a_bracket(world, chance)
    truth = world.truth
    for _ in range(3):
        if not (fills := _changeable(world, 1)):
            return
        seq, fill = chance.choice(fills)
        quantity, price = _corrected(chance, fill)
        truth.agreed[fill.child_id] = _change(fill, quantity, price)
        line = f"correct {fill.fill_number} --quantity {quantity} --price {money(price)}"
        await world.operate_once(
            f"market routes {line if quantity else f'bust {fill.fill_number}'}"
        )
        await wait_for(partial(contains, truth.busted_executions, seq), "the bust", PATIENCE_S)


@tally
def corrected_fills(world: World) -> dict[str, int]:
    busts = world.truth.records_of(e.ExecutionBusted)
    return {"busted or corrected fills at venues": sum(bool(each.event.venue) for each in busts)}
