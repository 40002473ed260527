"""The audit list: the actions of operators, written as the equivalent commands of `exchange`."""

from __future__ import annotations

from typing import TypedDict

from replicated_exchange.cluster.codec import GRANT, MEMBERS
from replicated_exchange.cluster.members.membership import change_text
from replicated_exchange.cluster.replication.confirmed_losses import confirmation_in
from replicated_exchange.cluster.replication.replica import Action
from replicated_exchange.gateway.operations.summaries import summary
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import ApproveChange, CommandKind, GrantRole
from replicated_exchange.oms.operators.confirmations import CONFIRMING
from replicated_exchange.oms.operators.outcomes import Outcome
from replicated_exchange.oms.operators.records import Record
from replicated_exchange.oms.operators.table import command_text


class DescribedAction(TypedDict):
    """A row of the audit list, without its time."""

    operator: str
    certificate: str
    added_by: str | None
    action: str
    summary: str
    details: list[str]
    reason: str
    outcome: str | None
    problem: str | None
    change: int | None
    proposed_by: str | None
    approved_by: str | None
    notes: list[str]


def described(action: Action) -> DescribedAction:
    """An action without its time. `outcome` is None if the release that applied it kept none."""
    record = Record(*action.record)
    command = action.command
    kind = command[0]
    if kind == GRANT:  # the cluster's own command, which has the fields of GrantRole
        command = wire.read(GrantRole, command)._replace(kind=CommandKind.GRANT_ROLE)
    is_approved = (
        kind == CommandKind.APPROVE_CHANGE
        and record.has_ended
        and wire.read(ApproveChange, command).is_approved
    )
    reason = action.reason
    if action.command == CONFIRMING and (confirmed := confirmation_in(reason)):
        gap, reason = confirmed
        record = record._replace(text=f"confirm-restore (events after {gap.kept})")
    text = record.text or (change_text if kind == MEMBERS else command_text)(command)
    return {
        "operator": action.operator,
        "certificate": action.certificate,
        "added_by": record.added_by or None,
        "action": text,
        "summary": summary(text, record.details, command),
        "details": list(record.details),
        "reason": reason,
        "outcome": record.outcome or None,
        "problem": record.problem or None,
        "change": record.change or None,
        "proposed_by": record.proposed_by or None,
        "approved_by": action.operator if is_approved else None,
        "notes": list(record.notes),
    }


def outcome_text(row: DescribedAction) -> str:
    """The outcome of a described action, with the persons who agreed to it."""
    text = row["outcome"] or ""
    if text == Outcome.PROPOSED:
        return f"proposed as change {row['change']}"
    if row["proposed_by"]:
        approved = f", approved by {row['approved_by']}" if row["approved_by"] else ""
        text += f" (proposed by {row['proposed_by']}{approved})"
    return "; ".join([f"{text}: {row['problem']}" if row["problem"] else text, *row["notes"]])
