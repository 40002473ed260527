"""What the store of one partition adds to an answer about all of them (posttrade/merged).

The cash of an account is the sum over its sub-accounts of the cash less what has moved in. That
figure of a sub-account does not change when cash moves, so the sum is right while cash is under
way.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any, Final

from replicated_exchange.oms.events import BookingReason
from replicated_exchange.oms.settlement_dates import date_text
from replicated_exchange.posttrade.clearing.ledger import CASH, Balance, Code, Kind
from replicated_exchange.posttrade.ledger import reading
from replicated_exchange.posttrade.ledger.schema import MOVE
from replicated_exchange.posttrade.reports.period_statements import (
    Moment,
    Period,
    PeriodStatement,
    Row,
)
from replicated_exchange.posttrade.reports.selection import Store, Where
from replicated_exchange.posttrade.reports.statements import Account
from replicated_exchange.posttrade.reports.unseen_moves import (
    booked_from_ns,
    has_stated_moves,
    unseen_moves,
)
from replicated_exchange.posttrade.store.values import storable

_MOVE: Final = BookingReason.PARTITION_MOVE.name.lower()
_OPENING: Final = BookingReason.OPENING_CASH.name.lower()


def moves_known_from(store: Store) -> Iterator[int]:
    """One item: 0 if the store knows the sums of all moves, and else the time from which it has
    each. All sub-accounts then count only the later moves, because the earlier ones cancel out."""
    yield 0 if has_stated_moves(store) else booked_from_ns(store)


def moved(store: Store, from_ns: int, last_seq: int, account: str = "") -> Counter[str]:
    """By account: the cash that it has received less what it has sent, up to an event that the
    store or its ledger has."""
    where = Where().add(f"reason = {BookingReason.PARTITION_MOVE:d}").equal(account=account)
    where.add("time_ns >= ? AND event_seq <= ?", from_ns, last_seq)
    sql = f"SELECT account, sum(amount) FROM bookings WHERE {where} GROUP BY account"
    sums = Counter[str](dict(store.rows(sql, where.parameters)))
    if not from_ns:
        sums.update(unseen_moves(store, last_seq, account))
    if last_seq > (stored := store.state.event_seq):
        for *_, each in reading.transfers(store.database, account, after=stored, codes=[MOVE]):
            if each.event_seq <= last_seq:
                sums[each.account] += each.amount * (1 if each.credit_kind == Kind.HELD else -1)
    return sums


def moved_in(store: Store, moves_from_ns: int, account: str) -> Iterator[int]:
    """One item: `moved` of an account at the cursor of the ledger."""
    last_seq = reading.cursor(store.database).event_seq
    yield moved(store, moves_from_ns, last_seq, account)[account]


def moved_at(store: Store, moments: Mapping[str, int]) -> Iterator[dict[str, int]]:
    """One item: `moved` of each account after its event. It is empty if the store lacks moves."""
    known = {} if booked_from_ns(store) else moments
    yield {name: moved(store, 0, event_seq, name)[name] for name, event_seq in known.items()}


def cash_books(store: Store, moves_from_ns: int) -> Iterator[dict[str, int]]:
    """One item: the cash of all `accounts`, what they have `moved` in according to the bookings,
    and the balance of each common book, all after the last event of the ledger. A ledger that has
    missed moves has taken their cash from the book `bank`, with its opening balances."""
    sums = Counter[str]()
    for each in reading.balances(store.database, condition="asset = ''"):
        sums[Kind(each.kind).name.lower() if each.kind >= Kind.BANK else "accounts"] += each.amount
    last_seq = reading.cursor(store.database).event_seq
    total = moved(store, moves_from_ns, last_seq).total()
    if (missed := total + sums["transit"]) and _has_missed_events(store):
        sums.update(transit=-missed, bank=missed)
    yield {**sums, "moved": total}


def _has_missed_events(store: Store) -> bool:
    """Whether the store or its ledger has started late, or has skipped events."""
    if booked_from_ns(store) or any(reading.missed(store.database)):
        return True
    sql = f"SELECT 1 FROM clearing_transfers WHERE code = {Code.OPENING:d} LIMIT 1"
    return store.one(sql) is not None


class _SubAccountStatement(PeriodStatement):
    """The statement of a sub-account as it would be if no cash had moved."""

    def __init__(self, store: Store, account: str, period: Period, moves_from_ns: int) -> None:
        self._moves_from_ns = moves_from_ns
        super().__init__(store, account, period)
        if _starts_empty(store):
            self._late_start = ""

    def _moment(self, event_seq: int) -> Moment:
        totals, books = super()._moment(event_seq)
        amount = moved(self._store, self._moves_from_ns, event_seq, self._name)[self._name]
        back = Balance(Kind.HELD, CASH, "", 0, self._name, -amount)
        return Moment(totals | {CASH: totals[CASH] - amount}, [*books, back])

    def executions(self) -> int:
        return self._cash_changes()[1]


def _starts_empty(store: Store) -> bool:
    """Whether no account had anything in this partition before the store's first event."""
    return store.database.location.partition > 0 and store.state.first_event_seq <= 1


def statement_part(
    store: Store, account: str, period: str, moves_from_ns: int, sums_trades: bool = False
) -> Iterator[Row]:
    """As the question `period_statement`, with the number of `executions` in the head. A
    sub-account that did not exist in the period has no rows."""
    account, days = storable(account), Period.of(period)
    origin = Account(store, account).origin()
    if _starts_empty(store) and (origin is None or store.day_of(origin.time_ns) > days.last_day):
        is_final = store.day_of(store.state.time_ns) > days.last_day
        head: dict[str, Any] = {"event_seq": store.state.event_seq, "is_final": is_final}
        yield head | {"total_value": 0, "remarks": [], "executions": 0}
        return
    statement = _SubAccountStatement(store, account, days, moves_from_ns)
    yield statement.head() | {"executions": statement.executions()}
    for row in statement.rows(-1 if sums_trades else 0):
        is_opening = row.get("item") == _OPENING and store.database.location.partition > 0
        if row.get("item") != _MOVE and not (is_opening and not row["amount"]):
            yield row


def date_ending_at(store: Store, to_ns: int) -> Iterator[str]:
    """One item: the date that ends at this time, or ""."""
    day = store.day_of(to_ns - 1)
    yield date_text(day) if day != store.day_of(to_ns) else ""
