"""Operator commands that correct a dividend, or withdraw its announced dates."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from replicated_exchange.oms.accounts.corporate_action_entitlements import CASH_DECIMALS
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import Command, CommandKind
from replicated_exchange.oms.handlers import dividends as handlers
from replicated_exchange.oms.operators.declaration import WARNING, OperatorCommand
from replicated_exchange.oms.price import decimal_text
from replicated_exchange.oms.settlement_dates import date_text
from replicated_exchange.oms.state.exchange_state import ExchangeState


def _cash_text(cash: int) -> str:
    return decimal_text(cash, CASH_DECIMALS)


def _correction_text(
    symbol: str, number: int, cash: int | None, record_date: int, payment_date: int, force: bool
) -> str:
    dates = {"record": record_date, "payment": payment_date}
    options = "".join(f" --{name}-date {date_text(date)}" for name, date in dates.items() if date)
    amount = "" if cash is None else f" {_cash_text(cash)}"
    options += " --force" * bool(force)
    return f"instruments correct-dividend {symbol}{amount} --number {number}{options}"


def _correction_rows(state: ExchangeState, command: Command) -> Iterator[str]:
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
        overtakes=lambda done, waiting: tuple(waiting[:3]) == tuple(done[:3]),
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.WITHDRAW_ANNOUNCEMENT,
        handler=handlers.withdraw_announcement,
        check=handlers.check_withdrawal,
        text=lambda symbol: f"clearing announce {symbol} --withdraw",
        alone=False,
        audience=Audience.ALL_ROLES,
        is_idempotent=True,
    ),
)
