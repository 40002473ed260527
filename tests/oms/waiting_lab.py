"""A small market in which commands have to wait, with and without the compiled core."""

from support.driver import Driver, of_kind

from replicated_exchange.matching.types import Side
from replicated_exchange.oms.events import EventKind

BUY, SELL, PRICE, TICK = int(Side.BUY), int(Side.SELL), 100_0000, 100
MANY = 1_000
EVENTS_PER_ENTRY = 700
PLAIN_PER_EVENT = 3
"""So many executions of plain orders count as one event: the compiled core makes them."""


class BusyBooks(Driver):
    """Two open instruments and the sessions A to E, with and without the compiled core."""

    def __init__(self):
        super().__init__()
        self.has_icebergs = self._restores = False
        listed = [(name, n, TICK, 1, PRICE, 5_000, 10**6) for n, name in enumerate("XY", 1)]
        members = [(name, f"F{name}", 10**6, 10**15) for name in "ABCDE"]
        self.load(listed, members)
        self.open()

    def order(self, session, side, quantity, price, symbol="X", **more):
        return self.new_order(session, side, quantity, price, symbol, **more)

    def offer(self, orders=MANY, per_level=10, **terms):
        """Sales of A, of ten shares each."""
        self.has_icebergs = "display_qty" in terms
        prices = (PRICE + number // per_level * TICK for number in range(orders))
        self.apply(*(self.order("A", SELL, 10, price, **terms) for price in prices))

    def _weight_of(self, events):
        executions = of_kind(events, EventKind.ORDER_EXECUTED)
        plain = 0 if self.has_icebergs else sum(not each.terms for each in executions)
        return len(events) - plain + plain // PLAIN_PER_EVENT

    def piece(self):
        """No entry may do much."""
        if self._restores and self.now_ns % 4 == 0:
            self.restart()
        events = super().piece()
        assert self._weight_of(events) <= EVENTS_PER_ENTRY
        return events

    def finish(self, restores=False):
        self._restores = restores
        events = super().finish()
        self.machine.check_invariants()
        return events


def bought(events, owner):
    return sum(each.last_qty for each in of_kind(events, EventKind.ORDER_EXECUTED, owner))
