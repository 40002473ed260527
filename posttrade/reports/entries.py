"""The trades, allocations and busts of one account, from the store."""

from __future__ import annotations

import heapq
from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from functools import cache, cached_property
from itertools import chain, starmap
from typing import Final, NamedTuple

from replicated_exchange.matching.types import BUY
from replicated_exchange.oms.events import BookingReason, EventKind
from replicated_exchange.posttrade.clearing.ledger import Code
from replicated_exchange.posttrade.clearing.state import Day
from replicated_exchange.posttrade.ledger import reading
from replicated_exchange.posttrade.ledger.schema import TRANSFERS
from replicated_exchange.posttrade.reports.selection import NEVER_NS, Store, Where
from replicated_exchange.posttrade.store.mapping import FILL_CORRECTED

TRADE: Final = "trade"
ALLOCATION: Final = "allocation"
BUST: Final = "bust"
NEVER_SEQ: Final = NEVER_NS
MILLIONTHS: Final = 100
"""In one unit of money."""

_SHARES: Final = f"CASE WHEN side = {BUY:d} THEN quantity ELSE -quantity END"
_NAMES: Final = "match_number, order_id, cl_ord_id"
_IS_NO_CORRECTION: Final = (
    "NOT EXISTS (SELECT 1 FROM busts AS b WHERE b.event_seq = routes.event_seq - 1 "
    f"AND b.bust_reason = '{FILL_CORRECTED}')"
)
_SOURCES: Final = {
    "executions": f"'{TRADE}', symbol, {_SHARES}, -price * {_SHARES}, fee, {_NAMES}",
    "busts": f"'{BUST}', symbol, -{_SHARES}, price * {_SHARES}, -fee, {_NAMES}",
    "bookings": f"'{ALLOCATION}', symbol, quantity, amount, 0, reference, 0, note",
}


def average_price(amount: int, quantity: int) -> int:
    """In millionths, rounded half up."""
    return (abs(amount) * 2 * MILLIONTHS + abs(quantity)) // (2 * abs(quantity))


class Entry(NamedTuple):
    """`quantity` is added to the position and `amount` to the cash, and `fee` is taken off it.
    `name` is that of the order or of the allocation."""

    event_seq: int
    day: int  # of the calendar
    time_ns: int
    kind: str
    symbol: str
    quantity: int
    amount: int
    fee: int
    match_number: int
    order_id: int
    name: str
    venue: str = ""  # of a fill elsewhere, whose match number is 0
    allocated_at: int = 0  # the average price of an allocation, from which `amount` is rounded

    @property
    def price(self) -> int:
        return self.allocated_at or average_price(self.amount, self.quantity)


def _first_events(store: Store) -> dict[int, int]:
    """By day of the calendar. The store itself has no row for a day with nothing but clearing."""
    runs = store.rows("SELECT time_ns, event_seq FROM clearing_inputs WHERE name = 'Settle'")
    found: dict[int, int] = {}
    for day, event_seq in chain(
        ((store.day_of(time_ns), event_seq) for time_ns, event_seq in runs),
        store.rows("SELECT day, min(event_seq) FROM clearing_pages GROUP BY day"),
        store.rows("SELECT day, event_seq FROM days"),
    ):
        found[day] = min(event_seq, found.get(day, event_seq))
    return found


class Entries:
    """Reads by event numbers, and knows the days of the calendar and the trading days."""

    def __init__(self, store: Store, account: str) -> None:
        self._store, self._account = store, account
        days = sorted(_first_events(store).items())
        self._dates = [day for day, _ in days]
        self._starts = [seq for _, seq in days]
        self._ended: list[Day] = list(reading.rows_of(store.database, "days", "ORDER BY day"))
        self._last_matches = [day.last_match for day in self._ended]
        closes: dict[int, int] = dict(store.rows("SELECT number, event_seq FROM closes"))
        self._ends = [closes.get(day.number, 0) if day.day else 0 for day in self._ended]
        """The event that has ended each trading day; 0 if it is older than the store."""
        self._last_removed_day = store.last_removed_day()
        self._first_trade = cache(self._read_first_trade)

    def seqs_of(self, first_day: int, last_day: int, *, with_removed: bool = False) -> range:
        """The event numbers of these days of the calendar. Of removed days the store has only the
        unsettled trades."""
        starts = [*self._starts, NEVER_SEQ]
        first_day = first_day if with_removed else max(first_day, self._last_removed_day + 1)
        first = starts[bisect_left(self._dates, first_day)]
        stop = starts[bisect_right(self._dates, last_day)]
        return range(first, stop)

    def days_of(self, seqs: range) -> list[int]:
        """The days of the calendar that have these events."""
        first = max(bisect_right(self._starts, seqs.start) - 1, 0)
        return self._dates[first : bisect_left(self._starts, seqs.stop)] if seqs else []

    def within(self, seqs: range, days: list[int] | None = None) -> Where:
        """Selects the account's rows in executions, busts or bookings."""
        among = ", ".join(map(str, days or self.days_of(seqs) or [0]))
        where = Where().add(f"day IN ({among}) AND account = ?", self._account)
        return where.add("event_seq >= ? AND event_seq < ?", seqs.start, seqs.stop)

    def read(
        self, seqs: range, symbol: str = "", *, step: int = 1, has_trades: bool = True
    ) -> Iterator[Entry]:
        """The oldest first; with `step` -1, the newest."""
        order = f"ORDER BY event_seq {'DESC' if step < 0 else 'ASC'}"

        def rows(table: str, days: list[int] | None = None) -> Iterator[Entry]:
            where = self.within(seqs, days).equal(symbol=symbol)
            if table == "bookings":
                where.add(f"reason = {BookingReason.ALLOCATION:d} AND quantity <> 0")
            venues = {"executions": self._store.venue, "busts": self._store.venue_of_bust}
            venue = venues.get(table, "''")
            sql = f"SELECT event_seq, day, time_ns, {_SOURCES[table]}, {venue} "
            sql += f"FROM {table} WHERE {where}"
            return starmap(Entry, self._store.rows(f"{sql} {order}", where.parameters))

        days = self.days_of(seqs)[::step] if has_trades else []
        trades = (each for day in days for each in rows("executions", [day]))
        allocations = map(self._with_average, rows("bookings"))
        return heapq.merge(trades, rows("busts"), allocations, reverse=step < 0)

    def _with_average(self, entry: Entry) -> Entry:
        """The bookings of an allocation directly follow its event."""
        if not self._store.has_allocations:
            return entry
        sql = "SELECT value, quantity FROM allocations WHERE event_seq < ? ORDER BY event_seq DESC"
        value, quantity = self._store.one(f"{sql} LIMIT 1", (entry.event_seq,)) or (0, 0)
        return entry._replace(allocated_at=quantity and average_price(value, quantity))

    def trading_day(self, entry: Entry) -> int:
        """The ledger's number of the day of a trade, of a busted trade, or of an allocation."""
        if entry.venue:
            return bisect_left(self._ends, self.first_fill_seq(entry))
        if entry.match_number:  # an allocation has one if it follows a bust
            return bisect_left(self._last_matches, entry.match_number)
        days = range(1, len(self._ended) + 1)
        return bisect_left(days, entry.event_seq, key=self.first_seq)

    @cached_property
    def earlier_fills(self) -> dict[int, int]:
        """By the event of a bust at a venue, or of a corrected fill: the event of the fill that it
        voids or replaces."""
        sql = "SELECT event_seq, execution_seq, bust_reason FROM busts WHERE account = ?"
        found = {}
        for seq, voided, reason in self._store.rows(
            f"{sql} AND match_number = 0", (self._account,)
        ):
            found[seq] = voided
            if reason == FILL_CORRECTED:
                found[seq + 1] = voided
        return found

    def first_fill_seq(self, entry: Entry) -> int:
        """The event that has first booked the fill at a venue that an entry is about."""
        seq = entry.event_seq
        while seq in self.earlier_fills:
            seq = self.earlier_fills[seq]
        return seq

    def has_ended(self, day: int) -> bool:
        return day < len(self._ended)

    def date(self, day: int, entry: Entry | None = None) -> int:
        """The date of a trading day. Until its end, that is the date of its first trade."""
        if self.has_ended(day):
            return self._ended[day].date or (entry.day if entry else 0)
        return self._first_trade(day)[1] or (entry.day if entry else self._dates[-1])

    def first_seq(self, day: int) -> int:
        """The event of the first trade of a trading day, or of a later one."""
        return self._first_trade(day)[0]

    def span(self, day: int) -> tuple[int, int]:
        """The events between which the trades of a trading day lie."""
        end = self._ends[day] if self.has_ended(day) else 0
        return self._ends[day - 1] if day else 0, end or NEVER_SEQ

    def first_transfers(self, before: int) -> set[int]:
        """The events of the ledger's first trade in each trading day that starts before this event.
        They mark that start once the store's trades are removed."""
        return {self._first_in_ledger(end)[0] for end in set(self._ends) if end < before}

    def _read_first_trade(self, day: int) -> tuple[int, int]:
        sql = "SELECT event_seq, day FROM trades WHERE match_number > ? ORDER BY match_number"
        before = self._last_matches[day - 1] if day else 0
        seq, date = self._store.one(f"{sql} LIMIT 1", (before,)) or (NEVER_SEQ, 0)
        if self._store.has_routes and day:
            sql = (
                f"SELECT event_seq, day FROM routes WHERE kind = {EventKind.ORDER_EXECUTED_AWAY:d}"
            )
            sql += f" AND {_IS_NO_CORRECTION}"
            sql += " AND event_seq > ? AND event_seq < ? ORDER BY event_seq LIMIT 1"
            seq, date = self._store.one(sql, (self._ends[day - 1], seq)) or (seq, date)
        if (
            self._last_removed_day
            and day
            and self._ends[day - 1] < self._store.state.first_event_seq
        ):
            return min((seq, date), self._first_in_ledger(self._ends[day - 1]))
        return seq, date

    def _first_in_ledger(self, after: int) -> tuple[int, int]:
        """The event and the day of the next trade. The ledger keeps the first of each day."""
        store = self._store
        pages = "SELECT page, day FROM clearing_pages WHERE page >= ? ORDER BY page"
        sql = f"SELECT min(event_seq) FROM {TRANSFERS.name} WHERE page = ? AND event_seq > ?"
        for page, day in list(store.rows(pages, (reading.page_after(store.database, after),))):
            if seq := store.number(f"{sql} AND code = {Code.TRADE:d}", page, after):
                return seq, day
        return NEVER_SEQ, 0
