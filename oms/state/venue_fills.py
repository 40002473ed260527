"""The fills at other venues that can still be busted or corrected (docs/rules/routing.md)."""

from __future__ import annotations

from collections import Counter, OrderedDict
from collections.abc import Container, Iterable, Iterator, Sequence
from dataclasses import astuple, dataclass, field
from itertools import islice
from typing import Any, Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import Command, as_tuples
from replicated_exchange.oms.events import (
    Event,
    EventKind,
    ExecutionBusted,
    OrderExecutedAway,
    OrdStatus,
)
from replicated_exchange.oms.events.order_fields import OrderFields

FILLS_KEPT: Final = 100_000
"""With more fills in two trading days, the oldest ones are final earlier."""
_EXEC_IDS_KEPT: Final = 16
_DROPPED_TOGETHER: Final = 2


@dataclass(slots=True, eq=False)
class Fill:
    """One fill as it stands. A busted one has no shares."""

    child_id: int
    exec_ids: tuple[str, ...]  # of its report, and of those that have repeated or corrected it
    quantity: int
    price: int
    cum_qty: int  # the venue's CumQty(14) with this fill; 0 if no report has stated its place
    number: int = 0  # from the series of match numbers; 0 until it is booked
    execution_seq: int = 0  # the number of its OrderExecutedAway
    fee: int = 0

    @property
    def is_unplaced(self) -> bool:
        """Whether it has shares that only a status or an operator has stated."""
        return self.quantity > 0 and not self.cum_qty

    def add_exec_id(self, exec_id: str) -> None:
        self.exec_ids = self.exec_ids[0], *self.exec_ids[1:][2 - _EXEC_IDS_KEPT :], exec_id


@dataclass(slots=True, eq=False)
class FilledChild:
    """A child with fills, open or ended. The fields are those of its Child at its first fill."""

    child_id: int
    venue: str
    order_id: int
    symbol: str
    side: int
    quantity: int
    price: int
    fee: tuple[int, int]
    is_linked: bool  # whether its order belongs to a list
    fills: list[Fill] = field(default_factory=list)

    @property
    def filled_qty(self) -> int:
        return sum(each.quantity for each in self.fills)

    def fill_named(self, exec_id: str) -> Fill | None:
        return next((each for each in self.fills if exec_id in each.exec_ids), None)


class VenueFills:
    __slots__ = (
        *("_children_of", "_count", "by_number", "children", "is_unnumbered", "orders"),
        *("resting", "waiting"),
    )

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start without fills, or restore from the result of `rows`."""
        self.children: OrderedDict[int, FilledChild] = OrderedDict()
        self.by_number: dict[int, Fill] = {}
        self.orders: dict[int, OrderFields] = {}
        """By order_id: the last known state of their orders, which a session forgets earlier."""
        self.resting: OrderedDict[int, None] = OrderedDict()
        """Those of them that were open at that time."""
        self.waiting: dict[int, list[Command]] = {}
        """By child: a venue's correction that waits for long work, and the reports behind it."""
        self.is_unnumbered = False  # only within a command: whether it has booked a fill
        self._children_of = Counter[int]()
        self._count = 0
        for what, *fields in rows:
            self._restore(what, as_tuples(fields))

    def rows(self) -> Iterator[tuple[Any, ...]]:
        for each in self.children.values():
            facts = each.symbol, each.side, each.quantity, each.price, each.fee, each.is_linked
            yield "child", each.child_id, each.venue, each.order_id, *facts
            yield from (("fill", *astuple(fill)) for fill in each.fills)
        yield from (("order", *order) for order in self.orders.values())
        yield from (("resting", order_id) for order_id in self.resting)
        yield from (("waiting", *each) for held in self.waiting.values() for each in held)

    def _restore(self, what: str, values: tuple[Any, ...]) -> None:
        match what:
            case "child":
                self.add_child(FilledChild(*values))
            case "fill":
                self.add(Fill(*values))
            case "order":
                order = OrderFields(*values)
                self.orders[order.order_id] = order
            case "resting":
                self.resting[values[0]] = None
            case "waiting":
                self.waiting.setdefault(values[3], []).append(values)
            case _:
                raise ValueError(f"the fills at venues have no row {what!r}")

    def add_child(self, child: FilledChild) -> None:
        self.children[child.child_id] = child
        self._children_of[child.order_id] += 1

    def add(self, fill: Fill) -> None:
        self.children[fill.child_id].fills.append(fill)
        self._count += 1
        if fill.number:
            self.by_number[fill.number] = fill

    def drop_oldest(self, last_final: int, open_children: Container[int]) -> None:
        """Forget a few children whose fills are final, or are too many. Call it for each fill."""
        for _ in range(min(_DROPPED_TOGETHER, len(self.children))):
            child = next(iter(self.children.values()))
            if child.child_id in open_children:
                self.children.move_to_end(child.child_id)
            elif self._count >= FILLS_KEPT or child.fills[-1].number <= last_final:
                self._drop(child)

    def _drop(self, child: FilledChild) -> None:
        del self.children[child.child_id]
        self._count -= len(child.fills)
        for fill in child.fills:
            del self.by_number[fill.number]
        self._children_of[child.order_id] -= 1
        if not self._children_of[child.order_id]:
            del self._children_of[child.order_id], self.orders[child.order_id]
            self.resting.pop(child.order_id, None)

    def note_order(self, report: Event) -> None:
        """Take the state of an order from an event about it, if it has such fills."""
        leading = tuple(islice(report, len(OrderFields._fields)))
        order = wire.read(OrderFields, leading)._replace(kind=0)
        if order.order_id in self._children_of:
            self.orders[order.order_id] = order
            self.resting.pop(order.order_id, None)
            if order.leaves_qty:
                self.resting[order.order_id] = None

    def number_events(self, first_event_seq: int, events: list[Event]) -> None:
        """Note the numbers of the events of a command's fills. A bust in the same command gets the
        number of its fill here."""
        self.is_unnumbered = False
        for place, event in enumerate(events):
            if event[0] == EventKind.ORDER_EXECUTED_AWAY:
                if fill := self.by_number.get(wire.read(OrderExecutedAway, event).fill_number):
                    fill.execution_seq = first_event_seq + place
            elif event[0] == EventKind.EXECUTION_BUSTED:
                busted = wire.read(ExecutionBusted, event)
                if not busted.execution_seq and (fill := self.by_number.get(busted.fill_number)):
                    events[place] = tuple(busted._replace(execution_seq=fill.execution_seq))


def with_more_executed(order: OrderFields, quantity: int, price: int) -> OrderFields:
    """An order with the shares of a corrected fill, or, below 0, without those of a busted one. Its
    open shares stay as they are."""
    cum_qty, total, status = order.cum_qty + quantity, order.quantity, order.ord_status
    if order.leaves_qty:
        total, status = total + quantity, OrdStatus.PARTIALLY_FILLED if cum_qty else OrdStatus.NEW
    elif cum_qty == total:
        status = OrdStatus.FILLED
    elif status == OrdStatus.FILLED:
        status = OrdStatus.CANCELED
    value = order.cum_value + quantity * price
    return order._replace(quantity=total, cum_qty=cum_qty, cum_value=value, ord_status=int(status))


def as_forgotten(order: OrderFields) -> OrderFields:
    """An order that its session has forgotten is closed, whatever its last known state was."""
    if not order.leaves_qty:
        return order
    return order._replace(leaves_qty=0, ord_status=int(OrdStatus.CANCELED))
