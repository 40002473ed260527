"""`exchange site promote` reports what it waits for."""

from __future__ import annotations

import asyncio

import pytest

from replicated_exchange.cluster.errors import Unreachable
from replicated_exchange.cluster.sites import promotion
from replicated_exchange.cluster.sites.messages import Facts, HandOver, Look
from replicated_exchange.exchange.commands.cluster import sites

SITES = {node: "east" if node < 4 else "west" for node in range(1, 7)}


@pytest.mark.parametrize(
    ("west", "reason"),
    [
        (Facts(active_site="east"), "site east is still the active one in the log"),
        (Facts(is_voter=True), "no lease from the witness or the other site"),
        (Facts(is_voter=True, may_lead=True), "the election has not ended"),
    ],
)
def test_a_hand_over_without_a_new_leader_gives_the_reason(west, reason):
    answers = dict.fromkeys((1, 2, 3), Facts(active_site="east", is_ready=True))
    answers |= {4: west, 5: west, 6: Unreachable("node 6: no answer")}
    said: list[str] = []
    steps = promotion.hand_over(promotion.Request("x", "west", SITES, True, 10), said.append)

    def perform() -> None:
        next(steps)
        while True:
            steps.send(answers)

    why = f"nodes 4, 5: {reason}; node 6: no answer"
    with pytest.raises(promotion.NotPromoted, match=f"{why}.* safe to repeat"):
        perform()
    assert said == 10 * [f"waiting for a leader at site west: {why}"]


def test_a_hand_over_waits_for_an_election_but_not_for_a_lost_site():
    def started():
        steps = promotion.hand_over(promotion.Request("x", "west", SITES, True, 10), print)
        next(steps)
        return steps

    electing, steps = dict.fromkeys(SITES, Facts(active_site="east")), started()
    assert isinstance(steps.send(electing), float), "a pause"
    steps.send({})
    step = steps.send(electing | {2: Facts(active_site="east", is_ready=True)})
    assert isinstance(step[2], HandOver)
    with pytest.raises(promotion.NotPromoted, match="leave out --planned"):
        started().send(electing | dict.fromkeys((1, 2, 3), Unreachable("no answer")))


async def test_a_node_that_answers_late_is_named(monkeypatch):
    said: asyncio.Queue[str] = asyncio.Queue()

    class Links:
        async def ask(self, target, question):
            return await said.get() if target == 5 else "at once"

    monkeypatch.setattr(sites, "_PROGRESS_S", 0)
    monkeypatch.setattr(sites, "say", said.put_nowait)
    answers = await sites._ask(Links(), dict.fromkeys((4, 5), Look("x")))
    assert answers == {4: "at once", 5: "waiting for an answer from node 5"}
