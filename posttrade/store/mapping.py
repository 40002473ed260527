"""Turns events into rows. Pure: the same events give the same rows, however they are divided.

Most events add a row to the table of their subject. An event of an order also changes that order's
row in `orders`. The mapper collects these changes, and makes one row for each order of a write.

The compiled core takes the frequent events of orders (native/src/records/order_rows.c). This file
is its reference, and under load it still takes some orders, such as those that fair access delays.
Keywords take time, so the rows that each order needs are built without them, from values that have
the names of their columns.
"""

from __future__ import annotations

import weakref
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from functools import partial
from typing import Final, NamedTuple, TypeAlias

from replicated_exchange import native
from replicated_exchange.cluster.codec import pack
from replicated_exchange.cluster.reader import ReadBatch
from replicated_exchange.matching.types import BUY, SELL
from replicated_exchange.native.events import NumberedEvents, unpack
from replicated_exchange.oms import events as e
from replicated_exchange.oms.accounts.corporate_action_entitlements import CASH_PER_UNIT, ActionKind
from replicated_exchange.oms.accounts.limits import clamped
from replicated_exchange.oms.attribution import FIX_MEMO, names_a_role
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.events import BookingReason, Event, EventKind, OrdStatus
from replicated_exchange.oms.events.codes import REMOVING
from replicated_exchange.oms.events.fair_access import OrderDelayed, OrderReleased
from replicated_exchange.oms.events.marks import ClosingPricesStated, MarkRulesSet
from replicated_exchange.oms.events.routing import (
    ChildEnded,
    ChildRecalled,
    OrderRouted,
    VenueReportRefused,
)
from replicated_exchange.oms.sources import EXCHANGE, source_of
from replicated_exchange.oms.wire import EventRecord
from replicated_exchange.posttrade.dates import ZoneChanges, changes_in, with_changes
from replicated_exchange.posttrade.event_fields import kind_of, read_known
from replicated_exchange.posttrade.store import rows
from replicated_exchange.posttrade.store import schema as tables
from replicated_exchange.posttrade.store.database import Row
from replicated_exchange.posttrade.store.packed_rows import PackedRows
from replicated_exchange.posttrade.store.schema import Table
from replicated_exchange.posttrade.store.values import (
    attributes_in,
    capacity_and_parties,
    detail,
    fields_text,
    storable,
    terms_text,
)

KEEP_THE_NAME: Final = (int(EventKind.EXECUTION_BUSTED), int(EventKind.ORDER_EXECUTED_AWAY))
"""For an order that the nodes have forgotten, these events have the name of its last execution."""
SELF_TRADE_PREVENTION: Final = "self-trade prevention"
"""The `detail` of a reduction that the member has not requested."""
WITH_ITS_LIST: Final = "with its list"
"""The same for an exit that follows another order of its bracket, OCO or OTO."""
NEW_PRIORITY: Final = "new priority"
"""The `detail` of a replace over OUCH, which never keeps the order's place."""
ADJUSTMENTS: Final[dict[int, str]] = {
    e.AdjustmentCause.WAITS: "waits",
    e.AdjustmentCause.ENTERS_BOOK: "enters the book",
    e.AdjustmentCause.DIVIDEND: "dividend",
    e.AdjustmentCause.SPLIT: "split",
}
"""The `detail` of an adjustment, by its cause."""
FILL_BUSTED: Final = "fill at a venue busted"
"""The `bust_reason` of a fill at another venue."""
FILL_CORRECTED: Final = "fill at a venue corrected"
"""The same if the next event is the fill that replaces it."""
_OUCH_REPLACE: Final = b"U"
"""The start of the memo of a Replace Order message."""
_NO_LOGON: Final = ("", "")
ANSWERED_BYTES_MAX: Final = 1 << 20
"""The core keeps answers for later writes until their questions have this size."""
_PACKED_TABLES: Final = (
    *(tables.ORDER_EVENTS, tables.ORDERS, tables.EXECUTIONS, tables.TRADES),
    *(tables.ORDER_ATTRIBUTES, tables.REQUEST_PARTIES, tables.CANCEL_REJECTS, tables.FIX_FIELDS),
)


_OrderChange: TypeAlias = (
    e.OrderAccepted
    | e.OrderExecuted
    | e.OrderCanceled
    | e.OrderReplaced
    | e.OrderReduced
    | e.OrderModified
    | e.OrderExecutedAway
    | e.ExecutionBusted
    | e.OrderTriggered
    | e.OrderActivated
    | e.OrderAdjusted
    | e.OrderRestated
    | OrderDelayed
    | OrderReleased
)
"""The events that state an accepted order again."""


class _At(NamedTuple):
    """The place of an event, with which nearly every row starts."""

    event_seq: int
    day: int
    time_ns: int


class _Origin(NamedTuple):
    """The columns of `orders` that say where an order has come from."""

    gateway: str = ""
    source_address: str = ""
    user_name: str = ""
    capacity: str = ""
    parties: str = ""


_UNKNOWN_ORIGIN: Final = _Origin()


@dataclass(slots=True)
class _Order:
    """What the events of one write have said about an order, apart from its latest state."""

    entered: _At
    session: str
    firm: str
    account: str
    symbol: str
    first_cl_ord_id: str
    origin: _Origin
    is_whole: bool
    """Whether the store has seen the entry. If not, `entered` is only an estimate."""
    cl_ord_id: str | None = None
    """None while all of its events in this write are of KEEP_THE_NAME."""
    reason: int = 0
    terms: str = ""


class _Question(IntEnum):
    """Question in native/src/records/order_rows.c."""

    FIRM, ORIGIN, ATTRIBUTES, REQUEST_ATTRIBUTES, PARTIES, REJECTED_HOLDER, FIELDS = range(7)


@dataclass(slots=True)
class Carry:
    """What one event leaves for the next ones of its log entry, which may come in the next write.
    The store keeps it in JSON."""

    first_side: Row = ()
    """The row of an execution that waits for the other side of its trade."""
    bust_reason: str = ""
    liquidation: Row = ()
    """The session and the name of the order that the exchange enters next."""
    balances: Row = ()
    """The account, the first event and the market value of balances that come in parts."""
    summary_seq: int = 0
    """The last CashAdjusted or SharesConverted."""


@dataclass(slots=True)
class Memory:
    """What the mapping needs to know of earlier events. It grows with the accounts, the sessions
    and the days, and not with the orders."""

    firms: dict[str, str] = field(default_factory=dict)
    accounts: dict[str, str] = field(default_factory=dict)
    """The own account of each session."""
    mandates: set[tuple[str, str]] = field(default_factory=set)
    """(session, account) for each further account that a session trades for."""
    logons: dict[str, tuple[str, str]] = field(default_factory=dict)
    """The gateway and the source address of each session."""
    first_day: int = 0
    day: int = 0
    first_order_ids: list[int] = field(default_factory=list)
    order_days: list[int] = field(default_factory=list)
    """The days on which `first_order_ids` were entered. Order ids only rise."""
    carry: Carry = field(default_factory=Carry)


@dataclass(slots=True)
class Changes:
    """The effect of some events on the tables, to be applied in the order of the fields."""

    packed_rows: dict[Table, PackedRows] = field(default_factory=dict)
    """Those that the compiled core has made."""
    rows: defaultdict[Table, list[Row]] = field(default_factory=lambda: defaultdict(list))
    packed_earlier_orders: PackedRows | None = None
    earlier_orders: list[Row] = field(default_factory=list)
    """Orders that were entered before these events; ORDER_CHANGES updates those that exist."""
    statements: list[tuple[str, Row]] = field(default_factory=list)
    last_event: tuple[int, int] | None = None
    """The number and the time of the last event that the store reads."""


ORDER_CHANGES: Final = ", ".join(
    [
        "cl_ord_id = coalesce(nullif(excluded.cl_ord_id, ''), orders.cl_ord_id)",
        *(f"{name} = excluded.{name}" for name in tables.ORDER_STATE.split()[1:]),
        "reason = coalesce(nullif(excluded.reason, 0), orders.reason)",
        "terms = coalesce(nullif(excluded.terms, ''), orders.terms)",
        "last_event_seq = excluded.last_event_seq, last_time_ns = excluded.last_time_ns",
    ]
)

_NAME_NEW_ROW: Final = (
    "UPDATE orders SET cl_ord_id = first_cl_ord_id "
    "WHERE order_id = ? AND day = ? AND cl_ord_id = ''"
)

_DATE_STATISTICS: Final = (
    "UPDATE instrument_days SET day = ? WHERE event_seq < ? "
    "AND event_seq > (SELECT coalesce(max(event_seq), 0) FROM closes WHERE event_seq < ?)"
)
"""The statistics of a date that is closed after its midnight belong to that date."""


class Mapper:
    """Takes the batches in their order. A day is a date of `calendar`. `firms` serves for
    accounts that no event has defined yet, as in the history of an earlier release."""

    def __init__(self, calendar: Calendar, memory: Memory, firms: Mapping[str, str]) -> None:
        self.memory = memory
        self.calendar = calendar
        self._firms = {**firms, **memory.firms}
        self._midnight_ns = 0
        self._changes = Changes()
        self._core: native.core.OrderRows | None = None
        self._orders: dict[int, _Order] = {}
        """The orders that Python has taken in this write. The core leaves their events alone."""
        self._latest: dict[int, rows.OrderEventRow] = {}
        """The last event of each of these orders."""
        self._answered_bytes = 0
        if native.IS_COMPILED:  # the collector would not see a cycle through the core
            answer = partial(Mapper._answer, weakref.proxy(self))
            self._core = native.core.OrderRows(answer, self._orders)

    def follow(self, zone_changes: ZoneChanges | None) -> None:
        calendar = with_changes(self.calendar, zone_changes)
        if calendar is not self.calendar:
            self.calendar = calendar
            self._midnight_ns = 0  # another zone has another midnight

    def changes_of(self, batches: Sequence[ReadBatch]) -> Changes:
        """Events of other kinds than KINDS are ignored. After an exception, use a new mapper."""
        self.follow(changes_in(batches))
        changes = self._changes = Changes()
        for batch in batches:
            time_ns = batch.time_ns
            for event_seq, event in self._left_by_core(time_ns, batch.events):
                if (handler := _HANDLERS.get(event[0])) is None:
                    continue
                if time_ns >= self._midnight_ns:
                    self._start_day(event_seq, time_ns)
                handler(self, _At(event_seq, self.memory.day, time_ns), event)
                changes.last_event = event_seq, time_ns
        self._finish_orders()
        self._finish_frequent()
        return changes

    def _start_day(self, event_seq: int, time_ns: int) -> None:
        memory = self.memory
        day = self.calendar.date_of(time_ns)
        self._midnight_ns = self.calendar.bounds(day)[1]
        # A new time zone can turn the date back, but the days of the store only advance.
        if day > memory.day:
            memory.day = day
            memory.first_day = memory.first_day or day
            self._add(tables.DAYS, rows.DayRow(day, event_seq, time_ns))

    def _add(self, table: Table, row: tuple[int | str, ...]) -> None:
        """Add a row whose values may have passed no rule, so that a database could refuse them."""
        self._changes.rows[table].append(_safe(*row))

    def _add_unchanged(self, table: Table, row: Row) -> None:
        """Add a row whose values are known to be storable, or whose texts must not be cut."""
        self._changes.rows[table].append(row)

    # --- the compiled core ---

    def _left_by_core(
        self, time_ns: int, events: Sequence[tuple[int, Event]]
    ) -> Iterable[tuple[int, Event]]:
        """Let the core take the frequent ones among packed events, and give the others in their
        turn. Once Python has taken an event of an order, it also gets the later ones. Its rows are
        applied after those of the core, as if they came in the next write."""
        if type(events) is not NumberedEvents:
            return events
        place = self._take_frequent(time_ns, events, 0)
        if place == len(events):
            return ()
        return events.left_from(place, partial(self._take_frequent, time_ns))

    def _take_frequent(self, time_ns: int, events: NumberedEvents, place: int) -> int:
        """Return the place of the next event for Python. It gets those that start a day, the first
        order of a day, and the events that continue another one."""
        memory = self.memory
        carry = memory.carry
        has_orders = memory.order_days and memory.order_days[-1] == memory.day
        if time_ns >= self._midnight_ns or not has_orders or carry.first_side or carry.liquidation:
            return place
        assert self._core is not None, "only the core makes NumberedEvents"
        stop = self._core.take(events, place, time_ns, memory.day, memory.first_order_ids[-1])
        if stop > place:
            self._changes.last_event = events.number(stop - 1), time_ns
        return stop

    def _answer(self, question: bytes) -> bytes:
        """The columns that the core asks for. `name` is an account or a session."""
        self._answered_bytes += len(question)
        subject, name, data = unpack(question)
        match _Question(subject):
            case _Question.FIRM:
                return pack((self._firms.get(name, ""),))
            case _Question.ORIGIN:
                *up_to_capacity, _ = self._origin(name, "", data)
                return pack(up_to_capacity)
            case _Question.ATTRIBUTES:
                return pack(_safe(*attributes_in(data) or ()))
            case _Question.REQUEST_ATTRIBUTES:
                return pack((_attributes_of_request(data),))
            case _Question.PARTIES:
                _, parties = capacity_and_parties(data)
                return pack((parties,))
            case _Question.REJECTED_HOLDER:
                return pack(_safe(*self._holder_of_rejected(name, data.decode())))
            case _Question.FIELDS:
                fields = fields_text(data)
                return pack((fields,) if fields else ())

    def _forget_answers(self) -> None:
        """The core keeps each answer, so call this after a change of anything that they show."""
        if self._core is not None:
            self._core.forget()
        self._answered_bytes = 0

    def _finish_frequent(self) -> None:
        if self._answered_bytes > ANSWERED_BYTES_MAX:
            self._forget_answers()
        if self._core is not None:
            *of_tables, earlier = self._core.finish()
            found = zip(_PACKED_TABLES, of_tables, strict=True)
            self._changes.packed_rows = {table: PackedRows(data) for table, data in found if data}
            self._changes.packed_earlier_orders = PackedRows(earlier) if earlier else None

    # --- the events of an accepted order ---

    def _accepted(self, at: _At, event: e.OrderAccepted) -> None:
        memory = self.memory
        if not memory.order_days or memory.order_days[-1] != at.day:
            memory.order_days.append(at.day)
            memory.first_order_ids.append(event.order_id)
            self._add(tables.ORDER_DAYS, rows.OrderDayRow(at.day, at.event_seq, event.order_id))
        self._orders[event.order_id] = _Order(
            at,
            event.owner,
            self._firms.get(event.account, ""),
            event.account,
            event.symbol,
            storable(event.cl_ord_id),
            self._origin(event.owner, event.cl_ord_id, event.memo),
            True,  # is_whole
        )
        self._attributes(at, event.memo)
        self._restate(at, event)

    def _canceled(self, at: _At, event: e.OrderCanceled) -> None:
        former = storable(event.orig_cl_ord_id)
        self._restate(at, event, event.canceled_qty, orig_cl_ord_id=former, reason=event.reason)
        order = self._orders[event.order_id]
        order.reason = event.reason
        if former:  # the event has the client order ID of the request, and not that of the order
            order.cl_ord_id = former
        self._request(at, event.owner, event.memo)

    def _replaced(self, at: _At, event: e.OrderReplaced) -> None:
        cause = NEW_PRIORITY if event.memo[:1] == _OUCH_REPLACE else ""
        self._restate(at, event, orig_cl_ord_id=storable(event.orig_cl_ord_id), cause=cause)
        self._request(at, event.owner, event.memo)

    def _reduced(self, at: _At, event: e.OrderReduced) -> None:
        if event.prevented:
            self._restate(at, event, event.canceled_qty, cause=SELF_TRADE_PREVENTION)
        elif event.link:
            self._restate(at, event, event.canceled_qty, reason=event.reason, cause=WITH_ITS_LIST)
        else:
            self._restate(at, event, event.canceled_qty)

    def _modified(self, at: _At, event: e.OrderModified) -> None:
        self._restate(at, event, event.canceled_qty)

    def _adjusted(self, at: _At, event: e.OrderAdjusted) -> None:
        self._restate(at, event, cause=ADJUSTMENTS[event.cause])

    def _restated(self, at: _At, event: e.OrderRestated) -> None:
        self._restate(at, event, event.shown_qty)

    def _restate(
        self,
        at: _At,
        event: _OrderChange,
        changed_qty: int = 0,
        orig_cl_ord_id: str = "",
        reason: int = 0,
        cause: str = "",
    ) -> rows.OrderEventRow:
        """Add the event's row to `order_events`, and make it the latest state of its order."""
        order_id = event.order_id
        if (order := self._orders.get(order_id)) is None:
            order = self._orders[order_id] = self._entered_earlier(at.event_seq, at.time_ns, event)
        terms = ""
        if event.terms:  # an event without terms leaves those of the order as they are
            link = () if isinstance(event, e.OrderExecutedAway) else event.link
            terms = order.terms = terms_text(tuple(event.terms), tuple(link))
        row = _event_row(at, event, changed_qty, orig_cl_ord_id, reason, cause, terms)
        if event.kind not in KEEP_THE_NAME:
            order.cl_ord_id = row.cl_ord_id
        self._latest[order_id] = row
        self._changes.rows[tables.ORDER_EVENTS].append(row)
        return row

    def _entered_earlier(self, event_seq: int, time_ns: int, event: e.OrderFields) -> _Order:
        """An order that was entered before this write. Its row usually exists, and is found by the
        id and the day. The other columns count only for an order that is older than the store,
        which gets a row in the store's first day."""
        memory = self.memory
        place = bisect_right(memory.first_order_ids, event.order_id)
        day = memory.order_days[place - 1] if place else memory.first_day
        cl_ord_id = event.cl_ord_id
        if isinstance(event, (e.OrderCanceled, e.OrderReplaced)):
            cl_ord_id = event.orig_cl_ord_id or cl_ord_id
        return _Order(
            entered=_At(event_seq, day, time_ns),
            session=event.owner,
            firm=self._firms.get(event.account, ""),
            account=event.account,
            symbol=event.symbol,
            first_cl_ord_id=storable(cl_ord_id),
            origin=_UNKNOWN_ORIGIN,
            is_whole=False,
        )

    def _finish_orders(self) -> None:
        """Make one row of `orders` for each order that Python has taken in this write."""
        changes = self._changes
        new_orders = changes.rows[tables.ORDERS]
        for order_id, order in self._orders.items():
            if order.cl_ord_id is None:
                # An existing row keeps its client order ID, but a new one would have none.
                changes.statements.append((_NAME_NEW_ROW, (order_id, order.entered.day)))
            row = _order_row(order, self._latest[order_id])
            if order.is_whole:
                new_orders.append(row)
            else:
                changes.earlier_orders.append(row)
        self._orders.clear()
        self._latest.clear()

    def listed(self, event_seq: int, time_ns: int, listed: e.OrderListed) -> rows.OrderRow:
        """The row of an open order of the nodes, as of this event."""
        order = self._entered_earlier(event_seq, time_ns, listed)
        order.cl_ord_id = storable(listed.cl_ord_id)
        order.terms = terms_text(tuple(listed.terms), tuple(listed.link))
        return _order_row(order, _event_row(order.entered, listed))

    # --- who has sent a request ---

    def _origin(self, session: str, cl_ord_id: str, memo: bytes) -> _Origin:
        carry = self.memory.carry
        if carry.liquidation:
            liquidation = tuple(carry.liquidation)  # it is a list after a restart
            carry.liquidation = ()
            if liquidation == (session, cl_ord_id):
                return _Origin(EXCHANGE.gateway, EXCHANGE.address, EXCHANGE.user)
        gateway, address = self.memory.logons.get(session, _NO_LOGON)
        if not memo:
            return _Origin(gateway, address)
        user = ""
        if (source := source_of(memo)) is not None:  # it is more exact than the session's logon
            gateway, address, user = map(storable, source)
        capacity, parties = capacity_and_parties(memo)
        return _Origin(gateway, address, user, capacity, parties)

    def _fix_fields(self, at: _At, memo: bytes) -> None:
        if fields := fields_text(memo):
            self._add_unchanged(tables.FIX_FIELDS, rows.FixFieldsRow(*at, fields))

    def _attributes(self, at: _At, memo: bytes) -> None:
        self._fix_fields(at, memo)
        if memo[:1] == FIX_MEMO and (found := attributes_in(memo)) is not None:
            restrictions, origination, attributes = found
            row = rows.OrderAttributesRow(*at, restrictions, origination, attributes)
            self._add(tables.ORDER_ATTRIBUTES, row)

    def _request(self, at: _At, session: str, memo: bytes) -> None:
        self._fix_fields(at, memo)
        if memo[:1] == FIX_MEMO and names_a_role(memo):
            _, parties = capacity_and_parties(memo)
            attributes = _attributes_of_request(memo)
            row = rows.RequestPartiesRow(*at, session, parties, attributes)
            self._add_unchanged(tables.REQUEST_PARTIES, row)

    def _liquidation_ordered(self, at: _At, event: e.LiquidationOrdered) -> None:
        self.memory.carry.liquidation = event.owner, event.cl_ord_id

    # --- rejections ---

    def _rejected(self, at: _At, event: e.OrderRejected) -> None:
        """A rejected order has no id, so its rows have the negative number of its event. The event
        of a duplicate describes the original order, whose rows must not change."""
        cl_ord_id = event.cl_ord_id
        if event.order_id and isinstance(event.found, str):  # a duplicate has its own ID there
            cl_ord_id = event.found or cl_ord_id
        failed = f" ({event.failed_order})" if event.failed_order else ""
        terms = terms_text(tuple(event.terms), tuple(event.link))
        as_sent = rows.OrderEventRow(
            *at,
            order_id=-at.event_seq,
            kind=event.kind,
            account=event.account,
            symbol=event.symbol,
            cl_ord_id=cl_ord_id,
            side=event.side,
            order_type=event.order_type,
            time_in_force=event.time_in_force,
            quantity=event.quantity,
            price=event.price,
            cum_qty=0,
            leaves_qty=0,
            cum_value=0,
            ord_status=OrdStatus.REJECTED,
            changed_qty=0,
            orig_cl_ord_id="",
            reason=event.reason,
            detail=detail(event.found, event.limit) + failed,
            terms=terms,
        )
        row = rows.OrderEventRow._make(_safe(*as_sent))
        self._add_unchanged(tables.ORDER_EVENTS, row)
        firm, account = self._holder_of_rejected(event.owner, event.account)
        order = _Order(
            entered=at,
            session=storable(event.owner),
            firm=storable(firm),
            account=storable(account),
            symbol=row.symbol,
            first_cl_ord_id=row.cl_ord_id,
            origin=self._origin(event.owner, event.cl_ord_id, event.memo),
            is_whole=True,
            cl_ord_id=row.cl_ord_id,
            reason=row.reason,
            terms=terms,
        )
        self._attributes(at, event.memo)
        self._add_unchanged(tables.ORDERS, _order_row(order, row))

    def _holder_of_rejected(self, session: str, sent_account: str) -> tuple[str, str]:
        """The firm and the account. The client has perhaps sent none, or that of another."""
        account = sent_account
        if (session, account) not in self.memory.mandates:
            account = self.memory.accounts.get(session, account)
        return self._firms.get(account, ""), account

    def _cancel_rejected(self, at: _At, event: e.CancelRejected) -> None:
        row = rows.CancelRejectRow(
            *at,
            order_id=event.order_id,
            session=event.owner,
            account=event.account,
            symbol=event.symbol,
            cl_ord_id=event.cl_ord_id,
            orig_cl_ord_id=event.orig_cl_ord_id,
            response_to=event.response_to,
            reason=event.reason,
            detail=detail(event.found, event.limit),
        )
        self._add(tables.CANCEL_REJECTS, row)
        self._request(at, storable(event.owner), event.memo)

    # --- other venues ---

    def _routed(self, at: _At, event: OrderRouted) -> None:
        row = rows.RouteRow(
            *at,
            kind=event.kind,
            child_id=event.child_id,
            venue=event.venue,
            order_id=event.order_id,
            symbol=event.symbol,
            quantity=event.quantity,
            price=event.price,
        )
        self._add(tables.ROUTES, row)

    def _executed_away(self, at: _At, event: e.OrderExecutedAway) -> None:
        """A fill at another venue is an execution without a trade."""
        state = self._restate(at, event, event.last_qty)
        execution = self._execution_row(at, event, state.cl_ord_id, 0, event.venue)
        self._add_unchanged(tables.EXECUTIONS, execution)
        self._add(tables.ROUTES, _route_of_fill(at, event, event.exec_id))

    def _recalled(self, at: _At, event: ChildRecalled) -> None:
        self._add(tables.ROUTES, rows.RouteRow(*at, event.kind, event.child_id, event.venue))

    def _child_ended(self, at: _At, event: ChildEnded) -> None:
        row = rows.RouteRow(
            *at,
            kind=event.kind,
            child_id=event.child_id,
            venue=event.venue,
            order_id=event.order_id,
            quantity=event.returned_qty,
        )
        self._add(tables.ROUTES, row)

    def _report_refused(self, at: _At, event: VenueReportRefused) -> None:
        row = rows.RouteRow(
            *at,
            kind=event.kind,
            child_id=event.child_id,
            venue=event.venue,
            quantity=event.quantity,
            price=event.price,
            exec_id=event.exec_id,
            detail=event.problem,
        )
        self._add(tables.ROUTES, row)

    # --- trades ---

    def _executed(self, at: _At, event: e.OrderExecuted) -> None:
        """The two executions of a trade follow each other, and the second one completes it."""
        state = self._restate(at, event, event.last_qty)
        execution = self._execution_row(at, event, state.cl_ord_id, event.match_number, "")
        self._add_unchanged(tables.EXECUTIONS, execution)
        carry = self.memory.carry
        # After a restart the waiting row is a list, because the store keeps it in JSON.
        first = rows.ExecutionRow(*carry.first_side) if carry.first_side else None
        if first is not None and first.match_number == event.match_number:
            carry.first_side = ()
            self._add_unchanged(tables.TRADES, _trade_row(first, execution))
        else:
            carry.first_side = execution

    def _execution_row(
        self,
        at: _At,
        event: e.OrderExecuted | e.OrderExecutedAway,
        cl_ord_id: str,
        match_number: int,
        venue: str,
    ) -> rows.ExecutionRow:
        return rows.ExecutionRow(
            *at,
            match_number,
            event.order_id,
            event.owner,
            self._firms.get(event.account, ""),
            event.account,
            event.symbol,
            cl_ord_id,
            event.side,
            event.last_qty,
            event.last_price,
            event.liquidity,
            event.fee,
            0,  # is_busted
            venue,
        )

    def _trade_busted(self, at: _At, event: e.TradeBusted) -> None:
        """Only this event has the reason, which the rows of the two sides that follow it need."""
        self.memory.carry.bust_reason = storable(event.reason)
        self._changes.statements += bust_marks(event.match_number, is_busted=True)

    def _busted(self, at: _At, event: e.ExecutionBusted) -> None:
        state = self._restate(at, event, event.last_qty)
        bust_reason = self.memory.carry.bust_reason
        if event.venue:  # a fill at another venue has no trade, and so no TradeBusted
            bust_reason = FILL_CORRECTED if event.is_corrected else FILL_BUSTED
            self._add(tables.ROUTES, _route_of_fill(at, event, exec_id=""))
            self._changes.statements.append(fill_mark(event.execution_seq, is_busted=True))
        row = rows.BustRow(
            *at,
            match_number=event.match_number,
            execution_seq=event.execution_seq,
            order_id=event.order_id,
            session=event.owner,
            account=event.account,
            symbol=event.symbol,
            cl_ord_id=state.cl_ord_id,
            side=event.side,
            quantity=event.last_qty,
            price=event.last_price,
            fee=event.fee,
            bust_reason=bust_reason,
        )
        self._add(tables.BUSTS, row)

    def _instrument_day_ended(self, at: _At, event: e.InstrumentDayEnded) -> None:
        row = rows.InstrumentDayRow(
            *at,
            symbol=event.symbol,
            open_price=event.open_price,
            high_price=event.high_price,
            low_price=event.low_price,
            close_price=event.last_price,
            volume=event.volume,
            value=event.value,
            trade_count=event.trade_count,
        )
        self._add(tables.INSTRUMENT_DAYS, row)

    def _trading_action(self, at: _At, event: e.TradingAction) -> None:
        self._add(tables.PHASES, rows.PhaseRow(*at, event.symbol, event.trading_state))

    def _auction_indicated(self, at: _At, event: e.AuctionIndicated) -> None:
        row = rows.IndicationRow(
            *at,
            symbol=event.symbol,
            trading_state=event.auction,
            quantity=event.paired_qty,
            price=event.price,
        )
        self._add(tables.INDICATIONS, row)

    # --- money and shares ---

    def _booked(self, at: _At, event: e.AccountBooked) -> None:
        self._drop_summary(at, tables.BOOKINGS)
        row = rows.BookingRow(
            *at,
            number=event.number,
            account=event.account,
            reason=event.reason,
            amount=event.amount,
            symbol=event.symbol,
            quantity=event.quantity,
            cost=event.cost,
            cash=event.cash,
            position=event.position,
            reference=event.reference,
            note=event.note,
        )
        self._add(tables.BOOKINGS, row)

    def _shares_allocated(self, at: _At, event: e.SharesAllocated) -> None:
        row = rows.AllocationRow(
            *at,
            account=event.account,
            name=event.alloc_id,
            symbol=event.symbol,
            is_reversal=event.is_reversal,
            quantity=event.quantity,
            value=event.value,
        )
        self._add(tables.ALLOCATIONS, row)

    def _cash_adjusted(self, at: _At, event: e.CashAdjusted) -> None:
        row = rows.BookingRow(
            *at,
            number=0,
            account=event.account,
            reason=BookingReason.DEPOSIT if event.amount > 0 else BookingReason.WITHDRAWAL,
            amount=event.amount,
            symbol="",
            quantity=0,
            cost=0,
            cash=event.cash,
            position=0,
            reference=0,
            note="",
        )
        self._add(tables.BOOKINGS, row)
        self.memory.carry.summary_seq = at.event_seq

    def _action_applied(self, at: _At, event: e.CorporateActionApplied) -> None:
        self._drop_summary(at, tables.CORPORATE_ACTIONS)
        row = rows.CorporateActionRow(
            *at,
            symbol=event.symbol,
            action=event.action,
            into_symbol=event.into,
            new_shares=event.new_shares,
            old_shares=event.old_shares,
            cash_per_share=event.cash,
            price_before=event.price_before,
            price_after=event.price_after,
            paid=event.paid,
        )
        self._add(tables.CORPORATE_ACTIONS, row)

    def _dividend_corrected(self, at: _At, event: e.DividendCorrected) -> None:
        """A correction is stored as a further dividend, whose amount is the difference."""
        if event.cash == event.cash_before:
            return
        row = rows.CorporateActionRow(
            *at,
            symbol=event.symbol,
            action=ActionKind.DIVIDEND,
            into_symbol="",
            new_shares=0,
            old_shares=1,
            cash_per_share=event.cash - event.cash_before,
            price_before=event.price_before,
            price_after=event.price_after,
            paid=event.paid,
        )
        self._add(tables.CORPORATE_ACTIONS, row)

    def _shares_converted(self, at: _At, event: e.SharesConverted) -> None:
        if not event.keeps:
            action = ActionKind.MERGER
        elif event.new_shares:
            action = ActionKind.SPIN_OFF
        else:
            action = ActionKind.DIVIDEND
        row = rows.CorporateActionRow(
            *at,
            symbol=event.symbol,
            action=action,
            into_symbol=event.into,
            new_shares=event.new_shares,
            old_shares=event.old_shares,
            cash_per_share=event.cash * CASH_PER_UNIT,
            price_before=0,
            price_after=0,
            paid=event.paid,
        )
        self._add(tables.CORPORATE_ACTIONS, row)
        self.memory.carry.summary_seq = at.event_seq

    def _drop_summary(self, at: _At, table: Table) -> None:
        """Rules 3 and 4 have only CashAdjusted and SharesConverted. Under later rules the exact
        event directly follows them, and replaces their row."""
        previous_seq = at.event_seq - 1
        if previous_seq == self.memory.carry.summary_seq:
            is_summary = "number = 0" if table is tables.BOOKINGS else "price_before = 0"
            drop = f"DELETE FROM {table.name} WHERE event_seq = ? AND {is_summary}"
            self._changes.statements.append((drop, (previous_seq,)))

    def _balances_stated(self, at: _At, event: e.BalancesStated) -> None:
        """The balances of an account with many positions come in several events. All their rows
        have the number of the first one, by which readers join them."""
        carry = self.memory.carry
        account = event.account
        day = event.date  # a close after midnight still belongs to its trading date
        first_seq = at.event_seq
        market_value = 0
        if carry.balances and carry.balances[0] == account:
            _, first_seq, market_value = carry.balances
        positions = self._changes.rows[tables.POSITIONS]
        for symbol, quantity, cost, mark in event.positions:
            positions.append(
                rows.PositionRow(first_seq, day, account, symbol, quantity, cost, mark)
            )
            market_value += quantity * mark
        if event.remaining:
            carry.balances = account, first_seq, market_value
            return
        carry.balances = ()
        row = rows.BalanceRow(
            event_seq=first_seq,
            day=day,
            time_ns=at.time_ns,
            account=account,
            occasion=event.occasion,
            cash=event.cash,
            market_value=market_value,
            equity=event.cash + market_value,
        )
        self._add(tables.BALANCES, row)
        for amount in event.moved:
            moved = rows.MovedCashRow(first_seq, day, at.time_ns, account, amount)
            self._add(tables.MOVED_CASH, moved)

    def _statement_ended(self, at: _At, event: e.StatementEnded) -> None:
        if event.occasion != e.Occasion.CLOSING:
            return
        row = rows.CloseRow(*at, trading_date=event.date, number=event.day, accounts=event.accounts)
        self._add(tables.CLOSES, row)
        # Before the exchange has a time zone of its own, its dates need not be days of the store.
        zones = self.calendar.changes
        has_own_zone = bool(zones) and zones[0].since_ns < at.time_ns
        if has_own_zone and event.date < at.day:
            parameters = event.date, at.event_seq, at.event_seq
            self._changes.statements.append((_DATE_STATISTICS, parameters))

    def _date_started(self, at: _At, event: e.TradeDateStarted) -> None:
        """`changes_of` has taken its zones, and it only starts a day."""

    def _clearing_noted(self, at: _At, event: e.ClearingNoted) -> None:
        row = rows.NoteRow(
            *at,
            subject=storable(event.subject),
            operator=storable(event.operator),
            account=storable(event.account),
            asset=storable(event.asset),
            amount=clamped(int(event.amount)),
            # The reconciliation parses the content, so unlike other texts it is not cut.
            content=event.text if event.text.isprintable() else storable(event.text),
        )
        self._add_unchanged(tables.NOTES, row)

    # --- members and the exchange ---

    def _accounts_defined(self, at: _At, event: e.AccountsDefined) -> None:
        # The key of the table admits one row for an account that the event names twice.
        defined = {account: (firm, kind) for account, firm, kind, *_ in event.accounts}
        for account, (firm, account_type) in defined.items():
            self._firms[account] = storable(firm)
            self._add(tables.ACCOUNT_HISTORY, rows.AccountRow(*at, account, firm, account_type))
        self._forget_answers()

    def _sessions_defined(self, at: _At, event: e.SessionsDefined) -> None:
        for session, account in dict(event.sessions).items():
            self.memory.accounts[session] = account
            self._add(tables.SESSIONS, rows.SessionRow(*at, session, account))
        self._forget_answers()

    def _mandates_started(self, at: _At, event: e.MandatesStarted) -> None:
        for session, account in event.mandates:
            self.memory.mandates.add((session, account))
            self._add(tables.MANDATES, rows.MandateRow(*at, session, account, is_active=1))
        self._forget_answers()

    def _mandates_ended(self, at: _At, event: e.MandatesEnded) -> None:
        for session, account in event.mandates:
            self.memory.mandates.discard((session, account))
            self._add(tables.MANDATES, rows.MandateRow(*at, session, account, is_active=0))
        self._forget_answers()

    def _session_opened(self, at: _At, event: e.SessionOpened) -> None:
        session = event.owner
        gateway = storable(event.gateway_id)
        source_address = storable(event.address)
        self.memory.logons[session] = gateway, source_address
        self._add(tables.LOGONS, rows.LogonRow(*at, session, gateway, source_address))
        self._forget_answers()

    def _mark_rules_set(self, at: _At, event: MarkRulesSet) -> None:
        self._add(tables.MARK_RULES, rows.MarkRulesRow(*at, event.min_value))

    def _closing_prices_stated(self, at: _At, event: ClosingPricesStated) -> None:
        on_its_date = at._replace(day=event.date)
        for symbol, price, *_ in event.prices:
            self._add(tables.CLOSING_PRICES, rows.ClosingPriceRow(*on_its_date, symbol, price))

    def _identifiers_set(self, at: _At, event: e.IdentifiersSet) -> None:
        # The key of the table admits one row for a field that the event sets twice.
        settings = {(scope, name, key): value for scope, name, key, value, *_ in event.rows}
        for (scope, name, key), value in settings.items():
            row = rows.IdentifierRow(
                *at, from_date=event.date, scope=scope, name=name, field=key, setting=value
            )
            self._add(tables.IDENTIFIERS, row)

    def _restored(self, at: _At, event: e.ExchangeRestored) -> None:
        self._add(tables.RESTORES, rows.RestoreRow(*at, event.is_rescue, event.last_event_seq))


def _event_row(
    at: _At,
    event: e.OrderFields,
    changed_qty: int = 0,
    orig_cl_ord_id: str = "",
    reason: int = 0,
    cause: str = "",
    terms: str = "",
) -> rows.OrderEventRow:
    """The nodes have checked all fields of an accepted order, except for its client order ID."""
    return rows.OrderEventRow(
        *at,
        event.order_id,
        event.kind,
        event.account,
        event.symbol,
        storable(event.cl_ord_id),
        event.side,
        event.order_type,
        event.time_in_force,
        event.quantity,
        event.price,
        event.cum_qty,
        event.leaves_qty,
        event.cum_value,
        event.ord_status,
        changed_qty,
        orig_cl_ord_id,
        reason,
        cause,
        terms,
    )


def _order_row(order: _Order, latest: rows.OrderEventRow) -> rows.OrderRow:
    """In the row of an earlier order, an empty `cl_ord_id`, `reason` or `terms` keeps the stored
    value (ORDER_CHANGES)."""
    entered = order.entered
    origin = order.origin
    return rows.OrderRow(
        latest.order_id,
        entered.day,
        entered.event_seq,
        entered.time_ns,
        order.session,
        order.firm,
        order.account,
        order.symbol,
        order.first_cl_ord_id,
        origin.gateway,
        origin.source_address,
        origin.user_name,
        origin.capacity,
        origin.parties,
        int(order.is_whole),
        order.cl_ord_id or "",
        latest.side,
        latest.order_type,
        latest.time_in_force,
        latest.quantity,
        latest.price,
        latest.cum_qty,
        latest.leaves_qty,
        latest.cum_value,
        latest.ord_status,
        order.reason,
        order.terms,
        latest.event_seq,
        latest.time_ns,
    )


def _trade_row(first: rows.ExecutionRow, second: rows.ExecutionRow) -> rows.TradeRow:
    buy, sell = (second, first) if second.side == BUY else (first, second)
    if buy.liquidity in REMOVING:
        aggressor_side = int(BUY)
    elif sell.liquidity in REMOVING:
        aggressor_side = int(SELL)
    else:  # in an auction, neither side has taken liquidity
        aggressor_side = 0
    return rows.TradeRow(
        match_number=second.match_number,
        day=second.day,
        event_seq=first.event_seq,
        time_ns=second.time_ns,
        symbol=second.symbol,
        quantity=second.quantity,
        price=second.price,
        aggressor_side=aggressor_side,
        buy_event_seq=buy.event_seq,
        buy_order_id=buy.order_id,
        buy_account=buy.account,
        sell_event_seq=sell.event_seq,
        sell_order_id=sell.order_id,
        sell_account=sell.account,
    )


def _route_of_fill(
    at: _At, event: e.OrderExecutedAway | e.ExecutionBusted, exec_id: str
) -> rows.RouteRow:
    return rows.RouteRow(
        *at,
        kind=event.kind,
        child_id=event.child_id,
        venue=event.venue,
        order_id=event.order_id,
        symbol=event.symbol,
        quantity=event.last_qty,
        price=event.last_price,
        exec_id=exec_id,
    )


def bust_marks(match_number: int, *, is_busted: bool) -> list[tuple[str, Row]]:
    """The statements that set the flag of a trade and of its executions."""
    trade, flag = "FROM trades WHERE match_number = ?", f"SET is_busted = {is_busted:d}"
    sides = f"(SELECT buy_event_seq {trade}), (SELECT sell_event_seq {trade})"
    return [
        (f"UPDATE trades {flag} WHERE match_number = ?", (match_number,)),
        (f"UPDATE executions {flag} WHERE event_seq IN ({sides})", (match_number, match_number)),
    ]


def fill_mark(execution_seq: int, *, is_busted: bool) -> tuple[str, Row]:
    """The statement that sets the flag of a fill at another venue."""
    return f"UPDATE executions SET is_busted = {is_busted:d} WHERE event_seq = ?", (execution_seq,)


def _attributes_of_request(memo: bytes) -> str:
    *_, attributes = attributes_in(memo) or ("",)
    return attributes


def _safe(*row: int | str) -> Row:
    """The values as both databases can store and index them."""
    return tuple(storable(each) if isinstance(each, str) else clamped(int(each)) for each in row)


_Handler: TypeAlias = Callable[[Mapper, _At, Event], None]


def _on[E: EventRecord](
    event_class: Callable[..., E], method: Callable[[Mapper, _At, E], object]
) -> tuple[int, _Handler]:
    """An entry of the table of handlers, whose method mypy checks against the class."""

    def handle(mapper: Mapper, at: _At, event: Event) -> None:
        method(mapper, at, read_known(event_class, event))

    return kind_of(event_class), handle


_OF_ORDERS: Final = dict(
    [
        _on(e.OrderAccepted, Mapper._accepted),
        _on(e.OrderExecuted, Mapper._executed),
        _on(e.OrderExecutedAway, Mapper._executed_away),
        _on(e.OrderCanceled, Mapper._canceled),
        _on(e.OrderReplaced, Mapper._replaced),
        _on(e.ExecutionBusted, Mapper._busted),
        _on(e.OrderReduced, Mapper._reduced),
        _on(e.OrderModified, Mapper._modified),
        _on(e.OrderTriggered, Mapper._restate),
        _on(e.OrderActivated, Mapper._restate),
        _on(e.OrderAdjusted, Mapper._adjusted),
        _on(e.OrderRestated, Mapper._restated),
        _on(OrderDelayed, Mapper._restate),
        _on(OrderReleased, Mapper._restate),
    ]
)
_HANDLERS: Final = _OF_ORDERS | dict(
    [
        _on(e.OrderRejected, Mapper._rejected),
        _on(e.CancelRejected, Mapper._cancel_rejected),
        _on(e.LiquidationOrdered, Mapper._liquidation_ordered),
        _on(e.TradeBusted, Mapper._trade_busted),
        _on(e.InstrumentDayEnded, Mapper._instrument_day_ended),
        _on(e.AccountBooked, Mapper._booked),
        _on(e.CashAdjusted, Mapper._cash_adjusted),
        _on(e.CorporateActionApplied, Mapper._action_applied),
        _on(e.DividendCorrected, Mapper._dividend_corrected),
        _on(e.SharesConverted, Mapper._shares_converted),
        _on(e.BalancesStated, Mapper._balances_stated),
        _on(e.StatementEnded, Mapper._statement_ended),
        _on(e.SharesAllocated, Mapper._shares_allocated),
        _on(e.ClearingNoted, Mapper._clearing_noted),
        _on(e.AccountsDefined, Mapper._accounts_defined),
        _on(e.SessionsDefined, Mapper._sessions_defined),
        _on(e.MandatesStarted, Mapper._mandates_started),
        _on(e.MandatesEnded, Mapper._mandates_ended),
        _on(e.SessionOpened, Mapper._session_opened),
        _on(MarkRulesSet, Mapper._mark_rules_set),
        _on(ClosingPricesStated, Mapper._closing_prices_stated),
        _on(e.IdentifiersSet, Mapper._identifiers_set),
        _on(e.TradingAction, Mapper._trading_action),
        _on(e.AuctionIndicated, Mapper._auction_indicated),
        _on(e.ExchangeRestored, Mapper._restored),
        _on(e.TradeDateStarted, Mapper._date_started),
        _on(OrderRouted, Mapper._routed),
        _on(ChildRecalled, Mapper._recalled),
        _on(ChildEnded, Mapper._child_ended),
        _on(VenueReportRefused, Mapper._report_refused),
    ]
)
KINDS: Final = frozenset(_HANDLERS)
"""The events that the store reads."""
