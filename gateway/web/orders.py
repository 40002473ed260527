"""Orders of the accounts that have users, made of the exchange's events.

Pure: the same events lead to the same orders at every gateway. An event carries the whole state of
its order, so an order is little more than its last event.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Sequence
from typing import Any, Final

from oms.events import Event, EventKind, OrdStatus, RejectReason

CLOSED_ORDERS_MAX: Final = 100_000
"""Closed orders in memory; older ones are in the journal."""

CL_ORD_ID, ORDER_ID, ACCOUNT, SYMBOL, SIDE, ORDER_TYPE, TIME_IN_FORCE = range(2, 9)
QUANTITY, PRICE, CUM_QTY, LEAVES_QTY, CUM_VALUE, ORD_STATUS = range(9, 15)
"""Places in each event of an order (oms.events.ORDER_FIELDS)."""

ACCEPTED: Final = int(EventKind.ORDER_ACCEPTED)
EXECUTED: Final = int(EventKind.ORDER_EXECUTED)
CANCELED: Final = int(EventKind.ORDER_CANCELED)
REPLACED: Final = int(EventKind.ORDER_REPLACED)
REJECTED: Final = int(EventKind.ORDER_REJECTED)
REDUCED: Final = int(EventKind.ORDER_REDUCED)
MODIFIED: Final = int(EventKind.ORDER_MODIFIED)
TRIGGERED: Final = int(EventKind.ORDER_TRIGGERED)
RESTATED: Final = int(EventKind.ORDER_RESTATED)
BUSTED: Final = int(EventKind.EXECUTION_BUSTED)
DAY_STARTED: Final = int(EventKind.TRADING_DAY_STARTED)
ORDER_EVENTS: Final = frozenset(
    {ACCEPTED, EXECUTED, CANCELED, REPLACED, REJECTED, REDUCED, MODIFIED, TRIGGERED, RESTATED}
    | {BUSTED}
)

TERMS_OF_ACCEPTED: Final = 17
_ORIG_CL_ORD_ID: Final = 16
_TERMS_OF_REPLACED: Final = 18
_REASON_OF_CANCEL: Final = 18
_REASON_OF_REJECT: Final = 16
_DUPLICATE: Final = int(RejectReason.DUPLICATE_CL_ORD_ID)
_REJECTED_STATUS: Final = int(OrdStatus.REJECTED)


class Version:
    """An order as it was until a replace."""

    __slots__ = ("client_id", "event", "seq", "time_ns")

    def __init__(self, seq: int, time_ns: int, client_id: str, event: Event) -> None:
        self.seq = seq
        self.time_ns = time_ns
        self.client_id = client_id
        self.event = event


class Order:
    """An order, or one that the exchange has rejected.

    `event` is the last one, `seq` and `time_ns` are its number and time; `accepted_seq` and
    `accepted_ns` those of the first one, `version_seq` and `version_ns` those since which the order
    has had its quantity and price. `reason` is a CancelReason, or a RejectReason of a rejected
    order; 0 for none. `first` is the event with which it was accepted or rejected: what was asked
    for. `earlier` are the versions before a replace."""

    __slots__ = (
        "accepted_ns",
        "accepted_seq",
        "client_id",
        "earlier",
        "event",
        "first",
        "reason",
        "seq",
        "terms",
        "time_ns",
        "version_ns",
        "version_seq",
    )

    def __init__(self, seq: int, time_ns: int, event: Event) -> None:
        self.accepted_seq = self.version_seq = self.seq = seq
        self.accepted_ns = self.version_ns = self.time_ns = time_ns
        self.event = self.first = event
        self.client_id: str = event[CL_ORD_ID]
        self.terms: Sequence[int] = ()
        self.reason = 0
        self.earlier: tuple[Version, ...] = ()

    @property
    def key(self) -> int:
        """The order_id; of a rejected order, which has none, its event number below 0."""
        order_id: int = self.event[ORDER_ID]
        return order_id or -self.accepted_seq

    @property
    def order_id(self) -> str:
        """The `orderId` of the API."""
        key = self.key
        return str(key) if key > 0 else f"R{-key}"

    @property
    def session(self) -> str:
        """Where it was entered."""
        session: str = self.event[1]
        return session

    @property
    def is_open(self) -> bool:
        """Whether it can still trade."""
        return bool(self.event[LEAVES_QTY]) and self.event[ORD_STATUS] != _REJECTED_STATUS

    def apply(self, seq: int, time_ns: int, event: Event) -> None:
        """Take the next event of this order."""
        kind = event[0]
        if kind == REPLACED:
            version = Version(self.version_seq, self.version_ns, self.client_id, self.event)
            self.earlier = (*self.earlier, version)
            self.version_seq, self.version_ns = seq, time_ns
            self.client_id = event[CL_ORD_ID]
            self.terms = event[_TERMS_OF_REPLACED] if len(event) > _TERMS_OF_REPLACED else ()
        elif kind == CANCELED:
            self.reason = event[_REASON_OF_CANCEL]
        elif kind == ACCEPTED:
            self.terms = event[TERMS_OF_ACCEPTED] if len(event) > TERMS_OF_ACCEPTED else ()
        elif kind == REJECTED:
            self.reason = event[_REASON_OF_REJECT]
        elif kind == TRIGGERED and self.terms:
            self.terms = (0, 0, *self.terms[2:])  # neither stop price nor trail any more
        self.event = event
        self.seq, self.time_ns = seq, time_ns

    def values(self) -> tuple[Any, ...]:
        """Plain values for the journal."""
        earlier = tuple((v.seq, v.time_ns, v.client_id, v.event) for v in self.earlier)
        return (
            *(self.accepted_seq, self.accepted_ns, self.version_seq, self.version_ns),
            *(self.seq, self.time_ns, self.client_id, tuple(self.terms), self.reason),
            *(self.event, self.first, earlier),
        )

    @classmethod
    def of_values(cls, values: Sequence[Any]) -> Order:
        """The order that `values` gave."""
        *numbers, client_id, terms, reason, event, first, earlier = values
        order = cls(0, 0, event)
        order.accepted_seq, order.accepted_ns, order.version_seq, order.version_ns = numbers[:4]
        order.seq, order.time_ns = numbers[4:]
        order.client_id, order.terms, order.reason = client_id, terms, reason
        order.first = first
        order.earlier = tuple(Version(*fields) for fields in earlier)
        return order


def order_of(rows: Sequence[tuple[int, int, Event]]) -> Order:
    """An order made of its events, each with number and time; at least one."""
    order = Order(*rows[0])
    for row in rows:
        order.apply(*row)
    return order


def client_id_of(event: Event) -> str:
    """The name of the order that an event is of. A requested cancel has the name of
    the request in front."""
    name: str = event[CL_ORD_ID]
    return (event[_ORIG_CL_ORD_ID] or name) if event[0] == CANCELED else name


class Account:
    """Orders of one account, in the order of entry, by Order.key."""

    __slots__ = ("by_version", "name", "orders")

    def __init__(self, name: str) -> None:
        self.name = name
        self.orders: dict[int, Order] = {}
        self.by_version: dict[int, Order] = {}

    def newest(self) -> Iterator[Order]:
        """All in memory, the newest first."""
        return reversed(self.orders.values())


class Orders:
    """Orders of all accounts that have users."""

    def __init__(self, forgotten_seq: int = 0, closed_max: int = CLOSED_ORDERS_MAX) -> None:
        self.accounts: dict[str, Account] = {}
        self.account_of: dict[str, str] = {}
        """By session; events of other sessions are ignored."""
        self._closed_max = closed_max
        self._names: dict[str, dict[str, Order]] = {}
        """By session and name: a name is used once in a trading day."""
        self._closed: deque[tuple[Account, Order]] = deque()
        self.forgotten_seq = forgotten_seq
        """Orders that were closed by an event up to this one may be missing from memory."""

    def account(self, name: str) -> Account:
        """The orders of an account."""
        found = self.accounts.get(name)
        if found is None:
            found = self.accounts[name] = Account(name)
        return found

    def named(self, session: str, client_id: str) -> Order | None:
        """The order that a session has named so today, rejected ones included."""
        return self._names.get(session, {}).get(client_id)

    def apply(self, seq: int, time_ns: int, event: Event) -> Order | None:
        """Take an event. Returns the order that it has changed, None when it has changed none."""
        kind = event[0]
        if kind not in ORDER_EVENTS:
            if kind == DAY_STARTED:
                self._free_names(event[1])
            return None
        if kind == REJECTED and event[_REASON_OF_REJECT] == _DUPLICATE:
            return None  # the name is that of another order
        name = self.account_of.get(event[1])
        if name is None:
            return None
        account = self.account(name)
        order = account.orders.get(event[ORDER_ID])
        if order is None:
            order = Order(seq, time_ns, event)
            order.apply(seq, time_ns, event)
            if kind == BUSTED and not order.is_open:
                return order  # only the journal has the earlier events of this order
            self.add(order)
        else:
            order.apply(seq, time_ns, event)
            if kind == REPLACED:
                account.by_version[seq] = order
                self._names.setdefault(event[1], {})[order.client_id] = order
        if not order.is_open:
            self._close(account, order)
        return order

    def add(self, order: Order) -> None:
        """Take an order as it is, such as one from the journal. Its session is known."""
        account = self.account(self.account_of[order.session])
        account.orders[order.key] = order
        account.by_version[order.version_seq] = order
        for version in order.earlier:
            account.by_version[version.seq] = order
        self._names.setdefault(order.session, {})[order.client_id] = order

    def open_orders(self) -> Iterator[Order]:
        """Those of all accounts."""
        for account in self.accounts.values():
            yield from (order for order in account.orders.values() if order.is_open)

    def _close(self, account: Account, order: Order) -> None:
        self._closed.append((account, order))
        if len(self._closed) > self._closed_max:
            account, order = self._closed.popleft()
            self.forgotten_seq = max(self.forgotten_seq, order.seq)
            # A bust reports a closed order again, which puts it into the queue twice.
            if account.orders.pop(order.key, None) is None:
                return
            for seq in (order.version_seq, *(version.seq for version in order.earlier)):
                account.by_version.pop(seq, None)
            names = self._names.get(order.session, {})
            if names.get(order.client_id) is order:
                del names[order.client_id]

    def _free_names(self, session: str) -> None:
        """A trading day starts: only open orders keep their names."""
        names = self._names.get(session, {})
        self._names[session] = {name: order for name, order in names.items() if order.is_open}
