"""Nodes with the fast path do what nodes without it do."""

import os
from collections import Counter
from contextlib import AsyncExitStack
from unittest.mock import patch

import pytest
from local_cluster import until
from node_process import NODES, node_settings
from node_twins import compare

from replicated_exchange import native
from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.leader import sequencer
from replicated_exchange.cluster.node.node import Node, NodeFailed
from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.harness.simulation.mutants import fast_path_without, why_not
from replicated_exchange.harness.simulation.run import fast_path_class, run_seed
from replicated_exchange.oms.commands import CommandKind, EnterOrder, OpenSession

pytestmark = [
    pytest.mark.skipif(not native.IS_COMPILED, reason="needs the compiled core"),
    pytest.mark.slow,
]


@pytest.mark.parametrize(
    "seeds", [range(1, 9), pytest.param(range(9, 209), marks=pytest.mark.long)], ids=str
)
def test_a_seed_has_the_same_trace_with_and_without_the_fast_path(seeds):
    with patch.object(sequencer, "_one_frame", wraps=sequencer._one_frame) as joins:
        compiled = [*map(run_seed, seeds)]
        beside_core = joins.call_count
        with fast_path_class(None):
            assert [*map(run_seed, seeds)] == compiled
    assert joins.call_count > 2 * beside_core, "the core has joined no frames"
    committed = sum(each.statistics["batches committed"] for each in compiled)
    assert sum(each.steady_entries for each in compiled) > committed


def test_damaged_frames_get_the_answers_of_python():
    counts = sum((compare(seed, 100) for seed in range(4)), Counter())
    assert counts["damaged"] > 10
    assert counts["steady"] > 100
    assert counts["offered"] > 1_000


@pytest.mark.slow
def test_a_term_beyond_the_numbers_of_the_core_is_left_to_python():
    assert compare(17, 300)["steady"] > 0  # a damaged frame has the term 2**62


@pytest.mark.skipif(bool(why_not()), reason=why_not())
@pytest.mark.xdist_group("mutants")
def test_the_doubled_frames_of_that_comparison_reveal_a_missing_check_of_their_numbers():
    check = "first != whole(OF(record, ClientRecord, last_number)) + 1"
    mutant = fast_path_without("apply.c", check, "false")
    with fast_path_class(mutant), pytest.raises(AssertionError, match="seed 0"):
        compare(0, 100)


class Trader:
    def __init__(self, nodes: list[Node]) -> None:
        addresses = nodes[0].settings.client_addresses
        self.client = ClusterClient(
            "gateway", addresses, on_batch=lambda _: None, owners=["CLIENT1"]
        )
        self.sent = 0

    def send(self) -> None:
        self.sent += 1
        name = f"order-{self.sent}"
        self.client.submit(
            EnterOrder(
                CommandKind.ENTER_ORDER,
                "CLIENT1",
                self.sent,
                "",
                name,
                "AAPL",
                1,
                2,
                0,
                1,
                1_000_000,
            )
        )

    async def enter(self, count: int) -> None:
        for _ in range(count):
            self.send()
            await until(lambda: not self.client.pending, "the order is answered")


@pytest.mark.parametrize("failing", ["leader", "follower"])
async def test_a_sync_that_fails_on_the_fast_path_stops_the_node(tmp_path, failing):
    offset = free_base_port()
    nodes = [Node(node_settings(each, offset, tmp_path), ExchangeService, {}) for each in NODES]
    async with AsyncExitStack() as stack:
        for node in nodes:
            await node.start()
            stack.push_async_callback(node.close)
        trader = Trader(nodes)
        await trader.client.start()
        stack.push_async_callback(trader.client.close)
        trader.client.submit(
            OpenSession(CommandKind.OPEN_SESSION, "CLIENT1", "gateway", False, False)
        )
        await trader.enter(20)
        await until(lambda: all(each.core.raft.fast_path.entries for each in nodes), "fast paths")

        node = next(each for each in nodes if each.core.is_ready == (failing == "leader"))
        journal = node.core.raft.journal
        await until(lambda: not journal.waiting_bytes, "the disk is idle")
        durable_index = journal.durable_index
        with open(os.devnull, "wb") as unsyncable:  # noqa: ASYNC230
            os.dup2(unsyncable.fileno(), journal._writer._file._descriptor)
        trader.send()
        with pytest.raises(NodeFailed, match="write or sync failed"):
            await node.run()
        assert journal.durable_index == durable_index
