"""The commands and fields that each role of the operations page reads."""

import pytest
from operator_lab import MILLION, Operators

from replicated_exchange.cluster.replication.replica import Action
from replicated_exchange.gateway.operations.audiences import audiences_of, may_read, proposals_for
from replicated_exchange.oms.audience import Audience, row_for
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events.kyc import KycState
from replicated_exchange.oms.events.users import UserRole
from replicated_exchange.oms.operators.table import audience_of
from replicated_exchange.oms.queries.accounts import CONFIDENTIAL_FIELDS, account_facts
from replicated_exchange.oms.queries.approvals import proposal_facts

REVIEW = Kind.SET_KYC_STATES, (("LONG", int(KycState.AML_REVIEW)),)
BLOCK = Kind.BLOCK_PAYOUTS, "LONG", True, "case 114"
ENDS = {
    REVIEW: (Kind.SET_KYC_STATES, (("LONG", int(KycState.ACTIVE)),)),
    BLOCK: (Kind.BLOCK_PAYOUTS, "LONG", False, ""),
}


def read_by(role, market, start=0):
    actions = [Action(*each) for each in market.replica.audit()][start:]
    audiences = audiences_of(actions)
    return (
        [one for one, audience in zip(actions, audiences, strict=True) if audience.includes(role)],
        proposals_for(role, proposal_facts(market.state)),
        row_for(role, account_facts(market.state, "LONG"), CONFIDENTIAL_FIELDS),
    )


@pytest.mark.parametrize("command", ENDS, ids=["review", "block"])
def test_nothing_that_a_viewer_reads_changes_during_a_suspicion(command):
    market = Operators()
    before = read_by(UserRole.VIEWER, market)
    for step in (command, (Kind.ADJUST_CASH, "LONG", -MILLION), ENDS[command]):
        result = market.act("ann", *step, reason="case 114")
        assert read_by(UserRole.VIEWER, market) == before
    for role in (UserRole.OPERATOR, UserRole.COMPLIANCE):
        actions, proposals, account = read_by(role, market)
        assert [each.reason for each in actions[-3:]] == ["case 114"] * 3
        assert (len(proposals["waiting"]), account["payouts"]) == (1, "blocked")
    assert market.approve("bob", result.change, reason="case 114").has_effect
    assert read_by(UserRole.VIEWER, market) == before


def test_an_approval_is_public_while_the_audit_trail_has_its_public_proposal():
    market = Operators()
    market.agree(Kind.ADJUST_CASH, "LONG", MILLION)
    assert [len(read_by(UserRole.VIEWER, market, start)[0]) for start in (-2, -1)] == [2, 0]


def test_what_another_release_has_not_declared_is_confidential():
    assert audience_of((10_000,)) is Audience.COMPLIANCE
    assert [may_read(role, {}) for role in (UserRole.VIEWER, UserRole.OPERATOR)] == [False, True]
