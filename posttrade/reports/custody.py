"""The questions of the reconciliation with custodians and banks. See
docs/records/reconciliation.md."""

from __future__ import annotations

import heapq
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from operator import itemgetter
from typing import Any, Final, NamedTuple, TypedDict

from replicated_exchange.cluster.machine import system
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind, ActionTerms
from replicated_exchange.oms.settlement_dates import date_text
from replicated_exchange.posttrade.clearing.ledger import CASH, Code, Kind
from replicated_exchange.posttrade.clearing.state import is_internal
from replicated_exchange.posttrade.ledger import reading
from replicated_exchange.posttrade.reconciliation.breaks import (
    Break,
    BreakFacts,
    Breaks,
    Compared,
    describer,
)
from replicated_exchange.posttrade.reconciliation.comparison import Key
from replicated_exchange.posttrade.reconciliation.notes import breaks_of
from replicated_exchange.posttrade.reports.entries import NEVER_SEQ
from replicated_exchange.posttrade.reports.selection import Store
from replicated_exchange.posttrade.reports.sub_accounts import moved

_NOTES: Final = "SELECT time_ns, day, content, amount FROM notes ORDER BY event_seq"
_SETTLED: Final = (Kind.HELD, Kind.BORROWED)
_OF_ACCOUNTS: Final = tuple(kind for kind in Kind if kind < Kind.BANK and kind != Kind.PENALTY)


class CustodyPart(TypedDict):
    """`notes` are the rows of _NOTES."""

    symbols: list[str]
    notes: list[list[int | str]]


class CustodyState(TypedDict):
    """Over the port, a Break and a Compared arrive as lists of their fields. `calendar` has the
    holidays and the days of the weekend."""

    breaks: list[Break]
    latest: list[Compared]
    calendar: list[list[int]]
    first_day: int
    today: int
    event_seq: int
    symbols: list[str]
    accounts: list[str]


class SourceFacts(TypedDict):
    """The latest statement of a source, and the number of its `open` breaks."""

    source: str
    date: str
    file: str
    matched: int
    open: int


class BreaksHead(TypedDict):
    total: int
    sources: list[SourceFacts]
    event_seq: int


def _today(store: Store) -> int:
    """The present date, or that of a settlement run which was ordered ahead of it."""
    last_run = store.number("SELECT max(date) FROM clearing_runs")
    return max(store.day_of(max(system.time_ns(), store.state.time_ns)), last_run)


class _Action(NamedTuple):
    """A corporate action that has changed shares, and the date on which it counts."""

    event_seq: int
    date: int
    terms: ActionTerms


def _actions_from(store: Store, date: int) -> list[_Action]:
    """Those of this date and of later ones, the oldest first."""
    rows = store.rows(
        "SELECT event_seq, day, "
        "(SELECT max(date) FROM clearing_runs AS r WHERE r.event_seq < a.event_seq), "
        "symbol, action, into_symbol, new_shares, old_shares, cash_per_share "
        f"FROM corporate_actions AS a WHERE action <> {ActionKind.DIVIDEND:d} ORDER BY event_seq"
    )
    found = (_Action(row[0], max(row[1], row[2] or 0), ActionTerms(*row[3:])) for row in rows)
    return [each for each in found if each.date >= date]


def custody_actions(store: Store, symbol: str, date: int) -> Iterator[list[Any]]:
    """The date and the fields of the ActionTerms of each action that has changed or distributed
    the shares of an instrument, from a date on."""
    for each in _actions_from(store, date):
        if symbol in (each.terms.symbol, each.terms.into):
            yield [each.date, *each.terms]


def _late_runs(store: Store, date: int, actions: list[_Action]) -> Iterator[int]:
    """The runs of a date, or of earlier ones, that were ordered on a later day. They end before
    one that has moved shares of the later `actions`, because those did not exist on that date."""
    sql = "SELECT event_seq FROM clearing_runs WHERE date <= ? AND event_seq > ? ORDER BY 1"
    moved = "SELECT 1 FROM clearing_transfers WHERE day > ? AND event_seq = ? AND asset IN (?, ?)"
    for (run,) in list(store.rows(sql, (date, reading.last_event_of(store.database, date)))):
        for event_seq, _, terms in actions:
            asked = date, run, terms.symbol, terms.into or terms.symbol
            if event_seq < run and store.one(f"{moved} LIMIT 1", asked):
                return
        yield run


def custody_holdings(
    store: Store, date: int, moves_from_ns: int | None = None
) -> Iterator[list[Any]]:
    """Rows of account, asset and the fields of a Holding, at the end of a date. A settlement run
    counts on its settlement date. A date ends at midnight, or with the start of a later date's run,
    because all that follows a run builds on its deliveries. With `moves_from_ns`, the cash is as if
    none had moved between partitions (sub_accounts.py)."""
    database = store.database
    sums = {True: Counter[Key](), False: Counter[Key]()}

    def add(kind: int, key: Key, amount: int) -> None:
        if kind in _OF_ACCOUNTS:
            sums[kind in _SETTLED][key] += amount

    for balance in reading.balances(database, _OF_ACCOUNTS):
        add(balance.kind, (balance.account, balance.asset), balance.amount)
    actions = _actions_from(store, date + 1)
    splits = {
        terms.symbol: seq for seq, _, terms in reversed(actions) if terms.action == ActionKind.SPLIT
    }
    late_runs = ", ".join(map(str, _late_runs(store, date, actions)))
    from_day = date + 1
    if early_run := store.number("SELECT min(event_seq) FROM clearing_runs WHERE date > ?", date):
        page = reading.page_after(database, early_run - 1)
        from_day = min(
            from_day, store.number("SELECT day FROM clearing_pages WHERE page = ?", page)
        )
    if (removed := reading.last_removed_day(database)) and from_day <= removed:
        raise ValueError(
            f"the transfers up to {date_text(removed)} are removed: choose a later date"
        )
    later = (
        f"FROM clearing_transfers WHERE day >= {from_day:d} "
        f"AND event_seq NOT IN ({late_runs or 0}) "
        f"AND (day > {date:d} OR event_seq >= {early_run or NEVER_SEQ:d})"
    )
    if moves_from_ns is not None:
        first_later = store.number(f"SELECT min(event_seq) {later}")
        last_seq = first_later - 1 if first_later else reading.cursor(database).event_seq
        for account, amount in moved(store, moves_from_ns, last_seq).items():
            add(Kind.HELD, (account, CASH), -amount)
    group = f"account, asset, debit_kind, credit_kind, CASE WHEN code > {Code.BOOKING:d}"
    group += " THEN event_seq ELSE 0 END"
    bookings: defaultdict[Key, Counter[int]] = defaultdict(Counter)
    for account, asset, debit, credit, booking, amount in store.rows(
        f"SELECT {group}, sum(amount) {later} GROUP BY 1, 2, 3, 4, 5"
    ):
        add(debit, (account, asset), amount)
        add(credit, (account, asset), -amount)
        if 0 < booking < splits.get(asset, NEVER_SEQ):  # later ones count other shares
            bookings[account, asset][booking] += amount * (
                (credit in _SETTLED) - (debit in _SETTLED)
            )
    for key in sorted(sums[True].keys() | sums[False].keys()):
        booked = [amount for amount in bookings.get(key, Counter()).values() if amount]
        if (sums[True][key] or sums[False][key] or booked) and not is_internal(key[0]):
            yield [*key, sums[True][key], sums[False][key], booked]


def _breaks_of(store: Store, other_notes: Sequence[Any]) -> Breaks:
    notes = heapq.merge(store.rows(_NOTES), other_notes, key=itemgetter(0))
    return breaks_of(tuple(note[1:]) for note in notes)


def custody_part(store: Store) -> Iterator[CustodyPart]:
    """One item: what a further partition adds to `custody_state` and `breaks`."""
    symbols = [each.symbol for each in reading.rows_of(store.database, "prices")]
    yield {"symbols": symbols, "notes": [list(row) for row in store.rows(_NOTES)]}


def custody_state(store: Store, other_notes: Sequence[Any] = ()) -> Iterator[CustodyState]:
    """One item, from which a verb continues: the fields of each Break and of each latest Compared,
    the calendar, and the names that the ledger knows."""
    calendar, found = reading.calendar_of(store.database), _breaks_of(store, other_notes)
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
        "accounts": [each.account for each in members if not is_internal(each.account)],
    }


def breaks(
    store: Store,
    *,
    source: str = "",
    account: str = "",
    owner: str = "",
    is_closed: bool = False,
    limit: int = 0,
    other_notes: Sequence[Any] = (),
) -> Iterator[BreaksHead | BreakFacts]:
    """First the `total` of the selected breaks and the latest statement of each of the `sources`,
    and then up to `limit` breaks."""
    describe = describer(reading.calendar_of(store.database), _today(store))
    found = _breaks_of(store, other_notes)
    counts = Counter(each.source for each in found.open())
    sources: list[SourceFacts] = [
        {
            "source": name,
            "date": date_text(each.date),
            "file": each.file,
            "matched": each.matched,
            "open": counts[name],
        }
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
