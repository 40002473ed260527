"""Clients and nodes select the same commands, and keep their times in bounded rings."""

from __future__ import annotations

import time
from collections import Counter

import pytest

from replicated_exchange.cluster.codec import TOOL_PREFIX, ClientFrame, array_length, pack_commands
from replicated_exchange.cluster.replication.replica import ClientRecord
from replicated_exchange.cluster.replication.traces import (
    FIRST_SAMPLED,
    NODE_PAGE,
    SAMPLES_KEPT,
    ClientTrace,
    NodeSample,
    NodeTrace,
    next_sampled,
    trace_id,
)
from replicated_exchange.exchange.tracing.requests import describe
from replicated_exchange.marketdata import arrivals
from replicated_exchange.oms.commands import CommandKind

INCARNATION = 0x2A7F_1234_5678_9ABC


def order(number: int) -> tuple[object, ...]:
    return (
        int(CommandKind.ENTER_ORDER),
        "CLIENT1",
        number,
        "",
        f"o{number}",
        "AAPL",
        1,
        2,
        0,
        7,
        9,
    )


class Node:
    """Applies frames as the replica counts them."""

    def __init__(self, one_in: int, client_id: str = "fix-1") -> None:
        self.trace = NodeTrace(one_in, describe, lambda: 1)
        self.client_id, self.record = client_id, ClientRecord(INCARNATION, 0)

    def apply(self, *spans: range, command=order, age_ns: int = 0) -> None:
        frames = []
        for numbers in spans:
            packed = pack_commands([command(number) for number in numbers])
            frames.append(ClientFrame(self.client_id, INCARNATION, numbers[0], packed))
            if numbers[0] <= self.record.last_number + 1:
                self.record.last_number = max(self.record.last_number, numbers[-1])
        clients = {self.client_id: self.record}
        if selected := self.trace.select(frames, clients, time.time_ns() - age_ns):
            self.trace.published(selected, (1, 1), 0.0, 0.0, time.perf_counter())

    def samples(self) -> list[NodeSample]:
        found: list[NodeSample] = []
        while page := self.trace.page(found[-1].serial if found else 0):
            assert len(page) <= NODE_PAGE
            found += [NodeSample(*row) for row in page]
        return found


def test_each_block_has_one_sample_whose_place_varies() -> None:
    numbers = [next_sampled(INCARNATION, 1_000, 1_000)]
    while len(numbers) < 1_000:
        numbers.append(next_sampled(INCARNATION, numbers[-1] + 1, 1_000))
    assert [number // 1_000 for number in numbers] == list(range(1, 1_001))
    assert min(Counter(number % 4 for number in numbers).values()) > 200


@pytest.mark.parametrize("one_in", [1, 7, 100])
def test_client_and_node_agree_however_the_leader_divides_the_frames(one_in: int) -> None:
    client, node = ClientTrace("fix-1", INCARNATION, one_in), Node(one_in)
    for last in range(50, 1_501, 50):
        if last >= client.next_number:
            client.submitted(last, 50, 0.0)
    client.answered(1_500, time.perf_counter())
    for first in range(1, 1_501, 30):
        node.apply(range(first, first + 13), range(first + 13, first + 30))
        node.apply(range(first, first + 30))  # sent again after a failover
    samples = node.samples()
    assert [each.trace_id for each in samples] == [each.trace_id for each in client.samples]
    assert len(samples) >= FIRST_SAMPLED + 1_400 // one_in - 1
    for each in samples:
        action, session, name, symbol = each.description
        assert (action, session, symbol) == ("order", "CLIENT1", "AAPL")
        assert each.trace_id == trace_id("fix-1", INCARNATION, int(name[1:]))


def test_commands_without_effect_now_are_not_sampled() -> None:
    node, tool = Node(1), Node(1, f"{TOOL_PREFIX}1")
    node.apply(range(1, 3), age_ns=3_600 * 10**9)  # replayed after a start
    node.apply(range(3, 4), range(5, 7))  # the second frame follows a gap
    tool.apply(range(1, 3))
    assert [each.description[2] for each in node.samples()] == ["o3"]
    assert not tool.samples()


def test_a_node_keeps_nothing_of_a_command_that_is_no_order() -> None:
    node = Node(1)
    node.apply(range(1, 3), command=lambda _: (int(CommandKind.CHANGE_PASSWORD), "", "secret"))
    node.apply(range(3, 5), command=lambda _: (int(CommandKind.ENTER_ORDER), "CLIENT1"))
    assert not node.samples()


def test_the_rings_keep_the_newest() -> None:
    client, node = ClientTrace("fix-1", INCARNATION, 1), Node(1)
    for first in range(1, 3_001, 1_000):
        client.submitted(first + 999, 1_000, 0.0)
        client.answered(first + 999, time.perf_counter())
        node.apply(range(first, first + 1_000))
    assert len(client.samples) == len(node.samples()) == SAMPLES_KEPT
    assert client.samples[-1].trace_id == node.samples()[-1].trace_id
    with pytest.raises(ValueError, match="serial number"):
        node.trace.page("1")


def test_only_commands_that_are_sent_again_have_a_second_time() -> None:
    client = ClientTrace("fix-1", INCARNATION, 1)
    client.submitted(2, 2, 0.001)
    client.sent(1, time.perf_counter())
    client.submitted(3, 1, 0.0)
    client.sent(2, time.perf_counter())
    client.answered(3, time.perf_counter())
    assert [bool(each.resent_ns) for each in client.samples] == [False, True, False]


def test_a_client_without_traces_never_reaches_a_sample() -> None:
    assert ClientTrace("fix-1", INCARNATION, 0).next_number > 10**18


@pytest.mark.parametrize("count", [1, 15, 16, 70_000])
def test_the_length_of_a_packed_array(count: int) -> None:
    assert array_length(pack_commands([(1,)] * count)) == count


def test_market_data_knows_when_recent_messages_arrived(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(arrivals, "DELIVERIES_KEPT", 2)
    kept = arrivals.Arrivals(iter(range(1, 100)).__next__)
    for first in range(10, 60, 10):
        kept.note(first, 10)
    assert [kept.time_ns(number) for number in (29, 30, 49, 59, 60)] == [None, 3, 4, 5, None]
    kept.note(1_000, 1)  # after a restore
    assert [kept.time_ns(number) for number in (59, 999, 1_000)] == [None, None, 6]
