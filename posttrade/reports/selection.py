"""The filters of reports, and the days of the store, as conditions of SQL."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection
from functools import cached_property
from typing import Final, NamedTuple

from replicated_exchange.matching.types import Side
from replicated_exchange.posttrade.missed_events import Missed, touching
from replicated_exchange.posttrade.store.database import Database, StoreState
from replicated_exchange.posttrade.store.schema import RANGE, RANGE_EVENTS, Dialect
from replicated_exchange.posttrade.store.values import storable
from replicated_exchange.posttrade.store.zones import calendar_in

NEVER_NS: Final = 2**63 - 1
SIDES: Final = {
    "buy": (Side.BUY,),
    "sell": (Side.SELL, Side.SELL_SHORT, Side.SELL_SHORT_EXEMPT),
    "short": (Side.SELL_SHORT, Side.SELL_SHORT_EXEMPT),
}


class Selection(NamedTuple):
    """The rows from `from_ns` until before `to_ns` that fit all filters. "" and 0 select all."""

    from_ns: int = 0
    to_ns: int = NEVER_NS
    firm: str = ""
    account: str = ""
    session: str = ""
    symbol: str = ""
    side: str = ""
    status: str = ""
    order_id: int = 0
    name: str = ""

    @property
    def selects_sides(self) -> bool:
        """Whether a filter may fit one side of a trade, and not the other."""
        return any((self.firm, self.account, self.session, self.side, self.order_id, self.name))


class Where:
    """Conditions that must all hold, and their parameters. Text is never part of the SQL."""

    def __init__(self) -> None:
        self._conditions: list[str] = []
        self.parameters: list[int | str] = []

    def add(self, condition: str, *values: int | str) -> Where:
        self._conditions.append(condition)
        self.parameters += (storable(each) if isinstance(each, str) else each for each in values)
        return self

    def equal(self, **values: int | str) -> Where:
        """Compare columns with the values that are given, which "" and 0 are not."""
        for column, value in values.items():
            if value:
                self.add(f"{column} = ?", value)
        return self

    def one_of(self, column: str, values: Collection[str]) -> Where:
        return self.add(f"{column} IN ({', '.join('?' * len(values)) or 'NULL'})", *values)

    def during(self, from_ns: int, to_ns: int) -> Where:
        return self.add("time_ns >= ? AND time_ns < ?", from_ns, to_ns)

    def __str__(self) -> str:
        return " AND ".join(self._conditions) or "1 = 1"


class Store:
    """One moment of the store, with its days."""

    def __init__(self, database: Database) -> None:
        state = database.state()
        assert state is not None, "read_store refuses an empty database"
        self.state: StoreState = state
        self.database = database
        self.rows, self.one = database.rows, database.one
        self.calendar = calendar_in(database, state)
        self.zone = self.calendar.zone
        self.day_of = self.calendar.date_of
        """The value of the column `day` at a time."""
        self._has_partitions = database.dialect is Dialect.POSTGRES
        self._ranges_of_names: dict[str, tuple[dict[int, list[int]], list[int]]] = {}

    def days(self, from_ns: int, to_ns: int) -> list[int]:
        """The days that may have rows of this period, the oldest first."""
        if to_ns <= from_ns:
            return []
        sql = "SELECT day FROM days WHERE day BETWEEN ? AND ? ORDER BY day"
        return [day for (day,) in self.rows(sql, (self.day_of(from_ns), self.day_of(to_ns - 1)))]

    def last_removed_day(self) -> int:
        """The last day that `exchange records store prune` has removed, or 0."""
        sql = "SELECT max(day) FROM days WHERE event_seq < ?"
        return self.number(sql, self.state.first_event_seq)

    def gaps(self, from_ns: int = 0, to_ns: int = NEVER_NS) -> list[Missed]:
        """The skipped events that may lie in a period, the oldest first."""
        sql = f"SELECT {', '.join(Missed._fields)} FROM gaps ORDER BY event_seq"
        return touching(self.rows(sql) if self.database.has_table("gaps") else (), from_ns, to_ns)

    @cached_property
    def first_gap_seq(self) -> int:
        """The last event of the first gap, or a number beyond all events."""
        return min((gap.event_seq for gap in self.gaps()), default=NEVER_NS)

    def in_days(self, gaps: list[Missed], first_day: int, last_day: int) -> list[Missed]:
        """Those gaps that touch these days."""
        day_of = self.day_of
        return [g for g in gaps if day_of(g.from_ns) <= last_day and first_day <= day_of(g.to_ns)]

    @property
    def has_routes(self) -> bool:
        """False until the post-trade process has brought the store of an earlier release up to
        date."""
        return self.state.version >= 4

    @property
    def has_allocations(self) -> bool:
        """Like `has_routes`."""
        return self.state.version >= 5

    @property
    def venue(self) -> str:
        """The SQL for the venue of a row of `executions`."""
        return "venue" if self.has_routes else "''"

    @property
    def venue_of_bust(self) -> str:
        """The same for a row of `busts`."""
        of_route = "(SELECT r.venue FROM routes AS r WHERE r.event_seq = busts.event_seq)"
        return f"coalesce({of_route}, '')" if self.has_routes else "''"

    def by_key(self, column: str, day: int, comparison: str = "=") -> str:
        """A condition on the day of rows that a key or an order number finds. PostgreSQL needs it
        to skip partitions. In SQLite it would only make a worse index look better."""
        return f"{column} {comparison} {day:d}" if self._has_partitions else "1 = 1"

    def in_ranges_between(self, first_seq: int, last_seq: int) -> str:
        """A condition with which a search for client order IDs visits only the ranges of these
        events (RANGED_INDEXES in store/schema.py)."""
        last = min(last_seq, self.state.event_seq) // RANGE_EVENTS
        numbers = range(first_seq // RANGE_EVENTS, last + 1)
        return "1 = 1" if self._has_partitions else among(RANGE, numbers)

    def in_ranges_with(self, name: str, day: int) -> tuple[str, str]:
        """The same for the orders of a day that were entered with this ID, and for the replaces
        that have given it. A report of many days thus searches all ranges only once."""
        if self._has_partitions:
            return "1 = 1", "1 = 1"
        if name not in self._ranges_of_names:
            entered = f"SELECT DISTINCT day, {RANGE} FROM orders WHERE first_cl_ord_id = ?"
            given = f"SELECT DISTINCT {RANGE} FROM order_events WHERE kind = 4 AND cl_ord_id = ?"
            by_day = defaultdict[int, list[int]](list)
            for its_day, number in self.rows(entered, (storable(name),)):
                by_day[its_day].append(number)
            self._ranges_of_names[name] = (
                by_day,
                [n for (n,) in self.rows(given, (storable(name),))],
            )
        of_days, of_replaces = self._ranges_of_names[name]
        return among(RANGE, of_days[day]), among(RANGE, of_replaces)

    def only_account_of(self, session: str) -> str:
        """The indexes are by account. "" if the session has had several, or if they are unknown."""
        sql = "SELECT 1 FROM mandates WHERE session = ? LIMIT 1"
        has_further = self.database.has_table("mandates") and self.one(sql, (storable(session),))
        return "" if has_further else self.account_of(session)

    def account_of(self, session: str) -> str:
        """A session's own account; "" if the store started after the session was defined."""
        sql = "SELECT account FROM sessions WHERE session = ? LIMIT 1"
        return str((self.one(sql, (storable(session),)) or ("",))[0])

    def number(self, sql: str, *values: int | str) -> int:
        """The first value of a query with at most one row; 0 without one."""
        return int((self.one(sql, values) or (0,))[0] or 0)


def among(column: str, codes: Collection[int]) -> str:
    return f"{column} IN ({', '.join(str(int(each)) for each in codes)})"


def of_sides(selection: Selection, day: int) -> Where:
    """The conditions that the tables `orders` and `executions` have in common."""
    _, _, firm, account, session, symbol, side, _, order_id, _ = selection
    where = Where().add("day = ?", day).during(selection.from_ns, selection.to_ns)
    where.equal(firm=firm, account=account, session=session, symbol=symbol, order_id=order_id)
    return where.add(among("side", SIDES[side])) if side else where


def of_executions(selection: Selection, day: int) -> Where:
    """`name` is that of the order when it traded."""
    return of_sides(selection, day).equal(cl_ord_id=selection.name)


def of_orders(store: Store, selection: Selection, day: int) -> Where:
    """`name` is any name that the order has had."""
    where = of_sides(selection, day)
    if not (selection.order_id or selection.name):
        # The others were entered before the store's first event.
        where.add("(is_whole = 1 OR event_seq >= ?)", store.first_gap_seq)
    if selection.name:
        of_entries, of_replaces = store.in_ranges_with(selection.name, day)
        # The index of the later names has only the events of this kind.
        where.add(
            "order_id IN (SELECT order_id FROM orders WHERE day = ? AND first_cl_ord_id = ? "
            f"AND {of_entries} UNION SELECT order_id FROM order_events WHERE kind = 4 "
            f"AND cl_ord_id = ? AND {of_replaces})",
            *(day, selection.name, selection.name),
        )
    return where
