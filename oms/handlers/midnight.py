"""The change of the trade date, at midnight or with the time zone. See
docs/rules/trading-day.md.

If a trading day is running, its books are closed as at its end and started as on the next morning,
while orders, sessions and the feed go on. The date that ends is then settled.

The leader logs nothing else from midnight until the job CHANGE_DATE is done, and all other jobs
stand still. So no trade after midnight has the old date, and an order pays nothing for the check.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.calendar import ZoneChange
from replicated_exchange.oms.commands import (
    CommandKind,
    SetTimeZone,
    Settle,
    StartTradeDate,
)
from replicated_exchange.oms.events import Event, EventKind, TradeDateStarted
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.handlers.clearing import settle
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.work import JobKind
from replicated_exchange.oms.trading.dates import due_run, trading_date
from replicated_exchange.oms.trading.end_of_day import (
    close_books_at_midnight,
    close_instruments,
    is_closing_books,
)
from replicated_exchange.oms.trading.market_change_stages import (
    StageKind,
    StageRun,
    Stages,
    stage,
    stage_of,
)
from replicated_exchange.oms.trading.market_changes import open_market_hours
from replicated_exchange.oms.trading.price_protection import end_halts_of_the_day
from replicated_exchange.oms.trading.start_of_day import begin_books
from replicated_exchange.oms.trading.work import begin_job, take_turn

CHANGES_MAX: Final = 100
"""Most zones that an exchange has in its life. Each TradeDateStarted lists them."""

_BOOKKEEPING: Final = (
    *(JobKind.APPLY_ACTION, JobKind.ASSIGN, JobKind.RESTATE, JobKind.STATE_OPENING),
    *(JobKind.START_DAY, JobKind.CLOSE_ACCOUNTS, JobKind.STATE_CLOSING),
)
"""The jobs that no close may divide. None of them trades, or waits for a job that does."""


def check_time_zone(state: ExchangeState, command: SetTimeZone) -> None:
    if not (command.zone.isascii() and command.zone.isprintable() and 0 < len(command.zone) <= 64):
        raise RefusedError("a time zone has a name such as America/New_York")
    if len(state.dates.changes) >= CHANGES_MAX:
        raise RefusedError(f"the time zone can change {CHANGES_MAX} times: keep {state.dates.zone}")


def set_time_zone(state: ExchangeState, command: SetTimeZone) -> list[Event]:
    state.dates.wanted_zone = "" if command.zone == state.dates.zone else command.zone
    return []


def start_trade_date(state: ExchangeState, command: StartTradeDate) -> list[Event]:
    zone, date, ends_ns = command.zone, command.date, command.ends_ns
    dates = state.dates
    if state.work.has(JobKind.CHANGE_DATE):
        return []
    if zone == dates.wanted_zone:
        dates.wanted_zone = ""
    if not date:
        raise RefusedError(f"the leader knows no time zone {zone}: update tzdata on all nodes")
    if zone == dates.zone and date <= dates.date:
        dates.ends_ns = max(dates.ends_ns, ends_ns)  # the zone databases of two leaders differ
        return []
    if not state.is_loaded:
        return [_start(state, zone, date, ends_ns, closed=False)]
    stages = stage(StageKind.FINISH_BOOKKEEPING), stage(StageKind.END_DATE, zone, date, ends_ns)
    return begin_job(state, JobKind.CHANGE_DATE, "", stages)


@stage_of(StageKind.FINISH_BOOKKEEPING)
def _finish_bookkeeping(turn: StageRun) -> Stages:
    state = turn.state
    job = next((job for job in state.work.waiting if job[0] in _BOOKKEEPING), None)
    if job is None and not is_closing_books(state):
        return ()
    kind, subject = job or (JobKind.END_DAY, "")
    turn.events += take_turn(state, JobKind(kind), subject, turn.room)
    return (turn.current,)


@stage_of(StageKind.END_DATE)
def _end_date(turn: StageRun, zone: str, date: int, ends_ns: int) -> Stages:
    state = turn.state
    closes = _has_open_books(state) and date > trading_date(state, state.last_time_ns)
    start = stage(StageKind.START_DATE, zone, date, ends_ns, closes)
    if not closes:
        return (start,)
    return stage(StageKind.CLOSE_DATE, 0), stage(StageKind.FINISH_BOOKKEEPING), start


def _has_open_books(state: ExchangeState) -> bool:
    """A new exchange that waits for its first scheduled day has nothing to close."""
    day, has_trades = state.trading_day, state.match_numbers.last > state.trades.last_numbers[1]
    is_waiting = day.is_scheduled and not (day.begun or state.market_hours_started or has_trades)
    return not (state.system_hours_ended or is_waiting)


@stage_of(StageKind.CLOSE_DATE)
def _close_date(turn: StageRun, done: int) -> Stages:
    state = turn.state
    if state.market_hours_started:
        done = close_instruments(turn, done, keeps_bands=True)
        if done < len(state.listings):
            return (stage(StageKind.CLOSE_DATE, done),)
    turn.events += close_books_at_midnight(state)
    return ()


@stage_of(StageKind.START_DATE)
def _start_date(turn: StageRun, zone: str, date: int, ends_ns: int, closed: bool) -> Stages:
    state = turn.state
    turn.events.append(_start(state, zone, date, ends_ns, closed=closed))
    # The run must be the first event of its command, because the state keeps that number.
    run = stage(StageKind.GIVE_WAY), stage(StageKind.SETTLE_DATE)
    stages = run if due_run(state, state.last_time_ns) else ()
    return (*stages, stage(StageKind.CONTINUE_DAY)) if closed else stages


def _start(state: ExchangeState, zone: str, date: int, ends_ns: int, *, closed: bool) -> Event:
    dates = state.dates
    if zone != dates.zone:
        since = (state.last_time_ns, date) if state.is_loaded else (0, 0)
        dates.changes += (ZoneChange(*since, zone),)
    dates.date, dates.ends_ns = date, ends_ns
    dates.continues_day |= closed
    changes = tuple(each[:] for each in dates.changes)  # a slice is a plain tuple
    started = TradeDateStarted(EventKind.TRADE_DATE_STARTED, "", date, ends_ns, changes, closed)
    return wire.whole(started)


@stage_of(StageKind.SETTLE_DATE)
def _settle_date(turn: StageRun) -> Stages:
    if date := due_run(turn.state, turn.state.last_time_ns):
        turn.events += settle(turn.state, Settle(CommandKind.SETTLE, date))
    return ()


@stage_of(StageKind.CONTINUE_DAY)
def _continue_day(turn: StageRun) -> Stages:
    state = turn.state
    state.dates.midnights += 1
    begin_books(state)
    if state.market_hours_started:
        open_market_hours(turn)  # on its event, the receivers of the feed reset their totals
        end_halts_of_the_day(state)
    return stage(StageKind.START_ACCOUNTS, 0), stage(StageKind.COUNT_RESTRICTIONS, 0)
