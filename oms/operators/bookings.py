"""Operator commands for transfers, reversals and the block on payouts."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import (
    BlockPayouts,
    CommandKind,
    FullTransferAssets,
    ReverseBooking,
)
from replicated_exchange.oms.handlers import bookings
from replicated_exchange.oms.operators.clearing import is_correction_of, movement_text
from replicated_exchange.oms.operators.declaration import OperatorCommand
from replicated_exchange.oms.operators.payments import (
    guards_text,
    has_reference,
    has_reference_of,
    warning_rows,
)
from replicated_exchange.oms.operators.payout_survey import after_survey, survey_payouts
from replicated_exchange.oms.price import money_text
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.wire import Record


def _note_text(note: str) -> str:
    return f" --note {note!r}" if note else ""


def _transfer_text(command: FullTransferAssets) -> str:
    if command.symbol:
        moved = f"--shares {command.quantity} {command.symbol}"
    else:
        moved = f"--cash {money_text(command.amount)}"
    options = f"{moved}{_note_text(command.note)}{guards_text(command)}"
    return f"accounts transfer {command.source} {command.target} {options}"


def _transfer_overtakes(done: FullTransferAssets, waiting: Record) -> bool:
    balances = [(done.source, done.symbol), (done.target, done.symbol)]
    return has_reference_of(done, waiting) or is_correction_of(waiting, balances)


def _reversed_rows(state: ExchangeState, command: ReverseBooking) -> Iterator[str]:
    booking = state.bookings.reversible.get(command.number)
    for number in () if booking is None else sorted({booking.number, booking.other_half} - {0}):
        half = state.bookings.reversible[number]
        moved = -half.quantity if half.symbol else -half.amount
        yield f"booking {number}: {movement_text(half.account, half.symbol, moved)}"


def _block_text(command: BlockPayouts) -> str:
    account = command.account
    is_blocked = command.is_blocked
    note = command.note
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
        warnings=warning_rows,
        overtakes=_transfer_overtakes,
        is_idempotent=has_reference,
    ),
    OperatorCommand(
        kind=CommandKind.REVERSE_BOOKING,
        handler=bookings.reverse_booking,
        text=lambda command: (
            f"accounts reverse {command.number}{' --force' if command.force else ''}"
        ),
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
        alone=lambda _, command: bool(command.is_blocked),
        audience=Audience.STAFF,
        check=bookings.check_block,
        subject=lambda command: command.account,
        is_idempotent=True,
    ),
)
