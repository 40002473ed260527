"""The date of a trading day, and the dates of settlement runs. Dates are integers YYYYMMDD."""

from __future__ import annotations

from datetime import UTC
from typing import Final

from replicated_exchange.oms.local_time import local_date
from replicated_exchange.oms.settlement_dates import (
    MOST_DAYS_AHEAD,
    as_number,
    date_text,
    is_date,
    plus_days,
)
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.partitions import Purpose

_DAY_NS: Final = 86_400 * 10**9


def trading_date(state: ExchangeState, now_ns: int) -> int:
    """The trade date. An exchange without a replicated zone has the date of its schedule, and for a
    day that operators have opened the date in UTC on which its market hours started."""
    if state.dates.date:
        return state.dates.date
    day = state.trading_day
    is_scheduled = day.begun and min(state.market_hours_since_ns, now_ns) <= day.begins_ns[-1]
    if is_scheduled and is_date(day.date):  # a command may have any number as its date
        return day.date
    since_ns = state.market_hours_since_ns if state.market_hours_started else now_ns
    return as_number(local_date(since_ns, UTC))


def current_date(state: ExchangeState) -> int:
    """The date of the day that is running, or else of the last one that has ended."""
    if state.system_hours_ended and state.bookings.closing_date:
        return state.bookings.closing_date
    return trading_date(state, state.last_time_ns)


def reached_date(state: ExchangeState) -> int:
    """The latest date that trades or closing balances may have, or 0."""
    has_date = state.dates.date or state.market_hours_started or state.trading_day.is_running
    running = trading_date(state, state.last_time_ns) if has_date else 0
    return max(running, state.bookings.closing_date)


def may_run_ahead(state: ExchangeState) -> bool:
    """Whether the next run may have a date that has not come. Operators who end days by hand can
    have several on one date, and each of them stands for a settlement day."""
    was_ended = state.system_hours_ended or not state.dates.continues_day
    return was_ended and not state.trading_day.date


def _settlement_day_until(state: ExchangeState, date: int) -> int:
    while not state.clearing.calendar.settles_on(date):
        date = plus_days(date, -1)
    return date


def next_run_date(state: ExchangeState) -> int:
    """The date of a run that names none: the latest that has come. With `may_run_ahead`, each day
    that has ended leads to the next date on which trades or fails are due. A repeated command gets
    the same date."""
    clearing, today = state.clearing, trading_date(state, state.last_time_ns)
    progress, after = clearing.progress, clearing.calendar.after
    if not progress.ended_date:
        return today
    date = max((each for each in clearing.due_dates if each <= today), default=0)
    if state.dates.date and not may_run_ahead(state):
        date = _settlement_day_until(state, max(date, progress.ended_date))
        return min(after(max(date, progress.run_date), 0), _latest_run(state))
    if not date and may_run_ahead(state) and progress.has_new_day:
        following = after(progress.run_date, 1) if progress.run_date else 0
        date = min(clearing.due_dates, default=following)
    return min(after(max(date, progress.run_date, progress.ended_date), 0), _latest_run(state))


def _latest_run(state: ExchangeState) -> int:
    progress = state.clearing.progress
    last = max(progress.ended_date, progress.run_date)
    today = state.dates.date if state.rules.guarantees_settlement else 0
    return state.clearing.calendar.after(max(plus_days(last, MOST_DAYS_AHEAD), today), 0)


def refusal_of_dates(*dates: int) -> str:
    wrong = [date for date in dates if not is_date(date)]
    return f"{wrong[0]} is no date: write YYYYMMDD, such as 20270104" if wrong else ""


def refusal_of_run(state: ExchangeState, date: int) -> str:
    """Why this date cannot be settled now, or "". The ledger applies the same rules."""
    calendar, progress = state.clearing.calendar, state.clearing.progress
    if problem := refusal_of_dates(date):
        return problem
    if not progress.ended_date:
        return "no trading day has ended yet, so nothing is due: settle after the close"
    if not calendar.settles_on(date):
        following = date_text(calendar.after(date, 0))
        return f"nothing settles on {date_text(date)}: the next settlement day is {following}"
    if date < progress.run_date:
        return f"{date_text(progress.run_date)} is settled already: name that date or a later one"
    if date > (latest := _latest_run(state)):
        facts = f"is more than {MOST_DAYS_AHEAD} days after the last close or run"
        return f"{date_text(date)} {facts}: settle {date_text(latest)} or an earlier date first"
    return ""


def wait_of_runs(state: ExchangeState) -> str:
    """Why no run may start, or "". A purchase must not fail while its cash is in another
    partition."""
    wants = state.partitions.wants
    for name, want in (wants[Purpose.SETTLEMENT] or wants[Purpose.RUN]).items():
        silent = " and ".join(map(str, want.silent))
        return f"the settlement waits for partition {silent}, which may have cash of {name}"
    return ""


def due_run(state: ExchangeState, now_ns: int) -> int:
    """The date that the leader must settle now, or 0. With a schedule, a date is settled after
    its close, and one without trading at the time of day of the last close. Any other date is
    settled at its end."""
    clearing, day = state.clearing, state.trading_day
    progress = clearing.progress
    if state.lost_history.waits or wait_of_runs(state):
        return 0
    for date in state.partitions.postponed:
        if not refusal_of_run(state, date):
            return date
    if not (clearing.switches.automatic and progress.ended_date):
        return 0
    if state.dates.date:
        return _due_by_the_calendar(state, now_ns)
    if not is_date(day.date):
        return 0
    days = max(now_ns - progress.ended_ns, 0) // _DAY_NS
    if not (days or progress.has_new_day):
        return 0
    date = min(plus_days(progress.ended_date, days), _latest_run(state))
    if day.date > progress.ended_date:
        date = min(date, plus_days(day.date, -1))
    while date > progress.ended_date and not clearing.calendar.settles_on(date):
        date = plus_days(date, -1)
    is_new = date > progress.run_date or (date == progress.run_date and progress.has_new_day)
    return date if is_new and not refusal_of_run(state, date) else 0


def _due_by_the_calendar(state: ExchangeState, now_ns: int) -> int:
    clearing, day, today = state.clearing, state.trading_day, state.dates.date
    progress = clearing.progress
    if now_ns >= state.dates.ends_ns:
        return 0  # the next date starts first
    has_closed = state.system_hours_ended and day.is_scheduled and day.date > today
    days = max(now_ns - progress.ended_ns, 0) // _DAY_NS
    is_over = has_closed and plus_days(progress.ended_date, days) >= today
    last = today if is_over else plus_days(today, -1)
    date = _settlement_day_until(state, min(last, _latest_run(state)))
    has_trades = any(each <= date for each in clearing.due_dates)
    if date > progress.run_date:
        return date if has_trades or date >= progress.ended_date else 0
    is_closed_again = progress.has_new_day and date == progress.ended_date == progress.run_date
    # After an operator's run of a later date, no run can go back.
    return clearing.calendar.after(progress.run_date, 0) if has_trades or is_closed_again else 0
