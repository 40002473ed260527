"""The router's commands for a running exchange that has no router."""

from __future__ import annotations

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.codec import TOOL_PREFIX
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.table import decode


async def children_after(config, *commands) -> list:
    """Submit commands in one log entry, so that a venue's prices cannot expire between them.
    Return all events OrderRouted so far."""
    batches = []
    name, nodes = f"{TOOL_PREFIX}venues", node_addresses(config)
    client = ClusterClient(name, nodes, on_batch=batches.append, owners=None)
    await client.start()
    try:
        last = max(map(client.submit, commands))
        await wait_for(lambda: batches and batches[-1].answered >= last, "the nodes answer", 30)
    finally:
        await client.close()
    events = (event for batch in batches for _, event in batch.events)
    return [decode(each) for each in events if each[0] == EventKind.ORDER_ROUTED]
