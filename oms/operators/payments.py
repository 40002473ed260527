"""The parts that the declarations of all payments share, and the command that sets their limit."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from replicated_exchange.oms.accounts.limits import HIGHEST_VALUE
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import Command, CommandKind
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.operators.declaration import WARNING, ByValues, OperatorCommand
from replicated_exchange.oms.operators.settings import Field, lower_limit_is_safer, settings_at
from replicated_exchange.oms.price import format_exactly, money_text
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.trading.payments import payment_in, reference_in, warnings_about

_LIMIT: Final = Field("limit", lower_limit_is_safer, format_exactly)


def guards_text(reference: str = "", force: bool = False) -> str:
    return (f" --reference {reference!r}" if reference else "") + " --force" * bool(force)


def has_reference(command: Command) -> bool:
    return bool(reference_in(command))


def warning_rows(state: ExchangeState, command: Command) -> Iterator[str]:
    if state.rules.guards_payments and (payment := payment_in(command)) is not None:
        yield from (WARNING + each for each in warnings_about(state, payment, command))


def _check_limit(state: ExchangeState, command: Command) -> None:
    if not 0 <= command[1] <= HIGHEST_VALUE:
        highest = format_exactly(HIGHEST_VALUE)
        raise RefusedError(f"the limit of a payment is at most {highest}, and 0 removes it")


def _set_limit(state: ExchangeState, command: Command) -> list[Event]:
    _, state.payments.limit = command
    return []


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.SET_PAYMENT_LIMIT,
        handler=_set_limit,
        text=lambda limit: f"accounts payment-limit {money_text(limit)}",
        alone=ByValues,
        audience=Audience.ALL_ROLES,
        check=_check_limit,
        settings=lambda state, _: settings_at((1,), "payments", [_LIMIT], [state.payments.limit]),
    ),
)
