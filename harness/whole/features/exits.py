"""Members who try to make an exit open a position, or to lose a stop-loss."""

from __future__ import annotations

import asyncio
from itertools import count, groupby
from typing import Any
from weakref import WeakKeyDictionary

from replicated_exchange.harness.whole.client import Client, Rows
from replicated_exchange.harness.whole.exit_watch import ExitWatch
from replicated_exchange.harness.whole.registry import clients, tally
from replicated_exchange.harness.whole.trader import TICK
from replicated_exchange.harness.whole.world import ACCOUNTS, World
from replicated_exchange.matching.types import (
    BUY,
    LIMIT,
    MARKET,
    SELL,
    OrderType,
    Side,
    TimeInForce,
)
from replicated_exchange.oms.commands import CommandKind, Leg
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.linked_orders import LinkRole, OrderClass
from replicated_exchange.oms.terms import Terms

_WATCHES: WeakKeyDictionary[World, ExitWatch] = WeakKeyDictionary()
_MEMBERS = ("ACC3", "ACC4", "ACC5")
"""A house, a cash and a margin account. Their FIX and OUCH traders change their positions too."""
_DAY = int(TimeInForce.DAY)


class Closers(Client):
    """They send lists on both sides, close the positions by hand, rest orders ahead of their exits,
    and cancel partly filled entries. The watch covers the lists of all other traders as well."""

    trades = True

    def __init__(self, world: World) -> None:
        super().__init__(world, "the exits")
        self._watch = _WATCHES[world] = ExitWatch()
        self._numbers, self._taken = count(1), 0

    def _read(self) -> None:
        for _, entry in groupby(self.world.events[self._taken :], lambda each: each[1]):
            self._watch.take(decode(values) for *_, values in entry)
        self._taken = len(self.world.events)

    async def step(self) -> None:
        chance = self.chance
        await asyncio.sleep(chance.uniform(0.1, 0.5))
        self._read()
        account, symbol = chance.choice(_MEMBERS), chance.choice(self.world.symbols)
        held, what = self._watch.held[account, symbol], chance.random()
        self._cancel_partly_filled_entries()
        if what < 0.2:
            self._send_list(account, symbol, OrderClass.OCO, held >= 0, abs(held) or 10)
        elif what < 0.6 or not held:
            for is_long in (True, False) if not held else (held > 0,):
                quantity = chance.randint(5, 500 if ACCOUNTS[account]["type"] == "house" else 90)
                self._send_list(account, symbol, OrderClass.BRACKET, is_long, quantity)
        else:
            side = BUY if held < 0 else _opening_sale(account)
            price = chance.choice((0, self._price(symbol, 1 if held > 0 else -1)))
            quantity = chance.choice((abs(held), abs(held) // 2 + 1, abs(held) + 10))
            leg = self._leg(symbol, side, LIMIT if price else MARKET, quantity, price)
            head = CommandKind.ENTER_ORDER, _session_of(account), 0, "", leg.cl_ord_id
            self.world.nodes.submit((*head, *leg[2:8]))

    def _price(self, symbol: str, ticks: int) -> int:
        return (self.world.truth.prices.get(symbol, 100_0000) // TICK + ticks) * TICK

    def _leg(self, symbol: str, side: int, kind: int, quantity: int, price: int) -> Leg:
        name = f"exits-{next(self._numbers)}"
        return Leg(name, "", symbol, int(side), int(kind), _DAY, quantity, price, (), b"")

    def _send_list(
        self, account: str, symbol: str, order_class: OrderClass, is_long: bool, quantity: int
    ) -> None:
        sign, closes = (1, SELL) if is_long else (-1, BUY)
        opens, away = BUY if is_long else _opening_sale(account), self.chance.randint(4, 12)
        price = self.chance.choice((0, self._price(symbol, sign * self.chance.randint(-2, 2))))
        stop = tuple(Terms(stop_price=self._price(symbol, -sign * away)))
        legs = (
            self._leg(symbol, opens, LIMIT if price else MARKET, quantity, price),
            self._leg(symbol, closes, LIMIT, quantity, self._price(symbol, sign * away)),
            self._leg(symbol, closes, OrderType.STOP, quantity, 0)._replace(terms=stop),
        )[order_class == OrderClass.OCO :]
        head = CommandKind.ENTER_LINKED_ORDERS, _session_of(account), 0, legs[0].cl_ord_id
        self.world.nodes.submit((*head, int(order_class), tuple(map(tuple, legs)), 0))

    def _cancel_partly_filled_entries(self) -> None:
        for orders in self._watch.lists.values():
            entry: Any = orders.get(LinkRole.ENTRY)
            if entry and entry.account in _MEMBERS and entry.cum_qty and entry.leaves_qty:
                names = f"exits-{next(self._numbers)}", entry.cl_ord_id
                head = CommandKind.CANCEL_ORDER, entry.owner, 0
                self.world.nodes.submit((*head, *names, entry.symbol, entry.side))

    async def told(self) -> Rows:
        """No promise is broken."""
        self._read()
        return self._watch.broken, []


def _session_of(account: str) -> str:
    return account.replace("ACC", "CLIENT")


def _opening_sale(account: str) -> int:
    return int(Side.SELL_SHORT) if ACCOUNTS[account]["type"] == "margin" else SELL


@clients
def closers(world: World) -> list[Client]:
    return [Closers(world)]


@tally
def exits(world: World) -> dict[str, int]:
    names = "exits that follow their position", "exits of partly filled entries"
    return {name: _WATCHES[world].seen[name] for name in names}
