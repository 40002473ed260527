"""The final statistics and events of a trading day, after its last order has ended."""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.events import (
    Event,
    EventKind,
    InstrumentDayEnded,
    SystemEventCode,
    TradingDayEnded,
)
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.work import Cursor, JobKind
from replicated_exchange.oms.trading import reports
from replicated_exchange.oms.trading.bust_past_prices import record_close
from replicated_exchange.oms.trading.dates import trading_date
from replicated_exchange.oms.trading.indices import record_index_closes
from replicated_exchange.oms.trading.margin_revaluation import close_some_accounts
from replicated_exchange.oms.trading.market_change_stages import (
    StageKind,
    StageRun,
    Stages,
    batch_of,
    stage,
    stage_of,
    submit,
)
from replicated_exchange.oms.trading.records import state_closing
from replicated_exchange.oms.trading.work import Piece, start_job, step_of, take_turn

_ENDING_JOBS: Final = (JobKind.END_DAY, JobKind.CLOSE_ACCOUNTS, JobKind.STATE_CLOSING)
_INSTRUMENT_UNITS: Final = 8
_SESSION_UNITS: Final = 3
_AT_MIDNIGHT: Final = (1,)
"""The cursor of a CLOSE_ACCOUNTS after which the trading day goes on."""


def day_is_ending(state: ExchangeState) -> bool:
    """Whether the end of a day is under way, from the close to the last closing balance."""
    has_job = any(state.work.has(kind) for kind in _ENDING_JOBS)
    return has_job or any(cancel.ends_day for cancel in state.cancels.waiting.heads())


def is_closing_books(state: ExchangeState) -> bool:
    """Whether the job END_DAY has begun its final statistics, after which nothing trades."""
    stages = state.work.waiting.get((JobKind.END_DAY, ""))
    if not stages or stages[0] == stage(StageKind.END_MARKET_HOURS, 0):
        return False
    return stages[0][0] in (StageKind.END_MARKET_HOURS, StageKind.END_SESSIONS)


def end_trading_day(state: ExchangeState) -> list[Event]:
    return submit(state, JobKind.END_DAY, (stage(StageKind.END_MARKET_HOURS, 0),))


@stage_of(StageKind.END_MARKET_HOURS)
def _end_market_hours(turn: StageRun, done: int) -> Stages:
    state = turn.state
    if state.work.has(JobKind.CHANGE_DATE):
        return turn.wait()
    if state.market_hours_started:
        done = close_instruments(turn, done)
        if done < len(state.listings):
            return (stage(StageKind.END_MARKET_HOURS, done),)
        state.market_hours_started = False
        turn.events.append(reports.system_event(SystemEventCode.END_OF_MARKET_HOURS))
    turn.events += _close_accounts(state)
    return ()


def close_instruments(turn: StageRun, done: int, *, keeps_bands: bool = False) -> int:
    """State the statistics and the close of the next instruments, and after the last one those of
    the indices. Return how many are done."""
    state = turn.state
    for listing in batch_of(turn, state.listings.values(), done, _INSTRUMENT_UNITS):
        done += 1
        close = listing.last_price or listing.previous_close
        if keeps_bands:
            listing.previous_close = close
        else:
            listing.set_previous_close(close)
        ended = InstrumentDayEnded(
            EventKind.INSTRUMENT_DAY_ENDED,
            "",
            listing.stock_locate,
            listing.symbol,
            *listing.day.values(),
            listing.last_price,
        )
        turn.events.append(wire.whole(ended))
    if done == len(state.listings):
        record_index_closes(state)
    return done


def close_books_at_midnight(state: ExchangeState) -> list[Event]:
    """Start to close the accounts and to state their balances, while the trading day goes on."""
    state.bookings.closing_date = trading_date(state, state.last_time_ns)
    if state.ledger is None:
        return _books_closed(state, _AT_MIDNIGHT)
    return start_job(state, JobKind.CLOSE_ACCOUNTS, "", _AT_MIDNIGHT)


def _close_accounts(state: ExchangeState) -> list[Event]:
    if not state.is_loaded or state.system_hours_ended or state.work.has(JobKind.CLOSE_ACCOUNTS):
        return []
    if state.ledger is not None:
        if state.rules.revalues_in_pieces:
            return start_job(state, JobKind.CLOSE_ACCOUNTS)
        for symbol, security in state.ledger.securities.items():
            security.set_mark(state.listings[symbol].mark_price, state.last_time_ns)
        for account in state.ledger.roster:
            account.end_day()
    return _books_closed(state, ())


@step_of(JobKind.CLOSE_ACCOUNTS)
def _close_some(state: ExchangeState, subject: str, cursor: Cursor, room: int) -> Piece:
    """The day ends with the last piece of its last revaluation."""
    for job in ((JobKind.APPLY_ACTION, state.tasks.adjusted), (JobKind.RESTATE, "")):
        if state.work.has(*job):  # the sweep of an operator's command ends first
            return take_turn(state, *job, room), cursor
    if close_some_accounts(state, state.started_ledger, room):
        return _books_closed(state, cursor), None
    return [], cursor


def _books_closed(state: ExchangeState, cursor: Cursor) -> list[Event]:
    if state.rules.busts_correct_the_close:
        record_close(state)
    for firm in () if state.ledger is None else state.ledger.firms.values():
        if firm.meters:  # each customer may be a firm
            firm.end_day()
    if cursor == _AT_MIDNIGHT:
        return state_closing(state)
    state.system_hours_ended = True
    if state.rules.repeats_outlast_the_day:
        state.repeats.ended_ns = state.last_time_ns
    if state.dates.date:  # a midnight may have passed since the day began to end
        state.bookings.closing_date = state.dates.date
    return submit(state, JobKind.END_DAY, (stage(StageKind.END_SESSIONS, 0),))


@stage_of(StageKind.END_SESSIONS)
def _end_sessions(turn: StageRun, done: int) -> Stages:
    state = turn.state
    names = batch_of(turn, state.sessions, done, _SESSION_UNITS)
    turn.events += [
        wire.whole(TradingDayEnded(EventKind.TRADING_DAY_ENDED, name)) for name in names
    ]
    if done + len(names) < len(state.sessions):
        return (stage(StageKind.END_SESSIONS, done + len(names)),)
    turn.events.append(reports.system_event(SystemEventCode.END_OF_SYSTEM_HOURS))
    turn.events += state_closing(state)
    return ()
