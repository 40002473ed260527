"""The rules of fair access, and the orders that wait under them. See docs/reference/fair-access.md.

A waiting order is an open order in `Listing.delayed`, which has the sequence of the turns. This
module has all else that the state knows about it.
"""

from __future__ import annotations

from collections import Counter, OrderedDict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, NamedTuple

if TYPE_CHECKING:  # every command reads AccessRule, and the ledger takes long to load
    from oms.state.order_state import Order

MILLISECOND_NS: Final = 1_000_000
LONGEST_WAIT_MS: Final = 1_000
ORDERS_PER_FIRM = 1_000
"""Most orders of one firm that wait in one instrument."""


class AccessRule(NamedTuple):
    """A row of SetAccessRules. At most one of the times is not 0."""

    symbol: str
    delay_ms: int = 0
    batch_ms: int = 0


class DelayedOrders(OrderedDict[int, "Order"]):
    """The waiting orders of an instrument by order_id, in the sequence of their turns."""

    __slots__ = ()


def is_delayed(order: Order) -> bool:
    return isinstance(order.level, DelayedOrders)


def line_of(order_id: int) -> str:
    """The line (oms.state.waiting) of the commands that wait for an order. No symbol has a
    blank."""
    return f"order {order_id}"


class Ticket(NamedTuple):
    """The wait of one order."""

    owner: str
    firm: str
    arrived_ns: int
    release_ns: int
    awaits_draw: bool
    """Whether the order is in a batch whose sequence is still open."""


@dataclass(slots=True, eq=False)
class Access:
    """An instrument that has a rule, or still has orders that wait under an earlier one."""

    rule: AccessRule
    tickets: dict[int, Ticket] = field(default_factory=dict)  # by order_id
    of_firms: Counter[str] = field(default_factory=Counter)  # the number of tickets

    @property
    def wait_ns(self) -> int:
        return (self.rule.delay_ms or self.rule.batch_ms) * MILLISECOND_NS


class FairAccess:
    """The Access of each instrument that has one. Its listing refers to the same object."""

    __slots__ = ("instruments", "of_sessions", "waiting")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Restore from the result of `rows`."""
        self.instruments: dict[str, Access] = {}
        self.waiting: dict[str, Access] = {}
        """Those that have tickets. Neither this index nor the next has a replicated sequence."""
        self.of_sessions: dict[str, dict[str, tuple[int, str]]] = {}
        """(order_id, symbol) of a session's waiting orders, by their `line_of`."""
        for symbol, *values in rows:
            if symbol in self.instruments:
                self.add(symbol, values[0], Ticket(*values[1:]))
            else:
                self.instruments[symbol] = Access(AccessRule(symbol, *values))

    def rows(self) -> Iterator[tuple[Any, ...]]:
        """The rule of each instrument, followed by its tickets."""
        for symbol, access in self.instruments.items():
            yield tuple(access.rule)
            yield from ((symbol, number, *ticket) for number, ticket in access.tickets.items())

    def rule_of(self, symbol: str) -> AccessRule:
        access = self.instruments.get(symbol)
        return AccessRule(symbol) if access is None else access.rule

    def add(self, symbol: str, order_id: int, ticket: Ticket) -> None:
        access = self.waiting[symbol] = self.instruments[symbol]
        access.tickets[order_id] = ticket
        access.of_firms[ticket.firm] += 1
        self.of_sessions.setdefault(ticket.owner, {})[line_of(order_id)] = order_id, symbol

    def remove(self, symbol: str, order_id: int) -> Ticket:
        access = self.instruments[symbol]
        ticket = access.tickets.pop(order_id)
        access.of_firms[ticket.firm] -= 1
        if not access.tickets:
            del self.waiting[symbol]
            access.of_firms.clear()
        of_session = self.of_sessions[ticket.owner]
        del of_session[line_of(order_id)]
        if not of_session:
            del self.of_sessions[ticket.owner]
        return ticket

    def holds_line(self, session: str, line: str) -> bool:
        """Whether a line is that of an order of this session that still waits."""
        return line in self.of_sessions.get(session, ())
