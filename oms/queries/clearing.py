"""The rules of settlement as plain values, for operators and for the daily records."""

from __future__ import annotations

from collections.abc import Iterator
from heapq import nsmallest
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

from replicated_exchange.oms.accounts.limits import clamped
from replicated_exchange.oms.settlement_dates import DEFAULT_PENALTY_PPM
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.freezes import CONFIRMED, TODAY
from replicated_exchange.oms.state.receivables import REACHED
from replicated_exchange.oms.trading import freezes
from replicated_exchange.oms.trading.dates import current_date, may_run_ahead, next_run_date
from replicated_exchange.oms.trading.settlement_fails import close_outs, overdue_symbols

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

ROWS_LISTED: Final = 2_000
LEDGER_PATIENCE_S: Final = 5


def withheld_page(state: ExchangeState, after: str) -> list[tuple[Any, ...]] | None:
    """The fails and absent shares of some accounts that follow `after`, as sorted rows of
    StateFails. None for an exchange that follows no settlement."""
    fails, absent = state.clearing.fails, state.clearing.absent_shares
    if state.ledger is None or not state.rules.follows_settlement:
        return None
    rows: list[tuple[Any, ...]] = []
    for name in nsmallest(ROWS_LISTED, (each for each in {*fails, *absent} if each > after)):
        own, shares = fails.get(name, {}), absent.get(name, {})
        for symbol in sorted({*own, *shares}):
            rows.append((name, symbol, *own.get(symbol, (0, 0, 0))[:3], shares.get(symbol, 0)))
        if len(rows) >= ROWS_LISTED:
            break
    return rows


def freezes_page(state: ExchangeState, first: int) -> answers.Freezes:
    """A page of the frozen amounts from index `first`. O(claims up to its end)."""
    claims = state.freezes.claims
    groups = [
        (debtor, lack, date) for debtor, lack, dates in freezes.defaults(state) for date in dates
    ]
    rows = (
        (debtor, lack, date, *claim)
        for debtor, lack, date in groups
        for claim in claims[debtor][date].items()
    )
    page = islice(rows, max(first, 0), max(first, 0) + ROWS_LISTED)
    return {
        "total": sum(len(claims[debtor][date]) for debtor, _, date in groups),
        "freezes": [
            {
                "debtor": debtor,
                "shortfall": clamped(lack),
                "account": name,
                "amount": clamped(min(amount, lack)),
                "until": 0 if date == CONFIRMED else freezes.last_date(state, date),
            }
            for debtor, lack, date, name, amount in page
        ],
    }


def undecided_defaults(state: ExchangeState, most: int) -> list[str]:
    """The first debtors whose freezes have outlasted a close, and end unless an operator confirms
    them. Most others end within the day, by a liquidation or a deposit."""
    found = (
        debtor
        for debtor, _, dates in freezes.defaults(state)
        if any(date not in (TODAY, CONFIRMED) for date in dates)
    )
    return list(islice(found, most))


def takes_receivables(state: ExchangeState) -> bool:
    """Whether the active rules know StateReceivables."""
    return state.rules.pays_out_at_cost


def fail_warnings(state: ExchangeState) -> list[str]:
    """For the status of a node. It looks at the accounts of the first ROWS_LISTED fails."""
    seen = 0
    for name, fails in state.clearing.fails.items():
        if symbols := overdue_symbols(state, name):
            shares = f"{fails[min(symbols)].lacking:,} {min(symbols)}"
            return [
                f"{name} has failed to deliver {shares} by its close-out date, and needs a buy-in: "
                "`exchange clearing fails` lists all fails"
            ]
        if (seen := seen + len(fails)) >= ROWS_LISTED:
            break
    return []


def payout_warnings(state: ExchangeState, now_ns: int) -> list[str]:
    """For the status of a node."""
    receivables = state.receivables
    awaited_seq, since_ns, *_ = receivables.confirmation
    waited_s = (now_ns - since_ns) // 10**9
    is_held = any(REACHED in dates.values() for dates in receivables.dates.values())
    if not (awaited_seq and is_held and waited_s >= LEDGER_PATIENCE_S):
        return []
    return [
        f"payouts of proceeds wait for the ledger, which has not confirmed event {awaited_seq}: "
        "see 'Payouts wait for the ledger' in docs/operate/runbooks-records.md"
    ]


def clearing_facts(state: ExchangeState) -> answers.Clearing:
    """Each list has at most ROWS_LISTED rows; `is_whole` says whether all are complete."""
    clearing, today = state.clearing, current_date(state)
    tables: dict[str, Iterator[Any]] = {
        "cycles": (
            (symbol, date, days)
            for symbol, cycles in clearing.cycles.items()
            for date, days in sorted(cycles.items())
        ),
        "penalty_rates": iter(({"": DEFAULT_PENALTY_PPM} | clearing.penalty_rates).items()),
        "members": ((name, *each) for name, each in clearing.members.items() if any(each)),
        "announcements": (
            (symbol, state.dividends.record_dates.get(symbol, 0), date)
            for symbol, date in clearing.announced.items()
        ),
        "close_outs": ((name, *row) for name in clearing.fails for row in close_outs(state, name)),
    }
    listed = {name: list(islice(rows, ROWS_LISTED)) for name, rows in tables.items()}
    return {
        "settled_cash": clearing.switches.settled_cash,
        "automatic": clearing.switches.automatic,
        "restrict_fails": clearing.switches.restrict_fails,
        "has_ledger": bool(state.receivables.ledger_runs),
        "unconfirmed_event_seq": state.receivables.confirmation.awaited_seq,
        "has_schedule": state.trading_day.date > 0,
        "has_time_zone": state.dates.date > 0,
        "may_run_ahead": may_run_ahead(state),
        "today": today,
        "cycle": clearing.cycle("", today),
        "holidays": sorted(clearing.calendar.holidays),
        "weekend": sorted(clearing.calendar.weekend),
        "last_run": clearing.progress.run_date,
        "last_trade_date": clearing.progress.ended_date,
        "due_dates": sorted(clearing.due_dates),
        "next_run": next_run_date(state) if clearing.progress.ended_date else 0,
        "cycles": listed["cycles"],
        "penalty_rates": listed["penalty_rates"],
        "members": listed["members"],
        "announcements": listed["announcements"],
        "close_outs": listed["close_outs"],
        "is_whole": not any(next(rows, None) for rows in tables.values()),
    }
