"""The answers to the queries for the changes that wait."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import TYPE_CHECKING, Final

from replicated_exchange.oms.operators.changes import detail_lines
from replicated_exchange.oms.operators.declaration import UNITS_OF_A_LOOK
from replicated_exchange.oms.operators.reach import closes_market, is_followed
from replicated_exchange.oms.operators.table import DECLARED, audience_of, command_text
from replicated_exchange.oms.state.approvals import LIFETIME_NS, Proposal
from replicated_exchange.oms.state.exchange_state import ExchangeState

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

_LINES_LISTED: Final = 500
"""Lines of details in the whole list. Matching waits while the leader formats them."""


def proposal_facts(state: ExchangeState) -> answers.Proposals:
    """The number of operators that a change takes, and the proposals that wait. `details` is None
    for those whose lines exceed the size of one answer; `one_proposal` has them."""
    waiting, room = [], _LINES_LISTED
    look_lines = min(len(state.accounts), UNITS_OF_A_LOOK // 2) // 5  # which take as long
    for number, proposal in state.proposals.pending(state.last_time_ns):
        lines = list(islice(_lines(state, proposal), room + 1)) if room >= 0 else []
        room -= len(lines) + (look_lines if DECLARED[proposal.command[0]].survey else 0)
        waiting.append(_facts(number, proposal, lines if room >= 0 else None))
    return {"approvals": state.proposals.approvals, "waiting": waiting}


def one_proposal(state: ExchangeState, number: int) -> answers.Proposal | None:
    """One proposal with all its details; None if it does not wait."""
    proposal = state.proposals.find(number, state.last_time_ns)
    if proposal is None:
        return None
    facts = _facts(number, proposal, list(_lines(state, proposal)))
    if state.partitions.peers:
        facts["is_followed"] = is_followed(proposal.command)
        facts["closes_market"] = closes_market(proposal.command)
    return facts


def _lines(state: ExchangeState, proposal: Proposal) -> Iterator[str]:
    return detail_lines(DECLARED[proposal.command[0]], state, proposal.command, proposal.effects)


def _facts(number: int, proposal: Proposal, details: list[str] | None) -> answers.Proposal:
    return {
        "number": number,
        "operator": proposal.operator,
        "time_ns": proposal.time_ns,
        "command": command_text(proposal.command),
        "details": details,
        "audience": str(audience_of(proposal.command)),
        "reason": proposal.reason,
        "certificate": proposal.certificate,
        "keeps_closed": list(proposal.kept_closed),
        "expires_ns": None if proposal.symbols else proposal.time_ns + LIFETIME_NS,
    }
