"""The first commands of a new exchange."""

from __future__ import annotations

from typing import Any

from oms.commands import (
    Command,
    CommandKind,
    LoadReferenceData,
    SetApprovals,
    SetProtection,
    SetTradingState,
    StartLedger,
)
from oms.events import TradingState


def first_commands(
    reference_data: tuple[tuple[tuple[Any, ...], ...], ...],
    protection: tuple[Any, ...] = (),
    opening_state: int | None = TradingState.TRADING,
    ledger: StartLedger | None = None,
    approvals: int = 1,
) -> tuple[Command, ...]:
    """The first commands in the log. `reference_data`: (instruments, accounts, sessions).
    `protection`: (rules, instruments), () for none. `opening_state`: the TradingState of every
    instrument; None leaves them CLOSED. `ledger`: None if cash and positions are not tracked.
    `approvals`: the number of operators that a change which adds risk requires."""
    commands: list[Command] = [LoadReferenceData(CommandKind.LOAD_REFERENCE_DATA, *reference_data)]
    if ledger is not None:
        commands.append(ledger)
    if approvals > 1:
        commands.append(SetApprovals(CommandKind.SET_APPROVALS, approvals))
    if protection:
        commands.append(SetProtection(CommandKind.SET_PROTECTION, *protection))
    if opening_state is not None:
        commands.append(SetTradingState(CommandKind.SET_TRADING_STATE, "", int(opening_state), ""))
    return tuple(commands)
