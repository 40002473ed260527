"""A small market in which commands have to wait, with and without the compiled core."""

from itertools import count

from twins import Twins

import native
from matching.types import OrderType, Side, TimeInForce
from oms.commands import CommandKind as Kind
from oms.events import EventKind
from oms.events.table import decode
from oms.state_machine import ExchangeStateMachine
from oms.terms import Terms

BUY, SELL, PRICE, TICK = int(Side.BUY), int(Side.SELL), 100_0000, 100
CONTINUE = (int(Kind.CONTINUE_WORK),)
MANY = 1_000
EVENTS_PER_ENTRY = 700
PLAIN_PER_EVENT = 3
"""So many executions of plain orders count as one event: the compiled core makes them."""


def new_machine():
    return Twins() if native.IS_COMPILED else ExchangeStateMachine()


def is_pending(machine) -> bool:
    return ExchangeStateMachine(machine.state).continuation() is not None


class Market:
    """Two open instruments and the sessions A to E, with and without the compiled core."""

    def __init__(self):
        self.machine, self.now_ns, self._names = new_machine(), 0, count()
        self.has_icebergs = False
        listed = [(name, n, TICK, 1, PRICE, 5_000, 10**6) for n, name in enumerate("XY", 1)]
        members = [(name, f"F{name}", 10**6, 10**15) for name in "ABCDE"]
        self.do((Kind.LOAD_REFERENCE_DATA, listed, members, [(name, name) for name in "ABCDE"]))
        self.do((Kind.SET_TRADING_STATE, "", 2, ""))

    def order(self, session, side, quantity, price, symbol="X", kind=None, tif=None, **terms):
        kind = kind or (OrderType.LIMIT if price else OrderType.MARKET)
        head = Kind.ENTER_ORDER, session, 0, "", f"N{next(self._names)}", symbol
        command = *head, side, kind, TimeInForce.DAY if tif is None else tif, quantity, price
        return (*command, tuple(Terms(**terms))) if terms else command

    def offer(self, orders=MANY, per_level=10, **terms):
        """Sales of A, of ten shares each."""
        self.has_icebergs = "display_qty" in terms
        prices = (PRICE + number // per_level * TICK for number in range(orders))
        self.do(*(self.order("A", SELL, 10, price, **terms) for price in prices))

    def do(self, *commands):
        self.now_ns += 1
        return [decode(each) for each in self.machine.apply_all(list(commands), self.now_ns)]

    def _weight_of(self, events):
        executions = of_kind(events, EventKind.ORDER_EXECUTED)
        plain = 0 if self.has_icebergs else sum(not each.terms for each in executions)
        return len(events) - plain + plain // PLAIN_PER_EVENT

    def finish(self, restores=False):
        """Continue until nothing waits. No entry may do much."""
        events = []
        while is_pending(self.machine):
            if restores and self.now_ns % 4 == 0:
                self.machine.check_invariants()
                self.machine = type(self.machine).restore(list(self.machine.snapshot_parts()))
            piece = self.do(CONTINUE)
            assert self._weight_of(piece) <= EVENTS_PER_ENTRY
            events += piece
        self.machine.check_invariants()
        return events


def of_kind(events, kind, owner=None):
    return [each for each in events if each.kind == kind and owner in (None, each.owner)]


def bought(events, owner):
    return sum(each.last_qty for each in of_kind(events, EventKind.ORDER_EXECUTED, owner))
