"""Operator commands for limits, statuses and the protection of quotes."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from replicated_exchange.oms.accounts.limits import (
    IN_MONEY,
    NO_LIMITS,
    BreachAction,
    Limits,
    Scope,
    Setter,
    Status,
)
from replicated_exchange.oms.accounts.quote_guard import QuoteRules
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import (
    Command,
    CommandKind,
    ProtectQuotes,
    SetLimits,
    SetStatus,
)
from replicated_exchange.oms.handlers import accounts
from replicated_exchange.oms.handlers.accounts import RefusedError, find
from replicated_exchange.oms.operators.accounts import account_of, ledger_of
from replicated_exchange.oms.operators.declaration import ByValues, OperatorCommand, Sender
from replicated_exchange.oms.operators.settings import (
    Field,
    Place,
    Setting,
    higher_is_safer,
    item_settings,
    lower_limit_is_safer,
    options_text,
)
from replicated_exchange.oms.price import format_exactly
from replicated_exchange.oms.state.exchange_state import ExchangeState

_MILLISECOND_NS: Final = 1_000_000
_SETTERS: Final = {int(each): each.name.lower().replace("_", "-") for each in Setter}
_ACTIONS: Final = {0: "warn"} | {int(each): each.name.lower() for each in BreachAction}
_STATUSES: Final = {int(each): each.name.lower() for each in Status}


def limits_change(setter: Setter, scope: Scope, name: str, new: Mapping[str, int]) -> Command:
    """Build the command that sets the named limits and leaves all others."""
    values = tuple(new.get(limit) for limit in Limits._fields)
    return SetLimits(CommandKind.SET_LIMITS, int(setter), int(scope), name, values)


def _limit_field(name: str) -> Field:
    if name == "breach_action":
        return Field(
            name,
            lambda old, new: max(new, BreachAction.WARN) >= old,
            lambda action: _ACTIONS.get(action, str(action)),
        )
    shown = format_exactly if name in IN_MONEY else str
    return Field(name, lower_limit_is_safer, lambda limit: shown(limit) if limit else "none")


_LIMITS: Final = tuple(map(_limit_field, Limits._fields))
_STATUS: Final = Field("status", higher_is_safer, lambda status: _STATUSES.get(status, str(status)))


def _limits(state: ExchangeState, command: SetLimits) -> Iterator[Setting]:
    scope = command.scope
    ledger = ledger_of(state)
    if command.setter not in _SETTERS or len(command.limits) > len(_LIMITS):
        raise RefusedError("the limits come from a program of another release")
    if scope not in (Scope.FIRM, Scope.ACCOUNT):
        raise RefusedError("limits are for a firm or for an account")
    whose = Scope(scope).name.lower()
    find(whose, command.name, ledger.sums_of(scope))
    now = ledger.limits.get((scope, command.name), {}).get(command.setter, NO_LIMITS)
    subject = f"{whose} {command.name}, as set by the {_SETTERS[command.setter].replace('-', ' ')}"
    return item_settings(
        "limits", subject, _LIMITS[: len(command.limits)], now[: len(command.limits)]
    )


def _limits_text(command: SetLimits) -> str:
    firm = " --firm" if command.scope == Scope.FIRM else ""
    by = "" if command.setter == Setter.EXCHANGE else f" --as {_SETTERS[command.setter]}"
    values = command.limits
    if None not in values:  # a command that names all limits shows those that exist
        values = tuple(value or None for value in values)
    return f"risk set {command.name}{firm}{by}{options_text(_LIMITS, values)}"


def _status(state: ExchangeState, command: SetStatus) -> Iterator[Setting]:
    if command.status not in (None, *Status) or command.scope not in tuple(Scope):
        raise RefusedError(f"scope {command.scope} and status {command.status} do not exist")
    party = Party(command.scope, command.name, command.symbol)
    yield Setting(Place("status"), party.describe(), _STATUS, state.statuses.of(party))


def _status_text(command: SetStatus) -> str:
    whom = f"{Scope(command.scope).name.lower()} {command.name}".strip()
    where = f" --symbol {command.symbol}" if command.symbol else ""
    return f"kill-switch --{whom}{where} --status {_STATUS.shown(command.status)}"


def is_as_strict(old: Sequence[int], new: Sequence[int]) -> bool:
    """Whether a market maker may trade no more in a window than before, and not quote sooner."""
    if not old or len(new) != len(old):
        return not old
    before, after = QuoteRules(*old), QuoteRules(*new)
    limits = (
        (before.max_quantity, after.max_quantity),
        (before.max_value, after.max_value),
        (after.frozen_ns, before.frozen_ns),  # a pause of 0 has no end
    )
    is_higher = any(was > 0 and (now == 0 or now > was) for was, now in limits)
    return not is_higher and after.window_ns >= before.window_ns


def _quote_options(rules: Sequence[int] | int) -> str:
    if isinstance(rules, int) or len(rules) != len(QuoteRules._fields):
        return ""
    window_ns, shares, value, pause_ns = rules
    return (
        f"--window-ms {window_ns // _MILLISECOND_NS} --shares {shares} "
        f"--value {format_exactly(value)} --pause-ms {pause_ns // _MILLISECOND_NS}"
    )


_QUOTES: Final = Field("quote_protection", is_as_strict, lambda now: _quote_options(now) or "none")


def _quote_protection(state: ExchangeState, command: ProtectQuotes) -> Iterator[Setting]:
    guard = account_of(state, command.account).quotes.get(command.symbol)
    subject = Party(int(Scope.ACCOUNT), command.account, command.symbol).describe()
    yield Setting(Place("rules"), subject, _QUOTES, () if guard is None else tuple(guard.rules))


def _quotes_text(command: ProtectQuotes) -> str:
    where = f" --symbol {command.symbol}" if command.symbol else ""
    return f"risk protect-quotes {command.account}{where} {_quote_options(command.rules)}".strip()


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.SET_LIMITS,
        handler=accounts.set_limits,
        text=_limits_text,
        alone=ByValues,
        audience=Audience.ALL_ROLES,
        senders=Sender.VERBS | Sender.PAGE,
        settings=_limits,
    ),
    OperatorCommand(
        kind=CommandKind.SET_STATUS,
        handler=accounts.set_status,
        text=_status_text,
        alone=ByValues,
        audience=Audience.ALL_ROLES,
        senders=Sender.VERBS | Sender.PAGE,
        settings=_status,
    ),
    OperatorCommand(
        kind=CommandKind.PROTECT_QUOTES,
        handler=accounts.protect_quotes,
        text=_quotes_text,
        alone=ByValues,
        audience=Audience.ALL_ROLES,
        settings=_quote_protection,
    ),
)
