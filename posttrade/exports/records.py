"""Reads the store as records that each say everything about one event of an order or a book.

An event in the store states only the quantities and the price of its order. The reader adds the
order's origin, terms, priority and displayed shares as they were at that event. It remembers a
bounded number of orders, and reads the earlier events of any other order again.
"""

from __future__ import annotations

import heapq
import json
from collections import OrderedDict
from collections.abc import Iterator
from functools import lru_cache
from itertools import takewhile
from typing import Final, NamedTuple

from replicated_exchange.matching.types import MARKET, PEGGED, STOPS, TimeInForce
from replicated_exchange.oms.events import AdjustmentCause, Liquidity, TradingState
from replicated_exchange.oms.events import EventKind as Kind
from replicated_exchange.oms.events.table import FILLS
from replicated_exchange.oms.sources import EXCHANGE
from replicated_exchange.oms.terms import Instruction, Terms
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.reports.selection import NEVER_NS, SIDES, Selection, Store, among
from replicated_exchange.posttrade.store.database import Row
from replicated_exchange.posttrade.store.mapping import ADJUSTMENTS, NEW_PRIORITY
from replicated_exchange.posttrade.store.values import terms_in

REMEMBERED_ORDERS: Final = 100_000
NO_PHASE: Final = -1
ROLES: Final = {"client": 3, "decision": 122, "execution": 12}
"""The PartyRole(452) of each party that RTS 24 names."""
_NOT_DISPLAYED: Final = int(
    Instruction.HIDDEN | Instruction.ALL_OR_NONE | Instruction.MIDPOINT_BOOK
)
_NEVER_DISPLAYED: Final = (TimeInForce.IOC, TimeInForce.FOK, TimeInForce.AT_THE_CLOSE)
_AFTER_AUCTIONS: Final = (TradingState.TRADING, TradingState.CLOSED)
_OF_A_TRIGGERED_ORDER: Final = FILLS | {Kind.ORDER_TRIGGERED, Kind.ORDER_RESTATED}
_CAUSES: Final = {text: cause for cause, text in ADJUSTMENTS.items()}
_OF_CHILDREN: Final = (Kind.ORDER_ROUTED, Kind.CHILD_ENDED)
_USES_DISPLAYED_SHARES: Final = frozenset(
    {Liquidity.ADDED, Liquidity.AUCTION, Liquidity.OPENING_AUCTION, Liquidity.CLOSING_AUCTION}
)


class Request(NamedTuple):
    """A replace or a cancel that has named a party."""

    day: int
    time_ns: int
    parties: str
    attributes: str


class Origin(NamedTuple):
    """What is known of an order from its entry on. The texts are those of the store."""

    order_id: int = 0
    day: int = 0
    time_ns: int = 0
    is_whole: int = 0
    """0: the store does not have the entry, and `day` and `time_ns` are later."""
    session: str = ""
    firm: str = ""
    account: str = ""
    name: str = ""
    capacity: str = ""
    parties: str = ""
    restrictions: str = ""
    origination: int = 0
    attributes: str = ""
    is_forced: int = 0
    """1: the exchange has entered it for the account, and the session has only got its reports."""
    decision: Request | None = None
    execution: Request | None = None
    """These two are the latest requests that have named such a party."""

    def after(self, request: Request) -> Origin:
        roles = stated_parties(request.parties)
        named = {name: request for name in ("decision", "execution") if ROLES[name] in roles}
        return self._replace(**named)  # type: ignore[arg-type]


@lru_cache(maxsize=4_096)
def stated_parties(text: str) -> dict[int, tuple[str, str]]:
    """The PartyID(448) and its source by role, from a column `parties`."""
    return {each["role"]: (each["id"], each["source"]) for each in json.loads(text or "[]")}


class State(NamedTuple):
    """An order after an event. `order_type` is the type with which it was entered."""

    name: str = ""
    side: int = 0
    order_type: int = 0
    time_in_force: int = 0
    quantity: int = 0
    price: int = 0
    leaves_qty: int = 0
    terms: str = ""
    limit: int = 0
    """The member's limit. The `price` of a pegged order is the price that it follows."""
    shown_qty: int = 0
    """The shares that it displays in continuous trading."""
    priority_ns: int = 0
    priority_seq: int = 0
    awaits_trigger: bool = False
    busted_qty: int = 0
    """The shares that busts have taken off `quantity` since the member last stated it."""
    waits: bool = False
    """It is a triggered stop-loss that waits outside the book."""


class Record(NamedTuple):
    """`kind` is an EventKind, and `phase` a TradingState or NO_PHASE. A trading action and an
    auction's indication have no order. A rejected cancel has `response_to`, and an order if the
    exchange has found one."""

    kind: int
    event_seq: int
    day: int
    time_ns: int
    symbol: str
    phase: int
    origin: Origin = Origin()
    state: State = State()
    quantity: int = 0
    """The shares that were executed, canceled, busted or paired."""
    price: int = 0
    """That of an execution, a bust or an indication."""
    match_number: int = 0
    liquidity: int = 0
    is_busted: int = 0
    executed_ns: int = 0
    """For a bust, the time of the trade; 0 if the store does not have it."""
    reason: int = 0
    detail: str = ""
    response_to: int = 0
    added_qty: int = 0
    """The change of the order's total quantity, other than by a bust."""
    shown_qty: int = 0
    """The displayed shares. An order that was collected for the running auction has none."""
    venue: str = ""
    """With `child_id`, for a route, a fill elsewhere and the end of a child. `quantity` are then
    the shares that are sent, filled or returned."""
    child_id: int = 0

    @classmethod
    def from_json(cls, values: Row) -> Record:
        """Rebuild a record that has passed the port of the post-trade process."""
        if isinstance(values, cls):
            return values
        *entered, decision, execution = values[6]
        requests = (each and Request(*each) for each in (decision, execution))
        origin = Origin(*entered, *requests)
        return cls._make((*values[:6], origin, State(*values[7]), *values[8:]))


@lru_cache(maxsize=4_096)
def terms_of(text: str) -> Terms:
    return terms_in(text)[0]


def _is_held(text: str) -> bool:
    link = terms_in(text)[1]
    return link is not None and link.is_held != 0


_STATE: Final = (
    "e.kind, e.time_ns, e.cl_ord_id, e.side, e.order_type, e.time_in_force, e.quantity, e.price, "
    "e.leaves_qty, e.terms, e.changed_qty, e.detail, x.liquidity, e.event_seq"
)
_ORIGIN: Final = (
    "o.order_id, o.day, o.time_ns, o.is_whole, o.session, o.firm, o.account, o.first_cl_ord_id, "
    "o.capacity, o.parties, coalesce(a.restrictions, ''), coalesce(a.origination, 0), "
    f"coalesce(a.attributes, ''), CASE WHEN o.gateway = '{EXCHANGE.gateway}' THEN 1 ELSE 0 END"
)
_ATTRIBUTES: Final = "LEFT JOIN order_attributes AS a ON a.event_seq = o.event_seq"


_EXECUTION: Final = "LEFT JOIN executions AS x ON x.event_seq = e.event_seq"


class _StateRow(NamedTuple):
    """The columns _STATE, for a step that has no row in the store."""

    kind: int
    time_ns: int
    name: str
    side: int
    order_type: int
    time_in_force: int
    quantity: int
    price: int
    leaves_qty: int
    terms: str
    changed_qty: int
    detail: str
    liquidity: int
    event_seq: int


def _after(old: State, row: Row) -> State:
    """Apply the columns _STATE of an event. `old` is empty for the first that the store has."""
    kind, time_ns, name, side, order_type, time_in_force, quantity, price, leaves = row[:9]
    text, changed_qty, detail, liquidity, seq = row[9:]
    limit, shown, *priority, awaits_trigger, busted, waits = old[8:]
    is_first = not old.side
    if is_first or kind == Kind.ORDER_REPLACED:
        limit, busted = price, 0
    else:
        text = text or old.terms
    if kind == Kind.EXECUTION_BUSTED:
        busted += changed_qty * bool(leaves) if is_first else old.quantity - quantity
    elif kind == Kind.ORDER_EXECUTED_AWAY and not is_first:  # a corrected fill adds its shares
        busted -= quantity - old.quantity
    terms = terms_of(text)
    if is_first or kind == Kind.ORDER_TRIGGERED:
        awaits_trigger = order_type in STOPS and kind not in _OF_A_TRIGGERED_ORDER
    loses_place = kind == Kind.ORDER_REPLACED and (
        detail == NEW_PRIORITY
        or quantity >= old.quantity
        or (limit, text) != (old.limit, old.terms)
    )
    arrives = (Kind.ORDER_ACCEPTED, Kind.ORDER_TRIGGERED, Kind.ORDER_RELEASED, Kind.ORDER_ACTIVATED)
    cause = _CAUSES[detail] if kind == Kind.ORDER_ADJUSTED else 0
    if loses_place or kind in arrives or cause == AdjustmentCause.ENTERS_BOOK:
        shown, priority, waits = terms.display_qty, [time_ns, seq], False
    elif cause == AdjustmentCause.WAITS:
        waits = True
    elif cause in (AdjustmentCause.DIVIDEND, AdjustmentCause.SPLIT):
        limit, shown, priority = price, terms.display_qty, [time_ns, seq]
    elif kind == Kind.ORDER_RESTATED:
        shown, priority = changed_qty, [time_ns, seq]
    elif liquidity in _USES_DISPLAYED_SHARES:
        shown = max(shown - changed_qty, 0)
    shown = min(shown, leaves) if terms.display_qty else leaves
    if (
        awaits_trigger
        or waits
        or kind == Kind.ORDER_DELAYED
        or (kind == Kind.ORDER_EXECUTED_AWAY and (is_first or leaves < old.leaves_qty))
        or _is_held(text)
        or not price
        or order_type in (MARKET, PEGGED)
        or time_in_force in _NEVER_DISPLAYED
        or terms.min_qty
        or terms.instructions & _NOT_DISPLAYED
    ):
        shown = 0
    stated = name, side, old.order_type or order_type, time_in_force, quantity, price, leaves
    return State._make((*stated, text, limit, shown, *priority, awaits_trigger, busted, waits))


class Reader:
    """Reads the records of one moment of a store, in the order of the events."""

    def __init__(self, store: Store) -> None:
        if not store.database.has_table("phases"):
            raise Unavailable(
                f"{store.database.location} was written by an earlier release: start the "
                "post-trade process, which brings it up to date"
            )
        self._store = store
        self._has_requests = store.database.has_table("request_parties")
        self._orders: OrderedDict[int, tuple[Origin, State]] = OrderedDict()
        self._phases: dict[str, tuple[int, int]] = {}
        """The phase of each instrument, and the event since which it collects orders."""

    def records(self, from_ns: int, to_ns: int, symbol: str = "") -> Iterator[Record]:
        """All records of a period. Call it once."""
        for day in self._store.days(from_ns, to_ns):
            first = self._store.number("SELECT event_seq FROM days WHERE day = ?", day)
            end = self._store.number("SELECT min(event_seq) FROM days WHERE day > ?", day)
            where = "e.event_seq >= ? AND e.event_seq < ? AND e.time_ns >= ? AND e.time_ns < ?"
            where += f" AND {self._store.by_key('e.day', day)}" + " AND e.symbol = ?" * bool(symbol)
            values: list[int | str] = [first, end or NEVER_NS, from_ns, to_ns]
            values += [symbol] * bool(symbol)
            tables = (
                self._store.rows(f"{sql} WHERE {where} ORDER BY e.event_seq", values)
                for sql in self._queries(day)
            )
            for row in heapq.merge(*tables):
                yield self._record(day, row)

    def _queries(self, day: int) -> tuple[str, ...]:
        """Each row starts with the number, the symbol, the kind and the time of its event."""
        parties, requests = self._requests()
        of_day, start = self._store.by_key, "SELECT e.event_seq, e.symbol"
        entries = Kind.ORDER_ACCEPTED, Kind.ORDER_REJECTED
        children = (  # the end of a child has no symbol
            f"{start}, kind, time_ns, order_id, quantity, price, venue, child_id FROM (SELECT "
            "r.event_seq, r.day, r.time_ns, r.kind, r.order_id, r.quantity, r.price, r.venue, "
            "r.child_id, o.symbol FROM routes AS r JOIN orders AS o ON o.order_id = r.order_id "
            f"WHERE {among('r.kind', _OF_CHILDREN)}) AS e"
        )
        return (
            *[children] * self._store.has_routes,
            f"{start}, {_STATE}, e.order_id, e.reason, x.price, x.match_number, x.is_busted, "
            f"{_ORIGIN}, {parties} FROM order_events AS e {requests} "
            f"{_EXECUTION} AND {of_day('x.day', day)} "
            f"LEFT JOIN orders AS o ON {among('e.kind', entries)} AND o.order_id = e.order_id "
            f"AND {of_day('o.day', day)} {_ATTRIBUTES}",
            f"{start}, {Kind.CANCEL_REJECTED:d}, e.time_ns, order_id, e.session, reason, "
            f"response_to, {parties} FROM cancel_rejects AS e {requests}",
            f"{start}, {Kind.TRADING_ACTION:d}, time_ns, trading_state, 0, 0 FROM phases AS e",
            f"{start}, {Kind.AUCTION_INDICATED:d}, time_ns, trading_state, quantity, price "
            "FROM indications AS e",
        )

    def _requests(self) -> tuple[str, str]:
        """The columns `parties` and `attributes` of the request behind an event, and their join."""
        if not self._has_requests:
            return "NULL, NULL", ""
        return "q.parties, q.attributes", (
            "LEFT JOIN request_parties AS q ON q.event_seq = e.event_seq"
        )

    def _record(self, day: int, row: Row) -> Record:
        seq, symbol, kind, time_ns = row[:4]
        at = kind, seq, day, time_ns, symbol
        phase, collects_from = self._phase(symbol, seq)
        if kind == Kind.TRADING_ACTION:
            since = NEVER_NS if row[4] in _AFTER_AUCTIONS else min(collects_from, seq)
            self._phases[symbol] = row[4], since
        if kind in (Kind.TRADING_ACTION, Kind.AUCTION_INDICATED):
            return Record(*at, row[4], quantity=row[5], price=row[6])
        if kind in _OF_CHILDREN:
            order_id, quantity, price, venue, child_id = row[4:]
            origin, state = self._out_or_back(order_id, seq, time_ns)
            child = Record(*at, phase, origin, state, quantity, price, shown_qty=state.shown_qty)
            return child._replace(venue=venue, child_id=child_id)
        if kind == Kind.CANCEL_REJECTED:
            order_id, session, reason, response_to = row[4:8]
            origin, state = self._order(order_id, seq) if order_id else (Origin(), State())
            if not origin.order_id:
                origin = self._sender(session, seq)._replace(day=day, order_id=order_id)
            if row[8]:
                origin = origin.after(Request(day, time_ns, *row[8:]))
            shown_qty = state.shown_qty * (state.priority_seq < collects_from)
            answer = Record(*at, phase, origin, state, reason=reason, response_to=response_to)
            return answer._replace(shown_qty=shown_qty)
        changed_qty, detail, liquidity, _, order_id, reason = row[12:18]
        price, match_number, is_busted = row[18:21]
        origin, old = (Origin(*row[21:-2]), State()) if row[21] else self._order(order_id, seq)
        if row[-2]:
            origin = origin.after(Request(day, time_ns, *row[-2:]))
        state, executed_ns = _after(old, row[2:16]), 0
        if state.leaves_qty:
            self._orders[order_id] = origin, state
            if len(self._orders) > REMEMBERED_ORDERS:
                self._orders.popitem(last=False)
        else:
            self._orders.pop(order_id, None)
        if kind == Kind.EXECUTION_BUSTED:
            price, match_number, executed_ns = self._busted(seq)
        trade = price or 0, match_number or 0, liquidity or 0, is_busted or 0, executed_ns
        shown_qty = state.shown_qty * (state.priority_seq < collects_from)
        is_of_a_fill = kind in (Kind.EXECUTION_BUSTED, Kind.ORDER_EXECUTED_AWAY)
        added_qty = 0 if is_of_a_fill else state.quantity - old.quantity
        rest = reason, detail, 0, added_qty, shown_qty
        record = Record(*at, phase, origin, state, changed_qty, *trade, *rest)
        if not is_of_a_fill or match_number:
            return record
        sql = "SELECT venue, child_id FROM routes WHERE event_seq = ?"
        venue, child_id = self._store.one(sql, (seq,)) or ("", 0)
        return record._replace(venue=venue, child_id=child_id)

    def _out_or_back(self, order_id: int, seq: int, time_ns: int) -> tuple[Origin, State]:
        """An order after a route or the end of a child. It displays no shares while one is open."""
        origin, state = self._order(order_id, seq)
        sql = (
            f"SELECT sum(CASE WHEN kind = {Kind.ORDER_ROUTED:d} THEN 1 ELSE -1 END) FROM routes "
            f"WHERE order_id = ? AND {among('kind', _OF_CHILDREN)} AND event_seq <= ?"
        )
        if self._store.number(sql, order_id, seq) > 0:
            state = state._replace(shown_qty=0)
        else:
            arrival = _StateRow(
                kind=Kind.ORDER_RELEASED,
                time_ns=time_ns,
                name=state.name,
                side=state.side,
                order_type=state.order_type,
                time_in_force=state.time_in_force,
                quantity=state.quantity,
                price=state.price,
                leaves_qty=state.leaves_qty,
                terms=state.terms,
                changed_qty=0,
                detail="",
                liquidity=0,
                event_seq=seq,
            )
            state = _after(state, arrival)._replace(awaits_trigger=False)
        if order_id in self._orders:
            self._orders[order_id] = origin, state
        return origin, state

    def _order(self, order_id: int, before_seq: int) -> tuple[Origin, State]:
        """An order as it was before an event."""
        if (known := self._orders.get(order_id)) is not None:
            return known
        sql = f"SELECT {_ORIGIN} FROM orders AS o {_ATTRIBUTES} WHERE o.order_id = ?"
        origin, state = Origin(*self._store.one(sql, (order_id,)) or ()), State()
        since = [self._store.by_key(column, origin.day, ">=") for column in ("x.day", "e.day")]
        parties, requests = self._requests()
        sql = (
            f"SELECT {_STATE}, e.day, {parties} FROM order_events AS e {requests} {_EXECUTION} "
            f"AND {since[0]} WHERE e.order_id = ? AND {since[1]} AND e.event_seq < ? "
            "ORDER BY e.event_seq"
        )
        for row in self._store.rows(sql, (order_id, before_seq)):
            _, time_ns, *_, day, of_request, attributes = row
            state = _after(state, row[:-3])
            if of_request:
                origin = origin.after(Request(day, time_ns, of_request, attributes))
        return origin, state

    def open_orders(self, time_ns: int, symbol: str = "") -> Iterator[tuple[str, int, State]]:
        """Symbol, id and state of the orders that were open just before a time. This visits all
        earlier orders of the store."""
        sql = (
            "SELECT symbol, order_id, (SELECT max(e.event_seq) FROM order_events AS e "
            "WHERE e.order_id = o.order_id AND e.day >= o.day AND e.time_ns < ?) FROM orders AS o "
            "WHERE order_id > 0 AND time_ns < ? AND (leaves_qty > 0 OR last_time_ns >= ?)"
        )
        for of, order_id, last_seq in self._store.rows(sql, (time_ns,) * 3):
            if last_seq and symbol in ("", of):
                _, state = self._order(order_id, last_seq + 1)
                if state.leaves_qty:
                    yield of, order_id, state

    def _phase(self, symbol: str, seq: int) -> tuple[int, int]:
        if symbol not in self._phases:
            if len(self._phases) > REMEMBERED_ORDERS:  # rejected orders may have any symbol
                self._phases.clear()
            sql = (
                "SELECT trading_state, event_seq FROM phases WHERE symbol = ? AND event_seq < ? "
                "ORDER BY event_seq DESC LIMIT 100"
            )
            latest = list(self._store.rows(sql, (symbol, seq)))
            calls = takewhile(lambda row: row[0] not in _AFTER_AUCTIONS, latest)
            since = min((row[1] for row in calls), default=NEVER_NS)
            self._phases[symbol] = latest[0][0] if latest else NO_PHASE, since
        return self._phases[symbol]

    def _sender(self, session: str, seq: int) -> Origin:
        account = self._store.account_of(session)
        sql = (
            "SELECT firm FROM account_history WHERE account = ? AND event_seq < ? "
            "ORDER BY event_seq DESC LIMIT 1"
        )
        (firm,) = self._store.one(sql, (account, seq)) or ("",)
        return Origin(session=session, firm=firm, account=account)

    def _busted(self, seq: int) -> Row:
        """Price, match number and time of the trade of a bust."""
        sql = (
            "SELECT price, match_number, coalesce((SELECT time_ns FROM executions "
            "WHERE event_seq = b.execution_seq), 0) FROM busts AS b WHERE event_seq = ?"
        )
        return self._store.one(sql, (seq,)) or (0, 0, 0)


def is_selected(record: Record, selection: Selection) -> bool:
    """Whether a record fits the filters besides period and symbol."""
    origin = record.origin
    return (
        selection.firm in ("", origin.firm)
        and selection.account in ("", origin.account)
        and selection.session in ("", origin.session)
        and selection.order_id in (0, origin.order_id)
        and selection.name in ("", origin.name)
        and (not selection.side or record.state.side in SIDES[selection.side])
    )


def order_records(store: Store, selection: Selection) -> Iterator[Record]:
    """The question of the exports. Phases and indications belong to the orders of every member."""
    for record in Reader(store).records(selection.from_ns, selection.to_ns, selection.symbol):
        if not record.origin.session or is_selected(record, selection):
            yield record


def identifiers(store: Store) -> Iterator[Row]:
    """The rows of oms.state.identifiers.Identifiers."""
    if store.database.has_table("identifiers"):
        columns = "scope, name, field, from_date, setting"
        yield from store.rows(f"SELECT {columns} FROM identifiers ORDER BY event_seq")


def named_parties(store: Store, firm: str, from_date: int) -> Iterator[Row]:
    """Each different (day, session, parties) that a firm has sent from a date on, with the time of
    its first and of its last use. The session is "" for a replace or a cancel, which takes no
    defaults."""
    of_days = store.by_key("day", from_date, ">=")
    times = "min(time_ns), max(time_ns)"
    yield from store.rows(
        f"SELECT day, session, parties, {times} FROM orders WHERE {of_days} AND firm = ? "
        "AND gateway <> ? GROUP BY day, session, parties",
        (firm, EXCHANGE.gateway),
    )
    if store.database.has_table("request_parties"):
        yield from store.rows(
            f"SELECT day, '', parties, {times} FROM request_parties WHERE day >= ? AND session IN "
            "(SELECT session FROM sessions JOIN account_history USING (account) WHERE firm = ?) "
            "GROUP BY day, parties",
            (from_date, firm),
        )
