"""The oldest day that the store must keep, because one of its trades has not settled."""

from __future__ import annotations

from collections.abc import Iterator

from posttrade.clearing.ledger import Kind
from posttrade.clearing.state import CORRECTIONS
from posttrade.ledger import reading
from posttrade.reports.confirmations import Confirmations, last_complete_event
from posttrade.reports.entries import NEVER_SEQ, Entries
from posttrade.reports.selection import Store


def first_unsettled(store: Store, before: int) -> tuple[int, str] | None:
    """The first such day of the calendar before a date, and a clause that says what is open."""
    return min((each for each in _unsettled(store, before) if each[0] < before), default=None)


def _unsettled(store: Store, before: int) -> Iterator[tuple[int, str]]:
    database = store.database
    ledger = reading.saved_position(database)
    if ledger is None or ledger.event_seq < store.state.event_seq:
        day = store.day_of(ledger.time_ns) if ledger else 0
        yield day, "the ledger has not read all their trades: see `exchange status`"
    if ledger is None:
        return
    state, days = reading.read_state(database, kinds=()), Entries(store, "")
    waiting = [each.day for each in state.batches if each.day != CORRECTIONS]
    if ledger.is_settling and state.run:
        netted = reading.rows_of(database, "netted", "WHERE event_seq = ?", state.run.event_seq)
        waiting += [each.day for each in netted if each.day != CORRECTIONS]
    if waiting:
        for day in days.days_of(range(days.first_seq(min(waiting)), NEVER_SEQ))[:1]:
            yield day, "trades wait for their settlement run: see `exchange clearing obligations`"
    corrected = reading.balances(database, [Kind.DUE], condition=f"serial = {CORRECTIONS:d}")
    for account in {each.account for each in state.fails} | {each.account for each in corrected}:
        entries = Entries(store, account)
        records = Confirmations(store, entries, account, last_complete_event(store))
        older = entries.read(entries.seqs_of(0, before - 1))
        if entry := next((each for each in older if records.of(each).open_quantity), None):
            what = f"{account} has an unsettled {entry.kind} in {entry.symbol}"
            yield entry.day, f"{what}: see `exchange clearing confirmations {account}`"
