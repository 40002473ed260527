"""Commands for the exchange as a whole: reference data, trading states and time."""

from __future__ import annotations

from typing import Final, TypeAlias

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.commands import (
    ClockTick,
    FullEndDay,
    FullPostponePhases,
    LoadReferenceData,
    ReopenMarket,
    ResumeTrading,
    ScheduleTradingDay,
    SetNightOrders,
    SetProtection,
    SetTradingState,
)
from replicated_exchange.oms.events import (
    CancelReason,
    EmergencyClosed,
    Event,
    EventKind,
    TradingState,
)
from replicated_exchange.oms.events.codes import DELISTING_REASON, LOSS_REASON
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.handlers.routing import end_waits
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.partitions import END_DAY
from replicated_exchange.oms.state.price_protection_rules import NO_PROTECTION, protection_problems
from replicated_exchange.oms.state.reference_data import (
    Account,
    Instrument,
    reference_data_problems,
)
from replicated_exchange.oms.state.trading_day import TradingDay
from replicated_exchange.oms.state.trading_state import AUCTIONS, NO_ENTRY, TRADING, Listing
from replicated_exchange.oms.state.work import JobKind
from replicated_exchange.oms.trading import lost_history
from replicated_exchange.oms.trading.auctions import INDICATION_INTERVAL_NS
from replicated_exchange.oms.trading.cancels import cancel_for_everybody, expire_in_parts
from replicated_exchange.oms.trading.collars import may_widen_before_the_close
from replicated_exchange.oms.trading.indices import follow_delisting
from replicated_exchange.oms.trading.kill_switch import unfreeze, unfreeze_is_due
from replicated_exchange.oms.trading.margin_liquidation import liquidate, liquidation_is_due
from replicated_exchange.oms.trading.margin_restatement import restate_positions
from replicated_exchange.oms.trading.margin_revaluation import revaluation_is_due, revalue
from replicated_exchange.oms.trading.mark_quotes import quote_stages, quotes_are_due
from replicated_exchange.oms.trading.market_change_stages import (
    StageKind,
    StageRun,
    Stages,
    batch_of,
    stage,
    stage_of,
    submit,
    visit_listings,
)
from replicated_exchange.oms.trading.market_changes import day_end, put
from replicated_exchange.oms.trading.partition_cash import repeat_requests, requests_are_due
from replicated_exchange.oms.trading.partition_margin import round_is_due, round_stages
from replicated_exchange.oms.trading.partition_pings import due_pings, send_pings
from replicated_exchange.oms.trading.partition_summaries import SUMMARY, summary_is_due
from replicated_exchange.oms.trading.price_protection import WATCH, protection_stages, watch_is_due
from replicated_exchange.oms.trading.start_of_day import first_day
from replicated_exchange.oms.version import CURRENT_RULES, Rules

WAITING_STAGES_MAX: Final = 200
"""Most stages of operators that wait for an earlier change of the market."""

_MANY_INSTRUMENTS: Final = 500

_NOTICE_UNITS: Final = 3

Held: TypeAlias = tuple[int, str] | tuple[()]
"""The trading state and reason that override the schedule, or ()."""


def clock_tick(state: ExchangeState, command: ClockTick) -> list[Event]:
    """All due phases start in sequence, however late the tick is. Due orders expire by expire time,
    then in entry order. An order is gone before any phase that starts after its expire time, but
    takes part in an auction that ends exactly then. Price protection performs its due actions, and
    auction indications are published. A tick skips what the previous one has not finished.
    """
    has = state.work.has
    events: list[Event] = []
    if state.lost_history.calls and lost_history.calls_are_over(state, state.last_time_ns):
        state.lost_history.calls.clear()
    if state.routing.parents:
        events += end_waits(state)
    if _phase_is_due(state, state.last_time_ns) and not has(JobKind.FOLLOW_SCHEDULE):
        events += submit(state, JobKind.FOLLOW_SCHEDULE, (stage(StageKind.START_PHASES),))
    if has(JobKind.START_DAY):
        return events
    if not has(JobKind.FOLLOW_SCHEDULE) and not has(JobKind.END_DAY):
        events += expire_in_parts(state, state.last_time_ns)
    if has(JobKind.TICK):
        return events
    watch = (SUMMARY, *round_stages(state), *WATCH) if state.partitions.peers else WATCH
    stages = *watch, *_mark_stages(state), stage(StageKind.INDICATE_ALL, 0)
    return events + submit(state, JobKind.TICK, stages)


def _mark_stages(state: ExchangeState) -> Stages:
    """A search of many instruments for new marks would not fit into the piece that takes them."""
    quotes = quote_stages(state)
    if quotes and state.rules.ticks_skip_the_unchanged and len(state.listings) > _MANY_INSTRUMENTS:
        return (stage(StageKind.WATCH_QUOTES, 0, ()),)
    return *quotes, stage(StageKind.WATCH_ACCOUNTS)


def _phase_is_due(state: ExchangeState, now_ns: int) -> bool:
    phase = state.trading_day.next_phase
    return phase is not None and phase[0] <= now_ns


@stage_of(StageKind.START_PHASES)
def _start_phases(turn: StageRun) -> Stages:
    state = turn.state
    if state.work.has(JobKind.END_DAY) or state.work.has(JobKind.START_DAY):
        return turn.wait()
    phase = None if state.partitions.returned_ns else state.trading_day.take_due(state.last_time_ns)
    if phase is None:
        return ()
    time_ns, trading_state = phase
    expiry = stage(StageKind.EXPIRE, time_ns - (trading_state in (TRADING, TradingState.CLOSED)))
    if trading_state == TradingState.CLOSED:
        turn.submit(JobKind.END_DAY, (expiry, *day_end(time_ns)))
        return (turn.current,)
    # The next phase or tick includes the orders that expire at this very time.
    after = (stage(StageKind.EXPIRE, time_ns),) if turn.is_whole else ()
    return expiry, put("", trading_state, "", by_clock=True), *after, turn.current


@stage_of(StageKind.WATCH_ACCOUNTS)
def _watch_accounts(turn: StageRun, moved: tuple[int, ...] | None = None) -> Stages:
    turn.events += unfreeze(turn.state)
    turn.events += revalue(turn.state, moved)
    turn.events += liquidate(turn.state)
    if turn.state.partitions.peers:
        turn.events += repeat_requests(turn.state)
        send_pings(turn.state)
    turn.spend(len(turn.state.listings if moved is None else moved) // 2)
    return ()


@stage_of(StageKind.INDICATE_ALL)
def _indicate_all(turn: StageRun, done: int) -> Stages:
    return visit_listings(turn, done, _in_auctions, _indicate)


def _in_auctions(turn: StageRun, first: int, listings: list[Listing]) -> list[tuple[int]]:
    turn.spend(len(listings) // 8)
    return [(at,) for at, each in enumerate(listings, first) if each.trading_state in AUCTIONS]


def _indicate(turn: StageRun, listing: Listing) -> None:
    state = turn.state
    turn.spend(1)
    if _indication_is_due(listing, state.last_time_ns, state.rules):
        listing.indicated_ns = state.last_time_ns
        widens = may_widen_before_the_close(state, listing)
        before = (stage(StageKind.WIDEN_COLLAR, 0),) if widens else ()
        turn.submit_for(listing, (*before, stage(StageKind.INDICATE, 0)))


def _indication_is_due(listing: Listing, now_ns: int, rules: Rules) -> bool:
    """Whether an instrument's auction indication is due, which is once in each clock second. Ticks
    arrive shortly after each full second, so two can be less than a second apart. Rules 3 skip such
    a tick."""
    if listing.trading_state not in AUCTIONS or listing.is_busy:
        return False
    if not rules.indicates_in_each_second:
        return now_ns - listing.indicated_ns >= INDICATION_INTERVAL_NS
    return now_ns // INDICATION_INTERVAL_NS > listing.indicated_ns // INDICATION_INTERVAL_NS


def clock_is_due(state: ExchangeState, now_ns: int, places: range | None = None) -> bool:
    """Whether a ClockTick at `now_ns` would do more than advance the time. The leader appends a
    tick only then, so the log of an idle exchange does not grow. `places` limits the search to
    these instruments."""
    now_ns = max(now_ns, state.last_time_ns)
    places = range(len(state.listings)) if places is None else places
    if _phase_is_due(state, now_ns):
        return True
    if state.expiries.is_due(now_ns) or (
        state.partitions.peers
        and any(
            due(state, now_ns)
            for due in (requests_are_due, summary_is_due, round_is_due, due_pings)
        )
    ):
        return True
    if state.lost_history.calls and lost_history.calls_are_over(state, now_ns):
        return True
    if unfreeze_is_due(state, now_ns) or liquidation_is_due(state, now_ns):
        return True
    duties = watch_is_due, revaluation_is_due, quotes_are_due
    if any(is_due(state, now_ns, places) for is_due in duties):
        return True
    listings = state.listing_list[places.start : places.stop]
    in_auctions = (each for each in listings if each.trading_state in AUCTIONS)
    return any(_indication_is_due(each, now_ns, CURRENT_RULES) for each in in_auctions)


def load_reference_data(state: ExchangeState, command: LoadReferenceData) -> list[Event]:
    instruments, accounts, sessions = command.instruments, command.accounts, command.sessions
    if state.is_loaded:
        return []
    problems = reference_data_problems(instruments, accounts, sessions, state.longest_symbol)
    assert not problems, (
        f"reference data in the log is wrong: {'; '.join(problems)}. It is the first log entry, "
        "so nothing has traded. Stop all processes, correct the configuration, move the "
        "folders node-* and gateway-* out of data_dir, and restart (docs/operate/restore.md, "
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
    return first_day(state)


def _follow_operator(
    state: ExchangeState, stages: Stages, sets: tuple[str, int | None] | None = None
) -> list[Event]:
    """Perform an operator's change, after the earlier ones that have not reached their
    instruments. `sets` has the symbol and the wanted state, if it changes trading states."""
    if len(state.work.waiting.get((JobKind.FOLLOW_OPERATORS, ""), ())) >= WAITING_STAGES_MAX:
        raise RefusedError(
            "too many changes of the market wait for an earlier one: send the command again when "
            "`exchange audit list` shows fewer that are under way"
        )
    if sets and state.operator:
        lost_history.resume(state, *sets, state.last_time_ns)
    return submit(state, JobKind.FOLLOW_OPERATORS, stages)


def set_protection(state: ExchangeState, command: SetProtection) -> list[Event]:
    """Invalid rules, or no reference data, produce no event: an operator's mistake must not stop
    the nodes."""
    if not state.is_loaded or protection_problems(command.rules, command.instruments):
        return []
    if len(command.rules) == len(NO_PROTECTION) and not state.rules.restricts_short_sales:
        return []
    return _follow_operator(state, protection_stages(command.rules, command.instruments))


def set_trading_state(state: ExchangeState, command: SetTradingState) -> list[Event]:
    """The schedule does not override a halt or close set here. Neither does opening all
    instruments, because the operator may overlook those halted individually. Under rules 3 and 4
    an unknown symbol or trading state arrives here, and produces no event."""
    if not state.listings_of(command.symbol) or command.trading_state not in tuple(TradingState):
        return []
    change = stage(StageKind.SET_STATE, command.symbol, int(command.trading_state), command.reason)
    return _follow_operator(state, (change,), (command.symbol, command.trading_state))


@stage_of(StageKind.SET_STATE)
def _set_state(turn: StageRun, symbol: str, trading_state: int, reason: str) -> Stages:
    state = turn.state
    if state.work.has(JobKind.START_DAY):
        return turn.wait()
    if symbol and reason == DELISTING_REASON and state.rules.marks_ended_instruments:
        status = state.statuses.of(Party(int(Scope.EVERYBODY), "", symbol))
        state.set_ended(symbol, status == Status.HALTED)
        restate_positions(state)
        if symbol in state.ended:
            turn.events += follow_delisting(state, symbol)
        reason = ""
    listings = state.listings_of(symbol)
    holds = trading_state in NO_ENTRY
    leaves_held = not symbol and not holds and not all(listing.is_held for listing in listings)
    _hold_all(turn, listings, (trading_state, reason) if holds else (), leaves_held)
    change = put(symbol, trading_state, reason)
    if trading_state != TradingState.EMERGENCY_CLOSED:
        return (change,)
    notices = stage(StageKind.REPORT_EMERGENCY, symbol, reason, 0)
    cancel = (stage(StageKind.CANCEL_IN_EMERGENCY, symbol),) if state.rules.cancels_in_parts else ()
    # The instruments must not go on trading until many sessions have their notices.
    is_brief = _NOTICE_UNITS * len(state.sessions) < turn.room // 2
    return (notices, change, *cancel) if is_brief else (change, notices, *cancel)


def _hold_all(turn: StageRun, listings: list[Listing], held: Held, leaves_held: bool) -> None:
    """The work of a busy instrument may still pause it, so the operator's word comes after that."""
    for listing in listings:
        if listing.is_busy:
            turn.submit_for(listing, (stage(StageKind.HOLD, held, leaves_held),))
        else:
            _hold(listing, held, leaves_held)
    turn.spend(len(listings) // 2)


@stage_of(StageKind.HOLD)
def _hold_in_turn(turn: StageRun, held: Held, leaves_held: bool) -> Stages:
    _hold(turn.listing, held, leaves_held)
    return ()


def _hold(listing: Listing, held: Held, leaves_held: bool) -> None:
    if not (leaves_held and listing.is_held):
        listing.held = held or None
        listing.phase_ends_ns = 0


@stage_of(StageKind.REPORT_EMERGENCY)
def _report_emergency(turn: StageRun, symbol: str, reason: str, done: int) -> Stages:
    sessions = turn.state.sessions
    names = batch_of(turn, sessions, done, _NOTICE_UNITS)
    notices = (EmergencyClosed(EventKind.EMERGENCY_CLOSED, name, symbol, reason) for name in names)
    turn.events += map(wire.whole, notices)
    done += len(names)
    return (
        (stage(StageKind.REPORT_EMERGENCY, symbol, reason, done),) if done < len(sessions) else ()
    )


@stage_of(StageKind.CANCEL_IN_EMERGENCY)
def _cancel_in_emergency(turn: StageRun, symbol: str) -> Stages:
    turn.events += cancel_for_everybody(turn.state, CancelReason.EMERGENCY_CLOSED, symbol)
    return ()


def reopen_market(state: ExchangeState, command: ReopenMarket) -> list[Event]:
    """It has a list of its own, because it must not wait for an operator's earlier change."""
    return submit(state, JobKind.INTERRUPT, (stage(StageKind.INTERRUPT_ALL, command.call_ns),))


def resume_trading(state: ExchangeState, command: ResumeTrading) -> list[Event]:
    """SetTradingState with the state of the current phase; CLOSED before a scheduled day."""
    if not state.listings_of(command.symbol):
        return []
    return _follow_operator(
        state, (stage(StageKind.RESUME, command.symbol, command.reason),), (command.symbol, None)
    )


@stage_of(StageKind.RESUME)
def _resume(turn: StageRun, symbol: str, reason: str) -> Stages:
    state, day = turn.state, turn.state.trading_day
    if state.work.has(JobKind.FOLLOW_SCHEDULE):
        return turn.wait()
    trading_state = day.phase
    if trading_state is None:
        trading_state = int(TradingState.CLOSED if day.is_scheduled else TradingState.TRADING)
    _hold_all(turn, state.listings_of(symbol), (), leaves_held=False)
    return (put(symbol, trading_state, reason),)


def schedule_trading_day(state: ExchangeState, command: ScheduleTradingDay) -> list[Event]:
    day = state.trading_day
    if day.gives_way_to(command.date):
        state.trading_day = TradingDay(
            command.date,
            command.phases,
            date_before=day.last_date,
            market_hours=command.market_hours,
        )
        if day.date and state.partitions.peers and state.rules.learns_missed_halts:
            state.trading_day.skip_if_ended(state.partitions.day_ended_ns)
    return []


def set_night_orders(state: ExchangeState, command: SetNightOrders) -> list[Event]:
    state.night_orders.are_accepted = bool(command.are_accepted)
    return []


def reopening_calls(state: ExchangeState) -> list[Listing]:
    """The instruments in a call that the clock ends. The call after the loss of a site is no such
    call: it follows the outage, and has the length that an operator has chosen. O(instruments)."""
    timed = (x for x in state.listing_list if x.phase_ends_ns and x.trading_reason != LOSS_REASON)
    return [each for each in timed if each.trading_state in AUCTIONS]


def postpone_phases(state: ExchangeState, command: FullPostponePhases) -> list[Event]:
    for listing in reopening_calls(state) if command.calls_end_ns else ():
        listing.phase_ends_ns = max(listing.phase_ends_ns, command.calls_end_ns)
    day = state.trading_day
    if command.date == day.date:
        for number, begins_ns in command.phases:
            day.postpone(number, begins_ns)
        awaited = command.phases[0][0] if command.awaits_gateways and command.phases else 0
        day.awaited = awaited if awaited < len(day.phases) else 0
    return []


def end_day(state: ExchangeState, command: FullEndDay) -> list[Event]:
    """End the day and drop the rest of its schedule. The end that another partition has taken comes
    both from its operator and from a relay, and the first of them counts."""
    ended_ns = command.ended_ns
    if ended_ns and ended_ns <= state.partitions.day_ended_ns:
        return []
    events = _follow_operator(state, (stage(StageKind.END_DAY_NOW),))
    if ended_ns and state.partitions.peers:  # a snapshot has nothing of a single partition
        state.partitions.actions[END_DAY] = (ended_ns,)
        state.trading_day.skip_if_ended(ended_ns)
    return events


@stage_of(StageKind.END_DAY_NOW)
def _end_day_now(turn: StageRun) -> Stages:
    """A phase that has started reaches its instruments first."""
    state = turn.state
    if state.work.has(JobKind.FOLLOW_SCHEDULE) or state.work.has(JobKind.END_DAY):
        return turn.wait()
    state.trading_day.end()
    turn.submit(JobKind.END_DAY, day_end(state.last_time_ns))
    return ()
