"""A member that loses its leader, or its right to vote, in the middle of an election."""

from __future__ import annotations

import random
from types import SimpleNamespace
from typing import Any

import pytest

from replicated_exchange.cluster.consensus.election import GRANT_S, Elections, ElectionTimer

TERM = 7


class Core:
    """pysyncobj, as far as elections need it."""

    def __init__(self) -> None:
        self.term = TERM
        self.campaigns = 0
        self.delivered: list[dict[str, Any]] = []
        self.is_leader = False

    def deliver(self, peer_id: int, message: dict[str, Any]) -> None:
        self.delivered.append(message)

    def campaign(self) -> None:
        self.campaigns += 1


class Member:
    """Node 1 of three, long after its leader was heard last."""

    def __init__(self, *, stands: bool = True) -> None:
        self.core = Core()
        self.timer = ElectionTimer(
            1, (1, 2, 3), suspect_after_s=0.1, now_s=0.0, rng=random.Random(1)
        )
        self.sent: list[dict[str, Any]] = []
        nothing = lambda *_: None  # noqa: E731
        network = SimpleNamespace(connected=[2, 3], send=lambda _, sent: self.sent.append(sent))
        self.elections = Elections(
            self.timer,
            SimpleNamespace(last_index=5, last_term=TERM),  # type: ignore[arg-type]
            self.core,  # type: ignore[arg-type]
            SimpleNamespace(hangs=False, holds_vote_request=False),  # type: ignore[arg-type]
            network,  # type: ignore[arg-type]
            SimpleNamespace(agrees=True, ask=nothing),  # type: ignore[arg-type]
            may_vote=True,
            set_voter=nothing,
            schedule_tick=nothing,
        )
        if stands:
            self.elections.stand_if_due(10.0)

    def hears(self, kind: str, **fields: Any) -> None:
        message = {"type": kind, "term": TERM, **fields}
        self.elections.handle(2, message, 10.0)


@pytest.mark.parametrize("is_revoked", [False, True])
def test_who_has_lost_the_right_to_vote_does_not_stand(is_revoked: bool) -> None:
    """Story: (1) node 1's disk was put back, and it asks node 2 for a pre-vote; (2) node 3
    connects, and remembers entries that node 1 had; (3) node 2, which never had them, agrees."""
    member = Member()
    (asked, _) = member.sent
    if is_revoked:
        member.elections.revoke_vote()
    member.hears("response_pre_vote", round=asked["round"], granted=True)
    assert member.core.campaigns == (not is_revoked)


@pytest.mark.parametrize("is_revoked", [False, True])
def test_who_has_lost_the_right_to_vote_wins_no_election(is_revoked: bool) -> None:
    """The same where node 1 has asked for votes by then."""
    member = Member()
    if is_revoked:
        member.elections.revoke_vote()
    member.hears("response_vote")
    assert len(member.core.delivered) == (not is_revoked)


@pytest.mark.parametrize(
    ("lost", "after_s", "answers"),
    [(3, 0.001, [False, True]), (3, GRANT_S + 0.001, [False]), (2, 0.001, [False])],
)
def test_a_pre_vote_that_overtook_the_end_of_the_leader_is_answered_again(
    lost: int, after_s: float, answers: list[bool]
) -> None:
    """Node 2 notices first that the leader, node 3, was killed."""
    member = Member(stands=False)
    member.timer.heard_leader(3, 10.0)
    member.hears("pre_vote", term=TERM + 1, last_log_term=TERM, last_log_index=5, round=4)
    member.elections.lost_connection(lost, 10.0 + after_s)
    sent = [each for each in member.sent if each["type"] == "response_pre_vote"]
    assert [(each["round"], each["granted"]) for each in sent] == [(4, each) for each in answers]
