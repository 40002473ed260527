"""Operator commands for the cash, shares and types of accounts."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from replicated_exchange.oms.accounts.ledger import AccountState, Ledger
from replicated_exchange.oms.accounts.limits import HIGHEST_VALUE, AccountType
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import Command, CommandKind
from replicated_exchange.oms.handlers import accounts as handlers
from replicated_exchange.oms.handlers.accounts import NOT_COUNTED, RefusedError, find
from replicated_exchange.oms.operators.clearing import is_correction_of
from replicated_exchange.oms.operators.declaration import ByValues, OperatorCommand, Sender
from replicated_exchange.oms.operators.margin_effects import (
    effect_lines,
    liquidates_at_once,
    survey_margins,
)
from replicated_exchange.oms.operators.payments import guards_text, has_reference, warning_rows
from replicated_exchange.oms.operators.payout_survey import after_survey, survey_payouts
from replicated_exchange.oms.operators.settings import (
    Field,
    Setting,
    lower_is_safer,
    row_settings,
    table_text,
)
from replicated_exchange.oms.price import format_exactly, money_text
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.trading.payments import has_same_reference

_TYPES: Final = {int(each): each.name.lower() for each in AccountType}


def type_text(account_type: int) -> str:
    return _TYPES.get(account_type, str(account_type))


_TYPE: Final = Field("type", lower_is_safer, type_text)
"""A cash account may do less than a margin account, and that less than a house account."""
_LOCATED: Final = Field("located", lower_is_safer)


def ledger_of(state: ExchangeState) -> Ledger:
    """Return the ledger, or refuse the command."""
    if state.ledger is None:
        raise RefusedError(NOT_COUNTED)
    return state.ledger


def account_of(state: ExchangeState, name: str) -> AccountState:
    """Return an account of the ledger, or refuse the command."""
    return find("account", name, ledger_of(state).accounts)


def funds_text(name: str, account_type: int, cash: int) -> str:
    return f"account {name}: type {type_text(account_type)}, cash {format_exactly(cash)}"


def _check_start(state: ExchangeState, command: Command) -> None:
    if state.ledger is not None:
        raise RefusedError("this exchange counts cash and positions already")
    for name, account_type, cash in command[2]:
        if account_type not in _TYPES or abs(cash) > HIGHEST_VALUE:
            raise RefusedError(f"account {name}: type {account_type} or its cash is out of range")
        if name not in state.accounts:
            raise RefusedError(
                f"the exchange has no account {name}: `exchange config apply` adds it"
            )
    if state.rules.guards_payments and abs(sum(row[2] for row in command[2])) > HIGHEST_VALUE:
        most = format_exactly(HIGHEST_VALUE)
        raise RefusedError(f"the ledger cannot hold more than {most} in all accounts: lower `cash`")


def _payment_text(account: str, amount: int, *guards: Any) -> str:
    verb = "deposit" if amount > 0 else "withdraw"
    return f"accounts {verb} {account} {money_text(abs(amount))}{guards_text(*guards)}"


def _import_text(rows: Any, reference: str = "", *others: Any) -> str:
    guards = guards_text(reference, *others[2:])
    return table_text("accounts import-positions", rows, _position_text) + guards


def _position_text(account: str, symbol: str, quantity: int, cost: int) -> str:
    return f"{account} {quantity:,} {symbol} at a cost of {format_exactly(cost)}"


def _types(state: ExchangeState, command: Command) -> Iterator[Setting]:
    return row_settings(
        command, "account", [_TYPE], lambda name: [account_of(state, name).account_type]
    )


def _located(state: ExchangeState, command: Command) -> Iterator[Setting]:
    _, name, symbol, _ = command
    position = account_of(state, name).positions.get(symbol)
    find("instrument", symbol, state.listings)
    now = 0 if position is None else position.located
    yield Setting((3,), f"account {name} in {symbol}", _LOCATED, now)


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.START_LEDGER,
        handler=handlers.start_ledger,
        text=lambda revalue_ns, accounts: "risk start",
        alone=False,
        audience=Audience.ALL_ROLES,
        check=_check_start,
        rows=lambda state, command: (funds_text(*row) for row in command[2]),
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.SET_ACCOUNT_TYPES,
        handler=handlers.set_account_types,
        text=lambda rows: table_text(
            "accounts type", rows, lambda name, kind: f"{name} {type_text(kind)}"
        ),
        alone=ByValues,
        audience=Audience.ALL_ROLES,
        makes_trades=liquidates_at_once,
        survey=survey_margins,
        effects=effect_lines,
        settings=_types,
    ),
    OperatorCommand(
        kind=CommandKind.ADJUST_CASH,
        handler=handlers.adjust_cash,
        text=_payment_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        senders=Sender.VERBS | Sender.PAGE,
        survey=survey_payouts,
        check=after_survey(handlers.check_payment),
        rows=warning_rows,
        overtakes=lambda done, waiting: (
            has_same_reference(done, waiting) or is_correction_of(waiting, [(done[1], "")])
        ),
        is_idempotent=has_reference,
    ),
    OperatorCommand(
        kind=CommandKind.ADJUST_POSITIONS,
        handler=handlers.adjust_positions,
        text=_import_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        survey=survey_payouts,
        check=after_survey(handlers.check_import),
        rows=lambda state, command: (_position_text(*row) for row in command[1]),
        overtakes=lambda done, waiting: (
            has_same_reference(done, waiting)
            or is_correction_of(waiting, ((name, symbol) for name, symbol, *_ in done[1]))
        ),
        is_idempotent=has_reference,
    ),
    OperatorCommand(
        kind=CommandKind.LOCATE_SHARES,
        handler=handlers.locate_shares,
        text=lambda account, symbol, shares: f"accounts locate {account} {symbol} {shares}",
        alone=ByValues,
        audience=Audience.ALL_ROLES,
        settings=_located,
    ),
)
