"""What time nodes write into the log, and which of them may lead, while clocks are set."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from replicated_exchange.cluster.replication.clock import NodeClock

MS = 1_000_000
S = 1000 * MS
HOUR = 3600 * S
DAY = 24 * HOUR
NOW = 1_800_000_000 * S


class Nodes:
    """Clocks of some nodes, and the messages between them, which take a tenth of a millisecond."""

    def __init__(self, count: int = 3) -> None:
        self.steady_ns = 50 * HOUR
        self.ahead_ns = dict.fromkeys(range(1, count + 1), 0)
        self.deaf: dict[int, None] = {}
        """Nodes that are connected, and answer nothing."""
        self.away: dict[int, None] = {}
        self._on_the_way: list[tuple[int, int, dict[str, Any]]] = []
        self.clocks: dict[int, NodeClock] = {}
        for node in self:
            self.restart(node)
        self.run(1.0)

    def __iter__(self) -> Any:
        return iter(self.ahead_ns)

    def _steady(self) -> int:
        return self.steady_ns

    def _wall(self, node: int) -> Callable[[], int]:
        return lambda: self.true_ns + self.ahead_ns[node]

    @property
    def true_ns(self) -> int:
        return NOW + self.steady_ns

    def send(self, sender: int, receiver: int, message: dict[str, Any]) -> None:
        self._on_the_way.append((sender, receiver, message))

    def run(self, seconds: float) -> None:
        """Heartbeats, one each 10 ms."""
        for _ in range(round(100 * seconds)):
            self.steady_ns += 10 * MS
            for node, clock in self.clocks.items():
                if node not in self.away:
                    clock.beat()
            self.deliver()

    def deliver(self) -> None:
        while self._on_the_way:
            self.steady_ns += MS // 10
            sender, receiver, message = self._on_the_way.pop(0)
            if receiver not in self.deaf and receiver not in self.away:
                self.clocks[receiver].handle(sender, message)

    def leave(self, node: int) -> None:
        self.away[node] = None
        for other, clock in self.clocks.items():
            if other != node:
                clock.left(node)

    def restart(self, node: int) -> None:
        wires: Any = _Wires(self, node)
        self.clocks[node] = NodeClock(node, 1_000, wires, self._wall(node), self._steady)

    def error_s(self, node: int) -> float:
        """How far what a node would write into the log is from the true time."""
        return round((self.clocks[node].now_ns() - self.true_ns) / S, 1)

    @property
    def wrong(self) -> list[int]:
        return [node for node, clock in self.clocks.items() if clock.is_wrong]


class _Wires:
    def __init__(self, nodes: Nodes, node: int) -> None:
        self._nodes = nodes
        self._node = node

    @property
    def connected(self) -> list[int]:
        return [node for node in self._nodes if node not in (self._node, *self._nodes.away)]

    def send(self, peer_id: int, message: dict[str, Any]) -> None:
        self._nodes.send(self._node, peer_id, message)


JUMPS = pytest.mark.parametrize("jump_ns", [2 * S, 2 * HOUR, 30 * DAY, -2 * S, -2 * HOUR, -DAY])


@JUMPS
def test_a_jump_is_never_written_into_the_log(jump_ns: int):
    nodes = Nodes()
    nodes.ahead_ns[1] = jump_ns
    assert nodes.error_s(1) == 0, "before the others were asked"
    nodes.run(0.02)
    assert nodes.error_s(1) == 0
    assert nodes.wrong == [1]
    nodes.run(0.3)
    assert [nodes.clocks[2].may_lead(node) for node in (1, 3)] == [False, True]
    nodes.ahead_ns[1] = 0
    nodes.run(0.6)
    assert (nodes.wrong, nodes.error_s(1)) == ([], 0)


def test_a_clock_is_followed_while_it_is_near_the_others():
    nodes = Nodes()
    nodes.ahead_ns[1] = 800 * MS
    nodes.run(0.3)
    assert (nodes.wrong, nodes.error_s(1)) == ([], 0.8)


@JUMPS
def test_when_all_clocks_are_set_the_log_follows(jump_ns: int):
    """As when three virtual machines were held up and their time service notices."""
    nodes = Nodes()
    assert nodes.error_s(1) == 0
    nodes.ahead_ns = dict.fromkeys(nodes, jump_ns)
    nodes.run(0.02)
    assert nodes.wrong == []
    nodes.run(3.0)
    if jump_ns > 0:
        assert nodes.error_s(1) == jump_ns / S
    else:  # the log has gone further: it goes on, a little slower
        assert nodes.error_s(1) == pytest.approx(max(jump_ns / S, -0.15), abs=0.1)


def test_a_host_that_slept_with_all_nodes_on_it_has_the_right_time_at_once():
    nodes = Nodes()
    nodes.steady_ns += 8 * HOUR
    assert nodes.error_s(1) == 0
    nodes.run(0.02)
    assert nodes.wrong == []


def test_a_node_that_starts_with_a_wrong_clock_writes_the_time_of_the_others():
    nodes = Nodes()
    nodes.ahead_ns[1] = 2 * HOUR
    nodes.restart(1)
    nodes.clocks[1].ask(2)
    nodes.deliver()
    assert not nodes.clocks[1].agrees
    assert nodes.error_s(1) == 0


def test_a_slow_answer_deposes_nobody():
    nodes = Nodes()
    nodes.restart(1)
    for peer in (2, 3):
        nodes.clocks[1].ask(peer)
    nodes.steady_ns += 30 * S
    nodes.deliver()
    nodes.clocks[1].beat()
    assert nodes.clocks[1].agrees


def test_two_nodes_that_are_left_know_which_clock_is_wrong():
    nodes = Nodes()
    nodes.leave(3)
    nodes.run(60.0)
    nodes.ahead_ns[1] = -2 * HOUR
    nodes.run(0.3)
    assert (nodes.wrong, nodes.error_s(2)) == ([1], 0)


@pytest.mark.parametrize(("jump_ns", "wrong"), [(2 * HOUR, [1]), (-2 * HOUR, [2])])
def test_of_two_that_have_never_met_the_third_the_earlier_clock_counts(
    jump_ns: int, wrong: list[int]
):
    nodes = Nodes()
    nodes.leave(3)
    nodes.ahead_ns[1] = jump_ns
    for node in (1, 2):
        nodes.restart(node)
    nodes.run(0.6)
    assert nodes.wrong == wrong
    assert not nodes.clocks[1].knows_time
    nodes.clocks[1].log_reached(NOW)
    assert nodes.clocks[1].knows_time
    (warning,) = nodes.clocks[1].warnings
    assert (
        f"the clock of node {wrong[0]} is 2.0 hours ahead, or the other clock is wrong" in warning
    )


@pytest.mark.parametrize("others", [(0, 0), (5 * HOUR, 9 * HOUR), (-HOUR, HOUR), (HOUR, HOUR)])
def test_whoever_leads_writes_the_same_time(others: tuple[int, int]):
    nodes = Nodes()
    nodes.ahead_ns.update(zip((2, 3), others, strict=True))
    nodes.run(0.6)
    assert len(nodes.wrong) < 3
    assert len({nodes.error_s(node) for node in nodes}) == 1
    nodes.leave(1)
    nodes.run(0.6)
    assert nodes.error_s(2) == nodes.error_s(3)


def test_a_log_that_is_ahead_goes_on_a_little_slower_until_the_clocks_have_reached_it():
    nodes = Nodes()
    clock = nodes.clocks[1]
    clock.log_reached(nodes.true_ns + 3 * HOUR)
    nodes.run(0.3)
    assert "the time of the log is 3.0 hours ahead of the clocks" in clock.warnings[0]
    clock = nodes.clocks[2]
    clock.log_reached(nodes.true_ns + 10 * S)
    before_ns = clock.now_ns()
    nodes.run(100.0)
    assert clock.now_ns() - before_ns == pytest.approx(95 * S, rel=0.01)
    nodes.run(200.0)
    assert nodes.error_s(2) == 0
    assert clock.warnings == []


def test_the_log_has_a_line_when_a_clock_begins_to_be_wrong_and_one_when_it_is_right(
    caplog: pytest.LogCaptureFixture,
):
    caplog.set_level("INFO")
    nodes = Nodes()
    nodes.ahead_ns[1] = 2 * HOUR
    nodes.run(5.0)
    nodes.ahead_ns[1] = 0
    nodes.run(5.0)
    said = [record.getMessage() for record in caplog.records]
    assert said.count("the clock of node 1 is right again") == 3
    begun = [line for line in said if line.startswith("the clock of node 1 is 2.0 hours ahead")]
    assert len(begun) == 3
    assert len(said) == 6


def test_status_has_the_distance_of_each_peer():
    nodes = Nodes()
    nodes.ahead_ns[2] = 300 * MS
    nodes.run(0.6)
    assert nodes.clocks[1].offsets_ns == {
        2: pytest.approx(300e6, abs=1e6),
        3: pytest.approx(0, abs=1e6),
    }
    assert nodes.clocks[2].error_ms == pytest.approx(300, abs=1)
