"""Long answers are built in slices, between which the event loop serves others."""

import asyncio

import pytest
from port_lab import port_lab

from replicated_exchange.cluster.client_port.long_answers import SLICE_S, WAITING_MAX, LongAnswers
from replicated_exchange.cluster.codec import pack, unpack
from replicated_exchange.cluster.tools import admin
from replicated_exchange.harness.deadlines import scaled


class Loop:
    """Each step of `work` takes a fifth of a slice."""

    def __init__(self) -> None:
        self.steps, self.due, self.replies = 0, [], []
        self.call_later = lambda delay_s, callback: self.due.append(callback)
        self.answers = LongAnswers(self)

    def time(self) -> float:
        return self.steps * SLICE_S / 4.9

    def work(self, steps, answer):
        for _ in range(steps):
            self.steps += 1
            yield
        if isinstance(answer, Exception):
            raise answer
        return answer

    def ask(self, asker, steps, answer) -> None:
        self.answers.add(asker, self.work(steps, answer), lambda *reply: self.replies.append(reply))

    def run(self) -> list[int]:
        """The steps of each turn."""
        turns = []
        while self.due:
            before = self.steps
            self.due.pop()()
            turns.append(self.steps - before)
        return turns


def test_a_short_answer_comes_at_once_and_long_ones_share_one_slice_per_turn():
    loop = Loop()
    loop.ask("a", 2, "short")
    assert (loop.replies, loop.due) == ([(True, "short")], [])
    loop.ask("a", 50, "long")
    loop.ask("b", 50, ValueError("wrong"))
    assert max(loop.run()) == 5
    assert loop.replies[1:] == [(True, "long"), (False, "wrong")]


@pytest.mark.parametrize("rows", [0, 500, 501, 1_015, 70_000])
def test_long_arrays_arrive_whole_wherever_they_are(rows):
    table, loop = [(number, "x") for number in range(rows)], Loop()
    answers = [table, {"total": rows, "rows": table}, (None, (1, tuple(table)))]
    for answer in answers:
        loop.ask("a", 0, answer)
    assert [unpack(pack(each)) for _, each in loop.replies] == [unpack(pack(a)) for a in answers]


def test_a_connection_has_a_bounded_queue_which_ends_with_it():
    loop = Loop()
    for _ in range(WAITING_MAX + 1):
        loop.ask("a", 10, "of a")
    loop.ask("b", 10, "of b")
    loop.answers.drop("a")
    loop.run()
    refusal = f"{WAITING_MAX} long queries are unanswered: wait for their answers first"
    assert loop.replies == [(False, refusal), (True, "of b")]


async def test_a_port_answers_others_while_it_builds_a_long_answer():
    started, pings = asyncio.Event(), []

    def until_pinged():
        started.set()
        while not pings:
            yield
        return list(range(2_000))

    async with port_lab() as lab:
        node = lab.nodes[1]
        node.port.answer = lambda sink, asked: until_pinged() if asked == ("market",) else "pong"
        asking = asyncio.create_task(
            admin.query(node.address, "node", ("market",), timeout_s=scaled(30))
        )
        await started.wait()
        pings.append(await admin.query(node.address, "node", ("ping",), timeout_s=scaled(30)))
        assert (pings, await asking) == (["pong"], tuple(range(2_000)))
