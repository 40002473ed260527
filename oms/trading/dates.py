"""The date of a trading day, and the dates of settlement runs. Dates are integers YYYYMMDD."""

from __future__ import annotations

from datetime import UTC
from typing import Final

from oms.local_time import local_date
from oms.settlement_dates import MOST_DAYS_AHEAD, as_number, date_text, is_date, plus_days
from oms.state.exchange_state import ExchangeState

_DAY_NS: Final = 86_400 * 10**9


def trading_date(state: ExchangeState, now_ns: int) -> int:
    """The date of the schedule. A day that operators have opened has the date in UTC on which its
    market hours started."""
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


def next_run_date(state: ExchangeState) -> int:
    """The date of a run that names none: the latest that has come. Without a schedule dates do not
    advance with the days, so each day that has ended leads to the next date on which trades or
    fails are due. A repeated command gets the same date."""
    clearing, today = state.clearing, trading_date(state, state.last_time_ns)
    progress, after = clearing.progress, clearing.calendar.after
    if not progress.ended_date:
        return today
    date = max((each for each in clearing.due_dates if each <= today), default=0)
    if not (date or state.trading_day.date) and progress.has_new_day:
        following = after(progress.run_date, 1) if progress.run_date else 0
        date = min(clearing.due_dates, default=following)
    return min(after(max(date, progress.run_date, progress.ended_date), 0), _latest_run(state))


def _latest_run(state: ExchangeState) -> int:
    progress = state.clearing.progress
    last = max(progress.ended_date, progress.run_date)
    return state.clearing.calendar.after(plus_days(last, MOST_DAYS_AHEAD), 0)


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


def due_run(state: ExchangeState, now_ns: int) -> int:
    """The date that the leader must settle now, or 0. A date is settled after its close. One
    without trading is settled at the time of day of the last close."""
    clearing, day = state.clearing, state.trading_day
    progress = clearing.progress
    if not (clearing.switches.automatic and is_date(day.date) and progress.ended_date):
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
