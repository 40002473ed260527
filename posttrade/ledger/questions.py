"""The questions that the ledger answers, with plain values. posttrade/reports/questions.py gives
each the name clearing_NAME. A list starts with a dict of its `total` and the ledger's cursor."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import asdict
from itertools import islice
from typing import Any, Final

from replicated_exchange.oms.price import asset_text
from replicated_exchange.posttrade.clearing import inputs, views
from replicated_exchange.posttrade.clearing.debts import BOOKS, open_debts
from replicated_exchange.posttrade.clearing.fails import absent_shares, open_fails, under_way
from replicated_exchange.posttrade.clearing.ledger import Kind
from replicated_exchange.posttrade.clearing.state import (
    CORRECTIONS,
    COUNTERPARTY,
    Run,
    Stage,
    State,
)
from replicated_exchange.posttrade.ledger import gaps, reading, schema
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


def position(database: Database) -> Iterator[dict[str, Any]]:
    found = reading.cursor(database)
    names = "event_seq", "time_ns", "first_event_seq"
    facts = {"is_settling": bool(found.is_settling), "open_gap": gaps.open_gap(database)}
    yield {name: getattr(found, name) for name in names} | facts


def _head(database: Database, total: int | None) -> dict[str, Any]:
    return next(position(database)) | {"total": total}


def _today(database: Database, state: State) -> int:
    """The likely date of the trading day that has not ended."""
    store, ended = database.state(), state.days.get(state.day - 1)
    assert store is not None, "read_store refuses an empty database"
    now = calendar_in(database, store).date_of(reading.cursor(database).time_ns)
    return max(now, ended.date if ended else 0)


def _saved_share(trades: int, deliveries: int) -> float | None:
    """Without netting, each trade is one delivery of the seller and one to the buyer."""
    return round(1 - deliveries / (2 * trades), 6) if trades > 0 else None


def _run_facts(run: Run) -> dict[str, Any]:
    facts = run._asdict()
    del facts["symbol"], facts["has_moved"], facts["passes"]
    saved = _saved_share(run.trades, run.netted)
    return facts | {"stage": Stage(run.stage).name.lower(), "netting_saved": saved}


def status(database: Database) -> Iterator[dict[str, Any]]:
    """One dict. `next_date` is the first on which a run has work, or 0."""
    state = reading.read_state(database, [Kind.PENALTY, Kind.CLAIM])
    today, runs = _today(database, state), list(state.runs)
    due: dict[int, dict[str, int]] = {}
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
    compared = [each._asdict() for each in reading.rows_of(database, "comparisons", f"{last} 1")]
    since = runs[-RUNS_SHOWN].event_seq if len(runs) >= RUNS_SHOWN else 0
    refused = reading.rows_of(
        database, "inputs", f"WHERE refusal <> '' AND event_seq > ? {last} {RUNS_SHOWN}", since
    )
    ended, owed = state.days.get(state.day - 1), next(debts(database))
    yield next(position(database)) | {
        "is_started": state.is_started,
        "last_trade_date": ended.date if ended else 0,
        "cycles": state.cycles_on(today),
        "due": [due[date] for date in sorted(due)],
        "next_date": state.calendar.after(min(dates), 0) if dates else 0,
        "run_count": len(runs),
        "runs": [_run_facts(run) for run in reversed(runs[-RUNS_SHOWN:])],
        "netting": {"trades": trades, "deliveries": netted, "saved": _saved_share(trades, netted)},
        "fails": len(state.fails),
        "debtors": owed["total"],
        "debts": owed["amount"],
        "penalties": -sum(min(amount, 0) for _, amount in views.accrued_penalties(state)),
        "dividends": [
            each._asdict() | {"is_recorded": bool(each.is_recorded)} for each in state.dividends
        ],
        "announcements": [each._asdict() for each in state.announcements],
        "comparison": compared[0] if compared else None,
        "differences": len(state.differences),
        "gaps": [each._asdict() for each in reading.missed(database)],
        "refused": [each._asdict() | {"fields": json.loads(each.fields)} for each in refused],
    }


def _check_names(state: State, account: str, symbol: str) -> None:
    """A misspelled name must not look like an account that owes nothing."""
    if account not in ("", COUNTERPARTY) and state.members.get(account) is None:
        raise ValueError(f"there is no account {account!r}: `exchange accounts list` shows them")
    if symbol and state.prices.get(symbol) is None:
        raise ValueError(f"there is no instrument {symbol!r}: see `exchange instruments list`")


def obligations(
    database: Database, account: str = "", symbol: str = "", date: int = 0, limit: int | None = None
) -> Iterator[dict[str, Any]]:
    """The fields of views.Obligation."""
    state = reading.read_state(database, [Kind.DUE], account, symbol)
    _check_names(state, account, symbol)
    everything = views.obligations(state, _today(database, state))
    found = [each for each in everything if date in (0, each.date) and symbol in ("", each.symbol)]
    yield _head(database, len(found))
    yield from (each._asdict() for each in found[:limit])


def fails(
    database: Database, account: str = "", symbol: str = "", limit: int | None = None
) -> Iterator[dict[str, Any]]:
    """The fields of fails.OpenFail, the `age` in settlement days at the last run, and the shares
    that are `under_way`. The oldest come first."""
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
        yield each._asdict() | {"age": ages[each.since], "under_way": under_way(state, each)}


def debts(
    database: Database, account: str = "", limit: int | None = None
) -> Iterator[dict[str, Any]]:
    """The fields of debts.Debt, the oldest first."""
    has_debtors = database.has_table(schema.OF_STATE["debtors"].name)
    state = reading.read_state(database, BOOKS if has_debtors else (), condition=_OF_DEBTORS)
    _check_names(state, account, "")
    found = [each for each in open_debts(state) if account in ("", each.account)]
    found.sort(key=lambda each: each.since)
    yield _head(database, len(found)) | {"amount": sum(each.amount for each in found)}
    yield from (each._asdict() for each in found[:limit])


def stated(database: Database) -> Iterator[Row]:
    """The rows that the ledger states to the nodes."""
    state = reading.read_state(database, [Kind.OPEN, Kind.HELD, Kind.LOAN])
    yield from rows_of(open_fails(state), absent_shares(state))


def penalties(database: Database) -> Iterator[dict[str, Any]]:
    """The `amount` that each `account` has accrued. It pays one below 0."""
    found = views.accrued_penalties(reading.read_state(database, [Kind.PENALTY]))
    yield _head(database, len(found))
    yield from ({"account": account, "amount": amount} for account, amount in found)


def differences(database: Database, limit: int | None = None) -> Iterator[dict[str, Any]]:
    """The fields of state.Difference."""
    reading.cursor(database)
    found = sorted(reading.rows_of(database, "differences"))
    yield _head(database, len(found))
    yield from (each._asdict() for each in found[:limit])


def balances(
    database: Database, account: str, limit: int | None = None
) -> Iterator[dict[str, Any]]:
    """The books of one account."""
    _check_names(reading.read_state(database, ()), account, "")
    found = sorted(reading.balances(database, account=account), key=lambda one: (one.asset, one))
    yield _head(database, len(found))
    yield from (each._asdict() | {"kind": schema.KIND_NAMES[each.kind]} for each in found[:limit])


def transfers(
    database: Database,
    account: str,
    first_day: int = 0,
    last_day: int = reading.LAST_DAY,
    limit: int | None = None,
) -> Iterator[dict[str, Any]]:
    """The fields of ledger.Transfer, with names for codes. They are not counted first."""
    _check_names(reading.read_state(database, ()), account, "")
    removed = reading.last_removed_day(database)
    yield _head(database, None) | {"removed_through": removed if first_day <= removed else 0}
    for day, _, each in islice(reading.transfers(database, account, first_day, last_day), limit):
        yield each._asdict() | {
            "day": day,
            "code": schema.CODE_NAMES.get(each.code, str(each.code)),
            "debit_kind": schema.KIND_NAMES[each.debit_kind],
            "credit_kind": schema.KIND_NAMES[each.credit_kind],
        }


def objection(
    database: Database, name: str, fields: Mapping[str, Any], force: bool = False
) -> Iterator[str]:
    """inputs.objection_to for the input with this class name and these fields."""
    given = inputs.input_of(name, fields)
    has_books = isinstance(given, inputs.CloseOut | inputs.Lend | inputs.CollectPenalty)
    kinds = [Kind.HELD, Kind.DUE, Kind.OPEN, Kind.PENALTY, Kind.CLAIM] if has_books else []
    account = fields.get("account") or fields.get("lender", "")
    whose = ("", given.symbol) if isinstance(given, inputs.SellOut) else (account,)
    yield inputs.objection_to(reading.read_state(database, kinds, *whose), given, force)


def loan(database: Database, fields: Mapping[str, Any]) -> Iterator[str]:
    """Why the latest loan with these fields was refused, or ""."""
    reading.cursor(database)
    terms = json.dumps(asdict(inputs.input_of(inputs.Lend.__name__, fields)))
    latest = "WHERE name = ? AND fields = ? ORDER BY event_seq DESC LIMIT 1"
    found = list(reading.rows_of(database, "inputs", latest, inputs.Lend.__name__, terms))
    yield found[0].refusal if found else "the ledger lacks the event of this loan"


def outcome(database: Database, event_seq: int = 0) -> Iterator[dict[str, Any]]:
    """The `refusal` of the input with this number, or of the last one, and its `run` or None."""
    reading.cursor(database)
    which = "WHERE event_seq = ?" if event_seq else "WHERE event_seq > ?"
    end = f"{which} ORDER BY event_seq DESC LIMIT 1"
    given = next(iter(list(reading.rows_of(database, "inputs", end, event_seq))), None)
    number = given.event_seq if given else 0
    runs = list(reading.rows_of(database, "runs", "WHERE event_seq = ?", number))
    refusal, run = given.refusal if given else "", _run_facts(runs[0]) if runs else None
    yield {"event_seq": number, "refusal": refusal, "run": run}


def as_traded(database: Database, moments: Mapping[str, int]) -> Iterator[dict[str, Any]]:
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


def check(database: Database, sums_transfers: bool = True) -> Iterator[dict[str, Any]]:
    """One dict with a sentence for each of the ledger's own `problems`."""
    state = reading.read_state(database)
    problems, count = views.broken_invariants(state), None
    if sums_transfers:
        (count,) = database.one(f"SELECT count(*) FROM {schema.TRANSFERS.name}") or (0,)
        problems += islice(_unexplained(database, state), PROBLEMS_SHOWN)
    yield next(position(database)) | {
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
