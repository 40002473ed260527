"""Operator commands for transfers, reversals and the block on payouts."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import Command, CommandKind
from replicated_exchange.oms.handlers import bookings
from replicated_exchange.oms.operators.clearing import is_correction_of, movement_text
from replicated_exchange.oms.operators.declaration import OperatorCommand
from replicated_exchange.oms.operators.payments import guards_text, has_reference, warning_rows
from replicated_exchange.oms.operators.payout_survey import after_survey, survey_payouts
from replicated_exchange.oms.price import money_text
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.trading.payments import has_same_reference


def _note_text(note: str) -> str:
    return f" --note {note!r}" if note else ""


def _transfer_text(
    source: str, target: str, amount: int, symbol: str, quantity: int, note: str, *guards: Any
) -> str:
    moved = f"--shares {quantity} {symbol}" if symbol else f"--cash {money_text(amount)}"
    return f"accounts transfer {source} {target} {moved}{_note_text(note)}{guards_text(*guards)}"


def _reversed_rows(state: ExchangeState, command: Command) -> Iterator[str]:
    booking = state.bookings.reversible.get(command[1])
    for number in () if booking is None else sorted({booking.number, booking.other_half} - {0}):
        half = state.bookings.reversible[number]
        moved = -half.quantity if half.symbol else -half.amount
        yield f"booking {number}: {movement_text(half.account, half.symbol, moved)}"


def _block_text(account: str, is_blocked: bool, note: str) -> str:
    return f"accounts {'block' if is_blocked else 'allow'}-payouts {account}{_note_text(note)}"


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.TRANSFER_ASSETS,
        handler=bookings.transfer_assets,
        text=_transfer_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        survey=survey_payouts,
        check=after_survey(bookings.check_transfer),
        rows=warning_rows,
        overtakes=lambda done, waiting: (
            has_same_reference(done, waiting)
            or is_correction_of(waiting, ((account, done[4]) for account in done[1:3]))
        ),
        is_idempotent=has_reference,
    ),
    OperatorCommand(
        kind=CommandKind.REVERSE_BOOKING,
        handler=bookings.reverse_booking,
        text=lambda number, force: f"accounts reverse {number}{' --force' if force else ''}",
        alone=False,
        audience=Audience.ALL_ROLES,
        survey=survey_payouts,
        check=after_survey(bookings.check_reversal),
        rows=_reversed_rows,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.BLOCK_PAYOUTS,
        handler=bookings.block_payouts,
        text=_block_text,
        alone=lambda state, command: bool(command[2]),
        audience=Audience.STAFF,
        check=bookings.check_block,
        overtakes=lambda command, waiting: tuple(waiting[:2]) == tuple(command[:2]),
        is_idempotent=True,
    ),
)
