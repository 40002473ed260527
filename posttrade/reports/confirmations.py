"""The confirmation of each trade, allocation and bust of an account. See
docs/records/statements.md."""

from __future__ import annotations

import math
from collections.abc import Iterator
from enum import StrEnum
from functools import cache
from itertools import groupby
from typing import Final, NamedTuple

from replicated_exchange.posttrade.clearing.ledger import Code, Kind
from replicated_exchange.posttrade.clearing.state import CORRECTIONS, Netted
from replicated_exchange.posttrade.clearing.views import date_of_corrections
from replicated_exchange.posttrade.confirmations.lots import (
    BatchKey,
    Change,
    Happening,
    Step,
    follow,
)
from replicated_exchange.posttrade.ledger import reading
from replicated_exchange.posttrade.reports.entries import BUST, TRADE, Entries, Entry
from replicated_exchange.posttrade.reports.selection import Store

_OF_OPEN_SHARES: Final = (Code.NETTING, Code.DELIVERY, Code.CONVERSION, Code.RECALL)


class Status(StrEnum):
    PENDING = "PENDING"
    SETTLED = "SETTLED"
    PART = "PART"
    FAILED = "FAILED"
    BOUGHT_IN = "BOUGHT_IN"
    CANCELED = "CANCELED"


class Confirmation(NamedTuple):
    """Dates are YYYYMMDD, and 0 where there is none. `open_quantity` is never below 0."""

    entry: Entry
    trade_date: int
    settlement_date: int
    status: Status
    open_quantity: int = 0
    settled_on: int = 0


class _Place(NamedTuple):
    """The batch in which an entry settles, and the run that has netted it."""

    batch: BatchKey
    netted: Netted | None


def last_complete_event(store: Store) -> int:
    """The store and the ledger both have all events up to this one. Raises Unavailable."""
    ledger = reading.cursor(store.database)
    return min(store.state.event_seq, ledger.event_seq - bool(ledger.is_settling))


class Confirmations:
    """The records of one account, with the status that they had after the event `at`."""

    def __init__(self, store: Store, entries: Entries, account: str, at: int) -> None:
        self._store, self._entries, self._account, self._at = store, entries, account, at
        self._state = reading.read_state(store.database, kinds=())
        sql = "SELECT execution_seq, event_seq FROM busts WHERE account = ?"
        self._busts: dict[int, int] = dict(store.rows(sql, (account,)))
        """By the event of an execution: that of its bust."""
        self._netted = cache(self._read_netted)
        self._expected = cache(self._expected_date)
        self._histories = cache(self._read_histories)
        self._open_entries = cache(self._read_open_entries)
        self._happenings: dict[int, list[Happening]] = {}

    @property
    def is_cleared(self) -> bool:
        """False on an exchange that counts no cash and positions."""
        return self._state.is_started

    @property
    def is_known(self) -> bool:
        return self._state.members.get(self._account) is not None

    def of(self, entry: Entry) -> Confirmation:
        day = self._entries.trading_day(entry)
        trade_date, place = self._entries.date(day, entry), self._place(entry, day)
        is_canceled = entry.kind == TRADE and self._busts.get(entry.event_seq, math.inf) <= self._at
        if place is None:
            return Confirmation(
                entry, trade_date, 0, Status.CANCELED if is_canceled else Status.SETTLED
            )
        netted, shares = place.netted, abs(entry.quantity)
        date = netted.date if netted else self._expected(place.batch, entry.day)
        head = entry, trade_date, date
        if is_canceled or (entry.kind == BUST and place.batch[0] != CORRECTIONS):
            return Confirmation(*head, Status.CANCELED)
        if netted is None or netted.event_seq > self._at:
            return Confirmation(*head, Status.PENDING, shares)
        net, newer = self._open_entries(netted)
        if entry.event_seq not in newer:
            return Confirmation(*head, Status.SETTLED, 0, netted.run_date)
        rest, is_bought_in = shares, False
        for step in self._histories(netted.event_seq)[place.batch]:
            before, rest = rest, min(math.ceil(step.part * net) - newer[entry.event_seq], shares)
            is_bought_in |= step.is_buy_in and rest < before
            if rest <= 0:
                status = Status.BOUGHT_IN if is_bought_in else Status.SETTLED
                return Confirmation(*head, status, 0, step.date)
        return Confirmation(*head, Status.FAILED if rest == shares else Status.PART, rest)

    def settlement_date(self, batch: BatchKey, today: int) -> int:
        """The date of a batch that had not been netted after the event `at`."""
        netted = self._netted(batch, self._at if batch[0] == CORRECTIONS else 0)
        return netted.date if netted else self._expected(batch, today)

    def _place(self, entry: Entry, day: int) -> _Place | None:
        """None for a trade from before the start of clearing, which counts as settled."""
        batch = day, entry.symbol
        netted = self._netted(batch, 0) if day else None
        if netted is not None and netted.event_seq > entry.event_seq:
            return _Place(batch, netted)
        is_waiting = not self._entries.has_ended(day) or self._state.batches.get(*batch)
        if day and netted is None and is_waiting:
            return _Place(batch, None)
        if entry.kind == TRADE and entry.event_seq not in self._entries.earlier_fills:
            return None
        batch = CORRECTIONS, entry.symbol
        return _Place(batch, self._netted(batch, entry.event_seq))

    def _read_netted(self, batch: BatchKey, after: int) -> Netted | None:
        end = "WHERE day = ? AND symbol = ? AND event_seq > ? ORDER BY event_seq LIMIT 1"
        found: list[Netted] = [*reading.rows_of(self._store.database, "netted", end, *batch, after)]
        return found[0] if found else None

    def _expected_date(self, batch: BatchKey, today: int) -> int:
        state, (day, symbol) = self._state, batch
        if day == CORRECTIONS:
            now = self._store.day_of(reading.cursor(self._store.database).time_ns)
            return date_of_corrections(state, max(today, now))
        if (waiting := state.batches.get(day, symbol)) and waiting.date:
            return waiting.date
        cycles = state.cycles_on(date := self._entries.date(day))
        return state.calendar.after(date, cycles.get(symbol, cycles[""]))

    def _read_open_entries(self, netted: Netted) -> tuple[int, dict[int, int]]:
        """The net shares of a batch, and its entries that the run has left open, each with the
        shares of the newer ones. The newest entries are the last to settle."""
        batch = netted.day, netted.symbol
        steps = self._histories(netted.event_seq).get(batch)
        if not steps:
            return 0, {}
        is_day = netted.day != CORRECTIONS
        seqs = range(self._entries.first_seq(netted.day) - 1 if is_day else 0, netted.event_seq)
        has_trades = is_day or bool(self._entries.earlier_fills)
        members = [
            (each.event_seq, each.quantity)
            for each in self._entries.read(seqs, netted.symbol, step=-1, has_trades=has_trades)
            if self._place(each, self._entries.trading_day(each)) == (batch, netted)
            and not (is_day and self._is_void(each, netted.event_seq))
        ]
        net, newer, found = sum(quantity for _, quantity in members), 0, {}
        left_open = math.ceil(steps[0].part * abs(net))
        for event_seq, quantity in members:
            if quantity * net > 0 and newer < left_open:
                found[event_seq] = newer
                newer += abs(quantity)
        return abs(net), found

    def _is_void(self, entry: Entry, before: int) -> bool:
        """Whether it is a bust before this event, or the trade of one."""
        seq = entry.event_seq
        return (seq if entry.kind == BUST else self._busts.get(seq, math.inf)) < before

    def _read_histories(self, run_seq: int) -> dict[BatchKey, list[Step]]:
        sql = "SELECT symbol, quantity FROM clearing_failed WHERE account = ? AND event_seq = ?"
        left_open: dict[str, int] = dict(self._store.rows(sql, (self._account, run_seq)))
        if not left_open:
            return {}
        happenings = self._happenings_from(run_seq)
        run = next(happenings, None)
        return follow(run, left_open, happenings) if run and run.event_seq == run_seq else {}

    def _happenings_from(self, first_seq: int) -> Iterator[Happening]:
        for day in self._entries.days_of(range(first_seq, self._at + 1)):
            if day not in self._happenings:
                self._happenings[day] = list(self._read_happenings(day))
            yield from (h for h in self._happenings[day] if first_seq <= h.event_seq <= self._at)

    def _read_happenings(self, day: int) -> Iterator[Happening]:
        """The events of a day of the calendar that have changed the account's open shares."""
        store, account = self._store, self._account
        transfers = [
            each
            for _, _, each in reading.transfers(
                store.database, account, day, day, 0, _OF_OPEN_SHARES
            )
            if each.asset and Kind.OPEN in (each.debit_kind, each.credit_kind)
        ]
        for seq, of_event in groupby(transfers, key=lambda each: each.event_seq):
            changes = []
            for each in of_event:
                sign, other = (
                    (1, each.debit) if each.credit_kind == Kind.OPEN else (-1, each.credit)
                )
                batch = (other.serial, other.symbol) if each.code == Code.NETTING else None
                changes.append(Change(each.asset, sign * each.amount, batch))
            if run := self._state.runs.get(seq):
                yield Happening(seq, run.date, changes)
                continue
            sql = "SELECT 1 FROM clearing_buy_ins WHERE account = ? AND event_seq = ? LIMIT 1"
            is_buy_in = store.one(sql, (account, seq)) is not None
            action = store.one("SELECT symbol FROM corporate_actions WHERE event_seq = ?", (seq,))
            # Without a schedule, the dates of runs may be ahead of the calendar.
            date = max([day, *(each.date for each in self._state.runs if each.event_seq < seq)])
            yield Happening(seq, date, changes, is_buy_in, action[0] if action else "")
