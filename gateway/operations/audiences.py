"""The rows of the audit trail and the waiting changes that a role may read.

A row is left out as a whole. A row without its values would still show that somebody has started a
review, and when.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from replicated_exchange.cluster.codec import GRANT, MEMBERS
from replicated_exchange.cluster.replication.replica import Action
from replicated_exchange.oms import wire
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import ApproveChange, CommandKind
from replicated_exchange.oms.operators.records import Record
from replicated_exchange.oms.operators.table import audience_of

if TYPE_CHECKING:
    from replicated_exchange.oms import answers


def audiences_of(actions: Iterable[Action]) -> Iterator[Audience]:
    """The audience of each action of the audit trail, which starts with the oldest.

    An approval or rejection has the audience of its proposal. A refusal is for the staff at most,
    because its sentence can quote any state, such as a block on payouts."""
    proposed: dict[int, Audience] = {}
    for action in actions:
        kind, record = action.command[0], Record(*action.record)
        if kind in (GRANT, MEMBERS):
            audience = Audience.ALL_ROLES
        elif kind == CommandKind.APPROVE_CHANGE:
            number = wire.read(ApproveChange, action.command).number
            audience = proposed.get(number, audience_of(action.command))
        else:
            audience = audience_of(action.command)
            if record.change:
                proposed[record.change] = audience
        yield Audience.STAFF if record.problem and audience is Audience.ALL_ROLES else audience


def may_read(role: int, proposal: answers.Proposal) -> bool:
    """Whether a role may read a change that waits. The nodes of release 0.3 name no audience."""
    return Audience(proposal.get("audience", Audience.STAFF)).includes(role)


def proposals_for(role: int, proposals: answers.Proposals) -> answers.Proposals:
    """The nodes' list of the changes that wait, as this role may read it."""
    return {**proposals, "waiting": [each for each in proposals["waiting"] if may_read(role, each)]}
