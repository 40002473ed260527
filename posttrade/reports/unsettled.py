"""The trades of old days that the store must keep, because they have not settled."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from replicated_exchange.posttrade.clearing.ledger import Kind
from replicated_exchange.posttrade.clearing.state import CORRECTIONS
from replicated_exchange.posttrade.ledger import reading
from replicated_exchange.posttrade.reports.confirmations import Confirmations, last_complete_event
from replicated_exchange.posttrade.reports.entries import NEVER_SEQ, Entries
from replicated_exchange.posttrade.reports.selection import Store


class Unsettled(NamedTuple):
    """The trades of an account in one instrument and trading day, which settle together. They lie
    from `event_seq` to before `end_seq`. The account "" stands for all."""

    symbol: str
    account: str
    event_seq: int
    end_seq: int
    day: int  # of the calendar
    cause: str


def unsettled(store: Store, before: int) -> list[Unsettled]:
    """Those that start before a day of the calendar, the oldest first."""
    if reading.saved_cursor(store.database) is None:
        return []
    found: dict[tuple[str, str, int], Unsettled] = {}
    for each in _unsettled(store, before):
        found.setdefault(each[:3], each)
    return sorted((each for each in found.values() if each.day < before), key=lambda each: each.day)


def _unsettled(store: Store, before: int) -> Iterator[Unsettled]:
    database = store.database
    state, days = reading.read_state(database, kinds=()), Entries(store, "")

    waiting = [each[:2] for each in state.batches]
    if reading.cursor(database).is_settling and state.run:
        netted = reading.rows_of(database, "netted", "WHERE event_seq = ?", state.run.event_seq)
        waiting += [(each.day, each.symbol) for each in netted]
    cause = "trades wait for their settlement run: see `exchange clearing obligations`"
    for trading_day, symbol in (each for each in waiting if each[0] != CORRECTIONS):
        for day in days.days_of(range(days.first_seq(trading_day), NEVER_SEQ))[:1]:
            yield Unsettled(symbol, "", *days.span(trading_day), day, cause)
    corrected = reading.balances(database, [Kind.DUE], condition=f"serial = {CORRECTIONS:d}")
    accounts = {each.account for each in state.fails} | {each.account for each in corrected}
    for account in sorted(accounts):
        entries = Entries(store, account)
        records = Confirmations(store, entries, account, last_complete_event(store))
        for entry in entries.read(range(entries.seqs_of(0, before - 1).stop)):
            if records.of(entry).open_quantity:
                first, end = entries.span(entries.trading_day(entry))
                what = f"{account} has an unsettled {entry.kind} in {entry.symbol}"
                cause = f"{what}: see `exchange clearing confirmations {account}`"
                yield Unsettled(entry.symbol, account, first, end, entry.day, cause)
