"""Commands for the exchange as a whole: reference data, trading states and time."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, TypeAlias

from matching.types import Side
from oms.accounts.limits import Scope, Status
from oms.accounts.statuses import Party
from oms.commands import Command
from oms.events import CancelReason, Event, EventKind, SystemEventCode, TradingState
from oms.events.codes import DELISTING_REASON
from oms.state.exchange_state import ExchangeState
from oms.state.reference_data import Account, Instrument, reference_data_problems
from oms.state.trading_day import TradingDay
from oms.state.trading_state import AUCTIONS, CLOSED_STATES, TRADING, DayStatistics, Listing
from oms.state.work import JobKind
from oms.trading import reports
from oms.trading.auctions import INDICATION_INTERVAL_NS, indicate
from oms.trading.blocks import unfreeze, unfreeze_is_due
from oms.trading.cancels import (
    cancel_for_everybody,
    expire,
    expire_in_parts,
    finish_cancels,
    start_cancel,
)
from oms.trading.fee_changes import start_fee_day
from oms.trading.liquidation import liquidate, liquidation_is_due
from oms.trading.phases import change_state, change_state_by_clock
from oms.trading.records import finish_closing_balances, note_closing_date
from oms.trading.restatement import restate_positions
from oms.trading.revaluation import revaluation_is_due, revalue
from oms.trading.safeguards import (
    end_pauses,
    restrict_short_sales,
    start_market_hours,
    watch,
    watch_is_due,
)
from oms.trading.work import finish_job
from oms.version import CURRENT_RULES, Rules

_NO_ENTRY: Final = (*CLOSED_STATES, TradingState.HALTED)
"""If an operator sets one of these states, the schedule does not override it."""


StateChange: TypeAlias = Callable[[ExchangeState, Listing, int, str], list[Event]]


def clock_tick(state: ExchangeState, command: Command) -> list[Event]:
    """All due phases start in sequence, however late the tick is. Due orders expire by expire time,
    then in entry order. An order is gone before any phase that starts after its expire time, but
    takes part in an auction that ends exactly then. Price protection performs its due actions, and
    auction indications are published.
    """
    (_,) = command
    now_ns = state.last_time_ns
    events: list[Event] = []
    while (phase := state.trading_day.take_due(now_ns)) is not None:
        time_ns, trading_state = phase
        events += expire(state, time_ns - (trading_state in (TRADING, TradingState.CLOSED)))
        if trading_state == TradingState.CLOSED:
            events += _end_day(state, time_ns)
            continue
        if trading_state == TradingState.CLOSING_AUCTION:
            end_pauses(state)
        events += _put(state, state.listings.values(), trading_state, "", change_state_by_clock)
        events += expire(state, time_ns)
    events += expire_in_parts(state, now_ns)
    events += watch(state)
    events += unfreeze(state)
    events += revalue(state)
    events += liquidate(state)
    for listing in state.listings.values():
        if _indication_is_due(listing, now_ns, state.rules):
            listing.indicated_ns = now_ns
            events.append(indicate(listing))
    return events


def _indication_is_due(listing: Listing, now_ns: int, rules: Rules) -> bool:
    """Whether an instrument's auction indication is due, which is once in each clock second. Ticks
    arrive shortly after each full second, so two can be less than a second apart. Rules 3 skip such
    a tick."""
    if listing.trading_state not in AUCTIONS:
        return False
    if not rules.indicates_in_each_second:
        return now_ns - listing.indicated_ns >= INDICATION_INTERVAL_NS
    return now_ns // INDICATION_INTERVAL_NS > listing.indicated_ns // INDICATION_INTERVAL_NS


def clock_is_due(state: ExchangeState, now_ns: int) -> bool:
    """Whether a ClockTick at `now_ns` would do more than advance the time. The leader appends a
    tick only then, so the log of an idle exchange does not grow. O(instruments)."""
    now_ns = max(now_ns, state.last_time_ns)
    phase = state.trading_day.next_phase
    if phase is not None and phase[0] <= now_ns:
        return True
    if state.expiries.is_due(now_ns):
        return True
    duties = watch_is_due, revaluation_is_due, unfreeze_is_due, liquidation_is_due
    if any(is_due(state, now_ns) for is_due in duties):
        return True
    return any(_indication_is_due(each, now_ns, CURRENT_RULES) for each in state.listings.values())


def load_reference_data(state: ExchangeState, command: Command) -> list[Event]:
    _, instruments, accounts, sessions = command
    if state.is_loaded:
        return []
    problems = reference_data_problems(instruments, accounts, sessions)
    assert not problems, (
        f"reference data in the log is wrong: {'; '.join(problems)}. It is the first log entry, "
        "so nothing has traded. Stop all processes, correct the configuration, move the "
        "folders node-* and gateway-* out of data_dir, and restart (docs/runbooks.md, "
        "Reset the exchange)"
    )
    state.is_loaded = True
    state.bookings.is_opened = state.rules.explains_balances  # StateOpening is among the first
    for fields in accounts:
        state.add_account(Account(*fields))
    for name, account in sessions:
        state.add_session(name, account)
    for fields in instruments:
        state.add_listing(Instrument(*fields))
    return _start_system_hours(state)


def _start_system_hours(state: ExchangeState) -> list[Event]:
    """Start the day: END_OF_MESSAGES of the previous day, START_OF_MESSAGES, START_OF_SYSTEM_HOURS,
    InstrumentAdded for each instrument, and BookAdded for each order still displayed, by
    instrument, side and priority. Except on the first day, each session also starts a new day and
    resets its names and numbers. Trades older than the previous day can no longer be busted."""
    events: list[Event] = []
    if state.system_hours_ended:
        events.append(reports.system_event(SystemEventCode.END_OF_MESSAGES))
    events.append(reports.system_event(SystemEventCode.START_OF_MESSAGES))
    events.append(reports.system_event(SystemEventCode.START_OF_SYSTEM_HOURS))
    events += [reports.instrument_added(listing) for listing in state.listings.values()]
    if state.rules.day_starts_with_its_orders:
        events += [
            reports.book_added(order, listing.stock_locate)
            for listing in state.listings.values()
            for side in (Side.BUY, Side.SELL)
            for order in listing.book.orders(side)
        ]
    if state.system_hours_ended:
        if state.rules.busts_reach_the_previous_day:
            state.trades.begin_day(state.match_numbers.last)
        else:
            state.trades.forget()
        state.days_before += 1
        if state.rules.keeps_position_history:
            state.recent_actions.start_day(
                state.days_before, state.trades.last_numbers[0], state.ledger
            )
        if state.ledger is not None:
            state.ledger.start_day()
        for session in state.sessions.values():
            state.retired_names.append(session.begin_day())
            events.append((int(EventKind.TRADING_DAY_STARTED), session.name))
        for listing in state.listings.values():
            if listing.short_sale_days:
                events += restrict_short_sales(state, listing, listing.short_sale_days - 1)
        events += start_fee_day(state)
    state.system_hours_ended = False
    return events


def set_trading_state(state: ExchangeState, command: Command) -> list[Event]:
    """The schedule does not override a halt or close set here. Neither does opening all
    instruments, because the operator may overlook those halted individually. Under rules 3 and 4
    an unknown symbol or trading state arrives here, and produces no event."""
    _, symbol, trading_state, reason = command
    listings = state.listings_of(symbol)
    if not listings or trading_state not in tuple(TradingState):
        return []
    if symbol and reason == DELISTING_REASON and state.rules.marks_ended_instruments:
        status = state.statuses.of(Party(int(Scope.EVERYBODY), "", symbol))
        state.set_ended(symbol, status == Status.HALTED)
        restate_positions(state)
        reason = ""
    holds = trading_state in _NO_ENTRY
    leaves_held = not symbol and not holds and not all(listing.is_held for listing in listings)
    for listing in listings:
        if leaves_held and listing.is_held:
            continue
        listing.held = (int(trading_state), reason) if holds else None
        listing.phase_ends_ns = 0
    events: list[Event] = []
    is_emergency = trading_state == TradingState.EMERGENCY_CLOSED
    if is_emergency:
        kind = int(EventKind.EMERGENCY_CLOSED)
        events += [(kind, session, symbol, reason) for session in state.sessions]
    events += _put(state, listings, int(trading_state), reason)
    if is_emergency and state.rules.cancels_in_parts:
        events += cancel_for_everybody(state, CancelReason.EMERGENCY_CLOSED, symbol)
    return events


def resume_trading(state: ExchangeState, command: Command) -> list[Event]:
    """SetTradingState with the state of the current phase; CLOSED before a scheduled day."""
    _, symbol, reason = command
    day = state.trading_day
    trading_state = day.phase
    if trading_state is None:
        trading_state = int(TradingState.CLOSED if day.is_scheduled else TradingState.TRADING)
    listings = state.listings_of(symbol)
    for listing in listings:
        listing.held = None
        listing.phase_ends_ns = 0
    return _put(state, listings, trading_state, reason) if listings else []


def _put(
    state: ExchangeState,
    listings: Iterable[Listing],
    trading_state: int,
    reason: str,
    change: StateChange = change_state,
) -> list[Event]:
    """Put instruments into a new state; held instruments go into their held state. Market-wide
    start events come first. An instrument with a waiting corporate action does not open, nor does
    one that has ended."""
    events: list[Event] = []
    if trading_state not in _NO_ENTRY:
        if state.system_hours_ended or any(cancel.ends_day for cancel in state.cancels.waiting):
            events += finish_cancels(state)
        events += finish_job(state, JobKind.CLOSE_ACCOUNTS)
        if state.system_hours_ended:
            events += finish_closing_balances(state)
            events += _start_system_hours(state)
    if trading_state == TradingState.TRADING and not state.market_hours_started:
        state.market_hours_started = True
        for listing in state.listings.values():
            listing.day = DayStatistics()
            listing.price_before, listing.kept_before = listing.last_price, listing.kept_price
            listing.split = (1, 1)
        events.append(reports.system_event(SystemEventCode.START_OF_MARKET_HOURS))
        events += start_market_hours(state)
    kept_closed = {}
    if state.rules.waiting_actions_keep_closed:
        kept_closed = state.proposals.keeping_closed(state.last_time_ns)
    for listing in listings:
        target = listing.held or (trading_state, reason)
        if listing.symbol in state.ended and target[0] not in _NO_ENTRY:
            target = int(TradingState.HALTED), ""
        opens = listing.trading_state in _NO_ENTRY and target[0] not in _NO_ENTRY
        if opens and listing.symbol in kept_closed:
            number = kept_closed[listing.symbol]
            events.append((int(EventKind.OPENING_HELD), "", listing.symbol, number))
        elif target != (listing.trading_state, listing.trading_reason):
            events += change(state, listing, *target)
    return events


def schedule_trading_day(state: ExchangeState, command: Command) -> list[Event]:
    # Entries of rules 3 have no market hours.
    _, date, phases, hours = (*command, ()) if len(command) == 3 else command
    day = state.trading_day
    if day.gives_way_to(date):
        state.trading_day = TradingDay(date, phases, date_before=day.last_date, market_hours=hours)
    return []


def postpone_phases(state: ExchangeState, command: Command) -> list[Event]:
    _, date, phases, awaits_gateways = command
    day = state.trading_day
    if date == day.date:
        for number, begins_ns in phases:
            day.postpone(number, begins_ns)
        awaited = phases[0][0] if awaits_gateways and phases else 0
        day.awaited = awaited if awaited < len(day.phases) else 0
    return []


def end_day(state: ExchangeState, command: Command) -> list[Event]:
    """End the day and drop the rest of its schedule."""
    (_,) = command
    state.trading_day.end()
    return _end_day(state, state.last_time_ns)


def _end_day(state: ExchangeState, time_ns: int) -> list[Event]:
    """Orders due by `time_ns` take part in the closing auctions and then expire."""
    note_closing_date(state, time_ns)
    events: list[Event] = []
    for listing in state.listings.values():
        is_paused = listing.phase_ends_ns > 0
        if listing.trading_state not in CLOSED_STATES:
            events += change_state(state, listing, int(TradingState.CLOSED), "")
        if is_paused or (listing.held is not None and listing.held[0] == TradingState.CLOSED):
            listing.held = None  # closed or paused for this day only; an operator's halt persists
    events += expire(state, time_ns)
    reason = CancelReason.EXPIRED
    return events + start_cancel(state, reason, is_for_all=True, spares_lasting=True, ends_day=True)
