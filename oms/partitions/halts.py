"""Halts spread from any partition, and so do the commands of home for the whole market.

Each partition keeps the latest halt that each other has set for a party, and obeys the strictest.
Home ends the halts that it knows, so a reinstatement that arrives late cannot lift a newer halt.
A message has only the latest level, so the time of the latest cancel of all orders travels with it.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Final, TypeAlias, cast

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.commands import (
    HOME,
    CommandKind,
    EndDay,
    FullEndDay,
    PostponePhases,
    SetStatus,
    SetStatusAsFirm,
    Settle,
)
from replicated_exchange.oms.events import CancelReason, Event, TradingState
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.operators.market import state_change
from replicated_exchange.oms.operators.reach import EMERGENCY_LEVEL, HALT_LEVEL, LEVELS, party_of
from replicated_exchange.oms.operators.turns import follow
from replicated_exchange.oms.partitions.topics import Messages, Number
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.partitions import (
    CANCELED,
    END_DAY,
    GIVEN,
    MARKET,
    Canceled,
    Topic,
)
from replicated_exchange.oms.trading import lost_history
from replicated_exchange.oms.trading.cancels import cancel_for_everybody, continue_cancels
from replicated_exchange.oms.trading.kill_switch import put_status, sessions_of, withdraw_orders
from replicated_exchange.oms.trading.margin_calls import cancel_adding_orders
from replicated_exchange.oms.trading.work import NotNow

_STATES: Final = {level: TradingState(state) for state, level in LEVELS.items()}
_DAY_NS: Final = 86_400 * 10**9
_FIELDS: Final = {"POSTPONE_PHASES": 4, END_DAY: 1, "SETTLE": 2}
"""The actions in the order of a day, each with the length of its command."""

_Halts: TypeAlias = tuple[tuple[Number, Number, Number], ...]
"""(partition, time, level)."""
_Phases: TypeAlias = tuple[tuple[Number, Number], ...]
_Action: TypeAlias = tuple[Number, Number, _Phases, bool]
"""The time, and then as many fields as the command has."""


def _read_halts(state: ExchangeState, target: int, name: str) -> _Halts:
    return tuple((number, *halt) for number, halt in sorted(state.partitions.halts[name].items()))


def _take_halts(state: ExchangeState, source: int, name: str, theirs: _Halts) -> Iterator[Event]:
    partitions = state.partitions
    before = partitions.halts.get(name, {})
    halts = dict(before)
    for number, time_ns, level in theirs:
        known_ns, known_level = halts.get(number, (0, 0))
        if (time_ns, -level) > (known_ns, -known_level):
            halts[number] = time_ns, level
    if halts == before:
        return
    level = max(level for _, level in halts.values())
    if halts.get(CANCELED) != before.get(CANCELED) and state.rules.learns_missed_halts:
        yield from _cancel_for_ended_halt(state, name, level)
        partitions.halts[name] = before | {CANCELED: halts[CANCELED]}
    if name == MARKET and level < HALT_LEVEL and _must_defer(state):
        partitions.deferred[name, source] = theirs
        return
    home_ns = halts[HOME][0] if halts.get(HOME) != before.get(HOME) else 0
    is_new = any(halt[1] == level and halt != before.get(number) for number, halt in halts.items())
    if name != MARKET:
        yield from _follow_status(state, name, level, may_lift=home_ns > 0)
    elif home_ns or (is_new and level >= HALT_LEVEL):
        yield from _follow_market(state, level, home_ns, halts.get(GIVEN, (home_ns,))[0])
    partitions.halts[name] = halts
    partitions.post(Topic.STOP, name)  # to its source too, which a restore may take back


def _cancel_for_ended_halt(state: ExchangeState, name: str, level: int) -> list[Event]:
    """A halt that still holds cancels by itself. A partition that had it in time has no orders."""
    if name != MARKET:
        return [] if level == Status.HALTED else _cancel_orders_of(state, party_of(name)[0])
    if level == EMERGENCY_LEVEL or not any(each.open_orders for each in state.sessions.values()):
        return []
    return cancel_for_everybody(state, CancelReason.EMERGENCY_CLOSED, "")


def _cancel_orders_of(state: ExchangeState, party: Party) -> list[Event]:
    counts = withdraw_orders(state, sessions_of(state, party), "", party.account)
    return continue_cancels(state) if any(counts) else []


def _follow_status(state: ExchangeState, name: str, level: int, *, may_lift: bool) -> list[Event]:
    party, by_firm = party_of(name)
    if level not in tuple(Status) or party.scope not in tuple(Scope):
        raise ValueError(f"{name} cannot have the status {level}")
    now = state.statuses.of(party, by_firm=by_firm)
    frozen = state.ledger.frozen if state.ledger and party.scope == Scope.ACCOUNT else {}
    is_paused = not by_firm and (party.name, "") in frozen
    if (level == now and not is_paused) or (level < now and not (may_lift or is_paused)):
        return []
    command = wire.whole(
        SetStatusAsFirm(CommandKind.SET_STATUS_AS_FIRM, *party, level)
        if by_firm
        else SetStatus(CommandKind.SET_STATUS, *party, level)
    )
    return follow(state, command, lambda: put_status(state, party, level, by_firm=by_firm))


def _is_of_an_earlier_day(state: ExchangeState, time_ns: int) -> bool:
    """Whether the schedule has gone on since a command was given at home."""
    is_old = time_ns < state.dates.ends_ns - _DAY_NS
    return time_ns < state.partitions.founded_ns or (is_old and state.trading_day.is_scheduled)


def _follow_market(state: ExchangeState, level: int, home_ns: int, given_ns: int) -> list[Event]:
    wanted, listings = _STATES.get(level), state.listings.values()
    if level >= HALT_LEVEL:
        is_known = all(each.is_held and each.held and each.held[0] == wanted for each in listings)
        return [] if is_known else follow(state, state_change("", wanted))
    was_halted = state.partitions.level_of(MARKET) >= HALT_LEVEL
    is_over = home_ns < state.partitions.day_ended_ns and state.rules.learns_missed_halts
    if is_over or _is_of_an_earlier_day(state, home_ns):
        if not was_halted:
            return []
        wanted = None
    lost_history.resume(state, "", wanted, given_ns)
    halted_ns = state.partitions.halted_ns
    others = [e for e in listings if not (e.is_held and halted_ns.get(e.symbol, 0) > given_ns)]
    if len(others) == len(listings) and not is_over:
        return follow(state, state_change("", wanted))
    # Operators have halted the rest later. An opening of all instruments leaves them halted.
    if wanted is None or was_halted:
        for listing in others:
            listing.held, listing.phase_ends_ns = None, 0
    day = state.trading_day
    if wanted is None:
        wanted = TradingState(day.phase) if day.phase is not None else TradingState.TRADING
        is_closed = day.phase is None and (day.is_scheduled or is_over)
        wanted = TradingState.CLOSED if is_closed else wanted
    if wanted == TradingState.CLOSED:  # it would replace their halts
        return []
    return follow(state, state_change("", wanted)) if others else []


# --- the end of a day, a later close, a run of settlement -----------------------------------------


def _read_action(state: ExchangeState, target: int, name: str) -> _Action:
    values = state.partitions.actions[name]
    return cast(_Action, (*values, *(0, 0, (), False)[len(values) :]))


def _take_action(state: ExchangeState, source: int, name: str, action: _Action) -> Iterator[Event]:
    actions, time_ns = state.partitions.actions, action[0]
    count, ends_day = _FIELDS.get(name), name == END_DAY and state.rules.learns_missed_halts
    if count is None or time_ns <= actions.get(name, (0,))[0] or not (source == HOME or ends_day):
        return
    if _must_defer(state):
        state.partitions.deferred[name, source] = action
        return
    if ends_day:
        yield from _follow_end_of_day(state, time_ns)
    elif name == "SETTLE" or not _is_of_an_earlier_day(state, time_ns):
        with suppress(RefusedError):  # such as a run that this partition has made by itself
            yield from follow(state, wire.whole(_command_of(name, action)))
    actions[name] = action[:count]


def _command_of(name: str, action: _Action) -> EndDay | Settle | PostponePhases:
    if name == END_DAY:
        return EndDay(CommandKind.END_DAY)
    _, date, phases, awaits_gateways = action
    if name == "SETTLE":
        return Settle(CommandKind.SETTLE, date)
    return PostponePhases(CommandKind.POSTPONE_PHASES, date, phases, awaits_gateways)


def _follow_end_of_day(state: ExchangeState, ended_ns: int) -> Iterator[Event]:
    """A day that the schedule has started since goes on. One that an operator has opened since
    starts again: that opening has come first, by way of a third partition."""
    partitions, day = state.partitions, state.trading_day
    if ended_ns < partitions.founded_ns or (day.begun and ended_ns < day.phases[0][0]):
        return
    yield from follow(
        state, wire.whole(FullEndDay(CommandKind.END_DAY, ended_ns)), is_checked=False
    )
    halts = partitions.halts.get(MARKET, {})
    home_ns, level = halts.get(HOME, (0, 0))[0], partitions.level_of(MARKET)
    if home_ns > ended_ns and level < HALT_LEVEL:
        yield from _follow_market(state, level, home_ns, halts.get(GIVEN, (home_ns,))[0])


# --- what a partition that catches up follows last ------------------------------------------------


def _must_defer(state: ExchangeState) -> bool:
    return bool(state.partitions.unread or state.partitions.deferred)


def follow_deferred(state: ExchangeState) -> Iterator[Event]:
    """Follow the actions, and then the state of the market, as far as long work allows."""
    partitions, order = state.partitions, [*_FIELDS, MARKET]
    left, partitions.deferred = partitions.deferred, {}
    with suppress(NotNow):
        for name, source in sorted(left, key=lambda key: (order.index(key[0]), key[1])):
            take = _take_halts if name == MARKET else _take_action
            with suppress(RefusedError):
                yield from take(state, source, name, left[name, source])
            del left[name, source]
    partitions.deferred = left


# --- the cancels of KYC states, of removed sessions and of calls ----------------------------------


def _read_cancel(state: ExchangeState, target: int, name: str) -> int:
    return state.partitions.canceled_ns[name]


def _take_cancel(state: ExchangeState, source: int, name: str, time_ns: int) -> list[Event]:
    """The cause has canceled the orders already, unless it has ended meanwhile. A call that has
    ended leaves the orders of a partition that has traded on, because most of them are newer."""
    partitions, (orders, owner) = state.partitions, name.split(" ", 1)
    known_ns = partitions.canceled_ns.get(name, 0)
    if time_ns <= known_ns or not state.rules.learns_missed_halts:
        return []
    scope = Scope.SESSION if Canceled(orders) == Canceled.SESSION else Scope.ACCOUNT
    partitions.canceled_ns[name] = time_ns
    if orders != Canceled.ADDING:
        return _cancel_orders_of(state, Party(int(scope), owner, ""))
    account = state.ledger.accounts.get(owner) if state.ledger and partitions.returned_ns else None
    return [] if account is None else cancel_adding_orders(state, account)


# --- the partition of each instrument -------------------------------------------------------------


def _take_listing(state: ExchangeState, source: int, symbol: str, _: None) -> list[Event]:
    """If two files have given a symbol to two partitions, the lower one has it. The other keeps its
    orders from trading, and `exchange partitions check` reports it."""
    partitions = state.partitions
    is_here = symbol in state.listings
    if source < partitions.elsewhere.get(symbol, partitions.number if is_here else source + 1):
        partitions.elsewhere[symbol] = source
        if is_here:
            return put_status(state, Party(int(Scope.EVERYBODY), "", symbol), int(Status.HALTED))
    return []


HALTS: Final = Messages(Topic.STOP, _Halts, _read_halts, _take_halts)
ACTIONS: Final = Messages(Topic.ACTION, _Action, _read_action, _take_action)
CANCELS: Final = Messages(Topic.CANCEL, Number, _read_cancel, _take_cancel)
LISTINGS: Final = Messages(Topic.LISTING, None, lambda state, target, name: None, _take_listing)
