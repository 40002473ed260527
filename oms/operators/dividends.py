"""Operator commands that correct a dividend, or withdraw its announced dates."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from replicated_exchange.oms.accounts.corporate_action_entitlements import CASH_DECIMALS
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import CommandKind, CorrectDividend
from replicated_exchange.oms.handlers import dividends as handlers
from replicated_exchange.oms.operators.declaration import WARNING, OperatorCommand
from replicated_exchange.oms.price import decimal_text
from replicated_exchange.oms.settlement_dates import date_text
from replicated_exchange.oms.state.exchange_state import ExchangeState


def _cash_text(cash: int) -> str:
    return decimal_text(cash, CASH_DECIMALS)


def _correction_text(command: CorrectDividend) -> str:
    number = command.number
    dates = {"record": command.record_date, "payment": command.payment_date}
    options = "".join(f" --{name}-date {date_text(date)}" for name, date in dates.items() if date)
    amount = "" if command.cash is None else f" {_cash_text(command.cash)}"
    options += " --force" * bool(command.force)
    return f"instruments correct-dividend {command.symbol}{amount} --number {number}{options}"


def _correction_rows(state: ExchangeState, command: CorrectDividend) -> Iterator[str]:
    old, new = handlers.old_and_new(state, command)
    for name, shown, before, after in (
        ("per share", _cash_text, old.cash, new.cash),
        ("record date", date_text, old.record_date, new.record_date),
        ("payment date", date_text, old.payment_date, new.payment_date),
    ):
        if before != after:
            former = "unknown" if shown is date_text and not before else shown(before)
            yield f"dividend of {date_text(old.date)}: {name} {former} -> {shown(after)}"
    yield from (WARNING + each for each in handlers.doubts_about(state, command))


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.CORRECT_DIVIDEND,
        handler=handlers.correct_dividend,
        survey=handlers.survey_differences,
        check=handlers.check_correction,
        text=_correction_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        rows=_correction_rows,
        subject=lambda command: (command.symbol, command.number),
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.WITHDRAW_ANNOUNCEMENT,
        handler=handlers.withdraw_announcement,
        check=handlers.check_withdrawal,
        text=lambda command: f"clearing announce {command.symbol} --withdraw",
        alone=False,
        audience=Audience.ALL_ROLES,
        is_idempotent=True,
    ),
)
