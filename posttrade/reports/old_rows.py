"""The orders, fills and bookings of one account that are older than a web gateway's journal.

See gateway/web/old_lists.py, which asks these questions.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterator, Sequence
from itertools import islice, pairwise
from operator import itemgetter
from typing import Any, Final, NamedTuple, TypedDict

from replicated_exchange.matching.types import BUY
from replicated_exchange.oms.accounts.statement import trade_note
from replicated_exchange.oms.events import BookingReason, OrdStatus, RejectReason
from replicated_exchange.oms.linked_orders import LinkRole, OrderClass
from replicated_exchange.oms.state.users import web_session
from replicated_exchange.posttrade.reports.selection import NEVER_NS, Store, Where, among
from replicated_exchange.posttrade.store.database import Row
from replicated_exchange.posttrade.store.values import terms_in

_CLOSED: Final = [each for each in OrdStatus if each > OrdStatus.PARTIALLY_FILLED]
_FIRST_OF_A_LIST: Final = (
    f'%"role":{LinkRole.ENTRY:d},%',
    f'%"order_class":{OrderClass.OCO:d},"role":{LinkRole.TAKE_PROFIT:d},%',
)
_OF_ORDERS: Final = (
    "event_seq, own_ns, order_id, session, cl_ord_id, symbol, side, order_type, time_in_force, "
    "quantity, price, cum_qty, leaves_qty, cum_value, ord_status, reason, last_event_seq, "
    "last_time_ns, is_whole, terms"
)
_OWN_TIMES: Final = """
    SELECT order_id, at_ns + 1000 * (
        place + max(at_ns / 1000 - place) OVER (ORDER BY place) - at_ns / 1000
    ) AS own_ns FROM (
        SELECT order_id, time_ns AS at_ns, row_number() OVER (ORDER BY event_seq) AS place
        FROM orders WHERE day = ? AND account = ? AND event_seq < ?
    ) AS numbered"""
"""As in the journal, each order gets the next free microsecond, because clients page by time."""
_OF_FILLS: Final = (
    "event_seq, time_ns, order_id, cl_ord_id, symbol, side, quantity, price, match_number, "
    "liquidity, fee"
)


class Wanted(NamedTuple):
    """The rows of `account` before the event `journal_seq`, from which on the journal has all.
    Orders count if they had closed by then. The other fields are filters; the bounds of events are
    exclusive. `kinds` are pairs of a BookingReason and whether shares move."""

    account: str
    journal_seq: int
    after_seq: int = 0
    before_seq: int = NEVER_NS
    from_ns: int = 0
    to_ns: int = NEVER_NS
    is_ascending: bool = False
    symbols: Sequence[str] = ()
    statuses: Sequence[int] = _CLOSED
    is_buy: bool | None = None
    kinds: Sequence[Sequence[int]] = ()
    order_id: int = 0

    def where(self, table: str) -> Where:
        where = Where().add("account = ?", self.account).during(self.from_ns, self.to_ns)
        bounds = self.after_seq, min(self.before_seq, self.journal_seq)
        where.add("event_seq > ? AND event_seq < ?", *bounds)
        if self.symbols:
            where.one_of("symbol", self.symbols)
        if table == "executions":
            where.add("is_busted = 0")
        elif table == "orders":
            where.add(among("ord_status", [*{*self.statuses} & {*_CLOSED}] or [-2]))
            where.add("last_event_seq < ?", self.journal_seq).equal(order_id=self.order_id)
            where.add(f"(order_id > 0 OR reason <> {RejectReason.DUPLICATE_CL_ORD_ID:d})")
            # A list of the web session is one request, and has the rejection of its first order.
            is_first = "terms NOT LIKE ? OR terms LIKE ? OR terms LIKE ?"
            where.add(
                f"(order_id > 0 OR session <> ? OR {is_first})",
                *(web_session(self.account), '%"link":%', *_FIRST_OF_A_LIST),
            )
            if self.is_buy is not None:
                where.add(f"side {'=' if self.is_buy else '<>'} {BUY:d}")
        return where

    def days(self, store: Store) -> list[int]:
        """Those that may have such rows, in the order of the list."""
        starts = [*store.rows("SELECT day, event_seq, time_ns FROM days ORDER BY day")]
        return [
            day
            for (day, seq, time_ns), (_, next_seq, next_ns) in pairwise(
                [*starts, (0, NEVER_NS, NEVER_NS)]
            )
            if seq < min(self.before_seq, self.journal_seq) and self.after_seq < next_seq
            if time_ns < self.to_ns and self.from_ns < next_ns
        ][:: 1 if self.is_ascending else -1]


class OldCounts(TypedDict):
    """The store has the orders and fills from the event `first_seq` on. It may lack some from
    before `since_ns`, which is 0 if it lacks none."""

    orders: int
    fills: int
    first_seq: int
    since_ns: int


class OldRows(TypedDict):
    """Each row starts with its event and its time."""

    rows: list[Row]


def old_counts(store: Store, **selection: Any) -> Iterator[OldCounts]:
    """One item."""
    wanted, state = Wanted(**selection), store.state
    days = among("day", wanted.days(store) or [0])
    counts = {
        name: store.number(f"SELECT count(*) FROM {table} WHERE {days} AND {w}", *w.parameters)
        for name, table in (("orders", "orders"), ("fills", "executions"))
        for w in [wanted.where(table)]
    }
    sql = "SELECT min(event_seq) FROM bookings WHERE account = ? AND reason = ?"
    opened_seq = store.number(sql, wanted.account, int(BookingReason.OPENING_CASH))
    starts_late = state.first_event_seq > max(opened_seq, 1)
    ends = [
        gap.to_ns
        for gap in store.gaps()
        if opened_seq <= gap.event_seq and gap.first_event_seq < wanted.journal_seq
    ]
    since_ns = max([state.first_time_ns * starts_late, *ends])
    yield {
        "orders": counts["orders"],
        "fills": counts["fills"],
        "first_seq": state.first_event_seq,
        "since_ns": since_ns,
    }


def old_rows(store: Store, name: str, limit: int, **selection: Any) -> Iterator[OldRows]:
    """One item with up to `limit` rows of a list."""
    yield {"rows": list(islice(_LISTS[name](store, Wanted(**selection), limit), limit))}


def _select(
    store: Store, wanted: Wanted, limit: int, table: str, columns: str, condition: str = "1 = 1"
) -> Iterator[Row]:
    where = wanted.where(table).add(condition)
    end = f"ORDER BY event_seq {'ASC' if wanted.is_ascending else 'DESC'} LIMIT {limit:d}"
    days = ["1 = 1"] if table == "bookings" else [f"day = {day:d}" for day in wanted.days(store)]
    for day in days:
        sql = f"SELECT {columns} FROM {table} WHERE {day} AND {where} {end}"
        yield from list(store.rows(sql, where.parameters))


def _orders(store: Store, wanted: Wanted, limit: int) -> Iterator[Row]:
    """The columns _OF_ORDERS, with the fields of Terms and of Link in place of the last."""
    where = wanted._replace(from_ns=0, to_ns=NEVER_NS).where("orders")
    where.add("own_ns >= ? AND own_ns < ?", wanted.from_ns, wanted.to_ns)
    end = f"ORDER BY event_seq {'ASC' if wanted.is_ascending else 'DESC'} LIMIT {limit:d}"
    days = wanted.days(store)
    if wanted.order_id:
        days = [store.number("SELECT day FROM orders WHERE order_id = ?", wanted.order_id)]
    for day in days:
        sql = f"SELECT {_OF_ORDERS} FROM orders JOIN ({_OWN_TIMES}) AS t USING (order_id)"
        asked = day, wanted.account, wanted.before_seq, *where.parameters
        for *row, text in list(store.rows(f"{sql} WHERE day = {day:d} AND {where} {end}", asked)):
            terms, link = terms_in(text)
            yield (*row, terms if text else (), link or ())


def _fills(store: Store, wanted: Wanted, limit: int) -> Iterator[Row]:
    """The columns _OF_FILLS, the venue, and the progress of the order after the fill."""
    columns = f"{_OF_FILLS}, {store.venue}, day"
    for *row, day in _select(store, wanted, limit, "executions", columns):
        sql = "SELECT cum_qty, leaves_qty, ord_status FROM order_events WHERE event_seq = ?"
        progress = store.one(f"{sql} AND {store.by_key('day', day)}", row[:1])
        yield (*row, *(progress or (row[6], 0, int(OrdStatus.FILLED))))


def _bookings(store: Store, wanted: Wanted, limit: int) -> Iterator[Row]:
    """Event, time, reason, amount, symbol, shares, number and note. A fee has the number 0."""
    kinds = " OR ".join(
        f"(reason = {reason:d} AND quantity {'<>' if moves_shares else '='} 0)"
        for reason, moves_shares in wanted.kinds
    )
    columns = "event_seq, time_ns, reason, amount, symbol, quantity, number, note"
    condition = f"(amount <> 0 OR quantity <> 0) AND number > 0 AND ({kinds or '1 = 0'})"
    booked = _select(store, wanted, limit, "bookings", columns, condition)
    if (BookingReason.FEE, 0) not in map(tuple, wanted.kinds):
        return booked
    columns = f"event_seq, time_ns, -fee, symbol, cl_ord_id, {store.venue}"
    fees = (
        (*row[:2], int(BookingReason.FEE), *row[2:4], 0, 0, trade_note(*row[4:]))
        for row in _select(store, wanted, limit, "executions", columns, "fee <> 0")
    )
    return heapq.merge(booked, fees, key=itemgetter(0), reverse=not wanted.is_ascending)


_LISTS: Final[dict[str, Callable[[Store, Wanted, int], Iterator[Row]]]] = {
    "orders": _orders,
    "fills": _fills,
    "bookings": _bookings,
}
