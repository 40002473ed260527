"""The questions about confirmations and periodic statements (posttrade/reports/questions.py)."""

from __future__ import annotations

import io
from collections.abc import Iterator
from itertools import islice
from typing import Any, Final

from replicated_exchange.posttrade.confirmations.documents import WRITERS
from replicated_exchange.posttrade.ledger.reading import LAST_DAY
from replicated_exchange.posttrade.reports.confirmations import (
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


def confirmations(
    store: Store,
    account: str,
    first_day: int = 0,
    last_day: int = LAST_DAY,
    symbol: str = "",
    status: str = "",
    before_seq: int = NEVER_SEQ,
) -> Iterator[dict[str, Any]]:
    """First a head, whose `settled_seq` is the event after which the statuses are true. Then the
    records of some days of the calendar, the newest first."""
    account, at = storable(account), last_complete_event(store)
    entries = Entries(store, account)
    records = Confirmations(store, entries, account, at)
    known = {"is_cleared": records.is_cleared, "is_known": records.is_known}
    gaps = store.in_days(store.gaps(), first_day, last_day)
    removed = store.last_removed_day()
    lacks = {"gaps": gaps, "removed_through": removed if first_day <= removed else 0}
    yield known | {"settled_seq": at, "time_zone": str(store.zone)} | lacks
    seqs = entries.seqs_of(first_day, last_day, with_removed=True)
    seqs = range(seqs.start, min(seqs.stop, before_seq) if records.is_cleared else 0)
    for record in map(records.of, entries.read(seqs, symbol, step=-1)):
        # The record of the trade already shows a bust that leaves nothing to settle.
        is_void = record.entry.kind == BUST and record.status is Status.CANCELED
        is_removed = record.entry.day <= removed and not record.open_quantity
        if not (is_void or is_removed) and status in ("", record.status):
            facts = record.entry._asdict() | record._asdict()
            del facts["entry"], facts["allocated_at"]
            yield facts | {"status": str(record.status), "price": record.entry.price}


def confirmation_page(store: Store, limit: int, **selection: Any) -> Iterator[dict[str, Any]]:
    """One item with the newest `limit` records."""
    head, *records = islice(confirmations(store, **selection), limit + 2)
    yield head | {"records": records[:limit], "has_more": len(records) > limit}


def period_statement(store: Store, account: str, period: str) -> Iterator[dict[str, Any]]:
    """The head of a statement, and then its rows. Raises ValueError."""
    statement = PeriodStatement(store, storable(account), Period.of(period))
    yield statement.head()
    yield from statement.rows()


def statement_file(store: Store, account: str, period: str, form: str) -> Iterator[dict[str, Any]]:
    """One item with the `text` of a statement in a form of WRITERS, or with a `refusal`."""
    try:
        statement = PeriodStatement(store, storable(account), Period.of(period))
    except ValueError as error:
        yield {"refusal": str(error)}
        return
    file = io.BytesIO()
    WRITERS[form](file, statement.head(), statement.rows(MOST_TRADES))
    yield {"text": file.getvalue().decode()}
