"""The start of a trading day: the directory and books of the feed, and the day of each session.

All instruments are closed and busy until the last stage is done, so the feed announces each order
once. All commands of members wait meanwhile, so none meets a session that is half reset.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from itertools import islice
from typing import Final

from replicated_exchange.matching.types import BUY, SELL
from replicated_exchange.oms import wire
from replicated_exchange.oms.events import Event, EventKind, SystemEventCode, TradingDayStarted
from replicated_exchange.oms.state.customers_idle import ledger_of_customers, let_rest
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.work import OF_A_TASK, JobKind
from replicated_exchange.oms.trading import reports, settlement_cash
from replicated_exchange.oms.trading.bust_days import keep_ended_day
from replicated_exchange.oms.trading.fee_changes import start_fee_day
from replicated_exchange.oms.trading.market_change_stages import (
    StageKind,
    StageRun,
    Stages,
    next_of,
    stage,
    stage_of,
)
from replicated_exchange.oms.trading.partition_limit_shares import use_next_weights
from replicated_exchange.oms.trading.partition_turnover import keep_turnover
from replicated_exchange.oms.trading.price_protection import restrict_short_sales
from replicated_exchange.oms.trading.repeats import keep_names

DAY_START: Final = (
    stage(StageKind.RESET_SESSIONS, 0),
    stage(StageKind.BEGIN_DAY),
    stage(StageKind.START_ACCOUNTS, 0),
    stage(StageKind.COUNT_RESTRICTIONS, 0),
)
"""The stages of START_DAY."""

_DIRECTORY_UNITS: Final = 25
_ORDER_UNITS: Final = 5
_SESSION_UNITS: Final = 15
_ACCOUNT_UNITS: Final = 5
_RESTRICTION_UNITS: Final = 20
_CUSTOMER_UNITS: Final = 25
_COUNT_ACCOUNTS: Final = frozenset(
    {JobKind.STATE_OPENING, JobKind.STATE_CLOSING, JobKind.WATCH_LOSSES, *OF_A_TASK}
)


def first_day(state: ExchangeState) -> list[Event]:
    """The events with which the first day starts."""
    return [*_system_events(SystemEventCode.START_OF_MESSAGES), *_announcements(state)]


def _system_events(*first: SystemEventCode) -> Iterator[Event]:
    return map(reports.system_event, (*first, SystemEventCode.START_OF_SYSTEM_HOURS))


@stage_of(StageKind.RESET_SESSIONS)
def _reset_sessions(turn: StageRun, done: int) -> Stages:
    """Each session resets its names and numbers."""
    state = turn.state
    for session in next_of(turn, state.session_list, done):
        done += 1
        turn.spend(_SESSION_UNITS + (len(session.open_orders) + len(session.closed_orders)) // 2)
        turn.spend(keep_names(state, session))
        state.retired_names.append(session.begin_day())
        state.lists.begin_day(session.name)
    return (stage(StageKind.RESET_SESSIONS, done),) if done < len(state.sessions) else ()


@stage_of(StageKind.BEGIN_DAY)
def _begin_day(turn: StageRun) -> Stages:
    """TradingDayStarted of all sessions stands in one entry with the start of system hours: the
    gateways derive the day of each event from them. So it precedes the announcements if these are
    divided."""
    state = turn.state
    codes = SystemEventCode.END_OF_MESSAGES, SystemEventCode.START_OF_MESSAGES
    turn.events += _system_events(*codes)
    state.days_before += 1
    state.system_hours_ended = state.dates.continues_day = False
    begin_books(state)
    if turn.is_whole:
        turn.events += _announcements(state)
    kind = EventKind.TRADING_DAY_STARTED
    turn.events += [wire.whole(TradingDayStarted(kind, name)) for name in state.sessions]
    turn.spend(len(state.sessions))
    return () if turn.is_whole else (stage(StageKind.ANNOUNCE_DAY, 0),)


def begin_books(state: ExchangeState) -> None:
    """Start the books of a day, or of a date within it. The stage START_ACCOUNTS must follow."""
    first_day, last_final = keep_ended_day(state)
    if state.rules.busts_reach_the_previous_day:
        state.trades.begin_day(state.match_numbers.last, last_final)
    else:
        state.trades.forget()
    settlement_cash.begin_day(state)
    state.closes.results.clear()
    if state.rules.keeps_position_history:
        state.recent_actions.start_day(first_day, last_final)
        state.dividends.forget_moves(state.recent_actions.symbols())


def _announcements(state: ExchangeState) -> Iterator[Event]:
    """InstrumentAdded for each instrument, and BookAdded for each order that is still displayed, by
    instrument, side and priority."""
    listings = list(state.listings.values())
    yield from map(reports.instrument_added, listings)
    for listing in listings if state.rules.day_starts_with_its_orders else ():
        for side in (BUY, SELL) if len(listing.book) else ():
            for order in listing.book.orders(side):
                yield reports.book_added(order, listing.stock_locate)


@stage_of(StageKind.ANNOUNCE_DAY)
def _announce_day(turn: StageRun, done: int) -> Stages:
    units_each = _DIRECTORY_UNITS if done < len(turn.state.listings) else _ORDER_UNITS
    rest, most = turn.resume(done, partial(_announcements, turn.state)), turn.items(units_each)
    events = list(islice(rest, most))
    turn.events += events
    turn.spend(units_each * len(events))
    if len(events) < most:
        return ()
    turn.suspend(rest)
    return (stage(StageKind.ANNOUNCE_DAY, done + most),)


@stage_of(StageKind.START_ACCOUNTS)
def _start_accounts(turn: StageRun, done: int) -> Stages:
    """Reset the day's totals: those of the firms first, because an account's warnings read them."""
    state, ledger = turn.state, turn.state.ledger
    if ledger is None:
        use_next_weights(state)
        return ()
    firms, whole = len(ledger.firms), state.recent_actions.symbols()
    for firm in next_of(turn, ledger.firms.values(), done) if done < firms else ():
        done += 1
        turn.spend(_ACCOUNT_UNITS)
        firm.start_day()
    for account in next_of(turn, ledger.roster, done - firms) if done >= firms else ():
        done += 1
        turn.spend(settlement_cash.start_day_of(state, account))
        if state.partitions.number:
            keep_turnover(state, account)
        ledger.start_day_of(account)
        if state.rules.keeps_position_history:
            state.recent_actions.start_day_of(account, state.trades.last_numbers[0], whole)
        held = sum(not position.is_empty for position in account.positions.values())
        has_limits = bool(account.meters or account.firm.meters)
        turn.spend(_ACCOUNT_UNITS * (1 + 2 * has_limits) + 2 * held)
    if done < firms + len(ledger.roster):
        return (stage(StageKind.START_ACCOUNTS, done),)
    settlement_cash.finish_start(state)
    use_next_weights(state)
    return rest_customers(state)


@stage_of(StageKind.COUNT_RESTRICTIONS)
def _count_restrictions(turn: StageRun, done: int) -> Stages:
    """Count down the restrictions of short sales. A waiting fee schedule then comes into force."""
    state = turn.state
    for listing in next_of(turn, state.listings.values(), done):
        done += 1
        turn.spend(_RESTRICTION_UNITS if listing.short_sale_days else 1)
        if listing.short_sale_days and state.dates.continues_day:  # it may be in a sweep
            turn.submit_for(listing, (stage(StageKind.COUNT_RESTRICTION),))
        elif listing.short_sale_days:
            turn.events += restrict_short_sales(state, listing, listing.short_sale_days - 1)
    if done < len(state.listings):
        return (stage(StageKind.COUNT_RESTRICTIONS, done),)
    turn.events += start_fee_day(state)
    # The phase that waits for the day gets a fresh turn, ahead of the commands that wait.
    gives_way = turn.is_job and not state.dates.continues_day
    return (stage(StageKind.GIVE_WAY),) * 2 if gives_way else ()


@stage_of(StageKind.COUNT_RESTRICTION)
def _count_restriction(turn: StageRun) -> Stages:
    if days := turn.listing.short_sale_days:
        turn.events += restrict_short_sales(turn.state, turn.listing, days - 1)
    return ()


def rest_customers(state: ExchangeState) -> Stages:
    if not state.customers.accounts:
        return ()
    return (stage(StageKind.REST_CUSTOMERS, len(ledger_of_customers(state).roster)),)


@stage_of(StageKind.REST_CUSTOMERS)
def _rest_some(turn: StageRun, left: int) -> Stages:
    """The first `left` accounts remain. The stage goes backwards, because the last account takes
    the place of one that leaves. If other work is under way, the rest waits for the next day."""
    state = turn.state
    if _has_cursors(state):
        return ()
    first = max(left - turn.items(_CUSTOMER_UNITS), 0)
    visited = ledger_of_customers(state).roster[first:left]
    customers = [each for each in visited if each.name in state.customers.accounts]
    let_rest(state, customers)
    turn.spend(len(visited) + (_CUSTOMER_UNITS - 1) * len(customers))
    return (stage(StageKind.REST_CUSTOMERS, first),) if first else ()


def _has_cursors(state: ExchangeState) -> bool:
    """Whether work is under way that remembers the place of an account or of a session."""
    of_operators = state.work.waiting.get((JobKind.FOLLOW_OPERATORS, ""), ())
    return (
        ledger_of_customers(state).sweep is not None
        or bool(state.cancels.waiting)
        or any(task.needs.ledger for task in state.tasks.open.values())
        or any(kind in _COUNT_ACCOUNTS for kind, _ in state.work.waiting)
        or any(each[0] == StageKind.REPORT_EMERGENCY for each in of_operators)
    )
