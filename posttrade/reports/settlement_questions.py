"""The questions about confirmations and periodic statements (posttrade/reports/questions.py)."""

from __future__ import annotations

import io
from collections.abc import Iterator
from itertools import islice
from typing import Any, Final, TypedDict

from replicated_exchange.posttrade.confirmations.documents import WRITERS
from replicated_exchange.posttrade.ledger.reading import LAST_DAY
from replicated_exchange.posttrade.missed_events import Missed
from replicated_exchange.posttrade.reports.confirmations import (
    Confirmation,
    Confirmations,
    Status,
    last_complete_event,
)
from replicated_exchange.posttrade.reports.entries import BUST, NEVER_SEQ, Entries
from replicated_exchange.posttrade.reports.period_statements import Period, PeriodStatement
from replicated_exchange.posttrade.reports.selection import Store
from replicated_exchange.posttrade.store.values import storable

MOST_TRADES: Final = 20_000
"""A download lists so many executions one by one, which makes about 7 MB of HTML."""


class ConfirmationsHead(TypedDict):
    """The statuses are true after the event `settled_seq`. Over the port, a gap arrives as a list
    of its fields."""

    is_cleared: bool
    is_known: bool
    settled_seq: int
    time_zone: str
    gaps: list[Missed]
    removed_through: int


class ConfirmationRow(TypedDict):
    """See entries.Entry and confirmations.Confirmation."""

    event_seq: int
    day: int
    time_ns: int
    kind: str
    symbol: str
    quantity: int
    amount: int
    fee: int
    match_number: int
    order_id: int
    name: str
    venue: str
    trade_date: int
    settlement_date: int
    status: str
    open_quantity: int
    settled_on: int
    price: int


class ConfirmationPage(ConfirmationsHead):
    records: list[ConfirmationRow]
    has_more: bool


class StatementFile(TypedDict, total=False):
    """It has one of the two keys."""

    text: str
    refusal: str


def _row_of(record: Confirmation) -> ConfirmationRow:
    entry = record.entry
    return {
        "event_seq": entry.event_seq,
        "day": entry.day,
        "time_ns": entry.time_ns,
        "kind": entry.kind,
        "symbol": entry.symbol,
        "quantity": entry.quantity,
        "amount": entry.amount,
        "fee": entry.fee,
        "match_number": entry.match_number,
        "order_id": entry.order_id,
        "name": entry.name,
        "venue": entry.venue,
        "trade_date": record.trade_date,
        "settlement_date": record.settlement_date,
        "status": str(record.status),
        "open_quantity": record.open_quantity,
        "settled_on": record.settled_on,
        "price": entry.price,
    }


def _confirmations(
    store: Store,
    account: str,
    first_day: int = 0,
    last_day: int = LAST_DAY,
    symbol: str = "",
    status: str = "",
    before_seq: int = NEVER_SEQ,
) -> tuple[ConfirmationsHead, Iterator[ConfirmationRow]]:
    account = storable(account)
    settled_seq = last_complete_event(store)
    entries = Entries(store, account)
    records = Confirmations(store, entries, account, settled_seq)
    removed = store.last_removed_day()
    head: ConfirmationsHead = {
        "is_cleared": records.is_cleared,
        "is_known": records.is_known,
        "settled_seq": settled_seq,
        "time_zone": str(store.zone),
        "gaps": store.in_days(store.gaps(), first_day, last_day),
        "removed_through": removed if first_day <= removed else 0,
    }

    def rows() -> Iterator[ConfirmationRow]:
        seqs = entries.seqs_of(first_day, last_day, with_removed=True)
        seqs = range(seqs.start, min(seqs.stop, before_seq) if records.is_cleared else 0)
        for record in map(records.of, entries.read(seqs, symbol, step=-1)):
            # The record of the trade already shows a bust that leaves nothing to settle.
            is_void = record.entry.kind == BUST and record.status is Status.CANCELED
            is_removed = record.entry.day <= removed and not record.open_quantity
            if not (is_void or is_removed) and status in ("", record.status):
                yield _row_of(record)

    return head, rows()


def confirmations(
    store: Store,
    account: str,
    first_day: int = 0,
    last_day: int = LAST_DAY,
    symbol: str = "",
    status: str = "",
    before_seq: int = NEVER_SEQ,
) -> Iterator[ConfirmationsHead | ConfirmationRow]:
    """First a head, and then the records of some days of the calendar, the newest first."""
    head, rows = _confirmations(store, account, first_day, last_day, symbol, status, before_seq)
    yield head
    yield from rows


def confirmation_page(store: Store, limit: int, **selection: Any) -> Iterator[ConfirmationPage]:
    """One item with the newest `limit` records."""
    head, rows = _confirmations(store, **selection)
    records = list(islice(rows, limit + 1))
    yield {**head, "records": records[:limit], "has_more": len(records) > limit}


def period_statement(store: Store, account: str, period: str) -> Iterator[dict[str, Any]]:
    """The head of a statement, and then its rows. Raises ValueError."""
    statement = PeriodStatement(store, storable(account), Period.of(period))
    yield statement.head()
    yield from statement.rows()


def statement_file(store: Store, account: str, period: str, form: str) -> Iterator[StatementFile]:
    """One item with the `text` of a statement in a form of WRITERS, or with a `refusal`."""
    try:
        statement = PeriodStatement(store, storable(account), Period.of(period))
    except ValueError as error:
        yield {"refusal": str(error)}
        return
    file = io.BytesIO()
    WRITERS[form](file, statement.head(), statement.rows(MOST_TRADES))
    yield {"text": file.getvalue().decode()}
