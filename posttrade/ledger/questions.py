"""The questions that the ledger answers, with plain values. posttrade/reports/questions.py gives
each the name clearing_NAME. answers.py has the types of the items."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import asdict
from itertools import islice
from typing import Final

from replicated_exchange.oms.price import asset_text
from replicated_exchange.posttrade.clearing import inputs, views
from replicated_exchange.posttrade.clearing.debts import BOOKS, Debt, open_debts
from replicated_exchange.posttrade.clearing.fails import absent_shares, open_fails, under_way
from replicated_exchange.posttrade.clearing.ledger import Kind
from replicated_exchange.posttrade.clearing.state import (
    CORRECTIONS,
    COUNTERPARTY,
    Comparison,
    Difference,
    Dividend,
    Given,
    Run,
    Stage,
    State,
)
from replicated_exchange.posttrade.ledger import answers, gaps, reading, schema
from replicated_exchange.posttrade.ledger.fail_statements import Row, rows_of
from replicated_exchange.posttrade.store.database import Database
from replicated_exchange.posttrade.store.zones import calendar_in

RUNS_SHOWN: Final = 10
PROBLEMS_SHOWN: Final = 1_000
_WITH_FAILS: Final = (
    f"(kind = {Kind.OPEN:d} OR (asset = '' AND kind = {Kind.CLAIM:d}) "
    f"OR (asset = '' AND kind = {Kind.HELD:d} AND account IN (SELECT account FROM clearing_fails)) "
    "OR (asset, account) IN (SELECT symbol, account FROM clearing_fails))"
)
_OF_DEBTORS: Final = "account IN (SELECT account FROM clearing_debtors)"


def _position(database: Database) -> answers.LedgerPosition:
    found = reading.cursor(database)
    return {
        "event_seq": found.event_seq,
        "time_ns": found.time_ns,
        "first_event_seq": found.first_event_seq,
        "is_settling": bool(found.is_settling),
        "open_gap": gaps.open_gap(database),
    }


def position(database: Database) -> Iterator[answers.LedgerPosition]:
    yield _position(database)


def _head(database: Database, total: int | None) -> answers.ListHead:
    return {**_position(database), "total": total}


def _today(database: Database, state: State) -> int:
    """The likely date of the trading day that has not ended."""
    store, ended = database.state(), state.days.get(state.day - 1)
    assert store is not None, "read_store refuses an empty database"
    now = calendar_in(database, store).date_of(reading.cursor(database).time_ns)
    return max(now, ended.date if ended else 0)


def _saved_share(trades: int, deliveries: int) -> float | None:
    """Without netting, each trade is one delivery of the seller and one to the buyer."""
    return round(1 - deliveries / (2 * trades), 6) if trades > 0 else None


def _run_facts(run: Run) -> answers.RunFacts:
    return {
        "event_seq": run.event_seq,
        "date": run.date,
        "stage": Stage(run.stage).name.lower(),
        "trades": run.trades,
        "netted": run.netted,
        "obligations": run.obligations,
        "delivered": run.delivered,
        "fails": run.fails,
        "failed": run.failed,
        "netting_saved": _saved_share(run.trades, run.netted),
    }


def _dividend_facts(dividend: Dividend) -> answers.DividendFacts:
    return {
        "event_seq": dividend.event_seq,
        "symbol": dividend.symbol,
        "cash": dividend.cash,
        "record_date": dividend.record_date,
        "payment_date": dividend.payment_date,
        "is_recorded": bool(dividend.is_recorded),
    }


def _comparison_facts(comparison: Comparison) -> answers.ComparisonFacts:
    return {
        "event_seq": comparison.event_seq,
        "date": comparison.date,
        "accounts": comparison.accounts,
        "differences": comparison.differences,
    }


def _refused_input(given: Given) -> answers.RefusedInput:
    return {
        "event_seq": given.event_seq,
        "time_ns": given.time_ns,
        "name": given.name,
        "fields": json.loads(given.fields),
        "refusal": given.refusal,
    }


def status(database: Database) -> Iterator[answers.LedgerStatus]:
    """One item."""
    state = reading.read_state(database, [Kind.PENALTY, Kind.CLAIM])
    today, runs = _today(database, state), list(state.runs)
    due: dict[int, answers.DueDate] = {}
    for batch, date in views.settlement_dates(state, today).items():
        sums = due.setdefault(date, {"date": date, "trades": 0, "instruments": 0})
        sums["trades"] += batch.trades
        sums["instruments"] += 1
    dates = [each.date for each in state.batches if each.date]
    dates += [each.payment_date for each in state.dividends]
    is_open = state.fails or state.ledger.books(Kind.CLAIM)
    if state.run and (is_open or any(each.day == CORRECTIONS for each in state.batches)):
        dates.append(state.calendar.after(state.run.date, 1))
    trades, netted = sum(run.trades for run in runs), sum(run.netted for run in runs)
    last = "ORDER BY event_seq DESC LIMIT"
    compared = list(reading.rows_of(database, "comparisons", f"{last} 1"))
    since = runs[-RUNS_SHOWN].event_seq if len(runs) >= RUNS_SHOWN else 0
    refused = reading.rows_of(
        database, "inputs", f"WHERE refusal <> '' AND event_seq > ? {last} {RUNS_SHOWN}", since
    )
    ended = state.days.get(state.day - 1)
    owed = _open_debts(database, "")
    yield {
        **_position(database),
        "is_started": state.is_started,
        "last_trade_date": ended.date if ended else 0,
        "cycles": state.cycles_on(today),
        "due": [due[date] for date in sorted(due)],
        "next_date": state.calendar.after(min(dates), 0) if dates else 0,
        "run_count": len(runs),
        "runs": [_run_facts(run) for run in reversed(runs[-RUNS_SHOWN:])],
        "netting": {"trades": trades, "deliveries": netted, "saved": _saved_share(trades, netted)},
        "fails": len(state.fails),
        "debtors": len(owed),
        "debts": sum(each.amount for each in owed),
        "penalties": -sum(min(amount, 0) for _, amount in views.accrued_penalties(state)),
        "dividends": [_dividend_facts(each) for each in state.dividends],
        "announcements": [
            {
                "symbol": each.symbol,
                "record_date": each.record_date,
                "payment_date": each.payment_date,
            }
            for each in state.announcements
        ],
        "comparison": _comparison_facts(compared[0]) if compared else None,
        "differences": len(state.differences),
        "gaps": [each.facts() for each in reading.missed(database)],
        "refused": [_refused_input(each) for each in refused],
    }


def _check_names(state: State, account: str, symbol: str) -> None:
    """A misspelled name must not look like an account that owes nothing."""
    if account not in ("", COUNTERPARTY) and state.members.get(account) is None:
        raise ValueError(f"there is no account {account!r}: `exchange accounts list` shows them")
    if symbol and state.prices.get(symbol) is None:
        raise ValueError(f"there is no instrument {symbol!r}: see `exchange instruments list`")


def obligations(
    database: Database, account: str = "", symbol: str = "", date: int = 0, limit: int | None = None
) -> Iterator[answers.ListHead | answers.ObligationRow]:
    state = reading.read_state(database, [Kind.DUE], account, symbol)
    _check_names(state, account, symbol)
    everything = views.obligations(state, _today(database, state))
    found = [each for each in everything if date in (0, each.date) and symbol in ("", each.symbol)]
    yield _head(database, len(found))
    for each in found[:limit]:
        yield answers.ObligationRow(
            date=each.date,
            symbol=each.symbol,
            account=each.account,
            quantity=each.quantity,
            amount=each.amount,
        )


def fails(
    database: Database, account: str = "", symbol: str = "", limit: int | None = None
) -> Iterator[answers.ListHead | answers.FailRow]:
    """The oldest come first."""
    kinds = Kind.OPEN, Kind.HELD, Kind.CLAIM, Kind.DUE
    state = reading.read_state(database, kinds, condition=_WITH_FAILS)
    _check_names(state, account, symbol)
    chosen = (each for each in open_fails(state) if account in ("", each.account))
    found = [each for each in chosen if symbol in ("", each.symbol)]
    found.sort(key=lambda each: each.since)
    last = state.run.date if state.run else 0
    ages = {since: state.calendar.days_between(since, last) for since in {f.since for f in found}}
    yield _head(database, len(found))
    for each in found[:limit]:
        yield answers.FailRow(
            symbol=each.symbol,
            account=each.account,
            quantity=each.quantity,
            price=each.price,
            lacking=each.lacking,
            since=each.since,
            close_out_date=each.close_out_date,
            age=ages[each.since],
            under_way=under_way(state, each),
        )


def _open_debts(database: Database, account: str) -> list[Debt]:
    has_debtors = database.has_table(schema.OF_STATE["debtors"].name)
    state = reading.read_state(database, BOOKS if has_debtors else (), condition=_OF_DEBTORS)
    _check_names(state, account, "")
    found = [each for each in open_debts(state) if account in ("", each.account)]
    return sorted(found, key=lambda each: each.since)


def debts(
    database: Database, account: str = "", limit: int | None = None
) -> Iterator[answers.DebtsHead | answers.DebtRow]:
    """The oldest come first."""
    found = _open_debts(database, account)
    amount = sum(each.amount for each in found)
    head: answers.DebtsHead = {**_head(database, len(found)), "amount": amount}
    yield head
    for each in found[:limit]:
        yield answers.DebtRow(
            account=each.account,
            amount=each.amount,
            since=each.since,
            close_out_date=each.close_out_date,
        )


def stated(database: Database) -> Iterator[Row]:
    """The rows that the ledger states to the nodes."""
    state = reading.read_state(database, [Kind.OPEN, Kind.HELD, Kind.LOAN])
    yield from rows_of(open_fails(state), absent_shares(state))


def penalties(database: Database) -> Iterator[answers.ListHead | answers.PenaltyRow]:
    """The penalties that each account has accrued."""
    found = views.accrued_penalties(reading.read_state(database, [Kind.PENALTY]))
    yield _head(database, len(found))
    yield from (answers.PenaltyRow(account=account, amount=amount) for account, amount in found)


def differences(
    database: Database, limit: int | None = None
) -> Iterator[answers.ListHead | answers.DifferenceRow]:
    reading.cursor(database)
    found: list[Difference] = sorted(reading.rows_of(database, "differences"))
    yield _head(database, len(found))
    for each in found[:limit]:
        yield answers.DifferenceRow(
            account=each.account,
            asset=each.asset,
            date=each.date,
            event_seq=each.event_seq,
            in_ledger=each.in_ledger,
            stated=each.stated,
        )


def balances(
    database: Database, account: str, limit: int | None = None
) -> Iterator[answers.ListHead | answers.BalanceRow]:
    """The books of one account."""
    _check_names(reading.read_state(database, ()), account, "")
    found = sorted(reading.balances(database, account=account), key=lambda one: (one.asset, one))
    yield _head(database, len(found))
    for each in found[:limit]:
        yield answers.BalanceRow(
            kind=schema.KIND_NAMES[each.kind],
            asset=each.asset,
            symbol=each.symbol,
            serial=each.serial,
            account=each.account,
            amount=each.amount,
        )


def transfers(
    database: Database,
    account: str,
    first_day: int = 0,
    last_day: int = reading.LAST_DAY,
    limit: int | None = None,
) -> Iterator[answers.TransfersHead | answers.TransferRow]:
    """The transfers of one account. They are not counted first."""
    _check_names(reading.read_state(database, ()), account, "")
    removed = reading.last_removed_day(database)
    removed_through = removed if first_day <= removed else 0
    head: answers.TransfersHead = {**_head(database, None), "removed_through": removed_through}
    yield head
    for day, _, each in islice(reading.transfers(database, account, first_day, last_day), limit):
        yield answers.TransferRow(
            event_seq=each.event_seq,
            number=each.number,
            link=each.link,
            code=schema.CODE_NAMES.get(each.code, str(each.code)),
            account=each.account,
            asset=each.asset,
            debit_kind=schema.KIND_NAMES[each.debit_kind],
            debit_symbol=each.debit_symbol,
            debit_serial=each.debit_serial,
            credit_kind=schema.KIND_NAMES[each.credit_kind],
            credit_symbol=each.credit_symbol,
            credit_serial=each.credit_serial,
            amount=each.amount,
            reference=each.reference,
            time_ns=each.time_ns,
            day=day,
        )


def objection(
    database: Database, name: str, fields: Mapping[str, object], force: bool = False
) -> Iterator[str]:
    """inputs.objection_to for the input with this class name and these fields."""
    given = inputs.input_of(name, fields)
    has_books = isinstance(given, inputs.CloseOut | inputs.Lend | inputs.CollectPenalty)
    kinds = [Kind.HELD, Kind.DUE, Kind.OPEN, Kind.PENALTY, Kind.CLAIM] if has_books else []
    account = str(fields.get("account") or fields.get("lender") or "")
    whose = ("", given.symbol) if isinstance(given, inputs.SellOut) else (account,)
    yield inputs.objection_to(reading.read_state(database, kinds, *whose), given, force)


def loan(database: Database, fields: Mapping[str, object]) -> Iterator[str]:
    """Why the latest loan with these fields was refused, or ""."""
    reading.cursor(database)
    terms = json.dumps(asdict(inputs.input_of(inputs.Lend.__name__, fields)))
    latest = "WHERE name = ? AND fields = ? ORDER BY event_seq DESC LIMIT 1"
    found = list(reading.rows_of(database, "inputs", latest, inputs.Lend.__name__, terms))
    yield found[0].refusal if found else "the ledger lacks the event of this loan"


def outcome(database: Database, event_seq: int = 0) -> Iterator[answers.InputOutcome]:
    """The `refusal` of the input with this number, or of the last one, and its `run` or None."""
    reading.cursor(database)
    which = "WHERE event_seq = ?" if event_seq else "WHERE event_seq > ?"
    end = f"{which} ORDER BY event_seq DESC LIMIT 1"
    given = next(iter(list(reading.rows_of(database, "inputs", end, event_seq))), None)
    number = given.event_seq if given else 0
    runs = list(reading.rows_of(database, "runs", "WHERE event_seq = ?", number))
    refusal, run = given.refusal if given else "", _run_facts(runs[0]) if runs else None
    yield {"event_seq": number, "refusal": refusal, "run": run}


def as_traded(
    database: Database, moments: Mapping[str, int]
) -> Iterator[dict[str, dict[str, int]]]:
    """One dict with the cash and the shares of each account after its event in `moments`, as the
    replicated state counts them. An account whose opening balances are unknown is left out."""
    members = reading.read_state(database, ()).members
    sums: dict[str, Counter[str]] = {
        name: Counter() for name in moments if (member := members.get(name)) and member.is_opened
    }
    kinds = [kind for kind in Kind if kind < Kind.BANK and kind != Kind.PENALTY]
    first, only = min(moments.values(), default=0), next(iter(sums)) if len(sums) == 1 else ""
    for each in reading.balances(database, kinds, only, at=first):
        if each.account in sums:
            sums[each.account][each.asset] += each.amount
    for _, _, moved in reading.transfers(database, only, after=first):
        if moved.account in sums and moved.event_seq <= moments[moved.account]:
            sign = (moved.credit_kind in kinds) - (moved.debit_kind in kinds)
            sums[moved.account][moved.asset] += sign * moved.amount
    yield {name: {asset: n for asset, n in held.items() if n} for name, held in sums.items()}


def check(database: Database, sums_transfers: bool = True) -> Iterator[answers.LedgerCheck]:
    """One dict with a sentence for each of the ledger's own `problems`."""
    state = reading.read_state(database)
    problems, count = views.broken_invariants(state), None
    if sums_transfers:
        (count,) = database.one(f"SELECT count(*) FROM {schema.TRANSFERS.name}") or (0,)
        problems += islice(_unexplained(database, state), PROBLEMS_SHOWN)
    yield {
        **_position(database),
        "problems": problems[:PROBLEMS_SHOWN],
        "transfers": count,
        "balances": sum(len(book.balances) for book in state.ledger.books(*Kind)),
    }


def _unexplained(database: Database, state: State) -> Iterator[str]:
    """The balances that are not the sum of their transfers."""
    book = "kind, asset, symbol, serial, account"
    parts = schema.halves("1 = 1")
    if database.has_table(schema.REMOVED.name):
        parts += f" UNION ALL SELECT * FROM {schema.REMOVED.name}"
    query = f"SELECT {book}, {schema.EXACT_SUM} FROM ({parts}) AS parts GROUP BY {book}"
    totals = (row for row in database.rows(query) if row[5] or row[6])
    sums = {row[:5]: schema.whole_sum(*row[5:]) for row in totals}
    balances = {each[:5]: each.amount for each in state.ledger.balances()}
    for key in sorted(key for key in sums | balances if sums.get(key, 0) != balances.get(key, 0)):
        kind, asset, _, _, account = key
        name = f"the book {schema.KIND_NAMES.get(kind, kind)} of {asset or 'cash'}"
        ours, summed = (
            asset_text(asset, each) for each in (balances.get(key, 0), sums.get(key, 0))
        )
        yield f"{name}{account and f' of {account}'} has {ours}, and its transfers sum to {summed}"
