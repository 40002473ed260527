"""A reader of nodes that are killed and paused under load."""

from __future__ import annotations

import asyncio
import signal

import pytest
from local_cluster import EmbeddedCluster, Load, until

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.cluster.tools import admin
from replicated_exchange.harness.deadlines import scaled

pytestmark = pytest.mark.embedded


async def test_a_reader_has_what_a_client_of_the_leader_has_through_all_faults(tmp_path):
    cluster, read, told = EmbeddedCluster(tmp_path), [], []
    reader, load = EventReader("reader", cluster.addresses), Load(cluster)
    witness = ClusterClient(
        "witness",
        cluster.addresses,
        on_batch=lambda batch: told.extend((batch.time_ns, *each) for each in batch.events),
        owners=None,
    )
    positions = []

    async def follow():
        async for batch in reader.batches():
            read.extend((batch.time_ns, *each) for each in batch.events)
            positions.append(batch.position)

    async def reads_on():
        await load.new_order_is_answered()
        last = load.event_seqs[-1]
        await until(lambda: len(read) >= last, "the reader has the newest order")

    following = asyncio.create_task(follow())
    try:
        await load.start()
        await witness.start()
        await reads_on()
        node = reader.node_id
        cluster.send_signal(node, signal.SIGKILL)
        await reads_on()
        cluster.start(node)
        await cluster.caught_up(node)
        node = reader.node_id
        cluster.send_signal(node, signal.SIGSTOP)
        await reads_on()
        cluster.send_signal(node, signal.SIGCONT)
        await cluster.caught_up(node)
        node = load.client.leader_id
        cluster.send_signal(node, signal.SIGKILL)
        await reads_on()
        await until(lambda: reader.node_id != load.client.leader_id, "it reads from the follower")
        cluster.start(node)
        await load.finish()
        end = (await asyncio.wait_for(reader.extent(), scaled(20))).end
        await until(lambda: len(read) >= end.number <= len(told), "both have all events")
        assert read[: end.number] == told[: end.number]
        assert end in positions
        assert len({position.epoch for position in positions}) > 1

        await cluster.caught_up(node)
        for address in cluster.addresses.values():
            alone = EventReader("again", {1: address}, patience_s=scaled(20))
            again = [batch.position async for batch in alone.batches(positions[0], end)]
            assert again == positions[1 : len(again) + 1], "all nodes have the same epochs"
            assert "reader" not in (await admin.status(address))["clients"]
    finally:
        following.cancel()
        await asyncio.gather(
            following, witness.close(), load.client.close(), return_exceptions=True
        )
        cluster.close()
