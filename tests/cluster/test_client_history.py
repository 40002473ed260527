"""A client of a node that has dropped the oldest events."""

from __future__ import annotations

import logging

import pytest
from node_stand_ins import FakeHost, FakeTransport, store_with_a_hole
from snapshot_lab import ManualRuntime, MemoryDisk

from replicated_exchange.cluster.client import ClientRefused, ClusterClient, EventBatch, NodeLink
from replicated_exchange.cluster.client_port.port import ClientPort
from replicated_exchange.cluster.codec import FROM_OLDEST_EVENT
from replicated_exchange.cluster.settings import Address
from replicated_exchange.oms.commands import CommandKind


def connected_client(from_event_seq: int) -> tuple[ClusterClient, list[EventBatch]]:
    """A client of a node that has events from the tenth on, after all that they have to say."""
    runtime = ManualRuntime()
    port = ClientPort(
        FakeHost(),  # type: ignore[arg-type]
        store_with_a_hole(MemoryDisk()),
        lambda sink, request: None,
        Address("nowhere", 0),
        runtime,  # type: ignore[arg-type]
    )
    told: list[EventBatch] = []
    client = ClusterClient(
        "fix-1", {}, on_batch=told.append, owners=None, from_event_seq=from_event_seq, incarnation=7
    )
    client.attach(lambda work: None)
    node_side, client_side = FakeTransport(), FakeTransport()
    connection, link = port.connection(), NodeLink(client, 1, lambda: 0.0)
    connection.connection_made(node_side)
    link.connection_made(client_side)
    for data in client_side.written:
        connection.data_received(data)
    runtime.advance(1)
    for data in node_side.written:
        link.data_received(data)
    return client, told


def test_a_client_that_needs_events_that_are_gone_hears_that_this_is_why():
    client, told = connected_client(1)
    assert told == []
    with pytest.raises(ClientRefused, match="event 1 is not kept here any more, the oldest one"):
        client.submit((int(CommandKind.CLOCK_TICK),))


def test_a_client_that_takes_the_oldest_events_is_told_with_which_it_begins(
    caplog: pytest.LogCaptureFixture,
):
    with caplog.at_level(logging.WARNING):
        client, told = connected_client(FROM_OLDEST_EVENT)
    assert "events 1 to 9 are no longer stored" in caplog.text
    assert [number for batch in told for number, _ in batch.events] == list(range(10, 20))
    assert client.last_event_seq == 19
