"""The rules of fair access, and the orders that wait under them. See docs/rules/fair-access.md.

A waiting order is an open order in `Listing.delayed`, which has the sequence of the turns. This
module has all else that the state knows about it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Any, Final, NamedTuple

from sortedcontainers import SortedList

from replicated_exchange.oms.named_tuples import values_before

MILLISECOND_NS: Final = 1_000_000
LONGEST_WAIT_MS: Final = 1_000
ORDERS_PER_FIRM = 1_000
"""A new or replaced order cannot wait if its firm has so many waiting in the instrument."""
LOCK_S: Final = 60
"""How long a firm cannot lift a halt that may have ended or steered one of its waiting orders."""


class AccessRule(NamedTuple):
    """A row of SetAccessRules. At most one of the times is not 0."""

    symbol: str
    delay_ms: int = 0
    batch_ms: int = 0


def line_of(order_id: int) -> str:
    """The line (oms.state.waiting_commands) of the commands that wait for an order. No symbol has a
    blank."""
    return f"order {order_id}"


class WaitKind(IntEnum):
    """The waiting orders that rules tell apart. The numbers are part of the snapshot format."""

    OTHER = 0
    PEG = 1
    EXIT = 2
    LIQUIDATION = 3


class Ticket(NamedTuple):
    """The wait of one order. Under rules 5 the fields after `awaits_draw` keep their defaults."""

    owner: str
    firm: str
    arrived_ns: int
    release_ns: int
    awaits_draw: bool
    """Whether the order is in a batch whose sequence is still open."""
    limit: int = 0
    """The worst price that the order and its account allowed at the start of the wait."""
    objection: int = 0
    """The CancelReason if the account has narrowed that limit."""
    is_buy: bool = False
    account: str = ""
    kind: int = 0  # WaitKind
    stop_qty: int = 0  # the shares of a stop-loss at the start of the wait

    @property
    def reach(self) -> int:
        """The key of the limit among those of its side. The smallest reaches furthest."""
        return -self.limit if self.is_buy else self.limit


@dataclass(slots=True, eq=False)
class Access:
    """An instrument that has a rule, or still has orders that wait under an earlier one."""

    rule: AccessRule
    tickets: dict[int, Ticket] = field(default_factory=dict)  # by order_id
    of_firms: Counter[str] = field(default_factory=Counter)  # the number of tickets
    of_kinds: Counter[tuple[str, int]] = field(default_factory=Counter)  # by account and WaitKind
    stop_shares: list[int] = field(default_factory=lambda: [0, 0])  # `stop_qty` by `is_buy`
    reaches: dict[tuple[str, bool], SortedList[tuple[int, int]]] = field(default_factory=dict)
    """By firm and `is_buy`: (reach, order_id) of the tickets that have a limit."""

    def reaching(self, firm: str, is_buy: bool, price: int | None = None) -> Iterator[int]:
        """Yield the order_id of each purchase or sale of a firm that may trade at this price, or at
        any. The first takes O(1)."""
        for reach, order_id in self.reaches.get((firm, is_buy), ()):
            if price is not None and reach > (-price if is_buy else price):
                return
            yield order_id

    def has_orders_of(self, firm: str) -> bool:
        return (firm, True) in self.reaches or (firm, False) in self.reaches

    @property
    def wait_ns(self) -> int:
        return (self.rule.delay_ms or self.rule.batch_ms) * MILLISECOND_NS


class FairAccess:
    """The Access of each instrument that has one. Its listing refers to the same object."""

    __slots__ = ("_lines", "instruments", "of_sessions", "waiting")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Restore from the result of `rows`."""
        self.instruments: dict[str, Access] = {}
        self.waiting: dict[str, Access] = {}
        """Those that have tickets. Neither this index nor the next has a replicated sequence."""
        self.of_sessions: dict[str, dict[str, tuple[int, str]]] = {}
        """(order_id, symbol) of a session's waiting orders, by their `line_of`."""
        self._lines: set[str] = set()
        for symbol, *values in rows:
            if symbol in self.instruments:
                self.add(symbol, values[0], Ticket(*values[1:]))
            else:
                self.instruments[symbol] = Access(AccessRule(symbol, *values))

    def rows(self) -> Iterator[tuple[Any, ...]]:
        """The rule of each instrument, followed by its tickets."""
        for symbol, access in self.instruments.items():
            yield tuple(access.rule)
            for number, ticket in access.tickets.items():
                yield symbol, number, *(ticket if ticket.limit else values_before(ticket, "limit"))

    def rule_of(self, symbol: str) -> AccessRule:
        access = self.instruments.get(symbol)
        return AccessRule(symbol) if access is None else access.rule

    def add(self, symbol: str, order_id: int, ticket: Ticket) -> None:
        access = self.waiting[symbol] = self.instruments[symbol]
        access.tickets[order_id] = ticket
        access.of_firms[ticket.firm] += 1
        self.of_sessions.setdefault(ticket.owner, {})[line_of(order_id)] = order_id, symbol
        self._lines.add(line_of(order_id))
        if ticket.limit:
            access.of_kinds[ticket.account, ticket.kind] += 1
            access.stop_shares[ticket.is_buy] += ticket.stop_qty
            of_side = access.reaches.setdefault((ticket.firm, ticket.is_buy), SortedList())
            of_side.add((ticket.reach, order_id))

    def remove(self, symbol: str, order_id: int) -> Ticket:
        access = self.instruments[symbol]
        ticket = access.tickets.pop(order_id)
        access.of_firms[ticket.firm] -= 1
        self._lines.remove(line_of(order_id))
        if ticket.limit:
            access.of_kinds[ticket.account, ticket.kind] -= 1
            access.stop_shares[ticket.is_buy] -= ticket.stop_qty
            of_side = access.reaches[ticket.firm, ticket.is_buy]
            of_side.remove((ticket.reach, order_id))
            if not of_side:
                del access.reaches[ticket.firm, ticket.is_buy]
        if not access.tickets:
            del self.waiting[symbol]
            access.of_firms.clear()
            access.of_kinds.clear()
        of_session = self.of_sessions[ticket.owner]
        del of_session[line_of(order_id)]
        if not of_session:
            del self.of_sessions[ticket.owner]
        return ticket

    def holds_line(self, line: str) -> bool:
        """Whether a line is that of an order that still waits."""
        return line in self._lines


class LockedHalts:
    """The halts that a firm's risk users have set while orders of the firm waited, and may not lift
    yet."""

    __slots__ = ("until_ns",)

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Restore from the result of `rows`."""
        self.until_ns: dict[tuple[int, str, str], int] = {
            (scope, name, symbol): until_ns for scope, name, symbol, until_ns in rows
        }
        """By the Party of the halt."""

    def rows(self) -> Iterator[tuple[Any, ...]]:
        return ((*party, until_ns) for party, until_ns in self.until_ns.items())

    def lock(self, party: tuple[int, str, str], now_ns: int) -> int:
        """Return the end of the lock, and forget the locks that are over."""
        self.until_ns = {each: until for each, until in self.until_ns.items() if until > now_ns}
        self.until_ns[party] = until_ns = now_ns + LOCK_S * 1_000 * MILLISECOND_NS
        return until_ns
