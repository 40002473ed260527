"""The questions of the reconciliation with custodians and banks. See docs/reconciliation.md."""

from __future__ import annotations

import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from typing import Any, Final

from oms.settlement_dates import date_text
from posttrade.clearing.ledger import Code, Kind
from posttrade.clearing.venues import is_venue
from posttrade.ledger import reading
from posttrade.reconciliation.breaks import Breaks, describer
from posttrade.reconciliation.comparison import Key
from posttrade.reconciliation.notes import breaks_of
from posttrade.reports.selection import Store

_SETTLED: Final = (Kind.HELD, Kind.BORROWED)
_OF_ACCOUNTS: Final = tuple(kind for kind in Kind if kind < Kind.BANK and kind != Kind.PENALTY)


def _today(store: Store) -> int:
    """The present date, or that of a settlement run which was ordered ahead of it."""
    last_run = store.number("SELECT max(date) FROM clearing_runs")
    return max(store.day_of(max(time.time_ns(), store.state.time_ns)), last_run)


def custody_holdings(store: Store, date: int) -> Iterator[list[Any]]:
    """Rows of account, asset and the fields of a Holding, at the end of a date. The transfers of a
    settlement run count on its settlement date, and all others on the day of their event."""
    database = store.database
    sums = {True: Counter[Key](), False: Counter[Key]()}

    def add(kind: int, key: Key, amount: int) -> None:
        if kind in _OF_ACCOUNTS:
            sums[kind in _SETTLED][key] += amount

    for balance in reading.balances(database, _OF_ACCOUNTS):
        add(balance.kind, (balance.account, balance.asset), balance.amount)
    runs = "SELECT event_seq FROM clearing_runs WHERE date"
    from_day = date + 1
    if early_run := store.number("SELECT min(event_seq) FROM clearing_runs WHERE date > ?", date):
        page = reading.page_after(database, early_run - 1)
        from_day = min(
            from_day, store.number("SELECT day FROM clearing_pages WHERE page = ?", page)
        )
    later = (
        f"FROM clearing_transfers WHERE day >= {from_day:d} "
        f"AND event_seq NOT IN ({runs} <= {date:d}) "
        f"AND (day > {date:d} OR event_seq IN ({runs} > {date:d}))"
    )
    group = f"account, asset, debit_kind, credit_kind, CASE WHEN code > {Code.BOOKING:d}"
    group += " THEN event_seq ELSE 0 END"
    bookings: defaultdict[Key, Counter[int]] = defaultdict(Counter)
    for account, asset, debit, credit, booking, amount in store.rows(
        f"SELECT {group}, sum(amount) {later} GROUP BY 1, 2, 3, 4, 5"
    ):
        add(debit, (account, asset), amount)
        add(credit, (account, asset), -amount)
        if booking:
            bookings[account, asset][booking] += amount * (
                (credit in _SETTLED) - (debit in _SETTLED)
            )
    for key in sorted(sums[True].keys() | sums[False].keys()):
        booked = [amount for amount in bookings.get(key, Counter()).values() if amount]
        if (sums[True][key] or sums[False][key] or booked) and not is_venue(key[0]):
            yield [*key, sums[True][key], sums[False][key], booked]


def _breaks_of(store: Store) -> Breaks:
    return breaks_of(store.rows("SELECT day, content, amount FROM notes ORDER BY event_seq"))


def custody_state(store: Store) -> Iterator[dict[str, Any]]:
    """One item, from which a verb continues: the fields of each Break and of each latest Compared,
    the calendar, and the names that the ledger knows."""
    calendar, found = reading.calendar_of(store.database), _breaks_of(store)
    recent = [each for each in found.closed() if each.closed_on >= found.latest[each.source].date]
    members = reading.rows_of(store.database, "members")
    yield {
        "breaks": [*found.open(), *recent],
        "latest": list(found.latest.values()),
        "calendar": [sorted(calendar.holidays), sorted(calendar.weekend)],
        "first_day": store.number("SELECT min(day) FROM clearing_pages") or _today(store),
        "today": _today(store),
        "event_seq": store.state.event_seq,
        "symbols": [each.symbol for each in reading.rows_of(store.database, "prices")],
        "accounts": [each.account for each in members if not is_venue(each.account)],
    }


def breaks(
    store: Store,
    *,
    source: str = "",
    account: str = "",
    owner: str = "",
    is_closed: bool = False,
    limit: int = 0,
) -> Iterator[dict[str, Any]]:
    """First the `total` of the selected breaks and the latest statement of each of the `sources`,
    and then up to `limit` breaks."""
    describe = describer(reading.calendar_of(store.database), _today(store))
    found = _breaks_of(store)
    counts = Counter(each.source for each in found.open())
    sources = [
        {"source": name, "date": date_text(each.date), "file": each.file, "matched": each.matched}
        | {"open": counts[name]}
        for name, each in sorted(found.latest.items())
    ]
    chosen = [
        each
        for each in (found.closed() if is_closed else found.open())
        if source in ("", each.source)
        and account in ("", each.account)
        and owner in ("", each.owner)
    ]
    yield {"total": len(chosen), "sources": sources, "event_seq": store.state.event_seq}
    yield from map(describe, chosen[: limit or None])
