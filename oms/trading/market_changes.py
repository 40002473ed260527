"""Changes of all instruments, or of one at an operator's command: a phase, and the close of a day.

Each waits until the work that it depends on is done, while its instruments stay in their old state.
It then gives all of them their stages in one step, so an order never finds a phase half started.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.events import (
    CancelReason,
    EventKind,
    OpeningHeld,
    SystemEventCode,
    TradingState,
)
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.trading_state import (
    CLOSED_STATES,
    NO_ENTRY,
    TRADING,
    Listing,
)
from replicated_exchange.oms.state.work import OF_AN_INSTRUMENT, JobKind
from replicated_exchange.oms.trading import reports
from replicated_exchange.oms.trading.cancels import (
    expire,
    expire_in_parts,
    finish_cancels,
    start_cancel,
)
from replicated_exchange.oms.trading.end_of_day import day_is_ending
from replicated_exchange.oms.trading.market_change_stages import (
    Stage,
    StageKind,
    StageRun,
    Stages,
    is_small,
    stage,
    stage_of,
)
from replicated_exchange.oms.trading.phases import (
    awaited_cancels,
    change_state,
    change_state_by_clock,
    lets_orders_trade,
)
from replicated_exchange.oms.trading.price_protection import end_pause, start_market_hours
from replicated_exchange.oms.trading.records import finish_closing_balances, note_closing_date
from replicated_exchange.oms.trading.start_of_day import DAY_START
from replicated_exchange.oms.trading.work import finish_job

_CLOSED: Final = int(TradingState.CLOSED)
_QUEUEING: Final = (JobKind.SETTLE, JobKind.CHANGE_INSTRUMENT)
_OTHER_JOBS: Final = OF_AN_INSTRUMENT.difference(_QUEUEING)
"""The jobs of instruments that must end before trading starts, as they may leave cancels behind."""


def put(symbol: str, trading_state: int, reason: str, *, by_clock: bool = False) -> Stage:
    """The stage that puts an instrument ("": all) into a new state; held instruments go into their
    held state. Market-wide start events come first."""
    return stage(StageKind.PUT, symbol, trading_state, reason, by_clock, 0)


@stage_of(StageKind.PUT)
def _put(
    turn: StageRun, symbol: str, trading_state: int, reason: str, by_clock: bool, since_ns: int
) -> Stages:
    state = turn.state
    listings, since_ns = state.listings_of(symbol), since_ns or state.last_time_ns
    has_day = trading_state in NO_ENTRY or _day_has_started(turn, since_ns)
    if not has_day or _must_wait(turn, listings, trading_state, since_ns):
        turn.wait()
        return (stage(StageKind.PUT, symbol, trading_state, reason, by_clock, since_ns),)
    if trading_state == TRADING and not state.market_hours_started:
        open_market_hours(turn)
    kept_closed = {}
    if state.rules.waiting_actions_keep_closed:
        kept_closed = state.proposals.keeping_closed(state.last_time_ns)
    following = stage(StageKind.FOLLOW_PHASE, trading_state, reason, by_clock, bool(kept_closed))
    turn.submit_for_each(listings, (following,))
    return ()


def _day_has_started(turn: StageRun, since_ns: int) -> bool:
    """Start the next day if the last one is over. Return False while either is under way."""
    state = turn.state
    if turn.is_whole and not state.work.has(JobKind.END_DAY):
        if state.system_hours_ended or any(cancel.ends_day for cancel in state.cancels.waiting):
            turn.events += finish_cancels(state)
        turn.events += finish_job(state, JobKind.CLOSE_ACCOUNTS)
        turn.events += finish_closing_balances(state)
    if day_is_ending(state) or state.work.has(JobKind.START_DAY):
        return False
    if state.system_hours_ended:
        if not turn.is_whole and (state.work.busy or awaited_cancels(turn, since_ns)):
            return False
        turn.submit(JobKind.START_DAY, DAY_START)
    return not state.work.has(JobKind.START_DAY)


def _must_wait(
    turn: StageRun, listings: Iterable[Listing], trading_state: int, since_ns: int
) -> bool:
    """Whether a change that has waited since then would let orders trade that must go first."""
    waiting = turn.state.work.waiting
    if turn.is_whole or trading_state not in (TRADING, _CLOSED):
        return False
    awaited = awaited_cancels(turn, since_ns)
    awaited.update(symbol for kind, symbol in waiting if kind in _OTHER_JOBS)
    concerned = (each for each in listings if "" in awaited or each.symbol in awaited)
    return bool(awaited) and any(
        each.is_busy or lets_orders_trade(each, trading_state) for each in concerned
    )


def open_market_hours(turn: StageRun) -> None:
    """Start the statistics of the instruments, and the day of the circuit breakers."""
    state = turn.state
    state.market_hours_started = True
    for listing in state.listings.values():
        listing.day = listing.day.next_day()
        listing.price_before, listing.kept_before = listing.last_price, listing.kept_price
        listing.split = (1, 1)
    turn.spend(len(state.listings))
    turn.events.append(reports.system_event(SystemEventCode.START_OF_MARKET_HOURS))
    turn.events += start_market_hours(state)


@stage_of(StageKind.FOLLOW_PHASE)
def _follow_phase(
    turn: StageRun, trading_state: int, reason: str, by_clock: bool, has_actions: bool
) -> Stages:
    """An instrument with a waiting corporate action does not open, nor does one that has ended."""
    state, listing = turn.state, turn.listing
    if by_clock and trading_state == TradingState.CLOSING_AUCTION:
        end_pause(listing)
    target = listing.held or (trading_state, reason)
    if listing.symbol in state.ended and target[0] not in NO_ENTRY:
        target = int(TradingState.HALTED), ""
    if has_actions and listing.trading_state in NO_ENTRY and target[0] not in NO_ENTRY:
        number = state.proposals.keeping_closed(state.last_time_ns).get(listing.symbol)
        if number is not None:
            held = OpeningHeld(EventKind.OPENING_HELD, "", listing.symbol, number)
            turn.events.append(wire.whole(held))
            return ()
    if target == (listing.trading_state, listing.trading_reason):
        return ()
    return (change_state_by_clock if by_clock else change_state)(turn, *target)


@stage_of(StageKind.EXPIRE)
def _expire(turn: StageRun, time_ns: int) -> Stages:
    """Cancel the orders that expire by this time, and wait until they are gone."""
    state = turn.state
    if turn.is_whole:
        turn.events += expire(state, time_ns)
        return ()
    if state.expiries.is_due(time_ns):
        turn.events += expire_in_parts(state, time_ns)
    return turn.wait() if state.expiries.is_due(time_ns) else ()


def day_end(time_ns: int) -> Stages:
    """The stages of END_DAY. Orders due by `time_ns` take part in the closing auctions and then
    expire. The cancel of the day orders continues with oms.trading.end_of_day."""
    return (
        stage(StageKind.CLOSE_ALL, time_ns, 0),
        stage(StageKind.AWAIT_CLOSE),
        stage(StageKind.EXPIRE, time_ns),
        stage(StageKind.CANCEL_DAY_ORDERS),
    )


@stage_of(StageKind.CLOSE_ALL)
def _close_all(turn: StageRun, time_ns: int, since_ns: int) -> Stages:
    state = turn.state
    if state.work.has(JobKind.START_DAY):
        return turn.wait()
    since_ns = since_ns or state.last_time_ns
    if _must_wait(turn, state.listings.values(), _CLOSED, since_ns):
        turn.wait()
        return (stage(StageKind.CLOSE_ALL, time_ns, since_ns),)
    note_closing_date(state, time_ns)
    turn.submit_for_each(state.listings.values(), (stage(StageKind.CLOSE_FOR_THE_DAY),))
    return ()


@stage_of(StageKind.CLOSE_FOR_THE_DAY)
def _close_for_the_day(turn: StageRun) -> Stages:
    listing = turn.listing
    is_paused = listing.phase_ends_ns > 0
    stages = () if listing.trading_state in CLOSED_STATES else change_state(turn, _CLOSED, "")
    if is_paused or (listing.held is not None and listing.held[0] == _CLOSED):
        listing.held = None  # closed or paused for this day only; an operator's halt persists
    return stages


@stage_of(StageKind.AWAIT_CLOSE)
def _await_close(turn: StageRun) -> Stages:
    return turn.wait() if _instruments_change(turn.state) else ()


def market_is_changing(state: ExchangeState, symbol: str = "") -> bool:
    """Whether a change of an instrument ("": any) is under way, or an operator's change waits."""
    if state.work.has(JobKind.FOLLOW_OPERATORS):
        return True
    if symbol:
        return _changes(state.work.waiting.get((JobKind.CHANGE_INSTRUMENT, symbol), ()))
    if state.work.has(JobKind.START_DAY) or state.work.has(JobKind.END_DAY):
        return True
    return _instruments_change(state) or (day_is_ending(state) and not is_small(state))


def _instruments_change(state: ExchangeState) -> bool:
    jobs = state.work.waiting.items()
    return any(kind == JobKind.CHANGE_INSTRUMENT and _changes(stages) for (kind, _), stages in jobs)


def _changes(stages: Stages) -> bool:
    """Whether the stages of an instrument do more than indicate its auction."""
    return any(each[0] != StageKind.INDICATE for each in stages)


@stage_of(StageKind.CANCEL_DAY_ORDERS)
def _cancel_day_orders(turn: StageRun) -> Stages:
    if turn.state.system_hours_ended and turn.state.takes_night_orders:
        return ()  # the day is ended a second time, and the Day orders belong to the next one
    choice = {"is_for_all": True, "spares_lasting": True, "ends_day": True}
    turn.events += start_cancel(turn.state, CancelReason.EXPIRED, **choice)
    return ()
