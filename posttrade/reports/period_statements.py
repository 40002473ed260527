"""The rows of a daily or monthly statement, in the order of their SECTIONS.

The totals are those of the running statement (posttrade/reports/statements.py). The ledger divides
them into settled and unsettled parts.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import suppress
from datetime import date, timedelta
from typing import Any, Final, NamedTuple, TypeAlias

from replicated_exchange.cluster.machine import system
from replicated_exchange.matching.types import BUY
from replicated_exchange.oms.accounts.statement import trade_note
from replicated_exchange.oms.events import BookingReason
from replicated_exchange.oms.settlement_dates import as_date, as_number, date_text
from replicated_exchange.posttrade.clearing.ledger import CASH, Balance, Code, Kind, Transfer
from replicated_exchange.posttrade.ledger import reading
from replicated_exchange.posttrade.ledger.schema import CODE_NAMES
from replicated_exchange.posttrade.reports.confirmations import (
    Confirmation,
    Confirmations,
    last_complete_event,
)
from replicated_exchange.posttrade.reports.entries import MILLIONTHS, Entries, average_price
from replicated_exchange.posttrade.reports.selection import NEVER_NS, Store
from replicated_exchange.posttrade.reports.statements import Account, Place
from replicated_exchange.posttrade.reports.valuation import Valuation

Row: TypeAlias = dict[str, Any]

PROVISIONAL: Final = "This statement is provisional: the records end within its period."
_PERIOD: Final = re.compile(r"([0-9]{4})-([0-9]{2})(?:-([0-9]{2}))?")
_YEARS: Final = range(1971, 2262)
_SETTLED: Final = (Kind.HELD, Kind.BORROWED)
_UNSETTLED: Final[dict[int, str]] = {
    Kind.DUE: "trades",
    Kind.OPEN: "fail",
    Kind.LOAN: "loan",
    Kind.CONVERSION: "corporate_action",
    Kind.DIVIDEND_CLAIM: "dividend",
    Kind.DIVIDEND_OF_RECORD: "dividend",
    Kind.CLAIM: "claim",
    Kind.COLLATERAL: "collateral",
}
_OF_SETTLED_CASH: Final = [code for code in CODE_NAMES if code not in (Code.TRADE, Code.NETTING)]
_REASONS: Final[dict[int, str]] = {
    **{code: name.removeprefix("booking_") for code, name in CODE_NAMES.items()},
    Code.PENALTY_COLLECTED: "penalty",
    Code.DIVIDEND_PAID: "dividend",
    Code.CLAIM_PAID: "dividend",
}


class Period(NamedTuple):
    """A day or a month. Its first and last day are YYYYMMDD."""

    name: str
    first_day: int
    last_day: int

    @classmethod
    def of(cls, text: str) -> Period:
        """Raises ValueError."""
        problem = f"{text[:40]!r} is neither a day nor a month: write 2030-01-31 or 2030-01"
        found = _PERIOD.fullmatch(text)
        if found is None or int(found[1]) not in _YEARS:
            raise ValueError(problem)
        try:
            first = as_number(date(int(found[1]), int(found[2]), int(found[3] or 1)))
        except ValueError:
            raise ValueError(problem) from None
        return cls(text, first, first if found[3] else first + 30)


class Moment(NamedTuple):
    """The balances after an event, by asset."""

    totals: dict[str, int]
    books: list[Balance]

    def of(self, kinds: Iterable[int]) -> Counter[str]:
        sums, wanted = Counter[str](), set(kinds)
        for each in self.books:
            if each.kind in wanted:
                sums[each.asset] += each.amount
        return sums


def _date(day: int) -> str | None:
    return date_text(day) if day else None


class PeriodStatement:
    """Raises ValueError with a sentence if the store cannot make the statement."""

    def __init__(self, store: Store, account: str, period: Period) -> None:
        self._store, self._name, self._period = store, account, period
        ledger, last = reading.cursor(store.database), last_complete_event(store)
        self._account, self._entries = Account(store, account), Entries(store, account)
        origin = self._account.origin()
        if origin is None:
            raise ValueError(
                f"the store has no balances of {account}: check the name, and that the exchange "
                "tracks balances"
            )
        self._origin = origin
        since, removed = store.day_of(origin.time_ns), store.last_removed_day()
        if is_pruned := since <= removed:
            since = as_number(as_date(removed) + timedelta(1))
        if period.last_day < since:
            raise ValueError(f"the statements of {account} start on {date_text(since)}")
        if period.first_day > store.day_of(max(system.time_ns(), store.state.time_ns)):
            raise ValueError(f"{period.name} has not begun in {store.zone}")
        seqs = self._entries.seqs_of(period.first_day, period.last_day)
        # Stated balances are the opening ones. The first booking is a movement.
        is_stated = any(each.event_seq == origin.event_seq for each in self._account.stated())
        start = min(max(seqs.start, origin.event_seq + is_stated), last + 1)
        self._seqs = range(start, max(min(seqs.stop, last + 1), start))
        self._at = self._seqs.stop - 1
        reached = store.day_of(min(store.state.time_ns, ledger.time_ns))
        is_settling = ledger.is_settling and ledger.event_seq in seqs
        self._is_final = reached > period.last_day and not is_settling
        self._late_start = ""
        if is_pruned and period.first_day < since:
            self._late_start = (
                f"This statement starts on {date_text(since)}: the earlier days were removed."
            )
        elif is_stated and not is_pruned and period.first_day <= since:
            self._late_start = (
                f"The records of this account start with its balances of {date_text(since)}."
            )
        self._confirmations = Confirmations(store, self._entries, account, self._at)
        self._opening, self._closing = self._moment(start - 1), self._moment(self._at)
        self._held = sorted(asset for asset, n in self._closing.totals.items() if asset and n)
        self._prices = Valuation(store, account, self._at, period.last_day).prices(self._held)

    def _moment(self, event_seq: int) -> Moment:
        totals = self._account.balances_before(Place(event_seq + 1, NEVER_NS - 1), self._origin)
        kinds = *_SETTLED, *_UNSETTLED, Kind.PENALTY
        books = reading.balances(self._store.database, kinds, self._name, at=event_seq)
        return Moment(totals, sorted(books))

    def head(self) -> Row:
        remarks = []
        if not self._is_final:
            remarks.append(PROVISIONAL)
        if self._late_start:
            remarks.append(self._late_start)
        remarks += (
            f"This statement is incomplete: records are missing {gap.period(self._store.zone)}."
            for gap in self._store.in_days(self._account.gaps(), *self._period[1:])
        )
        for name, moment in (("opening", self._opening), ("closing", self._closing)):
            in_ledger = moment.of((*_SETTLED, *_UNSETTLED))
            assets = sorted(in_ledger.keys() | moment.totals.keys())
            if wrong := [a or "cash" for a in assets if in_ledger[a] != moment.totals.get(a, 0)]:
                remarks.append(
                    f"The {name} settled and unsettled balances of {', '.join(wrong[:10])} do not "
                    "sum to the total. Ask the operator of the exchange to check the ledger."
                )
        if unknown := [symbol for symbol in self._held if symbol not in self._prices]:
            remarks.append(
                f"The account has no total value: {', '.join(unknown[:10])} had no price yet."
            )
        sql = "SELECT firm FROM account_history WHERE account = ? AND event_seq <= ?"
        firm = self._store.one(f"{sql} ORDER BY event_seq DESC LIMIT 1", (self._name, self._at))
        return {
            "account": self._name,
            "firm": firm[0] if firm else "",
            "period": self._period.name,
            "time_zone": str(self._store.zone),
            "event_seq": self._at,
            "is_final": self._is_final,
            "total_value": self._values()["total"],
            "remarks": remarks,
        }

    def rows(self, most_trades: int = 0) -> Iterator[Row]:
        """With more than `most_trades` executions, they are summed. 0 is no limit, and -1 sums
        them always."""
        changes, count = self._cash_changes()
        settled, penalties = self._ledger_changes()
        records = map(self._confirmations.of, self._entries.read(self._seqs))
        is_summed = bool(most_trades) and most_trades < count
        sections: dict[str, Iterable[Row]] = {
            "cash": self._cash(),
            "cash_changes": ({"item": item, "amount": n} for item, n in changes.items() if n),
            "settled_cash_changes": (
                {"item": item, "amount": n} for item, n in settled.items() if n
            ),
            "positions": self._positions(),
            "value": ({"item": item, "amount": n} for item, n in self._values().items()),
            "trades": () if is_summed else map(_trade, records),
            "trade_sums": _trade_sums(records) if is_summed else (),
            "bookings": self._bookings(),
            "unsettled": self._unsettled(),
            "fails": self._fails(),
            "penalties": penalties,
        }
        for section, rows in sections.items():
            for row in rows:
                yield {"section": section} | row

    def final_value(self) -> int | None:
        """The total value, once the records reach beyond the period."""
        return self._values()["total"] if self._is_final else None

    def _cash(self) -> Iterator[Row]:
        for item, moment in (("opening", self._opening), ("closing", self._closing)):
            yield {
                "item": item,
                "settled_amount": moment.of(_SETTLED)[CASH],
                "unsettled_amount": moment.of(_UNSETTLED)[CASH],
                "amount": moment.totals[CASH],
            }

    def _cash_changes(self) -> tuple[Counter[str], int]:
        """The sums by reason, and the number of executions."""
        where, rows = self._entries.within(self._seqs), self._store.rows
        sums, count = Counter(dict.fromkeys(("buy", "sell", "bust", "fee"), 0)), 0
        of_sides = "SELECT side, count(*), sum(quantity * price), sum(fee) FROM"
        by_side = f"{of_sides} {{}} WHERE {where} GROUP BY side"
        for side, number, value, fee in rows(by_side.format("executions"), where.parameters):
            sums.update({"buy": -value} if side == BUY else {"sell": value}, fee=-fee)
            count += number
        for side, _, value, fee in rows(by_side.format("busts"), where.parameters):
            sums.update(bust=value if side == BUY else -value, fee=fee)
        sql = f"SELECT reason, sum(amount) FROM bookings WHERE {where} GROUP BY reason ORDER BY 1"
        for reason, amount in rows(sql, where.parameters):
            sums[BookingReason(reason).name.lower()] += amount
        return sums, count

    def _transfers(self) -> Iterator[tuple[int, Transfer]]:
        days = self._entries.days_of(self._seqs)
        asked = self._name, min(days, default=0), max(days, default=0), self._seqs.start - 1
        for day, _, each in reading.transfers(self._store.database, *asked, _OF_SETTLED_CASH):
            if each.event_seq <= self._at and each.asset == CASH:
                yield day, each

    def _ledger_changes(self) -> tuple[Counter[str], list[Row]]:
        """The changes of the settled cash by reason, and the rows of the penalties."""
        settled, accrued = Counter[str](), Counter[tuple[int, str]]()
        for day, each in self._transfers():
            for kind, amount in ((each.credit_kind, each.amount), (each.debit_kind, -each.amount)):
                if kind == Kind.HELD:
                    settled[_REASONS[each.code]] += amount
                elif kind == Kind.PENALTY and each.code == Code.PENALTY:
                    accrued[each.reference, "charged" if amount < 0 else "credited"] += amount
                elif kind == Kind.PENALTY:
                    accrued[day, "collected"] += amount
        before = self._opening.of([Kind.PENALTY])[CASH]
        rows: list[Row] = [{"item": "accrued_before", "amount": before}] if before else []
        rows += [
            {"date": _date(day), "item": item, "amount": n} for (day, item), n in accrued.items()
        ]
        return settled, rows

    def _positions(self) -> Iterator[Row]:
        opening, closing = self._opening, self._closing
        columns = {
            "opening_settled_quantity": opening.of(_SETTLED),
            "opening_unsettled_quantity": opening.of(_UNSETTLED),
            "opening_quantity": Counter(opening.totals),
            "settled_quantity": closing.of(_SETTLED),
            "unsettled_quantity": closing.of(_UNSETTLED),
            "quantity": Counter(closing.totals),
        }
        symbols = {symbol for sums in columns.values() for symbol, n in sums.items() if n}
        for symbol in sorted(symbols - {CASH}):
            row = {name: sums[symbol] for name, sums in columns.items()}
            quantity, price = row["quantity"], self._prices.get(symbol)
            yield {
                "symbol": symbol,
                **row,
                "change": quantity - row["opening_quantity"],
                "price": price and price.price * MILLIONTHS,
                "status": price and str(price.basis),
                "date": price and _date(price.date),
                "amount": quantity and price and quantity * price.price,
            }

    def _values(self) -> dict[str, int | None]:
        """The parts of the account's value at the end. A position without a price has none."""
        totals, prices = self._closing.totals, self._prices
        values = [totals[symbol] * each.price for symbol, each in prices.items()]
        parts = {
            "cash": totals[CASH],
            "long_positions": sum(each for each in values if each > 0),
            "short_positions": sum(each for each in values if each < 0),
        }
        return {**parts, "total": sum(parts.values()) if len(prices) == len(self._held) else None}

    def _bookings(self) -> Iterator[Row]:
        where = self._entries.within(self._seqs)
        where.add(f"NOT (reason = {BookingReason.ALLOCATION:d} AND quantity <> 0)")
        only_cost = "quantity = 0 AND amount = 0"
        where.add(f"NOT (reason = {BookingReason.BUST_ADJUSTMENT:d} AND {only_cost})")
        sql = "SELECT time_ns, reason, symbol, quantity, amount, number, note FROM bookings"
        for row in self._store.rows(f"{sql} WHERE {where} ORDER BY event_seq", where.parameters):
            time_ns, reason, symbol, quantity, amount, number, note = row
            yield {
                "time": time_ns,
                "item": BookingReason(reason).name.lower(),
                "symbol": symbol,
                "quantity": quantity or None,
                "amount": amount,
                "reference": number,
                "note": note,
            }

    def _unsettled(self) -> Iterator[Row]:
        sums: dict[tuple[int, str, str], list[int]] = {}
        today = max(self._entries.days_of(self._seqs), default=self._period.first_day)
        for kind, asset, symbol, serial, _, amount in self._closing.books:
            if kind in _UNSETTLED:
                due = 0
                if kind == Kind.DUE:
                    due = self._confirmations.settlement_date((serial, symbol), today)
                elif _UNSETTLED[kind] == "dividend":
                    due = self._payment_date(symbol, serial)
                sums.setdefault((due, _UNSETTLED[kind], asset or symbol), [0, 0])[not asset] += (
                    amount
                )
        for (due, item, symbol), (quantity, amount) in sorted(sums.items()):
            if quantity or amount:
                yield {
                    "item": item,
                    "settlement_date": _date(due),
                    "symbol": symbol,
                    "quantity": quantity or None,
                    "amount": amount,
                }

    def _payment_date(self, symbol: str, dividend_seq: int) -> int:
        """From the last announcement before a dividend. The ledger forgets one that it has paid."""
        sql = "SELECT fields FROM clearing_inputs WHERE name = 'AnnounceDividend' AND event_seq < ?"
        rows = list(self._store.rows(f"{sql} ORDER BY event_seq DESC", (dividend_seq,)))
        announced = (json.loads(fields) for (fields,) in rows)
        return next((each["payment_date"] for each in announced if each["symbol"] == symbol), 0)

    def _fails(self) -> Iterator[Row]:
        end = "WHERE account = ? AND event_seq >= ? AND event_seq < ? ORDER BY event_seq, symbol"
        asked = self._name, self._seqs.start, self._seqs.stop
        for fail in reading.rows_of(self._store.database, "failed", end, *asked):
            yield {
                "date": _date(fail.date),
                "symbol": fail.symbol,
                "item": "to_deliver" if fail.quantity < 0 else "to_receive",
                "quantity": fail.quantity,
                "lacking": fail.lacking,
                "price": fail.price * MILLIONTHS,
                "settlement_date": _date(fail.since),
                "reference": fail.event_seq,
            }


def closing_value(store: Store, account: str, to_ns: int) -> Iterator[Row]:
    """One item: the `total_value` of the daily statement of the date that ends at `to_ns`. It is
    None if no date ends then, and if the store has no final statement of it."""
    day, value = store.day_of(to_ns - 1), None
    if day != store.day_of(to_ns):
        with suppress(ValueError):
            value = PeriodStatement(store, account, Period.of(date_text(day))).final_value()
    yield {"total_value": value}


def _item(record: Confirmation) -> str:
    entry = record.entry
    return entry.kind if entry.kind != "trade" else "buy" if entry.quantity > 0 else "sell"


def _open_shares(record: Confirmation) -> int:
    return record.open_quantity if record.entry.quantity > 0 else -record.open_quantity


def _trade(record: Confirmation) -> Row:
    entry = record.entry
    return {
        "time": entry.time_ns,
        "date": _date(record.trade_date),
        "settlement_date": _date(record.settlement_date),
        "item": _item(record),
        "symbol": entry.symbol,
        "quantity": entry.quantity,
        "price": entry.price,
        "amount": entry.amount,
        "fee": -entry.fee,
        "status": str(record.status),
        "unsettled_quantity": _open_shares(record) or None,
        "settled_on": _date(record.settled_on),
        "reference": entry.match_number or None,
        "note": trade_note(entry.name, entry.venue),
    }


def _trade_sums(records: Iterable[Confirmation]) -> Iterator[Row]:
    sums: dict[tuple[int, str, str, bool, int, str], list[int]] = {}
    for record in records:
        entry = record.entry
        kind = entry.symbol, _item(record), entry.quantity > 0
        known = sums.setdefault(
            (record.trade_date, *kind, record.settlement_date, str(record.status)), [0] * 5
        )
        for place, value in enumerate(
            (entry.quantity, entry.amount, -entry.fee, _open_shares(record), 1)
        ):
            known[place] += value
    for (traded, symbol, item, _, due, status), values in sorted(sums.items()):
        quantity, amount, fee, open_quantity, count = values
        yield {
            "date": _date(traded),
            "settlement_date": _date(due),
            "item": item,
            "symbol": symbol,
            "quantity": quantity,
            "price": average_price(amount, quantity),
            "amount": amount,
            "fee": fee,
            "status": status,
            "unsettled_quantity": open_quantity or None,
            "note": f"{count:,}",
        }
