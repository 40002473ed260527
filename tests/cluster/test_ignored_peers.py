"""A node that ignores a peer for a drill."""

import asyncio
from contextlib import AsyncExitStack
from types import SimpleNamespace

import pytest
import uvloop
from local_cluster import until
from members import member
from node_process import address

from replicated_exchange.cluster.network.transport import PeerNetwork
from replicated_exchange.cluster.node.node import Node
from replicated_exchange.embedded.ports import free_port

MESSAGE = {"type": "campaign_now", "term": 1}


def networks(heard):
    addresses = {node_id: address(free_port()) for node_id in (1, 2, 3)}
    return {
        node_id: PeerNetwork(
            node_id,
            addresses,
            addresses[node_id],
            on_message=lambda peer_id, epoch, message, to=node_id: heard.append((peer_id, to)),
            on_connected=lambda peer_id, epoch: None,
            on_disconnected=lambda peer_id, epoch: None,
            first_epoch=1,
            members=member(),
        )
        for node_id in addresses
    }


@pytest.mark.slow
@pytest.mark.parametrize(("deaf", "ignored"), [(1, 2), (2, 1)])
def test_it_cuts_one_direction_of_one_link_and_ends_by_itself(deaf, ignored):
    heard = []

    async def run():
        nodes = networks(heard)

        def are_connected():
            return all(len(each.connected) == 2 for each in nodes.values())

        async with AsyncExitStack() as stack:
            for each in nodes.values():
                stack.push_async_callback(each.close)
                await each.start()
            await until(are_connected, "all are connected")
            nodes[deaf].ignore([ignored], 3)
            ends_s = asyncio.get_running_loop().time() + 2.9
            for sender, to in ((ignored, deaf), (deaf, ignored), (3, deaf)):
                nodes[sender].send(to, MESSAGE)
            await until(lambda: nodes[deaf].connected == [3], "the silent link is closed")
            assert sorted(heard) == [(deaf, ignored), (3, deaf)]
            await until(are_connected, "all are connected again")
            assert asyncio.get_running_loop().time() > ends_s

    uvloop.run(run())


@pytest.mark.parametrize("values", [(), (61, 2), (-1, 2), ("5", 2), (5, "2"), (5, [2]), (True, 2)])
def test_a_node_refuses_wrong_values(values):
    network = PeerNetwork.__new__(PeerNetwork)
    node = SimpleNamespace(core=SimpleNamespace(raft=SimpleNamespace(links=network)))
    with pytest.raises(ValueError, match="ignore takes 0 to 60 seconds"):
        Node._ignore(node, *values)
