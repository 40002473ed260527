"""The final statistics and events of a trading day, after its last order has ended."""

from __future__ import annotations

from oms.events import Event, EventKind, SystemEventCode
from oms.state.exchange_state import ExchangeState
from oms.state.work import Cursor, JobKind
from oms.trading import reports
from oms.trading.past_prices import record_close
from oms.trading.records import state_closing
from oms.trading.revaluation import close_some_accounts
from oms.trading.work import Piece, start_job, step_of, take_turn


def end_trading_day(state: ExchangeState) -> list[Event]:
    events: list[Event] = []
    if state.market_hours_started:
        state.market_hours_started = False
        for listing in state.listings.values():
            listing.set_previous_close(listing.last_price or listing.previous_close)
            day = *listing.day.values(), listing.last_price
            events.append(reports.instrument_event(EventKind.INSTRUMENT_DAY_ENDED, listing, *day))
        events.append(reports.system_event(SystemEventCode.END_OF_MARKET_HOURS))
    if not state.is_loaded or state.system_hours_ended or state.work.has(JobKind.CLOSE_ACCOUNTS):
        return events
    if state.ledger is not None:
        if state.rules.revalues_in_pieces:
            return events + start_job(state, JobKind.CLOSE_ACCOUNTS)
        for symbol, security in state.ledger.securities.items():
            security.set_mark(state.listings[symbol].mark_price, state.last_time_ns)
        for account in state.ledger.roster:
            account.end_day()
    return events + _end_system_hours(state)


@step_of(JobKind.CLOSE_ACCOUNTS)
def _close_some(state: ExchangeState, subject: str, cursor: Cursor, room: int) -> Piece:
    """The day ends with the last piece of its last revaluation."""
    assert state.ledger is not None, "nobody counts"
    for job in ((JobKind.APPLY_ACTION, state.tasks.adjusted), (JobKind.RESTATE, "")):
        if state.work.has(*job):  # the sweep of an operator's command ends first
            return take_turn(state, *job, room), ()
    if close_some_accounts(state, state.ledger, room):
        return _end_system_hours(state), None
    return [], ()


def _end_system_hours(state: ExchangeState) -> list[Event]:
    state.system_hours_ended = True
    if state.rules.busts_correct_the_close:
        record_close(state)
    for firm in () if state.ledger is None else state.ledger.firms.values():
        firm.end_day()
    events: list[Event] = [(int(EventKind.TRADING_DAY_ENDED), each) for each in state.sessions]
    return [
        *events,
        reports.system_event(SystemEventCode.END_OF_SYSTEM_HOURS),
        *state_closing(state),
    ]
