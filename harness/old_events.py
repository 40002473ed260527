"""Takes the oldest events from the nodes, as cluster.day_files_bytes does over time."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any
from unittest import mock

from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.cluster.snapshots import node_storage
from replicated_exchange.cluster.storage.event_store import EventStore
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.settings import client_tls, node_addresses

POSITIONS_S = 1.3
"""The leader reports its position to an idle client once a second."""


async def delete_events(local: Any, node_ids: Sequence[int] | None = None) -> int:
    """Delete the events and feed messages so far on these nodes (None: all), one node after the
    other, while the exchange runs. Returns the number of the oldest event that any node keeps."""
    config = local.config
    addresses, tls = node_addresses(config), client_tls(config)
    node_ids = node_ids or config.node_ids
    for node_id in node_ids:
        await local.wait_until_caught_up(node_id)
        await admin.take_snapshot(addresses[node_id], node_id, tls=tls)
    await asyncio.sleep(POSITIONS_S)
    for node_id in node_ids:
        name = f"node-{node_id}"
        await local.terminate(name)
        for folder in ("events", "itch"):
            for path in (config.data_dir / name / folder).iterdir():
                path.unlink()
        await local.restart(name)
        await local.wait_until_whole()
    return (await EventReader(admin.tool_name(), addresses, tls=tls).extent()).first


@contextmanager
def small_event_files(file_bytes: int = 16 << 10) -> Iterator[None]:
    """Nodes that start in this process keep four files of this size, so that they soon delete
    events by themselves."""

    def small(*arguments: Any, **options: Any) -> EventStore:
        options |= {"max_bytes": 4 * file_bytes, "segment_bytes": file_bytes}
        return EventStore(*arguments, **options, block_bytes=file_bytes // 4)

    with mock.patch.object(node_storage, "EventStore", small):
        yield
