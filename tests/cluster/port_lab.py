"""Three client ports on real sockets, whose nodes are played by the test."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager
from pathlib import Path

from node_stand_ins import FakeHost
from snapshot_lab import MemoryDisk

from replicated_exchange.cluster.client_port.port import ClientPort
from replicated_exchange.cluster.interface import AppliedBatch
from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.cluster.runtime import LiveRuntime
from replicated_exchange.cluster.settings import Address
from replicated_exchange.cluster.storage.event_store import EventStore
from replicated_exchange.embedded.ports import free_port
from replicated_exchange.harness.deadlines import scaled


class PlayedNode(FakeHost):
    """Node 1 leads, and the others follow it."""

    behind_leader = 0

    def __init__(self, node_id, first_event_seq, tls):
        self.node_id, self.is_ready = node_id, node_id == 1
        self.address = Address("127.0.0.1", free_port())
        self.events = EventStore(
            Path("events"), resume_at=first_event_seq, disk=MemoryDisk(), recent_records=50
        )
        self.port = ClientPort(self, self.events, self._answer, self.address, LiveRuntime(), tls)

    def _answer(self, sink, request):
        if request[0] not in ("ping", "market"):
            raise ValueError(f"unknown node query {request[0]}")
        return request

    @property
    def readers(self):
        return [each for each in self.port.connections if each.reading is not None]


class PortLab:
    """`log` has (event_seq, event) of all events."""

    def __init__(self, firsts, certificates):
        self.nodes = {
            node_id: PlayedNode(node_id, first, certificates and certificates.of(f"node-{node_id}"))
            for node_id, first in enumerate(firsts, 1)
        }
        self.addresses = {node_id: node.address for node_id, node in self.nodes.items()}
        self.log = []
        self.entries = []

    def commit(self, *events, term=1, on=(1, 2, 3)):
        """Append one log entry on these nodes, and those that they have missed."""
        index, first = len(self.entries) + 1, len(self.log) + 1
        self.entries.append(AppliedBatch(index, term, 1_000 * index, first, list(events)))
        self.log += enumerate(events, first)
        for node in map(self.nodes.get, on):
            store, missed = node.events, []
            for entry in reversed(self.entries):
                if entry.first_event_seq < store.next_event_seq:
                    break
                missed.append(entry)
            for entry in reversed(missed):
                store.append(entry)
                if node.is_ready:
                    node.port.publish(entry, [])

    def reader(self, name="reader", **options):
        return EventReader(name, self.addresses, **{"patience_s": scaled(10), **options})


@asynccontextmanager
async def port_lab(firsts=(1, 1, 1), certificates=None):
    """`firsts` are the oldest events of the nodes; each must be the first of a log entry."""
    lab = PortLab(firsts, certificates)
    try:
        for node in lab.nodes.values():
            await node.port.start()
        async with asyncio.timeout(scaled(30)):
            yield lab
    finally:
        for node in lab.nodes.values():
            await node.port.close()
