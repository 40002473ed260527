"""The rules of settlement as plain values, for operators and for the daily records."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Any, Final

from oms.events import Event, EventKind
from oms.settlement_dates import DEFAULT_CYCLE, DEFAULT_PENALTY_PPM, SATURDAY_AND_SUNDAY
from oms.state.clearing import Clearing
from oms.state.exchange_state import ExchangeState
from oms.trading.dates import current_date, next_run_date
from oms.trading.fails import is_restricted

ROWS_LISTED: Final = 2_000


def clearing_facts(state: ExchangeState) -> dict[str, Any]:
    """Each list has at most ROWS_LISTED rows; `is_whole` says whether all are complete."""
    clearing, today = state.clearing, current_date(state)
    tables = {
        "cycles": (
            (symbol, date, days)
            for symbol, cycles in clearing.cycles.items()
            for date, days in sorted(cycles.items())
        ),
        "penalty_rates": iter(({"": DEFAULT_PENALTY_PPM} | clearing.penalty_rates).items()),
        "members": ((name, *each) for name, each in clearing.members.items() if any(each)),
        "close_outs": (
            (name, symbol, fail.lacking, fail.close_out_date, is_restricted(state, fail))
            for name, fails in clearing.fails.items()
            for symbol, fail in fails.items()
            if fail.lacking
        ),
    }
    listed = {name: list(islice(rows, ROWS_LISTED)) for name, rows in tables.items()}
    return {
        **clearing.switches._asdict(),
        "has_schedule": state.trading_day.date > 0,
        "today": today,
        "cycle": clearing.cycle("", today),
        "holidays": sorted(clearing.calendar.holidays),
        "weekend": sorted(clearing.calendar.weekend),
        "last_run": clearing.progress.run_date,
        "last_trade_date": clearing.progress.ended_date,
        "due_dates": sorted(clearing.due_dates),
        "next_run": next_run_date(state) if clearing.progress.ended_date else 0,
        **listed,
        "is_whole": not any(next(rows, None) for rows in tables.values()),
    }


def rule_events(clearing: Clearing) -> Iterator[Event | None]:
    """The events that give a new ledger the present rules. None stands for a rule that has its
    default, so that a change moves no later rule to an earlier place."""

    def event(is_needed: object, kind: EventKind, *fields: object) -> Event | None:
        return (int(kind), "", *fields) if is_needed else None

    holidays, weekend = (tuple(sorted(days)) for days in clearing.calendar)
    yield event(holidays, EventKind.SETTLEMENT_HOLIDAYS_SET, holidays, ())
    yield event(set(weekend) != SATURDAY_AND_SUNDAY, EventKind.SETTLEMENT_WEEKEND_SET, weekend)
    for symbol, cycles in clearing.cycles.items():
        differs = symbol or set(cycles.values()) != {DEFAULT_CYCLE}
        for row in cycles.items():
            yield event(differs, EventKind.SETTLEMENT_CYCLE_SET, symbol, *row)
    for symbol, ppm in clearing.penalty_rates.items():
        yield event(symbol or ppm != DEFAULT_PENALTY_PPM, EventKind.PENALTY_RATE_SET, symbol, ppm)
    for name, (credit, is_market_maker, _) in clearing.members.items():
        yield event(credit, EventKind.SETTLEMENT_CREDIT_SET, name, credit)
        yield event(is_market_maker, EventKind.MARKET_MAKER_SET, name, True)
