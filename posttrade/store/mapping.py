"""Turns events into rows. Pure: the same events give the same rows, however they are divided."""

from __future__ import annotations

import weakref
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from functools import partial
from typing import Any, Final

from replicated_exchange import native
from replicated_exchange.cluster.codec import pack
from replicated_exchange.cluster.reader import ReadBatch
from replicated_exchange.matching.types import BUY, SELL
from replicated_exchange.native.events import NumberedEvents, unpack
from replicated_exchange.oms import events as e
from replicated_exchange.oms.accounts.corporate_action_entitlements import CASH_PER_UNIT, ActionKind
from replicated_exchange.oms.accounts.limits import clamped
from replicated_exchange.oms.attribution import FIX_MEMO
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.events import BookingReason, Event, EventKind, OrdStatus
from replicated_exchange.oms.events.codes import REMOVING
from replicated_exchange.oms.events.marks import ClosingPricesStated, MarkRulesSet
from replicated_exchange.oms.events.routing import (
    ChildEnded,
    ChildRecalled,
    OrderRouted,
    VenueReportRefused,
)
from replicated_exchange.oms.events.table import EVENT_TYPES, FILLS
from replicated_exchange.oms.sources import EXCHANGE, source_of
from replicated_exchange.posttrade.dates import ZoneChanges, changes_in, with_changes
from replicated_exchange.posttrade.store import schema as tables
from replicated_exchange.posttrade.store.database import Row
from replicated_exchange.posttrade.store.packed_rows import PackedRows
from replicated_exchange.posttrade.store.schema import Table
from replicated_exchange.posttrade.store.values import (
    LONGEST_TEXT,
    attributes_in,
    capacity_and_parties,
    detail,
    storable,
    terms_text,
)

_ACCEPTED: Final = int(EventKind.ORDER_ACCEPTED)
_EXECUTED: Final = int(EventKind.ORDER_EXECUTED)
_AWAY: Final = int(EventKind.ORDER_EXECUTED_AWAY)
_CANCELED: Final = int(EventKind.ORDER_CANCELED)
_REPLACED: Final = int(EventKind.ORDER_REPLACED)
_BUSTED: Final = int(EventKind.EXECUTION_BUSTED)
_REDUCED: Final = int(EventKind.ORDER_REDUCED)
_ADJUSTED: Final = int(EventKind.ORDER_ADJUSTED)
KEEP_THE_NAME: Final = (_BUSTED, _AWAY)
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
_CHANGED_QTY: Final = {
    _ACCEPTED: "",
    **dict.fromkeys(FILLS, "last_qty"),
    _CANCELED: "canceled_qty",
    _REPLACED: "",
    _BUSTED: "last_qty",
    _REDUCED: "canceled_qty",
    int(EventKind.ORDER_MODIFIED): "canceled_qty",
    int(EventKind.ORDER_TRIGGERED): "",
    int(EventKind.ORDER_ACTIVATED): "",
    _ADJUSTED: "",
    int(EventKind.ORDER_RESTATED): "shown_qty",
    int(EventKind.ORDER_DELAYED): "",
    int(EventKind.ORDER_RELEASED): "",
}
"""The events that state an order again, and the field of each that is `changed_qty`."""


def _place(kind: int, name: str) -> int:
    return int(EVENT_TYPES[kind].tuple_class._fields.index(name)) if name else 0


_PLACES: Final = {
    kind: (_place(kind, name), _place(kind, "terms")) for kind, name in _CHANGED_QTY.items()
}
_MEMO_OF_CANCEL: Final = _place(_CANCELED, "memo")
_FEE: Final = _place(_EXECUTED, "fee")
_NO_LOGON: Final = ("", "")
_NOT_KNOWN: Final = ("", "", "", "", "", 0)
"""The columns from `gateway` to `is_whole` of an order whose entry the store has not seen."""
ANSWERED_BYTES_MAX: Final = 1 << 20
"""The core keeps answers for later writes until their questions have this size."""
_PACKED_TABLES: Final = (
    *(tables.ORDER_EVENTS, tables.ORDERS, tables.EXECUTIONS, tables.TRADES),
    *(tables.ORDER_ATTRIBUTES, tables.REQUEST_PARTIES, tables.CANCEL_REJECTS),
)


class _Question(IntEnum):
    """Question in native/src/records/order_rows.c."""

    FIRM, ORIGIN, ATTRIBUTES, REQUEST_ATTRIBUTES, PARTIES, REJECTED_HOLDER = range(6)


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
        self.memory, self.calendar = memory, calendar
        self._firms = {**firms, **memory.firms}
        self._midnight_ns = 0
        self._changes = Changes()
        self._core: native.core.OrderRows | None = None
        self._heads: dict[int, Row] = {}
        """The columns up to `is_whole` of the orders that Python has taken in this write."""
        self._answered_bytes = 0
        if native.IS_COMPILED:  # the collector would not see a cycle through the core
            answer = partial(Mapper._answer, weakref.proxy(self))
            self._core = native.core.OrderRows(answer, self._heads)

    def follow(self, zone_changes: ZoneChanges | None) -> None:
        calendar = with_changes(self.calendar, zone_changes)
        if calendar is not self.calendar:
            self.calendar, self._midnight_ns = calendar, 0

    def changes_of(self, batches: Sequence[ReadBatch]) -> Changes:
        """Events of other kinds than KINDS are ignored. After an exception, use a new mapper.

        Of packed events, the core takes the frequent ones. Once Python has taken an event of an
        order, it also takes the later ones, as if they came in the next write.
        """
        self.follow(changes_in(batches))
        changes = self._changes = Changes()
        heads = self._heads
        latest: dict[int, Row] = {}  # rows of order_events
        naming: dict[int, Row] = {}  # the rows of `latest` that KEEP_THE_NAME has followed
        reasons: dict[int, int] = {}
        all_terms: dict[int, str] = {}
        add_event = changes.rows[tables.ORDER_EVENTS].append
        day, last_seq, last_ns = self.memory.day, 0, 0
        for _, time_ns, events, _, _ in batches:
            left: Iterable[tuple[int, Event]] = events
            if type(events) is NumberedEvents:
                if (place := self._take_frequent(time_ns, events, 0)) == len(events):
                    continue
                left = events.left_from(place, partial(self._take_frequent, time_ns))
            for seq, event in left:
                kind = event[0]
                if kind not in KINDS:
                    continue
                last_seq, last_ns = seq, time_ns
                if time_ns >= self._midnight_ns:
                    day = self._start_day(seq, time_ns)
                if kind not in _PLACES:
                    _OTHERS[kind](self, (seq, day, time_ns), _named(event))
                    continue
                # Nearly all events pass here, so their fields are read by index.
                name, order_id = event[2], event[3]
                if not name.isprintable() or len(name) > LONGEST_TEXT:
                    name = storable(name)
                changed_at, terms_at = _PLACES[kind]
                former_name, reason, cause, terms = "", 0, "", ""
                if len(event) > terms_at and event[terms_at]:
                    has_link = len(event) > terms_at + 1 and kind != _AWAY
                    link = tuple(_named(event).link) if has_link else ()
                    terms = all_terms[order_id] = terms_text(tuple(event[terms_at]), link)
                if kind == _ACCEPTED:
                    heads[order_id] = self._entered(seq, day, time_ns, event, name)
                elif order_id not in heads:
                    heads[order_id] = self._entered_earlier(seq, time_ns, event)
                if kind == _EXECUTED:
                    self._executed(seq, day, time_ns, event, name)
                elif kind == _CANCELED:
                    former_name = storable(event[16])
                    reason = reasons[order_id] = event[18]
                    if len(event) > _MEMO_OF_CANCEL:
                        self._request_parties((seq, day, time_ns), event[1], event[_MEMO_OF_CANCEL])
                elif kind == _REPLACED:
                    former_name = storable(event[16])
                    if len(event) > 17 and event[17][:1] == b"U":  # the memo of an OUCH Replace
                        cause = NEW_PRIORITY
                    elif len(event) > 17:
                        self._request_parties((seq, day, time_ns), event[1], event[17])
                elif kind in KEEP_THE_NAME:
                    record = self._executed_away if kind == _AWAY else self._busted
                    record((seq, day, time_ns), _named(event), name)
                    if order_id in latest and latest[order_id][4] not in KEEP_THE_NAME:
                        naming[order_id] = latest[order_id]
                elif kind == _REDUCED and _named(event).prevented:
                    cause = SELF_TRADE_PREVENTION
                elif kind == _REDUCED and _named(event).link:
                    cause, reason = WITH_ITS_LIST, _named(event).reason or reason
                elif kind == _ADJUSTED:
                    cause = ADJUSTMENTS[_named(event).cause]
                row = latest[order_id] = (
                    seq, day, time_ns, order_id, kind, event[4], event[5], name, *event[6:15],
                    changed_at and event[changed_at], former_name, reason, cause, terms,
                )  # fmt: skip
                add_event(row)
        new_orders = changes.rows[tables.ORDERS]
        for order_id, head in heads.items():
            row = latest[order_id]
            named = naming.get(order_id) if row[4] in KEEP_THE_NAME else row
            if named is None:
                name = ""
                changes.statements.append((_NAME_NEW_ROW, head[:2]))
            else:  # the event of a requested cancel has the name of the request
                name = named[18] or named[7] if named[4] == _CANCELED else named[7]
            end = reasons.get(order_id, 0), all_terms.get(order_id, ""), row[0], row[2]
            order = head + (name,) + row[8:17] + end  # noqa: RUF005
            (new_orders if head[-1] else changes.earlier_orders).append(order)
        if last_seq:
            changes.last_event = max(changes.last_event or (0, 0), (last_seq, last_ns))
        self._finish_frequent()
        return changes

    def _start_day(self, seq: int, time_ns: int) -> int:
        memory, day = self.memory, self.calendar.date_of(time_ns)
        self._midnight_ns = self.calendar.bounds(day)[1]
        if day > memory.day:
            memory.day, memory.first_day = day, memory.first_day or day
            self._add(tables.DAYS, day, seq, time_ns)
        return memory.day

    def _add(self, table: Table, *row: int | str) -> None:
        self._changes.rows[table].append(_safe(*row))

    # --- the compiled core ---

    def _take_frequent(self, time_ns: int, events: NumberedEvents, place: int) -> int:
        """Return the place of the next event for Python. It gets those that start a day, the first
        order of a day, and the events that continue another one."""
        memory, carry = self.memory, self.memory.carry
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

    def _forget_answers(self) -> None:
        if self._core is not None:
            self._core.forget()
        self._answered_bytes = 0

    def _finish_frequent(self) -> None:
        self._heads.clear()
        if self._answered_bytes > ANSWERED_BYTES_MAX:
            self._forget_answers()
        if self._core is not None:
            *of_tables, earlier = self._core.finish()
            found = zip(_PACKED_TABLES, of_tables, strict=True)
            self._changes.packed_rows = {table: PackedRows(data) for table, data in found if data}
            self._changes.packed_earlier_orders = PackedRows(earlier) if earlier else None

    # --- orders ---

    def _entered(self, seq: int, day: int, time_ns: int, event: Event, name: str) -> Row:
        memory, session, order_id, account = self.memory, event[1], event[3], event[4]
        if not memory.order_days or memory.order_days[-1] != day:
            memory.order_days.append(day)
            memory.first_order_ids.append(order_id)
            self._add(tables.ORDER_DAYS, day, seq, order_id)
        firm = self._firms.get(account, "")
        memo = event[16] if len(event) > 16 else b""
        origin = self._origin(session, event[2], memo)
        if memo:
            self._attributes((seq, day, time_ns), memo)
        return (order_id, day, seq, time_ns, session, firm, account, event[5], name, *origin, 1)

    def _attributes(self, at: Row, memo: bytes) -> None:
        if memo[:1] == FIX_MEMO and (found := attributes_in(memo)) is not None:
            self._add(tables.ORDER_ATTRIBUTES, *at, *found)

    def _request_parties(self, at: Row, session: str, memo: bytes) -> None:
        if memo[:1] == FIX_MEMO:
            _, parties = capacity_and_parties(memo)
            row = (*at, session, parties, _attributes_of_request(memo))
            self._changes.rows[tables.REQUEST_PARTIES].append(row)

    def _origin(self, session: str, name: str, memo: bytes) -> Row:
        """The columns from `gateway` to `parties`."""
        carry = self.memory.carry
        if carry.liquidation:
            liquidation, carry.liquidation = carry.liquidation, ()
            if tuple(liquidation) == (session, name):
                return (*EXCHANGE, "", "")
        logon = self.memory.logons.get(session, _NO_LOGON)
        if not memo:
            return (*logon, "", "", "")
        if (source := source_of(memo)) is not None:
            return (*map(storable, source), *capacity_and_parties(memo))
        return (*logon, "", *capacity_and_parties(memo))

    def _entered_earlier(self, seq: int, time_ns: int, event: Event) -> Row:
        """The row is inserted only if the order is older than the store, in its first day."""
        memory, order_id, account = self.memory, event[3], event[4]
        place = bisect_right(memory.first_order_ids, order_id)
        day = memory.order_days[place - 1] if place else memory.first_day
        name = storable(event[16] or event[2] if event[0] in (_CANCELED, _REPLACED) else event[2])
        firm = self._firms.get(account, "")
        return (order_id, day, seq, time_ns, event[1], firm, account, event[5], name, *_NOT_KNOWN)

    def listed(self, seq: int, time_ns: int, order: Event) -> Row:
        """The row of an open order of the nodes, as of this event."""
        terms, link = _named(order).terms, _named(order).link
        state = storable(order[2]), *order[6:15], 0, terms_text(tuple(terms), tuple(link))
        return (*self._entered_earlier(seq, time_ns, order), *state, seq, time_ns)

    def _rejected(self, at: Row, order: e.OrderRejected) -> None:
        """The event of a duplicate describes the original order, which must not change."""
        seq, day, time_ns = at
        name = order.cl_ord_id
        if order.order_id and isinstance(order.found, str):
            name = order.found or name
        asked = order.side, order.order_type, order.time_in_force, order.quantity, order.price
        state = name, *asked, 0, 0, 0, OrdStatus.REJECTED
        terms = terms_text(tuple(order.terms), tuple(order.link))
        names = order.account, order.symbol
        failed = f" ({order.failed_order})" if order.failed_order else ""
        why = order.reason, detail(order.found, order.limit) + failed
        self._add(tables.ORDER_EVENTS, *at, -seq, order.kind, *names, *state, 0, "", *why, terms)
        whose = order.owner, *self._holder_of_rejected(order.owner, order.account)
        head = _safe(-seq, day, seq, time_ns, *whose, order.symbol, name)
        origin = self._origin(order.owner, order.cl_ord_id, order.memo)
        self._attributes(at, order.memo)
        row = (*head, *origin, 1, *_safe(*state, order.reason), terms, seq, time_ns)
        self._changes.rows[tables.ORDERS].append(row)

    def _holder_of_rejected(self, session: str, sent_account: str) -> tuple[str, str]:
        """The firm and the account. The client has perhaps sent none, or that of another."""
        account = sent_account
        if (session, account) not in self.memory.mandates:
            account = self.memory.accounts.get(session, account)
        return self._firms.get(account, ""), account

    def _cancel_rejected(self, at: Row, event: e.CancelRejected) -> None:
        whose = event.order_id, event.owner, event.account, event.symbol
        asked = event.cl_ord_id, event.orig_cl_ord_id, event.response_to
        why = event.reason, detail(event.found, event.limit)
        self._add(tables.CANCEL_REJECTS, *at, *whose, *asked, *why)
        self._request_parties(at, storable(event.owner), event.memo)

    def _liquidation_ordered(self, at: Row, event: e.LiquidationOrdered) -> None:
        self.memory.carry.liquidation = event.owner, event.cl_ord_id

    # --- other venues ---

    def _routed(self, at: Row, child: OrderRouted) -> None:
        asked = child.order_id, child.symbol, child.quantity, child.price
        self._add(tables.ROUTES, *at, child.kind, child.child_id, child.venue, *asked, "", "")

    def _executed_away(self, at: Row, fill: e.OrderExecutedAway, name: str) -> None:
        """An execution without a trade."""
        whose = fill.order_id, fill.owner, self._firms.get(fill.account, ""), fill.account
        shares = fill.last_qty, fill.last_price
        rest = fill.symbol, name, fill.side, *shares, fill.liquidity, fill.fee, 0, fill.venue
        self._changes.rows[tables.EXECUTIONS].append((*at, 0, *whose, *rest))
        child = fill.kind, fill.child_id, fill.venue, fill.order_id, fill.symbol
        self._add(tables.ROUTES, *at, *child, *shares, fill.exec_id, "")

    def _recalled(self, at: Row, child: ChildRecalled) -> None:
        self._add(tables.ROUTES, *at, child.kind, child.child_id, child.venue, 0, "", 0, 0, "", "")

    def _child_ended(self, at: Row, child: ChildEnded) -> None:
        rest = child.order_id, "", child.returned_qty, 0, "", ""
        self._add(tables.ROUTES, *at, child.kind, child.child_id, child.venue, *rest)

    def _report_refused(self, at: Row, report: VenueReportRefused) -> None:
        rest = 0, "", report.quantity, report.price, report.exec_id, report.problem
        self._add(tables.ROUTES, *at, report.kind, report.child_id, report.venue, *rest)

    # --- trades ---

    def _executed(self, seq: int, day: int, time_ns: int, event: Event, name: str) -> None:
        _, session, _, order_id, account, symbol, side = event[:7]
        quantity, price, number, liquidity = event[16:20]
        fee, firm = event[_FEE] if len(event) > _FEE else 0, self._firms.get(account, "")
        row = (
            seq, day, time_ns, number, order_id, session, firm, account, symbol, name, side,
            quantity, price, liquidity, fee, 0, "",
        )  # fmt: skip
        rows, carry = self._changes.rows, self.memory.carry
        rows[tables.EXECUTIONS].append(row)
        first = carry.first_side
        if not first or first[3] != number:
            carry.first_side = row
            return
        carry.first_side = ()
        buy, sell = (row, first) if side == BUY else (first, row)
        aggressor = BUY if buy[13] in REMOVING else SELL if sell[13] in REMOVING else 0
        trade = (
            number, day, first[0], time_ns, symbol, quantity, price, int(aggressor),
            buy[0], buy[4], buy[7], sell[0], sell[4], sell[7], 0,
        )  # fmt: skip
        rows[tables.TRADES].append(trade)

    def _trade_busted(self, at: Row, event: e.TradeBusted) -> None:
        self.memory.carry.bust_reason = storable(event.reason)
        self._changes.statements += bust_marks(event.match_number, is_busted=True)

    def _busted(self, at: Row, side: e.ExecutionBusted, name: str) -> None:
        trade = side.match_number, side.execution_seq
        order = side.order_id, side.owner, side.account, side.symbol, name, side.side
        amounts = side.last_qty, side.last_price, side.fee
        reason = self.memory.carry.bust_reason
        if side.venue:
            reason = FILL_CORRECTED if side.is_corrected else FILL_BUSTED
            child = side.kind, side.child_id, side.venue, side.order_id, side.symbol
            self._add(tables.ROUTES, *at, *child, *amounts[:2], "", "")
            self._changes.statements.append(fill_mark(side.execution_seq, is_busted=True))
        self._add(tables.BUSTS, *at, *trade, *order, *amounts, reason)

    def _instrument_day_ended(self, at: Row, day: e.InstrumentDayEnded) -> None:
        prices = day.open_price, day.high_price, day.low_price, day.last_price
        sums = day.volume, day.value, day.trade_count
        self._add(tables.INSTRUMENT_DAYS, *at, day.symbol, *prices, *sums)

    def _trading_action(self, at: Row, event: e.TradingAction) -> None:
        self._add(tables.PHASES, *at, event.symbol, event.trading_state)

    def _auction_indicated(self, at: Row, event: e.AuctionIndicated) -> None:
        result = event.auction, event.paired_qty, event.price
        self._add(tables.INDICATIONS, *at, event.symbol, *result)

    # --- money and shares ---

    def _booked(self, at: Row, booking: e.AccountBooked) -> None:
        self._drop_summary(at, tables.BOOKINGS)
        self._add(tables.BOOKINGS, *at, *booking[2:])

    def _shares_allocated(self, at: Row, event: e.SharesAllocated) -> None:
        names = event.account, event.alloc_id, event.symbol
        self._add(tables.ALLOCATIONS, *at, *names, event.is_reversal, event.quantity, event.value)

    def _cash_adjusted(self, at: Row, event: e.CashAdjusted) -> None:
        reason = BookingReason.DEPOSIT if event.amount > 0 else BookingReason.WITHDRAWAL
        booking = 0, event.account, reason, event.amount, "", 0, 0, event.cash, 0, 0, ""
        self._add(tables.BOOKINGS, *at, *booking)
        self.memory.carry.summary_seq = at[0]

    def _action_applied(self, at: Row, action: e.CorporateActionApplied) -> None:
        self._drop_summary(at, tables.CORPORATE_ACTIONS)
        terms = action.into, action.new_shares, action.old_shares, action.cash
        effect = action.price_before, action.price_after, action.paid
        self._add(tables.CORPORATE_ACTIONS, *at, action.symbol, action.action, *terms, *effect)

    def _dividend_corrected(self, at: Row, event: e.DividendCorrected) -> None:
        if more := event.cash - event.cash_before:
            terms = event.symbol, ActionKind.DIVIDEND, "", 0, 1, more
            effect = event.price_before, event.price_after, event.paid
            self._add(tables.CORPORATE_ACTIONS, *at, *terms, *effect)

    def _shares_converted(self, at: Row, event: e.SharesConverted) -> None:
        keeping = ActionKind.SPIN_OFF if event.new_shares else ActionKind.DIVIDEND
        action = keeping if event.keeps else ActionKind.MERGER
        terms = event.into, event.new_shares, event.old_shares, event.cash * CASH_PER_UNIT
        self._add(tables.CORPORATE_ACTIONS, *at, event.symbol, action, *terms, 0, 0, event.paid)
        self.memory.carry.summary_seq = at[0]

    def _drop_summary(self, at: Row, table: Table) -> None:
        """Rules 3 and 4 have only CashAdjusted and SharesConverted. Under later rules the exact
        event directly follows them, and replaces their row."""
        if (seq := at[0] - 1) == self.memory.carry.summary_seq:
            is_summary = "number = 0" if table is tables.BOOKINGS else "price_before = 0"
            drop = f"DELETE FROM {table.name} WHERE event_seq = ? AND {is_summary}"
            self._changes.statements.append((drop, (seq,)))

    def _balances_stated(self, at: Row, part: e.BalancesStated) -> None:
        carry, (seq, _, time_ns), value = self.memory.carry, at, 0
        if carry.balances and carry.balances[0] == part.account:
            _, seq, value = carry.balances
        rows = self._changes.rows[tables.POSITIONS]
        for symbol, quantity, cost, mark in part.positions:
            rows.append((seq, part.date, part.account, symbol, quantity, cost, mark))
            value += quantity * mark
        carry.balances = (part.account, seq, value) if part.remaining else ()
        if not part.remaining:
            sums = part.cash, value, part.cash + value
            self._add(tables.BALANCES, seq, part.date, time_ns, part.account, part.occasion, *sums)
            for amount in part.moved:
                self._add(tables.MOVED_CASH, seq, part.date, time_ns, part.account, amount)

    def _statement_ended(self, at: Row, event: e.StatementEnded) -> None:
        if event.occasion == e.Occasion.CLOSING:
            self._add(tables.CLOSES, *at, event.date, event.day, event.accounts)
            seq, day, time_ns = at
            zones = self.calendar.changes
            if event.date < day and zones and zones[0].since_ns < time_ns:
                self._changes.statements.append((_DATE_STATISTICS, (event.date, seq, seq)))

    def _date_started(self, at: Row, event: e.TradeDateStarted) -> None:
        """`changes_of` has taken its zones, and it only starts a day."""

    def _clearing_noted(self, at: Row, note: e.ClearingNoted) -> None:
        """Unlike other texts, the content is not cut."""
        head = _safe(*at, note.subject, note.operator, note.account, note.asset, note.amount)
        content = note.text if note.text.isprintable() else storable(note.text)
        self._changes.rows[tables.NOTES].append((*head, content))

    # --- members and the exchange ---

    def _accounts_defined(self, at: Row, event: e.AccountsDefined) -> None:
        types = {account: (firm, kind) for account, firm, kind, *_ in event.accounts}
        for account, (firm, kind) in types.items():
            self._firms[account] = storable(firm)
            self._add(tables.ACCOUNT_HISTORY, *at, account, firm, kind)
        self._forget_answers()

    def _sessions_defined(self, at: Row, event: e.SessionsDefined) -> None:
        for session, account in dict(event.sessions).items():
            self.memory.accounts[session] = account
            self._add(tables.SESSIONS, *at, session, account)
        self._forget_answers()

    def _mandates_changed(self, at: Row, event: e.MandatesStarted | e.MandatesEnded) -> None:
        is_active, mandates = event.kind == EventKind.MANDATES_STARTED, self.memory.mandates
        for session, account in event.mandates:
            (mandates.add if is_active else mandates.discard)((session, account))
            self._add(tables.MANDATES, *at, session, account, int(is_active))
        self._forget_answers()

    def _session_opened(self, at: Row, event: e.SessionOpened) -> None:
        logon = storable(event.gateway_id), storable(event.address)
        self.memory.logons[event.owner] = logon
        self._add(tables.LOGONS, *at, event.owner, *logon)
        self._forget_answers()

    def _mark_rules_set(self, at: Row, event: MarkRulesSet) -> None:
        self._add(tables.MARK_RULES, *at, event.min_value)

    def _closing_prices_stated(self, at: Row, event: ClosingPricesStated) -> None:
        seq, _, time_ns = at
        for symbol, price, *_ in event.prices:
            self._add(tables.CLOSING_PRICES, seq, event.date, time_ns, symbol, price)

    def _identifiers_set(self, at: Row, event: e.IdentifiersSet) -> None:
        for key, value in {tuple(row[:3]): row[3] for row in event.rows}.items():
            self._add(tables.IDENTIFIERS, *at, event.date, *key, value)

    def _restored(self, at: Row, event: e.ExchangeRestored) -> None:
        self._add(tables.RESTORES, *at, event.is_rescue, event.last_event_seq)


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
    """For rare rows, whose values may have passed no rule."""
    return tuple(storable(each) if isinstance(each, str) else clamped(int(each)) for each in row)


def _named(event: Event) -> Any:
    """Unlike `decode`, this drops the fields that a later release has added."""
    kind = EVENT_TYPES[event[0]].tuple_class
    return kind(*event[: len(kind._fields)])


_OTHERS: Final[dict[int, Callable[[Mapper, Row, Any], None]]] = {
    EventKind.ORDER_REJECTED: Mapper._rejected,
    EventKind.CANCEL_REJECTED: Mapper._cancel_rejected,
    EventKind.LIQUIDATION_ORDERED: Mapper._liquidation_ordered,
    EventKind.TRADE_BUSTED: Mapper._trade_busted,
    EventKind.INSTRUMENT_DAY_ENDED: Mapper._instrument_day_ended,
    EventKind.ACCOUNT_BOOKED: Mapper._booked,
    EventKind.CASH_ADJUSTED: Mapper._cash_adjusted,
    EventKind.CORPORATE_ACTION_APPLIED: Mapper._action_applied,
    EventKind.DIVIDEND_CORRECTED: Mapper._dividend_corrected,
    EventKind.SHARES_CONVERTED: Mapper._shares_converted,
    EventKind.BALANCES_STATED: Mapper._balances_stated,
    EventKind.STATEMENT_ENDED: Mapper._statement_ended,
    EventKind.SHARES_ALLOCATED: Mapper._shares_allocated,
    EventKind.CLEARING_NOTED: Mapper._clearing_noted,
    EventKind.ACCOUNTS_DEFINED: Mapper._accounts_defined,
    EventKind.SESSIONS_DEFINED: Mapper._sessions_defined,
    EventKind.MANDATES_STARTED: Mapper._mandates_changed,
    EventKind.MANDATES_ENDED: Mapper._mandates_changed,
    EventKind.SESSION_OPENED: Mapper._session_opened,
    EventKind.MARK_RULES_SET: Mapper._mark_rules_set,
    EventKind.CLOSING_PRICES_STATED: Mapper._closing_prices_stated,
    EventKind.IDENTIFIERS_SET: Mapper._identifiers_set,
    EventKind.TRADING_ACTION: Mapper._trading_action,
    EventKind.AUCTION_INDICATED: Mapper._auction_indicated,
    EventKind.EXCHANGE_RESTORED: Mapper._restored,
    EventKind.TRADE_DATE_STARTED: Mapper._date_started,
    EventKind.ORDER_ROUTED: Mapper._routed,
    EventKind.CHILD_RECALLED: Mapper._recalled,
    EventKind.CHILD_ENDED: Mapper._child_ended,
    EventKind.VENUE_REPORT_REFUSED: Mapper._report_refused,
}
KINDS: Final = frozenset(map(int, (*_PLACES, *_OTHERS)))
"""The events that the store reads."""
