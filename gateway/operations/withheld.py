"""The commands about surveillance that a role may not read in the audit trail and among the changes
that wait. A closing names an alert, and the other commands show how to avoid one. Operators read
those others, because they approve them. Every role sees who has acted, and when."""

from __future__ import annotations

from typing import Any, Final

from gateway.operations.summaries import summary
from oms.events.users import UserRole
from oms.operators.surveillance import CLOSE

_VERB: Final = "alerts "
_WITHHELD: Final = "(for compliance only)"


def action_for(role: int, action: dict[str, Any]) -> dict[str, Any]:
    """A row of the audit trail as this role may see it."""
    is_answer = action["action"].startswith("approvals ") and action["details"]
    command = action["details"][0] if is_answer else action["action"]
    if not _is_withheld(role, command):
        return action
    text = action["action"] if is_answer else _without_values(command)
    details = [_without_values(command)] if is_answer else []
    return action | {
        "action": text,
        "summary": summary(text, details),
        "details": details,
        "reason": "",
        "outcomeText": action["outcome"] or "",  # a refusal may quote the values
    }


def proposal_for(role: int, proposal: dict[str, Any]) -> dict[str, Any]:
    """A change that waits, as this role may see it."""
    if not _is_withheld(role, proposal["command"]):
        return proposal
    return proposal | {"command": _without_values(proposal["command"]), "details": [], "reason": ""}


def proposals_for(role: int, proposals: dict[str, Any]) -> dict[str, Any]:
    """The same for the nodes' list of all changes that wait."""
    return proposals | {"waiting": [proposal_for(role, each) for each in proposals["waiting"]]}


def _is_withheld(role: int, command: str) -> bool:
    if role == UserRole.COMPLIANCE:
        return False
    return command.startswith(_VERB + CLOSE if role == UserRole.OPERATOR else _VERB)


def _without_values(command: str) -> str:
    return " ".join([*command.split(" ")[:2], _WITHHELD])
