"""Operator commands for trading states, the trading day and price protection."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import (
    Command,
    CommandKind,
    FullEndDay,
    PostponePhases,
    ResumeTrading,
    SetProtection,
    SetTradingState,
)
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.events.codes import DELISTING_REASON, EMERGENCY_REASON, HALT_REASON
from replicated_exchange.oms.handlers import market, midnight
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.operators.declaration import OperatorCommand, Sender, is_same_kind
from replicated_exchange.oms.operators.outcomes import held_text
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.price_protection_rules import (
    InstrumentProtection,
    ProtectionRules,
    protection_problems,
)
from replicated_exchange.oms.wire import Record

STATE_VERBS: Final = {
    TradingState.TRADING: "open",
    TradingState.HALTED: "halt",
    TradingState.CLOSED: "close",
    TradingState.PRE_OPEN: "pre-open",
    TradingState.OPENING_AUCTION: "opening-auction",
    TradingState.AUCTION_CALL: "auction",
    TradingState.CLOSING_AUCTION: "closing-auction",
    TradingState.EMERGENCY_CLOSED: "emergency-close",
}
"""`exchange market VERB` puts instruments into a state."""
_HALTS: Final[dict[int, str]] = {
    TradingState.HALTED: HALT_REASON,
    TradingState.EMERGENCY_CLOSED: EMERGENCY_REASON,
}
"""The states that last until an operator ends them, and their reasons in the feed."""
_STOPS: Final = (*_HALTS, TradingState.CLOSED)

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_CLOCKS_APART_NS: Final = 10 * 10**9
_UNPROTECTED: Final = (0, 0, 0)


def state_change(symbol: str, trading_state: TradingState | None) -> Command:
    """Build the command that sets the state of an instrument, or of all (""). None resumes."""
    if trading_state is None:
        return ResumeTrading(CommandKind.RESUME_TRADING, symbol, "")
    reason = _HALTS.get(trading_state, "")
    return SetTradingState(CommandKind.SET_TRADING_STATE, symbol, int(trading_state), reason)


def _state_text(command: SetTradingState) -> str:
    if command.reason == DELISTING_REASON:
        return f"instruments delist {command.symbol}"
    return f"market {STATE_VERBS[TradingState(command.trading_state)]} {command.symbol}".strip()


def _check_state_change(state: ExchangeState, command: SetTradingState | ResumeTrading) -> None:
    symbol = command.symbol
    trading_state = command.trading_state if isinstance(command, SetTradingState) else None
    if symbol and symbol not in state.listings:
        raise RefusedError(
            f"the exchange does not list {symbol}: `exchange config apply` adds new instruments "
            "from exchange.toml"
        )
    if trading_state is not None and trading_state not in STATE_VERBS:
        raise RefusedError(f"there is no trading state {trading_state}")
    if symbol in state.ended and trading_state not in _STOPS:
        raise RefusedError(
            f"{symbol} has ended: it is delisted, merged or expired. To list it again, type "
            f"`exchange risk kill-switch --everybody --symbol {symbol} --status active` first"
        )
    number = state.proposals.keeping_closed(state.last_time_ns).get(symbol)
    if number and trading_state not in _STOPS and state.listings[symbol].trading_state in _STOPS:
        raise RefusedError(held_text(symbol, number))


def _only_stops(state: ExchangeState, command: SetTradingState) -> bool:
    """A close is no mere stop if it makes the closing auction trade, or if it replaces a halt,
    because a close ends with the day."""
    if command.trading_state != TradingState.CLOSED:
        return command.trading_state in _HALTS
    return not any(
        each.trading_state in (*_HALTS, TradingState.CLOSING_AUCTION)
        or (each.held is not None and each.held[0] in _HALTS)
        for each in state.listings_of(command.symbol)
    )


def _stop_overtakes(done: SetTradingState, waiting: Record) -> bool:
    """A stop drops the waiting changes of state that include one of its instruments."""
    if done.trading_state not in _STOPS or not isinstance(waiting, SetTradingState | ResumeTrading):
        return False
    return not done.symbol or waiting.symbol in ("", done.symbol)


def _check_end(state: ExchangeState, command: FullEndDay) -> None:
    """A time in the future would hide the ends of later days."""
    latest_ns = state.last_time_ns + _CLOCKS_APART_NS if state.partitions.peers else 0
    if not 0 <= command.ended_ns <= latest_ns:
        raise RefusedError(
            "no other partition can have ended its day at that time: compare their clocks"
        )


def _check_postponement(state: ExchangeState, command: PostponePhases) -> None:
    date = command.date
    day = state.trading_day
    if not state.operator:
        return  # the leader's command may be repeated or arrive late
    if date != day.date or not day.is_scheduled:
        raise RefusedError(f"day {date} is not running: `exchange market status` shows the day")
    for number, _ in command.phases:
        if not day.begun <= number < len(day.phases):
            raise RefusedError(f"phase {number} of the day has started or does not exist")
    if all(begins_ns <= day.begins_ns[number] for number, begins_ns in command.phases):
        raise RefusedError("the day ends at that time or later already")


def _postponed_phases(state: ExchangeState, command: PostponePhases) -> Iterator[str]:
    day = state.trading_day
    for number, begins_ns in command.phases:
        is_known = command.date == day.date and 0 <= number < len(day.phases)
        name = STATE_VERBS[TradingState(day.phases[number][1])] if is_known else f"phase {number}"
        begins = _EPOCH + timedelta(seconds=begins_ns // 10**9)
        yield f"day {command.date}: {name} at {begins.isoformat()}"


def _check_protection(state: ExchangeState, command: SetProtection) -> None:
    if problems := protection_problems(command.rules, command.instruments):
        raise RefusedError("; ".join(problems))


def _protection_changes(state: ExchangeState, command: SetProtection) -> Iterator[str]:
    yield from _differences("protection", state.protection, ProtectionRules(*command.rules))
    wanted = {row[0]: row[1:] for row in command.instruments}
    for symbol, listing in state.listings.items():
        has = listing.protection
        bands = (0, 0) if has is None else (has.luld_bps, has.volatility_bps)
        old, new = (*bands, listing.index_weight), wanted.get(symbol, _UNPROTECTED)
        if old != new:
            rules = (InstrumentProtection(symbol, *each) for each in (old, new))
            yield from _differences(f"instrument {symbol}", *rules)


def _differences(subject: str, old: Any, new: Any) -> Iterator[str]:
    for name, before, after in zip(old._fields, old, new, strict=True):
        if before != after:
            yield f"{subject}: {name} {before} -> {after}"


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.SET_TRADING_STATE,
        handler=market.set_trading_state,
        text=_state_text,
        alone=_only_stops,
        audience=Audience.ALL_ROLES,
        senders=Sender.VERBS | Sender.PAGE,
        check=_check_state_change,
        overtakes=_stop_overtakes,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.RESUME_TRADING,
        handler=market.resume_trading,
        text=lambda command: f"market resume {command.symbol}".strip(),
        alone=False,
        audience=Audience.ALL_ROLES,
        senders=Sender.VERBS | Sender.PAGE,
        check=_check_state_change,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.END_DAY,
        handler=market.end_day,
        text=lambda command: "market end-day",
        alone=False,
        audience=Audience.ALL_ROLES,
        check=_check_end,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.SET_TIME_ZONE,
        handler=midnight.set_time_zone,
        text=lambda command: f"market time-zone {command.zone}",
        alone=False,
        audience=Audience.ALL_ROLES,
        check=midnight.check_time_zone,
        overtakes=is_same_kind,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.POSTPONE_PHASES,
        handler=market.postpone_phases,
        text=lambda command: "market postpone-close",
        alone=False,
        audience=Audience.ALL_ROLES,
        senders=Sender.VERBS | Sender.LEADER,
        check=_check_postponement,
        rows=_postponed_phases,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.SET_PROTECTION,
        handler=market.set_protection,
        text=lambda command: "market protect",
        alone=False,
        audience=Audience.ALL_ROLES,
        check=_check_protection,
        rows=_protection_changes,
        overtakes=is_same_kind,
        is_idempotent=True,
    ),
)
