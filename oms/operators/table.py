"""The table of all operator commands."""

from __future__ import annotations

from typing import Any, Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import ApproveChange, Command, CommandKind
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.operators import (
    accounts,
    approvals,
    bookings,
    cases,
    clearing,
    competition,
    corporate_actions,
    dividends,
    fair_access,
    faults,
    fees,
    firms,
    freezes,
    identifiers,
    indices,
    kyc,
    limits,
    lost_payments,
    margin,
    market,
    marks,
    midpoint_book,
    nodes,
    paper_accounts,
    partitions,
    payments,
    quarantine,
    recorded_payments,
    reference_data,
    roles,
    routing,
    signup,
    surveillance,
    users,
)
from replicated_exchange.oms.operators.declaration import UNPRINTABLE, OperatorCommand, Sender
from replicated_exchange.oms.operators.reach import REACHES
from replicated_exchange.oms.state.exchange_state import ExchangeState


def _approve_change(state: ExchangeState, command: ApproveChange) -> list[Event]:
    return approvals.approve_change(DECLARED, state, command)


def _approval_text(command: ApproveChange) -> str:
    return f"approvals {'approve' if command.is_approved else 'reject'} {command.number}"


_COMMANDS: Final[tuple[OperatorCommand[Any], ...]] = (
    *accounts.COMMANDS,
    *clearing.COMMANDS,
    *freezes.COMMANDS,
    *competition.COMMANDS,
    *corporate_actions.COMMANDS,
    *dividends.COMMANDS,
    *fair_access.COMMANDS,
    *faults.COMMANDS,
    *fees.COMMANDS,
    *firms.COMMANDS,
    *identifiers.COMMANDS,
    *indices.COMMANDS,
    *kyc.COMMANDS,
    *limits.COMMANDS,
    *lost_payments.COMMANDS,
    *recorded_payments.COMMANDS,
    *margin.COMMANDS,
    *market.COMMANDS,
    *marks.COMMANDS,
    *midpoint_book.COMMANDS,
    *nodes.COMMANDS,
    *paper_accounts.COMMANDS,
    *partitions.COMMANDS,
    *payments.COMMANDS,
    *quarantine.COMMANDS,
    *reference_data.COMMANDS,
    *roles.COMMANDS,
    *routing.COMMANDS,
    *signup.COMMANDS,
    *surveillance.COMMANDS,
    *cases.COMMANDS,
    *bookings.COMMANDS,
    *users.COMMANDS,
    *approvals.COMMANDS,
    OperatorCommand(
        kind=CommandKind.APPROVE_CHANGE,
        handler=_approve_change,
        text=_approval_text,
        alone=True,
        audience=Audience.STAFF,  # and that of the proposal, while the audit trail has it
        senders=Sender.VERBS | Sender.PAGE,
    ),
)
DECLARED: Final[dict[int, OperatorCommand[Any]]] = {int(each.kind): each for each in _COMMANDS}
"""By kind. The state machine, the roles, the lists of proposals and the audit list read it."""
assert len(DECLARED) == len(_COMMANDS), "an operator command is declared twice"
assert DECLARED.keys() == REACHES.keys(), "each operator command needs a reach"


def audience_of(command: Command) -> Audience:
    """The roles that may read a command. One of a later release is for compliance only."""
    declared = DECLARED.get(command[0])
    if declared is None:
        return Audience.COMPLIANCE
    if callable(declared.audience):
        return declared.audience(wire.read_command(command))
    return declared.audience


def command_text(command: Command) -> str:
    """Format an operator command as it is typed. A command that no verb can give, such as one with
    an unknown status, is shown by the name of its kind. Tables may be replaced by their lengths."""
    declared = DECLARED[command[0]]
    try:
        return declared.text(wire.read_command(command))
    except UNPRINTABLE:
        return declared.kind.name.lower().replace("_", " ")
