"""Halts spread from any partition, and so do the commands of home for the whole market.

Each partition keeps the latest halt that each other has set for a party, and obeys the strictest.
Home ends the halts that it knows, so a reinstatement that arrives late cannot lift a newer halt.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Final, TypeAlias, cast

from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.commands import HOME, Command, CommandKind
from replicated_exchange.oms.events import Event, TradingState
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.operators.market import state_change
from replicated_exchange.oms.operators.reach import HALT_LEVEL, LEVELS, party_of
from replicated_exchange.oms.operators.turns import follow
from replicated_exchange.oms.partitions.topics import Messages, Number
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.partitions import GIVEN, MARKET, Topic
from replicated_exchange.oms.trading import lost_history
from replicated_exchange.oms.trading.kill_switch import put_status

_STATES: Final = {level: TradingState(state) for state, level in LEVELS.items()}
_DAY_NS: Final = 86_400 * 10**9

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
    home_ns = halts[HOME][0] if halts.get(HOME) != before.get(HOME) else 0
    is_new = any(halt[1] == level and halt != before.get(number) for number, halt in halts.items())
    if name != MARKET:
        yield from _follow_status(state, name, level, may_lift=home_ns > 0)
    elif home_ns or (is_new and level >= HALT_LEVEL):
        yield from _follow_market(state, level, home_ns, halts.get(GIVEN, (home_ns,))[0])
    partitions.halts[name] = halts
    partitions.post(Topic.STOP, name)  # to its source too, which a restore may take back


def _follow_status(state: ExchangeState, name: str, level: int, *, may_lift: bool) -> list[Event]:
    party, by_firm = party_of(name)
    if level not in tuple(Status) or party.scope not in tuple(Scope):
        raise ValueError(f"{name} cannot have the status {level}")
    now = state.statuses.of(party, by_firm=by_firm)
    frozen = state.ledger.frozen if state.ledger and party.scope == Scope.ACCOUNT else {}
    is_paused = not by_firm and (party.name, "") in frozen
    if (level == now and not is_paused) or (level < now and not (may_lift or is_paused)):
        return []
    kind = CommandKind.SET_STATUS_AS_FIRM if by_firm else CommandKind.SET_STATUS
    command = int(kind), *party, level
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
    if _is_of_an_earlier_day(state, home_ns):
        if not was_halted:
            return []
        wanted = None
    lost_history.resume(state, "", wanted, given_ns)
    halted_ns = state.partitions.halted_ns
    others = [e for e in listings if not (e.is_held and halted_ns.get(e.symbol, 0) > given_ns)]
    if len(others) == len(listings):
        return follow(state, state_change("", wanted))
    # Operators have halted the rest later. An opening of all instruments leaves them halted.
    if wanted is None or was_halted:
        for listing in others:
            listing.held, listing.phase_ends_ns = None, 0
    day = state.trading_day
    if wanted is None:
        wanted = TradingState(day.phase) if day.phase is not None else TradingState.TRADING
        wanted = TradingState.CLOSED if day.phase is None and day.is_scheduled else wanted
    if wanted == TradingState.CLOSED:  # it would replace their halts
        return []
    return follow(state, state_change("", wanted)) if others else []


# --- the end of a day, a later close, a run of settlement -----------------------------------------


def _read_action(state: ExchangeState, target: int, name: str) -> _Action:
    values = state.partitions.actions[name]
    return cast(_Action, (*values, *(0, 0, (), False)[len(values) :]))


def _take_action(state: ExchangeState, source: int, name: str, action: _Action) -> Iterator[Event]:
    actions, time_ns = state.partitions.actions, action[0]
    count = {"END_DAY": 1, "SETTLE": 2, "POSTPONE_PHASES": 4}.get(name)
    if count is None or time_ns <= actions.get(name, (0,))[0]:
        return
    command: Command = int(CommandKind[name]), *action[1:count]
    if name == "SETTLE" or not _is_of_an_earlier_day(state, time_ns):
        with suppress(RefusedError):  # such as a run that this partition has made by itself
            yield from follow(state, command)
    actions[name] = action[:count]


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
ACTIONS: Final = Messages(Topic.ACTION, _Action, _read_action, _take_action, is_of_home=True)
LISTINGS: Final = Messages(Topic.LISTING, None, lambda state, target, name: None, _take_listing)
