"""Orders of the accounts that have users, made of the exchange's events.

Pure: the same events lead to the same orders at every gateway. An event carries the whole state of
its order, so its cost does not depend on the order's history. Memory holds the open orders; the
journal holds all.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Any, Final, TypeAlias

from msgspec import Struct
from msgspec.structs import replace

from replicated_exchange.matching.types import BUY, PEGGED
from replicated_exchange.oms import wire
from replicated_exchange.oms.events import (
    AccountDescribed,
    AdjustmentCause,
    CancelPending,
    Event,
    EventKind,
    ExecutionBusted,
    OrderAccepted,
    OrderActivated,
    OrderAdjusted,
    OrderCanceled,
    OrderDelayed,
    OrderExecuted,
    OrderExecutedAway,
    OrderListed,
    OrderModified,
    OrderReduced,
    OrderRejected,
    OrderReleased,
    OrderReplaced,
    OrderRestated,
    OrderTriggered,
    OrdStatus,
    RejectReason,
)
from replicated_exchange.oms.events.order_fields import OrderFields
from replicated_exchange.oms.events.table import (
    EVENT_TYPES,
    ORDER_CHANGES,
    account_in,
)
from replicated_exchange.oms.linked_orders import Link
from replicated_exchange.oms.sources import notional_in
from replicated_exchange.oms.state.users import web_session
from replicated_exchange.oms.wire import owner_of

ACCEPTED: Final = int(EventKind.ORDER_ACCEPTED)
EXECUTED: Final = int(EventKind.ORDER_EXECUTED)
EXECUTED_AWAY: Final = int(EventKind.ORDER_EXECUTED_AWAY)
CANCELED: Final = int(EventKind.ORDER_CANCELED)
REPLACED: Final = int(EventKind.ORDER_REPLACED)
REJECTED: Final = int(EventKind.ORDER_REJECTED)
REDUCED: Final = int(EventKind.ORDER_REDUCED)
MODIFIED: Final = int(EventKind.ORDER_MODIFIED)
TRIGGERED: Final = int(EventKind.ORDER_TRIGGERED)
RESTATED: Final = int(EventKind.ORDER_RESTATED)
DELAYED: Final = int(EventKind.ORDER_DELAYED)
RELEASED: Final = int(EventKind.ORDER_RELEASED)
ACTIVATED: Final = int(EventKind.ORDER_ACTIVATED)
ADJUSTED: Final = int(EventKind.ORDER_ADJUSTED)
BUSTED: Final = int(EventKind.EXECUTION_BUSTED)
LISTED: Final = int(EventKind.ORDER_LISTED)
ORDER_EVENTS: Final = ORDER_CHANGES - {int(EventKind.CANCEL_PENDING)}
"""The events that make a new version of an order. The journal notes a pending cancel itself."""

PENDING: Final = ord("A")
"""The status of an order that the exchange has not answered (FIX: Pending New)."""
END_NOT_KEPT: Final = -1
"""The reason of an order that has closed during events that this gateway never saw. The journal
files it as canceled, but no answer may say so, because it may have been filled."""
FILL_BUSTED: Final = -2
"""The reason of a filled order that counts as canceled, because it has lost a fill."""
ADOPTED: Final = 1 << 61
"""Added to the order_id, it numbers the version of an order whose first event is gone."""
IS_TRIGGERED: Final = 1
IS_WAITING: Final = 2
_TRIGGERS: Final[dict[int, int]] = {
    AdjustmentCause.WAITS: IS_WAITING,
    AdjustmentCause.ENTERS_BOOK: IS_TRIGGERED,
}

OrderReport: TypeAlias = (
    OrderAccepted
    | OrderExecuted
    | OrderExecutedAway
    | OrderCanceled
    | OrderReplaced
    | OrderRejected
    | OrderReduced
    | OrderModified
    | OrderTriggered
    | OrderRestated
    | OrderDelayed
    | OrderReleased
    | OrderActivated
    | OrderAdjusted
    | ExecutionBusted
    | OrderListed
)
"""The classes of ORDER_EVENTS, and OrderListed."""
REPORT_CLASSES: Final[dict[int, Callable[..., OrderReport]]] = {
    kind: EVENT_TYPES[kind].tuple_class for kind in (*ORDER_EVENTS, LISTED)
}
FILL_REPORTS: Final = OrderExecuted, OrderExecutedAway
_WEB: Final = web_session("")
_DUPLICATE: Final = int(RejectReason.DUPLICATE_CL_ORD_ID)
_START_AN_ORDER: Final = (ACCEPTED, REJECTED)
_START_A_VERSION: Final = (*_START_AN_ORDER, REPLACED)
_OPEN: Final = (int(OrdStatus.NEW), int(OrdStatus.PARTIALLY_FILLED))


class Order(Struct, frozen=True, array_like=True, gc=False):
    """One version of an order, or an order that the exchange has rejected. A replace starts a new
    version. The journal stores the fields in this order, so new ones go last and have defaults.

    `entered_ns` and `version_ns` are the times of their events, unless the account has started
    another version in the same microsecond. They are then the next free microsecond.
    """

    key: int
    """The order_id. A rejected order has none; its key is the number of its event, below 0."""
    account: str
    session: str
    client_id: str
    symbol: str
    side: int
    order_type: int
    time_in_force: int
    quantity: int
    price: int
    """The limit; 0 for none."""
    cum_qty: int
    leaves_qty: int
    cum_value: int
    status: int
    terms: tuple[int, ...]
    """As of the last event that had them. A trailing stop price moves without an event."""
    reason: int
    """The CancelReason, or the RejectReason of a rejected order; 0 for none."""
    seq: int
    """The last event."""
    time_ns: int
    entered_seq: int
    entered_ns: int
    version: int
    """The number of the event that started the version; see ADOPTED for the exception."""
    version_seq: int
    version_ns: int
    replaces: int = 0
    replaced_by: int = 0
    is_adopted: bool = False
    """The gateway has not seen its entry. `entered_seq` is the first event that it has seen."""
    first_id: str = ""
    """The `client_id` of its entry, once a replace has given it another one."""
    link: tuple[Any, ...] = ()
    """The fields of a Link, if it belongs to a bracket, an OCO or an OTO."""
    notional: int = 0
    """The amount from which the exchange has derived the quantity; 0 for none."""
    is_canceling: bool = False
    """Its cancel has had to wait for other venues."""
    trigger: int = 0
    """IS_TRIGGERED or IS_WAITING, once a stop order has been triggered."""

    @property
    def is_held(self) -> bool:
        """Whether it is an open exit whose entry is not filled."""
        return bool(self.link) and self.is_open and Link(*self.link).is_held != 0

    @property
    def order_id(self) -> str:
        """The `orderId` of the API; "" while the order is pending."""
        return order_id_of(self.key)

    @property
    def is_open(self) -> bool:
        """Whether this version can still trade."""
        return self.status in _OPEN and not self.replaced_by


class Change(Struct, frozen=True, gc=False):
    """An event, and its order before and after it."""

    seq: int
    time_ns: int
    event: Event
    """() if the order was closed because the exchange no longer lists it, or if its cancel has
    become pending. Neither is an update of the order stream."""
    report: OrderReport | None
    """The same event with the names of its fields; None for (). The journal stores `event`."""
    order: Order
    before: Order | None
    fill_ns: int = 0
    """Of an execution: its time, in a microsecond that no other execution of the account has."""
    position: int | None = None
    """Of an execution: the account's shares after it; None if they are not counted."""

    @property
    def replaced(self) -> Order | None:
        """The version that this event has ended, if it is a replace."""
        before, order = self.before, self.order
        if before is None or before.version == order.version:
            return None
        return replace(before, replaced_by=order.version, seq=self.seq, time_ns=order.version_ns)


@dataclass(slots=True, eq=False)
class Account:
    """An account that has users."""

    name: str
    last_version_us: int = 0
    last_fill_us: int = 0
    open_orders: dict[int, Order] = field(default_factory=dict)
    positions: dict[str, int] | None = None
    """Shares by symbol; None while they are unknown or not counted."""
    described_for: str = ""
    """The request whose answer `positions` began with."""
    listed_seq: int = 0
    """The event at which its open orders were compared with the exchange's; 0 until then."""
    listed_ns: int = 0
    is_used: bool = True
    """It has had an event or a request since the journal last looked for idle accounts."""


class _Accounts(dict[str, Account]):
    """The accounts in memory. Reading another one loads it."""

    def __init__(self, load: Callable[[str], Account]) -> None:
        self._load = load

    def __missing__(self, name: str) -> Account:
        account = self[name] = self._load(name)
        return account


class Orders:
    """The open orders of all accounts that have users, and the positions of the active ones."""

    def __init__(
        self, stored: Callable[[int], Order | None], load: Callable[[str], Account] = Account
    ) -> None:
        """`stored` finds a closed order that `forget_closed` has removed from memory, and `load` an
        account that is not in memory."""
        self.accounts: dict[str, Account] = _Accounts(load)
        self.client_sessions: dict[str, set[str]] = {}
        """The FIX and OUCH sessions that are followed, each with the accounts for which it is."""
        self._clients_of: dict[str, list[str]] = {}
        self._stored = stored
        self._closed: dict[int, Order] = {}

    def add_sessions(self, account: str, sessions: Iterable[str]) -> bool:
        """Take the events of these sessions from now on. Return whether any of them is new."""
        known = set(self.sessions_of(account))
        new = [session for session in sessions if session not in known]
        for session in new:
            self.client_sessions.setdefault(session, set()).add(account)
            self._clients_of.setdefault(account, []).append(session)
        return bool(new)

    def sessions_of(self, account: str) -> list[str]:
        """The web session of an account, and its other sessions that are followed."""
        return [web_session(account), *self._clients_of.get(account, ())]

    def name_of(self, session: str) -> str:
        """The account of a web session; otherwise ""."""
        is_web = session.startswith(_WEB) and session not in self.client_sessions
        return session[len(_WEB) :] if is_web else ""

    def whose(self, event: Event) -> str:
        """The name of the account that an event concerns; "" if the event is ignored. A FIX session
        may trade for several accounts, so each of its events must name one that is followed."""
        session = owner_of(event)
        followed = self.client_sessions.get(session)
        if followed is None:
            return self.name_of(session)
        if event[0] == REJECTED:
            rejected = wire.read(OrderRejected, event)
            if rejected.reason == RejectReason.UNKNOWN_ACCOUNT:
                own = str(rejected.limit)  # stated only by a session with one account
                return own if own in followed else ""
        name = account_in(event)
        if not name and len(followed) == 1:  # no order of a FIX gateway lacks its account
            (name,) = followed
        return name if name in followed else ""

    def of_event(self, event: Event) -> Account | None:
        """The account that an event concerns; None if the event is ignored."""
        if not (name := self.whose(event)):
            return None
        account = self.accounts[name]
        account.is_used = True
        return account

    def recent(self, account: str, key: int) -> Order | None:
        """An order of an account that is open, or closed and not forgotten yet."""
        order = self.accounts[account].open_orders.get(key) or self._closed.get(key)
        return order if order is not None and order.account == account else None

    def forget_closed(self, last_seq: int) -> None:
        """Forget the closed orders whose last event is at or before this one, once the one that
        has closed first is among them."""
        if self._closed and next(iter(self._closed.values())).seq <= last_seq:
            self._closed = {key: each for key, each in self._closed.items() if each.seq > last_seq}

    def apply(self, seq: int, time_ns: int, event: Event) -> Change | None:
        """Take one of ORDER_EVENTS, or an OrderListed whose owner is the order's session. Return
        None if it changes no order of these accounts."""
        account = self.of_event(event)
        if account is None:
            return None
        kind = event[0]
        report = wire.read(REPORT_CLASSES[kind], event)
        key = report.order_id
        name = report.cl_ord_id
        price = report.price
        status = report.ord_status
        terms = report.terms
        link = report.link
        before = None
        reason = 0
        if isinstance(report, OrderRejected):
            if link and not Link(*link).is_first and report.owner == web_session(account.name):
                return None  # the client has sent one request, and gets one rejection
            key = -seq
            reason = report.reason
            if reason == _DUPLICATE:
                return None  # the name belongs to another request
        elif kind != ACCEPTED:
            before = account.open_orders.get(key) or self._closed.get(key) or self._stored(key)
            if isinstance(report, OrderCanceled):
                name = report.orig_cl_ord_id or name  # cl_ord_id is then that of the request
                reason = report.reason
        if before is not None and kind != REPLACED:
            terms = terms or before.terms
            own_ns = max(time_ns, before.time_ns)
            version, version_seq, version_ns = before.version, before.version_seq, before.version_ns
            replaces = before.replaces
            if report.order_type == PEGGED and kind != LISTED:
                price = before.price  # the event has the price that the order has followed to
            if kind == BUSTED or (kind == EXECUTED_AWAY and before.status not in _OPEN):
                # For an order that the nodes have forgotten, it has the name of the last execution.
                name, reason = before.client_id, before.reason
                report = report._replace(cl_ord_id=name)
                event = wire.as_long_as(event, report)
                if status == OrdStatus.FILLED:
                    reason = 0  # the new fill of a correction has completed it again
                elif before.status == OrdStatus.FILLED:
                    reason = FILL_BUSTED
        else:
            own_ns = version_ns = max(time_ns, account.last_version_us * 1_000 + 1_000)
            account.last_version_us = own_ns // 1_000
            version = seq if kind in _START_A_VERSION else ADOPTED + key
            version_seq = seq
            replaces = 0 if before is None else before.version
        if before is None:
            entered_seq, entered_ns = seq, own_ns
            is_adopted = kind not in _START_AN_ORDER
            first_id = ""
            notional = notional_in(report.memo) if isinstance(report, OrderAccepted) else 0
        else:
            entered_seq, entered_ns = before.entered_seq, before.entered_ns
            is_adopted = before.is_adopted
            first_id = before.first_id
            link = link or before.link
            notional = 0 if kind == REPLACED else before.notional
            if name != before.client_id and not first_id:
                first_id = before.client_id
        order = Order(
            key, account.name, report.owner, name, report.symbol, report.side, report.order_type,
            report.time_in_force, report.quantity, price,
            report.cum_qty, report.leaves_qty, report.cum_value, status, terms, reason, seq, own_ns,
            entered_seq, entered_ns, version, version_seq, version_ns, replaces, 0, is_adopted,
            first_id, link, notional, before is not None and before.is_canceling,
            trigger_after(report, before) if terms else 0,
        )  # fmt: skip
        if status in _OPEN:
            account.open_orders[key] = order
        else:
            account.open_orders.pop(key, None)
            self._closed[key] = order
        if not isinstance(report, FILL_REPORTS):
            return Change(seq, time_ns, event, report, order, before)
        fill_ns = max(own_ns, account.last_fill_us * 1_000 + 1_000)
        account.last_fill_us = fill_ns // 1_000
        position = None
        if (positions := account.positions) is not None:
            shares = report.last_qty if report.side == BUY else -report.last_qty
            position = positions[report.symbol] = positions.get(report.symbol, 0) + shares
        return Change(seq, time_ns, event, report, order, before, fill_ns, position)

    def note_pending_cancel(self, seq: int, time_ns: int, pending: CancelPending) -> list[Change]:
        """Mark an open order whose cancel waits for other venues."""
        open_orders = self.accounts[self.whose(pending)].open_orders
        if (before := open_orders.get(pending.order_id)) is None:
            return []
        order = open_orders[before.key] = replace(before, is_canceling=True)
        return [Change(seq, time_ns, (), None, order, before)]

    def close_unlisted(
        self, seq: int, time_ns: int, account: str, session: str, keys: set[int]
    ) -> list[Change]:
        """Close an account's open orders in a session that are not among `keys`, the exchange's
        list."""
        open_orders, changes = self.accounts[account].open_orders, []
        for before in list(open_orders.values()):
            if before.session == session and before.key not in keys:
                order = self._closed[before.key] = replace(
                    open_orders.pop(before.key),
                    status=int(OrdStatus.CANCELED),
                    reason=END_NOT_KEPT,
                    leaves_qty=0,
                    seq=seq,
                    time_ns=max(time_ns, before.time_ns),
                )
                changes.append(Change(seq, time_ns, (), None, order, before))
        return changes

    def describe(self, described: AccountDescribed) -> str:
        """Take the positions of an account, and return its name. An answer to a query has all of
        them. Other events have the changed ones, which are of no use before an answer."""
        name = self.name_of(described.owner)
        account = self.accounts[name] if described.request_id else self.accounts.get(name)
        if account is None or not (described.request_id or account.described_for):
            return name
        is_new_answer = described.request_id not in ("", account.described_for)
        if account.positions is None or is_new_answer:
            account.positions = {}
            account.described_for = described.request_id or account.described_for
        account.positions.update(described.positions)
        if not described.is_counted:
            account.positions = None
        return name


def trigger_after(report: OrderReport, before: Order | None = None) -> int:
    """Order.trigger after an event. An order with a new limit reports again if it still waits."""
    trigger = before.trigger if before else 0
    if isinstance(report, OrderAdjusted):
        return _TRIGGERS.get(report.cause, trigger)
    is_moved = before and trigger and report.kind == REPLACED and report.price != before.price
    return IS_TRIGGERED if report.kind == TRIGGERED or is_moved else trigger


def as_listed(report: OrderFields) -> OrderListed:
    """The state of an order, from the fields that all its events have."""
    return OrderListed(
        kind=LISTED,
        owner=report.owner,
        cl_ord_id=report.cl_ord_id,
        order_id=report.order_id,
        account=report.account,
        symbol=report.symbol,
        side=report.side,
        order_type=report.order_type,
        time_in_force=report.time_in_force,
        quantity=report.quantity,
        price=report.price,
        cum_qty=report.cum_qty,
        leaves_qty=report.leaves_qty,
        cum_value=report.cum_value,
        ord_status=report.ord_status,
        order_reference_number=report.order_reference_number,
        request_id="",
        total=0,
        remaining=0,
    )


def adopted(account: str, seq: int, time_ns: int, listed: OrderListed) -> Order:
    """An order of a web session as far as one OrderListed describes it."""
    change = Orders(lambda _: None).apply(seq, time_ns, listed)
    assert change is not None, f"event {seq} is not of the web session of {account}"
    return change.order


def order_id_of(key: int) -> str:
    """The `orderId` of the API for Order.key."""
    return str(key) if key > 0 else f"R{-key}" if key else ""
