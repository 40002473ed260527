"""A reference matcher for limit orders: one list per symbol, sorted for each order. It shares only
the events with the engine."""

from __future__ import annotations

from collections.abc import Iterable

from replicated_exchange.oms.events import (
    Event,
    OrderAccepted,
    OrderCanceled,
    OrderExecuted,
)
from replicated_exchange.oms.events.table import decode

_BUY = 1
_FILL_OR_KILL = 4
_RESTS = (0, 1)


class _Order:
    """An open order; `bought` and `paid` are what executions have added up to."""

    def __init__(self, accepted: OrderAccepted) -> None:
        self.order_id, self.side = accepted.order_id, accepted.side
        self.time_in_force = accepted.time_in_force
        self.leaves, self.price = accepted.quantity, accepted.price
        self.bought = self.paid = 0


class _Book:
    """One symbol. `open` holds what is not filled and not canceled, the oldest first; `due` are
    the executions that must be reported next, (order, quantity, price), resting side first."""

    def __init__(self) -> None:
        self.open: list[_Order] = []
        self.due: list[tuple[_Order, int, int]] = []

    def enter(self, order: _Order) -> None:
        """Match by price, then time, at the resting order's price."""
        sign = 1 if order.side == _BUY else -1
        partners = sorted(
            (o for o in self.open if o.side != order.side and sign * (order.price - o.price) >= 0),
            key=lambda partner: sign * partner.price,
        )
        wanted = order.leaves
        if order.time_in_force == _FILL_OR_KILL and sum(o.leaves for o in partners) < wanted:
            wanted = 0
        for partner in partners:
            quantity = min(wanted, partner.leaves)
            if quantity:
                self.due += [(partner, quantity, partner.price), (order, quantity, partner.price)]
            wanted -= quantity
        self.open.append(order)

    def execute(self, event: OrderExecuted) -> str | None:
        """Compare a reported execution with the one that is due."""
        if not self.due:
            return f"{event} should not have traded"
        order, quantity, price = self.due.pop(0)
        order.leaves -= quantity
        order.bought += quantity
        order.paid += quantity * price
        if not order.leaves:
            self.open.remove(order)
        expected = (order.order_id, order.bought, order.leaves, order.paid, quantity, price)
        sums = (event.cum_qty, event.leaves_qty, event.cum_value)
        if (event.order_id, *sums, event.last_qty, event.last_price) != expected:
            return f"{event}, but order, sums, last quantity and price should be {expected}"
        return None

    def cancel(self, event: OrderCanceled) -> str | None:
        """Remove a canceled order."""
        found = [order for order in self.open if order.order_id == event.order_id]
        if not found:
            return f"{event} was not open"
        self.open.remove(found[0])
        return None

    def check_rest(self) -> str | None:
        """Check that the book is not crossed and holds only orders that may rest."""
        bids = [order.price for order in self.open if order.side == _BUY]
        offers = [order.price for order in self.open if order.side != _BUY]
        if bids and offers and max(bids) >= min(offers):
            return f"bid {max(bids)} rests against offer {min(offers)}"
        if any(order.time_in_force not in _RESTS for order in self.open):
            return "an order rests that may not"
        return None


def check_trades(events: Iterable[Event]) -> str | None:
    """Return the first wrong execution among the events of a whole log, or None.

    Every trade is reported twice, with the same values for both sides, so cash and shares add
    up."""
    books: dict[str, _Book] = {}
    for values in events:
        event = decode(values)
        if not isinstance(event, OrderAccepted | OrderExecuted | OrderCanceled):
            continue
        book = books.setdefault(event.symbol, _Book())
        problem = None
        if isinstance(event, OrderExecuted):
            problem = book.execute(event)
        elif book.due:
            problem = f"{event} comes before {len(book.due)} executions that are due"
        elif isinstance(event, OrderAccepted):
            problem = book.check_rest()
            book.enter(_Order(event))
        else:
            problem = book.cancel(event)
        if problem is not None:
            return problem
    problems = (book.check_rest() for book in books.values())
    return next((problem for problem in problems if problem is not None), None)
