"""The parts that the declarations of all payments share, and the command that sets their limit."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, TypeAlias

from replicated_exchange.oms.accounts.limits import HIGHEST_VALUE
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import (
    Command,
    CommandKind,
    FullAdjustCash,
    FullAdjustPositions,
    FullTransferAssets,
    SetPaymentLimit,
)
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.operators.declaration import WARNING, ByValues, OperatorCommand
from replicated_exchange.oms.operators.settings import (
    Field,
    Place,
    Setting,
    lower_limit_is_safer,
)
from replicated_exchange.oms.price import format_exactly, money_text
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.trading.payments import (
    has_same_reference,
    payment_in,
    payments_in,
    warnings_about,
)
from replicated_exchange.oms.wire import Record

Payment: TypeAlias = FullAdjustCash | FullAdjustPositions | FullTransferAssets

_OF_PAYOUTS: Final = (
    CommandKind.REVERSE_BOOKING,
    CommandKind.LEND_SHARES,
    CommandKind.BUY_IN,
    CommandKind.SELL_OUT,
    CommandKind.SETTLE,
)
_LIMIT: Final = Field("limit", lower_limit_is_safer, format_exactly)


def guards_text(command: Payment) -> str:
    reference = f" --reference {command.reference!r}" if command.reference else ""
    return reference + " --force" * bool(command.force)


def may_pay_out(command: Command) -> bool:
    """Whether the nodes refuse it while they wait for the confirmation of a loss."""
    if command[0] in _OF_PAYOUTS:
        return True
    return any(each.target or each.amount < 0 for each in payments_in(command))


def has_reference(command: Payment) -> bool:
    return bool(command.reference)


def has_reference_of(done: Payment, waiting: Record) -> bool:
    """Whether a proposal would book the reference of a payment a second time."""
    return isinstance(waiting, Payment) and has_same_reference(done, waiting)


def warning_rows(state: ExchangeState, command: Command) -> Iterator[str]:
    if state.rules.guards_payments and (payment := payment_in(command)) is not None:
        yield from (WARNING + each for each in warnings_about(state, payment, command))


def _check_limit(state: ExchangeState, command: SetPaymentLimit) -> None:
    if not 0 <= command.limit <= HIGHEST_VALUE:
        highest = format_exactly(HIGHEST_VALUE)
        raise RefusedError(f"the limit of a payment is at most {highest}, and 0 removes it")


def _set_limit(state: ExchangeState, command: SetPaymentLimit) -> list[Event]:
    state.payments.limit = command.limit
    return []


def _settings(state: ExchangeState, command: SetPaymentLimit) -> Iterator[Setting]:
    yield Setting(Place("limit"), "payments", _LIMIT, state.payments.limit)


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.SET_PAYMENT_LIMIT,
        handler=_set_limit,
        text=lambda command: f"accounts payment-limit {money_text(command.limit)}",
        alone=ByValues,
        audience=Audience.ALL_ROLES,
        check=_check_limit,
        settings=_settings,
    ),
)
