"""The movements and the balances of one account.

The rows become events again, so that the fold of oms/accounts/statement.py makes every line.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterator
from itertools import islice
from operator import itemgetter
from typing import Final, NamedTuple, TypeAlias, TypedDict

from replicated_exchange.matching.types import BUY
from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.statement import (
    CASH,
    Line,
    Statement,
    trade_note,
    with_opening,
)
from replicated_exchange.oms.events import (
    AccountBooked,
    BalancesStated,
    BookingReason,
    Event,
    EventKind,
    ExecutionBusted,
    OrderExecuted,
)
from replicated_exchange.posttrade.ledger import reading
from replicated_exchange.posttrade.missed_events import Missed
from replicated_exchange.posttrade.reports.selection import NEVER_NS, Store, Where
from replicated_exchange.posttrade.reports.unseen_moves import unseen_moves
from replicated_exchange.posttrade.store.database import Row

Numbered: TypeAlias = tuple[int, int, Event]
"""The number and the time of an event, and the fields of it that a statement reads."""

_OF_SIDES: Final = "event_seq, time_ns, cl_ord_id, symbol, side, quantity, price, match_number, fee"
_SIDE_FIELDS: Final = "cl_ord_id", "symbol", "side", "last_qty", "last_price", "match_number", "fee"
_OF_BOOKINGS: Final = (
    "event_seq, time_ns, number, account, reason, amount, symbol, quantity, cost, cash, position, "
    "reference, note"
)
_BOUGHT: Final = f"CASE WHEN side = {BUY:d} THEN quantity ELSE -quantity END"
_CHANGES: Final = {
    "executions": f"sum({_BOUGHT}), -sum({_BOUGHT} * price + fee)",
    "busts": f"-sum({_BOUGHT}), sum({_BOUGHT} * price + fee)",
    "bookings": "sum(quantity), sum(amount)",
}
"""By table: the changes of the position and of the cash."""


class Place(NamedTuple):
    event_seq: int
    time_ns: int


class Stated(NamedTuple):
    """Balances that the exchange has stated, without their positions."""

    event_seq: int
    time_ns: int
    occasion: int
    cash: int


class Account:
    """The rows of one account."""

    def __init__(self, store: Store, name: str) -> None:
        self._store, self._name = store, name

    def origin(self) -> Place | None:
        """The event from which on the store explains the balances: the account's first booking, or
        else the first balances that it has. None if it has neither. After the removal of old days
        these are their last balances, because the trades that follow them are kept."""
        sql = "SELECT event_seq, time_ns FROM balances WHERE account = ? AND event_seq < ?"
        asked = self._name, self._store.state.first_event_seq
        if last := self._store.one(f"{sql} ORDER BY event_seq DESC LIMIT 1", asked):
            return Place(*last)
        sql = "SELECT event_seq, time_ns, reason FROM bookings WHERE account = ?"
        first = self._store.one(f"{sql} ORDER BY day, event_seq LIMIT 1", [self._name])
        if first is None or first[2] != BookingReason.OPENING_CASH:
            sql = "SELECT event_seq, time_ns FROM balances WHERE account = ?"
            first = self._store.one(f"{sql} ORDER BY event_seq LIMIT 1", [self._name])
        return None if first is None else Place(*first[:2])

    def stated(self) -> list[Stated]:
        """One for each trading day, the oldest first."""
        sql = "SELECT event_seq, time_ns, occasion, cash FROM balances WHERE account = ?"
        return [Stated(*row) for row in self._store.rows(f"{sql} ORDER BY event_seq", [self._name])]

    def gaps(self) -> list[Missed]:
        """The skipped events of the store and of the ledger. Each period lasts until the balances
        were stated again, which is its `event_seq` here."""
        found = {*self._store.gaps()}
        if reading.saved_cursor(self._store.database) is not None:
            found |= {*reading.missed(self._store.database)}
        stated, never = self.stated() if found else [], (NEVER_NS, NEVER_NS)
        ends: dict[tuple[int, int], Missed] = {}
        for gap in sorted(found, key=lambda each: each.from_ns):
            seq, time_ns = next((each[:2] for each in stated if each[0] > gap.event_seq), never)
            ends.setdefault((seq, time_ns), gap._replace(event_seq=seq, to_ns=time_ns))
        return list(ends.values())

    def moves_in_gaps(self, from_ns: int) -> Iterator[Numbered]:
        """One booking for the cash that has moved between partitions in each gap. It has the place
        of the balances that end the gap."""
        name = self._name
        for gap in (each for each in self.gaps() if from_ns <= each.to_ns < NEVER_NS):
            before, after = (unseen_moves(self._store, gap.event_seq - n, name) for n in (1, 0))
            if amount := after[name] - before[name]:
                booked = AccountBooked(
                    EventKind.ACCOUNT_BOOKED,
                    owner="",
                    number=0,
                    account=name,
                    reason=int(BookingReason.PARTITION_MOVE),
                    amount=amount,
                    symbol="",
                    quantity=0,
                    cost=0,
                    cash=0,
                    position=0,
                    reference=0,
                    note="in skipped events",
                )
                yield gap.event_seq, gap.to_ns, wire.trimmed(booked)

    def positions(self, stated: Stated) -> list[Row]:
        """Symbol, quantity, cost and mark."""
        sql = (
            "SELECT symbol, quantity, cost, mark FROM positions WHERE account = ? AND event_seq = ?"
        )
        return list(self._store.rows(sql, (self._name, stated.event_seq)))

    def during(self, from_ns: int, to_ns: int) -> Where:
        """Selects the account's rows of a period in executions, busts or bookings."""
        days = self._store.days(from_ns, to_ns) or [0]
        where = Where().add(f"day IN ({', '.join(map(str, days))}) AND account = ?", self._name)
        return where.during(from_ns, to_ns)

    def changes(self, where: Where, period: str = "0") -> Iterator[Row]:
        """Latest time, symbol, shares and cash of the movements, summed by the SQL `period`."""
        for table, sums in _CHANGES.items():
            rows = f"SELECT *, {period} AS part FROM {table} WHERE {where}"
            sql = f"SELECT max(time_ns), symbol, {sums} FROM ({rows}) AS m GROUP BY part, symbol"
            yield from self._store.rows(sql, where.parameters)

    def balances_before(self, place: Place, origin: Place) -> dict[str, int]:
        """The cash and the positions. The cost grows with the movements since the last close."""
        start, sums = origin, {CASH: 0}
        for stated in [each for each in self.stated() if each.event_seq < place.event_seq][-1:]:
            start = Place(*stated[:2])
            sums = {CASH: stated.cash} | {row[0]: row[1] for row in self.positions(stated)}
        where = self.during(start.time_ns, place.time_ns + 1)
        where.add("event_seq >= ? AND event_seq < ?", start.event_seq, place.event_seq)
        for _, symbol, shares, amount in self.changes(where):
            sums[symbol] = sums.get(symbol, 0) + shares
            sums[CASH] += amount
        return sums

    def events(self, from_ns: int, to_ns: int, seqs: range, *, step: int = 1) -> Iterator[Numbered]:
        """The events of a period with numbers in `seqs`. With `step` -1, the newest is first."""
        order = f"ORDER BY event_seq {'DESC' if step < 0 else 'ASC'}"
        in_range = "event_seq >= ? AND event_seq < ?", seqs.start, seqs.stop

        def of_table(table: str, columns: str) -> Iterator[Row]:
            sql = f"SELECT {columns} FROM {table} WHERE"
            if table != "executions":  # the only one whose rows are too many to be sorted at once
                where = self.during(from_ns, to_ns).add(*in_range)
                if table == "bookings":  # those of earlier releases explain no balance
                    where.add("number > 0")
                yield from self._store.rows(f"{sql} {where} {order}", where.parameters)
                return
            for day in self._store.days(from_ns, to_ns)[::step]:
                where = Where().add("day = ? AND account = ?", day, self._name).add(*in_range)
                where.during(from_ns, to_ns)
                yield from self._store.rows(f"{sql} {where} {order}", where.parameters)

        of_fills = f"{_OF_SIDES}, {self._store.venue}"
        of_busts = f"{_OF_SIDES}, {self._store.venue_of_bust}"
        stated = (
            each
            for each in self.stated()[::step]
            if each.event_seq in seqs and from_ns <= each.time_ns < to_ns
        )
        return heapq.merge(
            self._sides(EventKind.ORDER_EXECUTED, of_table("executions", of_fills)),
            self._sides(EventKind.EXECUTION_BUSTED, of_table("busts", of_busts)),
            map(_booking, of_table("bookings", _OF_BOOKINGS)),
            map(self._balances, stated),
            key=itemgetter(0),
            reverse=step < 0,
        )

    def _sides(self, kind: EventKind, rows: Iterator[Row]) -> Iterator[Numbered]:
        fields = (OrderExecuted if kind == EventKind.ORDER_EXECUTED else ExecutionBusted)._fields
        blank = dict.fromkeys(fields, 0) | {"kind": int(kind), "owner": "", "account": self._name}
        for *row, venue in rows:
            values = blank | dict(zip(_SIDE_FIELDS, row[2:], strict=True))
            values["cl_ord_id"] = trade_note(row[2], venue)
            yield row[0], row[1], tuple(values.values())

    def _balances(self, stated: Stated) -> Numbered:
        balances = BalancesStated(
            EventKind.BALANCES_STATED,
            owner="",
            occasion=stated.occasion,
            date=0,
            account=self._name,
            cash=stated.cash,
            remaining=0,
            positions=tuple(self.positions(stated)),
        )
        return stated.event_seq, stated.time_ns, wire.trimmed(balances)


def _booking(row: Row) -> Numbered:
    """The columns _OF_BOOKINGS end with the fields of the event, in their order."""
    event_seq, time_ns, *fields = row
    return event_seq, time_ns, AccountBooked(int(EventKind.ACCOUNT_BOOKED), "", *fields)


def account_events(store: Store, account: str, from_ns: int) -> Iterator[Numbered]:
    """All that a statement needs from a time on, the oldest first."""
    rows = Account(store, account)
    events = rows.events(from_ns, NEVER_NS, range(store.state.first_event_seq, NEVER_NS))
    return heapq.merge(list(rows.moves_in_gaps(from_ns)), events, key=itemgetter(0))


class StatementPage(TypedDict):
    """From `since_ns` on the store has all lines; with None it has none. `lines` has a list for
    each event."""

    since_ns: int | None
    lines: list[list[Line]]
    has_more: bool


def statement_page(
    store: Store, account: str, from_ns: int, to_ns: int, before_seq: int, limit: int
) -> Iterator[StatementPage]:
    """One item with the newest `limit` events before `before_seq`."""
    rows = Account(store, account)
    origin = rows.origin()
    if origin is None or not limit:
        yield {"since_ns": origin.time_ns if origin else None, "lines": [], "has_more": False}
        return
    following = store.one(  # the days after the cursor need not be read
        "SELECT min(time_ns) FROM days WHERE event_seq > ?", (before_seq,)
    )
    to_ns = min(to_ns, (following and following[0]) or NEVER_NS)
    seqs = range(origin.event_seq, before_seq)
    telling = {origin.event_seq, *(gap.event_seq for gap in rows.gaps())}
    newest = (
        each
        for each in rows.events(max(from_ns, origin.time_ns), to_ns, seqs, step=-1)
        # Other balances only repeat the sum of the lines.
        if each[2][0] != EventKind.BALANCES_STATED or each[0] in telling
    )
    events = list(islice(newest, limit + 1))[::-1]
    statement = Statement(account)
    if events and events[0][0] != origin.event_seq:
        before = rows.balances_before(Place(*events[0][:2]), origin)
        statement = Statement(account, *origin, is_whole=True, opening=before)
    found: list[list[Line]] = []
    for each in events:
        if lines := statement.take(*each):
            found.append([with_opening(line, statement.opening or {}) for line in lines])
    yield {"since_ns": origin.time_ns, "lines": found[::-1][:limit], "has_more": len(found) > limit}
